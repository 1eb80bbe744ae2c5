/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/log_trim.c -- see engine/maintain/log_trim.h. */
#include "engine/maintain/log_trim.h"

#include "engine/db/footprint.h"
#include "engine/db/txn.h"
#include "rfl/rfl_size.h"

/* On a full disk, the log of a delete must fit in a segment.  Twice the data always does. */
enum {
    LIVE_PART = 64,
    CLOSED_BYTES = RFL_SEGMENT_BYTES_PAIRED,
    IDLE_BYTES = 576 << 10, /* holds the longest record of deletes */
};

static uint64_t
live_bytes(kiln_db *db)
{
    const uint64_t bytes = footprint_pages_live(db) * db->page_bytes;

    return bytes > HEADER_REGION_BYTES ? bytes - HEADER_REGION_BYTES : 0;
}

void
log_follow(kiln_db *db)
{
    rfl_owner_bytes_set(db->log, live_bytes(db));
}

uint64_t
log_rest_bytes(kiln_db *db, bool closed)
{
    const uint64_t live = live_bytes(db), least = closed ? CLOSED_BYTES : IDLE_BYTES;

    if (2 * live < least)
        return 2 * live;
    return live / LIVE_PART > least ? live / LIVE_PART : least;
}

ftk_status
log_switch_locked(kiln_db *db, uint64_t lsn)
{
    const ftk_status rc = rfl_trim_switch(db->log, lsn);

    if (!rfl_has_failed(db->log)) /* else checkpoints would take the fillers for a log to replay */
        txn_log_pass(db, rfl_lsn_end(db->log));
    return rc;
}

static ftk_status
log_switch(kiln_db *db, const struct compact_options *options, uint64_t lsn)
{
    ftk_status rc = compact_writer_lock(db, options);

    if (rc != FTK_OK)
        return rc;
    rc = log_switch_locked(db, lsn);
    db_writer_unlock(db);
    return rc;
}

ftk_status
log_trim(kiln_db *db, const struct compact_options *options)
{
    const uint64_t bytes = log_rest_bytes(db, options->yielding == NULL);
    uint64_t lsn = 0;
    ftk_status rc;

    FTK_TRY(rfl_trim_prepare(db->log, bytes, &lsn));
    if (lsn != 0)
        FTK_TRY(log_switch(db, options, lsn));
    FTK_TRY(compact_checkpoint(db, options, false));
    FTK_ASSERT(atomic_load(&db->durable_lsn) >= lsn);
    if (lsn != 0)
        rc = rfl_trim_end(db->log, bytes, lsn);
out:
    if (rc != FTK_OK && rfl_has_failed(db->log))
        return db_fail(db, rc);
    return rc == FTK_NOSPACE ? FTK_OK : rc;
}
