/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/compact.c -- online compaction: engine/maintain/README.md, "Compaction". */
#include "engine/maintain/compact.h"

#include "engine/db/early_hooks.h"
#include "engine/db/extension.h"
#include "engine/db/footprint.h"
#include "engine/db/txn.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/log_trim.h"
#include "engine/maintain/merger.h"
#include "engine/maintain/pass.h"
#include "engine/maintain/repack.h"
#include "engine/maintain/worker.h"
#include "engine/page/node_pack.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "rfl/rfl_size.h"

enum {
    ROUNDS_MAX = 4,
    ROUND_PART = 64,         /* of the file: for less no further round is begun */
    RECLAIM_EXTENTS = 8192,  /* of dead pages, in one turn */
    REST_TIMES = 4,          /* beside writers it rests so many times as long as it has worked, */
    REST_NS_MAX = 100000000, /* and so long at a time */
    NAP_NS = 10000000,       /* while it waits for who holds an older state, */
    NAPS_MAX = 100,          /* which is four times as long as a secondary takes to follow */
    WALK_TIMES =
        4, /* a walk sees no more than so many times the pages that its tree can have had */
    SAMPLE_LEAVES = 256, /* of a tree: see compact_fill */
    SLID_GAP_PART = 32,  /* of the live pages: smaller gaps are not worth sliding, */
    SLID_GAP_BYTES_MIN = 1 << 20,
    KEPT_GAP_PART = 128,                      /* and it begins after gaps of this size */
    WINDOW_PART = 8,                          /* of the live pages: the size of a window, */
    WINDOW_BYTES_MIN = 2 * LARGE_PIECE_BYTES, /* half of which holds any run */
    GROWTH_PART = 32, /* of the live pages: the most that an idle pass adds to the file, */
    GROWTH_BYTES_MIN = 2 * TREE_MOVE_BYTES, /* but at least two steps */
    BLOCKED_PART = 8, /* of the live pages: unchanged pages move only to return this much */
};

struct compaction {
    kiln_db *db;
    const struct compact_options *options;
    struct space_plan plan; /* of this round */
    uint64_t left;          /* from the cut up to this page nothing is live any more */
    uint64_t total;         /* pages that the first round was to move */
    uint64_t live;          /* pages at the beginning */
    bool filling;           /* this pass fills leaves; else it moves pages */
    bool samples;           /* see compact_fill */
    uint64_t done;          /* pages, as they were told last */
    bool patient;           /* it waits for who holds an older state, until that was in vain */
    uint64_t commits;       /* of the database, at the beginning of the last rest */
    uint64_t rested_ns;     /* when that ended */
    struct tree_move move;
    uint64_t seen_max;   /* the walk through a tree ends with so many of move.seen, */
    uint64_t sample_end; /* or with these, if it has found nothing */
    uint64_t end_max;    /* an idle pass uses no page from this one on */
};

/* A program has asked for it; otherwise a close or an idle database runs it. */
static bool
is_requested(const struct compact_options *options)
{
    return options->fills && options->yielding == NULL;
}

static ftk_status
yield_check(kiln_db *db, const struct compact_options *options)
{
    if (options->yielding != NULL &&
        (atomic_load(options->yielding) || atomic_load(&db->changed_id) != options->changed_id))
        return FTK_ANSWER(FTK_CANCELED, "the database is no longer idle");
    return FTK_OK;
}

static ftk_status
tell_again(const struct compaction *compaction)
{
    const struct compact_options *options = compaction->options;
    uint64_t page_bytes = compaction->db->page_bytes, total = compaction->live;

    if (options->yielding != NULL)
        return yield_check(compaction->db, options);
    if (is_requested(options) && db_check_canceled(compaction->db) != FTK_OK)
        return FTK_FAIL(FTK_CANCELED, "the compaction was canceled");
    if (options->progress == NULL ||
        options->progress(options->context, compaction->done * page_bytes, total * page_bytes) == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "the compaction was canceled");
}

/* So much of this part of the work is done.  The whole is as many pages as were live: one half
 * for filling, the other for moving. */
static ftk_status
tell(struct compaction *compaction, uint64_t part, uint64_t parts)
{
    double share = part < parts ? (double)part / (double)parts : 1;

    compaction->done = (uint64_t)((double)compaction->live * (share + !compaction->filling) / 2);
    return tell_again(compaction);
}

