/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_weave.c -- many keys of a sorted batch go into their leaves together.
 *
 * Where a leaf has room they are put in with one pass (tree_weave), a few of them in place, as
 * those that come one by one (engine/txn/window.h).
 *
 * Where leaves have none, and the batch is on a walk (engine/tree/tree_fill.c), they are repacked
 * (tree_repack): neighbours under one parent, with those that the walk has left half empty behind
 * it, are replaced by new pages.  No page is copied first, or split only to be filled again.
 * Keys that are too few to pay for that go one by one.
 *   1. Everything is planned before anything changes: the pages, and their separators in the
 *      parent.
 *      So a repack happens as a whole or not at all, and damage is left to the puts that report it.
 *   2. What the walk has passed fills its pages.  What lies beyond the last new key begins a page
 *      of its own, unless all of it has room: so there is room where the walk goes on.
 *   3. Only the last separator may split the parent, so the path holds for all the others.
 *   4. A leaf that was changed in place is read with its changes and retired, as by a put that
 *      finds it full: the window still has it, and takes them back there for whoever sees the
 *      snapshot before; in the tree it finds another leaf by then, and copies nothing
 *      (in_place_copy).
 */
#include <string.h>

#include "engine/page/node_pack.h"
#include "engine/tree/tree.h"

enum {
    FREE_PART = 8, /* a leaf with less than this part of its page to give is full */
    BEHIND_MAX = 3,
    /* Few keys cost less one by one.  Enough are this part of the entries of their leaf, or, for
     * several leaves, one for so many bytes of a page. */
    PUTS_PART = 8,
    PUT_BYTES = 256,
    DENSE_PERCENT = 250, /* of the new keys: the most entries that a dense batch spans */
    LEAVES_MAX = BEHIND_MAX + TREE_REPACK_LEAVES,
    PARTS_MAX = 3 * LEAVES_MAX,
};

uint32_t
tree_weave(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct node_new *puts,
           uint32_t count)
{
    uint32_t leaf = path->depth - 1;
    struct node_woven woven = {.node = tree_node(txn, path->page[leaf]), .puts = puts};

    FTK_DEBUG_ASSERT(tree_path_check(txn, tree, path));
    woven.count = node_places(woven.node, puts, count);
    if (woven.count < TREE_WEAVE_MIN || tree->height == TREE_HEIGHT_MAX)
        return 0;
    tree_walk_enter(txn, tree, path);
    if (!in_place_weave(txn, tree, path, &woven)) {
        tree_own_path(txn, tree, path);
        woven.node = tree_node(txn, path->page[leaf]);
        node_weave(&woven, txn->writer.page_scratch);
    }
    path->pos[leaf] = puts[woven.count - 1].pos + woven.count - 1;
    tree_walk_put(txn_walk(txn, tree), path->page[leaf], path->pos[leaf]);
    tree->keys += woven.count;
    return woven.count;
}

/* ---- which leaves ---------------------------------------------------------------------------- */

/* Pages that are made or retired when so many leaves become so many parts: those, and above them a
 * copy, its original and a split on each level. */
static uint32_t
pages_needed(const struct tree *tree, uint32_t leaves, uint32_t parts)
{
    return leaves + parts + 3u * tree->height;
}

/* The leaf at that position of the path's parent; 0: there is none, or it is absent or damaged. */
static uint64_t
sibling(const kiln_txn *txn, const struct tree_path *path, uint32_t pos)
{
    const uint8_t *parent = cache_address(txn->fast, path->page[path->depth - 2]);
    struct page_ref ref;

    if (pos >= node_count(parent))
        return 0;
    ref = node_child(parent, pos);
    if (!tree_is_resident(txn, page_ref_id(ref)) ||
        !tree_page_fits(cache_address(txn->fast, page_ref_id(ref)), ref, 0))
        return 0;
    return page_ref_id(ref);
}

static bool
is_crowded(struct node leaf, const struct node_new *puts, uint32_t count)
{
    const struct node_new *put = &puts[count / 2];
    uint32_t prefix = node_prefix_bytes(leaf.page);
    uint32_t suffix = put->key_size > prefix ? put->key_size - prefix : 0;

    return node_used_bytes(leaf) + count * node_cost(leaf.page, suffix, &put->value) > leaf.bytes;
}

bool
tree_repack_begin(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path,
                  struct tree_repack *repack, uint32_t count)
{
    const struct tree_walk *walk = txn_walk(txn, tree);
    uint32_t leaf = path->depth - 1, pos;
    bool here = walk->leaf == path->page[leaf];

