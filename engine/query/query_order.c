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

/* A key whose null is high matches only the part `split`, because an index has null below all. */
static void
keys_match(const struct kiln_query *query, const struct query_range *range, uint32_t split,
           struct match *match)
{
    const struct query_index *index = range->index;
    uint32_t unordered =
        index->traits.repeated | index->traits.truncated | range->nans | range->foreign;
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
        if ((at_id ? !query_slot_is_id(query, key->slot) : key->slot == QUERY_SLOT_ID) ||
            (directed && backward != match->backward) ||
            (!at_id && (!query_part_serves(index, part, key->slot, key->collation) ||
                        (unordered >> part & 1) != 0 || (key->null_high && part != split))))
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

static void
match_find(const struct kiln_query *query, const struct query_range *range, struct match *match)
{
    keys_match(query, range, NO_PART, match);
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

/* ---- sections -------------------------------------------------------------------------------- */

/* Within a span, every fixed part has one value, unless it is truncated. */
bool
query_order_section(const struct kiln_query *query, struct query_plan *plan)
{
    struct query_range span = *plan->walk.range;
    struct match match;

    span.single = (1u << span.fixed) - 1;
    if ((span.index->traits.truncated & span.single & ~plan->walk.range->single) != 0)
        return false;
    keys_match(query, &span, span.fixed, &match);
    if (match.keys <= plan->presorted)
        return false;
    const uint32_t key = match.key_of[span.fixed];

    plan->splits = key != NO_KEY && query->scan_order.at[key].null_high && span.bounds == 0;
    plan->sectioned = match.keys;
    plan->presorted = 0;
    plan->backward = plan->walk.backward = match.backward;
    return true;
}

/* The walk reaches the values first.  Missing ones are then often beyond the limit. */
ftk_status
query_order_split(struct kiln_query *query)
{
    struct query_range *range = query->plan.walk.range;
    const struct dict_index *index = range->index->index;
    const bool descends = part_is_descending(index, range->fixed);
    struct query_span *halves;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&query->run, &halves, 2 * (size_t)range->span_count));
    for (size_t i = 0; i < range->span_count; i++) {
        const struct query_span *span = &range->spans[i];
        const size_t low = 2 * i + (descends == query->plan.backward);
        kiln_key key;
        const void *middle = key.data;

        FTK_ASSERT(span->start.size == span->fixed_bytes);
        index_key_set(&key, span->start.bytes, span->fixed_bytes);
        uint8_t *end = keycode_missing_put(key.data + key.size, index->parts[range->fixed].type);
        if (descends)
            keycode_invert(key.data + key.size, end);
        key.size = (size_t)(end - key.data);
        if (!descends)
            index_key_pass(&key);
        FTK_TRY(query_arena_copy(&query->run, key.size, &middle));
        halves[low] = halves[low ^ 1] = *span;
        halves[low].end = halves[low ^ 1].start = (struct ftk_span){middle, key.size};
    }
    range->spans = halves;
    range->span_count *= 2;
out:
    return rc;
}

/* ---- offsets --------------------------------------------------------------------------------- */

bool
query_order_can_skip(const struct kiln_query *query, const struct query_plan *plan)
{
    uint64_t exact = plan->exact;

    if (query->skip == 0 || query->grouped || query->after.size > 0 ||
        plan->access != ACCESS_INDEX || plan->gap != NULL || plan->walk.range->span_count > 1 ||
        plan->walk.range->spans == NULL || (plan->sorts && plan->presorted == 0) ||
        plan->spools != plan->sorts || plan->guess != NULL)
        return false;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        if ((exact & 1) == 0)
            return false;
        exact >>= 1;
    }
    return true;
}

size_t
query_parts_measure(const struct dict_index *index, uint32_t count, struct ftk_span key)
{
    const uint8_t *at = key.bytes;
    uint8_t text[KILN_KEY_MAX];
    struct keycode_part part;

    for (uint32_t p = 0; p < count && at != NULL; p++)
        at = keycode_part_get(at, key.bytes + key.size, (kiln_type)index->parts[p].type,
                              part_is_descending(index, p), text, &part);
    return at != NULL ? (size_t)(at - key.bytes) : 0;
}

/* Entries *tie* if they agree in the presorted keys.  The walk passes the offset, and then goes
 * back over those that tie with the next entry, because only the sort knows their order. */
