/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_drift.c -- when a collection's dictionary is reviewed.
 *
 * A *review* is a training whose dictionary is installed only if it beats the present one
 * (compress_train.c).  It costs about a tenth of a second, and an installation rewrites the whole
 * collection.  So reviews are paid for by writes, which are counted in *ticks*.  A tick is a
 * sixteenth of the collection.  The *share* of some values is their stored size over their plain
 * size, and the *baseline* is the share that the last training measured.
 *
 * A writer knows the share of what it puts.  At each tick it adds to the state row the *loss*: how
 * much larger those values are than at the baseline.  A review is due when
 *   - the loss reaches an eighth of the collection, or
 *   - the keys have grown fourfold, or enough ticks have passed.  These find data that a new
 *     dictionary would help although its share has not changed.
 *
 * Two counters bound the cost.  Each review that changes nothing doubles the ticks until the next
 * scheduled one.  Reviews in quick succession raise the least number of ticks between any two, up
 * to 16.  So data that never stops changing is rewritten about once each time that it is replaced.
 *
 * All of this is advice: any value of struct drift is valid, and none affects how a value is read.
 */
#include "engine/compress/compress_internal.h"
#include "ftk/random.h"

enum {
    TICKS_PER_COLLECTION = 16,
    TICK_BYTES_MIN = 64 << 10,
    SHARE_ONE = UINT8_MAX,
    LOSS_ONE = 16,           /* the loss of one tick whose values are twice as large */
    LOSS_TOLERATED = 2,      /* in each tick, because the baseline is an estimate */
    LOSS_DUE = 2 * LOSS_ONE, /* two ticks' worth of bytes */
    SCHEDULE_TICKS_MIN = 12,
    IDLE_MAX = 4, /* the schedule then has 192 ticks, which fit a byte */
    HASTE_MAX = 3,
    HASTE_TICKS = 24, /* an earlier review follows in quick succession */
    MEAN_FRACTION_BITS = 2,
};

static uint8_t
saturated(uint64_t number)
{
    return number < UINT8_MAX ? (uint8_t)number : UINT8_MAX;
}

/* A size as a floating-point number of one byte.  It is rounded down by at most a fifth. */
static uint8_t
mean_encode(uint64_t size)
{
    unsigned shift = 0;

    while (size >> shift >= 2U << MEAN_FRACTION_BITS)
        shift++;
    return saturated((shift << MEAN_FRACTION_BITS) + (size >> shift));
}

static uint64_t
mean_decode(uint8_t code)
{
    const unsigned one = 1U << MEAN_FRACTION_BITS, exponent = code >> MEAN_FRACTION_BITS;

    if (code > mean_encode(LONG_VALUE_BYTES))
        return LONG_VALUE_BYTES;
    return exponent == 0 ? code : (uint64_t)(one + code % one) << (exponent - 1);
}

static uint8_t
schedule_ticks(const struct drift *drift)
{
    return (uint8_t)(SCHEDULE_TICKS_MIN << (drift->idle < IDLE_MAX ? drift->idle : IDLE_MAX));
}

bool
drift_is_due(const struct drift *drift)
{
    static const uint8_t ticks_min[HASTE_MAX + 1] = {1, 2, 6, TICKS_PER_COLLECTION};

    FTK_ASSERT(drift->haste <= HASTE_MAX);
    return drift->ticks >= ticks_min[drift->haste] &&
           (drift->loss >= LOSS_DUE || drift->ticks >= schedule_ticks(drift));
}

/* ---- after a training ------------------------------------------------------------------------ */

void
drift_restart(struct drift *drift, const struct training *training)
{
    const struct drift *seen = &training->drift;
    const bool replaced = training->outcome != OUTCOME_KEEP;

    /* What was written since the training's snapshot counts for the next one. */
    drift->ticks = drift->ticks > seen->ticks ? drift->ticks - seen->ticks : 0;
    if (drift->ticks == 0 || drift->loss < UINT8_MAX)
        drift->loss = drift->ticks > 0 && drift->loss > seen->loss ? drift->loss - seen->loss : 0;
    if (!training->reviews) {
        drift->haste = 0;
        drift->idle = 1;
    } else {
        const bool hasty = seen->ticks < HASTE_TICKS;

        if (!hasty && drift->haste > 0)
            drift->haste--;
        if (hasty && drift->haste < HASTE_MAX && (replaced || seen->loss >= LOSS_DUE))
            drift->haste++;
        if (replaced)
            drift->idle = 0;
        else if (drift->idle < IDLE_MAX)
            drift->idle++;
    }
    drift->mature = training->complete || (drift->mature && training->reviews);
    if (training->plain_bytes > 0) {
        drift->share = saturated(training->stored_bytes * SHARE_ONE / training->plain_bytes + 1);
        drift->mean = mean_encode(training->mean_bytes);
    } else if (drift->share == 0) {
        drift->share = SHARE_ONE;
    }
}

