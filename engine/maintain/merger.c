/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/merger.c -- see engine/maintain/merger.h. */
#include "engine/maintain/merger.h"

#include "engine/db/early_hooks.h"
#include "engine/db/layer_rows.h"
#include "engine/db/txn.h"
#include "engine/maintain/detached_free.h"
#include "engine/maintain/merge_pool.h"
#include "engine/tree/detached.h"
#include "engine/tree/layers/layers_usage.h"
#include "engine/tree/layers/prefix_filter.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"

#define MS UINT64_C(1000000)

static const uint64_t NAP_NS_MIN = 1 * MS, ROUND_NS = 1000 * MS, RETRY_NS_MAX = 8000 * MS;

/* The first collection after *coll_inout that has layers; 0: none. */
static ftk_status
layered_next(kiln_db *db, kiln_coll *coll_inout)
{
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(merge_read_begin(db, &txn));
    rc = layer_rows_next(txn, *coll_inout, coll_inout);
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* Sleep for `ns`.  True: a commit has changed some layers. */
static bool
nap(struct db_merger *merger, uint64_t ns, bool wakes)
{
    const uint64_t deadline_ns = ftk_clock_ns() + ns;
    bool wanted;

    ftk_mutex_lock(&merger->mutex);
    while (!atomic_load(&merger->ending) && !(wakes && merger->wanted)) {
        if (!ftk_cond_wait_until(&merger->changed, &merger->mutex, deadline_ns))
            break;
    }
    wanted = merger->wanted;
    merger->wanted = false;
    ftk_mutex_unlock(&merger->mutex);
    return wanted;
}

/* False: a commit has changed some layers since the last nap. */
static bool
run_ends(struct db_merger *merger)
{
    bool ends;

    ftk_mutex_lock(&merger->mutex);
    ends = !merger->wanted;
    merger->running = !ends;
    ftk_mutex_unlock(&merger->mutex);
    return ends;
}

/* It returns when there has been nothing to merge for about two seconds. */
static uint64_t
run(void *context)
{
    kiln_db *db = context;
    struct db_merger *merger = &db->merger;
    struct merge_step step = {.background = true};
    uint64_t skipped = 0;
    uint64_t nap_ns = NAP_NS_MIN, retry_ns = 0;
    ftk_status rc = early_wait(db);

    while (rc != FTK_FAILED && !atomic_load(&merger->ending)) {
        rc = merge_pool_step(db, &step);
        if (rc == FTK_OK || rc == FTK_NOSPACE) /* the merge may need these pages */
            FTK_KEEP_FIRST(detached_free_some(db, &skipped, &step.worked));
        atomic_store(&merger->paces, rc == FTK_OK && retry_ns == 0);
        if (rc != FTK_OK) {
            if (retry_ns == 0 && rc != FTK_CANCELED)
                ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: merging is paused: %s", db->path,
                        ftk_error_last()->text);
            retry_ns = retry_ns < RETRY_NS_MAX ? 2 * retry_ns + 50 * MS : retry_ns;
            (void)nap(merger, rc == FTK_FAILED ? NAP_NS_MIN : retry_ns, false);
        } else if (step.worked) {
            retry_ns = step.installed ? 0 : retry_ns;
            nap_ns = NAP_NS_MIN;
            if (step.outdated) /* so is the next, until the commit that did it is published */
                (void)nap(merger, NAP_NS_MIN, false);
        } else {
            /* The commit that woke the thread may not be published yet, so it keeps looking. */
            if (nap_ns >= ROUND_NS)
                merge_pool_trim(db);
            if (nap_ns >= ROUND_NS && !detached_is_due(db) && run_ends(merger))
                break;
            if (nap(merger, nap_ns, true))
                nap_ns = NAP_NS_MIN;
            else if (nap_ns < ROUND_NS)
                nap_ns *= 2;
        }
    }
    atomic_store(&merger->paces, false);
    return 0;
}

/* If no thread can be started, writers merge once the layers pile up. */
static void
wake(kiln_db *db)
{
    struct db_merger *merger = &db->merger;

    ftk_mutex_lock(&merger->mutex);
    merger->wanted = true;
    if (merger->begun && !merger->running && !atomic_load(&merger->ending))
        merger->running = ftk_job_wake(&merger->job);
    ftk_cond_signal(&merger->changed);
    ftk_mutex_unlock(&merger->mutex);
    ftk_job_wake_at(&merger->review, ftk_job_next_tick(ROUND_NS));
}

/* ---- the review ------------------------------------------------------------------------------ */

/* What the review is to do for a collection. */
enum duty { DUTY_NONE, DUTY_MERGE, DUTY_PLAN, DUTY_SETTLE };

static uint64_t
writes_of(const struct coll_usage *usage)
{
    return atomic_load_explicit(&usage->writes, memory_order_relaxed);
}

