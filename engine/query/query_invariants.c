/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_invariants.c -- asserts the invariants of a query and of its plan.
 *
 * The numbers are those of the README.  Nothing here depends on the contents of a page, so damaged
 * data cannot fail a check.
 */
#include "engine/query/query_foreign.h"
#include "ftk/invariant.h"

/* ---- the compiled query ---------------------------------------------------------------------- */

static void
slots_check(const struct kiln_query *query)
{
    FTK_ASSERT(query->slot_count > 0 && query->slot_count <= query->slot_capacity);
    FTK_ASSERT(query->cells[QUERY_SLOT_ID].at == query->id);
    for (uint32_t i = 1; i < query->slot_count; i++) {
        const struct query_slot *slot = &query->slots[i];

        FTK_ASSERT(slot->parent < i && slot->depth == query->slots[slot->parent].depth + 1);
        FTK_ASSERT(slot->parent == QUERY_SLOT_ID ? query->roots[slot->field] == i
                                                 : query->slots[slot->parent].type >= KILN_GROUP);
    }
}

/* A plan without records is chosen by `output`, so every slot that is read must have it. */
static void
columns_check(const struct kiln_query *query, const struct query_columns *columns)
{
    for (uint32_t i = 0; i < columns->count; i++) {
        const struct query_column *column = &columns->at[i];

        FTK_ASSERT(column->slot == QUERY_SLOT_ID || query->slots[column->slot].output);
        FTK_ASSERT(!query->grouped || column->item < query->group.count + query->aggregates.count);
    }
}

static void
list_check(const struct query_cond *cond)
{
    FTK_ASSERT(cond->op == KILN_OP_IN && cond->count > 0);
    for (uint32_t i = 1; i < cond->count && cond->test == TEST_RANKS; i++)
        FTK_ASSERT(cond->ranks[i - 1] < cond->ranks[i]);
    for (uint32_t i = 1; i < cond->count && cond->test == TEST_TEXTS; i++)
        FTK_ASSERT(ftk_bytes_compare(cond->texts[i - 1].bytes, cond->texts[i - 1].size,
                                     cond->texts[i].bytes, cond->texts[i].size) < 0);
    for (uint32_t i = 1; i < cond->count && cond->test == TEST_VALUES; i++)
        FTK_ASSERT(keycode_any_compare(&cond->values[i - 1], &cond->values[i]) < 0);
}

static void
cond_check(const struct kiln_query *query, const struct query_cond *cond)
{
    FTK_ASSERT((cond->child != NULL) == (cond->op >= KILN_OP_AND));
    FTK_ASSERT((cond->test != TEST_NONE) == query_op_compares(cond->op));
    FTK_ASSERT(cond->test == TEST_NONE || cond->parameter < query->parameter_count);
    FTK_ASSERT(cond->test != TEST_INSIDE || cond->low <= cond->high);
    if (cond->test == TEST_RANKS || cond->test == TEST_TEXTS ||
        (cond->test == TEST_VALUES && cond->op == KILN_OP_IN))
        list_check(cond);
}

/* ---- the access ------------------------------------------------------------------------------ */

static void
range_check(const struct kiln_query *query, const struct query_range *range)
{
    const struct query_index *index = range->index;
    const uint32_t parts = range->fixed + (range->bounds > 0);

    /* 4 */
    FTK_ASSERT(dict_index_is_usable(index->index));
    FTK_ASSERT(index->used && index->flush_epoch == query->epoch);
    FTK_ASSERT((query->options.flags & KILN_QUERY_NO_INDEX) == 0);
    FTK_ASSERT(query->options.index == 0 || query->options.index == index->index->number);

    FTK_ASSERT(parts <= index->index->part_count && range->single >> range->fixed == 0);
    FTK_ASSERT((range->span_count == 1) == (range->single == (1u << range->fixed) - 1));
    FTK_ASSERT((range->exact & ~range->used) == 0);
    FTK_ASSERT((range->nans & (~index->nan_parts | ((1u << parts) - 1))) == 0);
    FTK_ASSERT((range->foreign & ~index->foreign_parts) == 0);
    for (uint32_t part = 0; part < range->fixed; part++)
        FTK_ASSERT((range->foreign >> part & 1) == 0 ||
                   !query_cond_may_find_twin(range->conds[part]));
    for (uint32_t part = 0; part < parts; part++)
        FTK_ASSERT(index->slots[part] != 0);
}

static void
stream_check(const struct kiln_query *query, const struct query_stream *stream)
{
    const struct query_stream_kind *kind = stream->kind;
    const bool reads_index = kind == &query_stream_keyed || kind == &query_stream_collected;

    FTK_ASSERT((stream->range != NULL) == reads_index);
    FTK_ASSERT((stream->child == NULL) ==
               (reads_index || kind == &query_stream_list || kind == &query_stream_absent));
    FTK_ASSERT((stream->exact & ~stream->used) == 0);
    FTK_ASSERT(stream->rows >= 0 && stream->startup >= 0 && stream->cost >= 0);
    if (reads_index)
        range_check(query, stream->range);
    for (const struct query_stream *child = stream->child; child != NULL; child = child->next) {
        /* 1: only a record shows that an id from a parameter exists. */
        FTK_ASSERT(kind == &query_stream_intersection || !child->unverified || stream->unverified);
        stream_check(query, child);
    }
}

