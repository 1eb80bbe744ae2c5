/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_stage.c -- operations that are too large for one request (README.md).
 *
 * A *stage* is a list of operations that a client has uploaded in pieces.  It has no effect and
 * holds no lock until a batch runs it with STAGED.  docs/internals/format.md has the rows.
 */
#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_stage.h"

#define PIECE_PREFIX "stagep"
#define TIME_PREFIX "staget"

enum {
    PREFIX_BYTES = sizeof(PIECE_PREFIX) - 1,
    HEAD_BYTES = PREFIX_BYTES + BATCH_STAGE_NAME_BYTES,
    KEY_BYTES = HEAD_BYTES + 4,
    SWEPT_MAX = 16, /* stages that one operation removes */
};

#define ABANDONED_US (UINT64_C(600) * 1000 * 1000) /* after its last piece */

static const uint8_t *
key_of(const char *prefix, const uint8_t *name, uint32_t offset, uint8_t key[KEY_BYTES])
{
    memcpy(key, prefix, PREFIX_BYTES);
    memcpy(key + PREFIX_BYTES, name, BATCH_STAGE_NAME_BYTES);
    ftk_put_be32(key + HEAD_BYTES, offset);
    return key;
}

static ftk_status
rules_open(struct batch_step *step, struct ftk_span name, kiln_coll *coll_out)
{
    if (step->rules.count == 0 || name.size != BATCH_STAGE_NAME_BYTES)
        return FTK_FAIL(FTK_INVALID, "it is a step of the client's protocol between partitions");
    return kiln_coll_open(step->txn, BATCH_RULES, KILN_COLL_CREATE, coll_out);
}

/* ---- uploading and removing ---- */

static ftk_status
stage_remove(kiln_txn *txn, kiln_coll coll, const uint8_t *name)
{
    uint8_t low[KEY_BYTES], high[KEY_BYTES];
    ftk_status rc;

    FTK_TRY(kiln_delete_range(
        txn, coll, &(kiln_slice){key_of(PIECE_PREFIX, name, 0, low), KEY_BYTES},
        &(kiln_slice){key_of(PIECE_PREFIX, name, UINT32_MAX, high), KEY_BYTES}, NULL));
    rc = kiln_delete(txn, coll, key_of(TIME_PREFIX, name, 0, low), HEAD_BYTES);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

struct survey {
    bool has_stage;
    size_t count; /* of the abandoned ones */
    uint8_t names[SWEPT_MAX][BATCH_STAGE_NAME_BYTES];
};

static ftk_status
stages_survey(kiln_txn *txn, kiln_coll coll, uint64_t wall_us, struct survey *survey)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    FTK_TRY(kiln_cursor_prefix(cursor, TIME_PREFIX, PREFIX_BYTES));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK && survey->count < SWEPT_MAX;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        if (key.size != HEAD_BYTES || value.size != sizeof(uint64_t))
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid stage"));
        survey->has_stage = true;
        if (ftk_get_le64(value.data) + ABANDONED_US < wall_us)
            memcpy(survey->names[survey->count++], (const uint8_t *)key.data + PREFIX_BYTES,
                   BATCH_STAGE_NAME_BYTES);
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A wrong clock can remove a stage early.  Its transaction then fails with CONFLICT. */
static ftk_status
abandoned_remove(struct batch_step *step, kiln_coll coll)
{
    struct survey survey = {0};
    ftk_status rc = stages_survey(step->txn, coll, step->batch->wall_us, &survey);

    while (rc == FTK_OK && survey.count > 0)
        rc = stage_remove(step->txn, coll, survey.names[--survey.count]);
    return rc;
}

/* STAGE name end bytes */
ftk_status
batch__stage_run(struct batch_step *step)
{
    const struct ftk_span name = step->arguments[0], piece = step->arguments[2];
    uint8_t key[KEY_BYTES], now[sizeof(uint64_t)];
    uint64_t end;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(rules_open(step, name, &coll));
    FTK_TRY(batch__number(step->arguments[1], "the end of a piece", BATCH_STAGE_BYTES_MAX, &end));
    if (piece.size == 0 || piece.size > end)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a piece has 1 to %" PRIu64 " bytes", end));
    FTK_TRY(abandoned_remove(step, coll));
    ftk_put_le64(now, step->batch->wall_us);
    FTK_TRY(kiln_put(step->txn, coll, key_of(TIME_PREFIX, name.bytes, 0, key), HEAD_BYTES, now,
                     sizeof(now), 0));
    key_of(PIECE_PREFIX, name.bytes, (uint32_t)(end - piece.size), key);
    rc = kiln_put(step->txn, coll, key, KEY_BYTES, piece.bytes, piece.size, 0);
out:
    return batch__ok_reply(step, rc);
}

/* UNSTAGE name */
ftk_status
batch__unstage_run(struct batch_step *step)
{
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(rules_open(step, step->arguments[0], &coll));
    FTK_TRY(abandoned_remove(step, coll));
    rc = stage_remove(step->txn, coll, step->arguments[0].bytes);
out:
    return batch__ok_reply(step, rc);
}

bool
batch_uploads(const struct batch *batch)
{
    return !batch->is_sql && batch->count > 0 && batch__is_word(batch->arguments[0], "stage");
}

bool
batch_stages_sweep(const struct batch *place, kiln_db *db)
{
    struct survey survey = {0};
    const struct ftk_span words[] = {{(const uint8_t *)"UNSTAGE", strlen("UNSTAGE")},
                                     {survey.names[0], BATCH_STAGE_NAME_BYTES}};
    struct batch batch = *place;
    struct ftk_buffer reply = {0};
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(place->partition_count > 0);
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, 0, &coll));
    rc = stages_survey(txn, coll, place->wall_us, &survey);
