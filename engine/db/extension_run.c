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

bool
extension_cursor_only_key(kiln_cursor *cursor, kiln_coll coll, kiln_slice low, kiln_slice high,
                          kiln_slice *key_out)
{
    uint8_t key[NODE_KEY_BUFFER];
    struct tree *tree;
    uint32_t size;

    cursor = cursor_resolve(cursor);
    if (cursor->txn == NULL || !cache_excerpts_are_active(cursor->txn->cache))
        return false;
    if (txn_tree(cursor->txn, coll, &tree) != FTK_OK ||
        !tree_only_key(cursor->txn, tree, low, high, key, &size))
        return false;
    cursor_unposition(cursor);
    cursor->prefix_page = 0;
    *key_out = (kiln_slice){memcpy(cursor->key, key, size), size};
    return true;
}

void
extension_cursor_expect_few(kiln_cursor *cursor)
{
    cursor_resolve(cursor)->sought = false;
}
