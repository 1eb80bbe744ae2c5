/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/harness/bench_sides.h -- runs the same SQL on two *sides*: native SQLite tables, and
 * libkiln-sql.  It is for a program of one source file.  An error ends the process.
 */
#ifndef BENCH_SIDES_H
#define BENCH_SIDES_H

#include <stdlib.h>
#include <time.h>

#include "kiln_sql.h"
#include "tests/bench/harness/bench_sqlite.h"

enum side { NATIVE, KILN, SIDES };
enum { PATH_BYTES = 1024 };

/* NULL while their side is closed. */
static sqlite3 *native;
static kiln_db *db;
static kiln_sql *sql;

static inline void
require(bool held, const char *what)
{
    if (held)
        return;
    (void)fprintf(stderr, "%s: %s (%s; %s; %s)\n", program_invocation_short_name, what,
                  kiln_error_last()->text, kiln_sql_error(sql),
                  native != NULL ? sqlite3_errmsg(native) : "");
    exit(1);
}
#define OK(call) require((call) == 0, #call)

static inline double
clock_seconds(clockid_t id)
{
    struct timespec time;

    clock_gettime(id, &time);
    return (double)time.tv_sec + (double)time.tv_nsec * 1e-9;
}

static inline double
cpu_seconds(void)
{
    return clock_seconds(CLOCK_PROCESS_CPUTIME_ID);
}

/* Call it before any output, and before any use of SQLite. */
static inline void
sides_init(void)
{
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
}

/* Closes the sides that are open. */
static inline void
sides_close(void)
{
    kiln_sql_close(sql);
    sql = NULL;
    if (db != NULL)
        OK(kiln_close(db));
    db = NULL;
    lite_close(native);
    native = NULL;
}

static inline void
execute(enum side side, const char *text)
{
    if (side == NATIVE)
        lite_execute(native, text);
    else
        OK(kiln_sql_exec(sql, text));
}

static inline void
both_execute(const char *text)
{
    execute(NATIVE, text);
    execute(KILN, text);
}

/* One of the two is NULL.  Each benchmark reads the rows of a native statement in its own way. */
struct statement {
    sqlite3_stmt *native;
    kiln_sql_statement *kiln;
};

static inline struct statement
prepare(enum side side, const char *text)
{
    struct statement statement = {0};

    if (side == NATIVE)
        statement.native = lite_prepare(native, text);
    else
        OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement.kiln));
    return statement;
}

static inline void
finalize(struct statement statement)
{
    sqlite3_finalize(statement.native);
    kiln_sql_finalize(statement.kiln);
}

static inline uint32_t
width_of(struct statement statement)
{
    return statement.kiln != NULL ? kiln_sql_column_count(statement.kiln)
                                  : (uint32_t)sqlite3_column_count(statement.native);
}

/* Begins a run.  With `copies`, SQLite copies the texts as kiln does, and else borrows them. */
static inline void
start(struct statement statement, const kiln_datum *values, uint32_t count, bool copies)
{
    if (statement.kiln != NULL) {
        OK(kiln_sql_start(statement.kiln, values, count));
        return;
    }
    sqlite3_reset(statement.native);
    for (int i = 0; i < (int)count; i++) {
        if (values[i].type == KILN_TEXT)
            sqlite3_bind_text(statement.native, i + 1, values[i].data, (int)values[i].size,
                              copies ? SQLITE_TRANSIENT : SQLITE_STATIC);
        else if (values[i].type == KILN_DOUBLE)
            sqlite3_bind_double(statement.native, i + 1, values[i].real);
        else
            sqlite3_bind_int64(statement.native, i + 1, values[i].integer);
    }
}

/* Returns false after the last row.  Only kiln's side sets *row_out. */
static inline bool
advance(struct statement statement, const kiln_datum **row_out)
{
    if (statement.kiln == NULL)
        return lite_step(statement.native);
    kiln_status rc = kiln_sql_step(statement.kiln, row_out);
    require(rc == KILN_OK || rc == KILN_NOTFOUND, "kiln_sql_step");
    return rc == KILN_OK;
}

#endif
