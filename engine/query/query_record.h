/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_record.h -- the fields of a stored record, read in place.
 *
 * One pass over the item headers fills the cells.  A payload is decoded only when a condition or a
 * column needs it.  That pass validates every item of a slot, so later passes need no checks.
 */
#ifndef ENGINE_QUERY_RECORD_H
#define ENGINE_QUERY_RECORD_H

#include "engine/query/query_foreign.h"

#define QUERY_SIGN (UINT64_C(1) << 63)
#define QUERY_RANK_DOUBLE_MIN UINT64_C(0x000fffffffffffff) /* minus infinity */

struct query_item {
    uint32_t field, size;
    bool group;
};

/* Read the header at `at`, which is before `end`.  Returns the payload, or NULL if the item is
 * malformed. */
FTK_INLINE const uint8_t *
query_item_read(const uint8_t *at, const uint8_t *end, struct query_item *item_out)
{
    uint64_t field = *at >> 4, size = *at & 15;

    item_out->group = size == RECORD_LENGTH_GROUP;
    at++;
    if (FTK_UNLIKELY(field == RECORD_FIELD_FOLLOWS)) {
        if (at < end && *at < 0x80) {
            field = *at++;
        } else if (FTK_LIKELY(end - at >= 2 && at[1] < 0x80)) {
            field = (at[0] & 0x7fu) | (uint32_t)at[1] << 7;
            at += 2;
        } else if ((at = ftk_varint_get(at, end, &field)) == NULL || field > UINT32_MAX) {
            return NULL;
        }
    }
    if (size >= RECORD_LENGTH_FOLLOWS) {
        if (FTK_LIKELY(at < end && *at < 0x80))
            size = *at++;
        else if ((at = ftk_varint_get(at, end, &size)) == NULL)
            return NULL;
    }
    item_out->field = (uint32_t)field;
    item_out->size = (uint32_t)size;
    return FTK_LIKELY(size <= (size_t)(end - at)) ? at : NULL;
}

/* Up to 8 bytes as a little-endian number, without a read beyond them. */
FTK_INLINE uint64_t
query_payload_bits(const uint8_t *at, uint32_t size)
{
    if (size >= 4)
        return ftk_get_le32(at) | (uint64_t)ftk_get_le32(at + size - 4) << 8 * (size - 4);
    if (size == 0)
        return 0;
    return at[0] | (uint32_t)at[size / 2] << 8 * (size / 2) |
           (uint32_t)at[size - 1] << 8 * (size - 1);
}

/* The `integer` of a kiln_datum; for a double, its bits. */
FTK_INLINE uint64_t
query_payload_number(uint32_t type, const uint8_t *at, uint32_t size)
{
    uint64_t bits = query_payload_bits(at, size);

    if (type == KILN_INT || type == KILN_DATETIME)
        return bits >> 1 ^ (0 - (bits & 1));
    if (type == KILN_DOUBLE)
        return __builtin_bswap64(bits);
    return type == KILN_BOOL ? size != 0 : bits;
}

/* The rank of a double is its index key (keycode_double_put). */
FTK_INLINE uint64_t
query_rank(uint32_t type, uint64_t number)
{
    if (type == KILN_DATUM_ID)
        return number;
    if (type != KILN_DOUBLE)
        return number ^ QUERY_SIGN;
    if (FTK_UNLIKELY((number & ~QUERY_SIGN) > UINT64_C(0x7ff) << 52))
        return KEYCODE_DOUBLE_NAN;
    return number <= QUERY_SIGN ? number | QUERY_SIGN : ~number;
}

/* A text is borrowed from the record. */
FTK_INLINE void
query_payload_value(uint32_t type, const uint8_t *at, uint32_t size, kiln_datum *value_out)
{
    value_out->type = type == KILN_DATUM_ID ? KILN_INT : type;
    value_out->size = 0;
    if (query_type_is_text(type)) {
        value_out->size = size;
        value_out->data = at;
    } else {
        value_out->integer = type == KILN_GROUP ? 0 : (int64_t)query_payload_number(type, at, size);
    }
}

/* The first occurrence in the current record, or null. */
FTK_INLINE void
query_first_value(const struct kiln_query *query, const struct query_column *column,
                  kiln_datum *value_out)
{
    const struct query_cell *cell = &query->cells[column->slot];

    if (cell->count == 0)
        *value_out = (kiln_datum){0};
    else
        query_payload_value(cell->type, cell->at, cell->size, value_out);
}

/* The occurrences of a slot within one occurrence of an ancestor, or of the slot itself. */
struct query_occurrences {
    uint32_t levels; /* fields between the two */
    uint32_t open;   /* entries of `left` in use */
    uint32_t type;   /* of the last occurrence */
    uint32_t base;   /* of a KILN_ANY slot; else 0 */
    kiln_field fields[KILN_RECORD_DEPTH_MAX + 1];
    struct ftk_span left[KILN_RECORD_DEPTH_MAX + 1];
};
/* For the whole record, `ancestor` is QUERY_SLOT_ID and `payload` is its body. */
void query_occurrences_begin(struct query_occurrences *walk, const struct kiln_query *query,
                             uint32_t slot, uint32_t ancestor, struct ftk_span payload);
