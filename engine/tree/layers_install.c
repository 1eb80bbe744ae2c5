/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers_install.c -- installs a piece: its entries join the output, and its key range
 * leaves the inputs.
 *
 * An input only ever loses keys, and it gets a new stamp when its large values move.  So an input
 * with the same stamp and the same number of keys is the one that the piece was built from.
 */
#include "engine/tree/layers.h"
#include "ftk/mem.h"

enum { BATCH_KEYS = 512 };

struct install {
    const struct layers_piece *piece;
    uint32_t position; /* of the output */
};

static ftk_status
mismatch(const struct tree *tree)
{
    return FTK_FAIL(FTK_CORRUPT, "collection %u: the layers of a merge overlap", tree->id);
}

/* ---- appending leaves ------------------------------------------------------------------------ */

static struct page_ref
leaf_copy(kiln_txn *txn, const struct tree *tree, struct node leaf)
{
    /* Not the lane of the front, whose pages are short-lived. */
    const uint32_t lane = 1 + (txn_lane(tree, 0) + SPACE_LANES / 2 - 1) % (SPACE_LANES - 1);
    const uint32_t arrays = node_arrays_end(leaf.page), heap = node_heap_at(leaf);
    const uint64_t page = txn_page_new(txn, lane);
    uint8_t *to = cache_address(txn->fast, page);

    ftk_put_le64(to + PAGE_BIRTH, txn->writer.birth);
    txn_page_born(txn, page);
    memcpy(to + PAGE_TYPE, leaf.page + PAGE_TYPE, arrays - PAGE_TYPE);
    memcpy(to + heap, leaf.page + heap, leaf.bytes - heap);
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
        FTK_TRY(mismatch(tree));
    FTK_TRY(tree_check_growth(txn, tree, &path));
    tree_own_parents(txn, tree, &path);
    tree_parents_insert(txn, tree, &path, path.depth - 1, separator,
                        node_separator(last, last_size, first, first_size, separator),
                        leaf_copy(txn, tree, leaf));
out:
    txn_leave(txn);
    return rc;
}