static enum duty
duty_of(const kiln_txn *txn, const struct tree *tree)
{
    const struct coll_usage *usage = usage_of(txn, tree->id);

    if (tree->layers == NULL || writes_of(usage) != usage->reviewed_writes)
        return DUTY_NONE; /* the writer decides */
    if (!layers_settling(tree->layers) && layers_settling_is_due(txn, tree))
        return DUTY_SETTLE;
    if (layers_next_merge(tree->layers, 0) != LAYERS_MAX)
        return DUTY_MERGE;
    return layers_settling(tree->layers) ? DUTY_PLAN : DUTY_NONE;
}

/* The first collection after *coll_inout that has a duty; 0: none. */
static ftk_status
duty_next(kiln_db *db, kiln_coll *coll_inout, enum duty *duty_out)
{
    kiln_txn *txn = NULL;
    struct tree *tree;
    ftk_status rc;

    *duty_out = DUTY_NONE;
    FTK_TRY(merge_read_begin(db, &txn));
    while (*duty_out == DUTY_NONE) {
        FTK_TRY(layer_rows_next(txn, *coll_inout, coll_inout));
        if (*coll_inout == 0)
            break;
        FTK_TRY(txn_tree(txn, *coll_inout, &tree));
        *duty_out = duty_of(txn, tree);
    }
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

/* A transaction may have written to the collection meanwhile, so it decides again. */
static ftk_status
duty_do(kiln_db *db, kiln_coll coll)
{
    struct tree *tree;
    kiln_txn *txn;
    ftk_status rc = merge_write_begin(db, true, coll, &txn, &tree);
    enum duty duty = DUTY_NONE;

    if (rc == FTK_OK) {
        space_fullness_publish(db->space); /* pages may have become free since the last commit */
        duty = duty_of(txn, tree);
    }
    if (duty == DUTY_PLAN)
        rc = layers_plan(txn, tree);
    if (duty == DUTY_SETTLE) {
        rc = layers_retire(txn, tree);
        account_reset(&usage_of(txn, coll)->settling, 0);
    }
    return merge_write_end(txn, rc);
}

/* The next review ignores the collections that are written until then. */
static void
review_end(kiln_db *db)
{
    for (struct coll_usage *usage = db->merger.usage; usage < db->merger.usage + USAGE_SLOTS;
         usage++) {
        if (usage->reviewed_writes == writes_of(usage)) /* most slots have no memory */
            continue;
        usage->reviewed_writes = writes_of(usage);
        usage_probes_renew(usage);
    }
}

/* Errors are ignored: nothing has changed, and the next review tries again. */
uint64_t
merger_review(kiln_db *db)
{
    kiln_coll coll = 0;
    enum duty duty;

    while (duty_next(db, &coll, &duty) == FTK_OK && coll != 0) {
        if (duty == DUTY_MERGE)
            wake(db); /* the thread may have ended before the commit was published */
        else if (duty_do(db, coll) != FTK_OK)
            break;
    }
    review_end(db);
    if (atomic_load(&db->failed) != FTK_OK)
        return 0;
    return atomic_load(&db->merger.layers) > 0 || atomic_load(&db->merger.uncounted)
               ? ftk_job_next_tick(ROUND_NS)
               : 0;
}

static uint64_t
review_run(void *db)
{
    return early_wait(db) == FTK_OK ? merger_review(db) : 0;
}

bool
merger_has_duty(kiln_db *db)
{
    kiln_coll coll = 0;
    enum duty duty;

    FTK_ASSERT(atomic_load(&db->merger.ending));
    if (atomic_load(&db->merger.layers) == 0)
        return false;
    review_end(db);
    while (duty_next(db, &coll, &duty) == FTK_OK && duty == DUTY_MERGE)
        continue;
    return duty == DUTY_SETTLE;
}

void
merger_review_now(kiln_db *db)
{
    (void)ftk_job_wake(&db->merger.review);
}

static void
pace(kiln_db *db)
{
    detached_free_owed(db);
    merge_pool_pace(db);
}

/* ---- settling on request --------------------------------------------------------------------- */

/* Ask every collection with layers to settle; or, if `again`, start the merges of those that do. */
static ftk_status
settle_request(kiln_db *db, bool again)
{
    kiln_coll coll = 0;
    ftk_status rc;

    while ((rc = layered_next(db, &coll)) == FTK_OK && coll != 0) {
        struct tree *tree;
        kiln_txn *txn;

        rc = merge_write_begin(db, false, coll, &txn, &tree);
        if (rc == FTK_OK && tree->layers != NULL)
            rc = again ? layers_plan(txn, tree) : layers_settle(txn, tree);
        FTK_TRY(merge_write_end(txn, rc));
    }
out:
    return rc;
}

/* *left_out: bytes that are still to be settled, and not 0 until all are. */
static ftk_status
settle_left(kiln_db *db, uint64_t *left_out)
{
    kiln_txn *txn = NULL;
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    *left_out = 0;
    FTK_TRY(merge_read_begin(db, &txn));
    while ((rc = layer_rows_next(txn, coll, &coll)) == FTK_OK && coll != 0) {
        FTK_TRY(txn_tree(txn, coll, &tree));
        *left_out += layers_settling(tree->layers) + layers_settle_bytes(tree->layers);
    }
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

ftk_status
merger_settle(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
              void *context)
{
    struct merge_step step = {.background = false};
    uint64_t done = 0, total = 0, left;
    int64_t refusals = 0;
    ftk_status rc;

    FTK_TRY(detached_free_all(db, progress, context));
    FTK_TRY(settle_request(db, false));
    while ((rc = settle_left(db, &left)) == FTK_OK && left > 0) {
        if (left > total - done) /* at first, and when one merge must follow another */
            total = done + left;
        done = total - left;
        FTK_TRY(db_check_interrupted(db));
        if (progress != NULL && progress(context, done, total) != 0)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "settling was canceled"));
        rc = merge_pool_step(db, &step);
        /* The collections take turns, and the merge of another one may free space. */
        refusals = rc == FTK_NOSPACE ? refusals + 1 : step.installed ? 0 : refusals;
        if (rc != FTK_NOSPACE || refusals > atomic_load(&db->merger.layers) / 2)
            FTK_TRY(rc);
        /* If the other threads are stalled at the writer lock, the request times out there. */
        if (!step.worked && !merge_pool_await(db))
            FTK_TRY(settle_request(db, true));
    }
    if (rc == FTK_OK && progress != NULL)
        (void)progress(context, total, total);
out:
    if (rc != FTK_OK && db_merges_in_background(db))
        wake(db); /* to install what this call has built */
    else
        merge_pool_trim(db);
    return rc;
}

