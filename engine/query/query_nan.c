/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_nan.c -- see engine/query/query_nan.h. */
#include "engine/query/query_nan.h"

#include <math.h>

#include "engine/records/search/index_range.h"
#include "internal/kiln_frontend.h"

static void
slot_mark(struct kiln_query *query, uint32_t number)
{
    struct query_slot *slot = &query->slots[number];

    if (slot->hides_nan || (slot->type != KILN_DOUBLE && slot->type != KILN_ANY))
        return;
    slot->hides_nan = true;
    slot->next_hiding = query->first_hiding;
    query->first_hiding = number;
}

/* A NaN equals no other value, and is below no other number. */
static bool
rejects_nan(const struct query_cond *cond)
{
    return cond->op == KILN_OP_EQ || cond->op == KILN_OP_IN ||
           (cond->type == KILN_DOUBLE && (cond->op == KILN_OP_LT || cond->op == KILN_OP_LE));
}

void
query_nan_slots_mark(struct kiln_query *query)
{
    if ((query->options.flags & KILN_QUERY_NAN_MISSING) == 0)
        return;
    for (const struct query_cond *at = query->conds; at < query->conds + query->cond_count; at++)
        if (at->child == NULL && !rejects_nan(at))
            slot_mark(query, at->slot);
    for (uint32_t i = 0; i < query->order.count; i++)
        slot_mark(query, query->order.at[i].slot);
}

uint32_t
query_nan_parts(const struct kiln_query *query, const struct query_index *index)
{
    uint32_t parts = 0;

    for (uint32_t p = 0; index->traits.altered != 0 && p < index->index->part_count; p++)
        parts |= (uint32_t)query->slots[index->slots[p]].hides_nan << p;
    return parts & index->traits.altered;
}

/* An entry for a later occurrence does not show what the first one is. */
ftk_status
query_nan_find(struct kiln_query *query, struct query_index *index, uint32_t part,
               struct ftk_span prefix, bool *found_out)
{
    const struct dict_part *defined = &index->index->parts[part];
    const kiln_datum nan = {.type = KILN_DOUBLE, .real = NAN};
    kiln_slice found;
    kiln_key key;
    ftk_status rc = FTK_OK;

    *found_out = (index->nan_parts >> part & 1) != 0;
    if (!*found_out || index->traits.repeated != 0)
        return rc;
    index_key_set(&key, prefix.size > 0 ? prefix.bytes : (const void *)"", prefix.size);
    uint8_t *start = key.data + key.size;
    uint8_t *end = defined->type == KILN_ANY
                       ? keycode_any_put(start, &nan, index->index->text_limit, &(bool){false})
                       : keycode_double_put(start, nan.real);

    if ((defined->flags & KILN_DESCENDING) != 0)
        keycode_invert(start, end);
    key.size = (size_t)(end - key.data);
    *found_out = false;
    FTK_TRY(query_cursor_open(query, &index->cursor, index->index->coll));
    index->cursor.stepping = false;
    FTK_TRY(kiln_cursor_seek(index->cursor.handle, key.data, key.size));
    FTK_TRY(kiln_cursor_item(index->cursor.handle, &found, NULL));
    *found_out = found.size >= key.size && memcmp(found.data, key.data, key.size) == 0;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
query_later_find(struct kiln_query *query, struct query_later *later, const struct query_span *span,
                 bool *found_out)
{
    struct query_index *index = later->index;
    const uint32_t part = later->part;
    kiln_slice entry;
    kiln_key key;
    ftk_status rc;

    index_key_set(&key, span->start.size > 0 ? span->start.bytes : (const void *)"",
                  span->start.size);
    FTK_TRY(query_cursor_open(query, &index->cursor, index->index->coll));
    for (*found_out = false; !*found_out;) {
        index->cursor.stepping = false;
        FTK_TRY(kiln_cursor_seek(index->cursor.handle, key.data, key.size));
        FTK_TRY(kiln_cursor_item(index->cursor.handle, &entry, NULL));
        if (ftk_bytes_compare(entry.data, entry.size, span->end.bytes, span->end.size) >= 0)
            break;
        const size_t size =
            query_parts_measure(index->index, part, (struct ftk_span){entry.data, entry.size});

        if ((*found_out = size == 0 || later->seeks_left == 0))
            break;
        later->seeks_left--;
        index_key_set(&key, entry.data, size);
        FTK_TRY(later->find(query, index, part, (struct ftk_span){key.data, size}, found_out));
        while (key.size > 0 && key.data[key.size - 1] == UINT8_MAX)
            key.size--;
        if (key.size == 0)
            break;
        key.data[key.size - 1]++;
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
query_nan_range_search(struct kiln_query *query, const struct query_range *range,
                       uint32_t *parts_out)
{
    const uint32_t suspects = range->index->nan_parts;
    const uint32_t later = suspects & ~((2u << range->fixed) - 1);
    const uint32_t sought =
        (suspects & (range->missing | 1u << range->fixed)) | (query->order.count > 1 ? later : 0);
    struct query_later search = {query_nan_find, range->index, 0, QUERY_LATER_SEEKS_MAX};
    ftk_status rc = FTK_OK;

    *parts_out = later & ~sought;
    for (uint32_t i = 0; sought != 0 && range->spans != NULL && i < range->span_count; i++) {
        const struct query_span *span = &range->spans[i];

        if (ftk_bytes_compare(span->start.bytes, span->start.size, span->end.bytes,
                              span->end.size) >= 0)
            continue;
        for (uint32_t left = sought & ~*parts_out; left != 0; left &= left - 1) {
            const uint32_t part = (uint32_t)__builtin_ctz(left);
            const size_t size = part > range->fixed
                                    ? 0
                                    : query_parts_measure(range->index->index, part, span->start);
            bool found = true;

            FTK_ASSERT(size <= span->fixed_bytes && (size > 0 || part == 0 || part > range->fixed));
            search.part = part;
            FTK_TRY(part > range->fixed
                        ? query_later_find(query, &search, span, &found)
                        : query_nan_find(query, range->index, part,
                                         (struct ftk_span){span->start.bytes, size}, &found));
            *parts_out |= (uint32_t)found << part;
        }
    }
out:
    return rc;
}
