/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_task.c -- the steps of the task that trains and converts.
 *
 * All progress is in the state rows, so a crash or a change of leader loses at most the last steps.
 *
 * A step reads only the rows of the *candidates*: a range of collections that may have work.  It is
 * kept in memory, and begins as all collections.  A step narrows it while it holds the writer lock,
 * so it has seen the commit of each writer that has widened it.
 */
#include "engine/compress/compress_internal.h"
#include "engine/txn/db_sink.h"

enum {
    SLICE_VALUES = 256, /* between two looks at the clock: about as long as a slice */
    STEP_BYTES_MAX = 8 << 20,
    CLOSING_BYTES = 3 << 20, /* a close has four steps: enough for the first values of a load */
};

/* ---- the candidates -------------------------------------------------------------------------- */

struct candidates {
    kiln_coll first, last; /* 0: there are none */
};

static void
candidates_add(kiln_db *db, struct candidates added)
{
    struct db_compression *shared = &db->compression;

    FTK_ASSERT(added.first <= added.last);
    ftk_mutex_lock(&shared->mutex);
    if (added.first != 0 && (shared->work_first == 0 || added.first < shared->work_first))
        shared->work_first = added.first;
    if (added.last > shared->work_last)
        shared->work_last = added.last;
    ftk_mutex_unlock(&shared->mutex);
}

/* With `takes` the caller has to add those again that it does not find without work. */
static struct candidates
candidates_get(kiln_db *db, bool takes)
{
    struct db_compression *shared = &db->compression;
    struct candidates candidates = {1, UINT32_MAX};

    ftk_mutex_lock(&shared->mutex);
    if (shared->scanned)
        candidates = (struct candidates){shared->work_first, shared->work_last};
    if (takes) {
        shared->scanned = true;
        shared->work_first = shared->work_last = 0;
    }
    ftk_mutex_unlock(&shared->mutex);
    return candidates;
}

void
compress_tasks_rescan(kiln_db *db)
{
    candidates_add(db, (struct candidates){1, UINT32_MAX});
}

ftk_status
task_wake(kiln_txn *txn, kiln_coll coll)
{
    candidates_add(txn->db, (struct candidates){coll, coll});
    return compress_worker.tasks_wake(txn);
}

/* The first pending collection above *coll_inout and up to `last`; as state_next. */
static ftk_status
pending_next(kiln_txn *txn, kiln_coll last, kiln_coll *coll_inout, struct tree **tree_out,
             struct compress_state *state_out)
{
    ftk_status rc = FTK_OK;

    while (*coll_inout < last) {
        rc = state_next(txn, coll_inout, tree_out, state_out);
        if (rc != FTK_OK || *tree_out == NULL || state_is_pending(state_out, *tree_out))
            return rc;
    }
    *tree_out = NULL;
    return rc;
}

/* The caller may wait for the tasks that this counts, so each must run, whatever created it. */
ftk_status
extension_compress_tasks(kiln_txn *txn, uint64_t *count_out)
{
    struct compress_state state;
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    *count_out = 0;
    while ((rc = pending_next(txn, UINT32_MAX, &coll, &tree, &state)) == FTK_OK && tree != NULL) {
        candidates_add(txn->db, (struct candidates){coll, coll});
        ++*count_out;
    }
    return rc;
}

bool
extension_compress_is_busy(kiln_txn *txn)
{
    const struct candidates candidates = candidates_get(txn->db, false);
    kiln_coll coll = candidates.first > 0 ? candidates.first - 1 : 0;
    struct compress_state state;
    struct tree *tree;

    return pending_next(txn, candidates.last, &coll, &tree, &state) == FTK_OK && tree != NULL;
}

/* ---- the steps ------------------------------------------------------------------------------- */

