/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/load_trim.c -- see engine/maintain/load_trim.h. */
#include "engine/maintain/load_trim.h"

#include "engine/db/footprint.h"
#include "engine/maintain/log_trim.h"
#include "ftk/clock.h"
#include "rfl/rfl_size.h"

enum {
    GROWN_PART = 4,             /* invariant 1, */
    GROWN_BYTES_MIN = 64 << 20, /* and a smaller load reserves too little to matter */
    LOCK_TRIES = 100,           /* a merge holds the writer lock for less time than these take */
    LOCK_NAP_NS = 1000000,
};

static bool
is_enabled(const kiln_db *db)
{
    return db->log != NULL && !db->unnamed && !(db->options.flags & KILN_NO_COMPACT);
}

/* Invariant 1. */
static bool
has_grown(const kiln_db *db, uint64_t pages_live)
{
    const uint64_t before = db->footprint->trimmed_pages;

    return pages_live >= before + before / GROWN_PART &&
           (pages_live - before) * db->page_bytes >= GROWN_BYTES_MIN;
}

/* Invariant 2.  No writer of the program times out because of this holder. */
static bool
writer_lock_try(kiln_db *db)
{
    static const _Atomic bool at_once = true;

    for (unsigned tries = 0; tries < LOCK_TRIES; tries++) {
        if (db_writer_lock_background(db, &at_once) == FTK_OK)
            return true;
        ftk_clock_sleep_ns(LOCK_NAP_NS);
    }
    return false;
}

/* Continue the log in a small segment.  Returns where that begins, or 0. */
static uint64_t
log_shorten(kiln_db *db, uint64_t bytes)
{
    uint64_t lsn = 0;

    if (db->options.rfl_segment_bytes != 0 || rfl_trim_prepare(db->log, bytes, &lsn) != FTK_OK)
        return 0;
    if (lsn == 0 || !writer_lock_try(db))
        return 0;

    const ftk_status rc = log_switch_locked(db, lsn);

    db_writer_unlock(db);
    return rc == FTK_OK ? lsn : 0;
}

/* A failed truncation does no harm. */
static void
file_shorten(kiln_db *db)
{
    bool done = false;

    if (!writer_lock_try(db))
        return;
    space_reserve_shorten(db->space, false);
    space_cut_begin(db->space);
    db_writer_unlock(db);
    while (!done && space_cut(db->space, &done) == FTK_OK)
        continue;
}

static ftk_status
trim(kiln_db *db)
{
    const uint64_t bytes = log_rest_bytes(db, false), lsn = log_shorten(db, bytes);
    ftk_status rc;

    FTK_TRY(db_checkpoint_interruptible(db, true)); /* engine/space/README.md, rule 8 */
    FTK_ASSERT(atomic_load(&db->durable_lsn) >= lsn);
    if (lsn != 0)
        rc = rfl_trim_end(db->log, bytes, lsn);
    if (rc == FTK_OK)
        file_shorten(db);
out:
    return rc != FTK_OK && rfl_has_failed(db->log) ? db_fail(db, rc) : rc;
}

ftk_status
load_trim_checkpoint(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;

    if (!is_enabled(db) || !ftk_mutex_try_lock(&footprint->working)) /* invariant 3 */
        return db_checkpoint_interruptible(db, false);

    const uint64_t pages_live = footprint_pages_live(db);

    if (pages_live < footprint->trimmed_pages)
        footprint->trimmed_pages = pages_live;
    if (atomic_load(&db->compacting) || !has_grown(db, pages_live)) {
        ftk_mutex_unlock(&footprint->working);
        return db_checkpoint_interruptible(db, false);
    }
    footprint->trimmed_pages = pages_live;

    const ftk_status rc = trim(db);

    ftk_mutex_unlock(&footprint->working);
    return rc;
}
