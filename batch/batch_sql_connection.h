/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_connection.h -- runs clients' SQL, and keeps it compiled between requests.
 *
 * A *connection* is an untrusted session of libkiln-sql with a cache of compiled statements.  A
 * batch or a client's session takes one from a *pool*, and returns it when its transaction ends.
 * So a client that has no transaction holds nothing, and a new client finds its statements
 * compiled.
 *
 * 1. A client cannot tell a reused connection from a new one.  Its settings and counters are set
 *    when it is taken.  One that may have any other state is *spent*, and is closed instead.
 * 2. An idle connection has no transaction and no running statement.
 * 3. A connection serves one user, whose share of SQLite's heap pays for it.
 */
#ifndef BATCH_SQL_CONNECTION_H
#define BATCH_SQL_CONNECTION_H

#include "ftk/buffer.h"
#include "kiln_sql.h"

enum {
    BATCH_SQL_CACHED_MAX = 128,      /* statements of a connection */
    BATCH_SQL_CACHE_BYTES = 2 << 20, /* of those together */
    BATCH_SQL_SMALL_BYTES =
        16 << 10,             /* of the text or the values of a statement that stays cached */
    BATCH_SQL_IDLE_MAX = 64,  /* connections of a pool */
    BATCH_SQL_IDLE_MS = 5000, /* after which an idle one is closed */
    BATCH_SQL_AGE_MS = 60000, /* likewise any, so that plans follow the tables' sizes */
};

struct batch_sql_pool; /* opaque; any thread may use it */

/* For whom a connection is. */
struct batch_sql_client {
    struct batch_sql_pool *pool; /* NULL: the connection is new, and is closed after its use */
    kiln_db *db;
    uint64_t user;
    bool is_session; /* it has no changes() and total_changes(), which would restart at 0 */
    /* 0 for statements.  For surveys and pages, whose tables no statement may have used, it is 1
     * plus the version of the partition's schema, because a session does not notice its changes. */
    uint64_t pages_version;
};

struct batch_sql_statement {
    kiln_sql_statement *compiled; /* NULL: the text has no statement */
    bool adds;                    /* sql_statement_adds */
    bool commits;                 /* it is COMMIT */
    enum { BATCH_SQL_ROWS, BATCH_SQL_CONTROL, BATCH_SQL_OTHER } kind;
    bool is_cached;
    uint64_t used;      /* the connection's `uses` at its last use */
    size_t bytes, size; /* of its memory; of its text */
    char text[];        /* with a terminating zero */
};

struct batch_sql_connection {
    kiln_sql *sql;
    uint32_t settings; /* as in batch_sql.h */
    bool is_spent;
    /* See batch_sql_concurrent.h.  Each may be NULL. */
    struct batch_sql_shared *shared;
    struct client_concurrent *concurrent;
    void (*concurrent_end)(struct client_concurrent *concurrent, bool closes);

    /* The rest is private. */
    struct batch_sql_client client;
    bool holds_db;
    uint64_t opened_ms, idle_ms, uses;
    struct batch_sql_connection *next; /* in the pool */
    size_t cached_count, cached_bytes;
    uint64_t hashes[BATCH_SQL_CACHED_MAX];
    struct batch_sql_statement *cached[BATCH_SQL_CACHED_MAX];
};

/* ---- batch_sql_connection.c ---- */

/*
 * Get a connection with these settings.  Of the options' flags, only KILN_SQL_READONLY counts, and
 * memory_bytes_max is ignored.
 */
ftk_status batch_sql_connect(const struct batch_sql_client *client, kiln_sql_options options,
                             uint32_t settings, struct batch_sql_connection **connection_out);
/* Roll back its own transaction, and return it to its pool or close it.  NULL is fine. */
void batch_sql_disconnect(struct batch_sql_connection *connection);

/*
 * Run one statement: prepare it, call kiln_sql_start and batch_sql_refresh, step, and finish it.
 * These return the statuses of libkiln-sql, and kiln_sql_error has the message.  The exception is
 * that *statement_out is NULL if there is no memory for it.  Finish it also after an error.
 */
kiln_status batch_sql_prepare(struct batch_sql_connection *connection, struct ftk_span text,
                              struct batch_sql_statement **statement_out);
/* In place of batch_sql_prepare, for a text that is unlikely to recur.  It bypasses the cache. */
kiln_status batch_sql_compile(struct batch_sql_connection *connection, struct ftk_span text,
                              struct batch_sql_statement **statement_out);
kiln_status batch_sql_refresh(struct batch_sql_connection *connection,
                              const struct batch_sql_statement *statement);
/* After its last step has succeeded: update connection->settings. */
kiln_status batch_sql_settle(struct batch_sql_connection *connection,
                             const struct batch_sql_statement *statement);
/* `status` is the run's.  `kept_bytes` counts what the statement may still hold: its values, and
 * the rows that a write has returned.  NULL is fine. */
void batch_sql_finish(struct batch_sql_connection *connection,
                      struct batch_sql_statement *statement, ftk_status status, size_t kept_bytes);

void batch__sql_connection_close(struct batch_sql_connection *connection);

/* ---- batch_sql_pool.c ---- */

/* `hold` gets another handle of the database, for kiln_close.  It returns false if the database was
 * dropped.  Any thread may call it. */
ftk_status batch_sql_pool_open(bool (*hold)(void *context, kiln_db *db), void *context,
                               struct batch_sql_pool **pool_out);
/* No connection may be in use.  NULL is fine. */
void batch_sql_pool_close(struct batch_sql_pool *pool);
/* Close the connections that are idle for too long, or whose database was dropped.  It may wait for
 * the disk.  `now_ms` is ftk_clock_ns() in milliseconds. */
void batch_sql_pool_trim(struct batch_sql_pool *pool, uint64_t now_ms);

struct batch_sql_pool_stat {
    uint64_t idle;             /* connections */
    uint64_t opened, compiled; /* connections and statements so far */
};
struct batch_sql_pool_stat batch_sql_pool_stat(const struct batch_sql_pool *pool);

/* NULL: the client has no idle connection. */
struct batch_sql_connection *batch__sql_pool_take(const struct batch_sql_client *client,
                                                  uint32_t settings);
void batch__sql_pool_add(struct batch_sql_connection *connection);
void batch__sql_pool_count(struct batch_sql_pool *pool, uint64_t opened, uint64_t compiled);

#endif
