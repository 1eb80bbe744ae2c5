/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_prepare.c -- a partition's side of two-phase commit.  README.md has the protocol,
 * and docs/internals/format.md the rows.
 */
#include <inttypes.h>
#include <string.h>

#include "batch/batch_decided.h"
#include "batch/batch_internal.h"
#include "protocol/partitions/partition.h"
#include "protocol/resp/resp_parse.h"

enum { KEY_BYTES = 12, CHOSEN_BYTES = 12 };

static ftk_status
row_invalid(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid transaction");
}

/* `kind` has four letters. */
static const uint8_t *
key_of(const char *kind, uint64_t number, uint8_t key[KEY_BYTES])
{
    memcpy(key, kind, KEY_BYTES - 8);
    ftk_put_le64(key + KEY_BYTES - 8, number);
    return key;
}

/* In a commit with claims, the home has a prepared part too. */
static ftk_status
other_check(const struct batch_step *step, int64_t partition)
{
    if (partition >= 0 && partition < step->rules.count)
        return FTK_OK;
    if (partition >= step->rules.count && partition < PARTITIONS_MAX) /* it may be a successor */
        return FTK_FAIL(FTK_NOT_LEADER, "this node knows no partition %" PRId64, partition);
    return FTK_FAIL(FTK_INVALID, "it needs the number of a partition");
}

static ftk_status
other_take(const struct batch_step *step, uint32_t *partition_out)
{
    int64_t number = -1;

    if (step->arguments[0].size == 0 || !resp_number(step->arguments[0], &number))
        number = -1;
    *partition_out = (uint32_t)number;
    return other_check(step, number);
}

/* ---- PREPARE ---- */

ftk_status
batch__prepare_begin(struct batch_step *step)
{
    ftk_status rc;

    if (step->locks.drains)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is changing its schema");
    if (step->locks.split == BATCH_SEALING)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition is being split");
    if ((rc = kiln_savepoint(step->txn)) == FTK_OK)
        step->locks.mode = BATCH_PREPARES;
    step->locks.rehearses = rc == FTK_OK;
    return rc;
}

ftk_status
batch__prepare_cancel(struct batch_step *step, ftk_status status)
{
    struct ftk_error cause;
    ftk_status rc;

    FTK_ASSERT(status != FTK_OK && step->locks.rehearses);
    ftk_error_copy(&cause, status);
    step->locks.rehearses = false;
    if ((rc = kiln_savepoint_rollback(step->txn)) != FTK_OK)
        return rc;
    step->changed = false;
    ftk_error_set(&cause);
    return status;
}

/* Conditions and reads are left out, because the locks keep their results true. */
static ftk_status
part_store(struct batch_step *step, kiln_coll coll, uint64_t serial)
{
    const struct ftk_buffer *chosen = &step->locks.chosen;
    struct ftk_buffer *row = &step->text;
    uint8_t key[KEY_BYTES];
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(chosen));
    for (size_t end = chosen->size; end > 0; end -= CHOSEN_BYTES) { /* the highest ids first */
        const uint8_t *entry = chosen->bytes + end - CHOSEN_BYTES;

        FTK_TRY(kiln_container_id_reserve(step->txn, ftk_get_le32(entry), ftk_get_le64(entry + 4)));
    }
    ftk_buffer_clear(row);
    ftk_buffer_u32(row, (uint32_t)(chosen->size / CHOSEN_BYTES));
    ftk_buffer_add(row, chosen->bytes, chosen->size);
    ftk_buffer_add(row, step->locks.operations.bytes, step->locks.operations.size);
    FTK_TRY(ftk_buffer_status(row));
    rc =
        kiln_put(step->txn, coll, key_of("part", serial, key), KEY_BYTES, row->bytes, row->size, 0);
out:
    return rc;
}

