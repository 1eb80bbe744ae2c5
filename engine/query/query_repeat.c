/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_repeat.c -- lookups that need no planning.
 *
 * Most runs of a query search the same index for other values.  Such a plan is kept, and the next
 * run only builds its key.  That run plans afresh in these cases:
 * - A value is null, or too long for a key.
 * - The plan relies on traits of the index that have changed.
 * - The index may have a NaN that the query hides (query_nan.h).
 * - The index may have a foreign value that matters (query_foreign.h).
 * - The index is not unique, and the last search was long or had another limit.
 *
 * The integer key of a unique index often is the record's id, as in the tables of SQL.  So a run
 * *guesses*: it reads that record first, and builds a key only if the record has another value.
 * After some misses it rarely guesses.
 */
#include "engine/query/query_foreign.h"

enum { GUESSES_MISSED_MAX = 4 };

const struct query_cond *
query_guess_find(const struct query_plan *plan)
{
    const struct query_range *range = plan->walk.range;
    const struct query_index *index = range->index;

    if (!plan->reads_records || index->index->part_count > 1 || index->index->test_count > 0 ||
        index->index->parts[0].type != KILN_INT || index->traits.repeated != 0)
        return NULL;
    return range->conds[0]->op == KILN_OP_EQ ? range->conds[0] : NULL;
}

/* Until its commit, a writer may have two records with one key (index_suspects.c). */
static bool
may_have_duplicates(const struct records_txn *state, kiln_index number)
{
    for (uint32_t i = 0; i < state->suspect_count; i++) {
        const struct index_suspects *suspects = &state->suspects[i];

        for (uint32_t s = 0; s < suspects->scope_count && suspects->number == number; s++)
            if (suspects->scopes[s].all || suspects->values.count > 0)
                return true;
    }
    return false;
}

bool
query_guess_is_due(const struct kiln_query *query, struct query_index *index)
{
    FTK_ASSERT(index->flush_epoch == query->epoch); /* the flush finds such records */
    return !may_have_duplicates(query->state, index->index->number) &&
           index->guesses_missed++ < GUESSES_MISSED_MAX;
}

void
query_repeat_keep(struct kiln_query *query, bool unique)
{
    const struct query_plan *plan = &query->plan;
    const struct query_range *range = plan->walk.range;
    struct query_repeat *repeat = &query->repeat;

    FTK_ASSERT(plan->access == ACCESS_INDEX && plan->gap == NULL && !plan->opened);
    if (range->fixed == 0 || range->bounds > 0 || range->index->nan_parts != 0 ||
        plan->id_low != 1 || plan->id_high != UINT64_MAX)
        return;
    if (range->was_searched)
        return;
    for (uint32_t part = 0; part < range->fixed; part++)
        if (range->conds[part]->op != KILN_OP_EQ)
            return;
    repeat->plan = *plan;
    repeat->plan.walk.range = &repeat->range;
    repeat->range = *range;
    repeat->traits = range->index->traits;
    repeat->wanted = query->wanted;
    repeat->expected = query->expected;
    repeat->mirror = query->mirror;
    repeat->unique = unique;
}

static bool
run_is_alike(const struct kiln_query *query)
{
    const struct query_repeat *repeat = &query->repeat;

    for (uint32_t part = 0; part < repeat->range.fixed; part++) {
        uint32_t test = repeat->range.conds[part]->test;
        if (test != TEST_INSIDE && test != TEST_TEXT && test != TEST_VALUES)
            return false;
        if ((repeat->range.index->foreign_parts >> part & 1) != 0 &&
            query_cond_may_find_twin(repeat->range.conds[part]))
            return false;
    }
    return query->after.size == 0 && query->mirror == repeat->mirror &&
           (repeat->unique ||
            (query->favourite == repeat->range.index && query->wanted == repeat->wanted &&
             query->expected == repeat->expected));
}

ftk_status
query_repeat_take(struct kiln_query *query, bool *taken_out)
{
    struct query_repeat *repeat = &query->repeat;
    struct query_index *index = repeat->range.index;
    bool cut = false;
    ftk_status rc = FTK_OK;

    *taken_out = false;
    if (!run_is_alike(query))
        return rc;
    /* With one value for each part, and the records to test, no trait matters. */
    if (repeat->unique && repeat->plan.reads_records && query->scan_order.count == 0)
        FTK_TRY(query_index_flush(query, index));
    else
        FTK_TRY(query_index_prepare(query, index));
    if (!index_traits_cover(&repeat->traits, &index->traits) || index->nan_parts != 0)
        goto out;
    FTK_ASSERT(index->used);
    query->plan = repeat->plan;
    repeat->range.spans = NULL;
    if (query->plan.guess != NULL && !query_guess_is_due(query, index))
        query->plan.guess = NULL;
    if (query->plan.guess == NULL)
        FTK_TRY(query_range_renew(query, &repeat->range, &cut));
    *taken_out = !cut;
out:
    return rc;
}
