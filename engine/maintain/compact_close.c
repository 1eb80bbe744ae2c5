/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/compact_close.c -- decides how much a close compacts.
 *
 * The *gap* is the free space inside the data file.  Any close moves a little of a file that is
 * half empty.  It does more only in proportion to what its open has written, so a short-lived
 * process never pays for the work of earlier ones.
 *
 * The packing yields to an *arrival*: a process that waits to open the database, or has attached to
 * it.  The packing note (packing_format.h) then passes the work to one later close, and otherwise
 * to an idle owner.
 */
#include "cache/cache_portion.h"
#include "engine/db/footprint.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/merger.h"
#include "engine/maintain/packing_format.h"
#include "engine/maintain/repack.h"
#include "engine/tree/values/slab_census.h"
#include "engine/txn/db_share.h"
#include "engine/txn/txn_state.h"
#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/dir_queue.h"

enum {
    BYTES_MIN = 1 << 20, /* a smaller gap is not closed, and a smaller database not filled */
    SMALL_BYTES_MAX = 128 << 20, /* a small database is filled after any changes, cached or not */
    HALF_EMPTY_GAP_BYTES = 32 << 20, /* is closed even in a replica, or with layers */
    HALF_EMPTY_MOVED_BYTES = 128 << 20,
    HALF_EMPTY_SEEN_BYTES = 1 << 30,
    MOVED_BYTES_MIN = 512 << 20,
    REWRITTEN_BYTES_MAX = 1 << 30, /* that are filled, or moved without a merge */
    MERGED_GAP_PART = 16,          /* of the live pages: the smallest gap that is worth closing */
    WRITTEN_GAP_PART = 4,
    REPACK_CHANGES_PART = 16, /* slabs are examined after one operation for so many pages, */
    REPACK_SAMPLE_PART = 16,  /* or if the census has this part of them, */
    REPACK_SAMPLE_FILL = 875, /* with a lower fill than this */
    REPACK_FREED_PART = 8,
    ARRIVAL_CHECK_NS = 1000000,
};

static const uint64_t MERGED_MOVED_BYTES_MAX = UINT64_C(2) << 30;

/* ---- arrivals ---- */

bool
compact_close_is_awaited(kiln_db *db)
{
    if (db->lock_file == NULL || db->disk != ftk_disk_native())
        return false;
    return ftk_file_is_marked(db->lock_file, ARRIVAL_MARK, ARRIVAL_MARK) ||
           (db_has_host(db) && db_host.has_guests(db)) || ftk_dir_queue_has_waiters(db->dir);
}

struct packing {
    kiln_db *db;
    enum packing_note note; /* as the close found it */
    bool owes;              /* it does the work of an earlier close */
    bool skipped, canceled; /* for an arrival: work was not begun, or was not finished */
    uint64_t checked_ns;
};

static int
arrival_poll(void *context, uint64_t done, uint64_t total)
{
    struct packing *packing = context;
    const uint64_t now_ns = ftk_clock_ns();

    if (!packing->canceled && now_ns - packing->checked_ns >= ARRIVAL_CHECK_NS) {
        packing->checked_ns = now_ns;
        packing->canceled = compact_close_is_awaited(packing->db);
    }
    (void)done;
    (void)total;
    return packing->canceled;
}

static enum packing_note
note_read(kiln_db *db)
{
    const struct ftk_error before = *ftk_error_last();
    uint8_t note = PACKING_DONE;

    if (db->lock_file != NULL && db->disk == ftk_disk_native() &&
        ftk_file_read(db->lock_file, &note, 1, PACKING_NOTE_AT) != FTK_OK)
        note = PACKING_DONE;
    ftk_error_set(&before);
    return note <= PACKING_BY_IDLE ? (enum packing_note)note : PACKING_DONE;
}

static void
note_write(kiln_db *db, enum packing_note note)
{
    const struct ftk_error before = *ftk_error_last();
    const uint8_t byte = (uint8_t)note;

    (void)ftk_file_write(db->lock_file, &byte, 1, PACKING_NOTE_AT);
    ftk_error_set(&before);
}

bool
compact_is_owed(kiln_db *db)
{
    return note_read(db) != PACKING_DONE;
}

void
compact_owed_clear(kiln_db *db)
{
    if (compact_is_owed(db))
        note_write(db, PACKING_DONE);
}

static void
note_update(const struct packing *packing, bool filled)
{
    enum packing_note note = packing->note;

    if (packing->canceled || packing->skipped) {
        if (note == PACKING_DONE)
            note = PACKING_BY_CLOSE;
        else if (packing->canceled)
            note = PACKING_BY_IDLE;
    } else if (packing->owes || filled) {
        note = PACKING_DONE;
    }
    if (note != packing->note)
        note_write(packing->db, note);
}

/* ---- what the next owner must know ---- */

uint64_t
compact_loose_total(const kiln_db *db)
{
    return atomic_load(&db->footprint->loose) + atomic_load(&db->footprint->loose_inherited);
}

