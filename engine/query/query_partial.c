/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_partial.c -- proves that a filter implies the condition of a partial index.
 *
 * Each clause of the condition must follow from one conjunct.  A comparison is true only if some
 * occurrence of its field satisfies it, and a test needs no more than that.  So it is enough to
 * compare their sets of values.  The proof uses the parameters of the run.  It may fail although
 * the implication holds, which costs only the use of the index.
 */
#include "engine/query/query_partial.h"

#include <math.h>

#include "engine/query/query_record.h"
#include "engine/records/dict/index_condition.h"

struct clause {
    const struct kiln_query *query;
    const kiln_index_test *first, *end;
};

static bool
concerns(const struct clause *clause, const kiln_index_test *test, const struct query_cond *cond)
{
    const struct query_slot *slot = &clause->query->slots[cond->slot];

    return slot->depth == 1 && slot->field == test->field;
}

/* Has the clause a test of the condition's field whose op is in [op_first, op_last]?  A test for a
 * NaN does not count. */
static bool
has_test(const struct clause *clause, const struct query_cond *cond, uint32_t op_first,
         uint32_t op_last)
{
    for (const kiln_index_test *test = clause->first; test < clause->end; test++)
        if (concerns(clause, test, cond) && test->op >= op_first && test->op <= op_last &&
            !(test->value.type == KILN_DOUBLE && isnan(test->value.real)))
            return true;
    return false;
}

static bool
follows(const struct clause *clause, const struct query_cond *cond, uint32_t op, kiln_datum operand)
{
    for (const kiln_index_test *test = clause->first; test < clause->end; test++)
        if (concerns(clause, test, cond) && index_test_follows(test, op, &operand))
            return true;
    return false;
}

/* The inverse of query_rank.  The rank just below that of 0.0 gives -0.0, which equals it. */
static kiln_datum
value_of_rank(uint32_t type, uint64_t rank)
{
    uint64_t bits = rank ^ QUERY_SIGN;

    if (type == KILN_DOUBLE && rank < QUERY_SIGN)
        bits = ~(rank < QUERY_RANK_DOUBLE_MIN ? QUERY_RANK_DOUBLE_MIN : rank);
    return (kiln_datum){.type = type, .integer = (int64_t)bits};
}

static bool
follows_from_ranks(const struct clause *clause, const struct query_cond *cond)
{
    const bool below_zero = cond->type == KILN_DOUBLE && cond->high == QUERY_SIGN - 1;
    const kiln_datum low = value_of_rank(cond->type, cond->low);

    if (cond->test == TEST_OUTSIDE || cond->low == cond->high)
        return follows(clause, cond, cond->test == TEST_OUTSIDE ? KILN_OP_NE : KILN_OP_EQ, low);
    if (cond->type == KILN_BOOL) /* its bounds may be no booleans */
        return false;
    return (cond->low > 0 && follows(clause, cond, KILN_OP_GE, low)) ||
           (cond->high < UINT64_MAX && follows(clause, cond, below_zero ? KILN_OP_LT : KILN_OP_LE,
                                               value_of_rank(cond->type, cond->high)));
}

/* May a twin satisfy the condition, although the index lacks its record (query_foreign.h)? */
static bool
may_miss_twin(const struct clause *clause, const struct query_cond *cond)
{
    const struct kiln_query *query = clause->query;

    if (!query->may_have_foreign || !query->slots[cond->slot].is_shown)
        return false;
    return query_cond_may_find_twin(cond) &&
           !follows(clause, cond, KILN_OP_GE, (kiln_datum){.type = KILN_BOOL});
}

