/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_foreign.h -- declared columns that may have values of types which SQL lacks.
 *
 * kiln_foreign_values.h defines *foreign*, *twin* and *marked*.  Every query that compares
 * or sorts such a column sees the twins.  A lookup in a unique index does not, so in a table that
 * is not marked, a key that may be a twin is sought with a query.
 */
#ifndef SQL_FOREIGN_H
#define SQL_FOREIGN_H

#include "internal/kiln_foreign_values.h"
#include "sql/sql_read_internal.h"

/* kiln_query_show, if the column is of that kind.  It may be SQL_ROWID. */
void sql_foreign_show(const struct sql_table *table, int column, kiln_query *query);
/* May the column have a foreign value whose twin is `value`?  NULL stands for any. */
bool sql_foreign_may_equal(const struct sql_table *table, int column, const kiln_datum *value);
/* May a column with TEXT affinity have the integer, or the boolean, that this text spells?  SQLite
 * takes them for equal.  `number_out` may be NULL. */
bool sql_foreign_may_spell(const struct sql_table *table, int column, const kiln_datum *text,
                           kiln_datum *number_out);
/* Adds those integers to a bound equality or IN, which SQLite checks again.  The list borrows the
 * texts. */
kiln_status sql_foreign_numbers_add(const struct sql_binding *binding,
                                    const struct sql_table *table, int column, uint8_t *op_inout,
                                    kiln_datum *operand_inout);

/* May a table be marked now?  Not while a node of an earlier release may become the leader, which
 * the client of a partitioned database never knows. */
bool sql_foreign_may_mark(const kiln_sql *sql);
/* Reads the table.  *may_mark_out: it can be marked, and that changes something. */
kiln_status sql_foreign_survey(const struct sql_table *table, bool *may_mark_out);
kiln_status sql_foreign_mark(const struct sql_table *table);

#endif
