/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_cut.c -- a range of keys, or all of them, leaves a tree by whole pages.
 *
 * The paths to the two bounds part at the *fork*.  Whatever hangs between them goes as a whole.
 * Then each path is copied and loses what lies towards the other.
 *
 * What goes is freed at once if one budget pays for that (tree_measure.h).  It is then read for the
 * births of its pages, the number of its keys and its large values.  Otherwise it is detached
 * (detached.h), and only the two paths are read.
 *
 * 1. All of that happens in a scope of its own (txn_scope_begin), in which the pages that the tree
 *    had stay as they are.  So any step may fail: the scope is taken back, and the tree gets its
 *    old root again.
 * 2. Separators are only removed, and a page covers no fewer keys than before.  So nothing is
 *    split, and the high bound leads to the same leaf when the low path has been cut.
 * 3. What is left sparse along the two paths is merged afterwards, as far as it can be.
 */
#include "engine/tree/detached.h"
#include "engine/tree/layers/layers.h"
#include "engine/tree/tree_measure.h"
#include "engine/tree/values/value.h"
#include "engine/txn/db_sink.h"
#include "ftk/mem.h"

enum { AHEAD_LEAVES = 128, UNREAD_RUN_PAGES = 64, BIRTH_OLDEST = 1 };

/* What becomes of the pages that go. */
enum cut_kind {
    CUT_FREE,
    CUT_MOVED,  /* the same, but another tree has taken over the large values */
    CUT_UNREAD, /* the same, but leaves are not read; the tree has no large value */
    CUT_DETACH,
};

/* A bound, and its path in the tree as it was. */
struct edge {
    kiln_slice key; /* data NULL: behind the last key */
    struct tree_path path;
    uint32_t count[TREE_HEIGHT_MAX]; /* entries of each page */
};

struct cut {
    kiln_txn *txn;
    struct tree *tree;
    enum cut_kind kind;
    uint64_t keys;     /* that have gone at once; CUT_UNREAD does not know them */
    uint64_t in_range; /* CUT_DETACH: all that go */
    bool estimates;    /* `in_range` is an estimate */
    kiln_coll owner;   /* of the rows, if the count is to be pending (tree_count.h) */
    uint32_t fork;     /* depth of the last page that the paths share */
    struct edge low, high;
};

/* ---- what goes as a whole -------------------------------------------------------------------- */

/* Entries [from, to) of a pinned leaf go. */
static ftk_status
entries_retire(struct cut *cut, struct node leaf, uint32_t from, uint32_t to)
{
    struct node_entry entry;
    ftk_status rc = FTK_OK;

    for (uint32_t i = cut->kind == CUT_MOVED ? to : node_next_large(leaf, from); i < to;
         i = node_next_large(leaf, i + 1)) {
        node_entry(leaf, i, &entry);
        FTK_TRY(value_retire_prepare(cut->txn, entry.value, 0, true));
        value_retire(cut->txn);
    }
    cut->keys += to - from;
out:
    return rc;
}

/* A leaf that is in the cache and has no large value needs no pin.  False: it is not so simple. */
static bool
leaf_retire_at_once(struct cut *cut, struct page_ref ref)
{
    kiln_txn *txn = cut->txn;
    uint64_t page = page_ref_id(ref);
    bool simple = false;

    txn_enter(txn);
    if (tree_is_resident(txn, page)) {
        struct node leaf = tree_node(txn, page);
        simple = tree_page_fits(leaf.page, ref, 0);
        if (simple && tree_may_have_large(cut->tree)) {
            node_prefetch_heap(leaf);
            simple = node_next_large(leaf, 0) == node_count(leaf.page);
        }
        if (simple) {
            cut->keys += node_count(leaf.page);
            txn_page_retire(txn, page, 1, node_birth(leaf.page));
        }
    }
    txn_leave(txn);
    return simple;
}

