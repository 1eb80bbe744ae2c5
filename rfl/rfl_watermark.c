/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_watermark.c -- the durable position of a log, recorded outside its segments.
 *
 * A record proves that the records before it were durable, but nothing in a segment proves that of
 * the last ones.  The watermark does: it is the end of the owner's last synced record, and it is
 * stored in rfl.lock (README.md, invariant 16).
 *
 * 1. The watermark is written after the sync that it describes, so every version of it that can
 *    reach the device is true.  It needs no sync to be safe.
 * 2. It is written before that sync's commits return, so it covers them if the process dies.
 * 3. It is lowered only at an open, and then it is synced before the log is written.
 */
#include <inttypes.h>

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "rfl/rfl_internal.h"

/* The flusher syncs the watermark this long after a write: how far it can lag after a power cut. */
#define SYNC_DELAY_NS 1000000000u

/* A watermark that is absent, torn or another log's reads as 0. */
static ftk_status
watermark_read(struct ftk_file *file, uint64_t seed, uint64_t *lsn_out)
{
    uint8_t bytes[RFL_WATERMARK_BYTES];
    uint64_t size = 0;
    ftk_status rc;

    *lsn_out = 0;
    FTK_TRY(ftk_file_size(file, &size));
    if (size < RFL_WATERMARK_AT + sizeof(bytes))
        goto out;
    FTK_TRY(ftk_file_read(file, bytes, sizeof(bytes), RFL_WATERMARK_AT));
    if (ftk_get_le64(bytes + RFL_WATERMARK_CHECKSUM) ==
        ftk_checksum(bytes, RFL_WATERMARK_CHECKSUM, seed))
        *lsn_out = ftk_get_le64(bytes + RFL_WATERMARK_LSN);
out:
    return rc;
}

static ftk_status
watermark_write(const struct rfl_log *log, uint64_t lsn)
{
    uint8_t bytes[RFL_WATERMARK_BYTES];

    ftk_put_le64(bytes + RFL_WATERMARK_LSN, lsn);
    ftk_put_le64(bytes + RFL_WATERMARK_CHECKSUM,
                 ftk_checksum(bytes, RFL_WATERMARK_CHECKSUM, log->seed));
    return ftk_file_write(log->lock_file, bytes, sizeof(bytes), RFL_WATERMARK_AT);
}

ftk_status
rfl__watermark_peek(const struct ftk_dir *dir, uint64_t seed, uint64_t *lsn_out)
{
    struct ftk_file *file = NULL;
    ftk_status rc = ftk_file_open_in(dir, RFL_LOCK_NAME, FTK_OPEN_READ_ONLY, &file);

    *lsn_out = 0;
    if (rc == FTK_OK)
        rc = watermark_read(file, seed, lsn_out);
    ftk_file_close(file);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

ftk_status
rfl__watermark_load(struct rfl_log *log)
{
    return log->lock_file == NULL ? FTK_OK
                                  : watermark_read(log->lock_file, log->seed, &log->lsn_watermark);
}

ftk_status
rfl__watermark_lower(struct rfl_log *log, uint64_t lsn)
{
    ftk_status rc = FTK_OK;

    if (log->lsn_watermark <= lsn || log->read_only)
        return rc;
    FTK_TRY(watermark_write(log, lsn));
    FTK_TRY(ftk_file_sync(log->lock_file));
    log->lsn_watermark = lsn;
out:
    return rc;
}

ftk_status
rfl__watermark_check(struct rfl_log *log, uint64_t lsn_end, bool accept_loss)
{
    if (lsn_end >= log->lsn_watermark)
        return FTK_OK;
    if (!accept_loss)
        return FTK_FAIL(FTK_CORRUPT,
                        "%.60s: the end of the log is damaged: it ends at LSN %" PRIu64
                        ", but was durable up to %" PRIu64,
                        log->dir, lsn_end, log->lsn_watermark);
    ftk_log(log->messages, FTK_LOG_WARNING,
            "%s: the end of the log is damaged: the commits between LSN %" PRIu64 " and %" PRIu64
            " are lost",
            log->dir, lsn_end, log->lsn_watermark);
    return rfl__watermark_lower(log, lsn_end);
}

ftk_status
rfl__watermark_raise(struct rfl_log *log, uint64_t lsn_synced)
{
    uint64_t lsn = lsn_synced < log->lsn_owned ? lsn_synced : log->lsn_owned;
    ftk_status rc;

    if (lsn <= log->lsn_watermark)
        return FTK_OK;
    ftk_mutex_unlock(&log->mutex);
    rc = watermark_write(log, lsn);
    ftk_mutex_lock(&log->mutex);
    if (rc != FTK_OK) /* a full disk must not fail commits that are durable */
        return rc == FTK_NOSPACE || rc == FTK_NOMEM ? FTK_OK : rc;
    log->lsn_watermark = lsn;
    if (log->background && log->watermark_deadline_ns == 0) {
        log->watermark_deadline_ns = ftk_clock_ns() + SYNC_DELAY_NS;
        rfl__flusher_wake(log);
    }
    return FTK_OK;
}

void
rfl__watermark_sync(struct rfl_log *log)
{
    ftk_status rc;

    log->watermark_deadline_ns = 0;
    ftk_mutex_unlock(&log->mutex);
    rc = ftk_file_sync(log->lock_file);
    ftk_mutex_lock(&log->mutex);
    if (rc != FTK_OK)
        rfl__fail(log);
}
