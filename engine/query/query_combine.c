/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_combine.c -- which indexes to combine for AND and OR.
 *
 * Every range, id list and OR of a conjunction is an *option*: a stream that could be used.  The
 * cheapest one leads.  Another one is intersected with it if that costs less than the record reads
 * that it saves.  Different conditions are assumed to be independent.
 */
#include "engine/query/query_internal.h"

enum {
    NESTING_MAX = 8,     /* of ORs that the planner looks into */
    LEADS_MAX = 8,       /* ranges of one index, for several values of a repeated field */
    LAZY_UNION_MAX = 16, /* children */
    TYPICAL_IDS = 10,
};

static double
lesser(double a, double b)
{
    return a < b ? a : b;
}

static double
share_of(const struct kiln_query *query, const struct query_stream *stream)
{
    return lesser(1, stream->rows / (double)(query->record_count > 0 ? query->record_count : 1));
}

/* ---- ranges ---------------------------------------------------------------------------------- */

static ftk_status
range_add(struct kiln_query *query, struct query_index *index, const struct query_atoms *atoms,
          const struct query_atom *lead, struct query_range **ranges_inout)
{
    struct query_range *range;
    ftk_status rc = query_range_build(query, index, atoms, lead, &range);

    if (rc == FTK_OK && range->used != 0) {
        range->next = *ranges_inout;
        *ranges_inout = range;
    }
    return rc;
}

/* `tags = a AND tags = b` gets one range for each value. */
static ftk_status
index_ranges_add(struct kiln_query *query, struct query_index *index,
                 const struct query_atoms *atoms, struct query_range **ranges_inout)
{
    uint32_t leads = 0;
    bool mentioned = query_missing_find(atoms, index->slots[0]) != NULL;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < atoms->count && leads < LEADS_MAX; i++) {
        const struct query_atom *atom = &atoms->at[i];
        if (!query_part_serves(index, 0, atom->cond->slot, atom->cond->collation))
            continue;
        mentioned = true;
        FTK_TRY(query_index_prepare(query, index));
        if ((index->traits.repeated & 1) != 0 && query_atom_has_points(atom)) {
            FTK_TRY(range_add(query, index, atoms, atom, ranges_inout));
            leads++;
        }
    }
    if (mentioned && leads == 0)
        rc = range_add(query, index, atoms, NULL, ranges_inout);
out:
    return rc;
}

ftk_status
query_ranges_list(struct kiln_query *query, const struct query_atoms *atoms,
                  struct query_range **ranges_out)
{
    ftk_status rc = FTK_OK;

    *ranges_out = NULL;
    for (uint32_t i = query->index_count; i-- > 0 && rc == FTK_OK;)
        if (query->indexes[i].slots[0] != 0)
            rc = index_ranges_add(query, &query->indexes[i], atoms, ranges_out);
    return rc;
}

/* ---- options --------------------------------------------------------------------------------- */

static ftk_status
stream_new(struct kiln_query *query, const struct query_stream_kind *kind,
           struct query_stream **stream_out)
{
    ftk_status rc = QUERY_NEW(&query->run, stream_out, 1);

    if (rc == FTK_OK)
        (*stream_out)->kind = kind;
    return rc;
}

ftk_status
query_stream_of_ids(struct kiln_query *query, const uint64_t *ids, size_t count,
                    struct query_stream **stream_out)
{
    ftk_status rc = stream_new(query, &query_stream_list, stream_out);

    if (rc == FTK_OK) {
        (*stream_out)->ids = ids;
        (*stream_out)->count = count;
        (*stream_out)->rows = (double)count;
        (*stream_out)->unverified = count > 0;
    }
    return rc;
}

ftk_status
query_stream_of_range(struct kiln_query *query, struct query_range *range,
                      struct query_stream **stream_out)
{
    bool keyed = range->single == (1u << range->index->index->part_count) - 1;
    struct query_stream *stream;
    double cost;
    ftk_status rc;

