/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_weave.c -- many keys of a sorted batch go into one leaf together.
 *
 * Where they have room they are put in with one pass (node_weave).  Where they have none, and the
 * batch is on a walk (engine/tree/tree_fill.c), what the walk has passed, old entries and new ones,
 *   1. goes to the leaf behind, if that has room;
 *   2. or else, if it is a page full, gets a page of its own there.
 * So the leaf has room for the others, no page is split only to be filled again, and those behind
 * the walk are full.  In any other case as many as have room are put in, and the next one splits
 * the leaf.
 *
 * A few are put into a leaf in place, as those that come one by one (engine/txn/window.h).  The
 * rest works on copies that are the transaction's.  A leaf that was changed in place before is
 * copied with its changes and retired, as by a put that finds it full: the window still has it, and
 * takes them back there for whoever sees the snapshot before; in the tree it finds another leaf by
 * then, and copies nothing (in_place_copy).
 */
#include <string.h>

#include "engine/tree/tree.h"

enum {
    LEAF_MIN = 8,   /* of so many entries each has room in an empty page, whatever its prefix */
    FREE_PART = 8,  /* a leaf with less than this part of its page to give is full */
    LACK_PART = 4,  /* a new page lacks no more than about this part of what it holds */
    SHORT_PART = 64 /* a separator is short when it exceeds the prefix by this part of a page */
};

/* The key between the elements in front of `at` and the others; its size. */
static uint32_t
separator_at(const struct node_woven *woven, uint32_t at, uint8_t *separator)
{
    uint8_t low[NODE_KEY_MAX], high[NODE_KEY_MAX];
    uint32_t low_size = node_woven_key(woven, at - 1, low);
    uint32_t high_size = node_woven_key(woven, at, high);

    return node_separator(low, low_size, high, high_size, separator);
}

/* The elements in front of `moved` are in another page now: the leaf keeps the others, and of those
 * that are to be put in as many as have room. */
static void
leaf_keep(kiln_txn *txn, struct node_woven *woven, uint32_t moved)
{
    struct node rest = {txn->writer.page_scratch, woven->node.bytes};

    woven->count = node_weave_fits(woven, moved);
    node_woven_rest(woven, moved, rest);
    node_take(woven->node, rest.page);
}

/* Some of the first `most` elements go to the leaf behind.  Their number; 0: nothing happened. */
static uint32_t
fill_behind(kiln_txn *txn, const struct tree_path *path, uint64_t behind, struct node_woven *woven,
            uint32_t most)
{
    uint32_t above = path->depth - 2;
    struct node left = tree_node(txn, behind), parent = tree_node(txn, path->page[above]);
    uint32_t before = node_count(left.page);
    uint32_t moved = node_fill(left, woven, most, txn->writer.page_scratch);
    uint8_t separator[NODE_KEY_MAX];
    uint32_t separator_size;

    if (moved == 0)
        return 0;
    separator_size = separator_at(woven, moved, separator);
    if (!tree_separator_goes(parent, path->pos[above], separator, separator_size)) {
        node_cut(left, before);
        return 0;
    }
    leaf_keep(txn, woven, moved);
    tree_separator_change(txn, path, separator, separator_size);
    return moved;
}

/* Where a page of `moved` elements ends: there, or shortly before, so that the parent gets a short
 * key. */
static uint32_t
end_short(const struct node_woven *woven, uint32_t moved)
{
    uint32_t enough = node_prefix_bytes(woven->node.page) + woven->node.bytes / SHORT_PART;
    uint32_t best = moved, best_size = UINT32_MAX;
    uint8_t separator[NODE_KEY_MAX];

    for (uint32_t at = moved; at > moved - moved / LACK_PART && best_size > enough; at--) {
        uint32_t size = separator_at(woven, at, separator);
        if (size < best_size) {
            best = at;
            best_size = size;
        }
    }
    return best;
}

/* Some of the first `most` elements get a page of their own.  Their number. */
static uint32_t
page_behind(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct node_woven *woven,
            uint32_t most, uint64_t *page_out)
{
    uint32_t leaf = path->depth - 1, moved, separator_size;
    const uint8_t *like = woven->node.page;
    uint64_t page = txn_page_new(txn, txn_lane(tree, 0));
    struct node left = tree_node(txn, page);
    uint8_t separator[NODE_KEY_MAX];

    node_init(left, PAGE_LEAF, like[PAGE_FLAGS], 0, like[PAGE_HEAD_BYTES], txn->writer.birth, NULL,
              0);
    moved = end_short(woven, node_fill(left, woven, most, txn->writer.page_scratch));
    FTK_ASSERT(moved > 0); /* LEAF_MIN */
    node_cut(left, moved);
    txn_page_born(txn, page);
    separator_size = separator_at(woven, moved, separator);
    leaf_keep(txn, woven, moved);
    node_set_child(tree_node(txn, path->page[leaf - 1]), path->pos[leaf - 1], tree_ref(txn, page));
    tree_parents_insert(txn, tree, path, leaf, separator, separator_size, path->ref[leaf]);
    *page_out = page;
    return moved;
}

