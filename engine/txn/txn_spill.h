/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/txn_spill.h -- advice on when a write transaction writes its own pages. */
#ifndef ENGINE_TXN_SPILL_H
#define ENGINE_TXN_SPILL_H

#include "ftk/status.h"
#include "kiln.h"

/*
 * Advise that a checkpoint will follow this transaction, and that the caller will wait for it.
 * While the transaction mostly appends, it then writes its pages every few MiB.  That overlaps with
 * the caller's other threads, and leaves little to the checkpoint.  The cache does not keep them.
 */
void txn_spill_early(kiln_txn *txn);

/*
 * Report that pages [first, first + count) are a finished part of a long value.  If the cache is
 * nearly full, they are the first to be evicted, and the transaction writes its pages whenever they
 * take a sixteenth of the cache.  So an upload displaces no more than that.
 *
 * errors: those of writing pages.
 */
ftk_status txn_spill_upload(kiln_txn *txn, uint64_t first, uint64_t count);

#endif