bool query_occurrences_next(struct query_occurrences *walk, struct ftk_span *payload_out);

/* Fill the cells of the slots below a group.  False: an item is malformed. */
bool query_group_split(struct kiln_query *query, uint32_t group, const uint8_t *at, uint32_t size);

/* The same for an item of a KILN_ANY slot, which query_cell_add has counted. */
bool query_any_split(struct kiln_query *query, uint32_t slot, const uint8_t *at,
                     const struct query_item *item);

/* An item of this slot occurs.  False: it is malformed. */
FTK_INLINE bool
query_cell_add(struct kiln_query *query, uint32_t slot, const uint8_t *at,
               const struct query_item *item)
{
    struct query_cell *cell = &query->cells[slot];

    if (FTK_LIKELY(cell->count++ == 0)) {
        cell->at = at;
        cell->size = item->size;
    }
    if (FTK_UNLIKELY(item->group || query->slots[slot].type >= KILN_GROUP)) {
        if (query->slots[slot].type == KILN_ANY)
            return query_any_split(query, slot, at, item);
        return item->group && query_group_split(query, slot, at, item->size);
    }
    return item->size <= query->slots[slot].size_max;
}

/* The same, not inlined, for the rare items at the top of a record. */
bool query_root_add(struct kiln_query *query, uint32_t slot, const uint8_t *at,
                    struct query_item item);

/* Empty the cells that hide a NaN and have one.  A stored double begins with its exponent. */
FTK_INLINE void
query_nans_hide(struct kiln_query *query)
{
    for (uint32_t slot = query->first_hiding; slot != 0; slot = query->slots[slot].next_hiding) {
        struct query_cell *cell = &query->cells[slot];

        if (cell->type == KILN_DOUBLE && cell->count > 0 && cell->size >= 2 &&
            FTK_UNLIKELY((cell->at[0] & 0x7f) == 0x7f) &&
            query_rank(KILN_DOUBLE, query_payload_number(KILN_DOUBLE, cell->at, cell->size)) ==
                KEYCODE_DOUBLE_NAN)
            cell->count = 0;
    }
}

/* Replace the foreign values in the shown cells by their twins. */
FTK_INLINE void
query_cells_show(struct kiln_query *query)
{
    for (uint32_t slot = query->first_shown; slot != 0; slot = query->slots[slot].next_shown) {
        const uint32_t type = query->cells[slot].type;

        if (FTK_UNLIKELY(type == KILN_BOOL || type >= KILN_DATETIME) &&
            query->cells[slot].count > 0) {
            query_twins_make(query);
            return;
        }
    }
}

/* Make a body the current record, and fill the cells.  False: it is malformed. */
FTK_INLINE bool
query_record_split(struct kiln_query *query, const uint8_t *at, size_t size)
{
    const uint8_t *end = at + size;
    const uint32_t *roots = query->roots;
    const uint32_t root_count = query->root_count;
    const struct query_slot *slots = query->slots;
    struct query_cell *cells = query->cells;
    uint32_t needed = query->roots_needed;

    query->body = (struct ftk_span){at, size};
    for (struct query_cell *cell = cells + query->slot_count; --cell > cells;)
        cell->count = 0;
    while (at < end) {
        struct query_item item;
        uint32_t slot;

        at = query_item_read(at, end, &item);
        if (FTK_UNLIKELY(at == NULL))
            return false;
        if (item.field < root_count && (slot = roots[item.field]) != 0) {
            if (FTK_LIKELY(cells[slot].count == 0 && !item.group &&
                           item.size < slots[slot].plain_end))
                cells[slot] = (struct query_cell){at, item.size, 1, slots[slot].plain};
            else if (!query_root_add(query, slot, at, item))
                return false;
            if (cells[slot].count == 1 && --needed == 0)
                break;
        }
        at += item.size;
    }
    query_nans_hide(query);
    query_cells_show(query);
    return true;
}

/* query_filter.c */
enum query_truth { TRUTH_FALSE, TRUTH_UNKNOWN, TRUTH_TRUE };
enum query_truth query_cond_truth(const struct kiln_query *query, const struct query_cond *cond);
/* For a comparison with a value that is not null, and a field that occurs once. */
bool query_cell_satisfies(const struct query_cond *cond, const struct query_cell *cell);

/* Is the condition true of the current record? */
FTK_INLINE bool
query_cond_holds(const struct kiln_query *query, const struct query_cond *cond)
{
    const struct query_cell *cell = &query->cells[cond->slot];

    if (FTK_LIKELY(cond->test == TEST_INSIDE && cell->count == 1))
        return query_rank(cond->type, query_payload_number(cond->type, cell->at, cell->size)) -
                   cond->low <=
               cond->high - cond->low;
    if (cond->test >= TEST_NEVER && cell->count == 1)
        return query_cell_satisfies(cond, cell);
    return query_cond_truth(query, cond) == TRUTH_TRUE;
}

#endif