    if (leaf == 0 || tree->height == TREE_HEIGHT_MAX || (here && path->pos[leaf] < walk->pos + 1))
        return false; /* the last: the walk goes down */
    pos = path->pos[leaf - 1];
    repack->leaves = 1;
    repack->puts_end[0] = count;
    repack->behind = 0;
    repack->crowded = is_crowded(tree_node(txn, path->page[leaf]), repack->puts, count);
    for (uint32_t back = 1; back <= BEHIND_MAX && back <= pos; back++) {
        uint64_t page =
            page_ref_id(node_child(cache_address(txn->fast, path->page[leaf - 1]), pos - back));
        if (page == walk->leaf || page == walk->behind[0] || page == walk->behind[1])
            repack->behind = back; /* the walk may have passed some without a key */
    }
    return repack->crowded || repack->behind > 0;
}

bool
tree_repack_extend(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path,
                   struct tree_repack *repack, uint32_t count)
{
    uint32_t from = repack->puts_end[repack->leaves - 1];
    uint32_t leaves = repack->behind + repack->leaves + 1;
    uint64_t page = sibling(txn, path, path->pos[path->depth - 2] + repack->leaves);

    if (count == from || page == 0 ||
        !txn_is_prepared(txn, pages_needed(tree, leaves, 2 * leaves), false) ||
        !is_crowded(tree_node(txn, page), repack->puts + from, count - from))
        return false;
    repack->puts_end[repack->leaves++] = count;
    repack->crowded = true;
    return repack->leaves < TREE_REPACK_LEAVES;
}

static bool
pays(const kiln_txn *txn, const struct tree_path *path, const struct tree_repack *repack)
{
    uint32_t puts = repack->puts_end[repack->leaves - 1];
    uint32_t entries = node_count(cache_address(txn->fast, path->page[path->depth - 1]));

    if (!repack->crowded || repack->behind + repack->leaves == 1)
        return false;
    return puts >= entries / PUTS_PART ||
           (repack->leaves > 1 && puts >= txn->db->page_bytes / PUT_BYTES);
}

/* Of the leaves that the walk has passed so many are taken along: the first of them is not full. */
static uint32_t
behind_count(const kiln_txn *txn, const struct tree_path *path, uint32_t passed)
{
    uint32_t count = 0;

    for (uint32_t back = 1; back <= passed; back++) {
        uint64_t page = sibling(txn, path, path->pos[path->depth - 2] - back);
        if (page == 0)
            break;
        struct node node = tree_node(txn, page);
        if (node.bytes - node_used_bytes(node) >= node.bytes / FREE_PART)
            count = back;
    }
    return count;
}

/* ---- the plan -------------------------------------------------------------------------------- */

struct plan {
    struct node_pack pack;
    uint32_t first; /* the position of the first leaf in the parent */
    uint32_t leaves, parts, puts;
    uint64_t leaf[LEAVES_MAX], birth[LEAVES_MAX];
    struct node_part part[PARTS_MAX];
};

/* The leaves go into the pack with their puts, until one of either cannot. */
static void
plan_leaves(const kiln_txn *txn, const struct tree_path *path, const struct tree_repack *repack,
            struct plan *plan)
{
    const uint8_t *parent = cache_address(txn->fast, path->page[path->depth - 2]);
    uint32_t behind = behind_count(txn, path, repack->behind);

    node_pack_init(&plan->pack, repack->memory, tree_node(txn, path->page[path->depth - 1]));
    plan->first = path->pos[path->depth - 2] - behind;
    plan->leaves = plan->puts = 0;
    for (uint32_t i = 0; i < behind + repack->leaves; i++) {
        uint64_t page = page_ref_id(node_child(parent, plan->first + i));
        uint32_t end = i < behind ? 0 : repack->puts_end[i - behind];
        uint32_t count = end - plan->puts;
        if (!node_pack_add(&plan->pack, tree_node(txn, page), repack->puts + plan->puts, &count,
                           repack->replace))
            return;
        plan->birth[plan->leaves] = node_birth(cache_address(txn->fast, page));
        plan->leaf[plan->leaves++] = page;
        plan->puts += count;
        if (plan->puts < end)
            return;
    }
}

/* Rule 2. */
static bool
plan_parts(struct plan *plan)
{
    const struct node_pack *pack = &plan->pack;
    uint32_t passed = pack->passed;

    plan->parts = 0;
    for (uint32_t from = 0; from < pack->count; from = plan->part[plan->parts++].to) {
        struct node_part *part = &plan->part[plan->parts];
        if (plan->parts == PARTS_MAX || !node_pack_part(pack, from, pack->count, part))
            return false;
        if (from < passed && passed < part->to && part->to < pack->count) {
            if (!node_pack_part(pack, from, passed, part))
                return false;
            passed = 0; /* once, though the part may end earlier for its separator */
        }
    }
    return true;
}

