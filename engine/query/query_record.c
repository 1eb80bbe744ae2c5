/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_record.c -- nested and repeated fields of a stored record. */
#include "engine/query/query_record.h"

/* The recursion follows the slots, so it is at most KILN_RECORD_DEPTH_MAX deep. */
bool
query_group_split(struct kiln_query *query, uint32_t group, const uint8_t *at, uint32_t size)
{
    const uint8_t *end = at + size;
    uint32_t first = query->slots[group].child;

    if (query->slots[group].type < KILN_GROUP)
        return false;
    while (first != 0 && at < end) {
        struct query_item item;
        uint32_t slot = first;

        at = query_item_read(at, end, &item);
        if (at == NULL)
            return false;
        while (slot != 0 && query->slots[slot].field != item.field)
            slot = query->slots[slot].sibling;
        if (slot != 0 && !query_cell_add(query, slot, at, &item))
            return false;
        at += item.size;
    }
    return true;
}

bool
query_root_add(struct kiln_query *query, uint32_t slot, const uint8_t *at, struct query_item item)
{
    return query_cell_add(query, slot, at, &item);
}

/* The type of an occurrence of a KILN_ANY field.  A boxed value loses its box. */
static uint32_t
any_unbox(uint32_t base, bool group, struct ftk_span *payload_inout)
{
    const uint8_t *content = payload_inout->bytes;

    if (!group)
        return base == KILN_GROUP ? 0 : base;
    if (!record_is_box(content, payload_inout->size))
        return KILN_GROUP;
    payload_inout->bytes += RECORD_BOX_BYTES;
    payload_inout->size -= RECORD_BOX_BYTES;
    return content[1] < KILN_GROUP ? content[1] : 0;
}

bool
query_any_split(struct kiln_query *query, uint32_t slot, const uint8_t *at,
                const struct query_item *item)
{
    struct ftk_span payload = {at, item->size};
    uint32_t type = any_unbox(query->slots[slot].base, item->group, &payload);

    if (query->cells[slot].count == 1)
        query->cells[slot] = (struct query_cell){payload.bytes, (uint32_t)payload.size, 1, type};
    if (type == KILN_GROUP)
        return query_group_split(query, slot, at, item->size);
    return type != 0 && (query_type_is_text(type) || payload.size <= sizeof(uint64_t));
}

void
query_occurrences_begin(struct query_occurrences *walk, const struct kiln_query *query,
                        uint32_t slot, uint32_t ancestor, struct ftk_span payload)
{
    walk->type = query->slots[slot].type;
    walk->base = query->slots[slot].base;
    walk->levels = query->slots[slot].depth - query->slots[ancestor].depth;
    for (uint32_t level = walk->levels; level-- > 0; slot = query->slots[slot].parent)
        walk->fields[level] = query->slots[slot].field;
    FTK_ASSERT(slot == ancestor);
    walk->left[0] = payload;
    walk->open = 1;
}

bool
query_occurrences_next(struct query_occurrences *walk, struct ftk_span *payload_out)
{
    if (walk->levels == 0 && walk->open > 0) {
        *payload_out = walk->left[--walk->open];
        return true;
    }
    while (walk->open > 0) {
        struct ftk_span *left = &walk->left[walk->open - 1];
        const uint8_t *at = NULL;
        struct query_item item;

        if (left->size > 0)
            at = query_item_read(left->bytes, left->bytes + left->size, &item);
        if (at == NULL) {
            walk->open--;
            continue;
        }
        left->size -= (size_t)(at - left->bytes) + item.size;
        left->bytes = at + item.size;
        if (item.field != walk->fields[walk->open - 1])
            continue;
        if (walk->open == walk->levels) {
            *payload_out = (struct ftk_span){at, item.size};
            if (walk->base != 0)
                walk->type = any_unbox(walk->base, item.group, payload_out);
            return true;
        }
        if (item.group && !record_is_box(at, item.size))
            walk->left[walk->open++] = (struct ftk_span){at, item.size};
    }
    return false;
}
