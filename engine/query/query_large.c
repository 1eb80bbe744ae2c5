/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_large.c -- reads what a query needs of a large record.
 *
 * The fields of the filter come first, so that a record which fails it costs none of its result.
 * If the filter only asks whether a field exists, it does not read a large value of that field.
 * For a split record, the directory answers that.
 */
#include "engine/query/query_large.h"

#include "engine/query/query_record.h"
#include "engine/records/codec/record_fills.h"
#include "engine/records/store/records_select.h"

static uint32_t
root_of(const struct kiln_query *query, uint32_t slot)
{
    while (query->slots[slot].depth > 1)
        slot = query->slots[slot].parent;
    return slot;
}

static bool
is_named(const void *context, kiln_field field)
{
    const struct kiln_query *query = context;
    uint32_t slot = query->slots[QUERY_SLOT_ID].child;

    while (slot != 0 && query->slots[slot].field != field)
        slot = query->slots[slot].sibling;
    return slot != 0;
}

static bool
is_tested(const void *context, kiln_field field)
{
    const struct kiln_query *query = context;

    for (uint32_t i = 0; i < query->cond_count; i++)
        if (query->conds[i].slot != QUERY_SLOT_ID &&
            query->slots[root_of(query, query->conds[i].slot)].field == field)
            return true;
    return false;
}

static bool
is_compared(const struct kiln_query *query, kiln_field field)
{
    for (const struct query_cond *at = query->conds; at < query->conds + query->cond_count; at++)
        if (at->slot != QUERY_SLOT_ID && query->slots[root_of(query, at->slot)].field == field &&
            (at->op != KILN_OP_EXISTS || query->slots[at->slot].depth > 1))
            return true;
    return false;
}

static bool
is_only_sought(const void *context, kiln_field field)
{
    return is_tested(context, field) && !is_compared(context, field);
}

static bool
filters_first(const struct kiln_query *query)
{
    uint32_t slot = query->slots[QUERY_SLOT_ID].child;

    while (slot != 0 && is_tested(query, query->slots[slot].field) &&
           !is_only_sought(query, query->slots[slot].field))
        slot = query->slots[slot].sibling;
    return slot != 0 && query->conjuncts != NULL;
}

static bool
is_never_returned(const void *context, kiln_field field)
{
    const struct kiln_query *query = context;

    return is_named(query, field) && !is_compared(query, field) &&
           !query->slots[query->roots[field]].whole && query->slots[query->roots[field]].child == 0;
}

/* False: a conjunct needs a top-level field to exist or to be missing, and the record fails it.
 * *decides_out: there are only such conjuncts. */
static bool
directory_passes(const struct kiln_query *query, struct ftk_span directory, bool *decides_out)
{
    *decides_out = true;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next) {
        const struct query_cond *exists = cond->needs_missing ? cond->child : cond;
        struct ftk_span left = directory;
        struct record_part part;
        bool has = false;

        if (exists->op != KILN_OP_EXISTS || query->slots[exists->slot].depth != 1) {
            *decides_out = false;
            continue;
        }
        while (left.size > 0 && !has) {
            if (!record_part_next(&left, &part))
                return true; /* the read reports it */
            has = record_part_occurrences(&part, query->slots[exists->slot].field) > 0;
        }
        if (has == cond->needs_missing)
            return false;
    }
    return true;
}

static ftk_status
fields_read(struct kiln_query *query, kiln_slice head, bool for_filter, bool *whole_out)
{
    struct records_selection selection = {.wants = for_filter ? is_tested : is_named,
                                          .outlines =
                                              for_filter ? is_only_sought : is_never_returned,
                                          .context = query,
                                          .head = head};
    ftk_status rc = records_select(query->state, query->container, ftk_get_le64(query->id),
                                   &selection, &query->large);

    *whole_out = !selection.skipped;
    query->work += (uint32_t)(query->large.body_bytes / 256) + 16;
    return rc;
}

/* A malformed record passes, so that the caller reports it. */
static bool
filter_passes(struct kiln_query *query)
{
    const struct kiln_record *record = &query->large;

    if (!query_record_split(query, record->body != NULL ? record->body : query->id,
                            record->body_bytes))
        return true;
    for (const struct query_cond *cond = query->conjuncts; cond != NULL; cond = cond->next)
        if (!query_cond_holds(query, cond))
            return false;
    return true;
}

ftk_status
query_large_read(struct kiln_query *query, kiln_slice head)
{
    struct record_stored stored;
    kiln_slice directory = head;
    bool whole, is_decided = false;
    ftk_status rc;

    if (head.size > 0 && record_marks_get(&directory, &stored) &&
        !directory_passes(query, (struct ftk_span){directory.data, directory.size}, &is_decided))
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "the record fails the filter"));
    if (!is_decided && filters_first(query)) {
        FTK_TRY(fields_read(query, head, true, &whole));
        if (!filter_passes(query))
            FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "the record fails the filter"));
        if (whole)
            goto out;
    }
    FTK_TRY(fields_read(query, head, false, &whole));
    query->names_large = query->large.body_bytes > RECORDS_SELECT_BYTES;
out:
    return rc;
}

ftk_status
query_body_fill(struct kiln_query *query, const struct record_stored *marks, kiln_slice *body_inout)
{
    const uint64_t id = ftk_get_le64(query->id);

    if (id > query->filled_id)
        return FTK_OK;
    const kiln_slice lacked = records_lacked(query->container, id, marks);

    return lacked.size > 0 ? record_fills_append(&query->large, *body_inout, lacked, body_inout)
                           : FTK_OK;
}

/* Whole values of a moderate size are read in batches, which is faster if they are needed. */
uint64_t
query_large_bytes(const struct kiln_query *query)
{
    return query->names_large && query->conjuncts == NULL ? RECORDS_WHOLE_BYTES_MAX
                                                          : RECORDS_SELECT_BYTES;
}