void
compact_loose_load(kiln_db *db)
{
    uint8_t count[8];

    if (db->tenure != NULL &&
        ftk_file_read(db->lock_file, count, sizeof(count), LOOSE_COUNT_AT) == FTK_OK)
        db->footprint->loose_stored = ftk_get_le64(count);
    atomic_store(&db->footprint->loose_inherited, db->footprint->loose_stored);
    /* Which pages the earlier owners have changed is not known. */
    if (!db->read_only)
        compact_packed_note(db, db->footprint->loose_stored == 0 ? db_births(db) - 1 : 0);
}

void
compact_loose_store(kiln_db *db)
{
    const uint64_t total = compact_loose_total(db);
    uint8_t count[8];

    ftk_put_le64(count, total);
    if (db->tenure != NULL && total != db->footprint->loose_stored &&
        ftk_file_write(db->lock_file, count, sizeof(count), LOOSE_COUNT_AT) == FTK_OK)
        db->footprint->loose_stored = total;
}

/* ---- what is due ---- */

/* A replica closes to restart or to be deleted. */
static bool
may_pack(kiln_db *db)
{
    return !(db->options.flags & (KILN_NO_COMPACT | KILN_EXTERNAL_LOG)) &&
           atomic_load(&db->merger.layers) == 0;
}

/* A secondary's mark would keep the old pages. */
static bool
may_rewrite(kiln_db *db)
{
    return may_pack(db) && !ftk_file_is_marked(db->data, 1, db_published_id(db));
}

/* The first values of a compressed load are stored plain, and converted later.  Layers keep both
 * forms until they are merged.  Returns true if that has happened. */
static bool
layers_merge(struct packing *packing)
{
    kiln_db *db = packing->db;
    const uint64_t pages_live = footprint_pages_live(db);
    const uint64_t live_bytes = pages_live * db->page_bytes;

    return atomic_load(&db->merger.layers) > 0 && atomic_load(&db->compression.used) &&
           live_bytes >= BYTES_MIN && live_bytes <= SMALL_BYTES_MAX &&
           atomic_load(&db->footprint->loose) >= pages_live / 2 &&
           !(db->options.flags & (KILN_NO_COMPACT | KILN_EXTERNAL_LOG)) &&
           !compact_close_is_awaited(db) && !ftk_file_is_marked(db->data, 1, db_published_id(db)) &&
           merger_settle(db, arrival_poll, packing) == FTK_OK;
}

static bool
fill_is_due(kiln_db *db, uint64_t pages_live, bool owes)
{
    const uint64_t live_bytes = pages_live * db->page_bytes;
    const uint64_t changes =
        live_bytes <= SMALL_BYTES_MAX ? atomic_load(&db->footprint->loose) : db->halved;

    return (changes >= pages_live / 2 || owes) && live_bytes >= BYTES_MIN &&
           live_bytes <= REWRITTEN_BYTES_MAX &&
           (live_bytes <= cache_portion(db->cache) || live_bytes <= SMALL_BYTES_MAX) &&
           may_pack(db);
}

void
compact_owed_record(kiln_db *db)
{
    if (fill_is_due(db, footprint_pages_live(db), false) && !compact_is_owed(db))
        note_write(db, PACKING_BY_CLOSE);
}

/* Random inserts leave the leaves two thirds full, and deletes and shorter values any less.  Most
 * of them are still dirty then, so filling them first also shortens the checkpoint.  Returns true
 * if that has freed pages. */
static bool
leaves_fill(struct packing *packing)
{
    kiln_db *db = packing->db;
    const struct compact_options options = {.progress = arrival_poll, .context = packing};
    const uint64_t portion = cache_portion(db->cache);
    const uint64_t before = footprint_pages_live(db);

    if (!fill_is_due(db, before, packing->owes))
        return false;
    packing->skipped = compact_close_is_awaited(db);
    if (packing->skipped || !may_rewrite(db))
        return false;
    if (compact_fill(db, before * db->page_bytes > portion, &options) != FTK_OK &&
        !packing->canceled)
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: leaves not filled: %s", db->path,
                ftk_error_last()->text);
    return footprint_pages_live(db) != before;
}

/* Only the part of the gap counts that moving `moved_bytes` can close. */
static bool
gap_is_due(const kiln_db *db, const struct space_stats *space, uint64_t moved_bytes,
           uint64_t written_bytes, uint32_t part)
{
    uint64_t gap_bytes = (space->pages_end - space->pages_live) * db->page_bytes;

    if (gap_bytes > moved_bytes)
        gap_bytes = moved_bytes;
    return gap_bytes >= BYTES_MIN && gap_bytes <= written_bytes &&
           gap_bytes >= space->pages_live / part * db->page_bytes;
}

/* Replaced pages await a checkpoint before they are reused, so the gap grows with the cache. */
static uint64_t
moved_bytes_of(const kiln_db *db, uint64_t most)
{
    const uint64_t portion = cache_portion(db->cache);

    if (portion > most / 2)
        return most;
    return portion > MOVED_BYTES_MIN / 2 ? 2 * portion : MOVED_BYTES_MIN;
}

