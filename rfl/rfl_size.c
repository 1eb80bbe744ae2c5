/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_size.c -- the size of new segments, and shrinking a log: README.md, invariant 15. */
#include "rfl/rfl_size.h"

#include "ftk/clock.h"
#include "rfl/rfl_hold.h"
#include "rfl/rfl_internal.h"

enum {
    NEW_LOG_BYTES = 512 << 10, /* the first segment of a proportional log */
    OWNER_PART = 16,           /* a segment is at most this part of the owner, */
    NEEDED_PART = 8,           /* or of the records that are not released, */
    BULK_PART = 2,             /* or this part of them in a bulk load */
    SURPLUS_TIMES = 3,         /* a log of up to so many small segments is not trimmed */
    /* A segment should last so long: creating the next takes two syncs on a busy device. */
    LASTING_NS = 100000000,
};

static bool
disk_has_room(const struct rfl_log *log)
{
    uint64_t free_bytes = 0, total_bytes;

    (void)ftk_dir_space(log->home, &free_bytes, &total_bytes);
    return free_bytes >= RFL_SHRINK_FREE_BYTES;
}

static struct rfl__segment *
active_of(const struct rfl_log *log)
{
    return log->buffers[log->active].segment;
}

/* ---- new segments ---- */

void
rfl_owner_bytes_set(struct rfl_log *log, uint64_t bytes)
{
    ftk_mutex_lock(&log->mutex);
    log->owner_bytes = bytes;
    ftk_mutex_unlock(&log->mutex);
}

uint64_t
rfl__bytes_first(const struct rfl_log *log)
{
    if (log->proportional && disk_has_room(log))
        return NEW_LOG_BYTES;
    return log->segment_bytes < RFL_SEGMENT_BYTES_FIRST ? log->segment_bytes
                                                        : RFL_SEGMENT_BYTES_FIRST;
}

void
rfl__pace_note(struct rfl_log *log, uint64_t bytes)
{
    const uint64_t now_ns = ftk_clock_ns();

    FTK_ASSERT(bytes <= active_of(log)->bytes);
    log->pace_bytes = bytes * LASTING_NS / (now_ns - log->switch_ns + 1);
    log->switch_ns = now_ns;
}

/* The pace is out of date once the open segment has lasted much longer than it should.  Without a
 * keeper, appenders create each segment themselves, however long it lasts. */
static uint64_t
bytes_paced(const struct rfl_log *log)
{
    return log->background && ftk_clock_ns() - log->switch_ns < UINT64_C(10) * LASTING_NS
               ? log->pace_bytes
               : 0;
}

/* Doubling keeps the sizes few, so that released segments fit and are recycled. */
uint64_t
rfl__bytes_max(const struct rfl_log *log)
{
    const uint64_t from = log->lsn_release > log->lsn_start ? log->lsn_release : log->lsn_start;
    const bool bulk = log->defer_ns != 0 && ftk_clock_ns() < log->defer_ns;
    const uint64_t needed = (log->lsn_end - from) / (bulk ? BULK_PART : NEEDED_PART);
    const uint64_t owned = log->owner_bytes / OWNER_PART;
    const uint64_t paced = bytes_paced(log);
    uint64_t bytes = RFL_SEGMENT_BYTES_FIRST;

    FTK_ASSERT(from <= log->lsn_end);
    if (!log->proportional)
        return log->segment_bytes;
    while (2 * bytes <= needed || 2 * bytes <= owned || 2 * bytes <= paced)
        bytes *= 2;
    return bytes < log->segment_bytes ? bytes : log->segment_bytes;
}

uint64_t
rfl__bytes_wanted(const struct rfl_log *log)
{
    const uint64_t most = rfl__bytes_max(log);
    uint64_t bytes = active_of(log)->bytes * 2;

    /* After a short one, and after an erasure, the sizes begin again. */
    if (bytes < RFL_SEGMENT_BYTES_FIRST || active_of(log)->erased)
        bytes = RFL_SEGMENT_BYTES_FIRST;
    return bytes < most ? bytes : most;
}

/* ---- shrinking ---- */

static uint64_t
bytes_rounded(uint64_t bytes)
{
    return RFL_ALIGN_DOWN(bytes < RFL_SEGMENT_BYTES_SHORT ? RFL_SEGMENT_BYTES_SHORT : bytes,
                          RFL_BLOCK);
}

