/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_plan.c -- the choice of a plan.
 *
 * The candidates are a scan, each usable index in its own order, and the best id stream.  Each gets
 * a cost, which includes its sort and the early end that a limit allows.  Three cases need no
 * estimates: a record id, a whole key of a unique index, and a restart of a short index search.
 *
 * With a limit, an index whose spans are each in order is also a candidate with sections.
 *
 * Indexes show how many records satisfy their conjuncts.  For the other conjuncts an estimate takes
 * a sample.  A run guesses, and samples only if it may end early but the best plan is still costly.
 *
 * A whole index is a candidate only if it is *complete*: every matching record has an entry.  Often
 * only equal counts of entries and records show that.  If the count of an index with layers is an
 * estimate, its plan is *unproven* and pays for counting the entries.  They are counted only if
 * that plan still wins and is about to run.  An incomplete index can still give an order, together
 * with its gap.
 *
 * An early end assumes that the matching records are spread evenly.  A plan is a *bet* if it relies
 * on that for a conjunct that some index serves.  The rows of an old customer, say, come last in an
 * order by date.  A bet is lost once it has cost more than the best safe plan, and has not filled
 * the first batch.  The run then begins again, and is *wary*: it expects no bet to end early.
 *
 * The pages of one result must agree on the order of ties.  Under kiln_query_expect a sort orders
 * them by id, as most indexes do.  If a candidate orders them otherwise, the choice is *steady*: it
 * depends neither on the limit nor on earlier runs.
 */
#include "engine/query/query_mirror.h"
#include "engine/query/query_partial.h"
#include "engine/query/query_record.h"

enum {
    STEADY_ROWS = 100,
    SAMPLED_ROWS_MIN = 4, /* that an index must leave, for an estimate to need a sample */
    SAMPLE_PAYS = 8       /* a plan must cost this many samples, for a run to take one */
};

/* What is known about the query before any candidate is considered. */
struct planner {
    struct kiln_query *query;
    struct query_atoms atoms;
    uint64_t id_exact; /* the conjuncts that id_low and id_high express */
    double id_share;   /* of the records that lie between them */
    bool id_point;
    uint64_t indexed; /* the conjuncts that some index serves */
    double rows;
    double safe_cost; /* of the best plan for a wary run */
    bool chosen;
    bool proven_only; /* an unproven plan has failed its count */
    bool steady;
};

enum completeness { INDEX_INCOMPLETE, INDEX_UNPROVEN, INDEX_COMPLETE };

void
query_plan_distrust(struct query_plan *plan)
{
    plan->reads_records = true;
}

/* ---- one candidate --------------------------------------------------------------------------- */

bool
query_plan_is_covered(const struct kiln_query *query, const struct query_plan *plan,
                      uint32_t mirror, bool *filters_out)
{
    const struct query_index *index = plan->access == ACCESS_INDEX ? plan->walk.range->index : NULL;
    uint64_t exact = plan->exact;

    *filters_out = false;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        *filters_out |= (exact & 1) == 0;
        if ((exact & 1) == 0 && !query_cond_is_covered(cond, mirror, index))
            return false;
        exact >>= 1;
    }
    for (uint32_t slot = 1; slot < query->slot_count; slot++)
        if (query->slots[slot].output && !query_slot_is_covered(slot, mirror, index))
            return false;
    return true;
}

/* Everything that follows from the access, the exact conjuncts and the presorted keys. */
static void
candidate_complete(const struct kiln_query *query, struct query_plan *plan)
{
    const struct query_index *index = plan->access == ACCESS_INDEX ? plan->walk.range->index : NULL;
    bool in_order = plan->presorted == query->scan_order.count, filters;
    bool covered = query_plan_is_covered(query, plan, query->mirror, &filters);

    plan->counts = query->counts_only && covered && !filters && plan->access != ACCESS_IDS &&
                   (index == NULL || index->index->container != 0);
    plan->reads_records = !plan->counts && (!covered || plan->access == ACCESS_SCAN ||
                                            (plan->stream != NULL && plan->stream->unverified));
    plan->first_only = query->extreme_only && in_order;
    plan->sorts = query->grouped ? query->group.count > 0 && query->order.count > 0 : !in_order;
    plan->spools =
        plan->sorts || (!query->grouped && (query->options.flags & KILN_QUERY_STABLE) != 0);
    plan->walk.backward = plan->backward;
    if (query->grouped)
        plan->presorted = 0;
}

