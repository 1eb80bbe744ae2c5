/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_background.c -- the two jobs of a log (ftk/job.h), and leaving segments.
 *
 *   flusher   writes a long stream out while it is appended, syncs full segments and the
 *             watermark, serves RFL_LAZY
 *   keeper    prepares segments ahead; archives and recycles released ones.  It may be held up by
 *             the archive function as long as that likes: appenders make their segments then.
 *
 * Without `background` there is neither: the caller's thread does all of it, when it must.
 */
#include <inttypes.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "rfl/rfl_hold.h"
#include "rfl/rfl_lazy.h"
#include "rfl/rfl_mapped.h"

#define SYNC_RETRY_NS 100000000u

/* ---- flusher ---- */

void
rfl__flusher_wake(struct rfl_log *log)
{
    (void)ftk_job_wake(&log->flusher);
}

/* End of the newest segment that is full, written and not synced; 0 when there is none. */
static uint64_t
full_unsynced(const struct rfl_log *log)
{
    const struct rfl__segment *active = log->buffers[log->active].segment;
    uint64_t lsn = 0;

    for (const struct rfl__segment *s = log->oldest; s != active; s = s->next)
        if (s->dirty && s->lsn_end <= log->lsn_written)
            lsn = s->lsn_end;
    return lsn;
}

/* Ask for writeback of what is written and not synced.  With the mutex, dropped meanwhile. */
static void
writeback(struct rfl_log *log)
{
    struct rfl__segment *active = log->buffers[log->active].segment;
    uint64_t begin =
        log->lsn_writeback > active->lsn_begin ? log->lsn_writeback : active->lsn_begin;
    uint64_t end = RFL_ALIGN_DOWN(log->lsn_written, RFL_BLOCK);

    log->writeback_wanted = false;
    log->lsn_writeback = log->lsn_written;
    if (end <= begin || log->syncing) /* a sync under way writes it all */
        return;
    begin = RFL_ALIGN_DOWN(begin, RFL_BLOCK);
    FTK_ASSERT(active->file != NULL && end <= active->lsn_end);
    active->users++;
    ftk_mutex_unlock(&log->mutex);
    ftk_file_hint(active->file, FTK_HINT_WRITEBACK, rfl__offset(active, begin), end - begin);
    ftk_mutex_lock(&log->mutex);
    FTK_ASSERT(active->users > 0);
    active->users--;
}

/* With the mutex, dropped meanwhile.  A failure is in log->error.  Returns 0, or when to try again
 * if a parked file could not be opened. */
static uint64_t
sync_to(struct rfl_log *log, uint64_t lsn)
{
    ftk_status rc;

    ftk_mutex_unlock(&log->mutex);
    rc = rfl__sync(log, lsn, false);
    ftk_mutex_lock(&log->mutex);
    if (rc == FTK_OK || log->failed)
        return 0;
    log->lazy_deadline_ns = ftk_clock_ns() + SYNC_RETRY_NS;
    return log->lazy_deadline_ns;
}

/* A lazy commit's time is over: its promise comes before all that makes later syncs cheaper. */
static bool
lazy_due(const struct rfl_log *log)
{
    return log->lazy_deadline_ns != 0 && ftk_clock_ns() >= log->lazy_deadline_ns;
}

/* As sync_to. */
static uint64_t
lazy_flush(struct rfl_log *log)
{
    const uint64_t lsn = log->lsn_end;

    log->lazy_deadline_ns = 0; /* the next lazy commit sets a new one */
    rfl__lazy_period_begin(log);

    const uint64_t retry_ns = sync_to(log, lsn);

    if (log->lsn_durable >= lsn)
        rfl__lazy_written_note(log);
    return retry_ns;
}

static uint64_t
defer_end_ns(const struct rfl_log *log)
{
    uint64_t most = log->defer_ns + RFL_DEFER_HOLD_NS;

    if (log->lsn_deferred <= log->lsn_durable || log->hold_ns < log->defer_ns)
        return log->defer_ns;
    return log->hold_ns < most ? log->hold_ns : most;
}

bool
rfl__is_deferred(const struct rfl_log *log)
{
    return log->lazy_deadline_ns == 0 && log->defer_ns != 0 && ftk_clock_ns() < defer_end_ns(log) &&
           log->lsn_written - log->lsn_durable < RFL_DEFER_SEGMENTS * log->segment_bytes;
}

