/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql_connection.c -- see batch_sql_connection.h. */
#include "batch/batch_sql_connection.h"

#include <sqlite3.h>
#include <string.h>

#include "batch/batch_sql.h"
#include "batch/batch_sql_concurrent.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "sql/sql_base.h"
#include "sql/sql_classify.h"
#include "sql/sql_partitions.h"
#include "sql/sql_reuse.h"
#include "sql/sql_switches.h"

/* ---- connections ---- */

static void
counter_refuse(sqlite3_context *context, int count, sqlite3_value **values)
{
    (void)count, (void)values;
    sqlite3_result_error(context,
                         "changes() and total_changes() are not available on a node; each "
                         "statement's result has its number of changes",
                         -1);
}

static ftk_status
connection_open(struct batch_sql_connection *connection, const kiln_sql_options *options)
{
    static const char *const counters[] = {"changes", "total_changes"};
    kiln_status status = kiln_sql_open(connection->client.db, options, &connection->sql);

    if (status != KILN_OK)
        return FTK_FAIL(status, "%s", kiln_sql_error(NULL));
    connection->opened_ms = ftk_clock_ns() / 1000000;
    batch__sql_pool_count(connection->client.pool, 1, 0);
    for (int i = 0; i < 2 && connection->client.is_session; i++)
        if (sqlite3_create_function(kiln_sql_sqlite(connection->sql), counters[i], 0, SQLITE_UTF8,
                                    NULL, counter_refuse, NULL, NULL) != SQLITE_OK)
            return FTK_FAIL(FTK_NOMEM, "out of memory for the SQL session");
    if (connection->client.pool == NULL)
        return FTK_OK;
    sql_keys_watch(connection->sql, batch_sql_key_choose, connection->client.db);
    return batch_sql_shared_hold(connection->client.db, &connection->shared);
}

ftk_status
batch_sql_connect(const struct batch_sql_client *client, kiln_sql_options options,
                  uint32_t settings, struct batch_sql_connection **connection_out)
{
    struct batch_sql_connection *connection =
        client->pool != NULL ? batch__sql_pool_take(client, settings) : NULL;
    ftk_status rc;

    options.flags = (options.flags & KILN_SQL_READONLY) | KILN_SQL_UNTRUSTED;
    options.flags |= KILN_SQL_STALE; /* the batch's own reader, or the node, has asked a quorum */
    options.memory_bytes_max = BATCH_SQL_MEMORY_MAX;
    if (connection != NULL) {
        sql_reuse(connection->sql, &options);
    } else {
        FTK_TRY(FTK_NEW(&connection));
        connection->client = *client;
        FTK_TRY(connection_open(connection, &options));
    }
    if ((rc = sql_switches_apply(connection->sql, connection->settings, settings)) != FTK_OK)
        FTK_TRY(FTK_FAIL(rc, "%s", kiln_sql_error(connection->sql)));
    connection->settings = settings;
out:
    if (rc != FTK_OK) {
        batch__sql_connection_close(connection);
        connection = NULL;
    }
    *connection_out = connection;
    return rc;
}

void
batch_sql_disconnect(struct batch_sql_connection *connection)
{
    if (connection == NULL)
        return;
    if (connection->concurrent != NULL)
        connection->concurrent_end(connection->concurrent, false);
    if (connection->client.pool != NULL && !connection->is_spent && sql_is_idle(connection->sql) &&
        sql_is_reusable(connection->sql))
        batch__sql_pool_add(connection);
    else
        batch__sql_connection_close(connection);
}

void
batch__sql_connection_close(struct batch_sql_connection *connection)
{
    if (connection == NULL)
        return;
    if (connection->concurrent != NULL)
        connection->concurrent_end(connection->concurrent, true);
    batch_sql_shared_release(connection->shared);
    /* This finalizes the statements, and may look up the parents of deferred foreign keys. */
    const struct ftk_error error = *ftk_error_last();

    kiln_sql_close(connection->sql);
    ftk_error_set(&error);
    for (size_t i = 0; i < connection->cached_count; i++)
        ftk_free(connection->cached[i]);
    if (connection->holds_db)
        (void)kiln_close(connection->client.db); /* it only releases the handle */
    ftk_free(connection);
}

/* ---- the cache ---- */

static void
statement_free(struct batch_sql_statement *statement)
{
    kiln_sql_finalize(statement->compiled);
    ftk_free(statement);
}

static void
cache_drop(struct batch_sql_connection *connection, size_t index)
{
    size_t last = --connection->cached_count;

    FTK_ASSERT(index <= last && connection->cached_bytes >= connection->cached[index]->bytes);
    connection->cached_bytes -= connection->cached[index]->bytes;
    statement_free(connection->cached[index]);
    connection->cached[index] = connection->cached[last];
    connection->hashes[index] = connection->hashes[last];
}

/* It evicts the statements that were used least recently. */
static void
cache_add(struct batch_sql_connection *connection, struct batch_sql_statement *statement,
          uint64_t hash)
{
    FTK_ASSERT(statement->bytes <= BATCH_SQL_CACHE_BYTES);
    while (connection->cached_count == BATCH_SQL_CACHED_MAX ||
           connection->cached_bytes + statement->bytes > BATCH_SQL_CACHE_BYTES) {
        size_t oldest = 0;

        for (size_t i = 1; i < connection->cached_count; i++)
            if (connection->cached[i]->used < connection->cached[oldest]->used)
                oldest = i;
        cache_drop(connection, oldest);
    }
    connection->hashes[connection->cached_count] = hash;
    connection->cached[connection->cached_count++] = statement;
    connection->cached_bytes += statement->bytes;
    statement->is_cached = true;
}

