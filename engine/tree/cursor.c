/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/cursor.c -- cursors.  Invariants: engine/tree/cursor.h. */
#include "engine/tree/cursor.h"

#include <string.h>

#include "engine/tree/cursor_ahead.h"
#include "engine/tree/cursor_step.h"
#include "engine/tree/layers/layers_scan.h"
#include "engine/tree/layers/layers_usage.h"
#include "engine/tree/values/slab.h"
#include "ftk/mem.h"

enum {
    AHEAD_BYTES = 256 << 10, /* read ahead by short scans: a sixteenth of the smallest cache; */
    AHEAD_STEPS = 4,         /* a part of it for each leaf that they have done */
    LONG_SCAN = 16,          /* leaves: from then on a scan reads further ahead, */
    LONG_AHEAD = 4,          /* times what it has done, and when it has done a part of that, more */
    ITEM_LINES_MAX = 4,   /* prefetched of one item: the rest of a longer one follows by itself */
    ARRAYS_MAX = 16 * 64, /* bytes, of the slot arrays of the next leaf */
};

FTK_INLINE void
release_run(kiln_cursor *cursor)
{
    if (FTK_LIKELY(cursor->held_first == 0))
        return;
    lent_run_unpin(
        cursor->txn->cache,
        (struct lent_run){cursor->held_first, (uint32_t)cursor->held_count, cursor->held_copy});
    cursor->held_first = 0;
    cursor->held_copy = NULL;
}

FTK_INLINE void
unpin(kiln_cursor *cursor)
{
    release_run(cursor);
    if (cursor->pinned != 0)
        cache_unpin(cursor->txn->fast, cursor->pinned);
    cursor->pinned = 0;
}

/* Invariants 1, 2 and 3. */
static bool
is_sound(const kiln_cursor *cursor)
{
    if (!cursor->positioned)
        return !cursor->plain && !cursor->sought;
    if (cursor->pinned == 0) /* known by its key alone */
        return cursor->keyed && !cursor->plain && !cursor->sought &&
               cursor->changes != cursor->tree->changes;
    return cursor->path.depth > 0 && cursor->pinned == cursor->path.page[cursor->path.depth - 1] &&
           (cursor->deleted || cursor->path.pos[cursor->path.depth - 1] < cursor->leaf_count ||
            cursor->txn->write);
}

void
cursor_unposition(kiln_cursor *cursor)
{
    unpin(cursor);
    if (FTK_UNLIKELY(cursor->scan != NULL))
        layers_scan_unplace(cursor->scan);
    cursor->positioned = false;
    cursor->plain = false;
    cursor->sought = false;
    cursor->deleted = false;
    FTK_DEBUG_ASSERT(is_sound(cursor));
}

/* From here on it is known by cursor->key alone (invariant 2). */
static void
keep_key_alone(kiln_cursor *cursor)
{
    unpin(cursor);
    if (cursor->scan != NULL)
        layers_scan_unplace(cursor->scan);
    cursor->keyed = true;
    cursor->plain = false;
    cursor->sought = false;
    cursor->changes = cursor->tree->changes - 1;
    FTK_DEBUG_ASSERT(is_sound(cursor));
}

/* A step from an item has failed, memory or a read: the cursor stays there.  An item whose key was
 * not kept is the last or the first of its leaf, where the step began. */
static void
stay(kiln_cursor *cursor, bool forward)
{
    struct node leaf;

    FTK_ASSERT(cursor->positioned);
    if (!cursor->keyed) {
        leaf = tree_node(cursor->txn, cursor->pinned);
        if (node_count(leaf.page) == 0) { /* no sound tree: nothing to stay at */
            cursor_unposition(cursor);
            return;
        }
        cursor->key_size = node_key(leaf, forward ? node_count(leaf.page) - 1 : 0, cursor->key);
    }
    keep_key_alone(cursor);
}

void
cursor_let_go(kiln_cursor *cursor)
{
    if (!cursor->positioned)
        return;
    if (!cursor->keyed)
        cursor->key_size =
            node_key(cursor->leaf, cursor->path.pos[cursor->path.depth - 1], cursor->key);
    cursor->deleted = false; /* the item may be there again */
    keep_key_alone(cursor);
}

static unsigned
fetch_flags(const kiln_cursor *cursor)
{
    return cursor->flags & KILN_CURSOR_SCAN ? CACHE_SCAN : 0;
}

static struct node
leaf_node(const kiln_cursor *cursor)
{
    return tree_node(cursor->txn, cursor->path.page[cursor->path.depth - 1]);
}

static uint32_t *
leaf_pos(kiln_cursor *cursor)
{
    return &cursor->path.pos[cursor->path.depth - 1];
}

