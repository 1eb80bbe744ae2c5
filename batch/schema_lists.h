/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_lists.h -- the columns that loads set in a partitioned database: the actions LIST
 * and WIDEN of SQLSCHEMA, and their effect on a partition.  partition_columns.h has the lists. */
#ifndef BATCH_SCHEMA_LISTS_H
#define BATCH_SCHEMA_LISTS_H

#include "batch/schema_columns.h"
#include "kiln_columns.h"

/* That a change may take from schema_columns_edit.storage for its lists. */
enum { SCHEMA_LISTS_BYTES_MAX = 16 * PARTITION_SCHEMA_BYTES_MAX };

/* A *named column* is kiln_column_info as it is sent: its type plus 16 times its origin, its flags,
 * and its name with a zero byte.  Three more flags say that a record has brought the column, that
 * the type of its field is inferred, or that the user has just defined that. */
enum { SCHEMA_NAMED_BROUGHT = 32, SCHEMA_NAMED_INFERRED = 64, SCHEMA_NAMED_DEFINED = 128 };

void schema_named_write(struct ftk_buffer *bytes, const kiln_column_info *column, const char *name);

/* Returns the name, which is borrowed, or NULL at the end and after a failure of the reader. */
const char *schema_named_read(struct ftk_reader *reader, kiln_column_info *column_out);

/* Set named columns.  Without a container, they can only be defined. */
ftk_status schema_lists_edit(const struct schema_columns_edit *edit, struct ftk_span container,
                             struct ftk_span named);

/* Give a field the type any, for the clients of earlier releases. */
ftk_status schema_lists_widen(const struct schema_columns_edit *edit, struct ftk_span container,
                              uint32_t field);

/* Does the change set the first list? */
bool schema_lists_begin(const struct partition_schema_state *state, struct ftk_span next);

/* The type of a field in the containers that have not widened it. */
kiln_type schema_lists_base(const struct partition_schema *schema,
                            const struct partition_field *field);

/* Set the columns whose lists differ.  In a trial, a value that cannot be converted is an error. */
ftk_status schema_lists_apply(kiln_txn *txn, const struct partition_schema *from,
                              const struct partition_schema *to, bool is_trial);

#endif