kiln_status
kiln_settle(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
            void *context)
{
    ftk_status rc = db_check_caller(db);

    if (db->guest != NULL)
        return db_guest_call.job(
            db, &(struct db_job){.kind = DB_JOB_SETTLE, .progress = progress, .context = context});
    if (rc == FTK_OK && db->read_only)
        rc = FTK_FAIL(FTK_READONLY, "the database is open read-only");
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    rc = early_wait(db);
    rc = db_answer(db, rc != FTK_OK ? rc : merger_settle(db, progress, context));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

/* ---- life ------------------------------------------------------------------------------------ */

void
merger_init(kiln_db *db)
{
    ftk_mutex_init(&db->merger.mutex);
    ftk_mutex_init(&db->merger.sorting);
    ftk_cond_init(&db->merger.changed);
    (void)ftk_job_open(&db->merger.job, "kiln-merge", FTK_JOB_OPTIONAL, run, db);
    db->merger.wake = wake;
    db->merger.pace = pace;
    layers_policy_init(db);
}

ftk_status
merger_recount(kiln_db *db)
{
    uint64_t layers;
    ftk_status rc = db_layers_count(db, &layers);

    atomic_store(&db->merger.filters_stale, true);
    atomic_store(&db->merger.uncounted, rc != FTK_OK);
    if (rc == FTK_OK)
        atomic_store(&db->merger.layers, (int64_t)layers);
    return rc;
}

void
merger_begin(kiln_db *db)
{
    struct db_merger *merger = &db->merger;
    const ftk_status rc = merger_recount(db);

    if (db_merges_in_background(db)) /* after an error, only writers begin to settle */
        (void)ftk_job_open(&merger->review, "kiln-review", FTK_JOB_POLLING, review_run, db);
    ftk_mutex_lock(&merger->mutex);
    merger->begun = db_merges_in_background(db);
    ftk_mutex_unlock(&merger->mutex);
    detached_free_begin(db);
    /* The thread finds out what could not be read here. */
    if (atomic_load(&merger->layers) > 0 || rc != FTK_OK || detached_is_due(db))
        wake(db);
}

void
merger_stop(kiln_db *db)
{
    struct db_merger *merger = &db->merger;

    ftk_mutex_lock(&merger->mutex);
    atomic_store(&merger->ending, true);
    ftk_cond_signal(&merger->changed);
    ftk_mutex_unlock(&merger->mutex);
    db_writer_wake_worker(db);
    ftk_job_stop(&merger->review);
    ftk_job_stop(&merger->job);
    merge_pool_join(db);
}

void
merger_resume(kiln_db *db)
{
    struct db_merger *merger = &db->merger;
    bool was_running;

    ftk_mutex_lock(&merger->mutex);
    was_running = merger->running || merger->wanted;
    merger->running = false;
    ftk_job_resume(&merger->job);
    ftk_job_resume(&merger->review);
    atomic_store(&merger->ending, false);
    ftk_mutex_unlock(&merger->mutex);
    if (was_running)
        wake(db);
    else if (atomic_load(&merger->layers) > 0)
        ftk_job_wake_at(&merger->review, ftk_job_next_tick(ROUND_NS));
}

void
merger_release(kiln_db *db)
{
    ftk_job_close(&db->merger.review);
    ftk_job_close(&db->merger.job);
    merge_pool_release(db);
    prefix_filters_drop(db, 0);
    ftk_cond_release(&db->merger.changed);
    ftk_mutex_release(&db->merger.sorting);
    ftk_mutex_release(&db->merger.mutex);
}