    FTK_TRY(query_range_estimate(query, range));
    FTK_TRY(stream_new(query, keyed ? &query_stream_keyed : &query_stream_collected, &stream));
    cost = COST_SEEK * range->span_count + COST_ENTRY * range->entries;
    stream->range = range;
    stream->used = range->used;
    stream->exact = range->exact;
    stream->rows = range->entries;
    stream->startup = keyed ? 0 : cost + COST_SET * range->entries;
    stream->cost = keyed ? cost : 0;
    if (!keyed && range->entries * sizeof(uint64_t) > (double)query->options.memory_bytes / 4)
        stream->startup += 100 * range->entries; /* it would end as a scan */
    *stream_out = stream;
out:
    return rc;
}

static ftk_status best_stream(struct kiln_query *query, const struct query_atoms *atoms,
                              struct query_stream *options, struct query_stream **stream_out);
static ftk_status options_list(struct kiln_query *query, const struct query_atoms *atoms,
                               struct query_range *ranges, uint32_t nesting,
                               struct query_stream **options_out);

/* The stream for one child of an OR; NULL if no index helps. */
static ftk_status
branch_stream(struct kiln_query *query, const struct query_cond *cond, uint32_t nesting,
              struct query_stream **stream_out, bool *exact_out)
{
    struct query_stream *options;
    struct query_range *ranges;
    struct query_atoms atoms;
    ftk_status rc;

    *exact_out = true;
    query_atoms_collect(cond->op == KILN_OP_AND ? cond->child : cond, cond->op != KILN_OP_AND,
                        &atoms);
    if (atoms.impossible)
        return query_stream_of_ids(query, NULL, 0, stream_out);
    FTK_TRY(query_ranges_list(query, &atoms, &ranges));
    FTK_TRY(options_list(query, &atoms, ranges, nesting, &options));
    FTK_TRY(best_stream(query, &atoms, options, stream_out));
    *exact_out = *stream_out != NULL && atoms.complete && (*stream_out)->exact == atoms.conjuncts;
out:
    return rc;
}

/* *stream_out stays NULL unless every child has a stream. */
static ftk_status
union_option(struct kiln_query *query, const struct query_atom *atom, uint32_t nesting,
             struct query_stream **stream_out)
{
    struct query_stream *stream, *child, **link;
    bool all_exact = atom->within == NULL, exact;
    uint32_t count = 0;
    ftk_status rc;

    FTK_ASSERT(atom->cond->op == KILN_OP_OR && nesting < NESTING_MAX);
    FTK_TRY(stream_new(query, &query_stream_union, &stream));
    link = &stream->child;
    for (const struct query_cond *cond = atom->cond->child; cond != NULL; cond = cond->next) {
        FTK_TRY(branch_stream(query, cond, nesting + 1, &child, &exact));
        if (child == NULL)
            goto out;
        *link = child;
        link = &child->next;
        all_exact &= exact;
        stream->unverified |= child->unverified;
        stream->rows += child->rows;
        stream->startup += child->startup;
        stream->cost += child->cost;
        count++;
    }
    if (count > LAZY_UNION_MAX) {
        stream->kind = &query_stream_collected_union;
        stream->startup += stream->cost + COST_SET * stream->rows;
        stream->cost = 0;
    }
    stream->rows = lesser(stream->rows, (double)query->record_count);
    stream->used = atom->conjunct;
    stream->exact = all_exact ? atom->conjunct : 0;
    *stream_out = stream;
out:
    return rc;
}

/* Under KILN_QUERY_FIRST, "the first occurrence" means another one inside a WITHIN, so the branches
 * of such an OR cannot be planned by themselves. */
static ftk_status
atom_option(struct kiln_query *query, const struct query_atom *atom, uint32_t nesting,
            struct query_stream **stream_out)
{
    const struct query_cond *cond = atom->cond;
    ftk_status rc = FTK_OK;