void
rfl_defer_hold(struct rfl_log *log, bool hold)
{
    ftk_mutex_lock(&log->mutex);
    log->hold_ns = hold ? UINT64_MAX : ftk_clock_ns() + RFL_DEFER_GRACE_NS;
    if (!hold && log->defer_ns != 0) /* its deadline may have come nearer */
        rfl__flusher_wake(log);
    ftk_mutex_unlock(&log->mutex);
}

void
rfl_defer(struct rfl_log *log)
{
    uint64_t until_ns, lead, lead_max, earned;

    if (log->archiving || !log->background)
        return;
    lead_max = rfl__disk_is_tight(log) ? 1 : RFL_LEAD_SEGMENTS;
    ftk_mutex_lock(&log->mutex);
    until_ns = ftk_clock_ns() + RFL_DEFER_NS;
    lead = 1 + (log->lsn_end - log->lsn_deferred) * (RFL_LEAD_NS / (until_ns - log->defer_ns + 1)) /
                   log->segment_bytes;
    if (until_ns - log->defer_ns > RFL_DEFER_NS)
        log->lsn_defer_begin = log->lsn_end;
    earned = 3 * (log->lsn_end - log->lsn_defer_begin) / log->segment_bytes;
    if (lead > earned) /* a short load leaves few unused */
        lead = earned;
    log->lead = (uint32_t)(lead < lead_max ? lead : lead_max);
    log->lsn_deferred = log->lsn_end;
    log->defer_ns = until_ns;
    if (!rfl__is_deferred(log)) /* it has gone on for too long */
        rfl__flusher_wake(log);
    ftk_mutex_unlock(&log->mutex);
}

/* Of two deadlines; 0: there is none. */
static uint64_t
earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns != 0 && (b_ns == 0 || a_ns < b_ns) ? a_ns : b_ns;
}

static uint64_t
next_run_ns(const struct rfl_log *log, uint64_t deadline_ns)
{
    return earlier(earlier(log->watermark_deadline_ns, log->mapped.due_ns), deadline_ns);
}

static uint64_t
flusher_run(void *context)
{
    struct rfl_log *log = context;
    uint64_t next_ns = 0;

    ftk_mutex_lock(&log->mutex);
    while (!log->stop && !log->failed && next_ns == 0) {
        if (lazy_due(log)) {
            next_ns = lazy_flush(log);
        } else if (log->watermark_deadline_ns != 0 &&
                   ftk_clock_ns() >= log->watermark_deadline_ns) {
            rfl__watermark_sync(log);
        } else if (log->mapped.due_ns != 0 && ftk_clock_ns() >= log->mapped.due_ns) {
            rfl__mapped_tend(log);
        } else if (log->stream_wanted) {
            (void)rfl__write(log); /* a failure is in log->error */
            log->stream_wanted = false;
        } else if (rfl__is_deferred(log)) {
            next_ns = next_run_ns(log, defer_end_ns(log));
            break;
        } else if (log->writeback_wanted) {
            writeback(log);
        } else if (full_unsynced(log) > log->lsn_durable) {
            next_ns = sync_to(log, full_unsynced(log));
        } else {
            next_ns = next_run_ns(log, log->lazy_deadline_ns);
            break;
        }
    }
    ftk_mutex_unlock(&log->mutex);
    return next_ns;
}

/* ---- archive, recycle ---- */

/* The oldest segment if it may leave now; marked, so that nobody begins to read it. */
static struct rfl__segment *
leaving_begin(struct rfl_log *log)
{
    struct rfl__segment *s = log->oldest;

    if ((log->archiving && log->archive == NULL) || rfl__hold_keeps(log, s))
        return NULL;
    if (log->failed || s == log->buffers[log->active].segment || s->lsn_end > log->lsn_release ||
        s->lsn_end > log->lsn_durable || s->dirty || s->readers > 0 || s->users > 0)
        return NULL;
    FTK_ASSERT(!s->leaving && log->recycling);
    s->leaving = true;
    return s;
}

/* With a path that holds wherever the process has gone since, and wherever the log has moved. */
static ftk_status
segment_archive(struct rfl_log *log, const struct rfl__segment *s, bool *offered_out)
{
    char *where = NULL;
    char *path = NULL;
    ftk_status rc;

    rc = rfl__file_check(log, s->path, &s->identity);
    if (rc == FTK_NOTFOUND) /* moved away at an earlier offer, though that was refused */
        return FTK_OK;
    if (rc != FTK_OK)
        return rc;
    FTK_TRY(ftk_dir_locate(log->home, &where));
    FTK_TRY(ftk_path_join(where, rfl__file_name(s->path), &path));
    *offered_out = true;
    rc = log->archive(log->archive_context, path, s->lsn_begin, s->lsn_end);
out:
    ftk_free(path);
    ftk_free(where);
    return rc;
}

