/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_path.c -- from the root to a leaf. */
#include <string.h>

#include "engine/tree/cursor_ahead.h"
#include "engine/tree/tree_excerpt.h"
#include "ftk/invariant.h"
#include "ftk/mem.h"

enum {
    AHEAD_PAGES = 128,    /* read together, and as many asked for */
    AHEAD_PARENTS = 5,    /* the leaves of the page so many further are asked for, at most */
    WALK_ROUNDS_MORE = 4, /* pages fetched beyond the height of the tree before it is a crowd */
};

enum edge { EDGE_NONE, EDGE_FIRST, EDGE_LAST };
enum leaf_state { LEAF_WARM, LEAF_COLD, LEAF_READ }; /* as a descent has found it */

ftk_status
tree_misfit(const kiln_txn *txn, struct page_ref ref, uint32_t level)
{
    unsigned long long id = page_ref_id(ref);
    const uint8_t *page = cache_address(txn->fast, id);

    if (node_level(page) == level && page[PAGE_TYPE] == (level == 0 ? PAGE_LEAF : PAGE_INNER))
        return FTK_FAIL(FTK_CORRUPT,
                        "page %llu was written by transaction %llu, but its parent expects "
                        "another version: a write was lost, or an old page was restored",
                        id, (unsigned long long)node_birth(page));
    return FTK_FAIL(FTK_CORRUPT, "page %llu is not of level %u, which its parent expects", id,
                    level);
}

ftk_status
tree_use_slow(kiln_txn *txn, const struct tree *tree, uint64_t page_id, unsigned fetch_flags,
              bool *again_out)
{
    ftk_status rc;

    if (FTK_UNLIKELY(page_id >= txn->fast->pages_max))
        return FTK_FAIL(FTK_CORRUPT, "invalid reference to page %llu", (unsigned long long)page_id);
    txn_leave(txn);
    rc = txn_fetch(txn, page_id, fetch_flags, tree_pages_needed(tree));
    txn_enter(txn);
    if (rc == FTK_OK)
        cache_unpin(txn->fast, page_id);
    *again_out = true;
    return rc;
}

/* Pages that one walk from the root to a leaf has fetched. */
struct walk {
    uint32_t rounds; /* so many */
    uint32_t kept;   /* and so many are pinned */
    bool turn;
    uint64_t page[TREE_HEIGHT_MAX];
};

/*
 * A page of the path is missing, and the walk begins anew when it is there.  With a cache that is
 * nearly full of pinned pages, or full of other walks, the pages above are gone by then.  Who has
 * fetched more than a path takes waits for his turn, and keeps what he fetches from then on: each
 * round brings one page nearer to the leaf.
 */
FTK_NOINLINE ftk_status
walk_fetch(kiln_txn *txn, const struct tree *tree, uint64_t page, unsigned fetch_flags,
           struct walk *walk)
{
    ftk_status rc = FTK_OK;
    bool again;

    if (!cache_reads_around(txn->cache))
        txn->misses++;
    if (++walk->rounds <= (uint32_t)tree->height + WALK_ROUNDS_MORE)
        return tree_use_slow(txn, tree, page, fetch_flags, &again);
    txn_leave(txn);
    if (!walk->turn) {
        rc = cache_turn_take(txn->cache, tree->height);
        walk->turn = rc == FTK_OK;
    }
    if (rc == FTK_OK)
        rc = txn_fetch(txn, page, fetch_flags, tree_pages_needed(tree));
    txn_enter(txn);
    if (rc != FTK_OK)
        return rc;
    if (walk->kept == TREE_HEIGHT_MAX) /* the window has given the path other pages meanwhile */
        cache_unpin(txn->fast, walk->page[--walk->kept]);
    walk->page[walk->kept++] = page;
    return FTK_OK;
}

/* Inside the epoch in which all of the path is there, or at an error. */
FTK_NOINLINE void
walk_end(kiln_txn *txn, const struct tree *tree, struct walk *walk, ftk_status rc)
{
    while (walk->kept > 0)
        cache_unpin(txn->fast, walk->page[--walk->kept]);
    cache_turn_give(tree->height, rc == FTK_NOMEM);
}

/* The child of an entry, whose first lines are on their way. */
static inline struct page_ref
child_ahead(const kiln_txn *txn, uint64_t page_id, const uint8_t *page, uint32_t pos,
            struct cache_entry **entry_out)
{
    const struct cache_fast *fast = txn->fast;
    _Atomic uint32_t *guess = cache_guess(fast, page_id, pos);
    uint32_t level = node_level(page) - 1u, frame;
    uint32_t guessed = atomic_load_explicit(guess, memory_order_relaxed);
    struct page_ref ref;

