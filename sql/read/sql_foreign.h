/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_foreign.h -- finds the declared columns that have values of types which SQL lacks.
 *
 * A boolean, an instant or an object is *foreign* in a column that takes any value of SQL.  SQL
 * shows it as an integer or a text, but kiln sorts it after all other values.  So only SQLite may
 * compare and sort a column that has one.
 *
 * No write stores a foreign value, but those of earlier releases did.  A table that they have
 * created is therefore searched, once for each column that a statement compares or sorts, until
 * REINDEX has *marked* it as free of them.
 */
#ifndef SQL_FOREIGN_H
#define SQL_FOREIGN_H

#include "sql/sql_read_internal.h"

/* May the column have a foreign value?  `info` is the plan that needs to know, or NULL.  A large
 * table is scanned only if that plan has no other way to its rows.  True after an error. */
bool sql_foreign_may_exist(struct sql_table *table, int column, const sqlite3_index_info *info);
/* *may_mark_out: the table has columns that need a search, and none of them has a foreign value. */
kiln_status sql_foreign_survey(const struct sql_table *table, bool *may_mark_out);
kiln_status sql_foreign_mark(const struct sql_table *table);

#endif
