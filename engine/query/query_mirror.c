/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_mirror.c -- see engine/query/query_mirror.h. */
#include "engine/query/query_mirror.h"

/* A proof may test so many keys for each read of a plain run.  A short run gains little from it. */
enum { KEYS_PER_READ = 16, KEYS_PER_SHORT_READ = 2, SHORT_RUN_READS = 64 };
enum { WRITER_READS_MIN = 8 }; /* a writer checks the proof in each call, which costs a few reads */

static bool
key_is_id(kiln_slice key)
{
    const uint8_t *at = key.data, *end = at + key.size;
    int64_t value = 0;
    uint64_t id = 0;

    at = keycode_int_get(at, end, 0, &value);
    return at != NULL && keycode_number_get(at, end, &id) == end && value > 0 &&
           (uint64_t)value == id;
}

/* A field may repeat its one value, so the query must read only first occurrences. */
static bool
may_be_mirror(const struct kiln_query *query, const struct query_index *index)
{
    const struct dict_index *defined = index->index;

    return (defined->flags & KILN_UNIQUE) != 0 && defined->part_count == 1 &&
           defined->parts[0].type == KILN_INT && defined->parts[0].path_count == 0 &&
           (defined->parts[0].flags & KILN_DESCENDING) == 0 && defined->container != 0 &&
           defined->test_count == 0 && query->roots_needed != UINT32_MAX &&
           (!query->state->write || query->plain_reads >= WRITER_READS_MIN);
}

/* Sets index->mirror_epoch if the field is a mirror.  With a debt, it does no work for that. */
static ftk_status
mirror_prove(struct kiln_query *query, struct query_index *index, int64_t *credit_inout)
{
    const struct dict_index *defined = index->index;
    const struct extension_claim claim = {
        defined->coll, (struct extension_proof *)(uintptr_t)&defined->mirror, key_is_id};
    uint64_t entries;
    bool holds, exact;
    ftk_status rc;

    FTK_ASSERT(query->dict == query->state->dict);
    if (index->mirror_epoch == query->epoch || (*credit_inout < 0 && query->state->write &&
                                                query->state->batches[defined->position].count > 0))
        return FTK_OK;
    FTK_TRY(query_index_flush(query, index));
    FTK_TRY(extension_prove(query->txn, &claim, credit_inout, &holds));
    if (!holds)
        goto out;
    FTK_TRY(extension_count_estimate(query->txn, defined->coll, &entries, &exact));
    FTK_TRY(query_records_count(query));
    if (exact && entries == query->record_count)
        index->mirror_epoch = query->epoch;
out:
    return rc;
}

static ftk_status
mirror_try(struct kiln_query *query, struct query_index *index)
{
    const int64_t income =
        (int64_t)query->plain_reads *
        (query->plain_reads > SHORT_RUN_READS ? KEYS_PER_READ : KEYS_PER_SHORT_READ);
    ftk_status rc;

    index->mirror_credit = (index->mirror_credit < 0 ? index->mirror_credit : 0) + income;
    rc = mirror_prove(query, index, &index->mirror_credit);
    query->mirror = index->mirror_epoch == query->epoch ? index->slots[0] : 0;
    return rc;
}

/* Is it a key of the order?  A count gains if it bounds the entries of another condition. */
static bool
changes_plan(const struct kiln_query *query, uint32_t slot)
{
    bool bounds = false, has_other = false;

    for (uint32_t key = 0; key < query->scan_order.count; key++)
        if (query->scan_order.at[key].slot == slot)
            return true;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        const bool compares = cond->child == NULL && cond->slot == slot;

        bounds |= compares && cond->op >= KILN_OP_LT && cond->op <= KILN_OP_GE;
        has_other |= !compares;
    }
    return query->counts_only && bounds && has_other;
}

ftk_status
query_mirror_order(struct kiln_query *query)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(query->mirror == 0);
    for (uint32_t i = 0; i < query->index_count && query->mirror == 0 && rc == FTK_OK; i++)
        if (query->indexes[i].slots[0] != 0 && may_be_mirror(query, &query->indexes[i]) &&
            changes_plan(query, query->indexes[i].slots[0]))
            rc = mirror_try(query, &query->indexes[i]);
    return rc;
}

/* The plan stays as it is, so the rows come in the same order as without a proof. */
ftk_status
query_mirror_cover(struct kiln_query *query)
{
    struct query_plan *plan = &query->plan;
    struct query_index *walked = plan->access == ACCESS_INDEX ? plan->walk.range->index : NULL;
    bool filters;
    ftk_status rc = FTK_OK;

    if (query->mirror != 0 || !plan->reads_records || query->plain_reads == 0 ||
        (walked == NULL && (plan->access != ACCESS_IDS || plan->stream->unverified)))
        return rc;
    for (uint32_t i = 0; i < query->index_count && query->mirror == 0; i++) {
        struct query_index *index = &query->indexes[i];

        if (!may_be_mirror(query, index) ||
            !query_plan_is_covered(query, plan, index->slots[0], &filters))
            continue;
        if (walked != NULL) /* a repeated plan may not have read the traits */
            FTK_TRY(query_index_prepare(query, walked));
        if ((walked == NULL || walked->traits.repeated == 0) &&
            query_plan_is_covered(query, plan, index->slots[0], &filters))
            FTK_TRY(mirror_try(query, index));
    }
    plan->reads_records = query->mirror == 0;
out:
    return rc;
}

/* The records that no change has touched still have their ids as values, so the order holds. */
ftk_status
query_mirror_revisit(struct kiln_query *query)
{
    bool holds = false;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < query->index_count && query->dict == query->state->dict; i++) {
        struct query_index *index = &query->indexes[i];

        if (index->slots[0] != query->mirror || index->mirror_epoch == 0)
            continue;
        FTK_TRY(mirror_prove(query, index, &(int64_t){-1}));
        holds |= index->mirror_epoch == query->epoch;
    }
    if (!holds)
        query_plan_distrust(&query->plan);
out:
    return rc;
}