/* The separators are in order with those that stay, and all but the last have room (rule 3). */
static bool
plan_suits(const struct plan *plan, struct node parent)
{
    uint32_t used = node_used_bytes(parent), size;
    const struct node_value none = {0};
    struct node_entry entry;

    for (uint32_t i = 1; i < plan->leaves; i++) {
        node_entry(parent, plan->first + i, &entry);
        used -= node_cost(parent.page, entry.suffix_size, &none);
    }
    for (uint32_t i = 1; i < plan->parts; i++) {
        const uint8_t *key = node_pack_separator(&plan->pack, plan->part[i].from, &size);
        bool last = i + 1 == plan->parts;
        if ((i == 1 || last) &&
            !tree_separator_fits(parent, plan->first, plan->first + plan->leaves, key, size))
            return false;
        if (last)
            break;
        if (!node_prefix_matches(parent, key, size))
            return false;
        used += node_cost(parent.page, size - node_prefix_bytes(parent.page), &none);
    }
    return used <= parent.bytes;
}

/* The parent keeps two children: nobody looks after one that has a single child behind a put. */
static bool
plan_branches(const struct plan *plan, struct node parent)
{
    return node_count(parent.page) - plan->leaves + plan->parts > 1;
}

/* ---- the change ------------------------------------------------------------------------------ */

/* The walk comes by leaves that no descent will come to: it has more read ahead all the same. */
static void
walk_through(kiln_txn *txn, const struct tree *tree, struct tree_path *path,
             const struct plan *plan)
{
    uint32_t leaf = path->depth - 1;

    while (path->pos[leaf - 1] + 1 < plan->first + plan->leaves) {
        path->page[leaf] = plan->leaf[++path->pos[leaf - 1] - plan->first];
        path->pos[leaf] = 0;
        tree_walk_look(txn, tree, path);
    }
}

/* The next batch will want as many leaves again, and they are in no cache of the processor. */
static void
next_prefetch(const kiln_txn *txn, struct node parent, const struct plan *plan, uint32_t count)
{
    uint32_t pos = plan->first + plan->leaves;

    for (; count > 0 && pos < node_count(parent.page); count--, pos++) {
        uint64_t page = page_ref_id(node_child(parent.page, pos));
        tree_prefetch_frame(txn, page);
        tree_prefetch(txn, page, 0);
    }
}

static void
pages_replace(kiln_txn *txn, struct tree *tree, const struct plan *plan, uint64_t *pages)
{
    struct tree_walk *walk = txn_walk(txn, tree);
    uint32_t passed = plan->pack.passed;

    FTK_ASSERT(plan->parts > 0);
    for (uint32_t i = 0; i < plan->parts; i++) {
        const struct node_part *part = &plan->part[i];
        pages[i] = txn_page_new(txn, txn_lane(tree, 0));
        node_pack_write(&plan->pack, part, tree_node(txn, pages[i]), txn->writer.birth);
        txn_page_born(txn, pages[i]);
    }
    for (uint32_t i = 0; i < plan->leaves; i++) {
        tree_walk_gone(walk, plan->leaf[i], pages[0]);
        if (tree->append_leaf == plan->leaf[i])
            tree->append_leaf = pages[plan->parts - 1];
        txn_page_replaced(txn, plan->leaf[i], plan->birth[i]);
    }
    for (uint32_t i = 0; i < plan->parts && plan->part[i].from < passed; i++)
        tree_walk_put(walk, pages[i], passed - 1 - plan->part[i].from);
    if (plan->part[plan->parts - 1].from >= passed) /* the walk goes on in what lies beyond */
        tree_walk_put(walk, pages[plan->parts - 1], WALK_POS_FRONT);
    walk->repacked = passed < plan->pack.count;
}

static void
parent_change(kiln_txn *txn, struct tree *tree, struct tree_path *path, const struct plan *plan,
              const uint64_t *pages)
{
    uint32_t leaf = path->depth - 1, size;
    struct node parent = tree_node(txn, path->page[leaf - 1]);
    uint8_t separator[NODE_KEY_MAX];

    for (uint32_t i = 1; i < plan->leaves; i++)
        node_remove(parent, plan->first + 1);
    node_set_child(parent, plan->first, tree_ref(txn, pages[0]));
    for (uint32_t i = 1; i < plan->parts; i++) {
        const uint8_t *key = node_pack_separator(&plan->pack, plan->part[i].from, &size);
        struct node_value value = {.child = tree_ref(txn, pages[i])};
        if (i + 1 < plan->parts) {
            bool ok =
                node_insert(parent, plan->first + i, key, size, &value, txn->writer.page_scratch);
            FTK_ASSERT(ok);
        } else {
            memcpy(separator, key, size);
            path->pos[leaf - 1] = plan->first + i - 1;
            tree_parents_insert(txn, tree, path, leaf, separator, size, value.child);
        }
    }
}

/* The new keys have few old ones between them.  Layers would gain nothing for an index that takes
 * such keys, because their merge would rewrite all of it. */
