/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/txn_spill.h -- advice on when a write transaction writes its own pages. */
#ifndef ENGINE_TXN_SPILL_H
#define ENGINE_TXN_SPILL_H

#include "kiln.h"

/*
 * Advise that a checkpoint will follow this transaction, and that the caller will wait for it.
 * While the transaction mostly appends, it then writes its pages every few MiB.  That overlaps with
 * the caller's other threads, and leaves little to the checkpoint.  The cache does not keep them.
 */
void txn_spill_early(kiln_txn *txn);

#endif