struct yield_poll {
    kiln_db *db;
    const struct compact_options *options;
};

static ftk_status
yield_poll(void *context)
{
    const struct yield_poll *poll = context;

    return yield_check(poll->db, poll->options);
}

/* The compaction of a close cannot be interrupted. */
ftk_status
compact_checkpoint(kiln_db *db, const struct compact_options *options, bool forced)
{
    struct yield_poll poll = {db, options};

    if (options->yielding != NULL)
        return checkpointer_run_polling(db->checkpointer, forced, yield_poll, &poll);
    return is_requested(options) ? db_checkpoint_interruptible(db, forced)
                                 : checkpointer_run(db->checkpointer, forced);
}

ftk_status
compact_writer_lock(kiln_db *db, const struct compact_options *options)
{
    ftk_status rc = db_check_failed(db);

    if (rc != FTK_OK)
        return rc;
    if (options->yielding == NULL)
        return db_writer_lock(db, db->options.txn_timeout_ms);
    FTK_TRY(db_writer_lock_background(db, options->yielding));
    rc = yield_check(db, options);
    if (rc != FTK_OK)
        db_writer_unlock(db);
out:
    return rc;
}

static ftk_status
turn_take(const struct compaction *compaction)
{
    return compact_writer_lock(compaction->db, compaction->options);
}

/* Behind a piece of work with so many commits of its own.  Others that have committed meanwhile
 * get the turn, the device and the processor for most of the time. */
static void
rest(struct compaction *compaction, uint64_t commits_own)
{
    uint64_t commits = atomic_load(&compaction->db->commits);
    uint64_t rest_ns = (ftk_clock_ns() - compaction->rested_ns) * REST_TIMES;

    if (commits - compaction->commits > commits_own && !compaction->db->manual)
        ftk_clock_sleep_ns(rest_ns < REST_NS_MAX ? rest_ns : REST_NS_MAX);
    compaction->commits = commits;
    compaction->rested_ns = ftk_clock_ns();
}

/* The pages that an idle pass may take before its next checkpoint. */
static uint64_t
idle_room(const struct compaction *compaction)
{
    struct space_stats space;

    space_stats(compaction->db->space, &space);
    if (space.pages_end >= compaction->end_max)
        return space.pages_avail;
    return space.pages_avail + compaction->end_max - space.pages_end;
}

static ftk_status settle(struct compaction *compaction);

