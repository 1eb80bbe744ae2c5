/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/footprint.c -- see engine/db/footprint.h. */
#include "engine/db/footprint.h"

#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    SAMPLE_BYTES = 1 << 20, /* of log; a load adds at least half as many bytes of pages */
    MARK_PERCENT = 35,      /* the mark is this much of the live pages, */
    MARK_BYTES = 8 << 20,   /* and these bytes */
    SYNCS_NS = 5000000,     /* of a checkpoint, in addition to its writes */
    /* The second half of the mark must have lasted so many times as long as the checkpoint will. */
    PAUSE_TIMES = 1,
    /* Once most pages are dirty, the file needs their copies in any case.  Then only a log of half
     * their size is worth a checkpoint, and after a longer pause. */
    DIRTY_PERCENT = 75,
    DIRTY_PAUSE_TIMES = 8,
    /* At any rate, a log of so many times the live pages costs more than their checkpoint. */
    LONG_LOG_TIMES = 2,
    LONG_LOG_BYTES = 32 << 20,
};

ftk_status
footprint_open(kiln_db *db)
{
    const ftk_status rc = FTK_NEW(&db->footprint);

    if (rc == FTK_OK) {
        ftk_mutex_init(&db->footprint->working);
        db->footprint->armed = true; /* until the job's first look */
    }
    return rc;
}

void
footprint_close(kiln_db *db)
{
    if (db->footprint == NULL)
        return;
    ftk_mutex_release(&db->footprint->working);
    ftk_free(db->footprint);
}

static void
changes_count(kiln_db *db, const struct txn_writer *writer)
{
    struct db_footprint *footprint = db->footprint;
    uint64_t deaths = 0;

    for (size_t i = 0; i < writer->dead.count; i++) {
        deaths += space_extent_count(writer->dead.items[i]);
        if (writer->dead.items[i].birth <= db->replay.snapshot)
            footprint->replaced_pages += space_extent_count(writer->dead.items[i]);
    }
    if (deaths > 0 &&
        atomic_load_explicit(&db->slabs.changed, memory_order_relaxed) == writer->birth)
        atomic_fetch_add_explicit(&footprint->slab_deaths, deaths, memory_order_relaxed);
    if ((writer->logs || writer->reserve) && writer->op_count > writer->appends)
        atomic_store_explicit(&footprint->loose,
                              atomic_load_explicit(&footprint->loose, memory_order_relaxed) +
                                  writer->op_count - writer->appends,
                              memory_order_relaxed);
}

static void
load_detect(kiln_db *db, uint64_t live_bytes)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t logged = db->newest.lsn - footprint->sample_lsn;

    if (logged < SAMPLE_BYTES)
        return;
    footprint->loading = live_bytes >= footprint->sample_live + logged / 2;
    footprint->sample_lsn = db->newest.lsn;
    footprint->sample_live = live_bytes;
}

static bool
is_tuned(const kiln_options *options)
{
    return options->rfl_bytes_max != 0 || options->dirty_bytes_max != 0 ||
           options->recovery_ms != 0 || options->checkpoint_ms == UINT32_MAX;
}

/* The overhead has reached the mark. */
static bool
is_affordable(kiln_db *db, uint64_t live_bytes, uint64_t log_bytes)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t dirty_bytes = cache_dirty_bytes(db->cache);
    const uint64_t ns = SYNCS_NS + checkpointer_device_ns(db->checkpointer, dirty_bytes);
    const uint64_t lasted_ns = ftk_clock_coarse_ns() - footprint->half_ns;
    const uint64_t logged = db->newest.lsn - footprint->half_lsn;

    if (log_bytes >= LONG_LOG_TIMES * live_bytes + LONG_LOG_BYTES)
        return true;
    if (dirty_bytes < live_bytes / 100 * DIRTY_PERCENT) {
        footprint->leisurely = lasted_ns >= PAUSE_TIMES * ns;
        return footprint->leisurely;
    }
    /* A load leaves a long log, which a slow writer would take a long time to repeat. */
    footprint->leisurely = log_bytes >= live_bytes / 2 && lasted_ns >= ns / 4 &&
                           (double)logged * DIRTY_PAUSE_TIMES * (double)ns <
                               (double)lasted_ns * (double)live_bytes / 4;
    return footprint->leisurely ||
           (log_bytes >= live_bytes / 2 && lasted_ns >= DIRTY_PAUSE_TIMES * ns);
}

bool
footprint_add(kiln_db *db, const struct txn_writer *writer)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t live_bytes = space_pages_live(db->space) * db->page_bytes;

    FTK_ASSERT(db->log != NULL && db->newest.lsn >= db->replay.lsn);
    footprint->commits++;
    if (FTK_UNLIKELY(!footprint->armed)) {
        footprint->armed = true;
        ftk_job_wake_at(&footprint->job, ftk_clock_ns() + FOOTPRINT_IDLE_NS);
    }
    if (writer != NULL)
        changes_count(db, writer);
    load_detect(db, live_bytes);
    if (is_tuned(&db->options))
        return false;

    const uint64_t log_bytes = db->newest.lsn - db->replay.lsn;
    const uint64_t overhead = log_bytes + footprint->replaced_pages * db->page_bytes;
    const uint64_t mark = live_bytes / 100 * MARK_PERCENT + MARK_BYTES;

    if (footprint->loading || overhead < mark / 2) {
        footprint->half_ns = 0;
    } else if (footprint->half_ns == 0) {
        footprint->half_ns = ftk_clock_coarse_ns();
        footprint->half_lsn = db->newest.lsn;
    }
    /* A replay, a merge and a compaction have their own checkpoints. */
    return footprint->half_ns != 0 && overhead >= mark && writer != NULL && writer->logs &&
           is_affordable(db, live_bytes, log_bytes);
}

void
footprint_restart(kiln_db *db)
{
    space_holes_fill(db->space, db->footprint->leisurely);
    db->footprint->leisurely = false;
    db->footprint->replaced_pages = 0;
    db->footprint->half_ns = 0;
}
