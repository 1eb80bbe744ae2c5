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

/* End the stretch at this key, unless it ends before. */
static void
stretch_limit(struct tree_stretch *stretch, const uint8_t *key, uint32_t size)
{
    if (stretch->end_size == 0 ||
        ftk_bytes_compare(key, size, stretch->end, stretch->end_size) < 0) {
        memcpy(stretch->end, key, size);
        stretch->end_size = size;
    }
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
    if (pos + 1 < node_count(node.page)) {
        const uint32_t size = node_key(node, pos + 1, end);

        if (ftk_bytes_compare(end, size, start.data, start.size) <= 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "page %llu has its keys out of order",
                             (unsigned long long)page));
        stretch_limit(stretch, end, size);
    }
out:
    return rc;
}

/* The higher of the two descends, until they meet or have reached their leaves. */
static ftk_status
descents_meet(kiln_txn *txn, struct descent older, struct descent newer, kiln_slice start,
              struct tree_stretch *stretch)
{
    ftk_status rc = FTK_OK;

    if (older.ref.bits == newer.ref.bits)
        return FTK_OK;
    txn_enter(txn);
    while (rc == FTK_OK && older.ref.bits != newer.ref.bits) {
        struct descent *higher = older.height > newer.height ? &older : &newer;

        if (higher->height <= 1) {
            stretch->is_shared = false;
            break;
        }
        rc = descent_step(txn, higher, start, stretch);
    }
    txn_leave(txn);
    return rc;
}

/* ---- the entries of two leaves --------------------------------------------------------------- */

/* A place in a pinned leaf.  page 0: the tree is empty. */
struct leaf_place {
    uint64_t page;
    struct node node;
    uint32_t pos, count;
    uint32_t key_size; /* of the entry at pos */
    uint8_t key[NODE_KEY_BUFFER];
};

static ftk_status
leaf_pin(struct tree_version version, uint32_t part, kiln_slice start, struct leaf_place *place)
{
    const struct tree *tree = tree_part(version.tree, part);
    struct tree_path path;

    if (tree == NULL || tree->height == 0)
        return FTK_OK;
    const ftk_status rc = tree_descend(version.txn, tree, start.data, start.size, 0, &path);

    if (rc != FTK_OK)
        return rc;
    place->page = path.page[path.depth - 1];
    place->node = tree_node(version.txn, place->page);
    place->pos = path.pos[path.depth - 1];
    place->count = node_count(place->node.page);
    cache_pin(version.txn->fast, place->page);
    txn_leave(version.txn);
    return FTK_OK;
}

/* Returns false at the end of the leaf. */
static bool
key_load(struct leaf_place *place)
{
    if (place->pos >= place->count)
        return false;
    place->key_size = node_key(place->node, place->pos, place->key);
    return true;
}

static bool
values_equal(const struct leaf_place *older, const struct leaf_place *newer)
{
    struct node_entry old_entry, new_entry;

    node_entry(older->node, older->pos, &old_entry);
    node_entry(newer->node, newer->pos, &new_entry);
    return old_entry.large == new_entry.large &&
           ftk_bytes_compare(old_entry.value, old_entry.value_size, new_entry.value,
                             new_entry.value_size) == 0;
}

/* The place that has the lowest key whose entries differ, or NULL.  Compressed values always do,
 * because a conversion changes what the same bytes mean. */
static const struct leaf_place *
difference_find(struct leaf_place *older, struct leaf_place *newer, bool is_compressed)
{
    for (;; older->pos++, newer->pos++) {
        if (!key_load(newer))
            return key_load(older) ? older : NULL;
        if (!key_load(older))
            return newer;
        const int order =
            ftk_bytes_compare(older->key, older->key_size, newer->key, newer->key_size);

        if (order != 0 || is_compressed || !values_equal(older, newer))
            return order < 0 ? older : newer;
    }
}

/* The stretch is shared up to the first difference, or is that one key. */
static ftk_status
leaves_compare(struct tree_version older, struct tree_version newer, uint32_t part,
               kiln_slice start, struct tree_stretch *stretch)
{
    const bool is_compressed = ((older.tree->flags | newer.tree->flags) & CATALOG_COMPRESSED) != 0;
    struct leaf_place old_place, new_place;
    ftk_status rc;

    old_place.page = old_place.pos = old_place.count = 0;
    new_place.page = new_place.pos = new_place.count = 0;
    FTK_TRY(leaf_pin(older, part, start, &old_place));
    FTK_TRY(leaf_pin(newer, part, start, &new_place));
    const struct leaf_place *first = difference_find(&old_place, &new_place, is_compressed);

    stretch->is_shared =
        first == NULL || ftk_bytes_compare(first->key, first->key_size, start.data, start.size) > 0;
    if (!stretch->is_shared)
        stretch->end_size = (uint32_t)key_successor(start, stretch->end);
    else if (first != NULL)
        stretch_limit(stretch, first->key, first->key_size);
out:
    if (old_place.page != 0)
        cache_unpin(older.txn->fast, old_place.page);
    if (new_place.page != 0)
        cache_unpin(newer.txn->fast, new_place.page);
    return rc;
}

ftk_status
tree_stretch_find(struct tree_version older, struct tree_version newer, kiln_slice start,
                  struct tree_stretch *stretch_out)
{
    ftk_status rc = FTK_OK;

    static_assert(LAYER_PUTS == 0, "a collection without layers is paired with the base");
    FTK_ASSERT(!older.txn->write && older.txn->db == newer.txn->db && !older.tree->reserved);
    stretch_out->is_shared = true;
    stretch_out->end_size = 0;
    for (uint32_t part = 0; stretch_out->is_shared; part++) {
        const struct tree *old_part = tree_part(older.tree, part);
        const struct tree *new_part = tree_part(newer.tree, part);

        if (old_part == NULL && new_part == NULL)
            break;
        if (part % LAYER_TREES == LAYER_FILTER)
            continue;
        FTK_TRY(descents_meet(older.txn, descent_begin(old_part), descent_begin(new_part), start,
                              stretch_out));
        if (!stretch_out->is_shared && part > 0)
            FTK_TRY(leaves_compare(older, newer, part, start, stretch_out));
    }
out:
    return rc;
}