/* An idle pass reuses the pages that it has replaced, instead of extending the file. */
static ftk_status
idle_room_ensure(struct compaction *compaction)
{
    const uint64_t step_pages = TREE_MOVE_BYTES / compaction->db->page_bytes;
    ftk_status rc = FTK_OK;

    if (compaction->options->yielding == NULL || idle_room(compaction) >= step_pages)
        goto out;
    FTK_TRY(settle(compaction));
    if (idle_room(compaction) < step_pages)
        rc = FTK_ANSWER(FTK_CANCELED, "a reader keeps the replaced pages");
out:
    return rc;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static ftk_status
step_find(struct pass *pass, kiln_txn *txn, const struct tree *tree)
{
    struct compaction *compaction = pass->context;
    struct tree_move *move = &compaction->move;

    if (pass->first) { /* README.md, "Compaction", 6.  A tree has no more leaves than keys. */
        uint64_t pages = footprint_pages_live(compaction->db);

        if (compaction->filling && tree->keys < pages)
            pages = tree->keys;
        compaction->seen_max = move->seen + WALK_TIMES * pages;
        compaction->sample_end = compaction->samples ? move->seen + SAMPLE_LEAVES : UINT64_MAX;
        move->ended = false;
    }
    if (compaction->filling && compaction->options->yielding != NULL && !pass->in_base) {
        move->ended = true; /* a merge will rewrite the layer anyway */
        return FTK_OK;
    }
    if (compaction->filling)
        return tree_refill_find(txn, tree, move, &pass->due);
    const ftk_status rc = tree_move_find(txn, tree, move);

    pass->due = move->count > 0;
    return rc;
}

static ftk_status
step_apply(struct pass *pass, kiln_txn *txn, struct tree *tree)
{
    struct compaction *compaction = pass->context;
    struct tree_move *move = &compaction->move;

    compaction->sample_end = UINT64_MAX;
    if (compaction->filling)
        return tree_refill_apply(txn, tree, move);
    const ftk_status rc = tree_move_apply(txn, tree, move);

    pass->due = move->applied < move->count;
    return rc;
}

/* Something is live behind the cut, and may still be looked for. */
static bool
goes_on(struct compaction *compaction)
{
    kiln_db *db = compaction->db;

    if (compaction->filling)
        return true;
    compaction->left = space_live_next(db->space, compaction->left, compaction->plan.end);
    return compaction->left < compaction->plan.end &&
           compaction->move.seen < compaction->options->seen_bytes_max / db->page_bytes;
}

static ftk_status
step_poll(struct pass *pass)
{
    struct compaction *compaction = pass->context;
    const struct tree_move *move = &compaction->move;

    if (pass->committed)
        rest(compaction, 1);
    if (pass->committed && compaction->filling) {
        const ftk_status rc = idle_room_ensure(compaction);

        if (rc != FTK_OK)
            return rc;
    }
    if (pass->due)
        return FTK_OK;
    pass->ended =
        move->ended || move->seen > compaction->seen_max || move->seen >= compaction->sample_end;
    pass->stopped = !goes_on(compaction);
    return compaction->filling ? tell(compaction, move->seen, compaction->live)
                               : tell(compaction, move->moved, compaction->total);
}

static ftk_status
step_lock(void *compaction)
{
    return turn_take(compaction);
}

static ftk_status
pass(struct compaction *compaction, bool all_leaves)
{
    compaction->move.all_leaves = all_leaves;
    return pass_run(&(struct pass){.db = compaction->db,
                                   .context = compaction,
                                   .next = &compaction->move.next,
                                   .since = compaction->move.since,
                                   .find = step_find,
                                   .apply = step_apply,
                                   .poll = step_poll,
                                   .lock = step_lock,
                                   .stopped = !goes_on(compaction)});
}

/* ---- rounds ---------------------------------------------------------------------------------- */

bool
compact_is_read_before(kiln_db *db, uint64_t snapshot)
{
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        uint64_t id = atomic_load(&slot->snapshot);
        if (id != 0 && id < snapshot)
            return true;
    }
    return false;
}

/* README.md, "Compaction", 5.  A checkpoint has this snapshot or a later one. */
static ftk_status
holders_await(struct compaction *compaction, uint64_t snapshot)
{
    kiln_db *db = compaction->db;
    struct space_stats space;
    ftk_status rc = FTK_OK;
    bool marked;

    space_stats(db->space, &space);
    marked = space.marks > 0 && space.mark_oldest < snapshot;
    for (unsigned naps = 0; compaction->patient; naps++) {
        if (!compact_is_read_before(db, snapshot) &&
            !(marked && ftk_file_is_marked(db->data, 1, snapshot - 1)))
            return marked ? checkpointer_run(db->checkpointer, false)
                          : FTK_OK; /* it looks at marks */
        compaction->patient = naps < NAPS_MAX;
        ftk_clock_sleep_ns(NAP_NS);
        rc = tell_again(compaction);
        if (rc != FTK_OK)
            break;
    }
    return rc;
}

/* What has died becomes free, the end retreats, and the next round has its plan. */
static ftk_status
settle(struct compaction *compaction)
{
    kiln_db *db = compaction->db;
    uint64_t most = compaction->options->moved_bytes_max / db->page_bytes;
    uint64_t moved = compaction->move.moved, snapshot = db_published_id(db);
    struct space_stats space;
    ftk_status rc;

    FTK_TRY(compact_checkpoint(db, compaction->options, false));
    FTK_TRY(holders_await(compaction, snapshot));
    space_stats(db->space, &space);
    for (uint64_t turns = space.pages_pending / RECLAIM_EXTENTS + 1; turns > 0; turns--) {
        FTK_TRY(turn_take(compaction));
        snapshots_reclaim(db, RECLAIM_EXTENTS);
        db_writer_unlock(db);
    }
    FTK_TRY(turn_take(compaction));
    space_retreat(db->space);
    compaction->plan = space_plan(db->space, most > moved ? most - moved : 0);
    db_writer_unlock(db);
    compaction->left = compaction->move.cut = compaction->plan.cut;
    compaction->move.moved_max = most + most / 4; /* a value may begin in front of the cut */
out:
    return rc;
}

