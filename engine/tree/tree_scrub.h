/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_scrub.h -- removes the traces of deleted keys and values from the live pages of
 * a tree: engine/tree/README.md, "Scrubbing".
 */
#ifndef ENGINE_TREE_SCRUB_H
#define ENGINE_TREE_SCRUB_H

#include "engine/tree/tree_move.h"

/* The keys [low, high).  Size 0 is an open end. */
struct tree_scrub_range {
    struct tree_move_key low, high;
};

/*
 * By a reader: read the leaves of a range, and lower range->high to where a step should end.
 * *due_inout is set if a page has traces, and *leaves_inout grows by the leaves that were read.
 * errors: those of reading.
 */
ftk_status tree_scrub_find(kiln_txn *txn, const struct tree *tree, struct tree_scrub_range *range,
                           bool *due_inout, uint64_t *leaves_inout);
/* By a writer without a window: rewrite the pages of the range that have traces.  It logs nothing.
 * After an error the transaction must be aborted. */
ftk_status tree_scrub_apply(kiln_txn *txn, struct tree *tree, const struct tree_scrub_range *range);

#endif
