/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/idle.c -- see engine/maintain/idle.h. */
#include "engine/maintain/idle.h"

#include "engine/db/footprint.h"
#include "engine/db/txn.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/log_trim.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/values/slab_census.h"
#include "ftk/clock.h"

enum {
    BUSY_VISITS = 100000, /* of pages between two looks: readers are busy */
    PAUSE_TIMES = 15,     /* invariant 3 */
    EARNED_PART = 4,      /* invariant 4 */
    ATTEMPTS = 4,         /* of a pass that commits interrupt, before the account decides again */
    GAIN_PART = 8,        /* of the live pages: a job that would return less is not done */
    PEAK_PART = 2,        /* invariant 4 */
    REUSED_PART = 2,      /* invariant 7 */
    KEPT_BYTES = 7 << 19, /* the reserve and a trimmed log */
    LOOSE_PART = 2,       /* of a page: what an operation may leave unused */
    GAIN_BYTES_MIN = 256 << 10,
    FILLED_BYTES_MIN = 1 << 20,
    REPACKED_FILL =
        600, /* in thousandths; commits keep the slabs fuller, unless they only delete */
};

/* What a pass would do. */
struct chores {
    bool trims, moves, fills, repacks;
};

static bool
is_enabled(const kiln_db *db)
{
    return db->log != NULL && !db->read_only && !db->unnamed && db->filling == NULL &&
           !(db->options.flags & KILN_NO_COMPACT) && db->options.checkpoint_ms != UINT32_MAX;
}

/* ---- the account ---- */

/* Of all collections.  With layers it is an estimate, and after an error it is too low. */
static uint64_t
keys_total(kiln_db *db)
{
    kiln_coll coll = UINT32_MAX;
    uint64_t keys = 0;
    struct tree *tree;
    kiln_txn *txn;

    if (txn_begin_published(db, &txn) != FTK_OK)
        return 0;
    while (coll_before(txn, coll, &coll) == FTK_OK && coll != 0 &&
           txn_tree(txn, coll, &tree) == FTK_OK)
        keys += tree->layers != NULL ? tree->layers->keys : tree->keys;
    txn_abort(txn);
    return keys;
}

/* Deletes log little.  But the space that they have freed is not about to be used again.  Data
 * that has come since the last pass may come again, so more of that must have gone. */
static bool
data_has_shrunk(kiln_db *db)
{
    const uint64_t pages = db->footprint->passed_pages, keys = db->footprint->passed_keys;
    const uint64_t live = footprint_pages_live(db);

    if (live < atomic_load(&db->footprint->peak_pages) / PEAK_PART)
        return true;
    return live < pages - pages / GAIN_PART || keys_total(db) < keys - keys / GAIN_PART;
}

/* Credit the log that has been written since the last call, and decide. */
static bool
pass_is_paid(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t lsn = rfl_lsn_end(db->log);

    FTK_ASSERT(lsn >= footprint->earned_lsn);
    account_earn(&footprint->account,
                 account_cost(0, (lsn - footprint->earned_lsn) / db->page_bytes) / EARNED_PART);
    footprint->earned_lsn = lsn;
    if (footprint->attempts == 0 && (account_covers(&footprint->account, 0) || data_has_shrunk(db)))
        footprint->attempts = ATTEMPTS;
    return footprint->attempts > 0;
}

/* Of all page visits, reads and writes since the open. */
static uint64_t
cost_so_far(kiln_db *db)
{
    struct checkpointer_stats written;
    struct cache_stats cache;

    cache_stats(db->cache, &cache);
    checkpointer_stats(db->checkpointer, &written);
    return cache.hits * COST_SEARCH_NS +
           account_cost(cache.misses + cache.prefetches, written.bytes / db->page_bytes);
}

static void
pass_charge(kiln_db *db, uint64_t cost_ns, bool interrupted, bool complete)
{
    struct db_footprint *footprint = db->footprint;

    FTK_ASSERT(footprint->attempts > 0);
    account_spend(&footprint->account, cost_ns);
    footprint->earned_lsn = rfl_lsn_end(db->log); /* a trim skips the rest of a segment */
    if (complete)
        footprint->attempts = 0;
    else if (interrupted)
        footprint->attempts--;
    if (footprint->attempts == 0) {
        footprint->passed_pages = footprint_pages_live(db);
        footprint->passed_keys = keys_total(db);
        atomic_store(&footprint->peak_pages, 0);
    }
}

/* Invariant 7.  The unused end of the file is returned without moving a page. */
static bool
gap_is_due(kiln_db *db, const struct space_stats *space, uint64_t gain_min)
{
    const uint64_t file = space->pages_file + space->pages_ahead;
    const uint64_t kept = space_reserve_for(db->space, space->pages_live) + gain_min;

    if (file <= space->pages_live + kept)
        return false;
    if (file > space->pages_end + kept)
        return true;
    return space->pages_end > space->pages_live + space->pages_live / REUSED_PART ||
           data_has_shrunk(db);
}

