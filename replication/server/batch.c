/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/batch.c -- the transaction of a batch, and its request id. */
#include "replication/server/batch.h"

#include <inttypes.h>
#include <string.h>

/*
 * Request ids are stored in the database, so they commit and replicate with the batch.
 *   'a' age (big-endian)  the client; the lowest age is evicted first
 *   'c' client            age (8), sequence (8), RESP3 (1), the reply
 *   'n'                   the last age
 */
#define REQUESTS "kiln.requests"
enum { AGE_KEY_BYTES = 9, KEPT_HEAD_BYTES = 17 };

bool
batch_check(struct batch *batch, struct resp_out out)
{
    batch->writes = false;
    for (size_t n = 0; n < batch->count;) {
        struct ftk_span name = batch->arguments[n++];
        const struct batch_operation *operation = batch_operation_find(name);

        if (operation == NULL) {
            resp_error(out, "ERR unknown operation '%.*s'", name.size < 64 ? (int)name.size : 64,
                       name.size > 0 ? (const char *)name.bytes : "");
            return false;
        }
        if (batch->count - n < operation->arity) {
            resp_error(out, "ERR %s needs %zu arguments", operation->name, operation->arity);
            return false;
        }
        batch->writes |= (operation->flags & BATCH_WRITES) != 0;
        n += operation->arity;
    }
    return true;
}

/* ---- request ids ---- */

struct kept {
    kiln_coll requests;
    uint8_t key[1 + BATCH_CLIENT_MAX];
    size_t key_size;
    uint64_t age;  /* of the client's previous request; 0: there is none */
    bool repeated; /* the stored reply has been written */
};

static void
age_key(uint64_t age, uint8_t key[AGE_KEY_BYTES])
{
    key[0] = 'a';
    for (int i = 1; i < AGE_KEY_BYTES; i++)
        key[i] = (uint8_t)(age >> (64 - 8 * i));
}

static ftk_status
kept_find(const struct batch *batch, struct batch_step *step, struct kept *kept)
{
    struct ftk_reader reader;
    kiln_slice value;
    uint64_t sequence;
    ftk_status rc;

    FTK_ASSERT(batch->client.size <= BATCH_CLIENT_MAX);
    kept->key[0] = 'c';
    memcpy(kept->key + 1, batch->client.bytes, batch->client.size);
    kept->key_size = 1 + batch->client.size;
    FTK_TRY(kiln_coll_open(step->txn, REQUESTS, KILN_COLL_CREATE, &kept->requests));
    rc = kiln_get(step->txn, kept->requests, kept->key, kept->key_size, &value);
    if (rc != FTK_OK) {
        rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
        goto out;
    }
    if (value.size <= KEPT_HEAD_BYTES)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " REQUESTS " has an invalid entry"));
    reader = (struct ftk_reader){.left = {value.data, value.size}};
    kept->age = ftk_reader_u64(&reader);
    sequence = ftk_reader_u64(&reader);
    if (sequence > batch->sequence)
        FTK_TRY(FTK_FAIL(FTK_STATE, "the request id is older than the client's last, %" PRIu64,
                         sequence));
    if (sequence < batch->sequence)
        goto out;
    if ((ftk_reader_u8(&reader) != 0) != step->out.resp3)
        FTK_TRY(
            FTK_FAIL(FTK_STATE, "the request has committed; its reply is in the other protocol"));
    ftk_buffer_add(step->out.buffer, reader.left.bytes, reader.left.size);
    kept->repeated = true;
out:
    return rc;
}

