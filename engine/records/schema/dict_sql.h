/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/dict_sql.h -- keeps SQL's stored statements true when a program without SQL
 * defines, renames or drops something.
 *
 * A change that only makes statements obsolete deletes them, as DROP does.  One that would have to
 * rewrite a statement, or to look at rows, is refused with FTK_STATE and the statement to use.
 * An exempt transaction (kiln_txn_exempt) skips all of this: SQL maintains its statements itself.
 */
#ifndef ENGINE_DICT_SQL_H
#define ENGINE_DICT_SQL_H

#include "ftk/status.h"
#include "kiln.h"

struct records_txn;

/* errors: FTK_EXISTS (a view has the name). */
ftk_status dict_sql_name_check(struct records_txn *state, const char *name);
/* For the next three, `name` is the new name, or NULL for a drop.  The object exists. */
ftk_status dict_sql_container_check(struct records_txn *state, uint32_t number, const char *name);
ftk_status dict_sql_field_check(struct records_txn *state, uint32_t number, const char *name);
ftk_status dict_sql_index_check(struct records_txn *state, uint32_t number, const char *name);
/* Does a view or a trigger have the container's name among its words? */
ftk_status dict_sql_is_mentioned(struct records_txn *state, uint32_t number, bool *is_out);
/* Delete the statements of an object before it is dropped.  Call them inside a definition. */
ftk_status dict_sql_container_forget(struct records_txn *state, uint32_t number);
ftk_status dict_sql_index_forget(struct records_txn *state, uint32_t number);

/* ---- the same rules without a dictionary, for the schema of partitions ---- */

enum { DICT_SQL_KEY_BYTES = KILN_NAME_MAX + 16 };

/* The key of a row of kiln.schema.  `kind` is "view", for example.  Returns its size. */
size_t dict_sql_key(const char *kind, const char *name, char key_out[DICT_SQL_KEY_BYTES]);
ftk_status dict_sql_view_refuse(const char *name);
/* May `table` be dropped, given the declaration of the table `child`? */
ftk_status dict_sql_child_check(kiln_slice child, kiln_slice declaration, const char *table);
/* May a unique index that begins with `column` be dropped, given its table's declaration? */
ftk_status dict_sql_unique_check(kiln_slice declaration, const char *index, const char *column);

#endif