    tree_prefetch_at(cache_frame_address(fast, guessed), level);
    ref = node_child(page, pos);
    *entry_out = cache_entry_checked(fast, page_ref_id(ref));
    frame = cache_entry_frame(*entry_out);
    if (FTK_UNLIKELY(frame != guessed)) {
        tree_prefetch_at(cache_frame_address(fast, frame), level);
        atomic_store_explicit(guess, frame, memory_order_relaxed);
    }
    return ref;
}

/* A leaf of an index has hundreds of slots, and its search would wait for one line after the other:
 * for several of heads, for an offset, for a body.  All of them together take little longer than
 * one.  Writers come with sorted batches, which look ahead by themselves. */
static inline void
leaf_ahead(const kiln_txn *txn, const struct tree *tree, const uint8_t *leaf)
{
    if (txn->write || (tree->flags & CATALOG_KEYS_ONLY) == 0)
        return;
    for (uint32_t at = 0; at < PAGE_BYTES_MIN; at += 64)
        FTK_PREFETCH(leaf + at);
}

static inline uint32_t
edge_pos(const uint8_t *leaf, enum edge edge)
{
    return edge == EDGE_FIRST || node_count(leaf) == 0 ? 0 : node_count(leaf) - 1;
}

/* As window_settle, from inside an epoch. */
static inline ftk_status
leaf_settle(kiln_txn *txn, uint64_t leaf)
{
    ftk_status rc;

    cache_leave(txn->slot);
    rc = window_settle(txn, leaf);
    cache_enter(txn->fast, txn->slot);
    return rc;
}

static inline void
leaf_missed(kiln_txn *txn, const struct tree *tree, uint32_t level, uint64_t page,
            enum leaf_state *state_out)
{
    if (level > 0)
        return;
    *state_out = LEAF_READ;
    if (txn->write)
        tree_walk_missing(txn_walk(txn, tree), page);
}

/* What a descent looks for.  It is inlined, so unused parts cost nothing. */
struct aim {
    kiln_slice key;
    enum edge edge;
    struct tree_excerpt *excerpt; /* NULL: the leaf itself is needed */
};

/* Returns whether an excerpt answers for the leaf, and then ends the path. */
FTK_INLINE bool
leaf_spared(kiln_txn *txn, struct page_ref ref, const struct cache_entry *entry, struct aim aim,
            enum leaf_state *state_inout, struct tree_path *path)
{
    if (aim.excerpt == NULL || FTK_LIKELY(cache_is_warm(entry)) || *state_inout != LEAF_WARM)
        return false;
    *state_inout = LEAF_COLD;
    if (!leaf_excerpt_find(txn, ref, aim.key, aim.excerpt, &path->exact))
        return false;
    path->page[path->depth - 1] = 0;
    cache_hit(txn->slot, path->depth);
    return true;
}

static inline uint32_t
entry_pos(struct node node, uint32_t level, struct aim aim, bool *exact_out)
{
    if (aim.edge != EDGE_NONE)
        return edge_pos(node.page, aim.edge);
    if (level > 0)
        return node_child_pos(node, aim.key.data, (uint32_t)aim.key.size);
    return node_lower_bound(node, aim.key.data, (uint32_t)aim.key.size, exact_out);
}

FTK_INLINE ftk_status
descend(kiln_txn *txn, const struct tree *tree, struct aim aim, unsigned fetch_flags,
        struct tree_path *path)
{
    enum leaf_state leaf = LEAF_WARM;
    uint32_t node_bytes = txn->db->node_bytes;
    struct cache_entry *entry;
    struct page_ref ref;
    uint64_t settled = 0;
    struct walk walk;
    ftk_status rc;

