/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/tree_count.c -- how many keys lie in a range, exactly.
 *
 * Pages above the leaves hold no counts, for every put would have to change them.  So a cursor goes
 * from leaf to leaf and adds up what their headers say; only the leaves at the two ends are
 * searched.  The tree knows the number of all its keys, so of a range that holds most of them the
 * rest is counted instead.
 */
#include "engine/tree/tree_count.h"

#include "engine/tree/cursor.h"
#include "engine/tree/detached.h"
#include "engine/tree/layers/layers.h"

enum {
    SCAN_LEAVES = 2,   /* behind so many a count reads ahead, and spares the cache */
    SHORT_LEAVES = 16, /* a range that has more is worth an estimate, which costs two searches */
    SMALL_LEAVES = 64, /* of a tree that is counted at once */
    HEADERS_AHEAD = 8, /* leaves, whose headers are prefetched */
};

/* Is the page in the cache and in its working set?  A look at such a page changes nothing. */
static bool
is_hot(const kiln_txn *txn, uint64_t page)
{
    return page < txn->fast->pages_max &&
           (atomic_load_explicit(cache_state(txn->fast, page), memory_order_acquire) &
            (CACHE_STATE_MASK | CACHE_REF | CACHE_RAW)) == (CACHE_RESIDENT | CACHE_REF);
}

/* Count the hot leaves after the cursor's that share its parent and lie below `high`, from their
 * headers alone.  The cursor's next leaf is then the one after them. */
static uint64_t
hot_leaves_skip(kiln_cursor *cursor, kiln_slice high)
{
    kiln_txn *txn = cursor->txn;
    struct tree_path *path = &cursor->path;
    uint32_t d = path->depth - 2, pos, end;
    uint64_t count = 0;
    struct node parent;

    if (path->depth < 2 || txn_is_beside(txn))
        return 0;
    cache_enter(txn->fast, txn->slot);
    if (is_hot(txn, path->page[d]) &&
        tree_page_fits(cache_address(txn->fast, path->page[d]), path->ref[d], 1)) {
        parent = tree_node(txn, path->page[d]);
        end = high.data != NULL ? node_child_pos(parent, high.data, (uint32_t)high.size)
                                : node_count(parent.page);
        for (pos = path->pos[d] + 1; pos < end; pos++) {
            struct page_ref ref = node_child(parent.page, pos);
            uint64_t ahead = page_ref_id(
                node_child(parent.page, pos + HEADERS_AHEAD < end ? pos + HEADERS_AHEAD : pos));

            if (ahead < txn->fast->pages_max)
                FTK_PREFETCH(cache_address_hint(txn->fast, ahead));
            if (!is_hot(txn, page_ref_id(ref)) ||
                !tree_page_fits(cache_address(txn->fast, page_ref_id(ref)), ref, 0))
                break;
            count += node_count(cache_address(txn->fast, page_ref_id(ref)));
            cache_hit(txn->slot, true);
            path->pos[d] = pos;
        }
    }
    cache_leave(txn->slot);
    return count;
}

/* Add the keys of [low, high), in no more than leaves_max leaves.  *done_out: these were all. */
static ftk_status
leaves_add(kiln_cursor *cursor, kiln_slice low, kiln_slice high, uint64_t leaves_max,
           uint64_t *count_inout, bool *done_out)
{
    ftk_status rc;

    cursor->flags = 0;
    *done_out = true;
    rc = cursor_seek(cursor, low.data != NULL ? low.data : "", low.data != NULL ? low.size : 0);
    for (uint64_t leaves = 1; rc == FTK_OK; leaves++) {
        uint32_t from = cursor->path.pos[cursor->path.depth - 1], to = cursor->leaf_count;
        bool exact;
        if (high.data != NULL)
            to = node_lower_bound(cursor->leaf, high.data, (uint32_t)high.size, &exact);
        *count_inout += to > from ? to - from : 0;
        if (to < cursor->leaf_count)
            break;
        if (leaves == leaves_max) {
            *done_out = false;
            break;
        }
        if (leaves == SCAN_LEAVES)
            cursor->flags = KILN_CURSOR_SCAN;
        if (leaves_max == UINT64_MAX)
            *count_inout += hot_leaves_skip(cursor, high);
        rc = cursor_next_leaf(cursor);
    }
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* All keys but those outside the range. */
static ftk_status
outside_subtract(kiln_cursor *cursor, kiln_slice low, kiln_slice high, uint64_t *count_out)
{
    const kiln_slice open = {NULL, 0};
    uint64_t outside = 0;
    bool done;
    ftk_status rc = FTK_OK;

    if (low.data != NULL)
        FTK_TRY(leaves_add(cursor, open, low, UINT64_MAX, &outside, &done));
    if (high.data != NULL)
        FTK_TRY(leaves_add(cursor, high, open, UINT64_MAX, &outside, &done));
    if (outside > cursor->tree->keys)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u has more keys than its count of %llu",
                         cursor->tree->id, (unsigned long long)cursor->tree->keys));
    *count_out = cursor->tree->keys - outside;