/* Pin the leaf of the path and leave the epoch.  An error: the leaf pinned before stays so. */
static ftk_status
settle(kiln_cursor *cursor)
{
    uint64_t leaf = cursor->path.page[cursor->path.depth - 1];

    FTK_DEBUG_ASSERT(node_level(leaf_node(cursor).page) == 0);
    if (leaf != cursor->pinned) {
        if (FTK_UNLIKELY(cache_pins_many(cursor->txn->fast, leaf))) {
            cache_leave(cursor->txn->slot);
            return FTK_FAIL(FTK_NOMEM, "too many cursors and readers on one page: the limit is %d",
                            CACHE_PINS_MOST);
        }
        unpin(cursor);
        cache_pin(cursor->txn->fast, leaf);
        cursor->pinned = leaf;
        cursor->prefix_page = 0;
    } else {
        release_run(cursor);
    }
    cursor->changes = cursor->tree->changes;
    cursor->leaf = leaf_node(cursor);
    cursor->leaf_count = node_count(cursor->leaf.page);
    cursor->scanning = false;
    cache_leave(cursor->txn->slot);
    return FTK_OK;
}

/* Positioned on an item: keep its key where the tree may change. */
static ftk_status
arrived(kiln_cursor *cursor)
{
    cursor->positioned = true;
    cursor->deleted = false;
    cursor->sought = false;
    cursor->plain = !cursor->txn->write && !cursor->has_high;
    cursor->keyed = cursor->txn->write;
    if (cursor->keyed)
        cursor->key_size = node_key(leaf_node(cursor), *leaf_pos(cursor), cursor->key);
    FTK_DEBUG_ASSERT(is_sound(cursor));
    return FTK_OK;
}

static ftk_status
nothing(kiln_cursor *cursor)
{
    cursor_unposition(cursor);
    return cursor->tree->dropped ? FTK_ANSWER(FTK_NOTFOUND, "the collection was dropped")
                                 : FTK_ANSWER(FTK_NOTFOUND, "no further item");
}

/* ---- stepping over leaf ends ----------------------------------------------------------------- */

/* Children of the parent that come next are read ahead. */
static void
read_ahead(kiln_cursor *cursor, uint64_t parent_id, struct node parent, uint32_t pos, bool forward)
{
    uint64_t ids[AHEAD_BYTES / PAGE_BYTES_MIN];
    uint32_t count = node_count(parent.page);
    uint32_t from = pos + 1, n = 0, most;

    if (!(cursor->flags & KILN_CURSOR_SCAN) || cursor->txn->reader.nowait)
        return;
    if (cursor->tree->part) /* its scan reads ahead for it: engine/tree/layers/layers_scan.c */
        return;
    if (++cursor->scanned >= LONG_SCAN || !forward) {
        if (cursor->scanned >= cursor->scan_on)
            cursor->scan_on = cursor->scanned + 1 +
                              tree_scan_on(cursor->txn, &cursor->path, forward,
                                           (uint64_t)cursor->scanned * LONG_AHEAD) /
                                  LONG_AHEAD;
        return;
    }
    most = AHEAD_BYTES / parent.bytes;
    if (cursor->scanned < AHEAD_STEPS)
        most = most / AHEAD_STEPS * cursor->scanned;
    if (cursor->ahead_page == parent_id) {
        if (pos + most / 2 < cursor->ahead_pos)
            return;
        from = cursor->ahead_pos > from ? cursor->ahead_pos : from;
    }
    for (; from + n < count && from + n <= pos + most; n++)
        ids[n] = page_ref_id(node_child(parent.page, from + n));
    cursor->ahead_page = parent_id;
    cursor->ahead_pos = from + n;
    if (n > 0)
        cache_prefetch(cursor->txn->cache, ids, n, CACHE_SCAN);
}

/* ---- looking ahead: what the next items touch is on its way while this one is looked at ------ */

/* Where the leaf of this entry lies will be asked one leaf later, and the next entry's after it. */
static void
frame_ahead(const kiln_txn *txn, const uint8_t *parent, uint32_t pos)
{
    uint64_t leaf = pos < node_count(parent) ? page_ref_id(node_child(parent, pos)) : 0;

    if (leaf < txn->fast->pages_max)
        tree_prefetch_frame(txn, leaf);
    if (pos + 1 < node_count(parent))
        FTK_PREFETCH(node_body(parent, pos + 1));
}

