/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_erase.c -- replaces every file of a log that has ever held a record: README.md, 18. */
#include "rfl/rfl_erase.h"

#include "rfl/rfl_mapped.h"

/* With the mutex, which is dropped meanwhile.  A segment that is leaving may become a spare, unless
 * the log has an archive. */
static void
preparing_take(struct rfl_log *log)
{
    while (log->preparing || (log->recycling && !log->archiving))
        ftk_cond_wait(log->preparing ? &log->prepared : &log->recycled, &log->mutex);
    log->preparing = true;
}

ftk_status
rfl_erase_begin(struct rfl_log *log)
{
    ftk_status rc;

    FTK_ASSERT(!log->read_only);
    ftk_mutex_lock(&log->mutex);
    preparing_take(log);
    for (struct rfl__segment *segment = log->oldest; segment != NULL; segment = segment->next)
        segment->erased = true;
    rc = log->failed ? rfl__failed(log) : rfl__segment_add_unused(log);
    const struct rfl__segment *unused = log->last;
    log->preparing = false;
    ftk_cond_broadcast(&log->prepared);
    if (rc == FTK_OK)
        rc = rfl__append_skip_to(log, unused);
    FTK_ASSERT(rc != FTK_OK || (!unused->erased && log->lsn_end == unused->lsn_begin));
    if (rc == FTK_OK)
        rc = rfl__mapped_remove(log);
    FTK_DEBUG_ASSERT(rfl__check(log));
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl_erase_end(struct rfl_log *log, uint64_t lsn)
{
    ftk_status rc;

    FTK_TRY(rfl_commit(log, lsn, RFL_FULL));
    FTK_TRY(rfl_release(log, lsn));
    ftk_mutex_lock(&log->mutex);
    rfl__recycle_wait(log, lsn);
    const struct rfl__segment *kept = log->oldest;
    if (kept->lsn_end <= lsn && kept->readers > 0)
        rc = FTK_FAIL(FTK_STATE, "%s is still being read; try again", kept->path);
    else if (kept->lsn_end <= lsn)
        rc = FTK_FAIL(FTK_IO, "%s could not be %s, and is kept", kept->path,
                      log->archiving && !kept->archived ? "archived" : "removed");
    ftk_mutex_unlock(&log->mutex);
    FTK_TRY(rc);
    FTK_TRY(rfl__dir_sync(log));
    ftk_mutex_lock(&log->mutex);
    (void)rfl__segments_prepare(log, RFL_RESERVE_SEGMENTS); /* a full disk sets `no_space` */
    rc = log->failed ? rfl__failed(log) : FTK_OK;
    ftk_mutex_unlock(&log->mutex);
out:
    return rc;
}