out:
    return rc;
}

ftk_status
tree_range_count(kiln_txn *txn, struct tree *tree, kiln_slice low, kiln_slice high,
                 uint64_t *count_out)
{
    kiln_cursor *cursor = NULL;
    uint64_t count = 0, estimate = 0;
    bool done;
    ftk_status rc;

    *count_out = 0;
    FTK_ASSERT(low.data == NULL || low.size <= NODE_KEY_MAX);
    FTK_ASSERT(high.data == NULL || high.size <= NODE_KEY_MAX);
    if (tree->layers != NULL)
        return layers_count(txn, tree, low, high, count_out);
    FTK_TRY(cursor_open_tree(txn, tree, 0, &cursor));
    FTK_TRY(leaves_add(cursor, low, high, SHORT_LEAVES, &count, &done));
    if (!done) {
        count = 0;
        if (tree_is_counted(tree))
            FTK_TRY(tree_range_estimate(txn, tree, low, high, &estimate));
        FTK_TRY(estimate > tree->keys / 2
                    ? outside_subtract(cursor, low, high, &count)
                    : leaves_add(cursor, low, high, UINT64_MAX, &count, &done));
    }
    *count_out = count;
out:
    cursor_close(cursor);
    return rc;
}

/* ---- uncounted trees ------------------------------------------------------------------------- */

void
tree_count_lose_about(kiln_txn *txn, struct tree *tree, uint64_t count)
{
    FTK_ASSERT(txn->write && atomic_load(&txn->db->detached.used));
    if (tree->height == 0) {
        tree_count_set(tree, 0);
        return;
    }
    tree->keys = count < tree->keys ? tree->keys - count : 1;
    tree->flags |= CATALOG_UNCOUNTED;
    atomic_store(&txn->db->detached.estimated, txn->writer.birth);
}

void
tree_count_if_small(kiln_txn *txn, struct tree *tree)
{
    const kiln_slice open = {NULL, 0};
    kiln_cursor *cursor = NULL;
    uint64_t count = 0;
    bool done;

    FTK_ASSERT(txn->write && tree->dirty);
    if (tree_is_counted(tree) || tree->height > 2)
        return;
    if (cursor_open_tree(txn, tree, 0, &cursor) != FTK_OK)
        return;
    if (leaves_add(cursor, open, open, SMALL_LEAVES, &count, &done) == FTK_OK && done && count > 0)
        tree_count_set(tree, count);
    cursor_close(cursor);
}

ftk_status
tree_count_defer(kiln_txn *txn, const struct tree *tree, uint64_t estimate)
{
    struct detached first;
    ftk_status rc;

    rc = detached_next_of(txn, tree->id, 0, &first);
    FTK_ASSERT(rc != FTK_NOTFOUND);
    FTK_TRY(rc);
    first.estimate += estimate;
    rc = detached_store(txn, &first);
out:
    return rc;
}

/* A tree that an earlier writer has counted may come from memory.  Its entry is then written too,
 * because that still needs the keys which are freed now. */
ftk_status
tree_count_settle(kiln_txn *txn, struct tree *tree, uint64_t freed, uint64_t carried)
{
    struct detached first;
    ftk_status rc = FTK_OK;

    tree->dirty = true;
    if (tree_is_counted(tree))
        goto out;
    if (freed >= tree->keys)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u has lost more keys than its count of %llu",
                         tree->id, (unsigned long long)tree->keys));
    tree->keys -= freed;
    atomic_store(&txn->db->detached.estimated, txn->writer.birth);
    rc = detached_next_of(txn, tree->id, 0, &first);
    if (rc == FTK_NOTFOUND) {
        tree_count_set(tree, tree->keys);
        rc = FTK_OK;
    } else if (rc == FTK_OK) {
        first.estimate += carried;
        first.estimate -= freed < first.estimate ? freed : first.estimate;
        rc = detached_store(txn, &first);
    }
out:
    return rc;
}

ftk_status
tree_count_abandon(kiln_txn *txn, struct tree *tree)
{
    uint64_t keys;
    ftk_status rc;

    FTK_TRY(tree_count_about(txn, tree, &keys));
    FTK_TRY(detached_disown(txn, tree->id));
    tree->dirty = true; /* as in tree_count_settle */
    if (!tree_is_counted(tree))
        tree_count_lose_about(txn, tree, tree->keys - keys);
out:
    return rc;
}