/* The scan is in a leaf; `next`: the leaf behind it, 0: not known. */
static void
scan_leaf(kiln_cursor *cursor, uint64_t next)
{
    const struct cache_fast *fast = cursor->txn->fast;
    struct node leaf = leaf_node(cursor);
    uint32_t body, arrays;

    cursor->scanning = !cursor->txn->write && !txn_is_beside(cursor->txn); /* nobody changes it */
    cursor->next_leaf = next < fast->pages_max ? next : 0;
    if (!cursor->scanning || node_count(leaf.page) == 0)
        return;
    body = (leaf.bytes - node_heap_at(leaf)) / node_count(leaf.page);
    cursor->item_lines = (body + 2 * 63) / 64;
    if (cursor->item_lines > ITEM_LINES_MAX)
        cursor->item_lines = ITEM_LINES_MAX;
    if (cursor->next_leaf == 0)
        return;
    arrays = node_arrays_end(leaf.page); /* the next leaf will be much like this one */
    if (arrays > ARRAYS_MAX)
        arrays = ARRAYS_MAX;
    FTK_PREFETCH((const char *)(uintptr_t)cache_state(fast, next), 1);
    for (uint32_t at = 0; at < arrays; at += 64)
        FTK_PREFETCH(cache_address_hint(fast, next) + at);
}

void
cursor_prefetch_next_leaf(kiln_cursor *cursor)
{
    kiln_txn *txn = cursor->txn;

    cache_enter(txn->fast, txn->slot);
    if (cache_use(txn->fast, cursor->next_leaf)) {
        const uint8_t *page = cache_address(txn->fast, cursor->next_leaf);
        uint32_t count = node_level(page) == 0 ? node_count(page) : 0;
        for (uint32_t pos = 0; pos < CURSOR_AHEAD_ITEMS && pos < count; pos++)
            cursor_prefetch_item(cursor, page, pos);
    }
    cache_leave(txn->slot);
    cursor->next_leaf = 0;
}

/* The first step forward after a seek: a scan begins. */
static void
scan_begin(kiln_cursor *cursor)
{
    kiln_txn *txn = cursor->txn;
    const struct tree_path *path = &cursor->path;
    const uint8_t *leaf = leaf_node(cursor).page;
    uint64_t next = 0;
    uint32_t d = path->depth - 1;

    if (d > 0) {
        cache_enter(txn->fast, txn->slot);
        if (cache_use(txn->fast, path->page[d - 1])) {
            const uint8_t *parent = cache_address(txn->fast, path->page[d - 1]);
            if (path->pos[d - 1] + 1 < node_count(parent))
                next = page_ref_id(node_child(parent, path->pos[d - 1] + 1));
            frame_ahead(txn, parent, path->pos[d - 1] + 2);
        }
        cache_leave(txn->slot);
    }
    scan_leaf(cursor, next);
    for (uint32_t i = 1; i <= CURSOR_AHEAD_ITEMS && *leaf_pos(cursor) + i < cursor->leaf_count; i++)
        cursor_prefetch_item(cursor, leaf, *leaf_pos(cursor) + i);
}

/*
 * To the leaf before or behind this one; FTK_NOTFOUND: there is none.  On FTK_OK inside an epoch
 * and path complete, leaf pos at its near end.  The path is valid (the tree did not change).
 * *next_out: forward, the leaf behind that one under the same parent, 0: none.
 */
static ftk_status
step_leaf(kiln_cursor *cursor, bool forward, uint64_t *next_out)
{
    kiln_txn *txn = cursor->txn;
    struct tree_path *path = &cursor->path;
    uint32_t d = path->depth - 1;
    bool again;
    ftk_status rc;

    cache_enter(txn->fast, txn->slot);
    while (d-- > 0) { /* up to a page with a neighbour */
        FTK_TRY(tree_use(txn, cursor->tree, path->page[d], 0, &again));
        /* It may have been read anew meanwhile. */
        FTK_TRY(tree_check_page(txn, path->ref[d], path->depth - 1 - d));
        struct node node = tree_node(txn, path->page[d]);
        if (forward ? path->pos[d] + 1 < node_count(node.page) : path->pos[d] > 0)
            break;
    }
    if (d == UINT32_MAX) {
        rc = FTK_ANSWER(FTK_NOTFOUND, "no further item");
        goto out;
    }
    path->pos[d] += forward ? 1 : UINT32_MAX;
    for (; d + 1 < path->depth; d++) { /* down to the leaf */
        struct node node = tree_node(txn, path->page[d]);
        uint32_t level = path->depth - 2 - d;
        struct page_ref ref = node_child(node.page, path->pos[d]);
        uint64_t child = page_ref_id(ref);
        if (level == 0)
            read_ahead(cursor, path->page[d], node, path->pos[d], forward);
        if (level == 0 && forward) {
            *next_out = path->pos[d] + 1 < node_count(node.page)
                            ? page_ref_id(node_child(node.page, path->pos[d] + 1))
                            : 0;
            frame_ahead(txn, node.page, path->pos[d] + 2);
        }
        path->page[d + 1] = child;
        path->ref[d + 1] = ref;
        cursor->leaves_passed += level == 0;
        if (level == 0 && cursor_predicts(cursor) && FTK_UNLIKELY(!tree_is_resident(txn, child))) {
            cursor_leaves_read(cursor, forward);
            txn_enter(txn);
        }
        if (FTK_UNLIKELY(level == 0 && txn_is_beside(txn))) {
            cache_leave(txn->slot);
            rc = window_settle(txn, child);
            cache_enter(txn->fast, txn->slot);
            if (rc != FTK_OK)
                goto out;
        }
        FTK_TRY(tree_use(txn, cursor->tree, child, level == 0 ? fetch_flags(cursor) : 0, &again));
        cache_hit(txn->slot, !again);
        if (FTK_UNLIKELY(again) && level == 0 && txn->write) /* for the put that may follow */
            tree_walk_missing(txn_walk(txn, cursor->tree), child);
        FTK_TRY(tree_check_page(txn, ref, level));
        uint32_t count = node_count(cache_address(txn->fast, child));
        path->pos[d + 1] = forward || count == 0 ? 0 : count - 1;
    }
    rc = FTK_OK;
out:
    if (rc != FTK_OK)
        cache_leave(txn->slot);
    return rc;
}

