/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_scrub.c -- traces of deleted data: engine/tree/README.md, "Scrubbing". */
#include "engine/tree/tree_scrub.h"

#include "engine/page/node_scrub.h"

enum {
    CACHE_PART = 16, /* the leaves of a step stay in the cache until the writer needs them */
    AHEAD_LEAVES = 64,
};

static bool
is_below(const struct tree_move_key *key, const struct tree_move_key *high)
{
    return high->size == 0 || ftk_bytes_compare(key->bytes, key->size, high->bytes, high->size) < 0;
}

/* The unused bytes of a dirty page are cleared when it is written. */
static bool
page_has_traces(const kiln_txn *txn, uint64_t page)
{
    const struct node node = tree_node(txn, page);

    return node_has_remains(node) ||
           (!cache_is_dirty(txn->fast, page) && !node_unused_is_clear(node));
}

/* The number of pages from the root down to the last one with traces. */
static uint32_t
traces_depth(const kiln_txn *txn, const struct tree_path *path)
{
    uint32_t depth = path->depth;

    while (depth > 0 && !page_has_traces(txn, path->page[depth - 1]))
        depth--;
    return depth;
}

/* The separator before a leaf. */
struct separator {
    uint32_t depth; /* of its page in the path */
    uint32_t size;  /* of its replacement; 0: it needs none */
    uint8_t bytes[NODE_KEY_MAX];
};

/*
 * A separator that is a prefix of the leaf's first key shows only live data.  Any other may come
 * from a deleted key.  Its replacement is the shortest prefix of the first key that is above it,
 * and so is above every key of the previous leaf too.
 */
static ftk_status
separator_check(const kiln_txn *txn, const struct tree_path *path, struct separator *separator_out)
{
    const struct node leaf = tree_node(txn, path->page[path->depth - 1]);
    uint8_t old[NODE_KEY_MAX], first[NODE_KEY_MAX];
    uint32_t below = path->depth - 1;

    separator_out->size = 0;
    while (below > 0 && path->pos[below - 1] == 0)
        below--;
    if (below == 0 || node_count(leaf.page) == 0)
        return FTK_OK;
    const uint32_t depth = separator_out->depth = below - 1;
    const uint32_t old_size = node_key(tree_node(txn, path->page[depth]), path->pos[depth], old);
    const uint32_t first_size = node_key(leaf, 0, first);

    if (old_size <= first_size && memcmp(old, first, old_size) == 0)
        return FTK_OK;
    if (ftk_bytes_compare(old, old_size, first, first_size) > 0)
        return FTK_FAIL(FTK_CORRUPT, "page %llu has keys below its parent's separator",
                        (unsigned long long)path->page[path->depth - 1]);
    separator_out->size = node_separator(old, old_size, first, first_size, separator_out->bytes);
    FTK_ASSERT(separator_out->size <= old_size);
    return FTK_OK;
}

/* Move `key` to the separator after the path's leaf.  *more_out false: it is the last leaf. */
static ftk_status
key_advance(const kiln_txn *txn, const struct tree_path *path, struct tree_move_key *key,
            bool *more_out)
{
    struct tree_move_key next = {0};

    for (uint32_t depth = path->depth - 1; next.size == 0 && depth-- > 0;) {
        const struct node node = tree_node(txn, path->page[depth]);

        if (path->pos[depth] + 1 < node_count(node.page))
            next.size = node_key(node, path->pos[depth] + 1, next.bytes);
    }
    *more_out = next.size > 0;
    if (*more_out && !is_below(key, &next))
        return FTK_FAIL(FTK_CORRUPT, "page %llu has keys above its parent's next separator",
                        (unsigned long long)path->page[path->depth - 1]);
    key->size = next.size;
    memcpy(key->bytes, next.bytes, next.size);
    return FTK_OK;
}

/* ---- the reader ------------------------------------------------------------------------------ */

