/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/cursor_leaf_copy.c -- the inner loop of a forward scan in batches.
 *
 * The loop is too fast for the prefetch of a few items ahead.  So it also prefetches the next leaf,
 * a few cache lines for each item.
 */
#include <string.h>

#include "engine/tree/cursor_step.h"

void
cursor_leaf_copy(kiln_cursor *cursor, kiln_entries *entries)
{
    const struct node leaf = cursor->leaf;
    const uint32_t prefix = node_prefix_bytes(leaf.page);
    const bool has_values = !(entries->flags & KILN_ENTRIES_KEYS);
    const bool knows_next = cursor->scanning && cursor->next_leaf != 0;
    const uint8_t *next =
        knows_next ? cache_address_hint(cursor->txn->fast, cursor->next_leaf) : NULL;
    uint32_t pos = cursor->path.pos[cursor->path.depth - 1], prefetched = 0;
    size_t count = entries->count, used = entries->offsets[2 * count];
    struct node_entry entry;

    FTK_ASSERT(cursor->plain && cursor->held_first == 0);
    for (; count < entries->capacity && pos + 1 < cursor->leaf_count; count++) {
        node_entry(leaf, pos + 1, &entry);
        const size_t key_size = prefix + entry.suffix_size;
        const size_t value_size = has_values ? entry.value_size : 0;
        const size_t written = key_size + sizeof(entry.head) + value_size; /* see node_entry_key */
        uint8_t *to = (uint8_t *)entries->bytes + used;

        if (entry.large || written > entries->bytes_capacity - used)
            break;
        memcpy(to, leaf.page + PAGE_HEADER_BYTES, prefix);
        node_entry_key(&entry, prefix, to);
        memcpy(to + key_size, entry.value, value_size);
        entries->offsets[2 * count + 1] = used + key_size;
        used += key_size + value_size;
        entries->offsets[2 * count + 2] = used;

        cursor_look_ahead(cursor, ++pos);
        if (!knows_next || prefetched >= leaf.bytes)
            continue;
        for (uint32_t line = 0; line < cursor->item_lines; line++, prefetched += 64)
            FTK_PREFETCH(next + prefetched);
    }
    entries->count = count;
    cursor->path.pos[cursor->path.depth - 1] = pos;
}