    walk.rounds = walk.kept = 0;
    walk.turn = false;
    path->depth = tree->height;
    path->exact = false;
    txn_enter(txn);
restart:
    ref = tree->root;
    entry = cache_entry_checked(txn->fast, page_ref_id(ref));
    for (uint32_t d = 0; d < tree->height; d++) {
        uint32_t level = tree->height - 1u - d;
        uint64_t id = page_ref_id(ref);
        if (FTK_UNLIKELY(level == 0 && txn_is_beside(txn) && id != settled)) {
            rc = leaf_settle(txn, id);
            settled = id;
            if (rc != FTK_OK)
                goto fail;
            goto restart;
        }
        if (level == 0 && leaf_spared(txn, ref, entry, aim, &leaf, path))
            goto done;
        if (FTK_UNLIKELY(!cache_use_entry(txn->fast, entry, id))) {
            if (level == 0 && (fetch_flags & TREE_SKIP_ABSENT_LEAF) != 0) {
                path->page[d] = 0;
                goto done;
            }
            rc = walk_fetch(txn, tree, id, fetch_flags, &walk);
            if (rc != FTK_OK)
                goto fail;
            leaf_missed(txn, tree, level, id, &leaf);
            goto restart;
        }
        struct node node = {cache_frame_address(txn->fast, cache_entry_frame(entry)), node_bytes};
        if (level == 0)
            leaf_ahead(txn, tree, node.page);
        if (FTK_UNLIKELY(!tree_page_fits(node.page, ref, level))) {
            rc = tree_misfit(txn, ref, level);
            goto fail;
        }
        path->page[d] = id;
        path->ref[d] = ref;
        path->pos[d] = entry_pos(node, level, aim, &path->exact);
        if (level > 0)
            ref = child_ahead(txn, id, node.page, path->pos[d], &entry);
    }
    if (aim.excerpt != NULL && FTK_UNLIKELY(leaf != LEAF_WARM))
        leaf_excerpt_offer(txn, leaf_search_of(path), aim.key, aim.excerpt, leaf == LEAF_READ);
    FTK_DEBUG_ASSERT(tree_path_check(txn, tree, path));
    cache_hit(txn->slot, walk.rounds < path->depth ? path->depth - walk.rounds : 0);
    if (txn->write && path->depth > 0)
        tree_walk_look(txn, tree, path);
done:
    if (FTK_UNLIKELY(walk.turn))
        walk_end(txn, tree, &walk, FTK_OK);
    return FTK_OK;
fail:
    if (walk.turn)
        walk_end(txn, tree, &walk, rc);
    txn_leave(txn);
    return rc;
}

bool
tree_check(const kiln_txn *txn, const struct tree *tree)
{
    bool empty = page_ref_is_none(tree->root);

    FTK_INVARIANT_COUNT("tree");
    if (tree->height > TREE_HEIGHT_MAX || empty != (tree->height == 0))
        return false;
    if (empty)
        return tree->append_leaf == 0;
    return page_ref_id(tree->root) < txn->fast->pages_max;
}

/* From the root down each page is the one that its parent names. */
bool
tree_path_check(const kiln_txn *txn, const struct tree *tree, const struct tree_path *path)
{
    struct page_ref ref = tree->root;

    FTK_INVARIANT_COUNT("path");
    if (!tree_check(txn, tree) || path->depth != tree->height)
        return false;
    for (uint32_t d = 0; d < path->depth; d++) {
        const uint8_t *page = cache_address(txn->fast, path->page[d]);
        bool inner = d + 1 < path->depth;
        if (path->ref[d].bits != ref.bits || page_ref_id(ref) != path->page[d] ||
            !tree_page_fits(page, ref, path->depth - 1 - d) ||
            path->pos[d] > node_count(page) - inner)
            return false;
        if (inner)
            ref = node_child(page, path->pos[d]);
    }
    return true;
}

ftk_status
tree_descend(kiln_txn *txn, const struct tree *tree, const void *key, size_t key_size,
             unsigned fetch_flags, struct tree_path *path)
{
    return descend(txn, tree, (struct aim){.key = {key, key_size}}, fetch_flags, path);
}

ftk_status
tree_lookup(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct tree_excerpt *excerpt,
            struct tree_path *path)
{
    return descend(txn, tree, (struct aim){.key = key, .excerpt = excerpt}, 0, path);
}

ftk_status
tree_descend_edge(kiln_txn *txn, const struct tree *tree, bool last, unsigned fetch_flags,
                  struct tree_path *path)
{
    return descend(txn, tree, (struct aim){.edge = last ? EDGE_LAST : EDGE_FIRST}, fetch_flags,
                   path);
}

/* Pages one put or delete can make or retire: a copy and a split of every level, and a new root;
 * copies of three leaves on a walk; and what in_place.c may set aside for a leaf. */
uint32_t
tree_pages_needed(const struct tree *tree)
{
    return 5u * tree->height + 9u;
}

