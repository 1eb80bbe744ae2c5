/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/footprint.c -- see engine/db/footprint.h. */
#include "engine/db/footprint.h"

#include "ftk/clock.h"
#include "ftk/mem.h"

enum { CHECKPOINT_BYTES = 16 << 20 }; /* a checkpoint's syncs cost as much as writing these */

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

uint64_t
footprint_pages_live(kiln_db *db)
{
    struct space_stats space;

    space_stats(db->space, &space);
    return space.pages_live;
}

static void
changes_count(kiln_db *db, const struct txn_writer *writer)
{
    struct db_footprint *footprint = db->footprint;

    if ((writer->logs || writer->reserve) && writer->op_count > writer->appends)
        atomic_store_explicit(&footprint->loose,
                              atomic_load_explicit(&footprint->loose, memory_order_relaxed) +
                                  writer->op_count - writer->appends,
                              memory_order_relaxed);
}

/* Any commit, because a merge or a move also replaces pages that have been counted. */
static void
pages_count(kiln_db *db, const struct txn_writer *writer)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t packed_id = atomic_load(&footprint->packed_id);
    uint64_t pages = atomic_load(&footprint->changed_pages) + writer->born.list.count;
    uint64_t gone = writer->retired_own.count;

    for (size_t i = 0; i < writer->dead.count; i++)
        gone += writer->dead.items[i].birth > packed_id;
    pages -= gone < pages ? gone : pages;
    atomic_store_explicit(&footprint->changed_pages, pages, memory_order_relaxed);
}

static bool
is_tuned(const kiln_options *options)
{
    return options->rfl_bytes_max != 0 || options->dirty_bytes_max != 0 ||
           options->recovery_ms != 0 || options->checkpoint_ms == UINT32_MAX;
}

bool
footprint_add(kiln_db *db, const struct txn_writer *writer)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t live = space_pages_live(db->space);
    const uint64_t live_bytes = live * db->page_bytes;

    FTK_ASSERT(db->log != NULL && db->newest.lsn >= db->replay.lsn);
    footprint->commits++;
    if (live > atomic_load_explicit(&footprint->peak_pages, memory_order_relaxed))
        atomic_store_explicit(&footprint->peak_pages, live, memory_order_relaxed);
    if (FTK_UNLIKELY(!footprint->armed)) {
        footprint->armed = true;
        ftk_job_wake_at(&footprint->job, ftk_clock_ns() + FOOTPRINT_IDLE_NS);
    }
    if (writer != NULL) {
        changes_count(db, writer);
        pages_count(db, writer);
    }
    /* A replay, a merge and a compaction have their own checkpoints. */
    return db->newest.lsn - db->replay.lsn >= live_bytes + CHECKPOINT_BYTES && writer != NULL &&
           writer->logs && !is_tuned(&db->options);
}