ftk_status
query_order_skip(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_range *range = plan->walk.range;
    struct query_walk back = {.range = range, .backward = !plan->backward};
    struct ftk_span key = {0};
    struct match match;
    uint32_t parts = range->fixed;
    uint64_t id, passed = query->skip;
    ftk_status rc;

    FTK_TRY(query_walk_begin(query, &plan->walk));
    for (uint64_t i = 0; i <= passed && rc == FTK_OK; i++)
        rc = query_walk_next(query, &plan->walk, &key, &id);
    plan->exhausted = rc == FTK_NOTFOUND;
    FTK_TRY(rc);
    match_find(query, range, &match);
    while (parts < range->index->index->part_count && match.key_of[parts] != NO_KEY)
        parts++;
    kiln_key edge;
    const void *bytes = edge.data;
    const size_t tied =
        plan->sorts ? query_parts_measure(range->index->index, parts, key) : key.size;

    if (tied == 0)
        goto restart;
    index_key_set(&edge, key.bytes, tied);
    while ((rc = query_walk_next(query, &back, &key, &id)) == FTK_OK && key.size >= tied &&
           memcmp(key.bytes, edge.data, tied) == 0)
        passed--;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (plan->backward)
        index_key_pass(&edge);
    FTK_TRY(query_arena_copy(&query->run, edge.size, &bytes));
    *(plan->backward ? &range->spans[0].end : &range->spans[0].start) =
        (struct ftk_span){bytes, edge.size};
    FTK_ASSERT(passed <= query->skip);
    query->skip -= passed;
    query->wanted -= query->wanted != UINT64_MAX ? passed : 0;
restart:
    plan->walk.steps = 0;
out:
    return plan->exhausted ? FTK_OK : rc;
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

/* The id that a value of a position stands for; 0 if that of a mirror stands for none. */
static uint64_t
value_id(const struct query_column *column, struct ftk_span value)
{
    uint8_t plain[KEYCODE_NUMBER_BYTES_MAX];
    struct keycode_part part;
    uint64_t id = 0;

    FTK_ASSERT(value.size <= sizeof(plain));
    memcpy(plain, value.bytes, value.size);
    if (column->descending)
        keycode_invert(plain, plain + value.size);
    if (column->slot == QUERY_SLOT_ID)
        keycode_number_get(plain, plain + value.size, &id);
    else if (keycode_part_get(plain, plain + value.size, KILN_INT, false, NULL, &part) != NULL &&
             part.type != 0 && part.integer > 0)
        id = (uint64_t)part.integer;
    return id;
}

static void
number_append(kiln_key *key, uint64_t number)
{
    key->size = (size_t)(keycode_number_put(key->data + key->size, number) - key->data);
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
        if (i != NO_KEY && part == index->part_count) {
            if (index->container == 0)
                number_append(key, query->options.container);
            number_append(key, value_id(&query->order.at[i], values[i]));
        } else if (i == NO_KEY || !value_append(index, part, &query->order.at[i], values[i], key)) {
            break;
        }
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

/* A span that has a value for every part is in the order of the ids.  Streams keep the old one. */
ftk_status
query_order_bound(struct kiln_query *query, struct query_range **range_inout)
{
    const struct query_plan *plan = &query->plan;
    const struct query_range *whole = *range_inout;
    struct query_range *range;
    kiln_key key;
    ftk_status rc = FTK_OK;

    if (whole->spans == NULL || whole->fixed < whole->index->index->part_count ||
        whole->index->index->container == 0)
        return rc;
    FTK_TRY(QUERY_NEW(&query->run, &range, 1));
    *range = *whole;
    FTK_TRY(QUERY_NEW(&query->run, &range->spans, range->span_count));
    memcpy(range->spans, whole->spans, range->span_count * sizeof(*range->spans));
    *range_inout = range;
    for (uint32_t i = 0; i < 2 * range->span_count; i++) {
        struct query_span *span = &range->spans[i / 2];
        const void *bytes = key.data;

        index_key_set(&key, span->start.bytes, span->fixed_bytes);
        number_append(&key, i % 2 == 0 ? plan->id_low : plan->id_high);
        if (i % 2 != 0)
            index_key_pass(&key);
        FTK_TRY(query_arena_copy(&query->run, key.size, &bytes));
        *(i % 2 == 0 ? &span->start : &span->end) = (struct ftk_span){bytes, key.size};
    }
out:
    return rc;
}

/* The position's own row is read again, and query_row_add drops it. */
ftk_status
query_order_resume(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct ftk_span left, value;

    if (query->after.size == 0 || query->grouped || plan->presorted == 0 ||
        plan->access == ACCESS_NOTHING)
        return FTK_OK;
    FTK_ASSERT((query->options.flags & KILN_QUERY_PAGED) != 0 &&
               plan->presorted <= query->order.count);
    if (plan->access == ACCESS_INDEX)
        return range_resume(query, plan->walk.range, plan->backward);
    left = query_after_key(query);
    if (!query_slot_is_id(query, query->order.at[0].slot) ||
        !query_key_take(&left, &query->order.at[0], &value))
        return FTK_OK;
    const uint64_t id = value_id(&query->order.at[0], value);

    if (query->order.at[0].descending)
        plan->id_high = id < plan->id_high ? id : plan->id_high;
    else
        plan->id_low = id > plan->id_low ? id : plan->id_low;
    return FTK_OK;
}
