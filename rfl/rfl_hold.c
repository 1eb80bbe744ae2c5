/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_hold.c -- see rfl/rfl_hold.h. */
#include "rfl/rfl_hold.h"

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "rfl/rfl_internal.h"

enum {
    HOLD_VERSION = 8,
    HOLD_LSN = 16,
    HOLD_BYTES_MAX = 24,
    HOLD_CURRENT = 32,
    HOLD_GAPS = 40,
    HOLD_TARGET = 48,
    HOLD_ERROR = 256,
    HOLD_BYTES = 512,
    TORN_TRIES = 3, /* a read may overlap the follower's write */
};
static_assert(HOLD_TARGET + sizeof(((struct rfl_hold *)0)->target) == HOLD_ERROR, "packed");
static_assert(HOLD_ERROR + sizeof(((struct rfl_hold *)0)->error) == HOLD_BYTES, "one sector");

#define YIELD_WAIT_NS UINT64_C(3000000000)
#define PAUSE_NS 20000000u

static uint64_t
checksum_of(const uint8_t *bytes, const uint8_t identity[16])
{
    return ftk_checksum(bytes + HOLD_VERSION, HOLD_BYTES - HOLD_VERSION,
                        rfl__record_seed(identity));
}

ftk_status
rfl_hold_write(struct ftk_file *file, const uint8_t identity[16], const struct rfl_hold *hold)
{
    uint8_t bytes[HOLD_BYTES] = {0};

    ftk_put_le64(bytes + HOLD_VERSION, 1);
    ftk_put_le64(bytes + HOLD_LSN, hold->lsn);
    ftk_put_le64(bytes + HOLD_BYTES_MAX, hold->bytes_max);
    ftk_put_le64(bytes + HOLD_CURRENT, hold->current_ns);
    ftk_put_le64(bytes + HOLD_GAPS, hold->gaps);
    memcpy(bytes + HOLD_TARGET, hold->target, strnlen(hold->target, sizeof(hold->target) - 1));
    memcpy(bytes + HOLD_ERROR, hold->error, strnlen(hold->error, sizeof(hold->error) - 1));
    ftk_put_le64(bytes, checksum_of(bytes, identity));
    return ftk_file_write(file, bytes, sizeof(bytes), 0);
}

ftk_status
rfl_hold_read(const struct ftk_dir *dir, const uint8_t identity[16], struct rfl_hold *hold_out,
              bool *running_out)
{
    struct ftk_file *file = NULL;
    struct ftk_identity named;
    uint8_t bytes[HOLD_BYTES];
    uint64_t size;
    bool intact = false;
    ftk_status rc;

    *hold_out = (struct rfl_hold){0};
    *running_out = false;
    FTK_TRY(ftk_dir_identify(dir, RFL_HOLD_NAME, &named)); /* this needs no descriptor */
    FTK_TRY(ftk_file_open_in(dir, RFL_HOLD_NAME, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &file));
    FTK_TRY(ftk_file_size(file, &size));
    for (unsigned i = 0; i < TORN_TRIES && size >= HOLD_BYTES && !intact; i++) {
        if (i > 0)
            ftk_clock_sleep_ns(PAUSE_NS / 20);
        FTK_TRY(ftk_file_read(file, bytes, sizeof(bytes), 0));
        intact = ftk_get_le64(bytes) == checksum_of(bytes, identity);
    }
    if (!intact || ftk_get_le64(bytes + HOLD_VERSION) != 1)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "the file is not a hold of this log"));
    hold_out->lsn = ftk_get_le64(bytes + HOLD_LSN);
    hold_out->bytes_max = ftk_get_le64(bytes + HOLD_BYTES_MAX);
    hold_out->current_ns = ftk_get_le64(bytes + HOLD_CURRENT);
    hold_out->gaps = ftk_get_le64(bytes + HOLD_GAPS);
    memcpy(hold_out->target, bytes + HOLD_TARGET, sizeof(hold_out->target) - 1);
    memcpy(hold_out->error, bytes + HOLD_ERROR, sizeof(hold_out->error) - 1);
    *running_out = ftk_file_is_marked(file, RFL_HOLD_MARK, RFL_HOLD_MARK);
out:
    ftk_file_close(file);
    return rc;
}

void
rfl_hold_refresh(struct rfl_log *log)
{
    const struct ftk_error before = *ftk_error_last();
    uint64_t free_bytes = UINT64_MAX, total_bytes;
    struct rfl_hold hold;
    bool running;
    const ftk_status rc = rfl_hold_read(log->home, log->identity, &hold, &running);

    if (rc == FTK_OK && ftk_dir_space(log->home, &free_bytes, &total_bytes) != FTK_OK)
        free_bytes = UINT64_MAX;
    if (rc == FTK_OK || (rc == FTK_NOTFOUND && rfl_is_held(log))) {
        ftk_mutex_lock(&log->mutex);
        log->hold.lsn = hold.lsn;
        log->hold.bytes_max = hold.bytes_max < free_bytes ? hold.bytes_max : free_bytes;
        log->hold.running = running;
        atomic_store_explicit(&log->hold.exists, rc == FTK_OK, memory_order_relaxed);
        if (rc == FTK_OK && log->lazy_deadline_ns > ftk_clock_ns() + RFL_HELD_LAZY_NS) {
            log->lazy_deadline_ns = ftk_clock_ns(); /* it was set before the hold was known */
            rfl__flusher_wake(log);
        }
        ftk_mutex_unlock(&log->mutex);
    }
    ftk_error_set(&before);
}

bool
rfl_is_held(const struct rfl_log *log)
{
    return atomic_load_explicit(&log->hold.exists, memory_order_relaxed);
}

bool
rfl__hold_keeps(const struct rfl_log *log, const struct rfl__segment *segment)
{
    const uint64_t lsn = log->hold.lsn != 0 ? log->hold.lsn : segment->lsn_begin;

    if (!rfl_is_held(log) || log->no_space || segment->lsn_end <= log->hold.lsn_yielded)
        return false;
    if (lsn < segment->lsn_begin || lsn >= segment->lsn_end)
        return false;
    return log->lsn_release <= lsn || log->lsn_release - lsn <= log->hold.bytes_max;
}

static bool
is_needed(const struct rfl_log *log, uint64_t lsn)
{
    for (const struct rfl__segment *s = log->oldest; s != NULL && s->lsn_end <= lsn; s = s->next)
        if (rfl__hold_keeps(log, s))
            return true;
    return false;
}

/* The caller holds the mutex. */
static void
follower_await(struct rfl_log *log, uint64_t lsn)
{
    for (uint64_t waited_ns = 0; waited_ns < YIELD_WAIT_NS; waited_ns += PAUSE_NS) {
        if (!log->hold.running || !is_needed(log, lsn))
            break;
        ftk_mutex_unlock(&log->mutex);
        ftk_clock_sleep_ns(PAUSE_NS);
        rfl_hold_refresh(log);
        ftk_mutex_lock(&log->mutex);
    }
}

bool
rfl_hold_await(struct rfl_log *log, uint64_t lsn)
{
    rfl_hold_refresh(log);
    ftk_mutex_lock(&log->mutex);
    follower_await(log, lsn);
    const bool is_sent = !is_needed(log, lsn);
    ftk_mutex_unlock(&log->mutex);
    return is_sent;
}

void
rfl__hold_yield(struct rfl_log *log, uint64_t lsn)
{
    follower_await(log, lsn);
    if (lsn > log->hold.lsn_yielded)
        log->hold.lsn_yielded = lsn;
}