/* ---- in the writer --------------------------------------------------------------------------- */

struct report {
    kiln_coll coll;
    uint64_t ticks, loss, keys;
};

static ftk_status
report_store(kiln_txn *txn, void *context)
{
    const struct report *report = context;
    struct compress_state state;
    struct drift *drift = &state.drift;
    ftk_status rc;

    FTK_TRY(state_read(txn, report->coll, &state));
    drift->ticks = saturated(drift->ticks + report->ticks);
    drift->loss = saturated(drift->loss + report->loss);
    if (drift->mature && report->keys >= state.train_keys && drift->ticks < schedule_ticks(drift))
        drift->ticks = schedule_ticks(drift);
    FTK_TRY(state_write(txn, &state));
    if (drift_is_due(drift))
        rc = task_wake(txn, report->coll);
out:
    return rc;
}

/* The loss of `ticks` whose values are like those that the meter has seen. */
static uint64_t
loss_of(const struct compressed *open, uint64_t ticks)
{
    const struct drift *drift = &open->state.drift;
    const struct drift_meter *meter = &open->meter;
    uint64_t size;

    if (drift->share == 0) /* no training has measured it */
        return drift->mature ? LOSS_DUE : 0;
    if (open->state.bare_high.size > 0) /* some values could not be compressed yet */
        return 0;
    size = meter->stored_bytes * SHARE_ONE / meter->plain_bytes * LOSS_ONE / drift->share;
    return size > LOSS_ONE + LOSS_TOLERATED ? (size - LOSS_ONE - LOSS_TOLERATED) * ticks : 0;
}

/*
 * Return the ticks that end with these values.
 *
 * A meter begins at a random place in its first tick.  So processes that each write less than a
 * tick still count the right number between them.  A value counts with the average of its own size
 * and the collection's mean, so that both many short values and few long ones make ticks.
 */
static uint64_t
meter_advance(struct compressed *open, uint64_t keys, const struct written *written)
{
    struct drift_meter *meter = &open->meter;
    const uint64_t overhead = written->values * VALUE_OVERHEAD_BYTES;
    const uint64_t mean = mean_decode(open->state.drift.mean);
    uint64_t tick_bytes = keys * mean / TICKS_PER_COLLECTION, ticks;

    tick_bytes = tick_bytes > TICK_BYTES_MIN ? tick_bytes : TICK_BYTES_MIN;
    if (!meter->begun)
        meter->bytes = ftk_random_at(open->load.birth, open->state.coll) % tick_bytes;
    meter->begun = true;
    meter->plain_bytes += written->plain_bytes + overhead;
    meter->stored_bytes += written->stored_bytes + overhead;
    meter->bytes += (written->plain_bytes + overhead + written->values * mean) / 2;
    if (FTK_LIKELY(meter->bytes < tick_bytes))
        return 0;
    ticks = meter->bytes / tick_bytes;
    meter->bytes %= tick_bytes;
    return ticks;
}

void
drift_note(struct compressed *open, uint64_t keys, const struct written *written)
{
    const struct drift *drift = &open->state.drift;
    struct drift_meter *meter = &open->meter;
    struct report report;
    uint64_t ticks;

    if (written->values == 0 || (drift->share == 0 && !drift->mature && open->load.woke))
        return;
    ticks = meter_advance(open, keys, written);
    if (FTK_LIKELY(ticks == 0))
        return;
    meter->ticks += ticks;
    meter->loss += loss_of(open, ticks);
    meter->plain_bytes = meter->stored_bytes = 0;
    /* After a statement the transaction copies its pages again, so a long one reports ever less
     * often.  The rest waits for the next transaction. */
    if (meter->ticks < open->load.ticks_reported)
        return;
    report = (struct report){open->state.coll, meter->ticks, meter->loss, keys};
    open->load.ticks_reported += meter->ticks;
    meter->ticks = meter->loss = 0;
    (void)txn_statement(open->txn, report_store, &report); /* the put itself has succeeded */
}
