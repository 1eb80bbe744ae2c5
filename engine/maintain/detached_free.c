/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/detached_free.c -- see engine/maintain/detached_free.h. */
#include "engine/maintain/detached_free.h"

#include "engine/db/early_hooks.h"
#include "engine/db/txn.h"
#include "engine/maintain/merge_pool.h"
#include "engine/tree/detached.h"
#include "engine/tree/detached_testing.h"
#include "engine/tree/tree_count.h"
#include "engine/tree/tree_measure.h"
#include "ftk/clock.h"

enum {
    TURN_NS = 20 * 1000 * 1000, /* of the thread, before it merges again */
    OWED_WAIT_MS = 1000,        /* for the writer lock, after a commit */
};

struct freeing {
    kiln_db *db;
    bool background;
    uint32_t timeout_ms;     /* for the writer lock, unless it is in the background */
    uint64_t skipped, until; /* it frees the rows between these numbers */
    uint64_t abandoned;      /* the last row that gets a second try, without its owner */
    struct ftk_error damage; /* why the last row was skipped */
    struct detached row;
    struct tree_measure measure;
};

static ftk_status
write_begin(const struct freeing *freeing, kiln_txn **txn_out)
{
    kiln_db *db = freeing->db;
    ftk_status rc;

    *txn_out = NULL;
    FTK_TRY(db_check_failed(db));
    FTK_TRY(freeing->background ? db_writer_lock_background(db, &db->merger.ending)
                                : db_writer_lock(db, freeing->timeout_ms));
    FTK_TRY(txn_begin_unlogged_locked(db, txn_out));
    db->upkeep = true;
    rc = in_place_end(*txn_out);
out:
    return rc;
}

/* ---- a step ---------------------------------------------------------------------------------- */

/* Invariant 2.  The snapshots of other processes are not known, so any old mark counts. */
static bool
births_matter(kiln_db *db, const struct detached *row)
{
    struct space_stats space;

    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        const uint64_t id = atomic_load(&slot->snapshot);

        if (id != 0 && id < row->birth)
            return true;
    }
    space_stats(db->space, &space);
    return space.marks > 0;
}

/* The keys below this are measured. */
static kiln_slice
front_end(const struct tree_measure *measure)
{
    return (kiln_slice){measure->end_size > 0 ? measure->end : NULL, measure->end_size};
}

/* The cut also reads the leaves at both ends. */
static ftk_status
ends_read(kiln_txn *txn, const struct tree *tree, kiln_slice end)
{
    struct tree_path path;
    ftk_status rc;

    FTK_TRY(tree_descend_edge(txn, tree, false, CACHE_SCAN, &path));
    txn_leave(txn);
    FTK_TRY(end.data != NULL ? tree_descend(txn, tree, end.data, end.size, CACHE_SCAN, &path)
                             : tree_descend_edge(txn, tree, true, CACHE_SCAN, &path));
    txn_leave(txn);
out:
    return rc;
}

/* Several threads may report a snapshot without rows, in any order. */
static void
freed_note(kiln_db *db, uint64_t snapshot)
{
    uint64_t freed = atomic_load(&db->detached.freed);

    while (freed < snapshot && !atomic_compare_exchange_weak(&db->detached.freed, &freed, snapshot))
        continue;
}