/* The most that a fill can return.  Many operations on the same pages loosen them only once. */
static uint64_t
loose_bytes(const kiln_db *db)
{
    const uint64_t changed = atomic_load(&db->footprint->changed_pages);
    uint64_t pages = compact_loose_total(db);

    if (changed < pages && atomic_load(&db->footprint->packed_id) != 0)
        pages = changed;
    return pages * db->page_bytes / LOOSE_PART;
}

static struct chores
chores_find(kiln_db *db)
{
    struct space_stats space;
    struct rfl_stats log;
    struct chores chores;

    space_stats(db->space, &space);
    rfl_stats(db->log, &log);

    const uint64_t live = space.pages_live * db->page_bytes;
    const uint64_t file = (space.pages_file + space.pages_ahead) * db->page_bytes;
    const uint64_t gain_min = live / GAIN_PART + GAIN_BYTES_MIN;
    const uint64_t loose = loose_bytes(db);

    chores.fills = live >= FILLED_BYTES_MIN && (loose >= gain_min || compact_is_owed(db));
    chores.repacks =
        slab_census_fill(db) < REPACKED_FILL && compact_slabs_are_sparse(db, space.pages_live);
    chores.moves = chores.fills || chores.repacks;
    chores.trims = chores.moves || file + log.bytes_on_disk > live + gain_min + KEPT_BYTES;
    chores.moves |= chores.trims && gap_is_due(db, &space, gain_min / db->page_bytes);
    return chores;
}

/* Is there a pass to run?  If not, only a commit can change that. */
static bool
pass_is_due(kiln_db *db, struct chores *chores_out)
{
    struct db_footprint *footprint = db->footprint;

    if (footprint->commits_seen == footprint->commits_done)
        return false;
    *chores_out = chores_find(db);
    if (chores_out->trims && pass_is_paid(db))
        return true;
    footprint->commits_done = footprint->commits_seen;
    return false;
}

/* ---- looks ---- */

/* Commits include those of merges and tasks, which may be about to change the same pages. */
static bool
was_busy(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;
    struct cache_stats cache;

    space_compare_begin(db->space);
    const uint64_t commits = footprint->commits;
    space_compare_end(db->space);
    cache_stats(db->cache, &cache);

    const uint64_t visits = cache.hits + cache.misses;
    const bool busy =
        commits != footprint->commits_seen || visits - footprint->visits_seen > BUSY_VISITS;

    footprint->commits_seen = commits;
    footprint->visits_seen = visits;
    return busy;
}

/* An open reader, or another process with an old checkpoint, would keep every replaced page. */
static bool
pages_are_held(kiln_db *db)
{
    const uint64_t durable = atomic_load(&db->events.checkpoint_id);

    return compact_is_read_before(db, UINT64_MAX) ||
           (durable > 1 && ftk_file_is_marked(db->data, 1, durable - 1));
}

/*
 * Another process may mark the newest checkpoint.  A secondary or a guest follows to the next one,
 * and a backup does not.  A *probe* tells them apart: it takes a checkpoint of a new snapshot with
 * the same pages, and the next look sees whether the mark has stayed behind.
 */
static bool
probe_is_due(kiln_db *db, uint64_t changed_id)
{
    return db->footprint->probed_id != changed_id &&
           ftk_file_is_marked(db->data, 1, db_published_id(db));
}

static ftk_status
probe(kiln_db *db, const struct compact_options *options)
{
    kiln_txn *txn;
    ftk_status rc;

    FTK_TRY(compact_writer_lock(db, options));
    FTK_TRY(txn_begin_unlogged_locked(db, &txn));
    db->upkeep = true;
    txn->catalog.dirty = true; /* there is a new snapshot */
    FTK_TRY(txn_commit(txn));
    FTK_TRY(compact_checkpoint(db, options, false));
    db->footprint->probed_id = options->changed_id;
out:
    return rc;
}

/* *complete_out: another pass would gain nothing. */
static ftk_status
pass_run(kiln_db *db, struct chores chores, uint64_t changed_id, bool *complete_out)
{
    /* An earlier open has left its packing to this one, so any page may need it. */
    const uint64_t since = compact_is_owed(db) ? 0 : atomic_load(&db->footprint->packed_id);
    const struct compact_options options = {.moved_bytes_max = UINT64_MAX,
                                            .seen_bytes_max = UINT64_MAX,
                                            .fills = chores.fills,
                                            .repacks = chores.repacks,
                                            .yielding = &db->footprint->yielding,
                                            .changed_id = changed_id,
                                            .since = since};
    ftk_status rc;

    *complete_out = false;
    FTK_TRY(log_trim(db, &options));
    if (chores.moves && pages_are_held(db))
        goto out;
    if (chores.moves && probe_is_due(db, changed_id)) {
        rc = probe(db, &options);
        goto out;
    }
    if (chores.moves)
        FTK_TRY(compact_run_claimed(db, &options));
    *complete_out = !chores.moves || !pages_are_held(db);
out:
    return rc;
}

