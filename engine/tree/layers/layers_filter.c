/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers/layers_filter.c -- the Bloom filter of a merged layer.
 *
 * The filter is a tree of *blocks*.  A block covers the keys after the previous block's key, up to
 * and including its own.  So a merge appends and removes blocks along with their keys.  All bits of
 * one key lie in one line of its block.  docs/internals/format.md defines the bits.
 */
#include "engine/tree/layers/layers.h"
#include "ftk/checksum.h"

enum {
    LINE_BITS = FILTER_LINE_BYTES * 8,
    KEY_BITS = 10,
    BLOCK_BYTES_MAX =
        (FILTER_BLOCK_KEYS * KEY_BITS + LINE_BITS - 1) / LINE_BITS * FILTER_LINE_BYTES,
};

static inline size_t
line_offset(uint64_t hash, size_t block_bytes)
{
    return (size_t)((hash >> 54) * (block_bytes / FILTER_LINE_BYTES) >> 10) * FILTER_LINE_BYTES;
}

static inline uint32_t
probe_bit(uint64_t hash, uint32_t probe)
{
    return (uint32_t)(hash >> 9 * probe) % LINE_BITS;
}

void
filter_flush(struct filter_builder *builder, kiln_slice last, struct ftk_buffer *records)
{
    uint8_t bits[BLOCK_BYTES_MAX] = {0};
    struct node_value block = {.data = bits,
                               .size = (builder->count * KEY_BITS + LINE_BITS - 1) / LINE_BITS *
                                       FILTER_LINE_BYTES};

    FTK_ASSERT(builder->count <= FILTER_BLOCK_KEYS);
    if (builder->count == 0)
        return;
    if (last.size + block.size > KILN_KEY_MAX) /* an entry of any leaf may be this long */
        block.size = (uint32_t)(KILN_KEY_MAX - last.size) / FILTER_LINE_BYTES * FILTER_LINE_BYTES;
    for (uint32_t i = 0; i < builder->count; i++) {
        const uint64_t hash = builder->hashes[i];
        uint8_t *line = bits + line_offset(hash, block.size);
        for (uint32_t probe = 0; probe < FILTER_PROBES; probe++)
            line[probe_bit(hash, probe) / 8] |= (uint8_t)(1 << probe_bit(hash, probe) % 8);
    }
    layers_record_add(records, last, &block);
    builder->count = 0;
}

void
filter_add(struct filter_builder *builder, kiln_slice key, struct ftk_buffer *records)
{
    FTK_DEBUG_ASSERT(builder->count < FILTER_BLOCK_KEYS);
    builder->hashes[builder->count++] = ftk_checksum(key.data, key.size, 0);
    if (builder->count == FILTER_BLOCK_KEYS)
        filter_flush(builder, key, records);
}

static bool
block_test(const struct node_entry *block, uint64_t hash)
{
    const uint8_t *line;
    bool set = true;

    if (block->large || block->value_size < FILTER_LINE_BYTES)
        return true;
    line = block->value + line_offset(hash, block->value_size);
    for (uint32_t probe = 0; probe < FILTER_PROBES; probe++)
        set &= line[probe_bit(hash, probe) / 8] >> probe_bit(hash, probe) % 8 & 1;
    return set;
}

/* The separator after the path's leaf; size 0: it is the last leaf.  Inside an epoch. */
static uint32_t
separator_after(const kiln_txn *txn, const struct tree_path *path, uint8_t *separator)
{
    for (uint32_t d = path->depth - 1; d-- > 0;) {
        struct node node = tree_node(txn, path->page[d]);
        if (path->pos[d] + 1 < node_count(node.page))
            return node_key(node, path->pos[d] + 1, separator);
    }
    return 0;
}

ftk_status
filter_test(kiln_txn *txn, const struct layer *layer, kiln_slice key, bool *maybe_out)
{
    const struct tree *filter = &layer->trees[LAYER_FILTER];
    uint8_t separator[NODE_KEY_BUFFER];
    struct node_entry block;
    struct tree_path path;
    kiln_slice from = key;

    *maybe_out = true;
    if (layer_is_unsorted(layer))
        return FTK_OK;
    /* The key's block may be the first of the next leaf. */
    for (int leaves = 0; leaves < 2 && filter->height > 0 && from.size > 0; leaves++) {
        ftk_status rc = tree_descend(txn, filter, from.data, from.size, 0, &path);
        if (rc != FTK_OK)
            return rc;
        struct node leaf = tree_node(txn, path.page[path.depth - 1]);
        if (path.pos[path.depth - 1] < node_count(leaf.page)) {
            node_entry(leaf, path.pos[path.depth - 1], &block);
            *maybe_out = block_test(&block, ftk_checksum(key.data, key.size, 0));
            from.size = 0;
        } else {
            from = (kiln_slice){separator, separator_after(txn, &path, separator)};
            *maybe_out = from.size > 0;
        }
        txn_leave(txn);
    }
    return FTK_OK;
}
