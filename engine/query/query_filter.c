/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_filter.c -- the truth of a condition for the current record.
 *
 * With false < unknown < true, AND is the minimum, OR the maximum, and NOT the mirror image.
 */
#include <stdlib.h>

#include "engine/query/query_record.h"

/* The occurrence that a WITHIN is trying. */
struct scope {
    uint32_t slot;
    uint32_t type; /* of the occurrence */
    struct ftk_span payload;
};

static void
scope_walk_begin(struct query_occurrences *walk, const struct kiln_query *query, uint32_t slot,
                 const struct scope *scope)
{
    query_occurrences_begin(walk, query, slot, scope->slot, scope->payload);
    if (slot == scope->slot && walk->base != 0)
        walk->type = scope->type;
    else if (slot != scope->slot && scope->type != KILN_GROUP)
        walk->open = 0;
}

static bool
ranks_have(const struct query_cond *cond, uint64_t rank)
{
    const uint64_t *ranks = cond->ranks;

    for (uint32_t count = cond->count; count > 1; count -= count / 2)
        ranks += ranks[count / 2] <= rank ? count / 2 : 0;
    return *ranks == rank;
}

static bool
texts_have(const struct query_cond *cond, struct ftk_span text)
{
    uint32_t low = 0, high = cond->count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;
        const struct ftk_span *other = &cond->texts[middle];
        int order = ftk_bytes_compare(text.bytes, text.size, other->bytes, other->size);

        if (order == 0)
            return true;
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return false;
}

static bool
text_satisfies(uint32_t op, struct ftk_span text, struct ftk_span other)
{
    int order;

    if (op == KILN_OP_EQ || op == KILN_OP_NE)
        return (text.size == other.size && memcmp(text.bytes, other.bytes, text.size) == 0) ==
               (op == KILN_OP_EQ);
    if (op == KILN_OP_PREFIX)
        return text.size >= other.size && memcmp(text.bytes, other.bytes, other.size) == 0;
    if (op == KILN_OP_CONTAINS)
        return memmem(text.bytes, text.size, other.bytes, other.size) != NULL;
    order = ftk_bytes_compare(text.bytes, text.size, other.bytes, other.size);
    if (order == 0)
        return op == KILN_OP_LE || op == KILN_OP_GE;
    return (order < 0) == (op == KILN_OP_LT || op == KILN_OP_LE);
}

/* keycode_any_compare, without a call for the usual pairs. */
FTK_INLINE int
any_order(const kiln_datum *a, const kiln_datum *b)
{
    const int64_t exact = INT64_C(1) << 53;

    if (a->type == KILN_TEXT && b->type == KILN_TEXT)
        return ftk_bytes_compare(a->data, a->size, b->data, b->size);
    if (a->type == KILN_INT && b->type == KILN_INT)
        return (a->integer > b->integer) - (a->integer < b->integer);
    if (a->type == KILN_DOUBLE &&
        (b->type == KILN_DOUBLE ||
         (b->type == KILN_INT && b->integer < exact && b->integer > -exact))) {
        const double other = b->type == KILN_DOUBLE ? b->real : (double)b->integer;
        if (a->real < other || a->real > other)
            return a->real < other ? -1 : 1;
    }
    return keycode_any_compare(a, b);
}

static int
value_order(const void *a, const void *b)
{
    return any_order(a, b);
}

FTK_INLINE bool
any_satisfies(const struct query_cond *cond, uint32_t type, struct ftk_span payload)
{
    kiln_datum value;
    int order;

    query_payload_value(type, payload.bytes, (uint32_t)payload.size, &value);
    if (cond->op == KILN_OP_IN)
        return bsearch(&value, cond->values, cond->count, sizeof(value), value_order) != NULL;
    order = any_order(&value, cond->values);
    if (order == 0)
        return cond->op == KILN_OP_EQ || cond->op == KILN_OP_LE || cond->op == KILN_OP_GE;
    return cond->op == KILN_OP_NE ||
           (cond->op != KILN_OP_EQ &&
            (order < 0) == (cond->op == KILN_OP_LT || cond->op == KILN_OP_LE));
}