/* The leaf position may be behind the last item (or the leaf empty): go on to an item.  After an
 * error other than FTK_NOTFOUND the path is of no use: the caller lets the cursor stay, or takes
 * its place from it. */
static ftk_status
normalize(kiln_cursor *cursor, bool forward)
{
    uint64_t next = 0;
    ftk_status rc;

    while (*leaf_pos(cursor) >= node_count(leaf_node(cursor).page)) {
        rc = step_leaf(cursor, forward, &next);
        if (rc == FTK_OK)
            rc = settle(cursor);
        if (rc != FTK_OK)
            return rc == FTK_NOTFOUND ? nothing(cursor) : rc;
        if (forward)
            scan_leaf(cursor, next);
    }
    return arrived(cursor);
}

/* ---- bounds ---------------------------------------------------------------------------------- */

static ftk_status
stop_outside_bounds(kiln_cursor *cursor)
{
    struct node node = leaf_node(cursor);

    if (cursor->has_high &&
        node_compare(node, *leaf_pos(cursor), cursor->high, cursor->high_size) >= 0)
        return nothing(cursor);
    if (cursor->has_low && node_compare(node, *leaf_pos(cursor), cursor->low, cursor->low_size) < 0)
        return nothing(cursor);
    return FTK_OK;
}

static bool
is_leaf_below_high(const kiln_cursor *cursor)
{
    return node_compare(cursor->leaf, cursor->leaf_count - 1, cursor->high, cursor->high_size) < 0;
}

FTK_INLINE ftk_status
check_bounds(kiln_cursor *cursor, ftk_status rc)
{
    if (rc != FTK_OK || (!cursor->has_low && !cursor->has_high))
        return rc;
    return stop_outside_bounds(cursor);
}

ftk_status
cursor_bounds(kiln_cursor *cursor, kiln_slice low, kiln_slice high)
{
    if (low.size > NODE_KEY_MAX || high.size > NODE_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "range bound too long: the limit is %d bytes", NODE_KEY_MAX);
    cursor->has_low = low.data != NULL;
    cursor->has_high = high.data != NULL;
    cursor->low_size = (uint32_t)low.size;
    cursor->high_size = (uint32_t)high.size;
    if (cursor->has_low)
        memcpy(cursor->low, low.data, low.size);
    if (cursor->has_high)
        memcpy(cursor->high, high.data, high.size);
    cursor_unposition(cursor);
    return FTK_OK;
}

/* ---- moves ----------------------------------------------------------------------------------- */

/* The direction is that in which the cursor is likely to move next. */
static ftk_status
seek_raw(kiln_cursor *cursor, const void *key, size_t key_size, bool forward)
{
    struct tree_path *path = &cursor->path;
    const bool predicts = cursor_predicts(cursor) && cursor->tree->height > 1;
    ftk_status rc;

    if (page_ref_is_none(cursor->tree->root))
        return nothing(cursor);
    unpin(cursor);
    cursor_scan_end(cursor, forward);
    rc = tree_descend(cursor->txn, cursor->tree, key, key_size,
                      predicts ? TREE_SKIP_ABSENT_LEAF : fetch_flags(cursor), path);
    if (rc == FTK_OK && predicts && FTK_UNLIKELY(path->page[path->depth - 1] == 0)) {
        cursor_leaves_read(cursor, forward);
        rc = tree_descend(cursor->txn, cursor->tree, key, key_size, 0, path);
    }
    return rc == FTK_OK ? settle(cursor) : rc;
}

