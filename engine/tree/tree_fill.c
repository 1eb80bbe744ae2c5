/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_fill.c -- full leaves behind a walk.
 *
 * Keys that come in order, each between others that are there, leave a leaf for good.  If it was
 * split on the way it stays half empty, and with each such walk there are more of them.  So
 *   1. a full leaf gives what the walk has passed to the leaf behind it, if that has room, and is
 *      split only if not;
 *   2. a leaf that the walk leaves fills the one behind it, if that is rather empty.
 * Only the walk knows that no more comes there: puts here and there find no leaf filled for them.
 */
#include <string.h>

#include "engine/tree/tree.h"

/*
 * `larger walks DIR 1024 400000 20 1000` (tests/bench/larger): with no leaf filled 3.6 million puts
 * a second, and pages 0.61 full in the end; with these 2.8 million, and never below 0.81.
 */
enum {
    FREE_PART = 8,  /* a leaf with less than this part of its page to give is full */
    HALF_PART = 32, /* one with half a page in use, and this part more, is as a split has left it */
};

bool
tree_path_behind(const kiln_txn *txn, const struct tree_path *path, uint32_t back, uint64_t page,
                 struct tree_path *behind_out)
{
    uint32_t leaf = path->depth - 1;

    if (leaf == 0 || path->pos[leaf - 1] < back || page == 0)
        return false;
    uint32_t pos = path->pos[leaf - 1] - back;
    struct page_ref ref = node_child(cache_address(txn->fast, path->page[leaf - 1]), pos);
    if (page_ref_id(ref) != page || !tree_is_resident(txn, page) ||
        !tree_page_fits(cache_address(txn->fast, page), ref, 0))
        return false;
    *behind_out = *path;
    behind_out->pos[leaf - 1] = pos;
    behind_out->pos[leaf] = 0;
    behind_out->page[leaf] = page;
    behind_out->ref[leaf] = ref;
    return true;
}

/* Room is wanted beside the one that is there. */
bool
tree_separator_goes(struct node parent, uint32_t pos, const uint8_t *separator,
                    uint32_t separator_size)
{
    struct node_value value = {0};

    return tree_separator_fits(parent, pos - 1, pos + 1, separator, separator_size) &&
           node_prefix_matches(parent, separator, separator_size) &&
           node_used_bytes(parent) + node_cost(parent.page, separator_size, &value) <= parent.bytes;
}

void
tree_separator_change(kiln_txn *txn, const struct tree_path *path, const uint8_t *separator,
                      uint32_t separator_size)
{
    uint32_t leaf = path->depth - 1, pos = path->pos[leaf - 1];
    struct node parent = tree_node(txn, path->page[leaf - 1]);
    struct node_value value = {.child = path->ref[leaf]};
    bool ok;

    node_remove(parent, pos);
    ok = node_insert(parent, pos, separator, separator_size, &value, txn->writer.page_scratch);
    FTK_ASSERT(ok);
}

/*
 * Of the source, whose node is the leaf of the path, up to `most` entries of the front go to the
 * leaf behind it; the others stay, with the extra entry, if there is one.  If nothing stays the
 * leaf is taken out.  Both are mine.  The number of entries; 0: nothing happened.
 */
static uint32_t
shift(kiln_txn *txn, const struct tree_path *path, uint64_t behind,
      const struct node_source *source, uint32_t most)
{
    uint32_t above = path->depth - 2, count = node_source_count(source);
    struct node node = source->node, left = tree_node(txn, behind);
    struct node parent = tree_node(txn, path->page[above]);
    struct node rest = {txn->writer.page_scratch, node.bytes};
    uint8_t low[NODE_KEY_MAX], high[NODE_KEY_MAX], separator[NODE_KEY_MAX];
    uint32_t low_size, high_size, separator_size;
    uint32_t before = node_count(left.page);
    uint32_t moved = node_fill(left, node, most, txn->writer.page_scratch);

    if (moved == 0)
        return 0;
    if (moved == count) {
        node_remove(parent, path->pos[above]);
        txn_page_retire(txn, path->page[above + 1], 1, node_birth(node.page));
        return moved;
    }
    low_size = node_key(node, moved - 1, low);
    high_size = node_source_key(source, moved, high);
    separator_size = node_separator(low, low_size, high, high_size, separator);
    if (!tree_separator_goes(parent, path->pos[above], separator, separator_size) ||
        !node_build(source, moved, count, rest, node_birth(node.page), NODE_PREFIX_BEST)) {
        node_cut(left, before);
        return 0;
    }
    node_take(node, rest.page);
    tree_separator_change(txn, path, separator, separator_size);
    return moved;
}

bool
tree_fill_behind(kiln_txn *txn, struct tree *tree, const struct tree_path *path,
                 const struct node_source *source)
{
    struct tree_walk *walk = txn_walk(txn, tree);
    uint64_t page = path->page[path->depth - 1];
    uint32_t pos = source->extra_pos, free_bytes, moved;
    struct tree_path behind;
    struct node left;

    FTK_ASSERT(!source->replace);
    if (pos == 0 || tree_is_small_front(tree) ||
        (walk->leaf == page && pos < walk->pos + 1) || /* it goes down */
        !tree_path_behind(txn, path, 1, walk->leaf == page ? walk->behind[0] : walk->leaf, &behind))
        return false;
    left = tree_node(txn, behind.page[behind.depth - 1]);
    free_bytes = left.bytes - node_used_bytes(left);
    if (free_bytes < left.bytes / FREE_PART ||
        free_bytes < 2 * node_entry_bytes(source->node) / node_count(source->node.page))
        return false;
    tree_own_path(txn, tree, &behind);
    moved = shift(txn, path, behind.page[behind.depth - 1], source, pos);
    if (moved > 0)
        tree_walk_put(walk, page, pos - moved);
    return moved > 0;
}

void
tree_fill_left(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    struct tree_walk *walk = txn_walk(txn, tree);
    struct tree_path behind, before;
    struct node_source source = {.extra_pos = UINT32_MAX};
    struct node node;
    uint32_t leaf = path->depth - 1, count, moved;

    if (tree_is_small_front(tree) || !tree_path_behind(txn, path, 1, walk->leaf, &behind) ||
        !tree_path_behind(txn, path, 2, walk->behind[0], &before))
        return;
    node = tree_node(txn, before.page[leaf]);
    if (node_used_bytes(node) > node.bytes / 2 + node.bytes / HALF_PART)
        return;
    tree_own_path(txn, tree, &before);
    memcpy(behind.page, before.page, leaf * sizeof(*behind.page)); /* the same, but for the leaf */
    memcpy(behind.ref, before.ref, leaf * sizeof(*behind.ref));
    tree_own_path(txn, tree, &behind);
    memcpy(path->page, before.page, leaf * sizeof(*path->page));
    memcpy(path->ref, before.ref, leaf * sizeof(*path->ref));
    source.node = tree_node(txn, behind.page[leaf]);
    count = node_count(source.node.page);
    moved = shift(txn, &behind, before.page[leaf], &source, count);
    if (moved == count) {
        walk->leaf = before.page[leaf]; /* the walk was there last, as it were */
        path->pos[leaf - 1]--;
    }
}