static uint64_t
oldest_of(const struct batch_locks *locks, uint32_t home)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&locks->parts)};
    struct batch_pending part = {0};
    struct ftk_span held;

    while (batch__pending_next(&reader, &part, &held) && part.home != home)
        continue;
    FTK_ASSERT(part.home == home && part.serial != 0);
    return part.serial;
}

/* Serials follow the clock, so a partition that has lost its last commits does not reuse one. */
static ftk_status
run_prepare(struct batch_step *step)
{
    struct batch_locks *locks = &step->locks;
    struct batch_pending part = {.serial = locks->serial + 1};
    kiln_coll coll;
    ftk_status rc;

    FTK_REQUIRE(locks->mode == BATCH_PREPARES && locks->rehearses);
    if (part.serial < step->batch->wall_us)
        part.serial = step->batch->wall_us;
    FTK_TRY(other_take(step, &part.home));
    if (step->rules.lacks_fields)
        goto out;
    FTK_TRY(batch__claims_settle(step));
    FTK_TRY(batch__locks_grant(locks, part));
    locks->rehearses = false;
    FTK_TRY(kiln_savepoint_rollback(step->txn));
    FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, KILN_COLL_CREATE, &coll));
    FTK_TRY(part_store(step, coll, part.serial));
    FTK_TRY(batch__locks_store(step->txn, coll, locks));
    /* The rehearsal has left nothing for a split or for the owners of claims. */
    FTK_TRY(FTK_CHECK(locks->notes.size == 0 &&
                      step->claims.own.size + step->claims.received.size == 0));
    FTK_TRY(FTK_CHECK(locks->serial == part.serial && oldest_of(locks, part.home) <= part.serial));
    resp_array(step->out, 2);
    resp_integer(step->out, (int64_t)part.serial);
    resp_integer(step->out, (int64_t)oldest_of(locks, part.home));
out:
    return rc;
}

/* ---- FINISH ---- */

static ftk_status
operation_replay(struct batch_step *step, struct ftk_reader *reader)
{
    struct ftk_span words[1 + BATCH_ARITY_MAX];
    const struct batch_operation *operation;

    words[0] = ftk_reader_span(reader, ftk_reader_u32(reader));
    operation = reader->failed ? NULL : batch_operation_find(words[0]);
    if (operation == NULL || operation->id == BATCH_OP_STAGED ||
        (operation->scope >= BATCH_BY_SCHEMA && operation->id != BATCH_OP_CLAIM))
        return row_invalid();
    for (size_t i = 1; i <= operation->arity; i++)
        words[i] = ftk_reader_span(reader, ftk_reader_u32(reader));
    if (reader->failed)
        return row_invalid();
    step->arguments = words + 1;
    ftk_buffer_clear(step->out.buffer);
    return batch_operation_run(operation, step);
}

/* A part that came from a stage may be too large for kiln_get. */
static ftk_status
part_load(kiln_txn *txn, kiln_coll coll, const uint8_t key[KEY_BYTES], struct ftk_buffer *row)
{
    uint64_t size;
    ftk_status rc;

    FTK_TRY(kiln_value_size(txn, coll, key, KEY_BYTES, &size));
    (void)ftk_buffer_reserve(row, (size_t)size);
    FTK_TRY(ftk_buffer_status(row));
    FTK_TRY(kiln_value_read(txn, coll, key, KEY_BYTES, 0, row->bytes, (size_t)size, &row->size));
    FTK_TRY(FTK_CHECK(row->size == size));
out:
    return rc;
}