/* 2: has the index a part that delivers this key in order? */
static bool
key_is_ordered(const struct query_range *range, const struct query_column *key)
{
    const struct query_index *index = range->index;
    const uint32_t unordered = range->nans | range->foreign | index->traits.repeated |
                               (index->traits.truncated & ~range->single);

    for (uint32_t part = 0; part < index->index->part_count; part++)
        if (query_part_serves(index, part, key->slot, key->collation) &&
            (unordered >> part & 1) == 0)
            return true;
    return false;
}

static void
walk_check(const struct kiln_query *query)
{
    const struct query_plan *plan = &query->plan;
    const struct query_range *range = plan->walk.range;
    const struct query_column *keys = query->scan_order.at;

    range_check(query, range);
    FTK_ASSERT(plan->exact == range->exact && plan->walk.backward == plan->backward);
    for (uint32_t part = 0; part < range->index->index->part_count; part++) /* 2 */
        FTK_ASSERT(((range->index->traits.repeated & ~range->single) >> part & 1) == 0);
    for (uint32_t i = 0; i < plan->presorted && !query_slot_is_id(query, keys[i].slot); i++)
        FTK_ASSERT(key_is_ordered(range, &keys[i]));
    for (uint32_t i = 0; i < plan->sectioned && !query_slot_is_id(query, keys[i].slot); i++)
        FTK_ASSERT(key_is_ordered(range, &keys[i]) && plan->sorts && plan->presorted == 0);
    FTK_ASSERT(!plan->splits || (plan->sectioned > 0 && range->bounds == 0));
    /* An index of all containers has the entries of others too. */
    FTK_ASSERT(!(plan->counts || plan->unproven) || range->index->index->container != 0);
}

/* 1: a plan that reads no records has all that the filter and the result need. */
static void
coverage_check(const struct kiln_query *query)
{
    const struct query_plan *plan = &query->plan;
    const struct query_index *index = plan->access == ACCESS_INDEX ? plan->walk.range->index : NULL;
    uint64_t exact = plan->exact;

    FTK_ASSERT(plan->access != ACCESS_SCAN || plan->counts);
    FTK_ASSERT(plan->stream == NULL || !plan->stream->unverified);
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        FTK_ASSERT((exact & 1) != 0 ||
                   (!plan->counts && query_cond_is_covered(cond, query->mirror, index)));
        exact >>= 1;
    }
    for (uint32_t slot = 1; slot < query->slot_count; slot++)
        FTK_ASSERT(!query->slots[slot].output || query_slot_is_covered(slot, query->mirror, index));
}

static void
plan_check(const struct kiln_query *query)
{
    const struct query_plan *plan = &query->plan;

    FTK_ASSERT((plan->access == ACCESS_INDEX) == (plan->walk.range != NULL));
    FTK_ASSERT((plan->access == ACCESS_IDS) == (plan->stream != NULL));
    FTK_ASSERT(!plan->backward || plan->access == ACCESS_SCAN || plan->access == ACCESS_INDEX);
    FTK_ASSERT(!plan->counts || (query->counts_only && !plan->reads_records));
    FTK_ASSERT(!plan->first_only || query->extreme_only);
    FTK_ASSERT(!plan->sorts || plan->spools);
    FTK_ASSERT(plan->presorted <= query->scan_order.count);
    FTK_ASSERT(query->grouped || plan->sorts == (plan->presorted < query->order.count));
    FTK_ASSERT(!plan->unproven || (plan->access == ACCESS_INDEX && !plan->narrowed)); /* 3 */
    FTK_ASSERT(plan->gap == NULL || (plan->access == ACCESS_INDEX && !plan->narrowed &&
                                     plan->presorted > 0 && !plan->unproven)); /* 3 */
    FTK_ASSERT(plan->guess == NULL || (plan->access == ACCESS_INDEX && plan->reads_records));
    if (plan->access == ACCESS_INDEX)
        walk_check(query);
    if (plan->access == ACCESS_IDS)
        stream_check(query, plan->stream);
    if (plan->access != ACCESS_NOTHING && !plan->reads_records)
        coverage_check(query);
}

void
query_invariants_check(const struct kiln_query *query)
{
    FTK_INVARIANT_COUNT("query");
    FTK_ASSERT(!query->plan.opened);
    FTK_ASSERT(query->grouped || (query->group.count == 0 && query->aggregates.count == 0));
    slots_check(query);
    columns_check(query, &query->columns);
    columns_check(query, &query->order);
    for (uint32_t i = 0; i < query->cond_count; i++)
        cond_check(query, &query->conds[i]);
    plan_check(query);
}