/* It is too long; or short, and so full that deletes on a full disk would find no room. */
static bool
tail_is_unfit(const struct rfl_log *log, const struct rfl__segment *tail, uint64_t bytes)
{
    return tail->bytes > 2 * bytes ||
           (bytes < RFL_SEGMENT_BYTES_MIN && tail->lsn_end - log->lsn_end < bytes / 2);
}

ftk_status
rfl_shrink(struct rfl_log *log, uint64_t bytes, uint64_t *lsn_out)
{
    struct rfl__segment *tail;
    ftk_status rc = FTK_OK;

    *lsn_out = 0;
    FTK_ASSERT(!log->read_only);
    bytes = bytes_rounded(bytes);
    if (log->archiving || rfl_is_held(log) || bytes >= log->segment_bytes || !disk_has_room(log))
        return FTK_OK;
    rfl__threads_stop(log);
    if (log->failed) /* the keeper may have left a segment that the list lacks */
        return rfl__failed(log);
    log->background = false;
    log->kept_bytes = bytes;
    tail = active_of(log);
    if (!tail_is_unfit(log, tail, bytes))
        return FTK_OK;
    FTK_TRY(rfl__segments_cut(log, tail));
    ftk_mutex_lock(&log->mutex);
    rc = rfl__segment_add_sized(log, bytes);
    ftk_mutex_unlock(&log->mutex);
    FTK_TRY(rc);
    FTK_TRY(rfl__append_close_in_next(log));
    FTK_TRY(rfl__sync(log, log->lsn_end, false));
    *lsn_out = log->lsn_end;
out:
    return rfl_has_failed(log) ? rc : FTK_OK;
}

/* With the mutex, which is dropped meanwhile. */
static void
preparing_take(struct rfl_log *log)
{
    while (log->preparing)
        ftk_cond_wait(&log->prepared, &log->mutex);
    log->preparing = true;
}

static void
preparing_end(struct rfl_log *log)
{
    FTK_ASSERT(log->preparing);
    log->preparing = false;
    ftk_cond_broadcast(&log->prepared);
    FTK_DEBUG_ASSERT(rfl__check(log));
}

static uint64_t
trimmed_bytes(const struct rfl_log *log, uint64_t bytes)
{
    return bytes < log->segment_bytes ? bytes_rounded(bytes) : log->segment_bytes;
}

ftk_status
rfl_trim_prepare(struct rfl_log *log, uint64_t bytes, uint64_t *lsn_out)
{
    struct rfl_stats stats;
    ftk_status rc;

    *lsn_out = 0;
    FTK_ASSERT(!log->read_only);
    bytes = trimmed_bytes(log, bytes);
    rfl_stats(log, &stats);
    if (log->archiving || rfl_is_held(log) || stats.bytes_on_disk <= SURPLUS_TIMES * bytes ||
        !disk_has_room(log))
        return FTK_OK;
    ftk_mutex_lock(&log->mutex);
    preparing_take(log);
    rc = log->failed ? rfl__failed(log) : rfl__segment_add_sized(log, bytes);
    if (rc == FTK_OK)
        *lsn_out = log->last->lsn_begin;
    preparing_end(log);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl_trim_switch(struct rfl_log *log, uint64_t lsn)
{
    const struct rfl__segment *small;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&log->mutex);
    for (small = active_of(log); small != NULL && small->lsn_begin != lsn;)
        small = small->next;
    if (small != NULL)
        rc = rfl__append_skip_to(log, small);
    if (small != NULL && rc == FTK_OK) { /* as after an open, a few commits create no segment */
        log->lsn_prepare = lsn + (small->lsn_end - lsn) / 2;
        log->hurry = false;
    }
    FTK_ASSERT(rc != FTK_OK || log->lsn_end >= lsn);
    FTK_DEBUG_ASSERT(rfl__check(log));
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl_trim_end(struct rfl_log *log, uint64_t bytes, uint64_t lsn)
{
    ftk_status rc = rfl_commit(log, lsn, RFL_FULL);

    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&log->mutex);
    rfl__recycle_wait(log, lsn);
    preparing_take(log);
    if (log->lsn_end == lsn && !log->failed) /* otherwise a writer is using the spares */
        rfl__spares_fit(log, trimmed_bytes(log, bytes));
    preparing_end(log);
    rc = log->failed ? rfl__failed(log) : FTK_OK;
    ftk_mutex_unlock(&log->mutex);
    return rc;
}