static bool
repacking_pays(kiln_db *db, uint64_t pages_live)
{
    uint64_t freed_bytes;

    return repack_estimate(db, &freed_bytes) == FTK_OK && freed_bytes >= BYTES_MIN &&
           freed_bytes >= pages_live * db->page_bytes / REPACK_FREED_PART;
}

/* The slab table is read only if this open has seen a large sample of it. */
bool
compact_slabs_are_sparse(kiln_db *db, uint64_t pages_live)
{
    const uint64_t sampled = db->slabs.census->pages;

    return sampled * db->page_bytes >= BYTES_MIN &&
           (sampled >= pages_live / REPACK_SAMPLE_PART || sampled >= CENSUS_ROWS_MAX) &&
           slab_census_fill(db) < REPACK_SAMPLE_FILL && repacking_pays(db, pages_live);
}

/* Updates and deletes leave slabs sparse.  Repacking reads the leaves, as a fill does. */
static bool
repack_is_due(kiln_db *db, const struct space_stats *space)
{
    if (!atomic_load(&db->slabs.used) || space->pages_live * db->page_bytes > REWRITTEN_BYTES_MAX ||
        !may_rewrite(db))
        return false;
    if (atomic_load(&db->footprint->loose) >= space->pages_live / REPACK_CHANGES_PART)
        return repacking_pays(db, space->pages_live);
    return compact_slabs_are_sparse(db, space->pages_live);
}

/* All zero: nothing is due.  Filling clean leaves extends the file, so a move must follow it. */
static struct compact_options
options_choose(kiln_db *db, bool filled)
{
    const uint64_t merged = moved_bytes_of(db, MERGED_MOVED_BYTES_MAX);
    const uint64_t written = moved_bytes_of(db, REWRITTEN_BYTES_MAX);
    struct checkpointer_stats checkpoints;
    struct space_stats space;

    space_stats(db->space, &space);
    checkpointer_stats(db->checkpointer, &checkpoints);
    if (repack_is_due(db, &space))
        return (struct compact_options){
            .moved_bytes_max = written, .seen_bytes_max = 2 * written, .repacks = true};
    if (atomic_load(&db->merger.layers) == 0 &&
        gap_is_due(db, &space, merged, atomic_load(&db->merger.merged_bytes), MERGED_GAP_PART))
        return (struct compact_options){.moved_bytes_max = merged, .seen_bytes_max = 2 * merged};
    if (filled || (gap_is_due(db, &space, written, 2 * checkpoints.bytes, WRITTEN_GAP_PART) &&
                   may_rewrite(db)))
        return (struct compact_options){.moved_bytes_max = written, .seen_bytes_max = 2 * written};
    if (gap_is_due(db, &space, UINT64_MAX, UINT64_MAX, 1) &&
        (may_rewrite(db) ||
         (space.pages_end - space.pages_live) * db->page_bytes >= HALF_EMPTY_GAP_BYTES))
        return (struct compact_options){.moved_bytes_max = HALF_EMPTY_MOVED_BYTES,
                                        .seen_bytes_max = HALF_EMPTY_SEEN_BYTES};
    return (struct compact_options){0};
}

/* ---- the close ---- */

static ftk_status
pages_move(struct packing *packing, bool filled)
{
    kiln_db *db = packing->db;
    struct compact_options options = options_choose(db, filled);
    const bool due = !(db->options.flags & KILN_NO_COMPACT) && options.moved_bytes_max != 0;

    if (compact_close_is_awaited(db)) {
        packing->skipped = due && may_pack(db);
        return FTK_OK;
    }
    options.progress = arrival_poll;
    options.context = packing;
    compact_reserve_shorten(db, true);
    if (!due || compact_run(db, &options) == FTK_OK)
        return space_trim(db->space);
    if (!packing->canceled)
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: not compacted: %s", db->path,
                ftk_error_last()->text);
    /* Steps may be left that no header has.  So the file is not trimmed, and no checkpoint of them
     * may run concurrently with the rest of the close. */
    checkpointer_stop(db->checkpointer);
    return db_check_failed(db);
}

ftk_status
compact_after_checkpoint(kiln_db *db)
{
    return pages_move(&(struct packing){.db = db}, false);
}

ftk_status
compact_at_close(kiln_db *db)
{
    struct packing packing = {.db = db, .note = note_read(db)};
    bool filled;
    ftk_status rc;

    packing.owes =
        packing.note == PACKING_BY_CLOSE && may_rewrite(db) && !compact_close_is_awaited(db);
    filled = layers_merge(&packing);
    filled |= leaves_fill(&packing);
    if (db->tenure != NULL || db_is_unwritten(db)) /* a short visit starts no thread for it */
        FTK_TRY(checkpointer_run_here(db->checkpointer, false));
    else
        FTK_TRY(checkpointer_run(db->checkpointer, false));
    if (!packing.skipped && !packing.canceled)
        FTK_TRY(pages_move(&packing, filled || packing.owes));
    note_update(&packing, filled);
out:
    return rc;
}
