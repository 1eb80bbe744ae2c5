/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_varying.h -- comparisons with a program's function that may be random.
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
 *
 * The statements of a program's own connection cannot be changed.  Before one returns a row, kiln
 * *notes* how to treat the conditions on each such column, and has SQLite compile it again.
 */
#ifndef SQL_VARYING_H
#define SQL_VARYING_H

#include "sql/sql_read_internal.h"

/* How a table must treat a condition. */
enum sql_drawing {
    SQL_DRAWS_NOTHING,
    SQL_DRAWS_ONCE,    /* it evaluates the condition exactly, and SQLite checks nothing */
    SQL_DRAWS_EACH_ROW /* it leaves the condition to SQLite */
};

/* Is it a CALL of a program's function that lacks SQLITE_DETERMINISTIC? */
bool sql_call_varies(kiln_sql *sql, const struct sql_node *node);
/* *text_out is NULL if nothing changes. */
kiln_status sql_varying_correct(kiln_sql *sql, const char *text, char **text_out);
/* For a condition that the table can take.  `collation` is the one that SQLite reports. */
enum sql_drawing sql_varying_drawing(const struct sql_table *table,
                                     const struct sql_condition *condition, const char *collation);

/* For xBestIndex in a statement that the program compiles.  Returns a digest of the notes that apply
 * to it; 0 if there are none. */
uint32_t sql_varying_compile(kiln_sql *sql);
/*
 * Make the notes for the running statement of a program's own connection.
 *
 * If their digest is not the one that it was compiled with, the session keeps them and
 * *restarts_out is true.  The caller then returns SQLITE_SCHEMA.  `digest` is NULL if it is unknown;
 * then nothing is refused.
 *
 * errors: KILN_UNSUPPORTED (the statement may have returned a row, so it cannot begin again).
 */
kiln_status sql_varying_check(kiln_sql *sql, const uint32_t *digest, bool *restarts_out);
/* May a running statement compare a column of kiln_each with such a function? */
kiln_status sql_varying_each_check(kiln_sql *sql, bool *draws_out);

#endif
