/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_row_locks.c -- see batch_row_locks.h. */
#include "batch/batch_row_locks.h"

#include "batch/batch_internal.h"
#include "batch/schema_fill.h"

/* ---- bytes ---- */

void
batch_lock_request_write(enum batch_lock_kind kind, const struct row_request *request,
                         struct ftk_buffer *bytes)
{
    FTK_ASSERT(request->patience_ms <= UINT16_MAX);
    ftk_buffer_u32(bytes,
                   (uint32_t)kind | (uint32_t)request->mode << 8 | request->patience_ms << 16);
    ftk_buffer_u32(bytes, request->key.container);
    ftk_buffer_u64(bytes, request->key.item);
}

/* Returns its kind, or BATCH_LOCK_KINDS if it is malformed. */
static enum batch_lock_kind
request_read(struct ftk_reader *reader, struct row_request *request_out)
{
    const uint32_t head = ftk_reader_u32(reader), kind = head & 0xff, mode = head >> 8 & 0xff;

    *request_out = (struct row_request){.mode = (enum row_mode)mode, .patience_ms = head >> 16};
    request_out->key.container = ftk_reader_u32(reader);
    request_out->key.item = ftk_reader_u64(reader);
    request_out->key.is_value = kind == BATCH_LOCK_VALUE || kind == BATCH_LOCK_MISSING;
    if (reader->failed || kind >= BATCH_LOCK_KINDS || mode >= ROW_MODES)
        return BATCH_LOCK_KINDS;
    return (enum batch_lock_kind)kind;
}

static void
reply_write(const struct batch_lock_reply *reply, struct ftk_buffer *bytes)
{
    ftk_buffer_u64(bytes, reply->token);
    ftk_buffer_u8(bytes, (uint8_t)reply->answer.outcome);
    ftk_buffer_u32(bytes, reply->answer.ahead);
    ftk_buffer_u64(bytes, reply->answer.holder);
    ftk_buffer_u64(bytes, reply->answer.label);
    ftk_buffer_u8(bytes, reply->key.is_value);
    ftk_buffer_u32(bytes, reply->key.container);
    ftk_buffer_u64(bytes, reply->key.item);
    ftk_buffer_add(bytes, reply->digests.bytes, reply->digests.size);
}

bool
batch_lock_reply_read(struct ftk_span bytes, struct batch_lock_reply *reply_out)
{
    struct ftk_reader reader = {.left = bytes};

    reply_out->token = ftk_reader_u64(&reader);
    const uint8_t outcome = ftk_reader_u8(&reader);

    reply_out->answer.outcome = (enum row_outcome)outcome;
    reply_out->answer.ahead = ftk_reader_u32(&reader);
    reply_out->answer.holder = ftk_reader_u64(&reader);
    reply_out->answer.label = ftk_reader_u64(&reader);
    reply_out->key.is_value = ftk_reader_u8(&reader) != 0;
    reply_out->key.container = ftk_reader_u32(&reader);
    reply_out->key.item = ftk_reader_u64(&reader);
    reply_out->digests = reader.left;
    return !reader.failed && outcome < ROW_OUTCOMES && reader.left.size % sizeof(uint64_t) == 0;
}

/* ---- LOCK ---- */