/* The end of a seek.  One that fails leaves the cursor on no item. */
FTK_INLINE ftk_status
seek_end(kiln_cursor *cursor, ftk_status rc)
{
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        cursor_unposition(cursor);
    return check_bounds(cursor, rc);
}

ftk_status
cursor_seek(kiln_cursor *cursor, const void *key, size_t key_size)
{
    ftk_status rc;

    if (cursor->has_low && ftk_bytes_compare(key, key_size, cursor->low, cursor->low_size) < 0) {
        key = cursor->low;
        key_size = cursor->low_size;
    }
    if (FTK_UNLIKELY(cursor->tree->layers != NULL))
        return layers_cursor_seek(cursor, (kiln_slice){key, key_size}, LAYERS_AT_OR_AFTER);
    rc = seek_raw(cursor, key, key_size, true);
    if (rc == FTK_OK)
        rc = normalize(cursor, true);
    cursor->scanned = cursor->scan_on = 0;
    cursor->sought = rc == FTK_OK && !cursor->txn->write;
    cursor->plain = false; /* the next step looks */
    return seek_end(cursor, rc);
}

/* To the last item below the path's position; errors as those of normalize. */
static ftk_status
step_back(kiln_cursor *cursor)
{
    uint64_t next;
    ftk_status rc;

    if (*leaf_pos(cursor) > 0) {
        (*leaf_pos(cursor))--;
        release_run(cursor);
        return arrived(cursor);
    }
    rc = step_leaf(cursor, false, &next);
    if (rc == FTK_OK)
        rc = settle(cursor);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? nothing(cursor) : rc;
    return normalize(cursor, false);
}

ftk_status
cursor_seek_before(kiln_cursor *cursor, const void *key, size_t key_size)
{
    ftk_status rc;

    if (cursor->has_high && ftk_bytes_compare(key, key_size, cursor->high, cursor->high_size) >= 0)
        return cursor_last(cursor);
    if (FTK_UNLIKELY(cursor->tree->layers != NULL))
        return layers_cursor_seek(cursor, (kiln_slice){key, key_size}, LAYERS_AT_OR_BEFORE);
    rc = seek_raw(cursor, key, key_size, false);
    if (rc == FTK_OK)
        rc = cursor->path.exact ? arrived(cursor) : step_back(cursor);
    return seek_end(cursor, rc);
}

ftk_status
cursor_first(kiln_cursor *cursor)
{
    if (cursor->has_low)
        return cursor_seek(cursor, cursor->low, cursor->low_size);
    return cursor_seek(cursor, "", 0);
}

ftk_status
cursor_last(kiln_cursor *cursor)
{
    ftk_status rc;

    if (FTK_UNLIKELY(cursor->tree->layers != NULL))
        return layers_cursor_seek(cursor,
                                  cursor->has_high ? (kiln_slice){cursor->high, cursor->high_size}
                                                   : (kiln_slice){0},
                                  LAYERS_BEFORE);
    if (cursor->has_high) {
        rc = seek_raw(cursor, cursor->high, cursor->high_size, false);
        if (rc == FTK_OK)
            rc = step_back(cursor);
        return seek_end(cursor, rc);
    }
    if (page_ref_is_none(cursor->tree->root))
        return nothing(cursor);
    unpin(cursor);
    cursor_scan_end(cursor, false);
    rc = tree_descend_edge(cursor->txn, cursor->tree, true, fetch_flags(cursor), &cursor->path);
    if (rc == FTK_OK)
        rc = settle(cursor);
    if (rc == FTK_OK)
        rc = normalize(cursor, false);
    return seek_end(cursor, rc);
}

/* The tree changed under the cursor: find the place again.  *at_out: the item itself is there.
 * FTK_NOTFOUND: the tree is empty, the place is kept. */
static ftk_status
refresh(kiln_cursor *cursor, bool *at_out)
{
    ftk_status rc;

    *at_out = true;
    if (cursor->changes == cursor->tree->changes && !cursor->deleted)
        return FTK_OK;
    *at_out = false;
    if (page_ref_is_none(cursor->tree->root))
        return FTK_ANSWER(FTK_NOTFOUND, "no further item");
    rc = seek_raw(cursor, cursor->key, cursor->key_size, true);
    if (rc == FTK_OK)
        *at_out = cursor->path.exact;
    return rc;
}

/* The end of a step.  One that fails leaves the cursor where it was. */
static ftk_status
step_end(kiln_cursor *cursor, bool forward, ftk_status rc)
{
    if (FTK_UNLIKELY(rc != FTK_OK && rc != FTK_NOTFOUND))
        stay(cursor, forward);
    return check_bounds(cursor, rc);
}

