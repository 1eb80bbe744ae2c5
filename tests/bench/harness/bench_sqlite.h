/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/harness/bench_sqlite.h -- drives SQLite for a benchmark.  An error ends the process.
 *
 * A program that measures SQLCipher includes that library's sqlite3.h first.
 */
#ifndef BENCH_SQLITE_H
#define BENCH_SQLITE_H

#include <errno.h>
#ifndef SQLITE_VERSION
#include <sqlite3.h>
#endif
#include <stdio.h>
#include <unistd.h>

/* The caller may be a forked child, so the exit flushes no stream. */
static inline void
lite_require(sqlite3 *connection, bool held, const char *what)
{
    if (held)
        return;
    (void)fprintf(stderr, "%s: SQLite: %s: %s\n", program_invocation_short_name, what,
                  sqlite3_errmsg(connection));
    _exit(1);
}

static inline void
lite_execute(sqlite3 *connection, const char *text)
{
    lite_require(connection, sqlite3_exec(connection, text, NULL, NULL, NULL) == SQLITE_OK, text);
}

/* Opens or creates a database, and runs `settings`.  `flags` is 0 or SQLITE_OPEN_NOMUTEX. */
static inline sqlite3 *
lite_open(const char *path, int flags, const char *settings)
{
    sqlite3 *connection;
    int code = sqlite3_open_v2(path, &connection,
                               SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | flags, NULL);

    lite_require(connection, code == SQLITE_OK, path);
    lite_execute(connection, settings);
    return connection;
}

static inline void
lite_close(sqlite3 *connection)
{
    int code = sqlite3_close(connection);

    lite_require(connection, code == SQLITE_OK, "close");
}

static inline sqlite3_stmt *
lite_prepare(sqlite3 *connection, const char *text)
{
    sqlite3_stmt *statement;

    lite_require(connection,
                 sqlite3_prepare_v2(connection, text, -1, &statement, NULL) == SQLITE_OK, text);
    return statement;
}

/* Returns false after the last row. */
static inline bool
lite_step(sqlite3_stmt *statement)
{
    int code = sqlite3_step(statement);

    if (code != SQLITE_ROW && code != SQLITE_DONE)
        lite_require(sqlite3_db_handle(statement), false, sqlite3_sql(statement));
    return code == SQLITE_ROW;
}

/* Runs a statement that has no result. */
static inline void
lite_run(sqlite3_stmt *statement)
{
    if (lite_step(statement))
        lite_require(sqlite3_db_handle(statement), false, "an unexpected row");
    sqlite3_reset(statement);
}

/* ---- SQLite as a key-value store ------------------------------------------------------------- */

#define LITE_STORE_SCHEMA                                                                          \
    "CREATE TABLE IF NOT EXISTS data (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID;"

struct lite_store {
    sqlite3 *connection;
    sqlite3_stmt *put, *get;
};

/* As lite_open.  The settings must include LITE_STORE_SCHEMA. */
static inline struct lite_store
lite_store_open(const char *path, int flags, const char *settings)
{
    sqlite3 *connection = lite_open(path, flags, settings);

    return (struct lite_store){connection,
                               lite_prepare(connection, "REPLACE INTO data VALUES (?, ?)"),
                               lite_prepare(connection, "SELECT v FROM data WHERE k = ?")};
}

static inline void
lite_store_put(const struct lite_store *store, const void *key, size_t key_size, const void *value,
               size_t value_size)
{
    sqlite3_bind_blob(store->put, 1, key, (int)key_size, SQLITE_STATIC);
    sqlite3_bind_blob(store->put, 2, value, (int)value_size, SQLITE_STATIC);
    lite_run(store->put);
}

/* The key must exist.  Returns a statement with the value in column 0.  The caller resets it. */
static inline sqlite3_stmt *
lite_store_get(const struct lite_store *store, const void *key, size_t key_size)
{
    sqlite3_bind_blob(store->get, 1, key, (int)key_size, SQLITE_STATIC);
    lite_require(store->connection, lite_step(store->get), "a key is missing");
    return store->get;
}

static inline void
lite_store_close(const struct lite_store *store)
{
    sqlite3_finalize(store->put);
    sqlite3_finalize(store->get);
    lite_close(store->connection);
}

#endif
