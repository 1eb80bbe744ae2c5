/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/first_layouts.h -- structs that were smaller in the first release.
 *
 * They ended before their `reserved` member.  The functions that the first release had therefore
 * touch no byte from there on unless extension_layout says LAYOUT_CURRENT, and they step through
 * arrays by the caller's element size.  See docs/reference/compatibility.md.
 */
#ifndef ENGINE_FIRST_LAYOUTS_H
#define ENGINE_FIRST_LAYOUTS_H

#include <string.h>

#include "engine/db/extension.h"

enum { FIRST_ITEM_BYTES = 48, FIRST_PART_BYTES = 24 };

static inline size_t
layout_item_stride(enum caller_layout layout)
{
    return layout == LAYOUT_FIRST ? FIRST_ITEM_BYTES : sizeof(kiln_item);
}

static inline void
layout_items_read(enum caller_layout layout, const void *from, uint32_t count, kiln_item *items_out)
{
    for (uint32_t i = 0; i < count; i++) {
        items_out[i] = (kiln_item){0};
        memcpy(&items_out[i], (const char *)from + i * layout_item_stride(layout),
               FIRST_ITEM_BYTES);
    }
}

static inline void
layout_items_write(enum caller_layout layout, const kiln_item *items, uint32_t count, void *to)
{
    for (uint32_t i = 0; i < count; i++)
        memcpy((char *)to + i * layout_item_stride(layout), &items[i], FIRST_ITEM_BYTES);
}

/*
 * Returns the parts in the current layout: `from` itself, or `copies`.  An unknown layout shows in
 * the array: where the second part of the first layout has its field, which is never 0, the
 * current layout has reserved bytes, which are.
 */
static inline const kiln_index_part *
layout_parts_read(enum caller_layout layout, const void *from, uint32_t count,
                  kiln_index_part copies[KILN_INDEX_PARTS_MAX])
{
    kiln_field second = 0;

    if (layout == LAYOUT_CURRENT || from == NULL || count > KILN_INDEX_PARTS_MAX)
        return from;
    if (count > 1)
        memcpy(&second, (const char *)from + FIRST_PART_BYTES, sizeof(second));
    if (count > 1 && second == 0)
        return from;
    for (uint32_t i = 0; i < count; i++) {
        copies[i] = (kiln_index_part){0};
        memcpy(&copies[i], (const char *)from + (size_t)i * FIRST_PART_BYTES, FIRST_PART_BYTES);
    }
    return copies;
}

#endif