static int
settle_progress(void *context, uint64_t done, uint64_t total)
{
    (void)done;
    (void)total;
    return total > 0 && tell_again(context) != FTK_OK;
}

/* On a full disk the layers stay, and their trees are compacted one by one. */
static ftk_status
layers_merge(struct compaction *compaction)
{
    ftk_status rc;

    compaction->live = footprint_pages_live(compaction->db);
    rc = merger_settle(compaction->db, settle_progress, compaction);
    return rc == FTK_NOSPACE ? FTK_OK : rc;
}

/* On a full disk the leaves that were spared make room for the next pass, as long as there are
 * some; then moving is all that can be done. */
static ftk_status
leaves_fill(struct compaction *compaction)
{
    struct tree_move *move = &compaction->move;
    uint64_t before;
    ftk_status rc;

    FTK_TRY(ftk_alloc(node_pack_memory(compaction->db->page_bytes), &move->pack_memory));
    compaction->filling = true;
    do {
        before = footprint_pages_live(compaction->db);
        FTK_TRY(settle(compaction));
        rc = pass(compaction, false);
    } while (rc == FTK_NOSPACE && footprint_pages_live(compaction->db) < before);
    if (rc == FTK_OK) {
        atomic_store(&compaction->db->footprint->loose, 0);
        atomic_store(&compaction->db->footprint->loose_inherited, 0);
    }
    if (rc == FTK_NOSPACE)
        rc = FTK_OK;
out:
    compaction->filling = false;
    move->seen = 0;
    ftk_free(move->pack_memory);
    return rc;
}

static ftk_status
repack_poll(void *compaction, bool committed)
{
    rest(compaction, committed);
    return tell_again(compaction);
}

/* The slabs that one pass has emptied make room for the next: on a full disk, and in an idle
 * database.  There the values get half of the room, and their leaves the rest. */
static ftk_status
slabs_repack(struct compaction *compaction)
{
    const bool is_idle = compaction->options->yielding != NULL;
    struct repack_options options = {.moved_bytes_max = compaction->options->moved_bytes_max,
                                     .since = compaction->options->since,
                                     .converts = compaction->options->converts,
                                     .lock = step_lock,
                                     .poll = repack_poll,
                                     .context = compaction};
    bool more;
    ftk_status rc;

    do {
        FTK_TRY(settle(compaction));
        const uint64_t before = footprint_pages_live(compaction->db),
                       pages = idle_room(compaction) / 2;

        if (is_idle)
            options.moved_bytes_max = pages * compaction->db->page_bytes;
        rc = repack_run(compaction->db, &options, &more);
        if (is_idle)
            more = footprint_pages_live(compaction->db) + pages / 8 < before;
    } while (more && (rc == FTK_OK || rc == FTK_NOSPACE));
out:
    return rc == FTK_NOSPACE ? FTK_OK : rc;
}

static ftk_status
rounds_run(struct compaction *compaction)
{
    const struct space_plan *plan = &compaction->plan;
    const uint64_t live = footprint_pages_live(compaction->db);
    ftk_status rc;

    /* The data has shrunk, so unchanged pages may keep the file long. */
    if (atomic_load(&compaction->db->footprint->packed_end) > live + live / BLOCKED_PART)
        compaction->move.since = 0;
    FTK_TRY(settle(compaction));
    if (compaction->total == 0)
        compaction->total = plan->pages;
    for (unsigned round = 0; round < ROUNDS_MAX && plan->pages > 0; round++) {
        uint64_t moved = compaction->move.moved;

        compaction->move.stuck = 0;
        rc = pass(compaction, false);
        if (rc == FTK_OK)
            rc = pass(compaction, true);
        if (rc != FTK_OK && rc != FTK_NOSPACE) /* then what has been moved makes room */
            goto out;
        FTK_TRY(settle(compaction));
        if (compaction->move.moved == moved || plan->cut + plan->end / ROUND_PART > plan->end)
            break;
    }
out:
    return rc;
}

/* ---- sliding: README.md ---------------------------------------------------------------------- */

/* The pages that are not live, among the 64 from `first` on. */
static uint64_t
gap_at(kiln_db *db, uint64_t first)
{
    return 64 - (uint64_t)__builtin_popcountll(space_live_bits(db->space, first));
}