ftk_status
batch_row_digest(struct batch_step *step, struct row_key key, uint64_t *digest_out)
{
    ftk_status rc;

    *digest_out = 0;
    step->container = key.container;
    step->id = key.item;
    ftk_buffer_clear(&step->text);
    FTK_TRY(kiln_record_get(step->txn, step->container, step->id, step->records[0]));
    FTK_TRY(batch_fill_conceal(step));
    FTK_TRY(batch_sql_record_write(step->records[0], &step->items, &step->text));
    *digest_out = batch_sql_digest(step->id, ftk_buffer_span(&step->text));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Returns false if the request does not apply to the last read. */
static bool
request_resolve(const struct batch_step *step, enum batch_lock_kind kind, struct row_key *key)
{
    if (kind == BATCH_LOCK_FOUND)
        key->item = step->rows.found_id;
    if (kind == BATCH_LOCK_FOUND || kind == BATCH_LOCK_MISSING)
        return step->rows.found_count == (kind == BATCH_LOCK_FOUND);
    return true;
}

/* A row's digest comes from the step's snapshot, so the owner must ask again if that is old. */
static ftk_status
requests_run(struct batch_step *step, const struct row_asker *asker, struct batch_lock_reply *reply,
             struct ftk_buffer *digests)
{
    struct ftk_reader reader = {.left = step->arguments[1]};
    struct row_request request;
    ftk_status rc = FTK_OK;

    while (reader.left.size > 0) {
        const enum batch_lock_kind kind = request_read(&reader, &request);
        uint64_t digest = 0;

        if (kind == BATCH_LOCK_KINDS || request.key.container == 0)
            return batch_sql_schema_refuse(step);
        if (!request_resolve(step, kind, &request.key))
            continue;
        reply->key = request.key;
        reply->answer = row_locks_ask(step->rows.table, asker, &request);
        if (reply->answer.outcome != ROW_GRANTED)
            break;
        if (kind == BATCH_LOCK_ROW) {
            step->container = request.key.container;
            FTK_TRY(batch__record_lock(step, request.key.item, false));
            FTK_TRY(batch_row_digest(step, request.key, &digest));
        }
        ftk_buffer_u64(digests, digest);
    }
    rc = ftk_buffer_status(digests);
out:
    return rc;
}

static struct row_asker
asker_of(const struct batch_step *step, uint64_t id)
{
    const struct batch_rows *rows = &step->batch->rows;

    return (struct row_asker){id, 0, rows->now_ms, rows->clock, rows->client};
}

/* The first argument of both operations is an owner and one more number. */
static ftk_status
head_read(struct batch_step *step, struct row_asker *asker_out, uint64_t *number_out)
{
    struct ftk_reader reader = {.left = step->arguments[0]};

    *asker_out = asker_of(step, ftk_reader_u64(&reader));
    *number_out = ftk_reader_u64(&reader);
    if (!ftk_reader_ended(&reader) || asker_out->id == 0 || step->rules.count == 0)
        return batch_sql_schema_refuse(step);
    return FTK_OK;
}

ftk_status
batch__lock_run(struct batch_step *step)
{
    const struct batch *batch = step->batch;
    struct batch_lock_reply reply = {.answer.outcome = ROW_BUSY};
    struct ftk_buffer digests = {0};
    struct row_asker asker;
    uint64_t label;
    ftk_status rc;

    FTK_TRY(head_read(step, &asker, &label));
    asker.label = label;
    if (step->writer ||
        step->arguments[1].size > (size_t)BATCH_LOCK_REQUESTS_MAX * BATCH_LOCK_REQUEST_BYTES)
        FTK_TRY(batch_sql_schema_refuse(step));
    if (batch->rows.client == NULL || batch->stale || batch->snapshot != NULL)
        FTK_TRY(FTK_FAIL(FTK_READONLY, "a lock needs the write right, and a read from the leader"));
    if (step->rows.table == NULL)
        FTK_TRY(FTK_ANSWER(FTK_NOT_LEADER, "the leader is changing"));
    reply.answer.outcome = ROW_GRANTED;
    FTK_TRY(requests_run(step, &asker, &reply, &digests));
    reply.token = row_locks_renew(step->rows.table, &asker);
    reply.digests = ftk_buffer_span(&digests);
    ftk_buffer_clear(&step->text);
    reply_write(&reply, &step->text);
    FTK_TRY(ftk_buffer_status(&step->text));
    resp_bulk(step->out, step->text.bytes, step->text.size);
out:
    ftk_buffer_release(&digests);
    return rc;
}

/* ---- UNLOCK ---- */

ftk_status
batch__unlock_run(struct batch_step *step)
{
    struct row_locks *table = step->batch->rows.client != NULL ? step->rows.table : NULL;
    struct row_asker asker;
    uint64_t expected, token = 0;
    ftk_status rc;

    FTK_TRY(head_read(step, &asker, &expected));
    if (table != NULL && step->writer) {
        token = row_locks_renew(table, &asker);
        step->rows.owner = asker.id;
    } else if (table != NULL) {
        token = row_locks_leave(table, asker.id);
    }
    if (expected != 0 && token != expected)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "the transaction has lost its locks"));
    resp_status(step->out, "OK");
out:
    return rc;
}

/* A client of release 0.4.0 asks for a place in a queue.  The reply lets it continue. */
ftk_status
batch__reserve_run(struct batch_step *step)
{
    resp_array(step->out, 2);
    resp_integer(step->out, 0);
    resp_integer(step->out, 0);
    return FTK_OK;
}

/* ---- writers ---- */

ftk_status
batch__row_admit(struct batch_step *step)
{
    const struct row_key key = {step->id, step->container, false};

    if (step->rows.table == NULL || step->locks.mode == BATCH_REPLAYS)
        return FTK_OK;
    const struct row_asker asker = asker_of(step, step->rows.owner);

    if (row_locks_admit(step->rows.table, &step->rows.writer, &asker, key))
        return FTK_OK;
    return FTK_ANSWER(step->rules.is_guarded ? FTK_CONFLICT : FTK_NOT_LEADER,
                      "another transaction has locked the row");
}

void
batch__row_writer_end(struct batch_step *step, bool has_committed)
{
    const uint64_t *owners = (const void *)step->rows.leaving.bytes;

    if (step->rows.table == NULL)
        return;
    row_locks_writer_end(step->rows.table, &step->rows.writer);
    for (size_t i = 0; has_committed && i < step->rows.leaving.size / sizeof(*owners); i++)
        (void)row_locks_leave(step->rows.table, owners[i]);
    ftk_buffer_release(&step->rows.leaving);
}
