/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_varying.h -- comparisons with a program's function that may be random.
 *
 * sql_random.c explains how a random operand loses rows, and refuses it for SQLite's functions.
 * Most functions that programs register lack SQLITE_DETERMINISTIC although they are not random, so
 * they cannot be refused.  Their comparisons get a form that is right in either case:
 *
 *     id = f()      id = f()                    the table searches, and SQLite checks nothing
 *     sku = f()     sku = (SELECT f())          the search and SQLite's check see the same value
 *     sku = f(x)    sku = (f(x)) COLLATE ...    the table knows that the operand has no affinity,
 *                                               so SQLite need not check
 *     note = f()    +(note = f())               there is no index, so SQLite calls f for each row
 *
 * The last form is right for every comparison, and is taken where no other is.
 */
#ifndef SQL_VARYING_H
#define SQL_VARYING_H

#include "sql/resolve/sql_origin.h"

/* How a table must treat a condition. */
enum sql_drawing {
    SQL_DRAWS_NOTHING,
    SQL_DRAWS_ONCE,    /* it evaluates the condition exactly, and SQLite checks nothing */
    SQL_DRAWS_EACH_ROW /* it leaves the condition to SQLite */
};

/* Is it a CALL of a program's function that lacks SQLITE_DETERMINISTIC? */
bool sql_call_varies(kiln_sql *sql, const struct sql_node *node);
kiln_status sql_varying_correct(struct sql_tracer *tracer);
/* For a condition that the table can take.  `collation` is the one that SQLite reports. */
enum sql_drawing sql_varying_drawing(const struct sql_table *table,
                                     const struct sql_condition *condition, const char *collation);

#endif
