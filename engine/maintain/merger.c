/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/merger.c -- see engine/maintain/merger.h. */
#include "engine/maintain/merger.h"

#include "engine/db/early_hooks.h"
#include "engine/db/layer_rows.h"
#include "engine/db/txn.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

#define MS UINT64_C(1000000)

enum {
    PIECE_BYTES_MIN = 64 << 10, /* on a full disk */
    PIECE_BYTES = 2 << 20,
    PIECE_BYTES_MAX = 16 << 20, /* while long transactions keep the writer lock */
    LAST_KEYS_MAX = 64,         /* of a front that is merged under the lock, to end the layers */
    IDLE_ROUNDS_MAX = 10,
};

static const uint64_t NAP_NS_MIN = 1 * MS, ROUND_NS = 1000 * MS, RETRY_NS_MAX = 8000 * MS;

/* The state of the thread, or of one call that settles. */
struct stepper {
    kiln_db *db;
    bool background;
    kiln_coll coll; /* of the last piece */
    bool layered;   /* the last step saw a collection with layers */
    bool outdated;  /* its piece was refused */
    uint64_t piece_bytes;
    struct layers_piece *piece;        /* its memory is reused; may be NULL */
    uint64_t ticks[MERGER_SLOTS];      /* db_merger.ticks at the last round */
    uint8_t idle_rounds[MERGER_SLOTS]; /* in which they did not change */
};

/* ---- steps ----------------------------------------------------------------------------------- */

/* A reader that meets a window makes the next writers do without one.  These readers are too rare
 * for that to pay, and the front would be copied by every transaction. */
static ftk_status
read_begin(kiln_db *db, kiln_txn **txn_out)
{
    const bool resting = atomic_load_explicit(&db->window.rest, memory_order_relaxed) > 0;
    ftk_status rc = txn_begin_published(db, txn_out);
    uint32_t rest = atomic_load_explicit(&db->window.rest, memory_order_relaxed);

    if (!resting && rest > 1) /* not to 0: a writer may be about to subtract one */
        (void)atomic_compare_exchange_strong(&db->window.rest, &rest, 1);
    return rc;
}

static ftk_status
write_begin(const struct stepper *stepper, kiln_coll coll, kiln_txn **txn_out,
            struct tree **tree_out)
{
    kiln_db *db = stepper->db;
    ftk_status rc;

    *txn_out = NULL;
    FTK_TRY(db_check_failed(db));
    FTK_TRY(stepper->background ? db_writer_lock_background(db, &db->merger.ending)
                                : db_writer_lock(db, db->options.txn_timeout_ms));
    FTK_TRY(txn_begin_unlogged_locked(db, txn_out));
    db->upkeep = true;
    FTK_TRY(in_place_end(*txn_out));
    rc = txn_tree(*txn_out, coll, tree_out);
out:
    return rc;
}

/* Commit, or abort after an error.  A collection that has changed meanwhile is not an error. */
static ftk_status
write_end(kiln_txn *txn, ftk_status rc)
{
    if (rc == FTK_OK)
        rc = txn_commit(txn);
    else if (txn != NULL)
        txn_abort(txn);
    return rc == FTK_NOTFOUND || rc == FTK_CONFLICT ? FTK_OK : rc;
}

/* Build a piece of the collection, if it has a merge. */
static ftk_status
piece_build(struct stepper *stepper, kiln_txn *txn, kiln_coll coll, bool *built_out)
{
    struct db_merger *merger = &stepper->db->merger;
    uint32_t position;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, coll, &tree));
    position = layers_next_merge(
        tree->layers, atomic_exchange_explicit(&merger->writer_stamp, 0, memory_order_relaxed));
    if (position == LAYERS_MAX)
        position = layers_next_merge(tree->layers, 0);
    if (position == LAYERS_MAX)
        goto out;
    if (stepper->piece == NULL)
        FTK_TRY(FTK_NEW(&stepper->piece));
    atomic_store_explicit(&merger->thread_stamp, tree->layers->items[position].stamp,
                          memory_order_relaxed);
    stepper->coll = coll;
    FTK_TRY(layers_piece_build(txn, tree, position, layers_piece_bytes(txn, stepper->piece_bytes),
                               stepper->piece));
    *built_out = true;
out:
    return rc;
}

