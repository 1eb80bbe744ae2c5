/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/compress_task.c -- the steps of the task that trains and converts.
 *
 * A step keeps nothing in memory for the next.  All progress is in the state rows, so a crash or a
 * change of leader loses at most the last steps.
 */
#include "engine/db/compress_internal.h"
#include "engine/txn/db_sink.h"

enum {
    SLICE_VALUES = 256, /* between two looks at the clock: about as long as a slice */
    STEP_BYTES_MAX = 8 << 20,
    CLOSING_BYTES = 3 << 20, /* a close has four steps: enough for the first values of a load */
};

struct due {
    struct tree *tree; /* NULL: there is no work */
    bool trains;
};

static ftk_status
due_note(void *context, struct tree *tree, const struct compress_state *state, bool *stop_out)
{
    struct due *due = context;

    *stop_out = state_is_pending(state, tree);
    if (*stop_out)
        *due = (struct due){tree, state_trains(state, tree)};
    return FTK_OK;
}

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

ftk_status
compress_step(kiln_db *db, struct extension_step *step, bool *more_out)
{
    struct due due = {0};
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    *more_out = true;
    FTK_TRY(compress_worker.step_write(step, false, &txn));
    FTK_TRY(states_each(txn, due_note, &due));
    *more_out = due.tree != NULL;
    if (due.tree == NULL)
        goto out;
    if (db->sink != NULL && atomic_load(&db->sink->cramped))
        FTK_TRY(FTK_FAIL(FTK_NOSPACE, "cannot convert compressed values, because the disks are "
                                      "nearly full; delete data or add disk space"));
    coll = due.tree->id;
    if (!due.trains)
        FTK_TRY(convert_step(txn, step, due.tree));
    rc = txn_commit(txn); /* without changes, it waits until a snapshot has what it has seen */
    txn = NULL;
    if (rc == FTK_OK && due.trains)
        rc = train_step(db, step, coll);
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}