/* If the next leaf is not cached, list it with those after it.  Returns their number. */
static uint32_t
ahead_list(const kiln_txn *txn, const struct tree_path *path, uint64_t most,
           uint64_t pages_out[AHEAD_LEAVES])
{
    uint32_t count = 0;

    if (path->depth < 2)
        return 0;
    const uint8_t *parent = tree_node(txn, path->page[path->depth - 2]).page;
    for (uint32_t pos = path->pos[path->depth - 2] + 1;
         pos < node_count(parent) && count < most && count < AHEAD_LEAVES; pos++) {
        pages_out[count] = page_ref_id(node_child(parent, pos));
        if (count == 0 && tree_is_resident(txn, pages_out[0]))
            break;
        count++;
    }
    return count;
}

ftk_status
tree_scrub_find(kiln_txn *txn, const struct tree *tree, struct tree_scrub_range *range,
                bool *due_inout, uint64_t *leaves_inout)
{
    const uint64_t part = cache_limit() / CACHE_PART;
    uint64_t left = (part < TREE_MOVE_BYTES ? part : TREE_MOVE_BYTES) / txn->db->page_bytes;
    struct tree_move_key key = range->low;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!txn->write && left > 0);
    for (bool more = tree->height > 0; more && is_below(&key, &range->high);) {
        uint64_t ahead[AHEAD_LEAVES];
        struct separator separator;
        struct tree_path path;

        if (left-- == 0) {
            range->high = key;
            break;
        }
        FTK_TRY(tree_move_descend(txn, tree, &key, &path));
        rc = separator_check(txn, &path, &separator);
        *due_inout = *due_inout || separator.size > 0 || traces_depth(txn, &path) > 0;
        const uint32_t count = ahead_list(txn, &path, left, ahead);
        if (rc == FTK_OK)
            rc = key_advance(txn, &path, &key, &more);
        txn_leave(txn);
        FTK_TRY(rc);
        if (count > 0)
            FTK_TRY(txn_fetch_many(txn, ahead, count, 0));
        ++*leaves_inout;
    }
out:
    return rc;
}

/* ---- the writer ------------------------------------------------------------------------------ */

/* The new key may not have the page's prefix, so the page may split.  The path is stale then. */
static ftk_status
separator_replace(kiln_txn *txn, struct tree *tree, struct tree_path *path,
                  struct separator *separator)
{
    const uint32_t depth = separator->depth;
    const ftk_status rc = tree_check_growth(txn, tree, path);

    if (rc != FTK_OK)
        return rc;
    tree_own_parents(txn, tree, path);
    FTK_ASSERT(path->pos[depth] > 0);
    node_remove(tree_node(txn, path->page[depth]), path->pos[depth]--);
    tree_parents_insert(txn, tree, path, depth + 1, separator->bytes, separator->size,
                        path->ref[depth + 1]);
    return txn_check_ended(txn);
}

static void
path_scrub(kiln_txn *txn, struct tree *tree, struct tree_path *path)
{
    const uint32_t depth = traces_depth(txn, path);

    if (depth == path->depth)
        tree_own_path(txn, tree, path);
    else if (depth > 0)
        tree_own_parents(txn, tree, path);
    for (uint32_t i = 0; i < depth; i++) {
        const struct node node = tree_node(txn, path->page[i]);

        FTK_ASSERT(txn_page_mine(txn, node_birth(node.page)));
        if (node_has_remains(node))
            node_remains_drop(node, txn->writer.page_scratch);
    }
}

ftk_status
tree_scrub_apply(kiln_txn *txn, struct tree *tree, const struct tree_scrub_range *range)
{
    struct tree_move_key key = range->low;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(txn->write && txn->window == NULL);
    for (bool more = tree->height > 0; more && is_below(&key, &range->high);) {
        struct separator separator;
        struct tree_path path;

        FTK_TRY(txn_prepare(txn, tree_pages_needed(tree), false));
        FTK_TRY(tree_move_descend(txn, tree, &key, &path));
        rc = separator_check(txn, &path, &separator);
        if (rc == FTK_OK && separator.size > 0) {
            /* The key stays.  So both paths that a split has left are scrubbed next. */
            rc = separator_replace(txn, tree, &path, &separator);
        } else if (rc == FTK_OK) {
            path_scrub(txn, tree, &path);
            rc = key_advance(txn, &path, &key, &more);
        }
        txn_leave(txn);
        FTK_TRY(rc);
    }
out:
    return rc;
}