FTK_INLINE bool
value_satisfies(const struct query_cond *cond, uint32_t type, struct ftk_span payload)
{
    uint64_t rank;

    if (cond->type == KILN_ANY && cond->test != TEST_VALUES && type != cond->text_type)
        return false;
    if (FTK_UNLIKELY(cond->transform != NULL) && type == KILN_TEXT) {
        cond->folded->size = 0;
        text_key_append(cond->transform, payload, cond->folded);
        if (cond->folded->failed)
            return false;
        payload = ftk_buffer_span(cond->folded);
    }
    switch (cond->test) {
    case TEST_NEVER: return false;
    case TEST_TEXT: return text_satisfies(cond->op, payload, cond->texts[0]);
    case TEST_TEXTS: return texts_have(cond, payload);
    case TEST_WORDS: return text_pattern_matches(cond->pattern, payload);
    case TEST_VALUES: return any_satisfies(cond, type, payload);
    default: break;
    }
    rank = query_rank(cond->type,
                      query_payload_number(cond->type, payload.bytes, (uint32_t)payload.size));
    if (cond->test == TEST_RANKS)
        return ranks_have(cond, rank);
    return (rank >= cond->low && rank <= cond->high) == (cond->test == TEST_INSIDE);
}

bool
query_cell_satisfies(const struct query_cond *cond, const struct query_cell *cell)
{
    FTK_DEBUG_ASSERT(cond->test >= TEST_NEVER && cell->count == 1);
    return value_satisfies(cond, cell->type, (struct ftk_span){cell->at, cell->size});
}

/* A comparison or EXISTS.  It is not inlined, so that the recursion does not hold its walk. */
FTK_NOINLINE enum query_truth
leaf_truth(const struct kiln_query *query, const struct query_cond *cond, const struct scope *scope)
{
    const struct query_cell *cell = &query->cells[cond->slot];
    enum query_truth otherwise = cond->list_has_null ? TRUTH_UNKNOWN : TRUTH_FALSE;
    bool first_only = (query->options.flags & KILN_QUERY_FIRST) != 0;
    struct query_occurrences walk;
    struct ftk_span payload = {cell->at, cell->size};
    bool found = cell->count > 0;
    bool walks = found && (scope->slot != QUERY_SLOT_ID || (cell->count > 1 && !first_only));

    FTK_DEBUG_ASSERT(cond->child == NULL && cond->test != TEST_TYPICAL);
    if (cond->test == TEST_UNKNOWN || cond->test == TEST_FALSE)
        return cond->test == TEST_UNKNOWN ? TRUTH_UNKNOWN : TRUTH_FALSE;
    if (walks) {
        scope_walk_begin(&walk, query, cond->slot, scope);
        found = query_occurrences_next(&walk, &payload);
    }
    if (cond->op == KILN_OP_EXISTS)
        return found ? TRUTH_TRUE : TRUTH_FALSE;
    if (!found)
        return TRUTH_UNKNOWN;
    do {
        if (value_satisfies(cond, walks ? walk.type : cell->type, payload))
            return TRUTH_TRUE;
    } while (walks && !first_only && query_occurrences_next(&walk, &payload));
    return otherwise;
}

static enum query_truth truth_of(const struct kiln_query *query, const struct query_cond *cond,
                                 const struct scope *scope);

FTK_NOINLINE enum query_truth
within_truth(const struct kiln_query *query, const struct query_cond *cond,
             const struct scope *outer)
{
    enum query_truth best = TRUTH_FALSE;
    struct scope inner = {.slot = cond->slot};
    struct query_occurrences walk;

    if (query->cells[cond->slot].count == 0)
        return TRUTH_UNKNOWN;
    scope_walk_begin(&walk, query, cond->slot, outer);
    if (!query_occurrences_next(&walk, &inner.payload))
        return TRUTH_UNKNOWN;
    do {
        enum query_truth truth;

        inner.type = walk.type;
        truth = truth_of(query, cond->child, &inner);
        best = truth > best ? truth : best;
    } while (best != TRUTH_TRUE && query_occurrences_next(&walk, &inner.payload));
    return best;
}

static enum query_truth
truth_of(const struct kiln_query *query, const struct query_cond *cond, const struct scope *scope)
{
    enum query_truth decisive = cond->op == KILN_OP_AND ? TRUTH_FALSE : TRUTH_TRUE;
    enum query_truth result = TRUTH_TRUE - decisive;

    switch (cond->op) {
    case KILN_OP_NOT: return TRUTH_TRUE - truth_of(query, cond->child, scope);
    case KILN_OP_WITHIN: return within_truth(query, cond, scope);
    case KILN_OP_AND:
    case KILN_OP_OR: break;
    default: return leaf_truth(query, cond, scope);
    }
    for (cond = cond->child; cond != NULL; cond = cond->next) {
        enum query_truth truth = truth_of(query, cond, scope);
        if (truth == decisive)
            return truth;
        if (truth == TRUTH_UNKNOWN)
            result = truth;
    }
    return result;
}

enum query_truth
query_cond_truth(const struct kiln_query *query, const struct query_cond *cond)
{
    const struct scope record = {QUERY_SLOT_ID, KILN_GROUP, query->body};

    return truth_of(query, cond, &record);
}