/* *owner_out is NULL if the row has no owner, or that was dropped. */
static ftk_status
owner_find(kiln_txn *txn, const struct detached *row, struct tree **owner_out)
{
    struct tree *owner = NULL;
    ftk_status rc = FTK_OK;

    if (row->owner != 0)
        rc = txn_tree(txn, row->owner, &owner);
    *owner_out = rc == FTK_OK ? owner : NULL;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static bool
count_is_pending(const struct tree *owner)
{
    return owner != NULL && !tree_is_counted(owner);
}

/* errors: FTK_NOTFOUND (no row is left). */
static ftk_status
front_measure(struct freeing *freeing)
{
    const struct tree *tree = &freeing->row.tree;
    struct tree *owner;
    kiln_txn *txn = NULL;
    bool reads;
    ftk_status rc;

    freeing->row.number = 0;
    FTK_TRY(merge_read_begin(freeing->db, &txn));
    rc = detached_next(txn, freeing->skipped, &freeing->row);
    if (rc == FTK_NOTFOUND)
        freed_note(freeing->db, txn->snapshot.id);
    if (rc == FTK_OK && freeing->row.number >= freeing->until)
        rc = FTK_ANSWER(FTK_NOTFOUND, "the tree was detached later");
    FTK_TRY(rc);
    FTK_TRY(owner_find(txn, &freeing->row, &owner));
    reads = tree_may_have_large(tree) || count_is_pending(owner) ||
            births_matter(freeing->db, &freeing->row);
    tree_measure_begin(freeing->db, reads ? MEASURE_READ : MEASURE_UNREAD, &freeing->measure);
    FTK_TRY(tree_measure_add(txn, &freeing->measure, tree->root, tree->height - 1U, 0, UINT32_MAX));
    rc = ends_read(txn, tree, front_end(&freeing->measure));
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

/* If another thread has been faster, this cuts less or nothing.  Its commit then publishes what
 * that thread has done. */
static ftk_status
front_free(const struct freeing *freeing)
{
    struct detached row;
    struct tree *owner;
    kiln_txn *txn = NULL;
    uint64_t freed;
    ftk_status rc;

    FTK_TRY(write_begin(freeing, &txn));
    rc = detached_next(txn, freeing->row.number - 1, &row);
    if (rc != FTK_OK || row.number != freeing->row.number) {
        rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
        goto out;
    }
    FTK_TRY(owner_find(txn, &row, &owner));
    FTK_TRY(tree_free_below(txn, &row.tree, front_end(&freeing->measure),
                            freeing->measure.leaves == MEASURE_READ || count_is_pending(owner),
                            &freed));
    if (row.tree.root.bits == freeing->row.tree.root.bits) /* the next step would be the same */
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the keys of a detached tree are out of order"));
    FTK_TRY(detached_store(txn, &row));
    if (owner != NULL)
        rc = tree_count_settle(txn, owner, freed, row.tree.height == 0 ? row.estimate : 0);
out:
    return merge_write_end(txn, rc);
}

/* The count that a transaction has found becomes part of the collection's entry. */
static ftk_status
count_store(const struct freeing *freeing)
{
    struct db_count count;
    struct tree *tree;
    kiln_txn *txn = NULL;
    ftk_status rc;

    if (!tree_count_take(freeing->db, &count))
        return FTK_OK;
    FTK_TRY(write_begin(freeing, &txn));
    FTK_TRY(txn_tree(txn, count.coll, &tree));
    tree_count_apply(txn, tree, &count);
out:
    return merge_write_end(txn, rc);
}

/* A row whose leaves cannot be counted may still be freed without a read.
 * errors: FTK_NOTFOUND (it has no owner). */
static ftk_status
count_abandon(const struct freeing *freeing)
{
    struct tree *owner;
    kiln_txn *txn = NULL;
    ftk_status rc;

    if (freeing->row.owner == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "the detached tree has no owner");
    FTK_TRY(write_begin(freeing, &txn));
    FTK_TRY(txn_tree(txn, freeing->row.owner, &owner));
    rc = tree_count_abandon(txn, owner);
out:
    return merge_write_end(txn, rc);
}

/* errors: FTK_NOTFOUND (nothing is left). */
static ftk_status
step(struct freeing *freeing)
{
    ftk_status rc;

    FTK_TRY(count_store(freeing));
    rc = front_measure(freeing);
    if (rc == FTK_OK)
        rc = front_free(freeing);
    if ((rc != FTK_CORRUPT && rc != FTK_IO) || freeing->row.number == 0)
        goto out;
    freeing->damage = *ftk_error_last();
    if (freeing->row.number != freeing->abandoned && count_abandon(freeing) == FTK_OK)
        freeing->abandoned = freeing->row.number;
    else
        freeing->skipped = freeing->row.number;
    rc = FTK_OK;
out:
    return rc;
}

/* ---- who takes steps ------------------------------------------------------------------------- */

/* The file could not take as much again as it has, so a writer may need the pages at once. */
static bool
space_is_short(kiln_db *db)
{
    uint64_t free_bytes, total_bytes;
    struct space_stats space;

    if (atomic_load(&db->detached.refused))
        return true;
    space_stats(db->space, &space);
    return ftk_dir_space(db->dir, &free_bytes, &total_bytes) == FTK_OK &&
           free_bytes < space.pages_live * db->page_bytes;
}

/* Errors are left to the thread. */
static void
steps_take(kiln_db *db)
{
    struct freeing freeing = {.db = db, .timeout_ms = OWED_WAIT_MS, .until = db_births(db)};

    while (step(&freeing) == FTK_OK && detached_test_budget == 0)
        continue;
}

void
detached_free_begin(kiln_db *db)
{
    struct detached row;
    kiln_txn *txn = NULL;

    if (db->read_only || !atomic_load(&db->detached.used))
        return;
    if (txn_begin_published(db, &txn) != FTK_OK)
        return;
    if (detached_next(txn, 0, &row) != FTK_NOTFOUND) /* the thread reports an error */
        atomic_store(&db->detached.newest, txn->snapshot.id);
    txn_abort(txn);
    if (db->log == NULL || !early_is_done(db)) /* a commit would wait for a node, or the replay */
        return;
    if (detached_is_due(db) && space_is_short(db))
        steps_take(db);
}

ftk_status
detached_free_some(kiln_db *db, uint64_t *skipped_inout, bool *worked_inout)
{
    if (!detached_is_due(db))
        return FTK_OK;
    const uint64_t deadline_ns = ftk_clock_ns() + TURN_NS;
    struct freeing freeing = {
        .db = db, .background = true, .skipped = *skipped_inout, .until = UINT64_MAX};
    ftk_status rc;

    while ((rc = step(&freeing)) == FTK_OK) {
        *worked_inout = true;
        if (freeing.skipped != *skipped_inout)
            ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: cannot free deleted data: %s", db->path,
                    freeing.damage.text);
        *skipped_inout = freeing.skipped;
        if (ftk_clock_ns() >= deadline_ns)
            break;
    }
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static bool
thread_runs(kiln_db *db)
{
    bool runs;

    ftk_mutex_lock(&db->merger.mutex);
    runs = db->merger.running;
    ftk_mutex_unlock(&db->merger.mutex);
    return runs;
}

void
detached_free_owed(kiln_db *db)
{
    if (!atomic_exchange(&db->detached.owed, false) || db->read_only)
        return;
    if (!thread_runs(db) || space_is_short(db))
        steps_take(db);
}

ftk_status
detached_free_all(kiln_db *db, int (*progress)(void *context, uint64_t done, uint64_t total),
                  void *context)
{
    struct freeing freeing = {
        .db = db, .timeout_ms = db->options.txn_timeout_ms, .until = db_births(db)};
    ftk_status rc;

    if (!atomic_load(&db->detached.used))
        return FTK_OK;
    while ((rc = step(&freeing)) == FTK_OK) {
        FTK_TRY(db_check_interrupted(db));
        if (progress != NULL && progress(context, 0, 1) != 0)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "freeing the deleted data was canceled"));
    }
    if (rc == FTK_NOTFOUND && freeing.skipped != 0)
        rc = FTK_FAIL(freeing.damage.status, "cannot free deleted data: %.200s",
                      freeing.damage.text);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