static bool
uses_index(const struct query_stream *stream)
{
    for (const struct query_stream *child = stream->child; child != NULL; child = child->next)
        if (uses_index(child))
            return true;
    return stream->range != NULL;
}

static bool
is_bet(const struct planner *planner, const struct query_plan *plan)
{
    const uint64_t served = plan->access == ACCESS_INDEX ? plan->walk.range->used
                            : plan->stream != NULL       ? plan->stream->used | planner->id_exact
                                                         : planner->id_exact;

    return (planner->indexed & ~served) != 0;
}

/* `work` is the cost of reading everything after `startup`.  A limit saves a share of it. */
static void
candidate_offer(struct planner *planner, struct query_plan *plan, double startup, double work)
{
    struct kiln_query *query = planner->query;
    double wanted = plan->first_only ? 1 : (double)query->wanted;
    double rows = planner->rows > 1 ? planner->rows : 1, share = 1;
    bool indexed =
        plan->access == ACCESS_INDEX || (plan->stream != NULL && uses_index(plan->stream));
    bool had_index = query->plan.access == ACCESS_INDEX ||
                     (query->plan.stream != NULL && uses_index(query->plan.stream));

    if (!plan->sorts && query->expected != 0 && (double)query->expected < wanted)
        wanted = (double)query->expected;
    if (planner->steady) {
        wanted = STEADY_ROWS;
    } else if (query_order_can_skip(query, plan) && wanted > (double)query->skip) {
        startup += COST_ENTRY * ((double)query->skip < rows ? (double)query->skip : rows);
        wanted -= (double)query->skip;
    }
    if (plan->sectioned > 0)
        share = (wanted + 1) * plan->walk.range->span_count / rows + 0.02;
    else if (plan->first_only || (!query->grouped && (!plan->sorts || plan->presorted > 0)))
        share = wanted / rows + (plan->sorts ? 0.02 : 0);
    const bool bets = share < 1 && is_bet(planner, plan);

    share = share < 1 && !(bets && query->wary) ? share : 1;
    plan->rows = planner->rows;
    plan->reads *= share;
    plan->cost = startup + work * share;
    if (plan->sorts && !query->grouped)
        plan->cost += rows * share * (wanted < rows * share / 4 ? COST_TOP : COST_SORT);
    plan->patience = bets && !query->wary ? startup + work : 0;
    const double safe_cost = plan->patience > plan->cost ? plan->patience : plan->cost;

    if (!planner->chosen || safe_cost < planner->safe_cost)
        planner->safe_cost = safe_cost;
    if (planner->chosen && query->options.index != 0 && indexed != had_index
            ? indexed
            : !planner->chosen || plan->cost < query->plan.cost)
        query->plan = *plan;
    planner->chosen = true;
}

static void
candidate_begin(const struct planner *planner, enum query_access access, struct query_plan *plan)
{
    const struct kiln_query *query = planner->query;
    const struct query_columns *order = &query->scan_order;

    *plan = (struct query_plan){.access = access,
                                .id_low = query->plan.id_low,
                                .id_high = query->plan.id_high,
                                .narrowed = true};
    if (access == ACCESS_INDEX)
        return;
    plan->exact = planner->id_exact;
    if (order->count > 0 && query_slot_is_id(query, order->at[0].slot) &&
        (access == ACCESS_SCAN || !order->at[0].descending)) {
        plan->presorted = order->count;
        plan->backward = order->at[0].descending;
    }
    if (access == ACCESS_NOTHING || planner->id_point) {
        plan->presorted = order->count;
        plan->backward = false;
    }
}

static void
index_candidate(const struct planner *planner, struct query_range *range, struct query_plan *plan)
{
    candidate_begin(planner, ACCESS_INDEX, plan);
    plan->walk.range = range;
    plan->exact = range->exact;
    plan->narrowed = range->narrowed;
    plan->presorted = query_order_match(planner->query, range, &plan->backward);
    candidate_complete(planner->query, plan);
}

