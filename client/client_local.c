/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_local.c -- the in-process transport: it runs a request as a node would. */
#include "batch/batch.h"
#include "client/client_cursor.h"
#include "engine/api/api_replica.h"
#include "ftk/mem.h"

enum { SPARE_BYTES_MAX = 64 << 10 };

/* A client keeps the memory of one request for the next, because allocations would dominate a get. */
struct client_spare {
    struct batch_scratch scratch;
    struct ftk_buffer reply;
};

void
client__spare_free(struct client_spare *spare)
{
    if (spare == NULL)
        return;
    batch_scratch_release(&spare->scratch);
    ftk_buffer_release(&spare->reply);
    ftk_free(spare);
}

/* Wait until the replica has the commit that the batch names. */
static ftk_status
replica_await(const struct batch *batch, kiln_db *db, const struct api_replica_readers *readers)
{
    kiln_txn *txn = NULL;
    ftk_status rc = FTK_OK;

    if (batch->after > 0)
        rc = readers->after(db, (kiln_token){0, batch->after}, batch_ms_left(batch), &txn);
    kiln_txn_abort(txn);
    return rc;
}

/* Run a read of the change feed until it finds something, or its wait ends. */
static ftk_status
waiting_run(struct batch *batch, kiln_db *db, struct resp_out out)
{
    const uint64_t start_ms = client__now_ms();
    struct batch_idle idle;
    ftk_status rc;

    batch->idle = &idle;
    do {
        uint64_t waited_ms;

        idle.wait_ms = 0;
        ftk_buffer_clear(out.buffer);
        batch_run(batch, db, out);
        waited_ms = client__now_ms() - start_ms;
        rc = waited_ms < idle.wait_ms
                 ? kiln_commit_wait(db, idle.seen_id, idle.wait_ms - (uint32_t)waited_ms, NULL)
                 : FTK_TIMEOUT;
    } while (rc == FTK_OK);
    batch->idle = NULL;
    if (rc == FTK_TIMEOUT)
        return FTK_OK;
    ftk_buffer_clear(out.buffer);
    return rc;
}

/* An error reply of the batch is not an error of this function. */
static ftk_status
request_run(const struct client_call *call, struct batch *batch, struct resp_out out)
{
    kiln_client *client = call->client;
    const struct api_replica_readers *readers;
    struct client_directory *directory = NULL;
    kiln_db *db = client->attached;
    const bool continues = batch->cursor != NULL && batch->cursor->txn != NULL;
    ftk_status rc = FTK_OK;

    if (continues)
        db = batch->cursor->db;
    if (db == NULL)
        FTK_TRY(client__directory_use(client, batch->deadline_ms, &directory, &db));
    readers = api_replica_readers(db);
    batch->unreplicated = readers == NULL;
    if (!batch_check(batch, out))
        goto out;
    if (!batch->writes && call->node != NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a database in this process has no node to read from"));
    if (!batch->writes && readers != NULL)
        FTK_TRY(replica_await(batch, db, readers));
    batch->stale = call->stale && !batch->writes;
    if (batch->may_wait)
        rc = waiting_run(batch, db, out);
    else if (batch->cursor != NULL)
        batch_cursor_run(batch, db, out);
    else
        batch_run(batch, db, out);
out:
    client__directory_release(directory);
    return rc;
}

kiln_reply *
client__local_run(const struct client_call *call, const struct client_request *request,
                  uint64_t deadline_ms)
{
    struct batch batch = {.arguments = request->arguments,
                          .count = request->count,
                          .is_sql = request->command == CLIENT_SQL,
                          .arrow = call->arrow,
                          .canceled = call->canceled,
                          .deadline_ms = deadline_ms};
    struct client_spare *spare = atomic_exchange(&call->client->spare, NULL);
    struct resp_out out;
    kiln_reply *reply = NULL;
    size_t cost = 0;
    ftk_status rc;

    FTK_ASSERT(client__is_local(call->client) && deadline_ms != 0);
    if (spare == NULL && FTK_NEW(&spare) != FTK_OK)
        return NULL;
    batch.scratch = &spare->scratch;
    if (call->cursor != NULL)
        batch.cursor = &call->cursor->local;
    out = (struct resp_out){&spare->reply, true};
    for (size_t i = 0; i < request->count; i++)
        cost += CLIENT_WORD_BYTES + request->arguments[i].size;
    if (request->command != CLIENT_TXN && request->command != CLIENT_SQL)
        rc = FTK_FAIL(FTK_INVALID, "a database in this process takes no commands for a cluster");
    else if ((rc = client__cost_check(cost)) == FTK_OK)
        rc = request_run(call, &batch, out);
    if (rc != FTK_OK)
        client_error_write(rc, out);
    if (!spare->reply.failed)
        (void)client_reply_parse(ftk_buffer_span(&spare->reply), &reply);
    ftk_buffer_clear(&spare->reply);
    ftk_buffer_clear(&spare->scratch.text);
    if (spare->reply.capacity + spare->scratch.text.capacity <= SPARE_BYTES_MAX)
        spare = atomic_exchange(&call->client->spare, spare);
    client__spare_free(spare);
    if (client__reply_is(reply, "TRYAGAIN")) { /* there is no other node to try */
        kiln_reply *refusal = client__reply_error("NOT_LEADER%s", strchr(reply->data, ' '));

        kiln_client_reply_free(reply);
        reply = refusal;
    }
    return reply;
}

/* A job's words are RESP bulk strings that this client has written. */
kiln_reply *
client__local_job_run(const struct client_call *call, const struct client_job *job)
{
    const uint8_t *at = job->part.bytes.bytes + CLIENT_HEAD_BYTES;
    struct ftk_span *words;
    kiln_reply *reply;

    if (FTK_NEW_ARRAY(&words, job->part.words + 1) != FTK_OK)
        return NULL;
    for (size_t n = 0; n < job->part.words; n++) {
        while (*++at != '\r')
            words[n].size = 10 * words[n].size + (size_t)(*at - '0');
        words[n].bytes = at + 2;
        at += words[n].size + 4;
    }
    FTK_ASSERT(at == job->part.bytes.bytes + job->part.bytes.size);
    reply = client__local_run(call,
                              &(struct client_request){.command = job->command,
                                                       .arguments = words,
                                                       .count = job->part.words},
                              job->deadline_ms);
    ftk_free(words);
    return reply;
}
