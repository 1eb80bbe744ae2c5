/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch.c -- the transaction of a batch, and its request id. */
#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_row_locks.h"
#include "batch/batch_sql.h"
#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "protocol/resp/resp_parse.h"

/*
 * protocol/request_id.h defines the terms.  REQUEST_ID_REPLIES has these keys:
 *   'a' age (big-endian)  the client; the lowest age is evicted first
 *   'c' client            age (8), sequence (8), RESP3 (1), the reply
 *   'n'                   the last age
 * REQUEST_ID_RETIRED has these, whose values are the lowest sequence that is still accepted (8):
 *   'c' client            of a retired client
 *   'h'                   of all timed clients: the horizon, plus one
 */
enum { AGE_KEY_BYTES = 9, KEPT_HEAD_BYTES = 17 };

/* The operation is a step of two-phase commit, and its name is word `first`. */
static bool
commit_step_check(struct batch *batch, const struct batch_operation *operation, size_t first,
                  struct resp_out out)
{
    batch->prepares = operation->id == BATCH_OP_PREPARE;
    batch->decides = operation->id == BATCH_OP_DECIDE;
    batch->finishes = !batch->prepares;
    if (batch->partition_count > 0 && first + 1 + operation->arity == batch->count &&
        (batch->prepares || batch->decides || first == 0))
        return true;
    resp_error(out, "INVALID %s is a step of the client's protocol between partitions",
               operation->name);
    return false;
}

