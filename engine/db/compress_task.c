/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/compress_task.c -- the steps of the task that trains and converts.
 *
 * All progress is in the state rows, so a crash or a change of leader loses at most the last steps.
 */
#include "engine/db/compress_internal.h"
#include "engine/txn/db_sink.h"

enum {
    SLICE_VALUES = 256, /* between two looks at the clock: about as long as a slice */
    STEP_BYTES_MAX = 8 << 20,
    CLOSING_BYTES = 3 << 20, /* a close has four steps: enough for the first values of a load */
};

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
    do {
        FTK_TRY(state_next(txn, coll_inout, &tree, &state));
    } while (tree != NULL && !state_is_pending(&state, tree));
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
