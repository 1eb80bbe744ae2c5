/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/confirm.c -- see engine/db/confirm.h. */
#include "engine/db/confirm.h"

#include "engine/db/txn_internal.h"
#include "engine/txn/db_sink.h"

/* FTK_INVALID may come from the schema, and FTK_TOOBIG from a counter. */
static bool
status_depends_on_data(ftk_status status)
{
    return status == FTK_EXISTS || status == FTK_NOTFOUND || status == FTK_CONFLICT ||
           status == FTK_CONSTRAINT || status == FTK_INVALID || status == FTK_TOOBIG;
}

/* A writer that began during a replay reads durable data. */
static bool
base_may_fail(kiln_txn *txn)
{
    if (txn_is_early(txn))
        return txn_is_deferred(txn);
    if (txn->write && txn->writer.needs_quorum)
        return true;
    return txn->write && txn->writer.logs && db_published_id(txn->db) < txn->snapshot.id;
}

ftk_status
txn_base_confirm(kiln_txn *txn, bool drops)
{
    if (!base_may_fail(txn)) {
        if (drops)
            txn_drop(txn);
        return FTK_OK;
    }
    FTK_ASSERT(!txn_holds_window(txn)); /* a window opens only on a published snapshot */
    struct ftk_error error = *ftk_error_last();
    const struct db_sink *sink = txn->db->sink;
    const ftk_status rc = (sink != NULL ? sink->ops->confirm : txn_log_confirm)(txn, drops);

    if (rc == FTK_OK) {
        ftk_error_set(&error);
        return rc;
    }
    error = *ftk_error_last();
    const bool misleads = status_depends_on_data(rc) || rc == FTK_IN_DOUBT; /* rule 5 */

    return FTK_FAIL_OS(misleads ? FTK_TIMEOUT : rc, error.os_errno,
                       "the transaction has read a commit that is not confirmed; repeat it: "
                       "%.180s",
                       error.text);
}

/* An early writer's change has failed before it has read anything. */
static bool
must_confirm(kiln_txn *txn)
{
    return txn->writer.confirms && !txn->inside && !txn_is_early(txn) && base_may_fail(txn) &&
           db_check_process(txn->db) == FTK_OK;
}

ftk_status
txn_confirm(kiln_txn *txn, ftk_status status)
{
    if (!must_confirm(txn) || (status != FTK_OK && !status_depends_on_data(status)))
        return status;
    const ftk_status rc = txn_base_confirm(txn, false);

    txn->writer.doubts = rc != FTK_OK;
    return rc != FTK_OK ? rc : status;
}

ftk_status
txn_key_confirm(kiln_txn *txn, kiln_coll coll, kiln_slice key, ftk_status status)
{
    if (!must_confirm(txn) || (status != FTK_EXISTS && status != FTK_NOTFOUND))
        return txn_confirm(txn, status);
    const struct ftk_error error = *ftk_error_last();
    struct tree_look look = {0};
    struct tree *tree;
    kiln_txn *reader;
    bool agrees = false;

    if (txn_begin_published(txn->db, &reader) == FTK_OK) {
        agrees = txn_tree(reader, coll, &tree) == FTK_OK &&
                 tree_look(reader, tree, key, &look) == (status == FTK_EXISTS ? FTK_OK : status);
        txn_abort(reader);
    }
    ftk_error_set(&error);
    return agrees ? status : txn_confirm(txn, status);
}