static struct batch_sql_statement *
cache_find(const struct batch_sql_connection *connection, struct ftk_span text, uint64_t hash)
{
    for (size_t i = 0; i < connection->cached_count; i++)
        if (connection->hashes[i] == hash && connection->cached[i]->size == text.size &&
            memcmp(connection->cached[i]->text, text.bytes, text.size) == 0)
            return connection->cached[i];
    return NULL;
}

/* ---- statements ---- */

static void
statement_classify(struct batch_sql_statement *statement)
{
    static const char *const rows[] = {"SELECT",  "WITH",   "VALUES", "INSERT",
                                       "REPLACE", "UPDATE", "DELETE", NULL};
    static const char *const controls[] = {"BEGIN",     "COMMIT",  "END", "ROLLBACK",
                                           "SAVEPOINT", "RELEASE", NULL};
    struct sql_token first = sql_token_at(statement->text);

    statement->adds = sql_statement_adds(statement->text);
    statement->commits = sql_token_is(first, "COMMIT") || sql_token_is(first, "END");
    if (sql_token_among(first, rows))
        statement->kind = BATCH_SQL_ROWS;
    else if (first.kind == SQL_END || sql_token_among(first, controls))
        statement->kind = BATCH_SQL_CONTROL;
    else
        statement->kind = BATCH_SQL_OTHER;
}

/* The memory of SQLite's programs that are newer than `older`.  SQLite lists the newest first. */
static size_t
programs_bytes(sqlite3 *sqlite, const sqlite3_stmt *older)
{
    size_t bytes = 0;

    for (sqlite3_stmt *at = NULL; (at = sqlite3_next_stmt(sqlite, at)) != NULL && at != older;)
        bytes += (size_t)sqlite3_stmt_status(at, SQLITE_STMTSTATUS_MEMUSED, 0);
    return bytes;
}

kiln_status
batch_sql_compile(struct batch_sql_connection *connection, struct ftk_span text,
                  struct batch_sql_statement **statement_out)
{
    struct batch_sql_statement *statement;
    const kiln_status status = ftk_zalloc(sizeof(*statement) + text.size + 1, (void **)&statement);

    *statement_out = NULL;
    if (status != KILN_OK)
        return status;
    *statement_out = statement;
    memcpy(statement->text, text.bytes, statement->size = text.size);
    statement_classify(statement);
    connection->is_spent |=
        statement->kind == BATCH_SQL_OTHER && sql_switch_of(statement->text) == 0;
    batch__sql_pool_count(connection->client.pool, 0, 1);
    return kiln_sql_prepare(connection->sql, statement->text, statement->size, NULL,
                            &statement->compiled);
}

/* A PRAGMA may take effect when it is compiled, even with EXPLAIN, so it is never cached. */
static void
cache_offer(struct batch_sql_connection *connection, struct batch_sql_statement *statement,
            uint64_t hash, const sqlite3_stmt *older)
{
    if (statement->compiled == NULL || statement->kind == BATCH_SQL_OTHER)
        return;
    if (statement->size > BATCH_SQL_SMALL_BYTES || !sql_is_reusable(connection->sql))
        return;
    statement->bytes =
        2 * statement->size + programs_bytes(kiln_sql_sqlite(connection->sql), older);
    if (statement->bytes <= BATCH_SQL_CACHE_BYTES / 4)
        cache_add(connection, statement, hash);
}

kiln_status
batch_sql_prepare(struct batch_sql_connection *connection, struct ftk_span text,
                  struct batch_sql_statement **statement_out)
{
    uint64_t hash = ftk_checksum(text.bytes, text.size, 0);
    struct batch_sql_statement *statement = cache_find(connection, text, hash);
    kiln_status status = KILN_OK;

    *statement_out = NULL;
    if (statement == NULL) {
        const sqlite3_stmt *older = sqlite3_next_stmt(kiln_sql_sqlite(connection->sql), NULL);

        status = batch_sql_compile(connection, text, &statement);
        if (statement == NULL)
            return status;
        cache_offer(connection, statement, hash, older);
    }
    statement->used = ++connection->uses;
    *statement_out = statement;
    return status;
}

kiln_status
batch_sql_refresh(struct batch_sql_connection *connection,
                  const struct batch_sql_statement *statement)
{
    return statement->kind == BATCH_SQL_ROWS ? sql_reuse_refresh(connection->sql) : KILN_OK;
}

kiln_status
batch_sql_settle(struct batch_sql_connection *connection,
                 const struct batch_sql_statement *statement)
{
    if (statement->kind != BATCH_SQL_OTHER)
        return KILN_OK;
    return sql_switches_update(connection->sql, statement->text, &connection->settings);
}

void
batch_sql_finish(struct batch_sql_connection *connection, struct batch_sql_statement *statement,
                 ftk_status status, size_t kept_bytes)
{
    bool is_routine = status == FTK_OK || status == FTK_EXISTS || status == FTK_CONSTRAINT ||
                      status == FTK_CONFLICT;
    size_t index = 0;

    if (statement == NULL)
        return;
    if (status != FTK_OK)
        connection->is_spent |=
            statement->kind == BATCH_SQL_OTHER || (!is_routine && status != FTK_INVALID);
    if (!statement->is_cached) {
        statement_free(statement);
    } else if (!is_routine || kept_bytes > BATCH_SQL_SMALL_BYTES ||
               kiln_sql_reset(statement->compiled) != KILN_OK) {
        while (connection->cached[index] != statement)
            index++;
        cache_drop(connection, index);
    }
}