ftk_status
tree_count_pending(kiln_txn *txn, const struct tree *tree, uint64_t *count_out)
{
    const kiln_slice open = {NULL, 0};
    uint64_t gone = 0, keys;
    struct detached row;
    ftk_status rc;

    FTK_ASSERT(!tree_is_counted(tree));
    *count_out = 0;
    FTK_TRY(detached_next_of(txn, tree->id, 0, &row));
    do {
        FTK_TRY(tree_range_count(txn, &row.tree, open, open, &keys));
        gone += keys;
    } while ((rc = detached_next_of(txn, tree->id, row.number, &row)) == FTK_OK);
    if (rc == FTK_NOTFOUND) {
        *count_out = gone < tree->keys ? tree->keys - gone : 0;
        rc = FTK_OK;
    }
out:
    return rc;
}

ftk_status
tree_count_about(kiln_txn *txn, const struct tree *tree, uint64_t *count_out)
{
    struct detached first;
    ftk_status rc;

    *count_out = tree->keys;
    if (tree_is_counted(tree) || tree->part)
        return FTK_OK;
    rc = detached_next_of(txn, tree->id, 0, &first);
    if (rc == FTK_OK)
        *count_out = first.estimate < tree->keys ? tree->keys - first.estimate : 1;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A damaged row does not prevent the count. */
static ftk_status
count_read(kiln_txn *txn, const struct tree *tree, uint64_t *count_out)
{
    const kiln_slice open = {NULL, 0};
    struct tree copy = *tree;
    uint64_t remaining;
    ftk_status rc;

    FTK_TRY(tree_count_about(txn, tree, &remaining));
    if (remaining < tree->keys / 2 || tree_count_pending(txn, tree, count_out) != FTK_OK)
        rc = tree_range_count(txn, &copy, open, open, count_out);
out:
    return rc;
}

static void
count_offer(const kiln_txn *txn, const struct tree *tree, uint64_t count)
{
    kiln_db *db = txn->db;

    ftk_mutex_lock(&db->merger.mutex);
    db->detached.count =
        (struct db_count){tree->id, txn->snapshot.id, (int64_t)(count - tree->keys)};
    atomic_store(&db->detached.counted, !db->read_only);
    ftk_mutex_unlock(&db->merger.mutex);
    if (!db->read_only)
        db->merger.wake(db);
}

/* Invariant 2.  A secondary follows checkpoints, so it does not see when an error changes. */
static bool
offer_holds(const kiln_txn *txn, const struct db_count *count)
{
    const uint64_t estimated = atomic_load(&txn->db->detached.estimated);

    if (txn->db->secondary != NULL)
        return false;
    return estimated <= count->snapshot && estimated <= txn->snapshot.id;
}

static struct db_count
offer_last(kiln_db *db)
{
    struct db_count count;

    ftk_mutex_lock(&db->merger.mutex);
    count = db->detached.count;
    ftk_mutex_unlock(&db->merger.mutex);
    return count;
}

ftk_status
tree_count_all(kiln_txn *txn, const struct tree *tree, uint64_t *count_out)
{
    const struct db_count last = offer_last(txn->db);
    ftk_status rc;

    FTK_ASSERT(!tree_is_counted(tree) && tree->layers == NULL);
    *count_out = 0;
    FTK_TRY(in_place_end(txn)); /* before the tree is copied */
    if (last.coll == tree->id && offer_holds(txn, &last))
        *count_out = tree->keys + (uint64_t)last.error;
    else
        FTK_TRY(count_read(txn, tree, count_out));
    if (*count_out == 0)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u has pages, but no keys", tree->id));
    count_offer(txn, tree, *count_out);
out:
    return rc;
}

bool
tree_count_take(kiln_db *db, struct db_count *count_out)
{
    bool offered;

    if (!atomic_load(&db->detached.counted))
        return false;
    ftk_mutex_lock(&db->merger.mutex);
    *count_out = db->detached.count;
    offered = atomic_exchange(&db->detached.counted, false);
    ftk_mutex_unlock(&db->merger.mutex);
    return offered;
}

/* A tree that an earlier writer has counted may come from memory, so its entry is written too. */
void
tree_count_apply(const kiln_txn *txn, struct tree *tree, const struct db_count *count)
{
    FTK_ASSERT(txn->write && tree->id == count->coll);
    if (tree->layers != NULL || !offer_holds(txn, count))
        return;
    if (!tree_is_counted(tree))
        tree_count_set(tree, tree->keys + (uint64_t)count->error);
    tree->dirty = true;
}
