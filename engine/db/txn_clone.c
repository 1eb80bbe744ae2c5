/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/txn_clone.c -- readers that share one snapshot, and end in any order.
 *
 * A writer finds the pinned snapshots by reading the readers' slots one after the other.  So a pin
 * must not move from one slot to another:
 *
 *     writer:   reads slot A (empty)                                  reads slot B (empty)
 *     readers:                        clone pins in A; origin leaves B
 *
 * The *origin* is the reader that pinned the snapshot while it was the published one.  It and its
 * clones form a group.
 *
 * Invariants
 * 1. The origin's slot pins the snapshot until the last reader has left the group.  When the origin
 *    leaves, it gives that slot to the group and takes the group's spare one, so it cannot fail.
 * 2. An origin that began during a replay is itself a twin of the anchor (engine/recovery/early.h).
 *    Its group counts as an early transaction, which keeps the anchor.
 */
#include "engine/db/early_hooks.h"
#include "engine/db/txn_internal.h"
#include "ftk/mem.h"

struct clones {
    _Atomic uint64_t readers;
    struct cache_slot *origin_slot, *spare_slot;
    bool is_early;
};

static ftk_status
clones_create(kiln_txn *origin)
{
    kiln_db *db = origin->db;
    struct clones *clones = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&clones));
    FTK_TRY(cache_slot_take(db->cache, &clones->spare_slot));
    atomic_init(&clones->readers, 1);
    clones->origin_slot = origin->slot;
    clones->is_early = origin->early.counted;
    if (clones->is_early) {
        ftk_mutex_lock(&db->early.mutex);
        db->early.txns++;
        ftk_mutex_unlock(&db->early.mutex);
    }
    origin->reader.clones = clones;
    clones = NULL;
out:
    ftk_free(clones);
    return rc;
}

ftk_status
txn_clone(kiln_txn *reader, kiln_txn **clone_out)
{
    ftk_status rc;

    FTK_TRY(db_check_caller(reader->db));
    if (reader->write)
        FTK_TRY(FTK_FAIL(FTK_STATE, "only a read transaction can be cloned"));
    FTK_TRY(txn_catch_up(reader));
    if (reader->reader.clones == NULL)
        FTK_TRY(clones_create(reader));
    struct clones *clones = reader->reader.clones;

    FTK_ASSERT(atomic_load(&clones->origin_slot->snapshot) == reader->snapshot.id); /* 1 */
    FTK_TRY(txn_begin_twin(reader, clone_out));
    atomic_fetch_add(&clones->readers, 1);
    (*clone_out)->reader.clones = clones;
    (*clone_out)->reader.nowait = reader->reader.nowait;
    (*clone_out)->reader.is_current = reader->reader.is_current;
out:
    return rc;
}

void
txn_clones_leave_slow(kiln_txn *txn)
{
    struct clones *clones = txn->reader.clones;

    FTK_ASSERT(atomic_load(&clones->origin_slot->snapshot) == txn->snapshot.id); /* 1 */
    txn->reader.clones = NULL;
    if (txn->slot == clones->origin_slot) {
        char label[KILN_LABEL_MAX + 1];

        holder_label_get(txn->slot, label);
        txn->slot = txn->reader.lent.slot = clones->spare_slot;
        holder_begin(txn->db, txn->slot);
        holder_label_set(txn->slot, label);
    }
    if (atomic_fetch_sub(&clones->readers, 1) > 1)
        return;
    cache_slot_give(clones->origin_slot);
    if (clones->is_early)
        early_leave(txn->db);
    ftk_free(clones);
}