static ftk_status
page_retire(void *context, struct page_ref ref, uint32_t level)
{
    struct cut *cut = context;
    kiln_txn *txn = cut->txn;
    uint64_t page = page_ref_id(ref), birth;
    struct node node;
    ftk_status rc;

    FTK_TRY(txn_retire_reserve(txn, 1));
    if (level == 0 && leaf_retire_at_once(cut, ref))
        goto out;
    FTK_TRY(tree_page_pin(txn, ref, level, CACHE_SCAN));
    node = tree_node(txn, page);
    birth = node_birth(node.page);
    if (level == 0)
        rc = entries_retire(cut, node, 0, node_count(node.page));
    cache_unpin(txn->fast, page);
    FTK_TRY(rc);
    FTK_TRY(txn_retire_reserve(txn, 1)); /* its values may have taken the room */
    txn_page_retire(txn, page, 1, birth);
out:
    return rc;
}

/* The first of these leaves, and those after it that are its neighbours in the file and are not
 * cached either.  Returns how many. */
static uint32_t
unread_run(const kiln_txn *txn, const struct page_ref *leaves, uint32_t count)
{
    const uint64_t first = page_ref_id(leaves[0]);
    uint32_t n = 0;

    for (; n < count && n < UNREAD_RUN_PAGES; n++) {
        const uint64_t page = page_ref_id(leaves[n]);

        if (page != first + n || page >= txn->fast->pages_max || !cache_is_absent(txn->fast, page))
            break;
    }
    return n;
}

/* An older birth than the true one only delays the reuse of a page.  A cached leaf shows its own,
 * so one that was never written is not kept for a checkpoint. */
static ftk_status
unread_retire(struct cut *cut, uint32_t level, const struct page_ref *children, uint32_t count)
{
    struct page_ref *below = NULL;
    uint32_t n;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!tree_may_have_large(cut->tree) && cut->tree->id == DETACHED_COLL);
    for (uint32_t i = 0; i < count;) {
        if (level > 1) {
            FTK_TRY(tree_children_take(cut->txn, children[i], level - 1, &below, &n));
            FTK_TRY(unread_retire(cut, level - 1, below, n));
            ftk_free(below);
            below = NULL;
        } else if ((n = unread_run(cut->txn, children + i, count - i)) > 0) {
            FTK_TRY(txn_retire_reserve(cut->txn, 1));
            txn_page_retire(cut->txn, page_ref_id(children[i]), n, BIRTH_OLDEST);
            i += n;
            continue;
        }
        FTK_TRY(page_retire(cut, children[i++], level - 1));
    }
out:
    ftk_free(below);
    return rc;
}

/* These children of a page of that level go, with all that is under them. */
static ftk_status
children_retire(struct cut *cut, uint32_t level, const struct page_ref *children, uint32_t count)
{
    if (cut->kind == CUT_UNREAD)
        return unread_retire(cut, level, children, count);
    return tree_each_below(cut->txn, level, children, count, page_retire, cut);
}

static void
tree_changed(struct tree *tree)
{
    tree->append_leaf = 0;
    tree->dirty = true;
    tree->changes++;
}

/* ---- the two paths --------------------------------------------------------------------------- */

static ftk_status
contradiction(const struct cut *cut)
{
    return FTK_FAIL(FTK_CORRUPT, "collection %u: its key count does not match its pages",
                    cut->tree->id);
}

/* As tree_descend. */
static ftk_status
edge_descend(const struct cut *cut, struct edge *edge)
{
    struct tree_path *path = &edge->path;
    kiln_txn *txn = cut->txn;
    ftk_status rc = edge->key.data != NULL
                        ? tree_descend(txn, cut->tree, edge->key.data, edge->key.size, 0, path)
                        : tree_descend_edge(txn, cut->tree, true, 0, path);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(path->depth > 0);
    for (uint32_t d = 0; d < path->depth; d++)
        edge->count[d] = node_count(cache_address(txn->fast, path->page[d]));
    if (edge->key.data == NULL)
        path->pos[path->depth - 1] = edge->count[path->depth - 1];
    return FTK_OK;
}

static ftk_status
edges_find(struct cut *cut)
{
    const struct tree_path *low = &cut->low.path, *high = &cut->high.path;
    ftk_status rc;

    FTK_TRY(edge_descend(cut, &cut->low));
    txn_leave(cut->txn);
    FTK_TRY(edge_descend(cut, &cut->high));
    txn_leave(cut->txn);
    while (cut->fork + 1 < low->depth && low->pos[cut->fork] == high->pos[cut->fork])
        cut->fork++;
    if (low->pos[cut->fork] > high->pos[cut->fork] ||
        cut->low.count[cut->fork] != cut->high.count[cut->fork])
        rc = contradiction(cut);
out:
    return rc;
}

