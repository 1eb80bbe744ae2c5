/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_local.c -- reads a database in this process.  The statements run as
 * KILN.SQL runs them, but their read transaction stays open between pages.
 */
#include "batch/batch_sql.h"
#include "client/client_internal.h"
#include "client/sql/client_sql_internal.h"
#include "engine/api/api_replica.h"
#include "ftk/mem.h"

struct client_sql_local {
    struct client_hold hold; /* first */
    struct client_reading *reading;
    kiln_txn *txn;
    kiln_sql *session;
    kiln_sql_statement *statement;
};

static ftk_status
checked(const struct client_sql_local *local, kiln_status status)
{
    return client_sql_status(local->reading, local->session, status);
}

static void
snapshot_end(struct client_hold *hold)
{
    struct client_sql_local *local = (struct client_sql_local *)(void *)hold;

    kiln_sql_close(local->session);
    kiln_txn_abort(local->txn);
}

ftk_status
client_sql_local_open(struct client_reading *reading, struct client_sql_local **local_out)
{
    const struct client_call *call = reading->call;
    kiln_sql_options options = client_sql_options(reading);
    const struct api_replica_readers *readers;
    kiln_db *db = call->client->attached;
    struct client_sql_local *local;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&local));
    *local_out = local;
    local->reading = reading;
    local->hold.end = snapshot_end;
    if (db == NULL) {
        FTK_TRY(client__directory_use(call->client, call->deadline_ms, &local->hold.entry, &db));
        client__hold_add(&local->hold);
    }
    readers = call->stale ? NULL : api_replica_readers(db);
    FTK_TRY(readers != NULL ? readers->linearizable(db, &local->txn)
                            : kiln_txn_begin(db, KILN_READ, &local->txn));
    FTK_TRY(checked(local, kiln_sql_open(db, &options, &local->session)));
    rc = checked(local, kiln_sql_use(local->session, local->txn));
out:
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

ftk_status
client_sql_local_start(struct client_sql_local *local, struct ftk_span text,
                       struct ftk_reader *values)
{
    ftk_status rc;

    kiln_sql_finalize(local->statement);
    FTK_TRY(checked(local, kiln_sql_prepare(local->session, (const char *)text.bytes, text.size,
                                            NULL, &local->statement)));
    FTK_ASSERT(local->statement != NULL);
    rc = batch_sql_start(local->session, local->statement, values);
out:
    return rc;
}

ftk_status
client_sql_local_rows(struct client_sql_local *local, size_t bytes, struct resp_out out,
                      bool *more_out)
{
    kiln_sql_statement *statement = local->statement;
    struct ftk_buffer rows = {0};
    const kiln_datum *row;
    uint64_t count = 0;
    ftk_status rc = FTK_OK;

    for (; rows.size < bytes && (rc = kiln_sql_step(statement, &row)) == KILN_OK; count++) {
        size_t start = rows.size;

        resp_array((struct resp_out){&rows, true}, kiln_sql_column_count(statement));
        for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
            FTK_TRY(client_sql_value_write(&rows, start, &row[i]));
    }
    *more_out = rc == KILN_OK;
    FTK_TRY(rc == KILN_NOTFOUND ? FTK_OK : checked(local, rc));
    resp_text(out, "columns");
    resp_array(out, kiln_sql_column_count(statement));
    for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
        client_sql_column_write(out, kiln_sql_column_name(statement, i));
    rc = client_sql_rows_end(out, &rows, count);
out:
    ftk_buffer_release(&rows);
    return rc;
}

void
client_sql_local_close(struct client_sql_local *local)
{
    if (local == NULL)
        return;
    client__hold_remove(&local->hold);
    ftk_free(local);
}
