/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_local.c -- reads a database in this process.  The statements run as
 * KILN.SQL runs them, but their read transaction stays open between pages.
 *
 * Opening a session and compiling a statement take far longer than a lookup.  So a client keeps one
 * *idle* session, with its last queries, from a call whose result was one page.  An idle session has
 * no snapshot, but keeps its hold, so that a drop closes it.
 */
#include <string.h>

#include "batch/batch_sql.h"
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "engine/api/api_replica.h"
#include "ftk/mem.h"
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_reuse.h"

enum {
    QUERIES_MAX = 32,
    QUERY_BYTES_MAX = 4096,
    QUERY_AGE_MS_MAX = 1000 /* then it is planned again, for the present sizes of the tables */
};

struct query {
    struct ftk_buffer text;
    kiln_sql_statement *statement;
    uint64_t compiled_ms;
};

struct client_sql_local {
    struct client_hold hold; /* first */
    struct client_reading *reading;
    kiln_txn *txn;   /* NULL while it is idle */
    uint64_t txn_id; /* of the last snapshot */
    kiln_sql *session;
    kiln_sql_statement *statement; /* that is running */
    kiln_sql_statement *unkept;    /* the last one that is not in `queries` */
    bool has_state;                /* a statement, such as a pragma, may have changed the session */
    bool is_idle;
    size_t next_query; /* to be replaced */
    struct query queries[QUERIES_MAX];
};

static ftk_status
checked(const struct client_sql_local *local, kiln_status status)
{
    return client_sql_status(local->reading, local->session, status);
}

static ftk_status
snapshot_begin(const struct client_call *call, kiln_db *db, kiln_txn **txn_out)
{
    const struct batch batch = {.stale = call->stale,
                                .unreplicated = api_replica_readers(db) == NULL,
                                .canceled = call->canceled,
                                .deadline_ms = call->deadline_ms};

    return batch_reader_begin(&batch, db, txn_out);
}

static void
snapshot_end(struct client_hold *hold)
{
    struct client_sql_local *local = (struct client_sql_local *)(void *)hold;

    kiln_sql_close(local->session);
    kiln_txn_abort(local->txn);
}

static int
is_late(void *context, uint64_t done, uint64_t total)
{
    const struct client_sql_local *local = context;

    return !local->is_idle && client_sql_is_late(local->reading, done, total);
}

static void
session_close(struct client_sql_local *local)
{
    kiln_sql_close(local->session);
    local->session = NULL;
    local->statement = local->unkept = NULL;
    for (size_t i = 0; i < QUERIES_MAX; i++)
        local->queries[i].statement = NULL;
}

/* The caller is using `entry`, so no drop can end a hold on it. */
static ftk_status
local_take(kiln_client *client, struct client_directory *entry, struct client_sql_local **local_out)
{
    struct client_sql_local *idle = atomic_exchange(&client->idle_sql, NULL);
    ftk_status rc = FTK_OK;

    if (idle != NULL && idle->hold.entry == entry) {
        FTK_ASSERT(idle->is_idle && idle->txn == NULL && !idle->hold.ended);
        idle->is_idle = false;
        *local_out = idle;
        goto out;
    }
    client_sql_local_free(idle);
    FTK_TRY(FTK_NEW(local_out));
    (*local_out)->hold = (struct client_hold){.entry = entry, .end = snapshot_end};
    if (entry != NULL)
        client__hold_add(&(*local_out)->hold);
out:
    return rc;
}

ftk_status
client_sql_local_open(struct client_reading *reading, struct client_sql_local **local_out)
{
    const struct client_call *call = reading->call;
    kiln_sql_options options = client_sql_options(reading);
    struct client_directory *entry = NULL;
    kiln_db *db = call->client->attached;
    struct client_sql_local *local = NULL;
    ftk_status rc;

    if (db == NULL)
        FTK_TRY(client__directory_use(call->client, call->deadline_ms, &entry, &db));
    FTK_TRY(local_take(call->client, entry, &local));
    *local_out = local;
    local->reading = reading;
    FTK_TRY(snapshot_begin(call, db, &local->txn));
    if (local->session != NULL && kiln_txn_id(local->txn) != local->txn_id &&
        !sql_is_reusable(local->session))
        session_close(local);
    local->txn_id = kiln_txn_id(local->txn);
    options.flags |= KILN_SQL_STALE; /* statements run in local->txn, which has asked a quorum */
    options.progress = is_late;
    options.progress_context = local;
    if (local->session == NULL)
        FTK_TRY(checked(local, kiln_sql_open(db, &options, &local->session)));
    rc = checked(local, kiln_sql_use(local->session, local->txn));
out:
    if (local == NULL)
        client__directory_release(entry);
    return rc;
}