/* The collections take turns. */
static ftk_status
piece_find(struct stepper *stepper, bool *built_out)
{
    const kiln_coll last = stepper->coll;
    kiln_txn *txn = NULL;
    ftk_status rc;

    *built_out = stepper->layered = false;
    FTK_TRY(read_begin(stepper->db, &txn));
    for (int lap = 0; lap < 2; lap++) {
        for (kiln_coll coll = lap == 0 ? last : 0; !*built_out;) {
            FTK_TRY(layer_rows_next(txn, coll, &coll));
            if (coll == 0 || (lap == 1 && coll > last))
                break;
            stepper->layered = true;
            FTK_TRY(piece_build(stepper, txn, coll, built_out));
        }
    }
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

/* A slow but steady writer never leaves the front empty, so its few keys are merged here. */
static ftk_status
layers_finish(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc = FTK_OK;
    uint32_t position;

    if (tree->layers == NULL || tree->layers->count > 2 ||
        layer_entries(layers_front(tree->layers)) > LAST_KEYS_MAX)
        return FTK_OK;
    FTK_TRY(layers_settle(txn, tree));
    position = layers_next_merge(tree->layers, 0);
    if (position != LAYERS_MAX)
        rc = layers_merge_step(txn, tree, position, PIECE_BYTES);
out:
    return rc;
}

/* One piece is installed for each turn at the lock.  So after a long wait, build a larger one. */
static void
piece_size_adapt(struct stepper *stepper, uint64_t build_ns, uint64_t wait_ns, ftk_status rc)
{
    if (rc == FTK_NOSPACE || rc == FTK_NOMEM)
        stepper->piece_bytes = PIECE_BYTES_MIN;
    else if (stepper->piece_bytes < (wait_ns > build_ns ? PIECE_BYTES_MAX : PIECE_BYTES))
        stepper->piece_bytes *= 2;
    else if (stepper->piece_bytes > PIECE_BYTES && wait_ns < build_ns / 4)
        stepper->piece_bytes /= 2;
}

static ftk_status
step(struct stepper *stepper, bool *worked_out)
{
    const uint64_t begin_ns = ftk_clock_ns();
    uint64_t built_ns = begin_ns, locked_ns = begin_ns;
    kiln_txn *txn = NULL;
    struct tree *tree;
    bool settling;
    ftk_status rc;

    FTK_TRY(piece_find(stepper, worked_out));
    if (!*worked_out)
        goto out;
    built_ns = ftk_clock_ns();
    rc = write_begin(stepper, stepper->coll, &txn, &tree);
    locked_ns = ftk_clock_ns();
    settling = rc == FTK_OK && layers_settling(tree->layers);
    if (rc == FTK_OK)
        rc = layers_install(txn, tree, stepper->piece);
    stepper->outdated = rc == FTK_CONFLICT;
    if (rc == FTK_OK && settling && stepper->piece->last)
        rc = layers_finish(txn, tree);
    rc = write_end(txn, rc);
out:
    piece_size_adapt(stepper, built_ns - begin_ns, locked_ns - built_ns, rc);
    if (rc != FTK_OK || !*worked_out)
        atomic_store_explicit(&stepper->db->merger.thread_stamp, 0, memory_order_relaxed);
    return rc;
}

/* The first collection after *coll_inout that has layers; 0: none.  *bytes_out: their size. */
static ftk_status
layered_next(kiln_db *db, kiln_coll *coll_inout, uint64_t *bytes_out)
{
    kiln_txn *txn = NULL;
    struct tree *tree;
    ftk_status rc;

    *bytes_out = 0;
    FTK_TRY(read_begin(db, &txn));
    FTK_TRY(layer_rows_next(txn, *coll_inout, coll_inout));
    if (*coll_inout == 0)
        goto out;
    FTK_TRY(txn_tree(txn, *coll_inout, &tree));
    for (uint32_t i = 0; tree->layers != NULL && i < tree->layers->count; i++)
        *bytes_out += tree->layers->items[i].bytes;
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

static uint64_t
ticks_now(const struct stepper *stepper, kiln_coll coll)
{
    return atomic_load_explicit(&stepper->db->merger.ticks[coll % MERGER_SLOTS],
                                memory_order_relaxed);
}

/* Once a round: settle the collections that are hardly written any more.  That may rewrite them, so
 * a collection must be idle for one more round for each GiB. */
static ftk_status
idle_settle(struct stepper *stepper)
{
    kiln_coll coll = 0;
    uint64_t bytes;
    ftk_status rc;

    for (kiln_coll slot = 0; slot < MERGER_SLOTS; slot++) {
        const uint64_t ticks = ticks_now(stepper, slot);
        if (ticks != stepper->ticks[slot])
            stepper->idle_rounds[slot] = 0;
        else if (stepper->idle_rounds[slot] < IDLE_ROUNDS_MAX)
            stepper->idle_rounds[slot]++;
        stepper->ticks[slot] = ticks;
    }
    while ((rc = layered_next(stepper->db, &coll, &bytes)) == FTK_OK && coll != 0) {
        const uint8_t rounds = stepper->idle_rounds[coll % MERGER_SLOTS];
        struct tree *tree;
        kiln_txn *txn;

        if (rounds < IDLE_ROUNDS_MAX && rounds <= bytes >> 30)
            continue;
        rc = write_begin(stepper, coll, &txn, &tree);
        /* The lock may have been held by a long transaction that wrote to it. */
        if (rc == FTK_OK && tree->layers != NULL &&
            ticks_now(stepper, coll) == stepper->ticks[coll % MERGER_SLOTS]) {
            if (!layers_settling(tree->layers))
                rc = layers_settle(txn, tree);
            else if (layers_next_merge(tree->layers, 0) == LAYERS_MAX)
                rc = layers_plan(txn, tree);
        }
        FTK_TRY(write_end(txn, rc));
    }
out:
    return rc;
}

/* Sleep for `ns`, or without limit if that is 0.  True: a commit has changed some layers. */
static bool
nap(struct db_merger *merger, uint64_t ns, bool wakes)
{
    const uint64_t deadline_ns = ftk_clock_ns() + ns;
    bool wanted;

    ftk_mutex_lock(&merger->mutex);
    while (!atomic_load(&merger->ending) && !(wakes && merger->wanted)) {
        if (ns == 0)
            ftk_cond_wait(&merger->changed, &merger->mutex);
        else if (!ftk_cond_wait_until(&merger->changed, &merger->mutex, deadline_ns))
            break;
    }
    wanted = merger->wanted;
    merger->wanted = false;
    ftk_mutex_unlock(&merger->mutex);
    return wanted;
}

static void
run(void *context)
{
    struct stepper stepper = {.db = context, .background = true, .piece_bytes = PIECE_BYTES};
    struct db_merger *merger = &stepper.db->merger;
    uint64_t nap_ns = NAP_NS_MIN, retry_ns = 0, round_ns = ftk_clock_ns() + ROUND_NS;
    ftk_status rc = early_wait(stepper.db);

    while (rc != FTK_FAILED && !atomic_load(&merger->ending)) {
        bool worked = false;

        /* A caller that settles does the steps meanwhile. */
        rc = atomic_load(&merger->settlers) > 0 ? FTK_OK : step(&stepper, &worked);
        if (rc == FTK_OK && ftk_clock_ns() >= round_ns) {
            rc = idle_settle(&stepper);
            round_ns = ftk_clock_ns() + ROUND_NS;
        }
        if (rc != FTK_OK) {
            if (retry_ns == 0 && rc != FTK_CANCELED)
                ftk_log(&stepper.db->log_to, FTK_LOG_WARNING, "%s: merging is paused: %s",
                        stepper.db->path, ftk_error_last()->text);
            retry_ns = retry_ns < RETRY_NS_MAX ? 2 * retry_ns + 50 * MS : retry_ns;
            (void)nap(merger, rc == FTK_FAILED ? NAP_NS_MIN : retry_ns, false);
        } else if (worked) {
            retry_ns = 0;
            nap_ns = NAP_NS_MIN;
            if (stepper.outdated) /* so is the next, until the commit that did it is published */
                (void)nap(merger, NAP_NS_MIN, false);
        } else {
            /* The commit that woke the thread may not be published yet, so it keeps looking. */
            const bool sleeps = nap_ns >= ROUND_NS && atomic_load(&merger->layers) == 0;
            if (nap_ns >= ROUND_NS) {
                layers_piece_free(stepper.piece);
                stepper.piece = NULL;
            }
            if (nap(merger, sleeps && !stepper.layered ? 0 : nap_ns, true))
                nap_ns = NAP_NS_MIN;
            else if (nap_ns < ROUND_NS)
                nap_ns *= 2;
        }
    }
    layers_piece_free(stepper.piece);
}

/* If no thread can be started, writers merge once the layers pile up. */
static void
wake(kiln_db *db)
{
    struct db_merger *merger = &db->merger;

    ftk_mutex_lock(&merger->mutex);
    merger->wanted = true;
    if (merger->begun && !merger->running && !atomic_load(&merger->ending))
        merger->running = ftk_thread_start(&merger->thread, "kiln-merge", run, db) == FTK_OK;
    ftk_cond_signal(&merger->changed);
    ftk_mutex_unlock(&merger->mutex);
}

/* ---- settling on request --------------------------------------------------------------------- */

/* Ask every collection with layers to settle; or, if `again`, start the merges of those that do. */
static ftk_status
settle_request(const struct stepper *stepper, bool again)
{
    kiln_coll coll = 0;
    uint64_t bytes;
    ftk_status rc;

    while ((rc = layered_next(stepper->db, &coll, &bytes)) == FTK_OK && coll != 0) {
        struct tree *tree;
        kiln_txn *txn;

        rc = write_begin(stepper, coll, &txn, &tree);
        if (rc == FTK_OK && tree->layers != NULL)
            rc = again ? layers_plan(txn, tree) : layers_settle(txn, tree);
        FTK_TRY(write_end(txn, rc));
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
    FTK_TRY(read_begin(db, &txn));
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
    struct stepper stepper = {.db = db, .piece_bytes = PIECE_BYTES};
    uint64_t done = 0, total = 0, left;
    bool worked;
    ftk_status rc;

    atomic_fetch_add(&db->merger.settlers, 1);
    FTK_TRY(settle_request(&stepper, false));
    while ((rc = settle_left(db, &left)) == FTK_OK && left > 0) {
        if (left > total - done) /* at first, and when one merge must follow another */
            total = done + left;
        done = total - left;
        FTK_TRY(db_check_interrupted(db));
        if (progress != NULL && progress(context, done, total) != 0)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "settling was canceled"));
        FTK_TRY(step(&stepper, &worked));
        if (!worked)
            FTK_TRY(settle_request(&stepper, true));
    }
    if (rc == FTK_OK && progress != NULL)
        (void)progress(context, total, total);
out:
    atomic_store_explicit(&db->merger.thread_stamp, 0, memory_order_relaxed);
    atomic_fetch_sub(&db->merger.settlers, 1);
    layers_piece_free(stepper.piece);
    return rc;
}

kiln_status
kiln_settle(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
            void *context)
{
    ftk_status rc = db_check_caller(db);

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
    ftk_cond_init(&db->merger.changed);
    db->merger.wake = wake;
    layers_policy_init(db);
}

ftk_status
merger_recount(kiln_db *db)
{
    uint64_t layers = 0;
    kiln_txn *txn;
    ftk_status rc = txn_begin_published(db, &txn);

    if (rc == FTK_OK) {
        rc = layer_rows_count(txn, &layers);
        txn_abort(txn);
    }
    if (rc == FTK_OK)
        atomic_store(&db->merger.layers, (int64_t)layers);
    return rc;
}

void
merger_begin(kiln_db *db)
{
    struct db_merger *merger = &db->merger;
    const ftk_status rc = merger_recount(db);

    ftk_mutex_lock(&merger->mutex);
    merger->begun = db_merges_in_background(db);
    ftk_mutex_unlock(&merger->mutex);
    /* The thread finds out what could not be read here. */
    if (atomic_load(&merger->layers) > 0 || rc != FTK_OK)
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
    ftk_thread_join(&merger->thread);
}

void
merger_resume(kiln_db *db)
{
    struct db_merger *merger = &db->merger;
    bool was_running;

    ftk_mutex_lock(&merger->mutex);
    was_running = merger->running || merger->wanted;
    merger->running = false;
    atomic_store(&merger->ending, false);
    ftk_mutex_unlock(&merger->mutex);
    if (was_running)
        wake(db);
}

void
merger_release(kiln_db *db)
{
    ftk_cond_release(&db->merger.changed);
    ftk_mutex_release(&db->merger.mutex);
}
