/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_estimate.c -- how many keys lie in a range, without a look at all of them.
 *
 * A descent to each bound shows what lies beside it: in the two leaves it is counted, so a range
 * inside them is exact.  Between them lie whole subtrees, which are taken to be as full as those
 * that were seen.  The last page of each level may be nearly empty (a table that grows at its end),
 * so the fuller of the two counts.  The children of the root share all keys of the tree.
 *
 * Integers: what doubles sum up to may be more than the whole, and depends on how the caller's
 * thread rounds.
 */
#include "engine/tree/layers/layers.h"

/* A bound: in each page of its path the position, and how many there are. */
struct place {
    uint32_t depth;
    uint32_t pos[TREE_HEIGHT_MAX], count[TREE_HEIGHT_MAX];
};

/* key.data NULL: behind the last key, or with `first` before the first one. */
static ftk_status
place_find(kiln_txn *txn, const struct tree *tree, kiln_slice key, bool first, struct place *place)
{
    struct tree_path path;
    ftk_status rc = key.data != NULL ? tree_descend(txn, tree, key.data, key.size, 0, &path)
                                     : tree_descend_edge(txn, tree, !first, 0, &path);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(path.depth > 0);
    place->depth = path.depth;
    for (uint32_t d = 0; d < path.depth; d++) {
        place->pos[d] = path.pos[d];
        place->count[d] = node_count(cache_address(txn->fast, path.page[d]));
    }
    if (key.data == NULL && !first)
        place->pos[path.depth - 1] = place->count[path.depth - 1];
    txn_leave(txn);
    return FTK_OK;
}

/* Keys below one child of a page at each depth. */
static void
below_child(uint64_t all, const struct place *a, const struct place *b, uint64_t *below)
{
    uint64_t keys = 1, most = all / a->count[0];

    for (uint32_t d = a->depth; d-- > 0;) {
        below[d] = keys < most && d > 0 ? keys : most;
        keys = below[d] * (a->count[d] > b->count[d] ? a->count[d] : b->count[d]);
    }
}

/* From a to b: what is beside them in their leaves, and whole subtrees.  0 if b is not behind a. */
static uint64_t
between(const struct place *a, const struct place *b, const uint64_t *below)
{
    uint32_t leaf = a->depth - 1, d = 0;
    uint64_t keys;

    while (d < leaf && a->pos[d] == b->pos[d])
        d++;
    if (b->pos[d] <= a->pos[d])
        return 0;
    if (d == leaf)
        return b->pos[leaf] - a->pos[leaf];
    keys = (b->pos[d] - a->pos[d] - 1) * below[d];
    while (++d < leaf)
        keys += (a->count[d] - 1 - a->pos[d] + b->pos[d]) * below[d];
    return keys + a->count[leaf] - a->pos[leaf] + b->pos[leaf];
}

/* Every key is between them. */
static bool
are_the_ends(const struct place *a, const struct place *b)
{
    for (uint32_t d = 0; d < a->depth; d++)
        if (a->pos[d] != 0 || b->pos[d] + (d + 1 < a->depth) != b->count[d])
            return false;
    return true;
}

ftk_status
tree_range_estimate(kiln_txn *txn, const struct tree *tree, kiln_slice low, kiln_slice high,
                    uint64_t *count_out)
{
    uint64_t below[TREE_HEIGHT_MAX], all, count;
    struct place from, to;
    ftk_status rc;

    *count_out = 0;
    if (tree->layers != NULL)
        return layers_estimate(txn, tree, low, high, count_out);
    if (tree->height == 0 || tree->keys == 0)
        return FTK_OK;
    FTK_TRY(place_find(txn, tree, low, true, &from));
    FTK_TRY(place_find(txn, tree, high, false, &to));
    if (from.depth != to.depth || from.count[0] == 0)
        goto out; /* not the tree it says; kiln_check finds out */
    FTK_TRY(tree_count_about(txn, tree, &all));
    below_child(all, &from, &to, below);
    count = are_the_ends(&from, &to) ? all : between(&from, &to, below);
    *count_out = count < all ? count : all;
out:
    return rc;
}
