/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_leaves.c -- see engine/tree/tree_leaves.h. */
#include "engine/tree/tree_leaves.h"

void
leaves_pack_init(struct node_pack *pack, void *memory, uint8_t flags, uint32_t node_bytes)
{
    uint8_t like[PAGE_HEADER_BYTES] = {0};

    like[PAGE_FLAGS] = flags & CATALOG_KEYS_ONLY ? PAGE_KEYS_ONLY : 0;
    like[PAGE_HEAD_BYTES] = flags & CATALOG_U64_KEYS ? 2 : 4;
    node_pack_init(pack, memory, (struct node){like, node_bytes});
}

ftk_status
leaves_pack_drain(struct node_pack *pack, struct ftk_buffer *leaves, bool all)
{
    struct node leaf = {NULL, pack->page_bytes};
    struct node_part part;
    uint32_t from = 0;

    for (; from < pack->count; from = part.to) {
        if (!node_pack_part(pack, from, pack->count, &part))
            return FTK_FAIL(FTK_CORRUPT, "a layer has an entry that does not fit a page");
        if (part.to == pack->count && !all && from > 0)
            break;
        leaf.page = ftk_buffer_reserve(leaves, leaf.bytes);
        if (leaf.page == NULL)
            return ftk_buffer_status(leaves);
        node_pack_write(pack, &part, leaf, 0);
        leaves->size += leaf.bytes;
    }
    node_pack_drop(pack, from);
    return FTK_OK;
}

/* ---- appending leaves ------------------------------------------------------------------------ */

/* A merge's output avoids the lane of the front, whose pages are short-lived. */
static uint32_t
output_lane(const struct tree *tree)
{
    if (!tree->part)
        return txn_lane(tree, 0);
    return 1 + (txn_lane(tree, 0) + SPACE_LANES / 2 - 1) % (SPACE_LANES - 1);
}

static struct page_ref
leaf_copy(kiln_txn *txn, const struct tree *tree, struct node leaf)
{
    const uint32_t arrays = node_arrays_end(leaf.page), heap = node_heap_at(leaf);
    const uint64_t page = txn_page_new(txn, output_lane(tree));
    uint8_t *to = cache_address(txn->fast, page);

    ftk_put_le64(to + PAGE_BIRTH, txn->writer.birth);
    txn_page_born(txn, page);
    memcpy(to + PAGE_TYPE, leaf.page + PAGE_TYPE, arrays - PAGE_TYPE);
    memcpy(to + heap, leaf.page + heap, leaf.bytes - heap);
    if (tree->part)
        cache_dead(txn->cache, page, 1); /* once written, it is evicted before a front is */
    return page_ref_make(page, txn->writer.birth);
}

/* Add a leaf after the last one of a tree that is not empty. */
static ftk_status
leaf_link(kiln_txn *txn, struct tree *tree, struct node leaf)
{
    uint8_t last[NODE_KEY_BUFFER], first[NODE_KEY_BUFFER], separator[NODE_KEY_MAX];
    uint32_t last_size, first_size = node_key(leaf, 0, first);
    struct tree_path path;
    ftk_status rc = tree_descend_edge(txn, tree, true, 0, &path);

    if (rc != FTK_OK)
        return rc;
    if (node_count(tree_node(txn, path.page[path.depth - 1]).page) == 0)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u: a layer has an empty leaf", tree->id));
    last_size = node_key(tree_node(txn, path.page[path.depth - 1]), path.pos[path.depth - 1], last);
    if (ftk_bytes_compare(last, last_size, first, first_size) >= 0)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u: the layers of a merge overlap", tree->id));
    FTK_TRY(tree_check_growth(txn, tree, &path));
    tree_own_parents(txn, tree, &path);
    tree_parents_insert(txn, tree, &path, path.depth - 1, separator,
                        node_separator(last, last_size, first, first_size, separator),
                        leaf_copy(txn, tree, leaf));
out:
    txn_leave(txn);
    return rc;
}

ftk_status
leaves_append(kiln_txn *txn, struct tree *tree, const struct ftk_buffer *leaves)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(leaves->size % txn->db->node_bytes == 0);
    tree->append_leaf = 0;
    if (tree->part)
        space_prefer_low(txn->db->space, output_lane(tree), leaves->size / txn->db->node_bytes);
    for (size_t at = 0; at < leaves->size; at += txn->db->node_bytes) {
        const struct node leaf = {leaves->bytes + at, txn->db->node_bytes};

        FTK_TRY(txn_prepare(txn, tree_pages_needed(tree), txn->writer.removes));
        if (at + leaf.bytes < leaves->size) /* another core may have built the next leaf */
            for (uint32_t line = 0; line < leaf.bytes; line += 64)
                FTK_PREFETCH(leaf.page + leaf.bytes + line);
        if (tree->height > 0) {
            FTK_TRY(leaf_link(txn, tree, leaf));
        } else {
            txn_enter(txn);
            tree->root = leaf_copy(txn, tree, leaf);
            tree->height = 1;
            txn_leave(txn);
        }
        tree->keys += node_count(leaf.page);
        tree->changes++;
    }
out:
    return rc;
}

bool
tree_is_append(kiln_txn *txn, const struct tree *tree, kiln_slice key)
{
    bool append = false;

    txn_enter(txn);
    if (tree->append_leaf != 0 && cache_use(txn->fast, tree->append_leaf)) {
        const struct node node = tree_node(txn, tree->append_leaf);

        append = node_count(node.page) > 0 &&
                 node_compare(node, node_count(node.page) - 1, key.data, (uint32_t)key.size) < 0;
    }
    txn_leave(txn);
    return append;
}