static bool
needs_steady_choice(const struct kiln_query *query, const struct query_plan *plan)
{
    return query->expected != 0 && !query->grouped && !plan->sorts &&
           !query_order_ties_by_id(query, plan->walk.range);
}

/* ---- the candidates -------------------------------------------------------------------------- */

static void
scan_offer(struct planner *planner)
{
    struct query_plan plan;

    candidate_begin(planner, ACCESS_SCAN, &plan);
    candidate_complete(planner->query, &plan);
    plan.narrowed = planner->id_exact != 0;
    plan.reads = (double)planner->query->record_count * planner->id_share;
    if (plan.counts)
        candidate_offer(planner, &plan, COST_SEEK,
                        plan.narrowed ? 8 * COST_COUNTED * plan.reads : 0);
    else
        candidate_offer(planner, &plan, COST_SEEK, plan.reads);
}

static void
index_offer(struct planner *planner, struct query_range *range, bool unproven)
{
    struct query_plan plan;
    double each;

    FTK_ASSERT(range->once); /* invariant 1 */
    index_candidate(planner, range, &plan);
    planner->steady |= needs_steady_choice(planner->query, &plan);
    plan.unproven = unproven;
    each = plan.counts ? COST_COUNTED : COST_ENTRY + (plan.reads_records ? COST_FETCH : 0);
    plan.reads = plan.counts ? 0 : range->entries * (1 + plan.reads_records);
    const double startup = COST_SEEK + (unproven ? COST_ENTRY * range->entries : 0);
    const double seeks = COST_SEEK * (range->span_count - 1);
    struct query_plan sectioned = plan;

    candidate_offer(planner, &plan, startup, seeks + each * range->entries);
    if (plan.sorts && !planner->query->grouped && planner->query->wanted != UINT64_MAX &&
        query_order_section(planner->query, &sectioned))
        candidate_offer(planner, &sectioned, startup + seeks, each * range->entries);
}

static void
stream_offer(struct planner *planner, struct query_stream *stream)
{
    struct query_plan plan;
    double fetched, each;

    candidate_begin(planner, ACCESS_IDS, &plan);
    plan.stream = stream;
    plan.exact |= stream->exact;
    candidate_complete(planner->query, &plan);
    fetched = plan.reads_records ? stream->rows * planner->id_share : 0;
    /* Ascending ids save work only if they are dense enough to share pages. */
    each = 64 * stream->rows > (double)planner->query->record_count ? COST_FETCH_NEXT : COST_FETCH;
    plan.reads = (stream->startup + stream->cost) / COST_ENTRY + fetched;
    candidate_offer(planner, &plan, stream->startup + COST_SEEK,
                    stream->cost * planner->id_share + each * fetched);
}

/* No part of the index is repeated.  It reads no keys. */
static ftk_status
completeness_find(const struct planner *planner, const struct query_index *index,
                  enum completeness *completeness_out)
{
    const uint64_t records = planner->query->record_count;
    uint64_t entries;
    bool exact;
    ftk_status rc = FTK_OK;

    *completeness_out =
        query_atoms_need_entry(&planner->atoms, index) ? INDEX_COMPLETE : INDEX_INCOMPLETE;
    if (*completeness_out == INDEX_COMPLETE || index->index->container == 0)
        goto out;
    FTK_TRY(extension_count_estimate(planner->query->txn, index->index->coll, &entries, &exact));
    if (exact && entries == records)
        *completeness_out = INDEX_COMPLETE;
    /* An estimate may be a little too low. */
    if (!exact && !planner->proven_only && entries >= records - records / 8)
        *completeness_out = INDEX_UNPROVEN;
out:
    return rc;
}

/* The entries that have the first field, and the gap.  A gap that comes last is read only if the
 * run gets that far.  One that comes first must have a known size. */