static ftk_status
part_replay(struct batch_step *step, kiln_coll coll, const uint8_t key[KEY_BYTES])
{
    const struct ftk_span *arguments = step->arguments;
    struct ftk_buffer row = {0}, replies = {0};
    const struct resp_out out = step->out;
    struct ftk_reader reader;
    ftk_status rc;

    FTK_REQUIRE(!step->locks.rehearses && step->locks.split != BATCH_SEALED);
    FTK_TRY(part_load(step->txn, coll, key, &row));
    reader = (struct ftk_reader){.left = ftk_buffer_span(&row)};
    step->locks.replayed = (struct ftk_reader){
        .left = ftk_reader_span(&reader, (uint64_t)ftk_reader_u32(&reader) * CHOSEN_BYTES)};
    step->locks.mode = BATCH_REPLAYS;
    step->out.buffer = &replies;
    while (!reader.failed && reader.left.size > 0)
        FTK_TRY(operation_replay(step, &reader));
    if (reader.failed || !ftk_reader_ended(&step->locks.replayed))
        rc = row_invalid();
out:
    FTK_KEEP_FIRST(FTK_CHECK(!step->locks.blocked)); /* a committed part waits for no lock */
    step->locks.replayed = (struct ftk_reader){0};
    step->arguments = arguments;
    step->out = out;
    ftk_buffer_release(&replies);
    ftk_buffer_release(&row);
    return rc;
}

static ftk_status
run_finish(struct batch_step *step)
{
    bool commits =
        batch__is_word(step->arguments[2], "commit") || batch__is_word(step->arguments[2], "soon");
    struct batch_pending part;
    uint8_t key[KEY_BYTES];
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(other_take(step, &part.home));
    FTK_TRY(batch__number(step->arguments[1], "a serial", INT64_MAX, &part.serial));
    if (!commits && !batch__is_word(step->arguments[2], "abort"))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the outcome is COMMIT, SOON or ABORT"));
    if (batch__locks_remove(&step->locks, part)) {
        key_of("part", part.serial, key);
        FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, 0, &coll));
        if (commits)
            FTK_TRY(part_replay(step, coll, key));
        FTK_TRY(kiln_delete(step->txn, coll, key, KEY_BYTES));
        FTK_TRY(batch__locks_store(step->txn, coll, &step->locks));
    }
    resp_status(step->out, "OK");
out:
    return rc;
}

/* ---- the home: DECIDE and RESOLVE ---- */

/* What the home knows about the parts of one other partition. */
struct decisions {
    kiln_coll coll;
    uint8_t key[KEY_BYTES];
    uint64_t floor; /* no serial up to here can be committed any more */
    bool is_committed;
};

/* The committed serials from `oldest` on go to step->text, after room for the floor. */
static ftk_status
decisions_load(struct batch_step *step, struct partition_vote vote, struct decisions *known)
{
    struct ftk_reader reader = {0};
    kiln_slice row;
    ftk_status rc;

    *known = (struct decisions){0};
    FTK_TRY(other_check(step, vote.partition));
    FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, KILN_COLL_CREATE, &known->coll));
    rc = kiln_get(step->txn, known->coll, key_of(BATCH_HOME_PREFIX, vote.partition, known->key),
                  KEY_BYTES, &row);
    if (rc == FTK_OK) {
        reader.left = (struct ftk_span){row.data, row.size};
        known->floor = ftk_reader_u64(&reader);
    }
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    ftk_buffer_clear(&step->text);
    ftk_buffer_u64(&step->text, 0);
    while (!reader.failed && reader.left.size > 0) {
        uint64_t serial = ftk_reader_u64(&reader);

        known->is_committed |= serial == vote.serial;
        if (serial >= vote.oldest)
            ftk_buffer_u64(&step->text, serial);
    }
    rc = reader.failed ? row_invalid() : FTK_OK;
out:
    return rc;
}

static ftk_status
decisions_store(struct batch_step *step, const struct decisions *known, uint64_t floor)
{
    ftk_status rc = ftk_buffer_status(&step->text);

    if (rc != FTK_OK)
        return rc;
    FTK_REQUIRE(step->text.size % sizeof(uint64_t) == 0 && step->locks.mode == BATCH_OBEYS);
    ftk_put_le64(step->text.bytes, floor > known->floor ? floor : known->floor);
    return kiln_put(step->txn, known->coll, known->key, KEY_BYTES, step->text.bytes,
                    step->text.size, 0);
}