/* Offer to the archive, then recycle; false when the segment must stay. */
static bool
segment_leave(struct rfl_log *log, struct rfl__segment *s)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!log->archiving || log->archive != NULL);
    if (log->archive != NULL && !s->archived) {
        bool offered = false;

        rc = segment_archive(log, s, &offered);
        ftk_mutex_lock(&log->mutex);
        s->archived = rc == FTK_OK;
        ftk_mutex_unlock(&log->mutex);
        if (rc != FTK_OK && !offered) /* the archive function reports its own failures */
            ftk_log(log->messages, FTK_LOG_WARNING, "%s was not archived and is kept: %s", s->path,
                    ftk_error_last()->text);
    }
    if (rc == FTK_OK) {
        rc = rfl__segment_retire(log, s);
        if (rc != FTK_OK)
            ftk_log(log->messages, FTK_LOG_WARNING, "%s is kept until the next release: %s",
                    s->path, ftk_error_last()->text);
    }
    return rc == FTK_OK;
}

/* The segments below lsn.  With the mutex, which is given up meanwhile.
 * yields: stop early when a segment is to be prepared, because appenders may soon wait for it. */
static void
recycle_below(struct rfl_log *log, uint64_t lsn, bool yields)
{
    struct rfl__segment *s;
    bool gone = true;

    if (log->recycling)
        return;
    log->recycling = true;
    while (gone && log->oldest->lsn_end <= lsn && (s = leaving_begin(log)) != NULL) {
        ftk_mutex_unlock(&log->mutex);
        gone = segment_leave(log, s);
        ftk_mutex_lock(&log->mutex);
        FTK_ASSERT(s == log->oldest && s->leaving && s->next != NULL);
        if (gone) {
            log->oldest = s->next;
            rfl__segment_free(s);
            ftk_cond_broadcast(&log->recycled);
        } else {
            s->leaving = false;
        }
        if (yields && log->prepare_wanted && !log->stop)
            break;
    }
    FTK_ASSERT(log->recycling);
    log->recycling = false;
    ftk_cond_broadcast(&log->recycled);
    FTK_DEBUG_ASSERT(rfl__check(log));
}

void
rfl__recycle(struct rfl_log *log)
{
    ftk_mutex_lock(&log->mutex);
    recycle_below(log, UINT64_MAX, false);
    ftk_mutex_unlock(&log->mutex);
}

void
rfl__recycle_wait(struct rfl_log *log, uint64_t lsn)
{
    rfl__hold_yield(log, lsn);
    for (bool used = true; used;) {
        while (log->recycling && log->oldest->lsn_end <= lsn)
            ftk_cond_wait(&log->recycled, &log->mutex);
        recycle_below(log, log->background ? lsn : UINT64_MAX, false);
        used = log->oldest->lsn_end <= lsn && log->oldest->users > 0;
        if (used) { /* by a write-back or a sync that is about to end */
            ftk_mutex_unlock(&log->mutex);
            ftk_thread_yield();
            ftk_mutex_lock(&log->mutex);
        }
    }
    if (log->oldest->lsn_end >
        lsn) /* the keeper may have left later ones to this thread meanwhile */
        rfl__keeper_wake(log);
}

ftk_status
rfl_archive_wait(struct rfl_log *log, uint64_t lsn)
{
    ftk_status rc = rfl_commit(log, lsn, RFL_FULL);

    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&log->mutex);
    FTK_ASSERT(log->archive != NULL);
    rfl__recycle_wait(log, lsn);
    for (const struct rfl__segment *s = log->oldest; s->lsn_end <= lsn && rc == FTK_OK; s = s->next)
        if (!s->archived)
            rc = FTK_FAIL(FTK_IO, "%s was not archived, and is kept", s->path);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

/* ---- keeper ---- */

void
rfl__keeper_wake(struct rfl_log *log)
{
    log->keeper_wanted = true;
    (void)ftk_job_wake(&log->keeper);
}

void
rfl__prepare_wake(struct rfl_log *log)
{
    log->lsn_prepare = UINT64_MAX;
    log->prepare_wanted = true;
    rfl__keeper_wake(log);
}

/* On a disk that stays tight a recycled segment makes an attempt succeed now and then: that does
 * not end the shortage, which is told once. */
static void
shortage_tell(struct rfl_log *log, ftk_status prepared)
{
    if (prepared != FTK_OK && !log->shortage_told)
        ftk_log(log->messages, FTK_LOG_WARNING, "%s: cannot preallocate a log segment: %s",
                log->dir, ftk_error_last()->text);
    log->shortage_told = prepared != FTK_OK || (log->shortage_told && rfl__disk_is_tight(log));
}