static ftk_status
gapped_index_offer(struct planner *planner, struct query_index *index)
{
    struct kiln_query *query = planner->query;
    const struct query_column *key = &query->scan_order.at[0];
    const struct query_cond exists = {
        .op = KILN_OP_EXISTS, .type = key->type, .slot = key->slot, .collation = key->collation};
    const struct query_atoms atoms = {.count = 1, .at = {{.cond = &exists}}};
    const double records = (double)query->record_count;
    struct query_range *range;
    struct query_plan plan;
    uint64_t absent;
    ftk_status rc;

    FTK_TRY(query_range_build(query, index, &atoms, NULL, &range));
    FTK_TRY(query_absent_count(query, index, true, &absent));
    index_candidate(planner, range, &plan);
    if (plan.presorted == 0 || (absent == UINT64_MAX && !key->descending))
        goto out;
    if (index->index->part_count > 1) { /* the gap is in the order of its ids */
        plan.presorted = 1;
        candidate_complete(query, &plan);
    }
    FTK_TRY(query_stream_of_absent(query, index, absent, &plan.gap));
    planner->steady |= needs_steady_choice(query, &plan);
    plan.in_gap = !key->descending;
    plan.reads = records * (1 + plan.reads_records);
    candidate_offer(planner, &plan,
                    COST_SEEK + (plan.in_gap && absent <= QUERY_ABSENT_MAX ? plan.gap->startup : 0),
                    records * (COST_ENTRY + (plan.reads_records ? COST_FETCH : 0) +
                               (absent > QUERY_ABSENT_MAX)));
out:
    return rc;
}

/* A conjunct that needs a field to be missing selects the gap of an index. */
static ftk_status
gap_offer(struct planner *planner, struct query_index *index)
{
    struct kiln_query *query = planner->query;
    struct query_stream *stream;
    uint64_t absent;
    ftk_status rc = FTK_OK;

    if (query_missing_find(&planner->atoms, index->slots[0]) == NULL ||
        query_atoms_need_entry(&planner->atoms, index))
        return rc;
    FTK_TRY(query_absent_count(query, index, true, &absent));
    if (absent > QUERY_ABSENT_MAX)
        goto out;
    FTK_TRY(query_stream_of_absent(query, index, absent, &stream));
    planner->rows = stream->rows < planner->rows ? stream->rows : planner->rows;
    stream_offer(planner, stream);
out:
    return rc;
}

/* Has the index a part for each value of the result? */
static bool
may_cover(const struct kiln_query *query, const struct query_index *index)
{
    for (uint32_t slot = 1; slot < query->slot_count; slot++) {
        bool found = !query->slots[slot].output || slot == query->mirror;
        for (uint32_t p = 0; p < index->index->part_count; p++)
            found |= index->slots[p] == slot;
        if (!found)
            return false;
    }
    return true;
}

/* A whole index may give the order, or be smaller than the records. */
static ftk_status
whole_index_offer(struct planner *planner, struct query_index *index)
{
    static const struct query_atoms none;
    const struct query_columns *order = &planner->query->scan_order;
    enum completeness completeness = INDEX_INCOMPLETE;
    struct query_range *range;
    ftk_status rc = FTK_OK;

    if (order->count == 0 && planner->query->options.index == 0 && index->index->test_count == 0 &&
        !may_cover(planner->query, index))
        return rc;
    FTK_TRY(query_range_build(planner->query, index, &none, NULL, &range));
    if (range->once)
        FTK_TRY(completeness_find(planner, index, &completeness));
    if (completeness != INDEX_INCOMPLETE) {
        FTK_TRY(query_range_estimate(planner->query, range));
        if (completeness == INDEX_UNPROVEN) /* the plan runs only if this is true */
            range->entries = (double)planner->query->record_count;
        index_offer(planner, range, completeness == INDEX_UNPROVEN);
    }
    if (range->once && (completeness != INDEX_COMPLETE || (range->nans & 1) != 0) &&
        !planner->query->grouped && order->count > 0 && order->at[0].slot != QUERY_SLOT_ID &&
        query_part_serves(index, 0, order->at[0].slot, order->at[0].collation))
        rc = gapped_index_offer(planner, index);
out:
    return rc;
}

/* ---- the whole ------------------------------------------------------------------------------- */