out:
    kiln_txn_abort(txn);
    batch.arguments = words;
    batch.count = sizeof(words) / sizeof(words[0]);
    batch.writes = true;
    if (survey.count > 0)
        batch_run(&batch, db, (struct resp_out){&reply, false});
    ftk_buffer_release(&reply);
    return survey.has_stage || (rc != FTK_OK && rc != FTK_NOTFOUND);
}

/* ---- running ---- */

/* `arguments` are those of STAGED. */
static ftk_status
stage_load(struct batch_step *step, const struct ftk_span *arguments, struct ftk_buffer *bytes)
{
    uint8_t key[KEY_BYTES];
    kiln_slice piece;
    kiln_coll coll;
    uint64_t size;
    ftk_status rc;

    FTK_TRY(rules_open(step, arguments[0], &coll));
    FTK_TRY(batch__number(arguments[2], "the size of a stage", BATCH_STAGE_BYTES_MAX, &size));
    while (bytes->size < size) {
        key_of(PIECE_PREFIX, arguments[0].bytes, (uint32_t)bytes->size, key);
        if ((rc = kiln_get(step->txn, coll, key, KEY_BYTES, &piece)) == FTK_NOTFOUND)
            rc = FTK_FAIL(FTK_CONFLICT, "the partition no longer has the uploaded operations");
        FTK_TRY(rc);
        if (piece.size == 0 || piece.size > size - bytes->size)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the stage does not have %" PRIu64 " bytes", size));
        ftk_buffer_add(bytes, piece.data, piece.size);
        FTK_TRY(ftk_buffer_status(bytes));
    }
out:
    return rc;
}

/* A stage has only operations that a prepared part can store, and no other stage. */
static ftk_status
operation_read(struct ftk_reader *reader, struct ftk_span words[1 + BATCH_ARITY_MAX],
               const struct batch_operation **operation_out)
{
    const struct batch_operation *operation;

    words[0] = ftk_reader_span(reader, ftk_reader_u32(reader));
    *operation_out = operation = batch_operation_find(words[0]);
    for (size_t i = 1; operation != NULL && i <= operation->arity; i++)
        words[i] = ftk_reader_span(reader, ftk_reader_u32(reader));
    if (reader->failed || operation == NULL || operation->scope > BATCH_BY_PLACE ||
        operation->id == BATCH_OP_STAGED)
        return FTK_FAIL(FTK_INVALID, "the stage is truncated, or has an operation that it cannot");
    return FTK_OK;
}

/* STAGED name place size.  The stage stays, because the client may have to prepare it again. */
ftk_status
batch__staged_run(struct batch_step *step)
{
    const struct ftk_span *arguments = step->arguments;
    struct ftk_span words[1 + BATCH_ARITY_MAX];
    struct ftk_buffer bytes = {0}, replies = {0};
    const struct batch_operation *operation;
    const struct resp_out out = step->out;
    struct ftk_reader reader;
    ftk_status rc;

    FTK_REQUIRE(step->locks.mode != BATCH_REPLAYS);
    FTK_TRY(stage_load(step, arguments, &bytes));
    step->out.buffer = &replies;
    step->arguments = words + 1;
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&bytes)}; reader.left.size > 0;) {
        FTK_TRY(operation_read(&reader, words, &operation));
        FTK_TRY(batch__stop_check(step));
        ftk_buffer_clear(&replies);
        FTK_TRY(batch_operation_run(operation, step));
    }
out:
    step->arguments = arguments;
    step->out = out;
    ftk_buffer_release(&replies);
    ftk_buffer_release(&bytes);
    return batch__ok_reply(step, rc);
}