/* The first depth at which an edge loses entries: the fork counts as the low one's. */
static uint32_t
edge_top(const struct cut *cut, const struct edge *edge)
{
    return cut->fork + (edge == &cut->high);
}

/* The entries [from, to) that the edge's page at depth d loses. */
struct span {
    uint32_t from, to;
};

static struct span
edge_span(const struct cut *cut, const struct edge *edge, uint32_t d)
{
    bool inner = d + 1 < edge->path.depth;

    if (edge == &cut->high)
        return (struct span){0, edge->path.pos[d]};
    return (struct span){edge->path.pos[d] + inner,
                         d == cut->fork ? cut->high.path.pos[d] : edge->count[d]};
}

static bool
has_keys(const struct cut *cut)
{
    const struct edge *edges[] = {&cut->low, &cut->high};

    for (int i = 0; i < 2; i++)
        for (uint32_t d = edge_top(cut, edges[i]); d < edges[i]->path.depth; d++)
            if (edge_span(cut, edges[i], d).from < edge_span(cut, edges[i], d).to)
                return true;
    return false;
}

/* A copy of the page, with only these entries, is the root of a detached tree. */
static ftk_status
span_detach(const struct cut *cut, const struct edge *edge, uint32_t d)
{
    const uint32_t level = edge->path.depth - 1 - d;
    const struct span span = edge_span(cut, edge, d);
    kiln_txn *txn = cut->txn;
    struct page_ref root;
    struct node copy;
    uint64_t page;
    ftk_status rc;

    FTK_TRY(tree_page_pin(txn, edge->path.ref[d], level, 0));
    rc = txn_prepare(txn, 1, true);
    if (rc == FTK_OK && node_count(tree_node(txn, edge->path.page[d]).page) != edge->count[d])
        rc = contradiction(cut);
    if (rc == FTK_OK) {
        txn_enter(txn);
        page = txn_page_new(txn, txn_lane(cut->tree, level));
        copy = tree_node(txn, page);
        memcpy(copy.page, tree_node(txn, edge->path.page[d]).page, copy.bytes);
        ftk_put_le64(copy.page + PAGE_BIRTH, txn->writer.birth);
        node_remove_span(copy, span.to, edge->count[d]);
        node_remove_span(copy, 0, span.from);
        txn_page_born(txn, page);
        root = tree_ref(txn, page);
        txn_leave(txn);
    }
    cache_unpin(txn->fast, edge->path.page[d]);
    FTK_TRY(rc);
    rc = detached_add(txn, cut->tree, cut->owner, root, level + 1);
out:
    return rc;
}

/* Retire what these entries lead to; the page itself is not changed. */
static ftk_status
span_retire(struct cut *cut, const struct edge *edge, uint32_t d)
{
    uint32_t level = edge->path.depth - 1 - d, count;
    struct span span = edge_span(cut, edge, d);
    struct page_ref *children = NULL;
    kiln_txn *txn = cut->txn;
    ftk_status rc;

    FTK_ASSERT(span.from <= span.to && span.to <= edge->count[d]);
    if (span.from == span.to)
        return FTK_OK;
    if (cut->kind == CUT_DETACH && (level > 0 || tree_may_have_large(cut->tree)))
        return span_detach(cut, edge, d);
    if (level > 0) {
        FTK_TRY(tree_children_take(txn, edge->path.ref[d], level, &children, &count));
        FTK_TRY(count == edge->count[d] ? FTK_OK : contradiction(cut));
        rc = children_retire(cut, level, children + span.from, span.to - span.from);
    } else {
        FTK_TRY(tree_page_pin(txn, edge->path.ref[d], 0, 0));
        struct node leaf = tree_node(txn, edge->path.page[d]);
        rc = node_count(leaf.page) == edge->count[d] ? entries_retire(cut, leaf, span.from, span.to)
                                                     : contradiction(cut);
        cache_unpin(txn->fast, edge->path.page[d]);
    }
out:
    ftk_free(children);
    return rc;
}

