/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/confirm.h -- answers of a writer that need committed data.
 *
 * A writer's *base* is the snapshot that it began with.  The base is *confirmed* once it is
 * published.  Until then a sync, an owner or a quorum may still fail its commits.
 *
 * 1. Reads and successful changes do not wait for the base, so commits share a sync.
 * 2. An error that depends on data reaches the program only if it holds for a published snapshot.
 * 3. A commit and a rollback confirm the base after they have released the writer lock.
 * 4. An error confirms it under that lock.  So publishing must never need the lock.
 * 5. A failure to confirm never looks like an error that depends on data, or a commit in doubt.
 * 6. The base of a deposed leader is published, but out of date.  So on a program's replica, a
 *    quorum must also confirm the writer's term, once for each transaction.
 */
#ifndef ENGINE_CONFIRM_H
#define ENGINE_CONFIRM_H

#include "engine/txn/txn_state.h"

/* Wait for the base; with `drops`, after txn_drop.  Success keeps the thread's last error. */
ftk_status txn_base_confirm(kiln_txn *txn, bool drops);
/* kiln_txn_confirm.  Only a transaction with writer.confirms waits, and only in the outer call. */
ftk_status txn_confirm(kiln_txn *txn, ftk_status status);
/* The same for the error of a change of one key.  FTK_EXISTS and FTK_NOTFOUND do not wait if the
 * published snapshot gives the same answer. */
ftk_status txn_key_confirm(kiln_txn *txn, kiln_coll coll, kiln_slice key, ftk_status status);

/* txn_answer for a call that changes something. */
static inline ftk_status
txn_change_answer(kiln_txn *txn, ftk_status status)
{
    return FTK_LIKELY(status == FTK_OK) ? FTK_OK : txn_answer(txn, txn_confirm(txn, status));
}

#endif