/* Sample and train in a snapshot, without the writer lock. */
static ftk_status
train_step(kiln_db *db, struct extension_step *step, kiln_coll coll)
{
    struct training training = {0};
    kiln_txn *txn = NULL;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_begin_published(db, &txn));
    rc = txn_tree(txn, coll, &tree);
    if (rc == FTK_OK && tree_is_compressed(tree))
        rc = train_on_tree(txn, tree, &training);
    txn_abort(txn);
    txn = NULL;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (training.coll == 0) /* the next step looks again */
        goto out;
    FTK_TRY(compress_worker.step_write(step, false, &txn));
    FTK_TRY(train_install(txn, &training));
    rc = txn_commit(txn);
    txn = NULL;
out:
    if (txn != NULL)
        txn_abort(txn);
    ftk_buffer_release(&training.dictionary);
    return rc;
}

static ftk_status
convert_step(kiln_txn *txn, struct extension_step *step, struct tree *tree)
{
    const bool closing = compress_worker.step_is_closing(step);
    uint64_t bytes = 0;
    bool done = false;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !done && bytes < (closing ? CLOSING_BYTES : STEP_BYTES_MAX)) {
        const uint32_t count =
            closing ? PASS_VALUES : compress_worker.step_more(step, SLICE_VALUES);

        if (count == 0)
            break;
        rc = pass_advance(txn, tree, count, &bytes, &done);
    }
    return rc;
}

/* As pending_next, among the candidates.  Those that it passes cease to be candidates, unless the
 * search begins after a collection that was skipped. */
static ftk_status
candidate_next(kiln_txn *txn, kiln_coll *coll_inout, struct tree **tree_out,
               struct compress_state *state_out)
{
    struct candidates left = candidates_get(txn->db, true);
    const bool skips = *coll_inout != 0;
    ftk_status rc;

    if (*coll_inout < left.first)
        *coll_inout = left.first - 1;
    rc = pending_next(txn, left.last, coll_inout, tree_out, state_out);
    if (!skips && rc == FTK_OK && *tree_out == NULL)
        return FTK_OK;
    if (!skips && *coll_inout > left.first) {
        left.first = *coll_inout;
        left.last = left.last > left.first ? left.last : left.first;
    }
    candidates_add(txn->db, left);
    return rc;
}

/* Work on the first pending collection above *coll_inout, which becomes the last one examined. */
static ftk_status
pending_step(kiln_db *db, struct extension_step *step, kiln_coll *coll_inout, bool *found_out)
{
    struct compress_state state;
    kiln_txn *txn = NULL;
    struct tree *tree;
    bool trains;
    ftk_status rc;

    *found_out = false;
    FTK_TRY(compress_worker.step_write(step, false, &txn));
    FTK_TRY(candidate_next(txn, coll_inout, &tree, &state));
    if (tree == NULL)
        goto out;
    *found_out = true;
    if (db->sink != NULL && atomic_load(&db->sink->cramped))
        FTK_TRY(FTK_FAIL(FTK_NOSPACE, "cannot convert compressed values, because the disks are "
                                      "nearly full; delete data or add disk space"));
    trains = state_trains(&state, tree);
    if (!trains)
        FTK_TRY(convert_step(txn, step, tree));
    rc = txn_commit(txn); /* without changes, it waits until a snapshot has what it has seen */
    txn = NULL;
    if (rc == FTK_OK && trains)
        rc = train_step(db, step, *coll_inout);
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

ftk_status
compress_step(kiln_db *db, struct extension_step *step, kiln_coll *skipped_inout, bool *more_out)
{
    struct ftk_error first = {.status = FTK_OK};
    kiln_coll coll = *skipped_inout;
    bool found;
    ftk_status rc;

    *more_out = true;
    while ((rc = pending_step(db, step, &coll, &found)) == FTK_CORRUPT || rc == FTK_TOOBIG) {
        if (coll == *skipped_inout) /* the error is not that of a collection */
            break;
        if (first.status == FTK_OK)
            ftk_error_copy(&first, rc);
        *skipped_inout = coll;
    }
    if (rc == FTK_OK && found)
        return FTK_OK;
    *more_out = rc != FTK_OK || *skipped_inout != 0;
    *skipped_inout = 0;
    if (rc != FTK_OK || first.status == FTK_OK)
        return rc;
    ftk_error_set(&first);
    return first.status;
}