/* Copy the edge's path, and take out of it what has been retired. */
static ftk_status
edge_cut(struct cut *cut, const struct edge *edge)
{
    uint32_t top = edge_top(cut, edge), leaf = edge->path.depth - 1;
    struct edge now = {.key = edge->key};
    kiln_txn *txn = cut->txn;
    ftk_status rc;

    FTK_TRY(txn_prepare(txn, tree_pages_needed(cut->tree), true));
    FTK_TRY(edge_descend(cut, &now));
    for (uint32_t d = top; d <= leaf && rc == FTK_OK; d++)
        if (now.path.page[d] != edge->path.page[d] || now.path.pos[d] != edge->path.pos[d] ||
            now.count[d] != edge->count[d])
            rc = contradiction(cut);
    if (rc == FTK_OK) {
        tree_own_path(txn, cut->tree, &now.path);
        for (uint32_t d = top; d <= leaf; d++) {
            struct span span = edge_span(cut, edge, d);
            node_remove_span(tree_node(txn, now.path.page[d]), span.from, span.to);
            if (edge == &cut->high)
                now.path.pos[d] = 0;
        }
        if (node_count(cache_address(txn->fast, now.path.page[leaf])) == 0)
            tree_remove_empty(txn, cut->tree, &now.path, leaf);
    }
    txn_leave(txn);
out:
    return rc;
}

/* Inside the scope. */
static ftk_status
range_cut(struct cut *cut)
{
    const struct edge *edges[] = {&cut->low, &cut->high};
    struct tree *tree = cut->tree;
    uint32_t depth = tree->height;
    ftk_status rc = FTK_OK;

    for (int i = 0; i < 2; i++)
        for (uint32_t d = edge_top(cut, edges[i]); d < depth; d++)
            FTK_TRY(span_retire(cut, edges[i], d));
    tree->append_leaf = 0;
    FTK_TRY(edge_cut(cut, &cut->low));
    if (cut->fork + 1 < depth)
        FTK_TRY(edge_cut(cut, &cut->high));
    FTK_TRY(txn_check_ended(cut->txn));
    if (cut->kind == CUT_DETACH && !cut->estimates)
        cut->keys = cut->in_range;
    if (cut->estimates || !tree_is_counted(tree))
        goto out;
    if (cut->keys > tree->keys || (tree->height == 0) != (cut->keys == tree->keys))
        rc = contradiction(cut);
out:
    return rc;
}

/* Inside the scope. */
static ftk_status
pending_cut(struct cut *cut)
{
    ftk_status rc;

    if (tree_is_counted(cut->tree))
        FTK_TRY(detached_disown(cut->txn, cut->owner));
    FTK_TRY(range_cut(cut));
    rc = tree_count_defer(cut->txn, cut->tree, cut->in_range);
out:
    return rc;
}

/* Inside the scope. */
static ftk_status
whole_cut(struct cut *cut)
{
    struct tree *tree = cut->tree;
    ftk_status rc;

    FTK_TRY(cut->kind == CUT_DETACH
                ? detached_add(cut->txn, tree, 0, tree->root, tree->height)
                : tree_each_page(cut->txn, tree->root, tree->height - 1U, page_retire, cut));
    tree->root = (struct page_ref){0};
    tree->height = 0;
out:
    return rc;
}

/* Run a cut in its scope.  The caller then corrects the tree's count. */
static ftk_status
cut_run(struct cut *cut, ftk_status (*change)(struct cut *cut))
{
    struct tree *tree = cut->tree, was = *tree;
    kiln_txn *txn = cut->txn;
    struct detached_scope scope;
    ftk_status rc;

    detached_scope_begin(txn, &scope);
    rc = change(cut);
    detached_scope_end(txn, &scope, rc);
    if (rc != FTK_OK) {
        tree_restore(tree, &was);
        return rc;
    }
    tree_changed(tree);
    txn_walk(txn, tree)->leaf = 0;
    FTK_DEBUG_ASSERT(tree_check(txn, tree));
    return FTK_OK;
}

/* Find the paths.  errors: FTK_NOTFOUND (the range has no key). */
static ftk_status
range_find(struct cut *cut)
{
    ftk_status rc;

    FTK_ASSERT(cut->low.key.data != NULL && cut->txn->writer.gathered == NULL);
    FTK_TRY(in_place_end(cut->txn));
    if (cut->tree->height > 0)
        FTK_TRY(edges_find(cut));
    if (cut->tree->height == 0 || !has_keys(cut))
        rc = FTK_ANSWER(FTK_NOTFOUND, "the range has no key");
out:
    return rc;
}

