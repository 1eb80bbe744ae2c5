/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/txn_move.c -- a guest's transaction moves to the view with the newest commit. */
#include "engine/db/compress_hooks.h"
#include "engine/db/trees.h"
#include "engine/db/txn_internal.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "engine/tree/layers/layers_usage.h"
#include "engine/txn/db_share.h"

ftk_status
txn_move(kiln_txn *txn, kiln_db *db)
{
    char label[KILN_LABEL_MAX + 1];
    kiln_db *before = txn->db;
    struct cache_slot *slot;
    ftk_status rc = cache_slot_take(db->cache, &slot);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(!txn->write || (txn_is_deferred(txn) && txn->early.catalog == NULL));
    FTK_ASSERT(txn->extension == NULL && txn->reader.lent.newest == 0);
    usage_flush(txn);
    sorted_txn_end(txn);
    layers_forget(txn);
    compress_hooks.txn_free(txn);
    for (size_t i = 0; i < txn->tree_capacity && txn->trees[i] != NULL; i++)
        txn->trees[i]->committed = 0;
    txn_clones_leave(txn);
    holder_begin(db, slot);
    holder_label_get(txn->slot, label);
    holder_label_set(slot, label);
    cache_slot_give(txn->slot);
    txn_object_detach(txn);
    txn->slot = txn->reader.lent.slot = slot;
    txn->db = db;
    txn->cache = db->cache;
    txn->fast = db->fast;
    txn->snapshot = (struct db_snapshot){0};
    atomic_fetch_add(&db->open_txns, 1);
    txn_gone(before);
    return FTK_OK;
}

ftk_status
txn_follow_guest(kiln_txn *txn)
{
    kiln_db *db;
    ftk_status rc = db_check_process(txn->db);

    if (rc == FTK_OK)
        rc = db_guest.enter(txn->db->handle, false, &db);
    if (rc != FTK_OK)
        return rc;
    if (db != txn->db)
        rc = txn_move(txn, db);
    db_guest.leave(db);
    return rc;
}