static void
ids_bound(struct planner *planner)
{
    struct query_plan *plan = &planner->query->plan;

    for (uint32_t i = 0; i < planner->atoms.count; i++) {
        const struct query_cond *cond = planner->atoms.at[i].cond;

        if (!query_slot_is_id(planner->query, cond->slot) || cond->child != NULL)
            continue;
        if (cond->test == TEST_INSIDE) {
            const uint64_t zero = query_rank(cond->type, 0);
            const uint64_t low = cond->low > zero ? cond->low - zero : 0;
            const uint64_t high = cond->high > zero ? cond->high - zero : 0;

            plan->id_low = low > plan->id_low ? low : plan->id_low;
            plan->id_high = high < plan->id_high ? high : plan->id_high;
        } else if (cond->test == TEST_TYPICAL && cond->op >= KILN_OP_LT && cond->op <= KILN_OP_GE) {
            planner->id_share *= planner->id_share < 1 ? 1.0 / 16 : 0.25;
        } else if (cond->test == TEST_TYPICAL && cond->op == KILN_OP_EQ) {
            planner->id_point = true;
        } else {
            continue;
        }
        planner->id_exact |= planner->atoms.at[i].conjunct;
    }
    planner->id_point |= plan->id_low == plan->id_high;
    planner->atoms.impossible |= plan->id_low > plan->id_high;
}

/* Do the bounds of the ids already say what a range of this index would? */
static bool
is_superseded(const struct planner *planner, const struct query_index *index)
{
    return planner->query->mirror != 0 && planner->id_exact != 0 &&
           index->slots[0] == planner->query->mirror;
}

static ftk_status
records_estimate(struct planner *planner)
{
    struct kiln_query *query = planner->query;
    uint8_t low[8], high[9] = {0};
    uint64_t count;
    ftk_status rc;

    rc = query_records_count(query);
    if (rc != FTK_OK || query->record_count == 0 ||
        (query->plan.id_low == 1 && query->plan.id_high == UINT64_MAX))
        return rc;
    ftk_put_be64(low, query->plan.id_low);
    ftk_put_be64(high, query->plan.id_high);
    rc = kiln_range_estimate(query->txn, query->container->coll, (kiln_slice){low, sizeof(low)},
                             (kiln_slice){high, sizeof(high)}, &count);
    planner->id_share = (double)count / (double)query->record_count;
    return rc;
}

static ftk_status
candidates_offer(struct planner *planner, struct query_range *ranges, struct query_stream *stream)
{
    struct kiln_query *query = planner->query;
    const bool was_steady = planner->steady;
    ftk_status rc = FTK_OK;

    planner->chosen = false;
    for (uint32_t i = 0; i < query->index_count; i++)
        FTK_TRY(gap_offer(planner, &query->indexes[i]));
    for (struct query_range *range = ranges; range != NULL; range = range->next)
        if (range->once)
            index_offer(planner, range, false);
    if (stream != NULL)
        stream_offer(planner, stream);
    scan_offer(planner);
    for (uint32_t i = 0; i < query->index_count; i++) {
        struct query_range *range = ranges;
        while (range != NULL && range->index != &query->indexes[i])
            range = range->next;
        if (range == NULL && !is_superseded(planner, &query->indexes[i]))
            FTK_TRY(whole_index_offer(planner, &query->indexes[i]));
    }
    if (planner->steady && !was_steady)
        FTK_TRY(candidates_offer(planner, ranges, stream));
    const double patience = planner->safe_cost + 2 * query->plan.cost;

    /* Another plan might order the ties differently, or could save little. */
    query->plan.patience = planner->steady || query->plan.patience < 2 * patience ? 0 : patience;
out:
    return rc;
}

static double
share_guess(const struct kiln_query *query, uint64_t known)
{
    double share = 1;

    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        share *= (known & 1) != 0 ? 1 : query_cond_selectivity(cond);
        known >>= 1;
    }
    return share;
}

