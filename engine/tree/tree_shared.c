/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/tree_shared.c -- see engine/tree/tree_shared.h. */
#include "engine/tree/tree_shared.h"

#include "engine/tree/layers/layers.h"

/* A page on the way to a key.  Height 1 is a leaf, and 0 is an empty tree. */
struct descent {
    const struct tree *tree;
    struct page_ref ref;
    uint32_t height;
};

static struct descent
descent_begin(const struct tree *tree)
{
    return tree != NULL ? (struct descent){tree, tree->root, tree->height} : (struct descent){0};
}

/* Go to the child that has `start`, and end the stretch where that child ends.  Inside an epoch. */
static ftk_status
descent_step(kiln_txn *txn, struct descent *descent, kiln_slice start, struct tree_stretch *stretch)
{
    const uint64_t page = page_ref_id(descent->ref);
    uint8_t end[NODE_KEY_BUFFER];
    bool again;
    ftk_status rc;

    FTK_TRY(tree_use(txn, descent->tree, page, 0, &again));
    FTK_TRY(tree_check_page(txn, descent->ref, --descent->height));
    const struct node node = tree_node(txn, page);
    const uint32_t pos = node_child_pos(node, start.data, (uint32_t)start.size);

    descent->ref = node_child(node.page, pos);
    if (pos + 1 == node_count(node.page))
        return FTK_OK;
    const uint32_t size = node_key(node, pos + 1, end);

    if (ftk_bytes_compare(end, size, start.data, start.size) <= 0)
        return FTK_FAIL(FTK_CORRUPT, "page %llu has its keys out of order",
                        (unsigned long long)page);
    if (stretch->end_size == 0 ||
        ftk_bytes_compare(end, size, stretch->end, stretch->end_size) < 0) {
        memcpy(stretch->end, end, size);
        stretch->end_size = size;
    }
out:
    return rc;
}

/* The higher of the two descends, until they meet or have reached their leaves. */
static ftk_status
part_compare(kiln_txn *txn, struct descent older, struct descent newer, kiln_slice start,
             struct tree_stretch *stretch)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && older.ref.bits != newer.ref.bits) {
        struct descent *higher = older.height > newer.height ? &older : &newer;

        if (higher->height <= 1) {
            stretch->is_shared = false;
            break;
        }
        rc = descent_step(txn, higher, start, stretch);
    }
    return rc;
}

ftk_status
tree_stretch_find(kiln_txn *reader, const struct tree *older, const struct tree *newer,
                  kiln_slice start, struct tree_stretch *stretch_out)
{
    ftk_status rc = FTK_OK;

    static_assert(LAYER_PUTS == 0, "a collection without layers is paired with the base");
    FTK_ASSERT(!reader->write && !older->reserved && older->id == newer->id);
    stretch_out->is_shared = true;
    stretch_out->end_size = 0;
    txn_enter(reader);
    for (uint32_t part = 0; rc == FTK_OK && stretch_out->is_shared; part++) {
        const struct tree *old_part = tree_part(older, part), *new_part = tree_part(newer, part);

        if (old_part == NULL && new_part == NULL)
            break;
        if (part % LAYER_TREES != LAYER_FILTER)
            rc = part_compare(reader, descent_begin(old_part), descent_begin(new_part), start,
                              stretch_out);
    }
    txn_leave(reader);
    return rc;
}