/* Without votes it always fails.  A client sends that to get the stored reply of a request id. */
static ftk_status
run_decide(struct batch_step *step)
{
    struct ftk_reader votes = {.left = step->arguments[0]};
    ftk_status rc = FTK_OK;

    if (votes.left.size == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "no transaction has this request id");
    while (votes.left.size > 0) {
        struct partition_vote vote = partition_vote_read(&votes);
        struct decisions known;

        if (votes.failed || vote.oldest == 0 || vote.oldest > vote.serial)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the votes are malformed"));
        FTK_TRY(decisions_load(step, vote, &known));
        if (known.is_committed || vote.serial <= known.floor)
            FTK_TRY(FTK_FAIL(FTK_NOT_LEADER, "partition %" PRIu32 " has stopped waiting for it",
                             vote.partition));
        ftk_buffer_u64(&step->text, vote.serial);
        FTK_TRY(decisions_store(step, &known, vote.oldest - 1));
    }
    resp_array(step->out, 2);
    resp_bulk(step->out, step->arguments[0].bytes, step->arguments[0].size);
    resp_bulk(step->out, step->arguments[1].bytes, step->arguments[1].size);
out:
    return rc;
}

static ftk_status
run_resolve(struct batch_step *step)
{
    struct partition_vote vote = {0};
    struct decisions known;
    ftk_status rc;

    FTK_TRY(other_take(step, &vote.partition));
    FTK_TRY(batch__number(step->arguments[1], "a serial", INT64_MAX, &vote.serial));
    FTK_TRY(decisions_load(step, vote, &known));
    if (!known.is_committed)
        FTK_TRY(decisions_store(step, &known, vote.serial));
    resp_integer(step->out, known.is_committed);
out:
    return rc;
}

ftk_status
batch_decided_add(kiln_txn *txn, struct ftk_buffer *decided)
{
    const size_t prefix_size = strlen(BATCH_HOME_PREFIX);
    kiln_cursor *cursor = NULL;
    kiln_slice key, row;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    for (rc = kiln_cursor_seek(cursor, BATCH_HOME_PREFIX, prefix_size); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL)); /* the next row may be a large part */
        if (key.size != KEY_BYTES || memcmp(key.data, BATCH_HOME_PREFIX, prefix_size) != 0)
            break;
        FTK_TRY(kiln_cursor_item(cursor, &key, &row));
        for (size_t at = 8; at + 8 <= row.size; at += 8) { /* after the floor */
            ftk_buffer_u32(decided, ftk_get_le32((const uint8_t *)key.data + prefix_size));
            ftk_buffer_add(decided, (const uint8_t *)row.data + at, 8);
        }
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_OK || rc == FTK_NOTFOUND ? ftk_buffer_status(decided) : rc;
}

bool
batch_is_decided(struct ftk_span decided, uint32_t partition, uint64_t serial)
{
    struct ftk_reader reader = {.left = decided};

    while (reader.left.size > 0 && !reader.failed) {
        const uint32_t named = ftk_reader_u32(&reader);

        if (ftk_reader_u64(&reader) == serial && named == partition)
            return true;
    }
    return false;
}

bool
batch_may_be_decided(struct ftk_span decided, uint32_t partition, struct batch_pending part)
{
    const bool names_home = batch_is_decided(decided, part.home, 0);

    return !names_home || batch_is_decided(decided, partition, part.serial);
}

/* A server takes RENEW before it gets here (commit_driver.h). */
static ftk_status
run_nothing(struct batch_step *step)
{
    return batch__ok_reply(step, FTK_OK);
}

const batch_runner batch__commit_runners[BATCH_OPS] = {
    [BATCH_OP_ACROSS] = run_nothing,       [BATCH_OP_PREPARE] = run_prepare,
    [BATCH_OP_DECIDE] = run_decide,        [BATCH_OP_FINISH] = run_finish,
    [BATCH_OP_RESOLVE] = run_resolve,      [BATCH_OP_RENEW] = run_nothing,
    [BATCH_OP_HOLDER] = batch__holder_run,
};