/* The number of rows decides whether an index that gives the order finds the first ones soon. */
static bool
sample_pays(const struct planner *planner, uint64_t known)
{
    const struct kiln_query *query = planner->query;

    return (planner->atoms.conjuncts & ~known) != 0 && query->index_count > 0 &&
           query->scan_order.count > 0 &&
           (query->wanted != UINT64_MAX || query->expected != 0 || query->extreme_only) &&
           query->plan.cost > SAMPLE_PAYS * query_sample_cost(query);
}

/* Replace each range whose spans are in the order of the ids by its part between their bounds.
 * That also shows how many of its records lie there. */
static ftk_status
ranges_bound(struct planner *planner, struct query_range **link, double *rows_inout)
{
    struct kiln_query *query = planner->query;
    ftk_status rc = FTK_OK;

    for (; *link != NULL && planner->id_exact != 0; link = &(*link)->next) {
        const struct query_range *whole = *link;

        FTK_TRY(query_order_bound(query, link));
        if (*link == whole)
            continue;
        (*link)->used |= planner->id_exact;
        (*link)->exact |= planner->id_exact;
        FTK_TRY(query_range_estimate(query, *link));
        if ((planner->indexed & ~(*link)->used) == 0 || (*link)->entries < *rows_inout)
            *rows_inout = (*link)->entries;
    }
out:
    return rc;
}

static ftk_status
candidates_compare(struct planner *planner, struct query_range *ranges, bool estimates)
{
    struct kiln_query *query = planner->query;
    struct query_stream *stream;
    uint64_t known, entries;
    double share, rows;
    ftk_status rc;

    FTK_TRY(records_estimate(planner));
    FTK_TRY(query_stream_choose(query, &planner->atoms, ranges, &stream, &share, &known));
    planner->indexed = known;
    known |= planner->id_exact;
    rows = (double)query->record_count * planner->id_share * share;
    FTK_TRY(ranges_bound(planner, &ranges, &rows));
    planner->rows = rows * share_guess(query, known);
    FTK_TRY(query_partial_bound(query, &planner->rows));
    for (struct query_range *range = ranges; range != NULL; range = range->next) {
        if (query_range_is_unique(range)) { /* as a run would choose, however small the container */
            index_offer(planner, range, false);
            goto out;
        }
    }
    if (!estimates)
        FTK_TRY(candidates_offer(planner, ranges, stream));
    if (estimates ? rows >= SAMPLED_ROWS_MIN : sample_pays(planner, known)) {
        FTK_TRY(query_sample_share(query, known, &share));
        planner->rows = rows * share;
        FTK_TRY(query_partial_bound(query, &planner->rows));
        planner->chosen = false;
    }
    if (!planner->chosen)
        FTK_TRY(candidates_offer(planner, ranges, stream));
    FTK_ASSERT(planner->chosen);
    if (estimates || !query->plan.unproven)
        goto out;
    FTK_TRY(kiln_coll_count(query->txn, query->plan.walk.range->index->index->coll, &entries));
    planner->proven_only = entries != query->record_count;
    query->plan.unproven = false;
    if (planner->proven_only)
        rc = candidates_offer(planner, ranges, stream);
out:
    return rc;
}

/* The range that serves every conjunct that any other does, and more; NULL: there is none. */
static struct query_range *
narrowest_find(struct query_range *ranges)
{
    struct query_range *best = ranges;

    for (struct query_range *range = ranges; range != NULL; range = range->next)
        best = (best->used & ~range->used) == 0 ? range : best;
    for (struct query_range *range = ranges; range != NULL; range = range->next)
        if (range != best && ((range->used & ~best->used) != 0 || range->used == best->used))
            return NULL;
    return best;
}

/* Take a range without estimating it, if that is safe.  A restart is wrong at worst by the ratio of
 * fetching a record to scanning it, because no other index serves another conjunct. */