static ftk_status
leaves_append(kiln_txn *txn, struct tree *tree, const struct ftk_buffer *leaves)
{
    ftk_status rc = FTK_OK;

    for (size_t at = 0; at < leaves->size; at += txn->db->page_bytes) {
        const struct node leaf = {leaves->bytes + at, txn->db->page_bytes};

        FTK_TRY(txn_prepare(txn, tree_pages_needed(tree), false));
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

/* ---- applying records ------------------------------------------------------------------------ */

static ftk_status
records_apply(kiln_txn *txn, struct tree *tree, const struct ftk_buffer *records, bool deletes)
{
    kiln_slice keys[BATCH_KEYS], values[BATCH_KEYS];
    struct layers_record record;
    ftk_status rc = FTK_OK;

    for (size_t offset = 0; offset < records->size;) {
        size_t count = 0, done;
        uint64_t deleted;

        while (count < BATCH_KEYS && layers_record_next(records, &offset, &record)) {
            keys[count] = record.key;
            values[count] = (kiln_slice){record.value.data, record.value.size};
            if (record.value.large)
                FTK_TRY(tree_put(txn, tree, record.key.data, record.key.size, &record.value,
                                 KILN_PUT_REPLACE));
            count += !record.value.large;
        }
        if (count > 0 && deletes)
            FTK_TRY(tree_delete_many(txn, tree, keys, count, &deleted));
        else if (count > 0)
            FTK_TRY(tree_put_many(txn, tree, keys, values, count, KILN_PUT_REPLACE, &done));
    }
out:
    return rc;
}

static ftk_status
output_fill(kiln_txn *txn, struct layer *output, const struct layers_piece *piece)
{
    struct tree *puts = &output->trees[LAYER_PUTS];
    const uint64_t keys_before = puts->keys;
    ftk_status rc;

    if (piece->large)
        puts->flags &= (uint8_t)~CATALOG_ALL_SMALL;
    if (piece->absorbs) {
        FTK_TRY(records_apply(txn, puts, &piece->output[LAYER_DELETES], true));
        FTK_TRY(records_apply(txn, puts, &piece->output[LAYER_PUTS], false));
        output->bytes = keys_before == 0 ? piece->bytes : output->bytes / keys_before * puts->keys;
    } else {
        FTK_TRY(leaves_append(txn, puts, &piece->output[LAYER_PUTS]));
        FTK_TRY(leaves_append(txn, &output->trees[LAYER_DELETES], &piece->output[LAYER_DELETES]));
        FTK_TRY(records_apply(txn, &output->trees[LAYER_FILTER], &piece->filter, false));
        output->bytes += piece->bytes;
    }
out:
    return rc;
}

/* ---- the inputs ------------------------------------------------------------------------------ */

static ftk_status
input_cut(kiln_txn *txn, struct layer *input, const struct piece_input *expected, kiln_slice high)
{
    const uint64_t entries = layer_entries(input);
    uint64_t removed;
    ftk_status rc = FTK_OK;

    for (uint32_t kind = LAYER_PUTS; kind <= LAYER_DELETES; kind++) {
        if (expected->taken[kind] == 0 && high.data != NULL)
            continue;
        FTK_TRY(tree_cut_below(txn, &input->trees[kind], high, &removed));
        if (removed != expected->taken[kind])
            FTK_TRY(mismatch(&input->trees[kind]));
    }
    if (layer_entries(input) < entries || high.data == NULL)
        FTK_TRY(tree_cut_below(txn, &input->trees[LAYER_FILTER], high, &removed));
    if (entries > 0)
        input->bytes = input->bytes / entries * layer_entries(input);
out:
    return rc;
}

static ftk_status
piece_apply(kiln_txn *txn, struct tree *tree, void *context)
{
    const struct install *install = context;
    const struct layers_piece *piece = install->piece;
    const kiln_slice high = {piece->last ? NULL : piece->high, piece->high_size};
    struct layers *layers = tree->layers;
    struct layer *output = &layers->items[install->position];
    ftk_status rc = FTK_OK;

    /* First, while the leaves that the builder has read are still cached. */
    for (uint32_t i = 0; i < piece->inputs; i++)
        FTK_TRY(input_cut(txn, output + 1 + i, &piece->input[i], high));
    FTK_TRY(output_fill(txn, output, piece));
    for (size_t at = 0; at < piece->dead.size; at += LARGE_REF_BYTES) {
        FTK_TRY(value_retire_prepare(txn, piece->dead.bytes + at, 0, true));
        value_retire(txn);
    }
    if (!layers->exact && piece->sampled <= layers->unchecked) {
        layers->unchecked -= piece->sampled;
        layers->keys -= piece->sampled_old < layers->keys ? piece->sampled_old : layers->keys;
    }
    if (piece->last) {
        layers->count -= piece->inputs;
        memmove(output + 1, output + 1 + piece->inputs,
                (layers->count - install->position - 1) * sizeof(*output));
        output->inputs = 0;
        output->flags &= (uint8_t)~LAYER_ABSORBS;
    }
out:
    return rc;
}

/* The position of the piece's output; LAYERS_MAX: the piece is out of date. */
static uint32_t
output_find(const struct layers *layers, const struct layers_piece *piece)
{
    const struct layer *output;
    uint32_t position = 0;

    while (layers != NULL && position < layers->count &&
           layers->items[position].stamp != piece->stamp)
        position++;
    if (layers == NULL || position == layers->count)
        return LAYERS_MAX;
    output = &layers->items[position];
    if (output->inputs != piece->inputs || ((output->flags & LAYER_ABSORBS) != 0) != piece->absorbs)
        return LAYERS_MAX;
    for (uint32_t i = 0; i < piece->inputs; i++) {
        const struct layer *input = output + 1 + i;
        if (input->stamp != piece->input[i].stamp ||
            input->trees[LAYER_PUTS].keys != piece->input[i].keys[LAYER_PUTS] ||
            input->trees[LAYER_DELETES].keys != piece->input[i].keys[LAYER_DELETES])
            return LAYERS_MAX;
    }
    return position;
}

ftk_status
layers_install(kiln_txn *txn, struct tree *tree, const struct layers_piece *piece)
{
    struct install install = {piece, output_find(tree->layers, piece)};
    struct txn_writer *writer = &txn->writer;
    struct db_merger *merger = &txn->db->merger;
    const bool logs = writer->logs, grows = writer->grows;
    const uint64_t op_count = writer->op_count;
    ftk_status rc;

    if (install.position == LAYERS_MAX)
        return FTK_ANSWER(FTK_CONFLICT, "the layers have changed since the piece was built");
    writer->logs = false;
    rc = layers_change(txn, tree, piece_apply, &install);
    writer->logs = logs;
    writer->grows = grows;
    writer->op_count = op_count;
    if (rc != FTK_OK)
        return rc;
    atomic_fetch_add_explicit(&merger->merged_bytes,
                              piece->output[LAYER_PUTS].size + piece->output[LAYER_DELETES].size,
                              memory_order_relaxed);
    if (!piece->last)
        return FTK_OK;
    atomic_fetch_add_explicit(&merger->merges, 1, memory_order_relaxed);
    (void)layers_plan(txn, tree); /* without memory, the next seal or settle plans */
    return FTK_OK;
}

ftk_status
layers_merge_step(kiln_txn *txn, struct tree *tree, uint32_t position, uint64_t bytes)
{
    struct layers_piece *piece = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&piece));
    FTK_TRY(layers_piece_build(txn, tree, position, bytes, piece));
    rc = layers_install(txn, tree, piece);
out:
    layers_piece_free(piece);
    return rc;
}
