/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/cursor_step.h -- the common step of a scan, inline so that it costs no call. */
#ifndef ENGINE_CURSOR_STEP_H
#define ENGINE_CURSOR_STEP_H

#include "engine/tree/cursor.h"

enum { CURSOR_AHEAD_ITEMS = 8 }; /* prefetched: about as many loads as a core has in flight */

/* Prefetch the first items of the next leaf. */
void cursor_prefetch_next_leaf(kiln_cursor *cursor);

/* The body of an item: in a leaf filled at random, neighbours in order lie anywhere in the heap. */
static inline void
cursor_prefetch_item(const kiln_cursor *cursor, const uint8_t *page, uint32_t pos)
{
    const uint8_t *body = node_body(page, pos);

    for (uint32_t line = 0; line < cursor->item_lines; line++)
        FTK_PREFETCH(body + (size_t)line * 64);
}

/* The cursor has moved one item forward, to `pos`. */
static inline void
cursor_look_ahead(kiln_cursor *cursor, uint32_t pos)
{
    uint32_t ahead = pos + CURSOR_AHEAD_ITEMS;

    if (!cursor->scanning)
        return;
    if (FTK_LIKELY(ahead < cursor->leaf_count))
        cursor_prefetch_item(cursor, cursor->leaf.page, ahead);
    else if (cursor->next_leaf != 0)
        cursor_prefetch_next_leaf(cursor);
}

/* Move to the next item of the same leaf.  False: nothing changed, and cursor_next is needed. */
FTK_INLINE bool
cursor_next_in_leaf(kiln_cursor *cursor)
{
    uint32_t *pos;

    if (FTK_UNLIKELY(!cursor->plain))
        return false;
    pos = &cursor->path.pos[cursor->path.depth - 1];
    if (FTK_UNLIKELY(*pos + 1 >= cursor->leaf_count || cursor->held_first != 0))
        return false;
    cursor_look_ahead(cursor, ++*pos);
    return true;
}

/* Step through the rest of the leaf, and append each item to `entries`.  It stops before the first
 * that is large or does not fit.  The cursor must be `plain`, and hold no large value. */
void cursor_leaf_copy(kiln_cursor *cursor, kiln_entries *entries);

#endif
