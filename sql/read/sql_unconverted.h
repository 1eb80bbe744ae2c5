/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_unconverted.h -- widened columns in a program's own connection.
 *
 * SQLite compiles those statements without kiln, so sql/resolve/sql_widened.h cannot correct them.
 * A widened column has no affinity there, and converts no operand.  That can change the answer for
 * a number that meets a text, and for a text that meets a number.
 *
 * The table answers `n = '7'` itself, if SQLite offers it with its literal.  For each other
 * comparison of the running statements that would have been corrected, a cursor has a *check*.  It
 * fails at the first value for which the conversion changes the answer, or may change it because
 * the operand is no constant.  A search must therefore find the rows of both answers.
 *
 * From `n = '7' AND n < 10`, SQLite would derive `'7' < 10`, and then read no row.  It does that only
 * for the collation BINARY, so the column has SQL_WIDENED_COLLATION, which gives the same order.
 */
#ifndef SQL_UNCONVERTED_H
#define SQL_UNCONVERTED_H

#include "sql/resolve/sql_running.h"
#include "sql/sql_read_internal.h"

struct sql_checks {
    struct sql_value_check *items;
    uint32_t count, capacity;
    struct sql_arena arena;
};

/* Could a cursor on this table have a check, with any values of the parameters? */
bool sql_checks_may_exist(const struct sql_running *running, const struct sql_table *table);
/* Finds the checks for a plan whose conditions are bound.  Call sql_checks_free after an error too.
 * errors: KILN_NOMEM. */
kiln_status sql_checks_find(const struct sql_plan *plan, struct sql_checks *checks_out);
void sql_checks_free(struct sql_checks *checks);
/* errors: KILN_UNSUPPORTED (SQLite may compare this value of the column wrongly). */
kiln_status sql_checks_apply(const struct sql_checks *checks, const struct sql_table *table,
                             int column, const kiln_datum *value);

#endif