static bool
follows_from_comparison(const struct clause *clause, const struct query_cond *cond)
{
    if (cond->test == TEST_UNKNOWN || cond->test == TEST_FALSE || cond->test == TEST_NEVER ||
        has_test(clause, cond, KILN_OP_EXISTS, KILN_OP_EXISTS))
        return true;
    if (cond->op > KILN_OP_IN || cond->transform != NULL ||
        !has_test(clause, cond, KILN_OP_EQ, KILN_OP_GE))
        return false;
    if (cond->test == TEST_TYPICAL)
        return true;
    if (may_miss_twin(clause, cond))
        return false;
    if (cond->test == TEST_INSIDE || cond->test == TEST_OUTSIDE)
        return follows_from_ranks(clause, cond);
    for (uint32_t i = 0; i < cond->count; i++) {
        kiln_datum operand;

        if (cond->test == TEST_RANKS)
            operand = value_of_rank(cond->type, cond->ranks[i]);
        else if (cond->test == TEST_VALUES)
            operand = cond->values[i];
        else if (cond->test == TEST_TEXT || cond->test == TEST_TEXTS)
            operand = (kiln_datum){cond->type, (uint32_t)cond->texts[i].size,
                                   .data = cond->texts[i].bytes};
        else
            return false;
        if (!follows(clause, cond, cond->op == KILN_OP_IN ? KILN_OP_EQ : cond->op, operand))
            return false;
    }
    return true;
}

/* The recursion is at most KILN_QUERY_DEPTH_MAX deep. */
static bool
follows_from(const struct clause *clause, const struct query_cond *cond)
{
    const bool needs_all = cond->op == KILN_OP_OR;

    if (cond->op == KILN_OP_NOT)
        return cond->child->op == KILN_OP_EXISTS &&
               has_test(clause, cond->child, KILN_OP_NOT, KILN_OP_NOT) &&
               (!clause->query->slots[cond->child->slot].hides_nan ||
                follows(clause, cond->child, KILN_OP_EQ, (kiln_datum){KILN_DOUBLE, .real = NAN}));
    if (cond->op != KILN_OP_AND && cond->op != KILN_OP_OR)
        return cond->op != KILN_OP_WITHIN && follows_from_comparison(clause, cond);
    for (const struct query_cond *child = cond->child; child != NULL; child = child->next)
        if (follows_from(clause, child) != needs_all)
            return !needs_all;
    return needs_all;
}

static bool
implies_condition(const struct kiln_query *query, const struct dict_index *index)
{
    struct clause clause = {query, index->tests, index->tests};

    while (clause.end < index->tests + index->test_count) {
        const struct query_cond *cond = query->conjuncts;

        if (clause.end++->or_next != 0)
            continue;
        while (cond != NULL && !follows_from(&clause, cond))
            cond = cond->next;
        if (cond == NULL)
            return false;
        clause.first = clause.end;
    }
    FTK_ASSERT(clause.first == clause.end);
    return true;
}

/* Earlier runs have left pointers to the indexes, and cursors in them. */
static void
indexes_swap(struct kiln_query *query, uint32_t a, uint32_t b)
{
    query_cursors_close(query);
    query->favourite = NULL;
    query->repeat.range.index = NULL;

    const struct query_index moved = query->indexes[a];
    query->indexes[a] = query->indexes[b];
    query->indexes[b] = moved;
}

void
query_partial_sift(struct kiln_query *query)
{
    const uint32_t count = query->index_count + query->excluded_count;

    for (uint32_t i = query->index_count; i < count; i++) {
        if (implies_condition(query, query->indexes[i].index)) {
            indexes_swap(query, i, query->index_count);
            query->index_count++;
        }
    }
    for (uint32_t i = query->index_count; i-- > 0;) {
        if (!implies_condition(query, query->indexes[i].index)) {
            indexes_swap(query, i, query->index_count - 1);
            query->index_count--;
        }
    }
    query->excluded_count = count - query->index_count;
    FTK_ASSERT(query->excluded_count <= query->partial_count);
}

ftk_status
query_partial_bound(struct kiln_query *query, double *rows_inout)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < query->index_count; i++) {
        struct query_index *index = &query->indexes[i];
        uint64_t entries;
        bool exact;

        if (index->index->test_count == 0)
            continue;
        FTK_TRY(query_index_prepare(query, index));
        FTK_TRY(extension_count_estimate(query->txn, index->index->coll, &entries, &exact));
        *rows_inout = (double)entries < *rows_inout ? (double)entries : *rows_inout;
    }
out:
    return rc;
}