static ftk_status
kept_evict(kiln_txn *txn, kiln_coll requests)
{
    uint8_t key[1 + BATCH_CLIENT_MAX] = {'c'};
    kiln_cursor *cursor = NULL;
    kiln_slice age, client;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(kiln_coll_count(txn, requests, &count));
    if (count / 2 <= BATCH_CLIENTS_MAX)
        goto out;
    FTK_TRY(kiln_cursor_open(txn, requests, 0, &cursor));
    FTK_TRY(kiln_cursor_first(cursor));
    FTK_TRY(kiln_cursor_item(cursor, &age, &client));
    if (client.size == 0 || client.size > BATCH_CLIENT_MAX)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " REQUESTS " has an invalid entry"));
    memcpy(key + 1, client.data, client.size);
    FTK_TRY(kiln_cursor_delete(cursor));
    rc = kiln_delete(txn, requests, key, 1 + client.size);
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
kept_store(const struct batch *batch, struct batch_step *step, const struct kept *kept)
{
    const struct ftk_buffer *reply = step->out.buffer;
    struct ftk_buffer *value = &step->text;
    uint8_t key[AGE_KEY_BYTES];
    int64_t age;
    ftk_status rc;

    if (reply->size > BATCH_KEPT_REPLY_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the reply of a batch with a request id is limited to %d bytes",
                        BATCH_KEPT_REPLY_MAX);
    age_key(kept->age, key);
    if (kept->age != 0)
        FTK_TRY(kiln_delete(step->txn, kept->requests, key, sizeof(key)));
    FTK_TRY(kiln_counter_add(step->txn, kept->requests, "n", 1, 1, &age));
    age_key((uint64_t)age, key);
    FTK_TRY(kiln_put(step->txn, kept->requests, key, sizeof(key), batch->client.bytes,
                     batch->client.size, 0));
    ftk_buffer_clear(value);
    ftk_buffer_u64(value, (uint64_t)age);
    ftk_buffer_u64(value, batch->sequence);
    ftk_buffer_u8(value, step->out.resp3);
    ftk_buffer_add(value, reply->bytes, reply->size);
    FTK_TRY(ftk_buffer_status(value));
    FTK_TRY(kiln_put(step->txn, kept->requests, kept->key, kept->key_size, value->bytes,
                     value->size, 0));
    rc = kept_evict(step->txn, kept->requests);
out:
    return rc;
}

/* ---- the transaction ---- */

static ftk_status
operations_run(const struct batch *batch, struct batch_step *step)
{
    size_t count = 0;

    for (size_t n = 0; n < batch->count; count++)
        n += 1 + batch_operation_find(batch->arguments[n])->arity;
    resp_array(step->out, count);
    for (size_t n = 0, number = 1; n < batch->count; number++) {
        const struct batch_operation *operation = batch_operation_find(batch->arguments[n]);
        struct ftk_error cause;
        ftk_status rc;

        step->arguments = batch->arguments + n + 1;
        n += 1 + operation->arity;
        rc = batch_operation_run(operation, step);
        if (rc != FTK_OK) {
            ftk_error_copy(&cause, rc);
            return FTK_FAIL(rc, "operation %zu (%s): %.220s", number, operation->name, cause.text);
        }
    }
    return ftk_buffer_status(step->out.buffer);
}

static ftk_status
changes_make(const struct batch *batch, struct batch_step *step)
{
    struct kept kept = {0};
    ftk_status rc;

    if (batch->client.size > 0)
        FTK_TRY(kept_find(batch, step, &kept));
    if (kept.repeated)
        goto out;
    FTK_TRY(operations_run(batch, step));
    FTK_TRY(kiln_records_flush(step->txn));
    if (batch->client.size > 0)
        rc = kept_store(batch, step, &kept);
out:
    return rc;
}

/* A writer may read commits that no quorum has confirmed.  A batch that fails therefore commits an
 * empty transaction, which confirms the state that caused its error. */
static ftk_status
writer_finish(const struct batch *batch, struct batch_step *step)
{
    struct ftk_error cause;
    ftk_status rc = changes_make(batch, step), committed;

    if (rc != FTK_OK) {
        ftk_error_copy(&cause, rc);
        if (kiln_savepoint_rollback(step->txn) != KILN_OK) {
            ftk_error_set(&cause);
            return rc;
        }
    }
    committed = kiln_txn_commit(step->txn);
    step->txn = NULL;
    if (rc == FTK_OK)
        return committed;
    if (committed == FTK_NOT_LEADER || committed == FTK_IN_DOUBT)
        return FTK_ANSWER(FTK_NOT_LEADER, "the leader is changing");
    ftk_error_set(&cause);
    return rc;
}

static const char *
error_code(ftk_status status)
{
    if (status == FTK_NOT_LEADER)
        return "TRYAGAIN";
    return status == FTK_IN_DOUBT ? "UNKNOWN" : kiln_status_name(status);
}

void
batch_run(const struct batch *batch, kiln_db *db, struct resp_out out)
{
    struct batch_step step = {.out = out};
    const size_t records = sizeof(step.records) / sizeof(step.records[0]);
    ftk_status rc;

    for (size_t i = 0; i < records; i++)
        FTK_TRY(kiln_record_new(&step.records[i]));
    FTK_TRY(kiln_txn_begin(db, batch->writes ? KILN_WRITE : KILN_READ, &step.txn));
    if (batch->writes)
        FTK_TRY(kiln_savepoint(step.txn));
    rc = batch->writes ? writer_finish(batch, &step) : operations_run(batch, &step);
out:
    if (rc != FTK_OK) {
        struct ftk_error cause;

        ftk_error_copy(&cause, rc);
        ftk_buffer_release(out.buffer);
        resp_error(out, "%s %s", error_code(rc), cause.text);
    }
    if (step.txn != NULL)
        kiln_txn_abort(step.txn);
    for (size_t i = 0; i < records; i++)
        kiln_record_free(step.records[i]);
    ftk_buffer_release(&step.items);
    ftk_buffer_release(&step.text);
}
