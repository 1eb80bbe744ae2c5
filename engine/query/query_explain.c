/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_explain.c -- a plan as a kiln_plan, with its line of text. */
#include "engine/query/query_internal.h"

enum { CHILDREN_SHOWN = 8 };

/* Such as "by_city (city =, born range)". */
static void
range_print(struct kiln_query *query, const struct query_range *range, kiln_plan *plan)
{
    struct ftk_buffer *text = &query->plan_text;
    uint32_t parts = range->fixed + (range->bounds > 0);

    if (plan->index == 0)
        plan->index = range->index->index->number;
    ftk_buffer_printf(text, " %s", range->index->index->name);
    for (uint32_t part = 0; part < parts; part++) {
        const char *how = (range->single >> part & 1) != 0 ? "=" : "in";
        ftk_buffer_printf(text, part == 0 ? " (" : ", ");
        query_slot_print(query, range->index->slots[part], text);
        ftk_buffer_printf(text, " %s%s", part == range->fixed ? "range" : how,
                          part + 1 == parts ? ")" : "");
    }
}

static void
stream_print(struct kiln_query *query, const struct query_stream *stream, kiln_plan *plan)
{
    struct ftk_buffer *text = &query->plan_text;
    uint32_t count = 0;

    ftk_buffer_printf(text, "%s", stream->kind->name);
    if (stream->range != NULL)
        range_print(query, stream->range, plan);
    if (stream->index != NULL)
        ftk_buffer_printf(text, " %s", stream->index->index->name);
    for (const struct query_stream *child = stream->child; child != NULL; child = child->next) {
        if (count++ >= CHILDREN_SHOWN)
            continue;
        ftk_buffer_printf(text, count == 1 ? " of [" : "; ");
        stream_print(query, child, plan);
    }
    if (count > CHILDREN_SHOWN)
        ftk_buffer_printf(text, "; %u more", count - CHILDREN_SHOWN);
    if (count > 0)
        ftk_buffer_printf(text, "]");
}

static void
access_print(struct kiln_query *query, kiln_plan *described)
{
    const struct query_plan *plan = &query->plan;
    struct ftk_buffer *text = &query->plan_text;

    if (plan->access == ACCESS_NOTHING) {
        ftk_buffer_printf(text, "no record can match");
    } else if (plan->access == ACCESS_SCAN) {
        ftk_buffer_printf(text, "%s %s%s", plan->counts ? "count" : "scan", query->container->name,
                          plan->narrowed ? " ($id range)" : "");
    } else if (plan->access == ACCESS_INDEX) {
        ftk_buffer_printf(text, plan->counts ? "count index" : "index");
        range_print(query, plan->walk.range, described);
    } else {
        stream_print(query, plan->stream, described);
    }
    if (plan->gap != NULL)
        ftk_buffer_printf(text, " and its gap");
    if (plan->backward)
        ftk_buffer_printf(text, " backward");
    if (plan->access >= ACCESS_INDEX && !plan->counts)
        ftk_buffer_printf(text, plan->reads_records ? ", read records" : ", index only");
}

static bool
filters(const struct kiln_query *query)
{
    uint64_t exact = query->plan.exact;

    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        if ((exact & 1) == 0)
            return query->plan.access != ACCESS_NOTHING;
        exact >>= 1;
    }
    return false;
}

ftk_status
query_plan_describe(struct kiln_query *query, kiln_plan *plan_out)
{
    const struct query_plan *plan = &query->plan;
    const struct query_stream *stream = plan->stream;
    struct ftk_buffer *text = &query->plan_text;
    bool one_group = query->grouped && query->group.count == 0;

    *plan_out = (kiln_plan){.size = sizeof(*plan_out), .rows = plan->rows, .cost = plan->cost};
    if (query->grouped) /* nothing is known about the number of groups */
        plan_out->rows = one_group ? 1 : plan->rows / 10 + 1;
    if (plan->sorts)
        plan_out->flags |= KILN_PLAN_SORTS;
    if (!plan->reads_records)
        plan_out->flags |= KILN_PLAN_INDEX_ONLY;
    if (one_group || (stream != NULL && stream->kind == &query_stream_list && stream->rows <= 1))
        plan_out->flags |= KILN_PLAN_ONE_ROW;
    if (!plan->narrowed)
        plan_out->flags |= KILN_PLAN_FULL_SCAN;
    ftk_buffer_clear(text);
    access_print(query, plan_out);
    if (filters(query))
        ftk_buffer_printf(text, ", filter");
    if (query->grouped && !plan->counts)
        ftk_buffer_printf(text, plan->first_only ? ", first value"
                                : one_group      ? ", aggregate"
                                                 : ", group");
    if (plan->sorts)
        ftk_buffer_printf(text, plan->presorted > 0 ? ", sort ties" : ", sort");
    plan_out->text = (const char *)text->bytes;
    return ftk_buffer_status(text);
}