bool
batch_check(struct batch *batch, struct resp_out out)
{
    batch->writes = batch->is_sql && batch_sql_writes(batch->arguments[0]);
    if (batch->writes && batch->partition_count > 0) {
        resp_error(out, "READONLY SQL can only read one partition; write to the whole database");
        return false;
    }
    if (batch->is_sql && batch->count % 2 == 0)
        resp_error(out, "ERR each parameter needs a type and a value");
    if (batch->is_sql)
        return batch->count % 2 == 1;
    for (size_t n = 0; n < batch->count;) {
        const struct batch_operation *operation;
        int64_t token;

        if (batch_operation_take(batch->arguments + n, batch->count - n, true, &operation) !=
            FTK_OK) {
            resp_error(out, "%s", ftk_error_last()->text);
            return false;
        }
        if ((operation->flags & BATCH_LAST) && !commit_step_check(batch, operation, n, out))
            return false;
        if ((operation->flags & BATCH_SESSION) && batch->session == NULL) {
            resp_error(out, "INVALID %s runs only in the transaction of a session",
                       operation->name);
            return false;
        }
        n++;
        if (operation->scope == BATCH_BY_SCHEMA && batch->partition_count > 0) {
            resp_error(out, "INVALID %s cannot be sent to one partition; use KILN.DB ALTER",
                       operation->name);
            return false;
        }
        batch->writes |= operation->writes;
        batch->is_strict |= operation->scope <= BATCH_BY_ID || operation->id == BATCH_OP_ACROSS;
        batch->adds |= batch_operation_adds(operation);
        batch->may_wait = operation->id == BATCH_OP_CHANGES && batch->count == 1 + operation->arity;
        if (operation->id == BATCH_OP_AFTER && batch->arguments[n].size > 0 &&
            resp_number(batch->arguments[n], &token) && token > (int64_t)batch->after)
            batch->after = (uint64_t)token;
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

static bool
is_timed(const uint8_t *client, size_t size)
{
    const size_t prefix_size = strlen(REQUEST_ID_TIMED);

    return size >= prefix_size && memcmp(client, REQUEST_ID_TIMED, prefix_size) == 0;
}

/* Raise *lowest_inout to the value of this key of REQUEST_ID_RETIRED, if it has one. */
static ftk_status
lowest_read(kiln_txn *txn, kiln_coll retired, const void *key, size_t size, uint64_t *lowest_inout)
{
    kiln_slice value;
    const ftk_status rc = kiln_get(txn, retired, key, size, &value);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (value.size != sizeof(uint64_t))
        return FTK_FAIL(FTK_CORRUPT, "the collection " REQUEST_ID_RETIRED " has an invalid entry");
    if (ftk_get_le64(value.data) > *lowest_inout)
        *lowest_inout = ftk_get_le64(value.data);
    return FTK_OK;
}

/* The client has no stored reply.  Fail with FTK_GAP if this request may have had one. */
static ftk_status
evicted_check(const struct batch *batch, struct batch_step *step, const struct kept *kept)
{
    const bool timed = is_timed(batch->client.bytes, batch->client.size);
    uint64_t lowest = 0, now_us;
    kiln_coll retired;
    ftk_status rc = kiln_coll_open(step->txn, REQUEST_ID_RETIRED, 0, &retired);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_TRY(lowest_read(step->txn, retired, kept->key, kept->key_size, &lowest));
    if (timed)
        FTK_TRY(lowest_read(step->txn, retired, "h", 1, &lowest));
    if (batch->sequence >= lowest)
        goto out;
    now_us = ftk_clock_wall_ns() / 1000;
    step->code = "TOOOLD";
    rc = FTK_FAIL(FTK_GAP,
                  "the reply to this request id is no longer stored; the request may have run "
                  "earlier, and did not run now; a new request needs a sequence above %" PRIu64,
                  timed && now_us >= lowest ? now_us : lowest - 1);
out:
    return rc;
}

/* Refuse the sequences of an evicted client from now on.  A timed client whose sequence lies in the
 * future is retired, because such a horizon would refuse the new requests of all others. */
static ftk_status
evicted_note(kiln_txn *txn, struct ftk_span key, uint64_t sequence)
{
    uint64_t lowest = sequence + 1;
    uint8_t value[sizeof(lowest)];
    kiln_coll retired;
    ftk_status rc;

    if (is_timed(key.bytes + 1, key.size - 1) && sequence < ftk_clock_wall_ns() / 1000)
        key = batch__text("h");
    FTK_TRY(kiln_coll_open(txn, REQUEST_ID_RETIRED, KILN_COLL_CREATE, &retired));
    FTK_TRY(lowest_read(txn, retired, key.bytes, key.size, &lowest));
    ftk_put_le64(value, lowest);
    rc = kiln_put(txn, retired, key.bytes, key.size, value, sizeof(value), 0);
out:
    return rc;
}

static ftk_status
kept_find(const struct batch *batch, struct batch_step *step, struct kept *kept)
{
    struct ftk_reader reader;
    kiln_slice value;
    uint64_t sequence;
    ftk_status rc;

    FTK_REQUIRE(batch->client.size <= BATCH_CLIENT_MAX);
    kept->key[0] = 'c';
    memcpy(kept->key + 1, batch->client.bytes, batch->client.size);
    kept->key_size = 1 + batch->client.size;
    FTK_TRY(kiln_coll_open(step->txn, REQUEST_ID_REPLIES, KILN_COLL_CREATE, &kept->requests));
    rc = kiln_get(step->txn, kept->requests, kept->key, kept->key_size, &value);
    if (rc != FTK_OK) {
        rc = rc == FTK_NOTFOUND ? evicted_check(batch, step, kept) : rc;
        goto out;
    }
    if (value.size <= KEPT_HEAD_BYTES)
        FTK_TRY(
            FTK_FAIL(FTK_CORRUPT, "the collection " REQUEST_ID_REPLIES " has an invalid entry"));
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
    kiln_slice age, client, value;
    uint64_t count, sequence;
    size_t key_size;
    ftk_status rc;

    FTK_TRY(kiln_coll_count(txn, requests, &count));
    if (count / 2 <= BATCH_CLIENTS_MAX)
        goto out;
    FTK_TRY(kiln_cursor_open(txn, requests, 0, &cursor));
    FTK_TRY(kiln_cursor_first(cursor));
    FTK_TRY(kiln_cursor_item(cursor, &age, &client));
    if (client.size == 0 || client.size > BATCH_CLIENT_MAX)
        FTK_TRY(
            FTK_FAIL(FTK_CORRUPT, "the collection " REQUEST_ID_REPLIES " has an invalid entry"));
    memcpy(key + 1, client.data, client.size);
    key_size = 1 + client.size;
    FTK_TRY(kiln_cursor_delete(cursor));
    FTK_TRY(kiln_get(txn, requests, key, key_size, &value));
    if (value.size <= KEPT_HEAD_BYTES)
        FTK_TRY(
            FTK_FAIL(FTK_CORRUPT, "the collection " REQUEST_ID_REPLIES " has an invalid entry"));
    sequence = ftk_get_le64((const uint8_t *)value.data + sizeof(uint64_t));
    FTK_TRY(kiln_delete(txn, requests, key, key_size));
    rc = evicted_note(txn, (struct ftk_span){key, key_size}, sequence);
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
kept_store(const struct batch *batch, struct batch_step *step, const struct kept *kept)
{
    const struct ftk_buffer *reply = step->out.buffer;
    const bool packs = batch->is_sql && batch_sql_packs(batch->arguments[0]);
    const int limit = BATCH_KEPT_REPLY_MAX * BATCH_SQL_GROWTH(packs);
    struct ftk_buffer *value = &step->text;
    uint8_t key[AGE_KEY_BYTES];
    int64_t age;
    ftk_status rc;

    if (reply->size > (size_t)limit)
        return FTK_FAIL(FTK_TOOBIG, "the reply of a batch with a request id is limited to %d bytes",
                        limit);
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

ftk_status
batch__remember_first(const struct batch *id, kiln_txn *txn, struct ftk_buffer *reply)
{
    struct batch_step step = {.txn = txn, .out = {reply, id->out.resp3}};
    struct kept kept = {0};
    ftk_status rc;

    FTK_TRY(kept_find(id, &step, &kept));
    if (kept.repeated)
        FTK_TRY(FTK_FAIL(FTK_STATE, "cannot commit: the request id is already used"));
    rc = kept_store(id, &step, &kept);
out:
    ftk_buffer_release(&step.text);
    return rc;
}

/* ---- the transaction ---- */

enum { COMMITS_MAX = 16, LOCK_WAITS_MAX = 100, LOCK_WAIT_MS = 5 };

static ftk_status
operations_run_all(const struct batch *batch, struct batch_step *step)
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
        step->stop.adds = batch_operation_adds(operation);
        if ((rc = batch__stop_check(step)) != FTK_OK)
            return rc;
        step->changed |= operation->writes;
        rc = batch_operation_run(operation, step);
        /* The client sends these by itself, so their names would mean nothing to its caller. */
        if (rc != FTK_OK && ((operation->flags & (BATCH_LAST | BATCH_SESSION)) ||
                             operation->id == BATCH_OP_CHANGES))
            return rc;
        if (rc != FTK_OK) {
            ftk_error_copy(&cause, rc);
            return FTK_FAIL(rc, "operation %zu (%s): %.220s", number, operation->name, cause.text);
        }
    }
    return step->rules.lacks_fields ? batch__fields_lacking(step)
                                    : ftk_buffer_status(step->out.buffer);
}

static ftk_status
operations_run(const struct batch *batch, struct batch_step *step)
{
    ftk_status rc =
        batch->is_sql ? batch__lock(step, (struct batch_lock){.flags = BATCH_LOCK_RANGE}) : FTK_OK;

    if (rc != FTK_OK)
        return rc;
    step->batch = batch;
    step->unreplicated = batch->unreplicated;
    step->deadline_ns = 0;
    batch__stop_begin(step, batch);
    return batch__stop_end(step, batch->run != NULL ? batch->run(step)
                                 : batch->is_sql    ? batch__sql_run(batch, step)
                                                    : operations_run_all(batch, step));
}

static ftk_status
changes_make(const struct batch *batch, struct batch_step *step)
{
    const size_t writes_size = step->writes.size;
    struct kept kept = {0};
    ftk_status rc;

    step->rows.owner = 0;
    if (batch->partition_count > 0)
        FTK_TRY(batch__rules_load(batch, step));
    if (batch->client.size > 0)
        FTK_TRY(kept_find(batch, step, &kept));
    if (kept.repeated)
        goto out;
    if (batch->prepares)
        FTK_TRY(batch__prepare_begin(step));
    rc = operations_run(batch, step);
    FTK_TRY(step->locks.rehearses ? batch__prepare_cancel(step, rc) : rc);
    FTK_TRY(batch__claims_settle(step));
    FTK_TRY(ftk_buffer_status(&step->locks.notes));
    if (batch->client.size > 0)
        FTK_TRY(kept_store(batch, step, &kept));
    if (step->locks.notes.size > 0) /* last, because a batch that fails must leave none */
        ftk_buffer_add(&step->notes, step->locks.notes.bytes, step->locks.notes.size);
    if (step->rows.owner != 0 && batch->prepares)
        row_locks_part_note(step->rows.table, step->rows.owner, step->locks.serial);
    else if (step->rows.owner != 0)
        ftk_buffer_add(&step->rows.leaving, &step->rows.owner, sizeof(step->rows.owner));
out:
    if (rc != FTK_OK || batch->prepares) /* its writes are rolled back */
        step->writes.size = writes_size;
    return rc;
}

/* A batch that has timed out or was canceled in the first attempt does not run again. */
static ftk_status
changes_try(const struct batch *batch, struct batch_step *step)
{
    if (batch != step->spoiler ||
        (step->spoiled.status != FTK_TIMEOUT && step->spoiled.status != FTK_CANCELED))
        return changes_make(batch, step);
    ftk_error_set(&step->spoiled);
    return step->spoiled.status;
}

static void
error_reply(struct resp_out out, ftk_status status)
{
    const char *code = status == FTK_NOT_LEADER ? "TRYAGAIN"
                       : status == FTK_IN_DOUBT ? "UNKNOWN"
                                                : kiln_status_name(status);
    struct ftk_error cause;

    ftk_error_copy(&cause, status);
    ftk_buffer_release(out.buffer);
    resp_error(out, "%s %s", code, cause.text);
}

/* The batch itself has failed.  In a partition whose schema lags, the lag may be the cause.  A
 * transaction across partitions must not wait, because it may hold locks in another. */
static void
failure_reply(const struct batch *batch, struct batch_step *step, ftk_status status)
{
    struct ftk_buffer *reply = step->out.buffer;

    if (step->rules.count > 0 && step->rules.version < batch->schema_version) {
        status = FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema");
        step->code = NULL;
    }
    if (status == FTK_NOT_LEADER && (batch->prepares || batch->decides))
        step->code = "LOCKED";
    if (step->code == NULL) {
        error_reply(step->out, status);
    } else { /* the text may be too long for resp_error */
        ftk_buffer_release(reply);
        ftk_buffer_printf(reply, "-%s ", step->code);
        if (strcmp(step->code, "NOFIELD") == 0)
            ftk_buffer_add(reply, step->text.bytes, step->text.size);
        else
            ftk_buffer_printf(reply, "%s", ftk_error_last()->text);
        ftk_buffer_add(reply, "\r\n", 2);
    }
}

void
batch_scratch_release(struct batch_scratch *scratch)
{
    for (size_t i = 0; i < sizeof(scratch->records) / sizeof(scratch->records[0]); i++)
        kiln_record_free(scratch->records[i]);
    ftk_buffer_release(&scratch->text);
}

/* `kept` may be NULL. */
static ftk_status
step_open(struct batch_step *step, const struct batch_scratch *kept)
{
    ftk_status rc = FTK_OK;

    if (kept != NULL) {
        memcpy(step->records, kept->records, sizeof(step->records));
        step->text = kept->text;
    }
    for (size_t i = 0; rc == FTK_OK && i < sizeof(step->records) / sizeof(step->records[0]); i++)
        if (step->records[i] == NULL)
            rc = kiln_record_new(&step->records[i]);
    return rc;
}

static void
step_close(struct batch_step *step, struct batch_scratch *kept)
{
    struct batch_scratch scratch = {{step->records[0], step->records[1], step->records[2]},
                                    step->text};

    kiln_txn_abort(step->txn);
    batch__row_writer_end(step, false);
    if (kept != NULL)
        *kept = scratch;
    else
        batch_scratch_release(&scratch);
    ftk_buffer_release(&step->items);
    ftk_buffer_release(&step->notes);
    ftk_buffer_release(&step->writes);
    ftk_buffer_release(&step->rules.containers);
    ftk_buffer_release(&step->rules.notes);
    batch__locks_release(&step->locks);
    batch__claims_release(&step->claims);
}

static void
turn_announce(struct batch_turn *turn, bool executes)
{
    if (turn != NULL)
        turn->executes = executes;
}

/* The first attempt may yield between any two batches.  The second must first reach step->spoiler,
 * the batch that ended the first, or that batch would run and fail again in the next run. */
static bool
run_yields(const struct batch *first, const struct batch_step *step)
{
    return step->spoiler == NULL && first->turn != NULL && first->turn->yields;
}

/*
 * Begin a transaction and run the batches in it.  A batch that fails after a change is rolled back
 * if there are `savepoints`.  Otherwise its error is returned, with step->changed set.
 */
static ftk_status
writers_try(struct batch *first, kiln_db *db, bool savepoints, struct batch_step *step,
            struct batch **rest_out)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    struct batch *batch = first;
    ftk_status rc;

    *rest_out = NULL;
    for (struct batch *each = first; each != NULL; each = each->next) {
        ftk_buffer_release(each->out.buffer);
        each->failed = false;
    }
    ftk_buffer_release(&step->notes);
    ftk_buffer_release(&step->writes);
    batch__row_writer_end(step, false);
    options.kind = KILN_WRITE;
    if (first->deadline_ms != 0) {
        options.durability = KILN_FULL;
        options.timeout_ms = batch_ms_left(first);
    }
    FTK_TRY(kiln_txn_begin_with(db, &options, &step->txn));
    (void)kiln_txn_confirm_defer(step->txn, true); /* no reply leaves before the commit */
    turn_announce(first->turn, true);
    for (size_t bytes = 0; batch != NULL && bytes <= BATCH_REPLY_MAX && !run_yields(first, step);
         batch = batch->next) {
        step->out = batch->out;
        step->changed = false;
        step->code = NULL;
        if (batch->starts != NULL)
            batch->starts(batch);
        if (savepoints)
            FTK_TRY(kiln_savepoint(step->txn));
        rc = changes_try(batch, step);
        step->spoiler = batch == step->spoiler ? NULL : step->spoiler;
        if (rc != FTK_OK && step->changed && !savepoints) {
            step->spoiler = batch;
            ftk_error_copy(&step->spoiled, rc);
            goto out;
        }
        batch->failed = rc != FTK_OK;
        if (batch->failed)
            failure_reply(batch, step, rc);
        if (savepoints)
            FTK_TRY(batch->failed ? kiln_savepoint_rollback(step->txn)
                                  : kiln_savepoint_release(step->txn));
        bytes += batch->out.buffer->size;
    }
    *rest_out = batch;
    step->changed = false; /* savepoints would not help */
    rc = batch__notes_store(step);
out:
    turn_announce(first->turn, false);
    return rc;
}

/* A savepoint copies pages on every replica, so the first attempt sets none. */
static ftk_status
writers_run(struct batch *first, kiln_db *db, struct batch_step *step, struct batch **rest_out)
{
    ftk_status rc;

    step->changed = false;
    rc = writers_try(first, db, false, step, rest_out);
    if (rc == FTK_OK || !step->changed)
        return rc;
    kiln_txn_abort(step->txn);
    step->txn = NULL;
    return writers_try(first, db, true, step, rest_out);
}

/* The next writer may begin before the commit returns, so the journal gets the writes first. */
static ftk_status
writers_commit(struct batch_step *step)
{
    uint64_t sequence;
    ftk_status rc;

    if (step->journal != NULL && kiln_txn_applied(step->txn, &sequence) == KILN_OK)
        batch_journal_add(step->journal, sequence, &step->writes);
    rc = kiln_txn_commit(step->txn);
    step->txn = NULL;
    batch__row_writer_end(step, rc == FTK_OK);
    if (step->journal != NULL && rc != FTK_OK)
        batch_journal_clear(step->journal);
    return rc;
}

ftk_status
batch__writer_begin(kiln_db *db, kiln_txn **txn_out)
{
    const ftk_status rc = kiln_txn_begin(db, KILN_WRITE, txn_out);

    if (rc == FTK_OK)
        (void)kiln_txn_confirm_defer(*txn_out, true);
    return rc;
}

/*
 * A commit that returns FTK_CONFLICT was rejected because of another process, and has changed
 * nothing.  The batches then run again, so that FTK_CONFLICT only ever reports a failed condition.
 *
 * A writer may read commits that may yet be lost or fail.  The transaction therefore commits even
 * if all batches have failed, which confirms the state that caused their errors.
 */
struct batch *
batch_run_together(struct batch *first, kiln_db *db)
{
    struct batch_step step = {.db = db,
                              .journal = first->journal,
                              .rows.table = first->rows.table,
                              .stop.full = first->full,
                              .writer = true};
    struct batch *rest = NULL;
    bool deposed;
    ftk_status rc;

    FTK_TRY(step_open(&step, NULL));
    for (unsigned commits = 0; commits == 0 || rc == FTK_CONFLICT; commits++) {
        if (commits == COMMITS_MAX)
            FTK_TRY(FTK_FAIL(FTK_TIMEOUT, "the commit was rejected %d times: %.200s", COMMITS_MAX,
                             ftk_error_last()->text));
        rc = writers_run(first, db, &step, &rest);
        if (rc != FTK_OK || rest == first)
            goto out;
        rc = writers_commit(&step);
    }
    if (rc == FTK_FAILED && first->unreplicated && !first->failed)
        rc = FTK_FAIL(FTK_IN_DOUBT, "the write may or may not have taken effect: %.200s",
                      ftk_error_last()->text);
out:
    deposed = rc == FTK_NOT_LEADER || rc == FTK_IN_DOUBT;
    for (struct batch *batch = first; rc != FTK_OK && batch != rest; batch = batch->next) {
        if (!batch->failed || (batch == first && !deposed)) {
            error_reply(batch->out, rc);
        } else {
            ftk_buffer_release(batch->out.buffer);
            resp_error(batch->out, "TRYAGAIN the state that the batch has read was not committed");
        }
    }
    step_close(&step, NULL);
    return rest;
}

/* A range would rarely be free of locks.  So a batch of ranges waits only for the parts that were
 * prepared before it began, which include all whose transactions were acknowledged by then. */
static ftk_status
partition_read(const struct batch *batch, struct batch_step *step)
{
    uint64_t horizon = 0, sequence;
    ftk_status rc;

    for (unsigned waits = 0;; waits++) {
        FTK_TRY(batch__rules_load(batch, step));
        if (waits == 0 && !batch->is_strict)
            horizon = step->locks.serial;
        step->locks.horizon = horizon;
        step->locks.mode = batch->stale || batch->snapshot != NULL ? BATCH_IGNORES : BATCH_OBEYS;
        rc = operations_run(batch, step);
        if (!step->locks.blocked || batch->await == NULL || waits == LOCK_WAITS_MAX)
            break;
        FTK_TRY(FTK_CHECK(batch->snapshot == NULL));
        FTK_TRY(kiln_txn_applied(step->txn, &sequence));
        kiln_txn_abort(step->txn);
        step->txn = NULL;
        step->page = (struct batch_page){0};
        ftk_buffer_release(step->out.buffer);
        batch->await(step->db, sequence + 1, LOCK_WAIT_MS);
        FTK_TRY(kiln_txn_begin(step->db, KILN_READ, &step->txn));
    }
out:
    return rc;
}

void
batch_run(const struct batch *batch, kiln_db *db, struct resp_out out)
{
    struct batch_step step = {
        .db = db, .journal = batch->journal, .rows.table = batch->rows.table, .out = out};
    ftk_status rc;

    if (batch->writes) {
        struct batch alone = *batch;

        alone.next = NULL;
        alone.out = out;
        (void)batch_run_together(&alone, db);
        return;
    }
    FTK_TRY(step_open(&step, batch->scratch));
    if ((step.txn = batch->snapshot) == NULL)
        FTK_TRY(batch_reader_begin(batch, db, &step.txn));
    rc = batch->partition_count > 0 ? partition_read(batch, &step) : operations_run(batch, &step);
out:
    if (rc != FTK_OK)
        failure_reply(batch, &step, rc);
    if (batch->snapshot != NULL)
        step.txn = NULL;
    step_close(&step, batch->scratch);
}

ftk_status
batch__run_inside(const struct batch *batch, kiln_db *db, kiln_txn *txn, struct resp_out out)
{
    struct batch_step step = {
        .db = db, .txn = txn, .out = out, .stop.full = batch->full, .writer = batch->writes};
    ftk_status rc;

    FTK_ASSERT(batch->session != NULL && batch->client.size == 0 && batch->partition_count == 0);
    FTK_TRY(step_open(&step, NULL));
    rc = batch->writes ? changes_make(batch, &step) : operations_run(batch, &step);
out:
    step.txn = NULL;
    step_close(&step, NULL);
    return rc;
}
