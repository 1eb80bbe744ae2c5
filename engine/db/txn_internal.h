/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/txn_internal.h -- the steps that end a transaction, for txn.c and commit.c. */
#ifndef ENGINE_TXN_INTERNAL_H
#define ENGINE_TXN_INTERNAL_H

#include "engine/db/txn.h"

/* txn_objects.c.  errors: FTK_NOMEM. */
ftk_status txn_object_take(kiln_db *db, bool write, kiln_txn **txn_out);
void txn_object_give(kiln_txn *txn);
void txn_object_detach(kiln_txn *txn); /* it is about to move to another database */

/* A commit outlasts its object, and a guest's views need one count that they can watch. */
static inline bool
txn_counts_by_place(const kiln_txn *txn)
{
    return !txn->write && txn->place != NULL && txn->db->handle == txn->db;
}

void txn_reader_end(kiln_txn *txn);
void txn_idle(kiln_txn *txn);
void txn_end_common(kiln_txn *txn);
/* commit.c: db_sink_ops.confirm for a database without a sink. */
ftk_status txn_log_confirm(kiln_txn *txn, bool drops);
/* For txn_deferred.c: a writer without a snapshot; it gets one; it loses that and its changes. */
ftk_status txn_begin_blank_writer(kiln_db *db, kiln_txn **txn_out);
void txn_newest_take(kiln_txn *txn);
void txn_undo(kiln_txn *txn);
void txn_deferred_end(kiln_txn *txn);
/* txn_move.c: part of a renewal.  If the reader has moved, it has no snapshot. */
ftk_status txn_follow_guest(kiln_txn *txn);

/* txn_clone.c: the reader is about to end or to pin another snapshot, and has nothing lent.  From
 * here on its slot may not protect its snapshot. */
void txn_clones_leave_slow(kiln_txn *txn);
static inline void
txn_clones_leave(kiln_txn *txn)
{
    if (FTK_UNLIKELY(txn->reader.clones != NULL))
        txn_clones_leave_slow(txn);
}

/* The last that the call does with the database: from here on it may be closed. */
static inline void
txn_gone(kiln_db *db)
{
    const uint64_t before = db_use_end(db, &db->open_txns);

    FTK_ASSERT(before > 0);
}

/* The object may be another transaction's before this one has ended.  False: it is not timed. */
static inline bool
timing_take(kiln_txn *txn, struct txn_timing *timing_out)
{
    if (FTK_LIKELY(txn->timing.begin_ns == 0))
        return false;
    *timing_out = txn->timing;
    timing_out->id = txn_is_early(txn) ? 0 : txn->writer.birth;
    holder_label_get(txn->slot, timing_out->label);
    txn->timing.begin_ns = 0;
    return true;
}

#endif
