/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/batch_read.c -- the leaves of a large batch are read before it is applied.
 *
 * A replay puts hundreds of thousands of sorted keys at a time.  In their order the leaves lie
 * anywhere in the file; all of them together are read in its order, with neighbours as one I/O.
 */
#include <stdlib.h>

#include "engine/tree/tree.h"
#include "ftk/mem.h"

enum { CACHE_PART = 4 }; /* of more leaves the first would be gone again */
enum { PROBES = 256 };

static ftk_status
read_sorted(kiln_txn *txn, const struct tree *tree, uint64_t *ids, size_t count)
{
    if (count > 1)
        qsort(ids, count, sizeof(*ids), ftk_u64_order);
    return txn_fetch_many(txn, ids, count, tree_pages_needed(tree));
}

/* Find the pages that the keys will miss; their number. */
static size_t
find_absent(kiln_txn *txn, const struct tree *tree, const struct tree_batch *batch, uint64_t *ids)
{
    size_t found = 0;

    for (size_t at = 0, n; at < batch->count; at += n) {
        size_t left = batch->count - at, absent;
        n = left < TREE_AHEAD_MAX ? left : TREE_AHEAD_MAX;
        for (size_t i = at; i < at + n; i++) /* in this order they lie anywhere */
            FTK_PREFETCH(batch->keys[batch->order[i].index].data);
        txn_enter(txn);
        absent = tree_ahead(txn, tree, batch->keys, batch->order + at, n, batch->ahead);
        txn_leave(txn);
        FTK_ASSERT(absent <= n); /* one for each key at most */
        memcpy(ids + found, batch->ahead->absent, absent * sizeof(*ids));
        found += absent;
    }
    return found;
}

/* Of some keys from all over the batch one will miss.  Rare misses are met by the puts. */
static bool
misses_show(kiln_txn *txn, const struct tree *tree, const struct tree_batch *batch)
{
    struct batch_item probes[PROBES];
    size_t absent;

    for (size_t i = 0; i < PROBES; i++)
        probes[i] = batch->order[i * (batch->count / PROBES)];
    txn_enter(txn);
    absent = tree_ahead(txn, tree, batch->keys, probes, PROBES, batch->ahead);
    txn_leave(txn);
    return absent > 0;
}

size_t
tree_read_leaves_most(const kiln_txn *txn)
{
    return (size_t)(cache_limit() / txn->db->page_bytes / CACHE_PART);
}

ftk_status
tree_read_leaves(kiln_txn *txn, const struct tree *tree, const struct tree_batch *batch)
{
    uint64_t *ids = NULL;
    size_t found = 1;
    ftk_status rc = FTK_OK;

    if (tree->height < 2 || batch->count < TREE_AHEAD_MAX)
        return FTK_OK;
    batch->ahead->change = false;
    if (!misses_show(txn, tree, batch))
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&ids, batch->count));
    /* Once for each level that may be missing. */
    for (uint32_t level = 0; level < tree->height && found > 0; level++) {
        found = find_absent(txn, tree, batch, ids);
        txn_walk(txn, tree)->read += (uint32_t)found;
        FTK_TRY(read_sorted(txn, tree, ids, found));
    }
out:
    ftk_free(ids);
    return rc;
}