/* With the mutex, which is dropped meanwhile. */
static void
prepare_ahead(struct rfl_log *log)
{
    uint32_t ready = log->spare_segments;
    ftk_status rc;

    if (ready < 1 + RFL_RESERVE_SEGMENTS)
        ready = 1 + RFL_RESERVE_SEGMENTS;
    rc = rfl__segments_prepare(log, ready);
    FTK_ASSERT(rc != FTK_FAILED || log->failed);
    if (log->failed || (rc == FTK_OK && !log->shortage_told))
        return;
    if (rc != FTK_OK)
        log->lsn_prepare = log->lsn_end + log->segment_bytes / 16; /* try again then */
    ftk_mutex_unlock(&log->mutex);
    shortage_tell(log, rc);
    ftk_mutex_lock(&log->mutex);
}

static uint64_t
keeper_run(void *context)
{
    struct rfl_log *log = context;

    ftk_mutex_lock(&log->mutex);
    while (!log->stop && log->keeper_wanted) {
        log->keeper_wanted = false;
        if (log->failed)
            continue;
        if (log->prepare_wanted) {
            log->prepare_wanted = false;
            prepare_ahead(log);
        }
        recycle_below(log, UINT64_MAX, true);
        FTK_ASSERT(log->keeper_wanted || !log->prepare_wanted); /* the next round continues */
    }
    ftk_mutex_unlock(&log->mutex);
    return 0;
}

ftk_status
rfl__threads_start(struct rfl_log *log)
{
    ftk_status rc;

    if (!log->background)
        return FTK_OK;
    rc = ftk_job_open(&log->flusher, "rfl-flusher", FTK_JOB_ESSENTIAL, flusher_run, log);
    if (rc == FTK_OK)
        rc = ftk_job_open(&log->keeper, "rfl-keeper", FTK_JOB_ESSENTIAL, keeper_run, log);
    if (rc != FTK_OK)
        return rc;
    ftk_mutex_lock(&log->mutex); /* the open may have left work for them */
    if (log->keeper_wanted)
        rfl__keeper_wake(log);
    if (log->watermark_deadline_ns != 0 || full_unsynced(log) > log->lsn_durable)
        rfl__flusher_wake(log);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

void
rfl__threads_stop(struct rfl_log *log)
{
    ftk_mutex_lock(&log->mutex);
    log->stop = true;
    if (!log->failed)
        (void)rfl__mapped_remove(log); /* or the next open does */
    ftk_mutex_unlock(&log->mutex);
    ftk_job_stop(&log->flusher);
    ftk_job_stop(&log->keeper);
}

/* ---- release ---- */

/* Invariant 14: the owner has all below the anchor.  A sync under way makes it durable anyway. */
static void
cover(struct rfl_log *log)
{
    uint64_t lsn = log->lsn_anchor;

    if (log->failed || log->syncing || lsn > log->lsn_release || lsn <= log->lsn_durable)
        return;
    FTK_ASSERT(lsn <= log->lsn_written && !log->archiving);
    for (struct rfl__segment *s = log->oldest; s->lsn_end < lsn; s = s->next) {
        if (s->dirty)
            s->covered = true;
        s->dirty = false;
    }
    atomic_store_explicit(&log->lsn_durable, lsn, memory_order_release);
    FTK_DEBUG_ASSERT(rfl__check(log));
}

ftk_status
rfl_release(struct rfl_log *log, uint64_t lsn)
{
    ftk_status rc = FTK_OK;
    bool at_once;

    if (log->read_only)
        return FTK_FAIL(FTK_READONLY, "%s: the log is open read-only", log->dir);
    rfl_hold_refresh(log);
    ftk_mutex_lock(&log->mutex);
    if (log->failed)
        rc = rfl__failed(log);
    if (lsn > log->lsn_end)
        lsn = log->lsn_end;
    if (lsn > log->lsn_release)
        log->lsn_release = lsn;
    log->released = true;
    cover(log);
    /* On a full disk, the caller is about to retry an allocation in the space of the held log. */
    at_once = rfl_is_held(log) && log->hold.bytes_max < log->segment_bytes && !log->archiving;
    while (at_once && log->recycling)
        ftk_cond_wait(&log->recycled, &log->mutex);
    if (rc == FTK_OK && (at_once || !log->background))
        recycle_below(log, UINT64_MAX, false);
    if (log->background && log->oldest->next != NULL)
        rfl__keeper_wake(log);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}