static uint64_t
gap_before(kiln_db *db, uint64_t end)
{
    uint64_t gap = 0;

    for (uint64_t page = 0; page < end; page += 64)
        gap += gap_at(db, page);
    return gap;
}

/* An old snapshot would keep the pages that a window has left, so the file would only grow. */
static bool
slide_is_due(const struct compaction *compaction)
{
    kiln_db *db = compaction->db;
    struct space_stats space;

    if (!is_requested(compaction->options) || compaction->move.stuck == 0)
        return false;
    space_stats(db->space, &space);
    if (space.marks > 0 || compact_is_read_before(db, db_published_id(db)))
        return false;
    return space.pages_avail >
           space.pages_live / SLID_GAP_PART + SLID_GAP_BYTES_MIN / db->page_bytes;
}

static ftk_status
window_move(struct compaction *compaction, uint64_t first, uint64_t end, bool clears)
{
    struct tree_move *move = &compaction->move;

    FTK_ASSERT(first > 0 && first % 64 == 0 && first < end);
    compaction->left = move->cut = first;
    compaction->plan.end = end;
    move->window = end - first;
    move->clears = clears;

    const ftk_status rc = pass(compaction, true);

    move->window = 0;
    move->clears = false;
    return rc == FTK_OK || rc == FTK_NOSPACE ? settle(compaction) : rc;
}

static ftk_status
slide(struct compaction *compaction)
{
    kiln_db *db = compaction->db;
    const uint64_t live = footprint_pages_live(db), end = compaction->plan.end;
    uint64_t window = WINDOW_BYTES_MIN / db->page_bytes, first = 64;
    ftk_status rc = FTK_OK;

    if (window < live / WINDOW_PART)
        window = live / WINDOW_PART;
    window -= window % 64;
    for (uint64_t gap = gap_at(db, first); gap <= live / KEPT_GAP_PART && first < end;) {
        first += 64;
        gap += gap_at(db, first);
    }
    for (; first < end && rc == FTK_OK; first += window)
        rc = window_move(compaction, first, first + window < end ? first + window : end,
                         gap_before(db, first) < window / 2);
    return rc == FTK_OK ? rounds_run(compaction) : rc;
}

/* ---- the whole ------------------------------------------------------------------------------- */

void
compact_reserve_shorten(kiln_db *db, bool wanted)
{
    uint64_t free_bytes = 0, total_bytes;

    if (wanted && db_has_log(db))
        (void)ftk_dir_space(db->dir, &free_bytes, &total_bytes);
    space_reserve_shorten(db->space, free_bytes >= RFL_SHRINK_FREE_BYTES);
}

static ftk_status
file_cut(struct compaction *compaction)
{
    kiln_db *db = compaction->db;
    /* engine/space/README.md, rule 8 */
    ftk_status rc = compact_checkpoint(db, compaction->options, true);
    bool done = false;

    if (rc == FTK_OK)
        rc = turn_take(compaction);
    if (rc != FTK_OK)
        return rc;
    compact_reserve_shorten(db, compaction->options->yielding == NULL);
    space_cut_begin(db->space);
    db_writer_unlock(db);
    while (rc == FTK_OK && !done) {
        rest(compaction, 0);
        rc = space_cut(db->space, &done);
        if (rc == FTK_OK && !done)
            rc = yield_check(db, compaction->options);
    }
    return rc;
}

void
compact_packed_note(kiln_db *db, uint64_t snapshot)
{
    struct space_stats space;

    space_stats(db->space, &space);
    if (atomic_exchange(&db->footprint->packed_id, snapshot) != snapshot)
        atomic_store(&db->footprint->changed_pages, 0);
    atomic_store(&db->footprint->packed_end, space.pages_end);
}

/* For idle_room.  Free pages inside the file count first. */
static uint64_t
end_max_choose(kiln_db *db)
{
    const uint64_t least = GROWTH_BYTES_MIN / db->page_bytes;
    struct space_stats space;

    space_stats(db->space, &space);

    const uint64_t part = space.pages_live / GROWTH_PART, room = part > least ? part : least;

    return space.pages_end + (room > space.pages_avail ? room - space.pages_avail : 0);
}

ftk_status
compact_claim(kiln_db *db)
{
    if (atomic_exchange(&db->compacting, true))
        return FTK_FAIL(FTK_STATE, "%s is already being compacted", db->path);
    idle_exclude(db);
    return FTK_OK;
}

