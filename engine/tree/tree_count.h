/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_count.h -- the number of keys in a tree, which is not always known.
 *
 * Only leaves have counts.  So a tree that has lost a range without a read of its leaves is
 * *uncounted* (CATALOG_UNCOUNTED).  There are two cases.
 *
 * The count is *pending* while rows of detached trees name the collection as their owner.  `keys`
 * then includes the keys of those trees.  The steps that free them (maintain/detached_free.h)
 * subtract what they find, and the last one leaves the collection counted.  Meanwhile a transaction
 * that needs the count reads the detached leaves or the remaining ones, whichever are fewer.
 *
 * Otherwise `keys` is an estimate.  That concerns the trees of layers, a collection that has taken
 * one over, and one whose rows are damaged.  The first count then reads the remaining leaves.
 *
 * In both cases the transaction *offers* its result, and the next step stores it.  A guest's view
 * takes no steps, so transactions also use the last offer directly.
 *
 * Invariants
 * 1. `keys` is 0 exactly if the tree is empty, and an empty tree is counted.
 * 2. Puts and deletes change `keys` as they change the count.  So its error stays the same, and an
 *    offer holds for all snapshots from db_detached.estimated on, if its own is among them.
 * 3. The rows of a counted collection mean nothing.  They lose their owner before it becomes
 *    uncounted again, and before it gets layers.
 */
#ifndef ENGINE_TREE_COUNT_H
#define ENGINE_TREE_COUNT_H

#include "engine/txn/txn_state.h"

static inline bool
tree_is_counted(const struct tree *tree)
{
    return (tree->flags & CATALOG_UNCOUNTED) == 0;
}

static inline void
tree_count_set(struct tree *tree, uint64_t count)
{
    tree->keys = count;
    tree->flags &= (uint8_t)~CATALOG_UNCOUNTED;
}

/* A writer has removed about so many keys. */
void tree_count_lose_about(kiln_txn *txn, struct tree *tree, uint64_t count);

/* A writer has removed exactly so many keys. */
static inline void
tree_count_lose(kiln_txn *txn, struct tree *tree, uint64_t count)
{
    if (FTK_LIKELY(tree_is_counted(tree)) || (tree->height > 0 && count < tree->keys))
        tree->keys -= count;
    else
        tree_count_lose_about(txn, tree, count);
}

/* A writer has given the collection rows with about so many keys.  Inside the scope that has added
 * them.  errors: those of reading and of a put. */
ftk_status tree_count_defer(kiln_txn *txn, const struct tree *tree, uint64_t estimate);
/* A step has freed so many keys from a row of this collection, and stored the row.  `carried` is
 * the row's estimate, if it is gone.  errors: those of reading and of a put. */
ftk_status tree_count_settle(kiln_txn *txn, struct tree *tree, uint64_t freed, uint64_t carried);
/* The collection's rows lose their owner, and a pending count becomes an estimate.
 * errors: those of detached_disown. */
ftk_status tree_count_abandon(kiln_txn *txn, struct tree *tree);
/* The exact count of an uncounted collection, from its rows.  errors: FTK_NOTFOUND (it has none),
 * and those of reading. */
ftk_status tree_count_pending(kiln_txn *txn, const struct tree *tree, uint64_t *count_out);
/* The keys of a tree without layers, estimated if it is uncounted.  errors: those of reading. */
ftk_status tree_count_about(kiln_txn *txn, const struct tree *tree, uint64_t *count_out);

/* The keys in [low, high), exactly; NULL data: an open end. */
ftk_status tree_range_count(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                            uint64_t *count_out);
/* A writer counts an uncounted tree, if it has few leaves and they can be read. */
void tree_count_if_small(kiln_txn *txn, struct tree *tree);
/* Count an uncounted collection without layers, and offer the result.  errors: those of reading. */
ftk_status tree_count_all(kiln_txn *txn, const struct tree *tree, uint64_t *count_out);
/* Take the last offer.  False: there is none. */
bool tree_count_take(kiln_db *db, struct db_count *count_out);
/* A writer corrects the offer's collection, if the offer still holds. */
void tree_count_apply(const kiln_txn *txn, struct tree *tree, const struct db_count *count);

#endif