/* ---- at once, or detached -------------------------------------------------------------------- */

/* The first detached tree raises the data format.  A replica's files are another's snapshot. */
static bool
format_may_rise(const kiln_db *db)
{
    if (db->sink == NULL || db->read_only)
        return true;
    return atomic_load(&db->sink->upgraded) || atomic_load(&db->detached.used);
}

/* No other writer knows an unnamed database.  On a full disk the pages are needed now, and the
 * steps that free a detached tree would take some of the last ones. */
static bool
may_detach(const kiln_txn *txn)
{
    const kiln_db *db = txn->db;
    const bool spares = txn->writer.reserve && db->replay_spares;

    if (db->unnamed || spares)
        return false;
    return !space_is_full(db->space) && format_may_rise(db);
}

/* Does one budget pay for the range, or for the whole tree if the cut has no paths? */
static ftk_status
cut_fits(const struct cut *cut, enum measure_leaves leaves, bool *fits_out)
{
    const struct edge *edges[] = {&cut->low, &cut->high};
    const struct tree *tree = cut->tree;
    struct tree_measure measure;
    ftk_status rc = FTK_OK;

    tree_measure_begin(cut->txn->db, leaves, &measure);
    if (cut->low.path.depth == 0)
        FTK_TRY(tree_measure_add(cut->txn, &measure, tree->root, tree->height - 1U, 0, UINT32_MAX));
    for (int i = 0; i < 2; i++) {
        const struct tree_path *path = &edges[i]->path;

        for (uint32_t d = edge_top(cut, edges[i]); d < path->depth; d++) {
            const struct span span = edge_span(cut, edges[i], d);

            if (span.from < span.to)
                FTK_TRY(tree_measure_add(cut->txn, &measure, path->ref[d], path->depth - 1 - d,
                                         span.from, span.to));
        }
    }
out:
    *fits_out = tree_measure_fits(&measure);
    return rc;
}

/* Choose CUT_FREE or CUT_DETACH.  *few_out: its leaves are few enough to be read. */
static ftk_status
kind_choose(struct cut *cut, bool *few_out)
{
    bool fits;
    ftk_status rc = FTK_OK;

    cut->kind = CUT_FREE;
    *few_out = true;
    if (!may_detach(cut->txn))
        goto out;
    FTK_TRY(cut_fits(cut, MEASURE_PLANNED, few_out));
    fits = *few_out;
    if (fits && tree_may_have_large(cut->tree))
        FTK_TRY(cut_fits(cut, MEASURE_READ, &fits));
    if (!fits)
        cut->kind = CUT_DETACH;
out:
    return rc;
}

/* The range's share of the tree's keys.  So the error of an estimate shrinks with the tree, and
 * does not add up over many deletes. */
static ftk_status
range_share(const struct cut *cut, uint64_t *count_out)
{
    const kiln_slice open = {NULL, 0}, low = cut->low.key, high = cut->high.key;
    uint64_t all, before, inside, after = 0;
    ftk_status rc;

    FTK_TRY(tree_count_about(cut->txn, cut->tree, &all));
    FTK_TRY(tree_range_estimate(cut->txn, cut->tree, open, low, &before));
    FTK_TRY(tree_range_estimate(cut->txn, cut->tree, low, high, &inside));
    if (high.data != NULL)
        FTK_TRY(tree_range_estimate(cut->txn, cut->tree, high, open, &after));
    *count_out = 1 + (uint64_t)((double)all * (double)inside /
                                (double)(before + inside + after + 1));
out:
    return rc;
}