void
compact_unclaim(kiln_db *db)
{
    atomic_store(&db->compacting, false);
}

ftk_status
compact_run_claimed(kiln_db *db, const struct compact_options *options)
{
    struct compaction *compaction = NULL;
    ftk_status rc;

    FTK_ASSERT(atomic_load(&db->compacting) || options->yielding != NULL);
    FTK_TRY(FTK_NEW(&compaction));
    compaction->db = db;
    compaction->options = options;
    compaction->move.since = options->since;
    compaction->end_max = end_max_choose(db);
    /* A close waits for no reader. */
    compaction->patient = (options->fills || options->yielding != NULL) && !db->manual;
    if (is_requested(options))
        FTK_TRY(layers_merge(compaction));
    compaction->commits = atomic_load(&db->commits);
    compaction->rested_ns = ftk_clock_ns();
    FTK_TRY(turn_take(compaction));
    space_pack_begin(db->space);
    db_writer_unlock(db);
    compaction->live = footprint_pages_live(db);
    compaction->filling = true; /* for the progress */
    if (options->converts || ((options->fills || options->repacks) && atomic_load(&db->slabs.used)))
        FTK_TRY(slabs_repack(compaction));
    compaction->filling = false;
    if (options->fills)
        FTK_TRY(leaves_fill(compaction));
    if (options->filled != NULL)
        FTK_TRY(options->filled(options->context));
    FTK_TRY(rounds_run(compaction));
    if (slide_is_due(compaction))
        FTK_TRY(slide(compaction));
    FTK_TRY(file_cut(compaction));
    if (options->fills)
        compact_owed_clear(db);
    compact_packed_note(db, options->fills ? db_published_id(db)
                                           : atomic_load(&db->footprint->packed_id));
    (void)tell(compaction, 1, 1); /* the whole, exactly */
out:
    space_pack_end(db->space);
    ftk_free(compaction);
    return rc;
}

ftk_status
compact_log(kiln_db *db, const struct compact_options *options)
{
    FTK_ASSERT(atomic_load(&db->compacting));
    return db->log != NULL && db->options.rfl_segment_bytes == 0 ? log_trim(db, options) : FTK_OK;
}

ftk_status
compact_run(kiln_db *db, const struct compact_options *options)
{
    ftk_status rc = compact_claim(db);

    if (rc != FTK_OK)
        return rc;
    rc = compact_run_claimed(db, options);
    if (rc == FTK_OK && is_requested(options))
        rc = compact_log(db, options);
    compact_unclaim(db);
    return rc;
}

ftk_status
compact_fill(kiln_db *db, bool samples, const struct compact_options *options)
{
    struct compaction *compaction = NULL;
    void *memory = NULL;
    ftk_status rc;

    FTK_ASSERT(!atomic_load(&db->compacting));
    FTK_TRY(FTK_NEW(&compaction));
    FTK_TRY(ftk_alloc(node_pack_memory(db->page_bytes), &memory));
    compaction->db = db;
    compaction->options = options;
    compaction->filling = true;
    compaction->samples = samples;
    compaction->move.pack_memory = memory;
    compaction->commits = atomic_load(&db->commits);
    compaction->rested_ns = ftk_clock_ns();
    FTK_TRY(turn_take(compaction));
    space_pack_begin(db->space);
    db_writer_unlock(db);
    rc = pass(compaction, false);
    space_pack_end(db->space);
out:
    ftk_free(memory);
    ftk_free(compaction);
    return rc;
}

kiln_status
kiln_compact(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
             void *context)
{
    struct compact_options options = {.moved_bytes_max = UINT64_MAX,
                                      .seen_bytes_max = UINT64_MAX,
                                      .progress = progress,
                                      .context = context,
                                      .fills = true,
                                      .converts = true};
    ftk_status rc = db_check_caller(db);

    if (db->guest != NULL)
        return db_guest_call.job(
            db, &(struct db_job){.kind = DB_JOB_COMPACT, .progress = progress, .context = context});
    if (rc == FTK_OK && db->read_only)
        rc = FTK_FAIL(FTK_READONLY, "the database is open read-only");
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    rc = early_wait(db);
    rc = db_answer(db, rc != FTK_OK ? rc : compact_run(db, &options));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}
