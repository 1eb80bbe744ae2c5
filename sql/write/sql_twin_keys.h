/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_twin_keys.h -- unique keys that are equal only as SQL shows them.
 *
 * For an index, 1 differs from a stored true, and a text from a stored instant (sql/read/sql_foreign.h).
 * So a new key is also sought in each form that it may have in a table that is not marked.
 */
#ifndef SQL_TWIN_KEYS_H
#define SQL_TWIN_KEYS_H

#include "sql/sql_write_internal.h"

/* Finds a record other than `ignored` that has the key of `record` with a foreign value.
 * `unique` NULL is any of the table's.  *id_out is 0 if there is none. */
kiln_status sql_twin_key_find(const struct sql_table *table, const struct sql_unique *unique,
                              const kiln_record *record, uint64_t ignored, uint64_t *id_out);
/* sql_conflicts.c: fails with such a conflict, which the check at a commit would miss. */
kiln_status sql_twin_conflicts_refuse(struct sql_row *row);

#endif