/* Not inlined, so that the common step in cursor_next saves no registers. */
static __attribute__((noinline)) ftk_status
next_slow(kiln_cursor *cursor)
{
    bool at;
    ftk_status rc;

    if (!cursor->positioned)
        return cursor_first(cursor);
    if (cursor->tree->layers != NULL)
        return layers_cursor_step(cursor, true);
    if (cursor->sought)
        scan_begin(cursor);
    rc = refresh(cursor, &at);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? nothing(cursor) : step_end(cursor, true, rc);
    if (at) {
        (*leaf_pos(cursor))++;
        release_run(cursor);
    }
    if (FTK_LIKELY(*leaf_pos(cursor) < node_count(leaf_node(cursor).page)))
        rc = arrived(cursor);
    else
        rc = normalize(cursor, true);
    rc = step_end(cursor, true, rc);
    if (rc != FTK_OK)
        return rc;
    if (cursor->has_high && cursor->scanning && *leaf_pos(cursor) == 0)
        cursor->plain = is_leaf_below_high(cursor);
    cursor_look_ahead(cursor, *leaf_pos(cursor));
    return FTK_OK;
}

ftk_status
cursor_next(kiln_cursor *cursor)
{
    return FTK_LIKELY(cursor_next_in_leaf(cursor)) ? FTK_OK : next_slow(cursor);
}

ftk_status
cursor_next_leaf(kiln_cursor *cursor)
{
    FTK_ASSERT(cursor->positioned && cursor->pinned != 0);
    *leaf_pos(cursor) = node_count(leaf_node(cursor).page);
    return step_end(cursor, true, normalize(cursor, true));
}

ftk_status
cursor_prev(kiln_cursor *cursor)
{
    const bool is_unbounded = cursor->plain && !cursor->has_low;
    bool at;
    ftk_status rc;

    if (FTK_LIKELY(is_unbounded && *leaf_pos(cursor) > 0 && cursor->held_first == 0)) {
        --*leaf_pos(cursor);
        return FTK_OK;
    }
    if (!cursor->positioned)
        return cursor_last(cursor);
    if (cursor->tree->layers != NULL)
        return layers_cursor_step(cursor, false);
    rc = refresh(cursor, &at);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? nothing(cursor) : step_end(cursor, false, rc);
    return step_end(cursor, false, step_back(cursor));
}

ftk_status
cursor_item(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out)
{
    struct node_entry entry;
    ftk_status rc;
    bool at;

    if (FTK_UNLIKELY(!cursor->plain)) {
        if (key_out != NULL)
            *key_out = (kiln_slice){NULL, 0};
        if (value_out != NULL)
            *value_out = (kiln_slice){NULL, 0};
        if (cursor->tree->layers != NULL)
            return layers_cursor_item(cursor, key_out, value_out);
        if (!cursor->positioned || cursor->deleted)
            return FTK_FAIL(FTK_STATE, "the cursor is not on an item");
        rc = refresh(cursor, &at);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && !at)) {
            cursor->changes = cursor->tree->changes - 1; /* look again each time */
            return FTK_FAIL(FTK_STATE, "the cursor's item was deleted");
        }
        if (rc != FTK_OK)
            return step_end(cursor, true, rc);
    }
    FTK_DEBUG_ASSERT(cursor->leaf.page == leaf_node(cursor).page);
    node_entry(cursor->leaf, *leaf_pos(cursor), &entry);
    if (key_out != NULL) {
        const uint8_t *page = cursor->leaf.page;
        uint32_t prefix = node_prefix_bytes(page);
        /* In a leaf that cannot change the prefix is copied once. */
        if (cursor->prefix_page != cursor->pinned || cursor->txn->write)
            memcpy(cursor->key, page + PAGE_HEADER_BYTES, prefix);
        cursor->prefix_page = cursor->pinned;
        cursor->key_size = node_entry_key(&entry, prefix, cursor->key);
        *key_out = (kiln_slice){cursor->key, cursor->key_size};
    }
    if (value_out == NULL)
        return FTK_OK;
    *value_out = (kiln_slice){entry.value, entry.value_size};
    if (!entry.large)
        return FTK_OK;
    if (cursor->held_first == 0) {
        struct lent_run run;
        cursor_values_read(cursor, entry.value);
        if (cursor->scanning && cursor->plain)
            slab_prefetch_next(cursor->txn, cursor->leaf, *leaf_pos(cursor));
        rc = value_borrow(cursor->txn, entry.value, &run, value_out);
        if (rc != FTK_OK)
            return rc;
        cursor->held_first = run.first;
        cursor->held_count = run.pages;
        cursor->held_copy = run.copy;
        cursor->held_data = value_out->data;
    } else {
        *value_out = (kiln_slice){cursor->held_data, (size_t)value_ref_size(entry.value)};
    }
    return FTK_OK;
}

