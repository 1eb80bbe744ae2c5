/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_stop.c -- stops a batch for a lost client or right, a full disk or its deadline. */
#include "batch/batch_internal.h"
#include "ftk/clock.h"

/* A client may send a write and leave at once, so a canceled writer passes so many checks.  There
 * is one for each operation, and one for some thousand steps of a query. */
enum { WRITER_CHECKS = 64 };

static bool
is_set(const atomic_bool *flag)
{
    return flag != NULL && *flag;
}

/* The callback may call kiln.  Such a call must not poll this batch, which would call it again. */
static bool
caller_interrupts(const struct batch_stop *stop)
{
    const struct ftk_interrupt own = ftk_interrupt_set(NULL, NULL);
    const int interrupted = stop->outer.interrupted(stop->outer.context);

    ftk_interrupt_set(own.interrupted, own.context);
    return interrupted != 0;
}

/* The batch runs on its caller's thread, whose interrupt callback it has replaced. */
static void
caller_check(struct batch_stop *stop)
{
    uint64_t now_ms = ftk_clock_coarse_ns() / 1000000;
    bool polls = stop->poll_ms != 0 && now_ms >= stop->poll_ms;

    if (polls || stop->poll_ms == 0)
        stop->poll_ms = now_ms + FTK_INTERRUPT_POLL_NS / 2000000;
    if (now_ms > stop->deadline_ms)
        stop->cause = BATCH_LATE;
    else if (polls && caller_interrupts(stop))
        stop->cause = BATCH_INTERRUPTED;
}

ftk_status
batch__stop_check(struct batch_step *step)
{
    struct batch_stop *stop = &step->stop;

    if (is_set(stop->revoked) ||
        (is_set(stop->canceled) && (!step->writer || ++stop->checks > WRITER_CHECKS)))
        stop->cause = BATCH_CANCELED;
    else if (stop->adds && is_set(stop->full))
        stop->cause = BATCH_FULL;
    else if (stop->deadline_ms != 0 && stop->cause == BATCH_RUNS)
        caller_check(stop);
    if (stop->cause == BATCH_INTERRUPTED)
        return FTK_ANSWER(FTK_CANCELED, "the call was interrupted");
    if (stop->cause == BATCH_LATE)
        return FTK_ANSWER(FTK_TIMEOUT, "the batch did not end within the call's timeout");
    if (stop->cause == BATCH_FULL)
        return FTK_ANSWER(FTK_NOSPACE, BATCH_NO_ROOM);
    if (stop->cause == BATCH_CANCELED)
        return FTK_ANSWER(
            FTK_CANCELED,
            "the batch was canceled by an operator or because its connection is closing");
    return FTK_OK;
}

uint32_t
batch_ms_left(const struct batch *batch)
{
    uint64_t now_ms = ftk_clock_ns() / 1000000;
    uint64_t left_ms = batch->deadline_ms > now_ms ? batch->deadline_ms - now_ms : 0;

    return left_ms < UINT32_MAX ? (uint32_t)left_ms : UINT32_MAX - 1;
}

static int
is_stopped(void *step)
{
    return batch__stop_check(step) != FTK_OK;
}

void
batch__stop_begin(struct batch_step *step, const struct batch *batch)
{
    /* Never poll if there is no callback, or if the callback itself runs this batch. */
    const uint64_t poll_ms = ftk_interrupt_is_set() ? 0 : UINT64_MAX;

    step->stop = (struct batch_stop){batch->canceled, batch->revoked, step->stop.full,
                                     .deadline_ms = batch->deadline_ms,
                                     .outer = ftk_interrupt_set(is_stopped, step)};
    step->stop.poll_ms = poll_ms;
}

ftk_status
batch__stop_end(struct batch_step *step, ftk_status status)
{
    ftk_interrupt_set(step->stop.outer.interrupted, step->stop.outer.context);
    if (status == FTK_OK ? !is_set(step->stop.revoked) : step->stop.cause == BATCH_RUNS)
        return status;
    status = batch__stop_check(step);
    FTK_ASSERT(status != FTK_OK);
    step->code = status == FTK_NOSPACE ? "OOM" : NULL;
    return status;
}

ftk_status
batch_reader_begin(const struct batch *batch, kiln_db *db, kiln_txn **txn_out)
{
    if (batch->stale)
        return kiln_txn_begin(db, KILN_READ_STALE, txn_out);
    if (batch->unreplicated || batch->deadline_ms == 0) /* kilnd has already asked a quorum */
        return kiln_txn_begin(db, KILN_READ, txn_out);
    struct batch_step step = {0};

    batch__stop_begin(&step, batch);
    return batch__stop_end(&step, kiln_txn_begin(db, KILN_READ, txn_out));
}