bool
idle_has_pass(kiln_db *db)
{
    FTK_ASSERT(atomic_load(&db->footprint->ending));
    return is_enabled(db) && !was_busy(db) && pass_is_due(db, &(struct chores){0});
}

/* Returns the pause until the next look, or 0. */
static uint64_t
look(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;
    const uint64_t begun_ns = ftk_clock_ns();
    const uint64_t changed_id = atomic_load(&db->changed_id);
    struct chores chores;
    bool complete;

    if (was_busy(db) || atomic_load(&db->compacting))
        return FOOTPRINT_IDLE_NS;
    if (!pass_is_due(db, &chores))
        return 0;

    const uint64_t cost_ns = cost_so_far(db);
    const ftk_status rc = pass_run(db, chores, changed_id, &complete);
    const uint64_t pause_ns = (ftk_clock_ns() - begun_ns) * PAUSE_TIMES;

    if (rc != FTK_OK && rc != FTK_CANCELED) /* the next commit leads to another attempt */
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: free space was not returned: %s", db->path,
                ftk_error_last()->text);
    /* The pass does not notice a commit of the program during its last step. */
    const bool is_current = atomic_load(&db->changed_id) == changed_id;

    pass_charge(db, cost_so_far(db) - cost_ns, rc != FTK_OK || !is_current, complete && is_current);
    if (rc != FTK_CANCELED)
        (void)was_busy(db); /* the pass's own steps do not count */
    /* A commit may have come since then, and was_busy has hidden it. */
    if ((complete || (rc != FTK_OK && rc != FTK_CANCELED)) &&
        atomic_load(&db->changed_id) == changed_id)
        footprint->commits_done = footprint->commits_seen;
    return pause_ns > FOOTPRINT_IDLE_NS ? pause_ns : FOOTPRINT_IDLE_NS;
}

/* The next commit is to request a look.  False: there has been one since this look began. */
static bool
disarm(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;

    space_compare_begin(db->space);
    const bool quiet = footprint->commits == footprint->commits_seen;
    footprint->armed = !quiet;
    space_compare_end(db->space);
    return quiet;
}

uint64_t
idle_look(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;
    uint64_t pause_ns = 0;

    ftk_mutex_lock(&footprint->working);
    atomic_store(&footprint->yielding, false); /* before `ending` and db->compacting are read */
    if (!atomic_load(&footprint->ending) && is_enabled(db) && atomic_load(&db->failed) == FTK_OK) {
        pause_ns = look(db);
        if (pause_ns == 0 && !db->manual && !disarm(db))
            pause_ns = FOOTPRINT_IDLE_NS;
    }
    ftk_mutex_unlock(&footprint->working);
    return pause_ns == 0 ? 0 : ftk_clock_ns() + pause_ns;
}

static uint64_t
job_run(void *context)
{
    return idle_look(context);
}

void
idle_begin(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;

    if (db->log != NULL && !db->read_only)
        log_follow(db);
    if (is_enabled(db))
        footprint->earned_lsn = rfl_lsn_end(db->log);
    footprint->commits_done = footprint->probed_id = UINT64_MAX;
    footprint->trimmed_pages = footprint_pages_live(db); /* the merge thread may commit already */
    if (!is_enabled(db) || db->manual ||
        ftk_job_open(&footprint->job, "kiln-idle", FTK_JOB_DELAYABLE, job_run, db) != FTK_OK)
        return; /* the close returns the space */
    ftk_job_wake_at(&footprint->job, ftk_clock_ns() + FOOTPRINT_IDLE_NS);
}

void
idle_exclude(kiln_db *db)
{
    struct db_footprint *footprint = db->footprint;

    atomic_store(&footprint->yielding, true);
    db_writer_wake_worker(db);
    ftk_mutex_lock(&footprint->working);
    ftk_mutex_unlock(&footprint->working);
}

void
idle_stop(kiln_db *db)
{
    if (db->footprint == NULL)
        return;
    atomic_store(&db->footprint->ending, true);
    idle_exclude(db);
}

void
idle_resume(kiln_db *db)
{
    atomic_store(&db->footprint->ending, false);
    ftk_job_wake_at(&db->footprint->job, ftk_clock_ns() + FOOTPRINT_IDLE_NS);
}

void
idle_wake(kiln_db *db)
{
    (void)ftk_job_wake(&db->footprint->job);
}

bool
idle_is_working(kiln_db *db)
{
    if (!ftk_mutex_try_lock(&db->footprint->working))
        return true;
    ftk_mutex_unlock(&db->footprint->working);
    return false;
}

void
idle_end(kiln_db *db)
{
    if (db->footprint != NULL)
        ftk_job_close(&db->footprint->job);
}