static inline kiln_cursor *
source_of(const kiln_cursor *cursor)
{
    return layers_scan_top(cursor->scan)->cursor;
}

const kiln_cursor *
cursor_source(const kiln_cursor *cursor)
{
    return cursor->tree->layers == NULL ? cursor : source_of(cursor);
}

void
cursor_entry(const kiln_cursor *cursor, struct node_entry *entry_out)
{
    const kiln_cursor *source = cursor_source(cursor);

    if (source->pinned == 0) /* a key of an unsorted layer */
        *entry_out = (struct node_entry){.value = source->key};
    else
        node_entry(source->leaf, source->path.pos[source->path.depth - 1], entry_out);
}

void
cursor_value_ahead(kiln_cursor *cursor, const uint8_t *ref)
{
    cursor_values_read(cursor->tree->layers == NULL ? cursor : source_of(cursor), ref);
}

/* ---- many items in one call ------------------------------------------------------------------ */

/* The cursor is at this key again, or where it would be, and knows nothing else (invariant 2). */
static void
return_to(kiln_cursor *cursor, const uint8_t *key, size_t key_size, bool deleted)
{
    memcpy(cursor->key, key, key_size);
    cursor->key_size = (uint32_t)key_size;
    cursor->positioned = true;
    cursor->deleted = deleted;
    keep_key_alone(cursor);
}

/* The present item becomes the next entry.  FTK_TRUNCATED: it does not fit. */
static ftk_status
item_copy(kiln_cursor *cursor, kiln_entries *entries)
{
    size_t *offsets = entries->offsets + 2 * entries->count;
    struct node_entry entry = {0};
    uint64_t value_size;
    kiln_slice key;
    uint8_t *to;
    ftk_status rc;

    FTK_TRY(cursor_item(cursor, &key, NULL));
    if (FTK_UNLIKELY(cursor->tree->layers != NULL))
        cursor = source_of(cursor);
    if (!(entries->flags & KILN_ENTRIES_KEYS) && cursor->pinned != 0) /* else an unsorted layer */
        node_entry(cursor->leaf, *leaf_pos(cursor), &entry);
    value_size = entry.large ? value_ref_size(entry.value) : entry.value_size;
    if (FTK_UNLIKELY(value_size > KILN_VALUE_MAX))
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "large value of %llu bytes", (unsigned long long)value_size));
    if (key.size + value_size > entries->bytes_capacity - offsets[0]) {
        entries->bytes_needed = entries->count == 0 ? key.size + value_size : 0;
        FTK_TRY(FTK_ANSWER(FTK_TRUNCATED, "the next entry needs a larger buffer"));
    }
    to = (uint8_t *)entries->bytes + offsets[0];
    memcpy(to, key.data, key.size);
    if (FTK_UNLIKELY(entry.large)) {
        cursor_values_read(cursor, entry.value);
        FTK_TRY(value_read(cursor->txn, entry.value, 0, to + key.size, value_size));
    } else if (value_size > 0) {
        memcpy(to + key.size, entry.value, value_size);
    }
    offsets[1] = offsets[0] + key.size;
    offsets[2] = offsets[1] + value_size;
    entries->count++;
out:
    return rc;
}

/* The same with a function for the value. */
static ftk_status
item_copy_with(kiln_cursor *cursor, kiln_entries *entries, cursor_value_copy *copy)
{
    size_t *offsets = entries->offsets + 2 * entries->count;
    const size_t left = entries->bytes_capacity - offsets[0];
    struct tree_look look = {0};
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_item(cursor, &key, NULL));
    if (key.size <= left) {
        look.buffer = (uint8_t *)entries->bytes + offsets[0] + key.size;
        look.buffer_size = left - key.size;
    }
    FTK_TRY(copy(cursor, key, &look));
    if (key.size + look.size > left) {
        entries->bytes_needed = entries->count == 0 ? key.size + look.size : 0;
        FTK_TRY(FTK_ANSWER(FTK_TRUNCATED, "the next entry needs a larger buffer"));
    }
    memcpy((uint8_t *)entries->bytes + offsets[0], key.data, key.size);
    offsets[1] = offsets[0] + key.size;
    offsets[2] = offsets[1] + look.size;
    entries->count++;
out:
    return rc;
}

/* Whether one more item fits, or is there at all, shows when the cursor has left the one before.
 * Then it returns by that one's key, which cannot fail. */
