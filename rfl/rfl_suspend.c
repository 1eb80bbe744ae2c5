/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_suspend.c -- see rfl/rfl_suspend.h. */
#include "rfl/rfl_suspend.h"

#include "ftk/origin.h"
#include "ftk/unlock.h"
#include "rfl/rfl_hold.h"
#include "rfl/rfl_internal.h"

bool
rfl_is_quiet(struct rfl_log *log)
{
    bool quiet;

    ftk_mutex_lock(&log->mutex);
    quiet = !log->preparing && !log->recycling && (!log->keeper_wanted || log->failed);
    ftk_mutex_unlock(&log->mutex);
    return quiet;
}

/* The jobs are stopped, so the open segment stays the same. */
static uint64_t
segment_stamp(const struct rfl_log *log)
{
    return ftk_name_stamp(log->home, rfl__file_name(log->buffers[log->active].segment->path));
}

void
rfl_suspend(struct rfl_log *log)
{
    FTK_ASSERT(log->background && !log->suspended);
    rfl__threads_stop(log);
    ftk_mutex_lock(&log->mutex);
    if (!log->failed && log->watermark_deadline_ns != 0)
        rfl__watermark_sync(log); /* it writes a watermark that is due, */
    if (!log->failed && log->watermark_sync_ns != 0) {
        log->watermark_sync_ns = 1; /* and now syncs it */
        rfl__watermark_sync(log);
    }
    log->watermark_deadline_ns = log->watermark_sync_ns; /* 0, unless the file was out of reach */
    log->suspended = true;
    ftk_mutex_unlock(&log->mutex);
    log->stamp = segment_stamp(log);
    ftk_file_unlock(log->lock_file);
}

ftk_status
rfl_resume(struct rfl_log *log)
{
    const ftk_status rc = ftk_file_lock(log->lock_file, true);

    FTK_ASSERT(log->suspended);
    if (rc != FTK_OK)
        return rc;
    if (segment_stamp(log) != log->stamp) {
        ftk_file_unlock(log->lock_file);
        return FTK_FAIL(FTK_CONFLICT, "%s: the log was changed while it was suspended", log->dir);
    }
    rfl_hold_refresh(log);
    ftk_job_resume(&log->flusher);
    ftk_job_resume(&log->keeper);
    ftk_mutex_lock(&log->mutex);
    log->suspended = log->stop = false;
    if (log->keeper_wanted)
        rfl__keeper_wake(log);
    if (log->lazy_deadline_ns != 0 || log->watermark_deadline_ns != 0 || log->stream_wanted ||
        log->writeback_wanted || log->mapped.exists)
        rfl__flusher_wake(log);
    ftk_mutex_unlock(&log->mutex);
    return FTK_OK;
}
