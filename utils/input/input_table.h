/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_table.h -- stores records through SQL, in a table that CREATE TABLE made.
 *
 * So its keys, defaults, constraints, generated columns and triggers apply.  A field is stored in
 * the column of its name.
 */
#ifndef UTILS_INPUT_TABLE_H
#define UTILS_INPUT_TABLE_H

#include "ftk/status.h"
#include "kiln.h"

struct input_table;

/* *table_out is NULL if the container has no declaration.  Close it also after an error, and before
 * the transaction ends.  `name` is borrowed. */
ftk_status input_table_open(kiln_db *db, kiln_txn *txn, const char *name,
                            struct input_table **table_out);
void input_table_close(struct input_table *table); /* NULL is fine */

/* Call it with NULL before a commit, and then with the next transaction.  `table` may be NULL. */
ftk_status input_table_use(struct input_table *table, kiln_txn *txn);

/*
 * Insert a row.  A record with an id is taken as a complete row from a dump: a missing field is
 * NULL instead of its default, and generated columns are computed again.  With `replaces`, it
 * updates the row that has its INTEGER PRIMARY KEY, or without such a column its id.
 */
ftk_status input_table_store(struct input_table *table, const kiln_record *record, uint64_t id,
                             bool replaces);

#endif