static inline void
own_pages(kiln_txn *txn, struct tree *tree, struct tree_path *path, uint32_t count, bool walks)
{
    uint32_t leaf = path->depth - 1;

    FTK_ASSERT(txn->write && path->depth == tree->height);
    for (uint32_t d = 0; d < count; d++) {
        uint64_t mine = txn_page_own(txn, path->page[d], txn_lane(tree, leaf - d));
        struct page_ref ref = tree_ref(txn, mine);
        FTK_DEBUG_ASSERT(txn_page_mine(txn, node_birth(cache_address(txn->fast, mine))));
        if (ref.bits == path->ref[d].bits)
            continue;
        if (tree->append_leaf == path->page[d])
            tree->append_leaf = mine;
        if (d == 0)
            tree->root = ref;
        else
            node_set_child(tree_node(txn, path->page[d - 1]), path->pos[d - 1], ref);
        if (d == leaf && walks)
            tree_walk_moved(txn_walk(txn, tree), path->page[d], mine);
        path->page[d] = mine;
        path->ref[d] = ref;
    }
    tree->dirty = true;
    tree->changes++;
    FTK_DEBUG_ASSERT(tree_path_check(txn, tree, path));
}

void
tree_own_path(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    own_pages(txn, tree, path, path->depth, true);
}

void
tree_own_returned(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    own_pages(txn, tree, path, path->depth, false);
}

void
tree_own_parents(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    own_pages(txn, tree, path, path->depth - 1, false);
}

bool
tree_path_is_rightmost(const kiln_txn *txn, const struct tree_path *path)
{
    for (uint32_t d = 0; d + 1 < path->depth; d++)
        if (path->pos[d] + 1 != node_count(cache_address(txn->fast, path->page[d])))
            return false;
    return true;
}

/* The large_ref at the path's entry into ref; false: its value is in the leaf. */
bool
tree_large_at(kiln_txn *txn, const struct tree_path *path, uint8_t *ref)
{
    struct node_entry entry;

    node_entry(tree_node(txn, path->page[path->depth - 1]), path->pos[path->depth - 1], &entry);
    if (entry.large)
        memcpy(ref, entry.value, LARGE_REF_BYTES);
    return entry.large;
}

static void
pages_ahead(kiln_txn *txn, const struct page_ref *pages, uint32_t count, uint32_t at)
{
    uint64_t part = cache_limit() / 64 / txn->db->page_bytes, ids[2 * AHEAD_PAGES];
    uint32_t step = part < AHEAD_PAGES ? (uint32_t)part + 1 : AHEAD_PAGES, n = 0;

    if (at % step != 0)
        return;
    while (n < 2 * step && at + n < count) {
        ids[n] = page_ref_id(pages[at + n]);
        n++;
    }
    if (!txn->write) /* who comes to a page that cannot be read has the error */
        (void)cache_fetch_many(txn->cache, ids, n < step ? n : step, CACHE_SCAN);
    cache_prefetch(txn->cache, ids, n, CACHE_SCAN);
}

/* The leaves under a page, if that is there and the cache has room for those of several. */
static void
leaves_ask(kiln_txn *txn, struct page_ref ref)
{
    uint64_t part = cache_limit() / 64 / txn->db->page_bytes, ids[4 * AHEAD_PAGES];
    uint32_t n = 0;

    cache_enter(txn->fast, txn->slot);
    if (tree_is_resident(txn, page_ref_id(ref))) {
        const uint8_t *page = cache_address(txn->fast, page_ref_id(ref));
        if (tree_page_fits(page, ref, 1) && node_count(page) <= part)
            for (; n < node_count(page) && n < 4 * AHEAD_PAGES; n++)
                ids[n] = page_ref_id(node_child(page, n));
    }
    cache_leave(txn->slot);
    if (txn->write) /* its own pages may fill the cache: it waits for no room */
        cache_prefetch(txn->cache, ids, n, CACHE_SCAN);
    else
        cache_scan_begin(txn->cache, ids, n);
}

/* What a scan has read is soon evicted, so the pages above the leaves are read just in time: twice
 * as far ahead as their leaves, behind which they queue. */
static void
parents_ahead(kiln_txn *txn, const struct page_ref *parents, uint32_t count, uint32_t at)
{
    uint64_t ids[2 * AHEAD_PARENTS + 2];
    uint64_t room = cache_scan_pages(txn->cache) / (UINT64_C(4) * AHEAD_PAGES);
    uint32_t ahead = room < 1 ? 1 : room < AHEAD_PARENTS ? (uint32_t)room : AHEAD_PARENTS, n = 0;

    for (; n < 2 * ahead + 2 && at + n < count; n++)
        ids[n] = page_ref_id(parents[at + n]);
    cache_scan_begin(txn->cache, ids, n);
    for (uint32_t i = at == 0 ? 0 : ahead; i <= ahead && i < n; i++)
        if (cache_fetch_many(txn->cache, &ids[i], 1, CACHE_SCAN) == FTK_OK) /* else: at its turn */
            leaves_ask(txn, parents[at + i]);
}