    *stream_out = NULL;
    if (cond->op == KILN_OP_OR) {
        if (nesting < NESTING_MAX &&
            (atom->within == NULL || (query->options.flags & KILN_QUERY_FIRST) == 0))
            rc = union_option(query, atom, nesting, stream_out);
    } else if (cond->slot == QUERY_SLOT_ID && query_atom_has_points(atom)) {
        FTK_TRY(query_stream_of_ids(query, cond->test == TEST_RANKS ? cond->ranks : &cond->low,
                                    cond->count, stream_out));
        if (cond->test == TEST_TYPICAL && cond->op == KILN_OP_IN)
            (*stream_out)->rows = TYPICAL_IDS;
        (*stream_out)->used = (*stream_out)->exact = atom->conjunct;
    }
out:
    return rc;
}

/* Keep the options in ascending order of their rows. */
static void
option_insert(struct query_stream *option, struct query_stream **link)
{
    while (*link != NULL && (*link)->rows <= option->rows)
        link = &(*link)->next;
    option->next = *link;
    *link = option;
}

static ftk_status
options_list(struct kiln_query *query, const struct query_atoms *atoms, struct query_range *ranges,
             uint32_t nesting, struct query_stream **options_out)
{
    struct query_stream *option;
    ftk_status rc = FTK_OK;

    *options_out = NULL;
    for (struct query_range *range = ranges; range != NULL; range = range->next) {
        FTK_TRY(query_stream_of_range(query, range, &option));
        option_insert(option, options_out);
    }
    for (uint32_t i = 0; i < atoms->count; i++) {
        if (query_op_searches(atoms->at[i].cond->op))
            FTK_TRY(query_text_stream(query, atoms, &atoms->at[i], &option));
        else
            FTK_TRY(atom_option(query, &atoms->at[i], nesting, &option));
        if (option != NULL)
            option_insert(option, options_out);
    }
out:
    return rc;
}

/* ---- the choice ------------------------------------------------------------------------------ */

static double
total_cost(const struct query_stream *stream)
{
    return stream->startup + stream->cost + COST_FETCH_NEXT * stream->rows;
}

/* Add the option to the intersection if that pays.  It is read by seeks if these are fewer. */
static bool
intersect(const struct kiln_query *query, struct query_stream *both, struct query_stream *option)
{
    double cost = lesser(option->cost, COST_SEEK * both->rows);
    double rows = both->rows * share_of(query, option);

    if ((option->used & ~both->used) == 0 ||
        option->startup + cost >= COST_FETCH_NEXT * (both->rows - rows))
        return false;
    both->used |= option->used;
    both->exact |= option->exact;
    both->unverified &= option->unverified;
    both->rows = rows;
    both->startup += option->startup;
    both->cost += cost;
    return true;
}

static ftk_status
best_stream(struct kiln_query *query, const struct query_atoms *atoms, struct query_stream *options,
            struct query_stream **stream_out)
{
    struct query_stream *lead = options, *last, *next, *both;
    ftk_status rc = FTK_OK;

    for (struct query_stream *option = options; option != NULL; option = option->next)
        if (total_cost(option) < total_cost(lead))
            lead = option;
    *stream_out = last = lead;
    if (lead == NULL)
        return rc;
    FTK_TRY(stream_new(query, &query_stream_intersection, &both));
    *both = *lead;
    for (struct query_stream *option = options; option != NULL; option = next) {
        next = option == lead ? both->next : option->next; /* the lead's own link is reused */
        if (option != lead && both->exact != atoms->conjuncts && intersect(query, both, option))
            last = last->next = option;
    }
    last->next = NULL;
    if (last != lead) {
        both->kind = &query_stream_intersection;
        both->child = lead;
        both->next = NULL;
        both->range = NULL;
        *stream_out = both;
    }
out:
    return rc;
}

ftk_status
query_stream_choose(struct kiln_query *query, const struct query_atoms *atoms,
                    struct query_range *ranges, struct query_stream **stream_out, double *share_out,
                    uint64_t *known_out)
{
    struct query_stream *options;
    ftk_status rc;

    *share_out = 1;
    *known_out = 0;
    FTK_TRY(options_list(query, atoms, ranges, 0, &options));
    for (const struct query_stream *option = options; option != NULL; option = option->next) {
        if ((option->used & *known_out) == 0) {
            *share_out *= share_of(query, option);
            *known_out |= option->used;
        }
    }
    rc = best_stream(query, atoms, options, stream_out);
out:
    return rc;
}
