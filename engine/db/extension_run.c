/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension_run.c -- for an extension: the next items of a cursor, without a copy. */
#include "engine/db/extension_run.h"

#include "engine/db/compress_hooks.h"
#include "engine/db/txn.h"
#include "engine/page/node_run.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/tree_excerpt.h"
#include "engine/tree/values/value.h"

/* Does the cursor's leaf alone hold the items that follow it? */
static bool
runs(const kiln_cursor *cursor)
{
    return cursor->positioned && cursor->pinned != 0 && !cursor->renewed && !cursor->deleted &&
           cursor->changes == cursor->tree->changes && cursor->held_first == 0 &&
           !cursor->has_high && cursor->tree->layers == NULL;
}

uint32_t
extension_cursor_run(kiln_cursor *cursor, uint32_t most, uint64_t *keys_out,
                     struct ftk_span *values_out, uintptr_t *ahead_out)
{
    uint32_t *pos, count;

    *ahead_out = 0;
    cursor = cursor_resolve(cursor);
    if (!runs(cursor) || tree_is_compressed(cursor->tree))
        return 0;
    pos = &cursor->path.pos[cursor->path.depth - 1];
    count = node_run(cursor->leaf, *pos + 1, most, keys_out, values_out);
    *pos += count;
    if (cursor->keyed && count > 0)
        cursor->key_size = node_key(cursor->leaf, *pos, cursor->key);
    if (cursor->scanning && cursor->next_leaf != 0)
        *ahead_out = (uintptr_t)cache_address_hint(cursor->txn->fast, cursor->next_leaf) -
                     (uintptr_t)cursor->leaf.page;
    return count;
}

uint32_t
extension_cursor_tails(kiln_cursor *cursor, uint32_t most, uint32_t key_size, struct ftk_span end,
                       uint32_t *tails_out)
{
    uint32_t *pos, count;

    cursor = cursor_resolve(cursor);
    if (!runs(cursor))
        return 0;
    pos = &cursor->path.pos[cursor->path.depth - 1];
    count = node_run_tails(cursor->leaf, *pos + 1, most, key_size, end, tails_out);
    *pos += count;
    if (cursor->keyed && count > 0)
        cursor->key_size = node_key(cursor->leaf, *pos, cursor->key);
    return count;
}

uint64_t
extension_cursor_large_bytes(kiln_cursor *cursor)
{
    struct node_entry entry;

    cursor = cursor_resolve(cursor);
    FTK_ASSERT(cursor->positioned && !cursor->deleted);
    cursor_entry(cursor, &entry);
    return entry.large ? value_ref_size(entry.value) : 0;
}

ftk_status
extension_get_many(kiln_txn *txn, kiln_coll coll, const struct extension_gets *gets)
{
    const struct tree_gets wanted = {.keys = gets->keys,
                                     .count = gets->count,
                                     .each = gets->each,
                                     .context = gets->context,
                                     .value_bytes_max = gets->bytes_max};
    struct tree *tree;
    ftk_status rc = txn_tree(txn, coll, &tree);

    if (rc != FTK_OK)
        return rc;
    return tree_is_compressed(tree) ? compress_hooks.get_many(txn, tree, wanted)
                                    : tree_get_many_with(txn, tree, &wanted);
}

/* How many bytes of `low` all keys in [low, high) begin with. */
static size_t
range_prefix_size(kiln_slice low, kiln_slice high)
{
    const uint8_t *from = low.data, *to = high.data;
    const size_t both = low.size < high.size ? low.size : high.size;
    size_t size = 0;

    while (size < both && from[size] == to[size])
        size++;
    if (size == both || size + 1 < high.size || from[size] + 1 != to[size])
        return size;
    size++; /* `high` is the end of this prefix, and of the longer ones that add bytes 0xff */
    while (size < low.size && from[size] == 0xff)
        size++;
    return size;
}

static kiln_slice
few_key(kiln_cursor *cursor, const struct extension_few *few, uint32_t offset)
{
    memcpy(cursor->key + few->prefix_size, few->tails + offset + 1, few->tails[offset]);
    return (kiln_slice){cursor->key, few->prefix_size + few->tails[offset]};
}

static uint32_t
few_next(const struct extension_few *few, uint32_t offset)
{
    return offset + 1 + few->tails[offset];
}

/* The offset of the first key that is not below `bound`. */
static uint32_t
few_find(kiln_cursor *cursor, const struct extension_few *few, kiln_slice bound)
{
    uint32_t offset = few->first;

    for (; offset < few->end; offset = few_next(few, offset)) {
        const kiln_slice key = few_key(cursor, few, offset);

        if (ftk_bytes_compare(key.data, key.size, bound.data, bound.size) >= 0)
            break;
    }
    return offset;
}

bool
extension_cursor_few(kiln_cursor *cursor, kiln_coll coll, kiln_slice low, kiln_slice high,
                     struct extension_few *few_out)
{
    static_assert(sizeof(few_out->tails) == TAILS_BYTES_MAX, "all tails fit");
    struct tree *tree;

    cursor = cursor_resolve(cursor);
    if (cursor->txn == NULL || !cache_excerpts_are_active(cursor->txn->cache))
        return false;
    const kiln_slice prefix = {low.data, range_prefix_size(low, high)};

    if (txn_tree(cursor->txn, coll, &tree) != FTK_OK ||
        !tree_tails(cursor->txn, tree, prefix, few_out->tails, &few_out->end))
        return false;
    cursor_unposition(cursor);
    cursor->prefix_page = 0;
    memcpy(cursor->key, prefix.data, prefix.size);
    few_out->prefix_size = (uint32_t)prefix.size;
    few_out->first = 0;
    few_out->first = few_find(cursor, few_out, low);
    few_out->end = few_find(cursor, few_out, high);
    few_out->at = few_out->end;
    return true;
}

ftk_status
extension_few_step(kiln_cursor *cursor, struct extension_few *few, bool backward,
                   kiln_slice *key_out)
{
    uint32_t offset = few->first;

    cursor = cursor_resolve(cursor);
    FTK_ASSERT(!cursor->positioned && few->first <= few->at && few->at <= few->end);
    if (backward) {
        while (offset < few->at && few_next(few, offset) < few->at)
            offset = few_next(few, offset);
    } else if (few->at < few->end) {
        offset = few_next(few, few->at);
    }
    if (offset == few->at || offset == few->end)
        return FTK_ANSWER(FTK_NOTFOUND, "no further entry");
    few->at = offset;
    *key_out = few_key(cursor, few, offset);
    return FTK_OK;
}

void
extension_cursor_expect_few(kiln_cursor *cursor)
{
    cursor_resolve(cursor)->sought = false;
}
