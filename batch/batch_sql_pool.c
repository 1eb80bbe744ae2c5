/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_pool.c -- the idle connections of batch_sql_connection.h.
 *
 * The one that was used last is taken first, so those that a burst has opened expire.  The mutex is
 * taken before any lock of `hold`, and no connection is closed under it.
 */
#include <stdatomic.h>

#include "batch/batch_sql_connection.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/thread.h"

struct batch_sql_pool {
    bool (*hold)(void *context, kiln_db *db);
    void *context;
    atomic_uint_least64_t opened, compiled;

    struct ftk_mutex mutex;             /* guards the rest */
    struct batch_sql_connection *first; /* by descending idle_ms */
    atomic_size_t count;                /* it may be read without the mutex */
};

ftk_status
batch_sql_pool_open(bool (*hold)(void *context, kiln_db *db), void *context,
                    struct batch_sql_pool **pool_out)
{
    ftk_status rc = FTK_NEW(pool_out);

    if (rc == FTK_OK) {
        (*pool_out)->hold = hold;
        (*pool_out)->context = context;
        ftk_mutex_init(&(*pool_out)->mutex);
    }
    return rc;
}

void
batch_sql_pool_close(struct batch_sql_pool *pool)
{
    if (pool == NULL)
        return;
    batch_sql_pool_trim(pool, UINT64_MAX);
    FTK_ASSERT(pool->first == NULL && pool->count == 0);
    ftk_mutex_release(&pool->mutex);
    ftk_free(pool);
}

/* With the mutex held. */
static struct batch_sql_connection *
unlink_at(struct batch_sql_pool *pool, struct batch_sql_connection **link)
{
    struct batch_sql_connection *connection = *link;

    FTK_ASSERT(pool->count > 0 && connection->holds_db);
    *link = connection->next;
    pool->count--;
    return connection;
}

static bool
is_same_client(const struct batch_sql_client *a, const struct batch_sql_client *b)
{
    if (a->db != b->db || a->user != b->user)
        return false;
    return a->is_session == b->is_session && a->pages_version == b->pages_version;
}

/* A change of the settings makes SQLite compile all statements again, so equal ones are
 * preferred. */
struct batch_sql_connection *
batch__sql_pool_take(const struct batch_sql_client *client, uint32_t settings)
{
    struct batch_sql_pool *pool = client->pool;
    struct batch_sql_connection **best = NULL, *connection;

    ftk_mutex_lock(&pool->mutex);
    for (struct batch_sql_connection **link = &pool->first; *link != NULL; link = &(*link)->next) {
        if (!is_same_client(&(*link)->client, client))
            continue;
        if (best == NULL || (*link)->settings == settings)
            best = link;
        if ((*link)->settings == settings)
            break;
    }
    connection = best != NULL ? unlink_at(pool, best) : NULL;
    ftk_mutex_unlock(&pool->mutex);
    return connection;
}

void
batch__sql_pool_add(struct batch_sql_connection *connection)
{
    struct batch_sql_pool *pool = connection->client.pool;
    struct batch_sql_connection **last = &pool->first, *evicted = NULL;

    FTK_ASSERT(!connection->is_spent && !kiln_sql_in_transaction(connection->sql));
    connection->idle_ms = ftk_clock_ns() / 1000000;
    if (!connection->holds_db)
        connection->holds_db = pool->hold(pool->context, connection->client.db);
    if (!connection->holds_db || connection->idle_ms >= connection->opened_ms + BATCH_SQL_AGE_MS) {
        batch__sql_connection_close(connection);
        return;
    }
    ftk_mutex_lock(&pool->mutex);
    connection->next = pool->first;
    pool->first = connection;
    if (++pool->count > BATCH_SQL_IDLE_MAX) {
        while ((*last)->next != NULL)
            last = &(*last)->next;
        evicted = unlink_at(pool, last);
    }
    ftk_mutex_unlock(&pool->mutex);
    batch__sql_connection_close(evicted);
}

static bool
is_dropped(const struct batch_sql_pool *pool, kiln_db *db)
{
    if (!pool->hold(pool->context, db))
        return true;
    (void)kiln_close(db); /* the connection has another handle */
    return false;
}

void
batch_sql_pool_trim(struct batch_sql_pool *pool, uint64_t now_ms)
{
    struct batch_sql_connection *expired = NULL, *connection;

    ftk_mutex_lock(&pool->mutex);
    for (struct batch_sql_connection **link = &pool->first; (connection = *link) != NULL;) {
        if (now_ms < connection->idle_ms + BATCH_SQL_IDLE_MS &&
            !is_dropped(pool, connection->client.db)) {
            link = &connection->next;
            continue;
        }
        unlink_at(pool, link)->next = expired;
        expired = connection;
    }
    ftk_mutex_unlock(&pool->mutex);
    while ((connection = expired) != NULL) {
        expired = connection->next;
        batch__sql_connection_close(connection);
    }
}

void
batch__sql_pool_count(struct batch_sql_pool *pool, uint64_t opened, uint64_t compiled)
{
    if (pool != NULL) {
        pool->opened += opened;
        pool->compiled += compiled;
    }
}

struct batch_sql_pool_stat
batch_sql_pool_stat(const struct batch_sql_pool *pool)
{
    return (struct batch_sql_pool_stat){pool->count, pool->opened, pool->compiled};
}