ftk_status
cursor_many(kiln_cursor *cursor, bool forward, kiln_entries *entries, cursor_value_copy *copy)
{
    bool positioned = cursor->positioned, deleted = cursor->deleted;
    const bool copies_leaves = forward && copy == NULL;
    bool here = entries->flags & KILN_ENTRIES_HERE;
    uint8_t start[NODE_KEY_BUFFER];
    uint32_t start_size = cursor->key_size;
    ftk_status rc = FTK_OK;

    if (positioned && !cursor->keyed)
        start_size = node_key(cursor->leaf, *leaf_pos(cursor), start);
    else if (positioned)
        memcpy(start, cursor->key, start_size);
    entries->offsets[0] = entries->count = 0;
    for (; rc == FTK_OK && entries->count < entries->capacity; here = false) {
        if (!here)
            rc = forward ? cursor_next(cursor) : cursor_prev(cursor);
        if (rc == FTK_OK)
            rc = FTK_LIKELY(copy == NULL) ? item_copy(cursor, entries)
                                          : item_copy_with(cursor, entries, copy);
        if (rc == FTK_OK && copies_leaves && cursor->plain && cursor->held_first == 0)
            cursor_leaf_copy(cursor, entries);
    }
    if (rc == FTK_OK)
        return FTK_OK;
    if (entries->count > 0) {
        const size_t *last = entries->offsets + 2 * (entries->count - 1);
        return_to(cursor, (const uint8_t *)entries->bytes + last[0], last[1] - last[0], false);
        return FTK_OK;
    }
    if (positioned && rc != FTK_NOTFOUND)
        return_to(cursor, start, start_size, deleted);
    else
        cursor_unposition(cursor);
    return rc;
}

bool
cursors_lend(const kiln_txn *txn, uint64_t page, struct lent_run *run_out)
{
    for (const kiln_cursor *cursor = txn->cursors; cursor != NULL; cursor = cursor->next) {
        if (cursor->pinned != 0 && cursor->pinned == page) {
            *run_out = (struct lent_run){page, 1, NULL};
            return true;
        }
        if (cursor->held_first != 0 && page - cursor->held_first < cursor->held_count) {
            *run_out = (struct lent_run){cursor->held_first, (uint32_t)cursor->held_count, NULL};
            return true;
        }
    }
    return false;
}

struct lent_copy *
txn_copy_find(const kiln_txn *txn, const void *data, size_t size)
{
    struct lent_copy *copy = lent_copies_find(&txn->copies, data);

    if (copy == NULL && !txn->write)
        copy = lent_find_copy(&txn->reader.lent, data, size);
    for (const kiln_cursor *at = txn->cursors; at != NULL && copy == NULL; at = at->next) {
        if (lent_copy_has(at->held_copy, data))
            copy = at->held_copy;
        else if (lent_copy_has(at->unpacked, data))
            copy = at->unpacked;
    }
    return copy;
}

/* ---- open, close ----------------------------------------------------------------------------- */

ftk_status
cursor_open_tree(kiln_txn *txn, struct tree *tree, uint32_t flags, kiln_cursor **cursor_out)
{
    kiln_cursor *cursor = NULL;
    ftk_status rc = in_place_end(txn);

    *cursor_out = NULL;
    if (rc == FTK_OK)
        rc = ftk_alloc(sizeof(*cursor), (void **)&cursor);
    if (rc != FTK_OK)
        return rc;
    if (tree_is_index(tree))
        layers_note_scan(txn, tree);
    memset(cursor, 0, offsetof(kiln_cursor, key));
    cursor->has_low = cursor->has_high = false;
    cursor->low_size = cursor->high_size = 0;
    cursor->txn = txn;
    cursor->tree = tree;
    cursor->flags = flags;
    cursor->next = txn->cursors;
    if (cursor->next != NULL)
        cursor->next->prev = cursor;
    txn->cursors = cursor;
    *cursor_out = cursor;
    return FTK_OK;
}

void
cursor_detach(kiln_cursor *cursor)
{
    unpin(cursor);
    cursor_scan_end(cursor, true);
    if (FTK_UNLIKELY(cursor->unpacked != NULL))
        lent_copy_drop(&cursor->txn->copies, cursor->unpacked);
    cursor->unpacked = NULL;
    FTK_ASSERT((cursor->prev == NULL) == (cursor->txn->cursors == cursor));
    if (cursor->prev != NULL)
        cursor->prev->next = cursor->next;
    else
        cursor->txn->cursors = cursor->next;
    if (cursor->next != NULL)
        cursor->next->prev = cursor->prev;
    cursor->next = cursor->prev = NULL;
    cursor->txn = NULL;
    cursor->tree = NULL;
    cursor->renewed = true; /* so that no move goes the short way */
}

void
cursor_close(kiln_cursor *cursor)
{
    if (cursor == NULL)
        return;
    if (cursor->txn != NULL)
        cursor_detach(cursor);
    if (FTK_UNLIKELY(cursor->scan != NULL))
        layers_scan_close(cursor->scan);
    ftk_free(cursor);
}