void
tree_children_ahead(kiln_txn *txn, uint32_t level, const struct page_ref *children, uint32_t count,
                    uint32_t at)
{
    if (txn->reader.nowait)
        return;
    if (level == 2 && !txn->write)
        parents_ahead(txn, children, count, at);
    else if (level <= 2)
        pages_ahead(txn, children, count, at);
    if (level == 2 && txn->write) /* so that the device has work while these leaves are looked at */
        for (uint32_t i = at; i <= at + 2 && i < count; i++)
            leaves_ask(txn, children[i]);
}

ftk_status
tree_page_pin(kiln_txn *txn, struct page_ref ref, uint32_t level, unsigned fetch_flags)
{
    uint64_t page = page_ref_id(ref);
    ftk_status rc;

    if (page >= txn->fast->pages_max)
        return FTK_FAIL(FTK_CORRUPT, "invalid reference to page %llu", (unsigned long long)page);
    rc = txn_fetch(txn, page, fetch_flags, 0);
    if (rc != FTK_OK)
        return rc;
    rc = tree_check_page(txn, ref, level);
    if (rc != FTK_OK)
        cache_unpin(txn->fast, page);
    return rc;
}

/* The headers of the next leaves are on their way into the processor's cache. */
static void
headers_ahead(const kiln_txn *txn, const struct page_ref *leaves, uint32_t count, uint32_t at)
{
    enum { STEP = 6 };

    if (at + 2 * STEP < count && page_ref_id(leaves[at + 2 * STEP]) < txn->fast->pages_max)
        tree_prefetch_frame(txn, page_ref_id(leaves[at + 2 * STEP]));
    if (at + STEP < count && page_ref_id(leaves[at + STEP]) < txn->fast->pages_max)
        FTK_PREFETCH(cache_address_hint(txn->fast, page_ref_id(leaves[at + STEP])));
}

ftk_status
tree_children_take(kiln_txn *txn, struct page_ref ref, uint32_t level,
                   struct page_ref **children_out, uint32_t *count_out)
{
    const uint8_t *page;
    ftk_status rc;

    FTK_ASSERT(level > 0);
    *children_out = NULL;
    *count_out = 0;
    FTK_TRY(tree_page_pin(txn, ref, level, CACHE_SCAN));
    page = cache_address(txn->fast, page_ref_id(ref));
    rc = FTK_NEW_ARRAY(children_out, node_count(page));
    if (rc == FTK_OK)
        *count_out = node_count(page);
    for (uint32_t i = 0; i < *count_out; i++)
        (*children_out)[i] = node_child(page, i);
    cache_unpin(txn->fast, page_ref_id(ref));
out:
    return rc;
}

ftk_status
tree_each_below(kiln_txn *txn, uint32_t level, const struct page_ref *children, uint32_t count,
                ftk_status (*each)(void *context, struct page_ref ref, uint32_t level),
                void *context)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < count; i++) {
        tree_children_ahead(txn, level, children, count, i);
        if (level == 1)
            headers_ahead(txn, children, count, i);
        FTK_TRY(tree_each_page(txn, children[i], level - 1, each, context));
    }
out:
    return rc;
}

ftk_status
tree_each_page(kiln_txn *txn, struct page_ref ref, uint32_t level,
               ftk_status (*each)(void *context, struct page_ref ref, uint32_t level),
               void *context)
{
    uint64_t page_id = page_ref_id(ref);
    struct page_ref *children = NULL;
    uint32_t count = 0;
    ftk_status rc;

    FTK_ASSERT(level < TREE_HEIGHT_MAX);
    if (page_id >= txn->fast->pages_max)
        return FTK_FAIL(FTK_CORRUPT, "invalid reference to page %llu", (unsigned long long)page_id);
    if (level == 0)
        return each(context, ref, level);
    FTK_TRY(tree_children_take(txn, ref, level, &children, &count));
    FTK_TRY(tree_each_below(txn, level, children, count, each, context));
    rc = each(context, ref, level);
out:
    ftk_free(children);
    return rc;
}