/* So many bytes, or nearly, the elements up to the last new one take. */
static uint32_t
passed_bytes(const struct node_woven *woven)
{
    const uint8_t *page = woven->node.page;
    const struct node_new *last = &woven->puts[woven->count - 1];
    uint32_t prefix = node_prefix_bytes(page);

    return last->pos * node_entry_bytes(woven->node) / node_count(page) +
           woven->count * node_cost(page, last->key_size - prefix, &last->value);
}

/* The leaf has no room for all: what the walk has passed leaves it, and then as many are in as have
 * room, which may be none.  False: it is no walk, or neither the leaf behind nor a new page is for
 * that; none is put in. */
static bool
leave_behind(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct node_woven *woven)
{
    struct tree_walk *walk = txn_walk(txn, tree);
    uint32_t leaf = path->depth - 1, total = node_count(woven->node.page) + woven->count;
    uint32_t most = woven->puts[woven->count - 1].pos + woven->count, moved, last;
    struct tree_path behind;
    struct node left;
    uint64_t page;
    bool room;

    if ((walk->leaf == path->page[leaf] && woven->puts[0].pos < walk->pos + 1) || /* it goes down */
        node_count(woven->node.page) < LEAF_MIN ||
        !tree_path_behind(txn, path, 1,
                          walk->leaf == path->page[leaf] ? walk->behind[0] : walk->leaf, &behind))
        return false;
    left = tree_node(txn, behind.page[leaf]);
    room =
        node_count(left.page) > 0 && left.bytes - node_used_bytes(left) >= left.bytes / FREE_PART;
    if (!room && passed_bytes(woven) < left.bytes - left.bytes / LACK_PART)
        return false;
    tree_own_path(txn, tree, path);
    woven->node = tree_node(txn, path->page[leaf]);
    if (most == total)
        most--; /* the leaf keeps one */
    if (room) { /* its path is the same, but for the leaf */
        memcpy(behind.page, path->page, leaf * sizeof(*path->page));
        memcpy(behind.ref, path->ref, leaf * sizeof(*path->ref));
        tree_own_path(txn, tree, &behind);
        page = behind.page[leaf];
        moved = fill_behind(txn, path, page, woven, most);
    } else {
        moved = page_behind(txn, tree, path, woven, most, &page);
    }
    if (moved == 0)
        return false;
    if (walk->leaf == path->page[leaf]) { /* as if it had come there only now */
        walk->leaf = walk->behind[0];
        walk->behind[0] = walk->behind[1];
    }
    tree_walk_put(walk, page, moved - 1);
    last = woven->count > 0 ? woven->puts[woven->count - 1].pos + woven->count - 1 : 0;
    tree_walk_put(walk, path->page[leaf], last < moved ? WALK_POS_FRONT : last - moved);
    return true;
}

uint32_t
tree_weave(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct node_new *puts,
           uint32_t count, bool *path_valid_out)
{
    uint32_t leaf = path->depth - 1, fit;
    struct node_woven woven = {.node = tree_node(txn, path->page[leaf]), .puts = puts};

    FTK_DEBUG_ASSERT(tree_path_check(txn, tree, path));
    *path_valid_out = true;
    woven.count = node_places(woven.node, puts, count);
    if (woven.count < TREE_WEAVE_MIN || tree->height == TREE_HEIGHT_MAX)
        return 0;
    fit = node_weave_fits(&woven, 0);
    if (fit < woven.count) /* whatever becomes of it, all its entries move */
        node_prefetch_heap(woven.node);
    if (fit < woven.count && leave_behind(txn, tree, path, &woven)) {
        *path_valid_out = false;
        tree->keys += woven.count;
        return woven.count;
    }
    if (fit < TREE_WEAVE_MIN)
        return 0;
    woven.count = fit;
    if (!in_place_weave(txn, tree, path, &woven)) {
        tree_own_path(txn, tree, path);
        woven.node = tree_node(txn, path->page[leaf]);
        node_weave(&woven, txn->writer.page_scratch);
    }
    path->pos[leaf] = puts[fit - 1].pos + fit - 1;
    tree_walk_put(txn_walk(txn, tree), path->page[leaf], path->pos[leaf]);
    tree->keys += fit;
    return fit;
}