ftk_status
client_sql_local_resume(struct client_sql_local *local)
{
    const struct client_call *call = local->reading->call;

    return client__hold_use(&local->hold, call->client->path, call->deadline_ms);
}

void
client_sql_local_pause(struct client_sql_local *local)
{
    if (local != NULL)
        client__directory_release(local->hold.entry);
}

/* The place of a text among the kept queries, or NULL if it cannot be kept. */
static struct query *
query_find(struct client_sql_local *local, struct ftk_span text)
{
    struct sql_token verb = sql_token_at((const char *)text.bytes);
    uint64_t now_ms = client__now_ms();
    struct query *query = local->queries;

    local->has_state |= !sql_token_is(verb, "SELECT") && !sql_token_is(verb, "WITH");
    if (local->has_state || text.size > QUERY_BYTES_MAX)
        return NULL;
    while (query < local->queries + QUERIES_MAX &&
           (query->statement == NULL || query->text.size != text.size ||
            memcmp(query->text.bytes, text.bytes, text.size) != 0))
        query++;
    if (query == local->queries + QUERIES_MAX)
        query = &local->queries[local->next_query++ % QUERIES_MAX];
    else if (now_ms - query->compiled_ms < QUERY_AGE_MS_MAX)
        return query;
    kiln_sql_finalize(query->statement);
    ftk_buffer_release(&query->text);
    *query = (struct query){.compiled_ms = now_ms};
    ftk_buffer_add(&query->text, text.bytes, text.size);
    return query->text.failed ? NULL : query;
}

ftk_status
client_sql_local_start(struct client_sql_local *local, struct ftk_span text,
                       struct ftk_reader *values)
{
    struct query *query = query_find(local, text);
    kiln_sql_statement **statement = query != NULL ? &query->statement : &local->unkept;
    ftk_status rc;

    kiln_sql_finalize(local->unkept);
    local->unkept = NULL;
    if (*statement == NULL)
        FTK_TRY(checked(local, kiln_sql_prepare(local->session, (const char *)text.bytes, text.size,
                                                NULL, statement)));
    FTK_TRY(FTK_CHECK(*statement != NULL));
    local->statement = *statement;
    kiln_sql_keep_instants(local->statement, local->reading->call->is_typed);
    rc = batch_sql_start(local->session, local->statement, values);
out:
    return rc;
}

ftk_status
client_sql_local_row_next(struct client_sql_local *local, const kiln_datum **row_out)
{
    kiln_status status = batch_sql_step(local->statement, row_out);

    return status == KILN_OK || status == KILN_NOTFOUND ? FTK_OK : checked(local, status);
}

void
client_sql_local_keep(struct client_sql_local *local)
{
    client__hold_pause(&local->hold);
}

const kiln_sql_statement *
client_sql_local_statement(const struct client_sql_local *local)
{
    return local->statement;
}

void
client_sql_local_finish(struct client_sql_local *local)
{
    if (local->has_state || kiln_sql_use(local->session, NULL) != KILN_OK)
        return;
    kiln_txn_abort(local->txn);
    local->txn = NULL;
    local->is_idle = true;
}

void
client_sql_local_close(struct client_sql_local *local)
{
    if (local != NULL && local->is_idle)
        local = atomic_exchange(&local->reading->call->client->idle_sql, local);
    client_sql_local_free(local);
}

void
client_sql_local_free(struct client_sql_local *local)
{
    if (local == NULL)
        return;
    client__hold_remove(&local->hold);
    for (size_t i = 0; i < QUERIES_MAX; i++)
        ftk_buffer_release(&local->queries[i].text);
    ftk_free(local);
}