/* A count can be pending only if it was exact or pending before, and is no layer's. */
static ftk_status
owner_choose(struct cut *cut)
{
    const struct tree *tree = cut->tree;
    struct detached row;
    ftk_status rc = FTK_OK;

    if (!cut->estimates || tree->part)
        return FTK_OK;
    if (!tree_is_counted(tree))
        rc = detached_next_of(cut->txn, tree->id, 0, &row);
    if (rc == FTK_OK)
        cut->owner = tree->id;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
tree_clear(kiln_txn *txn, struct tree *tree)
{
    struct cut cut = {.txn = txn, .tree = tree};
    bool few;
    ftk_status rc;

    if (tree->layers != NULL)
        return layers_clear(txn, tree);
    FTK_TRY(in_place_end(txn));
    if (tree->height > 0) {
        FTK_TRY(kind_choose(&cut, &few));
        FTK_TRY(cut_run(&cut, whole_cut));
    }
    tree_count_set(tree, 0);
    tree_changed(tree);
out:
    return rc;
}

ftk_status
tree_delete_range(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high, bool counts,
                  uint64_t *deleted_out)
{
    struct cut cut = {.txn = txn, .tree = tree, .low.key = low, .high.key = high};
    bool few;
    ftk_status rc;

    if (tree->layers != NULL)
        return layers_delete_range(txn, tree, low, high, counts, deleted_out);
    *deleted_out = 0;
    FTK_TRY(range_find(&cut));
    FTK_TRY(kind_choose(&cut, &few));
    cut.estimates = !counts && !few;
    if (cut.kind == CUT_DETACH)
        FTK_TRY(cut.estimates ? range_share(&cut, &cut.in_range)
                              : tree_range_count(txn, tree, low, high, &cut.in_range));
    FTK_TRY(owner_choose(&cut));
    FTK_TRY(cut_run(&cut, cut.owner != 0 ? pending_cut : range_cut));
    *deleted_out = cut.estimates ? cut.in_range : cut.keys;
    if (cut.estimates) /* a pending count loses only the keys that no row has */
        tree_count_lose_about(txn, tree, cut.owner != 0 ? cut.keys : cut.in_range);
    else
        tree_count_lose(txn, tree, cut.keys);
    tree_rebalance_path(txn, tree, low);
    if (high.data != NULL)
        tree_rebalance_path(txn, tree, high);
    if (cut.estimates)
        tree_count_if_small(txn, tree);
    FTK_DEBUG_ASSERT(tree_check(txn, tree));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the front of a tree --------------------------------------------------------------------- */

static ftk_status
front_cut(struct cut *cut, kiln_slice high)
{
    ftk_status rc;

    cut->low.key = (kiln_slice){"", 0};
    cut->high.key = high;
    FTK_TRY(range_find(cut));
    rc = cut_run(cut, range_cut);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
tree_free_below(kiln_txn *txn, struct tree *tree, kiln_slice high, bool reads, uint64_t *freed_out)
{
    struct cut cut = {.txn = txn, .tree = tree, .kind = reads ? CUT_FREE : CUT_UNREAD};
    ftk_status rc;

    FTK_ASSERT(tree->id == DETACHED_COLL && txn->writer.born.list.count == 0);
    rc = front_cut(&cut, high);
    *freed_out = cut.keys;
    return rc;
}

ftk_status
tree_cut_below(kiln_txn *txn, struct tree *tree, kiln_slice high, uint64_t *removed_out)
{
    struct cut cut = {.txn = txn, .tree = tree, .kind = CUT_MOVED};
    ftk_status rc;

    *removed_out = 0;
    FTK_TRY(front_cut(&cut, high));
    tree_count_lose(txn, tree, cut.keys);
    *removed_out = cut.keys;
out:
    return rc;
}

ftk_status
tree_cut_ahead(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high)
{
    struct cut cut = {.txn = txn, .tree = tree, .low.key = low, .high.key = high};
    struct page_ref *leaves = NULL;
    uint32_t parent, from, count;
    uint64_t ids[AHEAD_LEAVES];
    size_t absent = 0;
    ftk_status rc;

    if (tree->height < 2)
        return FTK_OK;
    FTK_TRY(edges_find(&cut));
    parent = cut.high.path.depth - 2;
    FTK_TRY(tree_children_take(txn, cut.high.path.ref[parent], 1, &leaves, &count));
    from = cut.fork >= parent ? cut.low.path.pos[parent] : 0;
    for (uint32_t i = from; i < cut.high.path.pos[parent] && i < count; i++) {
        const uint64_t page = page_ref_id(leaves[i]);

        if (absent < AHEAD_LEAVES && page < txn->fast->pages_max &&
            cache_is_absent(txn->fast, page))
            ids[absent++] = page;
    }
    rc = cache_fetch_many(txn->cache, ids, absent, 0);
out:
    ftk_free(leaves);
    return rc;
}