static bool
is_dense(const kiln_txn *txn, const struct tree_path *path, const struct plan *plan)
{
    uint32_t before = path->pos[path->depth - 1]; /* entries before the first new one */

    for (uint32_t i = 0; plan->first + i < path->pos[path->depth - 2]; i++)
        before += node_count(cache_address(txn->fast, plan->leaf[i]));
    FTK_ASSERT(plan->pack.passed >= before + plan->puts);
    return plan->pack.passed - before <= plan->puts * DENSE_PERCENT / 100;
}

uint32_t
tree_repack(kiln_txn *txn, struct tree *tree, struct tree_path *path,
            const struct tree_repack *repack)
{
    struct node parent = tree_node(txn, path->page[path->depth - 2]);
    struct tree_walk *walk = txn_walk(txn, tree);
    uint64_t pages[PARTS_MAX];
    struct plan plan;

    FTK_DEBUG_ASSERT(tree_path_check(txn, tree, path));
    if (!pays(txn, path, repack))
        return 0;
    plan_leaves(txn, path, repack, &plan);
    if (plan.puts == 0 || !plan_parts(&plan) || !plan_suits(&plan, parent) ||
        !plan_branches(&plan, parent) ||
        !txn_is_prepared(txn, pages_needed(tree, plan.leaves, plan.parts), false))
        return 0;
    walk->leaf = plan.first > 0 ? page_ref_id(node_child(parent.page, plan.first - 1)) : 0;
    walk->down = false;
    if (!tree_is_index(tree) || !is_dense(txn, path, &plan))
        walk->reshaped += plan.leaves;
    next_prefetch(txn, parent, &plan, repack->leaves);
    tree_own_parents(txn, tree, path);
    walk_through(txn, tree, path, &plan);
    pages_replace(txn, tree, &plan, pages);
    parent_change(txn, tree, path, &plan, pages);
    tree->keys += plan.pack.added;
    return plan.puts;
}

/* ---- without new keys ------------------------------------------------------------------------ */

static_assert((int)TREE_REFILL_LEAVES <= (int)LEAVES_MAX, "a plan has room for a run");

uint32_t
tree_leaf_room(struct node leaf)
{
    uint32_t count = node_count(leaf.page), room = leaf.bytes - node_used_bytes(leaf);

    if (count == 0 || room < leaf.bytes / FREE_PART / 2)
        return 0;
    return room - room % (node_entry_bytes(leaf) / count);
}

uint32_t
tree_refill_pages(const struct tree *tree)
{
    return pages_needed(tree, TREE_REFILL_LEAVES, TREE_REFILL_LEAVES);
}

/* Full leaves at the end of the run would be written anew for nothing. */
static void
plan_run(const kiln_txn *txn, const struct tree_path *path, const struct tree_refill *refill,
         struct plan *plan)
{
    uint32_t leaves = 0, none = 0;

    plan->first = path->pos[path->depth - 2];
    for (uint32_t i = 0; i < refill->leaves; i++) {
        if ((plan->leaf[i] = sibling(txn, path, plan->first + i)) == 0)
            break;
        if (tree_leaf_room(tree_node(txn, plan->leaf[i])) > 0)
            leaves = i + 1;
    }
    node_pack_init(&plan->pack, refill->memory, tree_node(txn, path->page[path->depth - 1]));
    for (plan->leaves = 0; plan->leaves < leaves; plan->leaves++) {
        struct node leaf = tree_node(txn, plan->leaf[plan->leaves]);
        if (!node_pack_add(&plan->pack, leaf, NULL, &none, false))
            break;
        plan->birth[plan->leaves] = node_birth(leaf.page);
    }
}

bool
tree_refill(kiln_txn *txn, struct tree *tree, struct tree_path *path, struct tree_refill *refill)
{
    struct tree_walk *walk = txn_walk(txn, tree);
    uint64_t pages[PARTS_MAX];
    struct plan plan;

    FTK_ASSERT(path->depth > 1 && refill->leaves <= TREE_REFILL_LEAVES);
    plan_run(txn, path, refill, &plan);
    if (plan.leaves < 2 || !plan_parts(&plan) || plan.parts >= plan.leaves ||
        !plan_suits(&plan, tree_node(txn, path->page[path->depth - 2])) ||
        !txn_is_prepared(txn, pages_needed(tree, plan.leaves, plan.parts), false))
        return false;
    tree_own_parents(txn, tree, path);
    pages_replace(txn, tree, &plan, pages);
    walk->leaf = 0; /* no walk of puts has been here */
    walk->repacked = false;
    parent_change(txn, tree, path, &plan, pages);
    refill->leaves = plan.leaves;
    refill->last_key_size = node_key(tree_node(txn, pages[plan.parts - 1]), 0, refill->last_key);
    return true;
}
