/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_order.c -- the order that an index gives, and where a position lies in it. */
#include "engine/query/query_internal.h"
#include "engine/records/search/index_range.h"

enum { NO_KEY = UINT8_MAX, NO_PART = UINT8_MAX };

struct match {
    uint32_t keys; /* leading keys of the order that the range delivers */
    bool backward;
    uint8_t key_of[KILN_INDEX_PARTS_MAX + 1]; /* by part, and then for the id */
};

/* A part that gives the key the same value in every record; NO_PART if there is none. */
static uint32_t
constant_part(const struct query_range *range, const struct query_column *key)
{
    uint32_t constant = range->single & ~(uint32_t)range->index->traits.repeated;

    for (uint32_t part = 0; part < range->fixed; part++)
        if ((constant >> part & 1) != 0 &&
            query_part_serves(range->index, part, key->slot, key->collation))
            return part;
    return NO_PART;
}

static bool
part_is_descending(const struct dict_index *index, uint32_t part)
{
    return part < index->part_count && (index->parts[part].flags & KILN_DESCENDING) != 0;
}

static void
match_find(const struct kiln_query *query, const struct query_range *range, struct match *match)
{
    const struct query_index *index = range->index;
    uint32_t unordered = index->traits.repeated | index->traits.truncated;
    uint32_t part = 0;
    bool directed = false;

    memset(match->key_of, NO_KEY, sizeof(match->key_of));
    match->backward = false;
    for (match->keys = 0; match->keys < query->scan_order.count; match->keys++) {
        const struct query_column *key = &query->scan_order.at[match->keys];
        bool backward, at_id;

        if (constant_part(range, key) != NO_PART)
            continue;
        while ((range->single >> part & 1) != 0)
            part++;
        FTK_ASSERT(part <= index->index->part_count);
        at_id = part == index->index->part_count;
        backward = key->descending != part_is_descending(index->index, part);
        if (at_id != (key->slot == QUERY_SLOT_ID) || (directed && backward != match->backward) ||
            (!at_id && (!query_part_serves(index, part, key->slot, key->collation) ||
                        (unordered >> part & 1) != 0)))
            return;
        match->backward = backward;
        match->key_of[part++] = (uint8_t)match->keys;
        directed = true;
        if (at_id) { /* ids are unique, so no later key matters */
            match->keys = query->scan_order.count;
            return;
        }
    }
}

uint32_t
query_order_match(const struct kiln_query *query, const struct query_range *range,
                  bool *backward_out)
{
    struct match match;

    match.keys = 0;
    match.backward = false;
    if (query->scan_order.count > 0)
        match_find(query, range, &match);
    *backward_out = match.backward;
    return match.keys;
}

bool
query_order_ties_by_id(const struct kiln_query *query, const struct query_range *range)
{
    const struct query_columns *order = &query->scan_order;
    const uint32_t part_count = range->index->index->part_count;
    struct match match;

    match_find(query, range, &match);
    for (uint32_t part = 0; part < part_count; part++)
        if ((range->single >> part & 1) == 0 && match.key_of[part] == NO_KEY)
            return false;
    return match.key_of[part_count] != NO_KEY ||
           match.backward == (order->count > 0 && order->at[order->count - 1].descending);
}

/* ---- positions ------------------------------------------------------------------------------- */

/* Append a value of a position as the index has it.  False: the index would truncate it. */
static bool
value_append(const struct dict_index *index, uint32_t part, const struct query_column *column,
             struct ftk_span value, kiln_key *key)
{
    uint8_t *to = key->data + key->size;

    if ((query_type_is_text(column->type) || column->type == KILN_ANY) &&
        value.size + KEYCODE_CUT_BYTES > index->text_limit)
        return false;
    memcpy(to, value.bytes, value.size);
    if (column->descending != part_is_descending(index, part))
        keycode_invert(to, to + value.size);
    key->size += value.size;
    return true;
}

/* The beginning that the index key of the position's row would have.  False: the position has
 * another value for a constant key, so the index does not show where it lies. */
static bool
position_key(const struct kiln_query *query, const struct query_range *range, kiln_key *key)
{
    const struct dict_index *index = range->index->index;
    struct ftk_span left = query_after_key(query), values[KILN_QUERY_KEYS_MAX + 1];
    struct match match;

    match_find(query, range, &match);
    for (uint32_t i = 0; i < match.keys; i++) {
        const struct query_column *column = &query->order.at[i];
        uint32_t part = constant_part(range, column);

        key->size = 0;
        if (!query_key_take(&left, column, &values[i]))
            return false;
        if (part != NO_PART && (!value_append(index, part, column, values[i], key) ||
                                ftk_bytes_compare(key->data, key->size, range->points[part].bytes,
                                                  range->points[part].size) != 0))
            return false;
    }
    key->size = 0;
    for (uint32_t part = 0; part <= index->part_count; part++) {
        uint32_t i = match.key_of[part];

        if ((range->single >> part & 1) != 0) {
            memcpy(key->data + key->size, range->points[part].bytes, range->points[part].size);
            key->size += range->points[part].size;
            continue;
        }
        if (i != NO_KEY && part == index->part_count && index->container == 0)
            key->size =
                (size_t)(keycode_number_put(key->data + key->size, query->options.container) -
                         key->data);
        if (i == NO_KEY || !value_append(index, part, &query->order.at[i], values[i], key))
            break;
    }
    return true;
}

static ftk_status
range_resume(struct kiln_query *query, struct query_range *range, bool backward)
{
    const void *bytes;
    kiln_key key;
    ftk_status rc = FTK_OK;

    if (range->spans == NULL || !position_key(query, range, &key))
        return rc;
    if (backward)
        index_key_pass(&key);
    bytes = key.data;
    FTK_TRY(query_arena_copy(&query->run, key.size, &bytes));
    for (uint32_t i = 0; i < range->span_count; i++) {
        struct ftk_span *edge = backward ? &range->spans[i].end : &range->spans[i].start;
        if ((ftk_bytes_compare(bytes, key.size, edge->bytes, edge->size) < 0) == backward)
            *edge = (struct ftk_span){bytes, key.size};
    }
out:
    return rc;
}

/* The position's own row is read again, and query_row_add drops it. */
ftk_status
query_order_resume(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    uint8_t plain[KEYCODE_NUMBER_BYTES_MAX];
    struct ftk_span left, value;
    uint64_t id;

    if (query->after.size == 0 || query->grouped || plan->presorted == 0 ||
        plan->access == ACCESS_NOTHING)
        return FTK_OK;
    FTK_ASSERT((query->options.flags & KILN_QUERY_PAGED) != 0 &&
               plan->presorted <= query->order.count);
    if (plan->access == ACCESS_INDEX)
        return range_resume(query, plan->walk.range, plan->backward);
    left = query_after_key(query);
    if (query->order.at[0].slot != QUERY_SLOT_ID ||
        !query_key_take(&left, &query->order.at[0], &value))
        return FTK_OK;
    memcpy(plain, value.bytes, value.size);
    if (query->order.at[0].descending)
        keycode_invert(plain, plain + value.size);
    keycode_number_get(plain, plain + value.size, &id);
    if (query->order.at[0].descending)
        plan->id_high = id < plan->id_high ? id : plan->id_high;
    else
        plan->id_low = id > plan->id_low ? id : plan->id_low;
    return FTK_OK;
}