static bool
shortcut_take(struct planner *planner, struct query_range *ranges)
{
    struct kiln_query *query = planner->query;
    struct query_plan plan;

    for (struct query_range *range = ranges; range != NULL; range = range->next) {
        if (query_range_is_unique(range)) {
            index_candidate(planner, range, &plan);
            plan.guess = query_guess_find(&plan);
            query->plan = plan;
            query_repeat_keep(query, true);
            if (plan.guess != NULL && !query_guess_is_due(query, range->index))
                query->plan.guess = NULL;
            return true;
        }
    }
    const bool alone = ranges != NULL && ranges->next == NULL;
    ranges = narrowest_find(ranges);
    if (ranges == NULL || !ranges->once ||
        query->partial_count - query->excluded_count > (ranges->index->index->test_count > 0) ||
        (ranges->index != query->favourite && query->expected == 0))
        return false;
    for (uint32_t i = 0; i < planner->atoms.count; i++)
        if (query_slot_is_id(query, planner->atoms.at[i].cond->slot) || /* also an OR */
            query_op_searches(planner->atoms.at[i].cond->op))
            return false;
    index_candidate(planner, ranges, &plan);
    /* With several ranges, one of the others might make the choice steady. */
    if (needs_steady_choice(query, &plan) || (!alone && query->expected != 0)
            ? ranges->exact != planner->atoms.conjuncts
            : ranges->index != query->favourite)
        return false;
    if (plan.sorts && !query->grouped && (query->wanted != UINT64_MAX || query->expected != 0))
        return false;
    query->plan = plan;
    query_repeat_keep(query, false);
    return true;
}

static void
indexes_mark(const struct query_stream *stream)
{
    if (stream->range != NULL)
        stream->range->index->used = true;
    for (const struct query_stream *child = stream->child; child != NULL; child = child->next)
        indexes_mark(child);
}

static ftk_status
plan_find(struct planner *planner, bool estimates)
{
    struct kiln_query *query = planner->query;
    const void *id = &query->plan.id_low;
    struct query_stream *stream;
    struct query_range *ranges;
    struct query_plan plan;
    ftk_status rc = FTK_OK;

    if (planner->atoms.impossible) {
        candidate_begin(planner, ACCESS_NOTHING, &plan);
        candidate_complete(query, &plan);
        plan.reads_records = plan.counts = false;
        query->plan = plan;
    } else if (planner->id_point) {
        FTK_TRY(query_arena_copy(&query->run, sizeof(uint64_t), &id));
        FTK_TRY(query_stream_of_ids(query, id, 1, &stream));
        planner->rows = 1;
        stream_offer(planner, stream);
    } else {
        FTK_TRY(query_ranges_list(query, &planner->atoms, &ranges));
        for (struct query_range **link = &ranges; *link != NULL;)
            if ((*link)->fixed == 0 && is_superseded(planner, (*link)->index))
                *link = (*link)->next;
            else
                link = &(*link)->next;
        if (estimates || !shortcut_take(planner, ranges))
            rc = candidates_compare(planner, ranges, estimates);
    }
out:
    return rc;
}

ftk_status
query_plan_choose(struct kiln_query *query, bool estimates)
{
    struct query_plan *plan = &query->plan;
    struct planner planner;
    bool repeats = false;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(plan->loaded == NULL); /* the last run has released its streams */
    query->mirror = 0;                /* an estimate must also hold for a run that has no proof */
    if (!estimates && (query->scan_order.count > 0 || query->counts_only))
        FTK_TRY(query_mirror_order(query));
    if (!estimates && query->repeat.range.index != NULL)
        FTK_TRY(query_repeat_take(query, &repeats));
    if (repeats)
        goto out;
    query->repeat.range.index = NULL;
    planner.query = query;
    planner.id_exact = planner.indexed = 0;
    planner.id_share = 1;
    planner.id_point = planner.chosen = planner.proven_only = planner.steady = false;
    plan->access = ACCESS_NOTHING;
    plan->stream = NULL;
    plan->id_low = 1;
    plan->id_high = UINT64_MAX;
    query_atoms_collect(query->conjuncts, false, &planner.atoms);
    ids_bound(&planner);
    FTK_TRY(plan_find(&planner, estimates));
    for (uint32_t i = 0; i < query->index_count; i++)
        query->indexes[i].used = false;
    if (plan->access == ACCESS_INDEX)
        plan->walk.range->index->used = true;
    if (plan->stream != NULL)
        indexes_mark(plan->stream);
    rc = query_order_resume(query);
out:
    return rc == FTK_OK && !estimates && plan->guess == NULL ? query_mirror_cover(query) : rc;
}
