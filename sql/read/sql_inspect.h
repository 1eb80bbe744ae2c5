/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_inspect.h -- checks a plan that xBestIndex has chosen without its statement.
 *
 * That is every plan of a program's own connection.  xBestIndex then takes each condition that
 * is right in most statements, and has SQLite check the doubtful ones again.  The statement's first
 * run *inspects* the running texts (sql/resolve/sql_running.h), and finds the exceptions:
 *
 *     the statement has                               the table
 *     a hazard that misdescribes the condition        ignores the condition
 *     an operand that gives another value each time   ignores it, so SQLite draws one for each row
 *     (a, b) IN (SELECT ...), with a number for a     refuses the statement, because SQLite's own
 *     text, or with COLLATE                           check of such a part loses rows
 *     a table of kiln in another schema than main     refuses the statement
 */
#ifndef SQL_INSPECT_H
#define SQL_INSPECT_H

#include "sql/sql_read_internal.h"

/* The result.  It has a bit for each condition of the plan. */
struct sql_inspection {
    uint16_t ignored;
    uint16_t in_row; /* it may be a part of a row value before IN, so a number is refused */
    bool has_checks; /* see sql/read/sql_unconverted.h */
    bool is_done;
};

/* For xBestIndex: ends the text of a plan, and adds the space in which the compiled statement keeps
 * its inspection. */
void sql_inspection_reserve(sqlite3_str *text);
/* Inspects a statement, or returns its earlier result.  `code` is the plan's, in that text.
 * errors: KILN_UNSUPPORTED (no run can be right). */
kiln_status sql_inspect(const struct sql_plan *plan, const char *code,
                        struct sql_inspection *inspection_out);
bool sql_plan_reads_widened(const struct sql_plan *plan);
/* The error for a number in a condition that is `in_row`. */
kiln_status sql_row_number_refuse(const struct sql_table *table, int column);
/* May a running statement have a condition on the column whose operand is not deterministic?
 * `table` is NULL for kiln_each. */
bool sql_column_may_draw(kiln_sql *sql, const struct sql_table *table, int column);
/* For xBestIndex: the probe (sql/resolve/sql_draws.c) that applies to a condition on this column. */
enum sql_probe sql_column_probe(const kiln_sql *sql, const struct sql_table *table, int column);

#endif
