/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_context.c -- a query's ties to a dictionary and to a transaction.
 *
 * The query retains the dictionary of its last start.  A run keeps that one even if the transaction
 * moves on to another, and then only checks that what it uses still exists.
 */
#include "engine/query/query_foreign.h"
#include "engine/query/query_mirror.h"
#include "engine/query/query_nan.h"
#include "engine/records/codec/record_fills.h"
#include "ftk/mem.h"

/* ---- cursors --------------------------------------------------------------------------------- */

static void
owner_keep(void *owner)
{
    (void)owner; /* the query outlives its cursors */
}

static void
cursor_drop(struct query_cursor *cursor)
{
    if (cursor->handle != NULL)
        kiln_cursor_close(cursor->handle);
    *cursor = (struct query_cursor){0};
}

void
query_cursors_close(struct kiln_query *query)
{
    cursor_drop(&query->records);
    FTK_ASSERT(query->indexes != NULL || query->index_count == 0);
    for (uint32_t i = 0; i < query->index_count; i++)
        cursor_drop(&query->indexes[i].cursor);
}

ftk_status
query_cursor_open(struct kiln_query *query, struct query_cursor *cursor, kiln_coll coll)
{
    ftk_status rc;

    /* A cursor loses its owner when its transaction ends. */
    if (FTK_LIKELY(cursor->handle != NULL && extension_cursor_owner(cursor->handle) != NULL))
        return FTK_OK;
    cursor_drop(cursor);
    FTK_TRY(kiln_cursor_open(query->txn, coll, 0, &cursor->handle));
    extension_cursor_own(cursor->handle, query, owner_keep);
out:
    return rc;
}

/* ---- the dictionary -------------------------------------------------------------------------- */

/* The slot with the path of an index part; 0 if the query has none. */
static uint32_t
slot_of_part(const struct kiln_query *query, const struct dict_part *part)
{
    uint32_t slot = QUERY_SLOT_ID;

    for (uint32_t i = 0; i <= part->path_count; i++) {
        kiln_field field = i < part->path_count ? part->path[i] : part->field;
        slot = query->slots[slot].child;
        while (slot != 0 && query->slots[slot].field != field)
            slot = query->slots[slot].sibling;
        if (slot == 0)
            break;
    }
    return slot;
}

static bool
index_is_allowed(const struct kiln_query *query, const struct dict_index *index)
{
    return dict_index_is_usable(index) && (query->options.flags & KILN_QUERY_NO_INDEX) == 0 &&
           (query->options.index == 0 || query->options.index == index->number);
}

void
query_context_release(struct kiln_query *query)
{
    query_cursors_close(query);
    ftk_free(query->indexes);
    dict_release(query->dict);
    query->indexes = NULL;
    query->index_count = query->partial_count = query->excluded_count = 0;
    query->favourite = NULL;
    query->repeat.range.index = NULL;
    query->dict = NULL;
}

/* Move to the transaction's dictionary, and list the indexes that may help. */
static ftk_status
dictionary_adopt(struct kiln_query *query)
{
    const struct index_plan *plan = dict_plan_of(query->state->dict, query->container);
    uint32_t use_count = plan != NULL ? plan->use_count : 0;
    struct query_index *indexes;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&indexes, use_count + 1));
    query_context_release(query);
    query->indexes = indexes;
    query->dict = query->state->dict;
    dict_retain(query->dict);
    for (uint32_t u = 0; u < use_count; u++) {
        struct query_index *index = &indexes[query->index_count];
        bool helps = plan->uses[u].index->test_count > 0;

        index->index = plan->uses[u].index;
        for (uint32_t p = 0; p < index->index->part_count; p++) {
            index->slots[p] = slot_of_part(query, &index->index->parts[p]);
            helps |= index->slots[p] != 0;
        }
        helps = helps && index_is_allowed(query, index->index);
        query->index_count += helps;
        query->partial_count += helps && index->index->test_count > 0;
    }
    rc = query_foreign_parts_mark(query);
out:
    return rc;
}

static ftk_status
dictionary_check(const struct kiln_query *query, bool starts)
{
    const struct dict *dict = query->state->dict;

    for (uint32_t slot = 1; slot < query->slot_count; slot++) {
        kiln_field field = query->slots[slot].field;
        kiln_type column = query->slots[slot].column;
        if (column == KILN_ANY && query->slots[slot].parent != QUERY_SLOT_ID)
            column = 0; /* it takes a parameter of any type */
        if (field >= dict->types.count || dict->types.types[field] != query->slots[slot].type ||
            (column != 0 && dict_column_type(dict, query->options.container, field) != column))
            return FTK_FAIL(FTK_STATE, "query: field '%.80s' has been %s",
                            query_slot_name(query, slot),
                            dict_field_name(dict, field) != NULL ? "widened" : "dropped");
    }
    for (uint32_t i = 0; i < query->index_count && !starts; i++) {
        const struct dict_index *then = query->indexes[i].index;
        const struct dict_index *now = dict_index_of(dict, then->number);
        if (query->indexes[i].used && (!dict_index_is_usable(now) || now->coll != then->coll))
            return FTK_FAIL(FTK_STATE, "query: index '%.80s' has been dropped", then->name);
    }
    return FTK_OK;
}

static bool
names_filled_field(const struct kiln_query *query)
{
    for (uint32_t slot = query->slots[QUERY_SLOT_ID].child; slot != 0;
         slot = query->slots[slot].sibling)
        if (record_fills_have_field(query->container->fills, query->slots[slot].field))
            return true;
    return false;
}

/* ---- the transaction ------------------------------------------------------------------------- */

/* No transformed part gives its value back.  Words and trigrams always repeat, so for their part
 * `altered` is free to say whether the field itself does. */
static void
traits_adapt(const struct dict_index *index, struct index_traits *traits)
{
    for (uint32_t p = 0; p < index->part_count; p++) {
        uint16_t bit = (uint16_t)(1u << p);

        if (text_has_many_keys(index->parts[p].transform)) {
            traits->altered |= traits->repeated & bit;
            traits->repeated |= bit;
        } else if (index->parts[p].transform != NULL) {
            traits->altered |= bit;
        }
    }
}

static inline bool
is_flushed(const struct records_txn *state, const struct query_index *index)
{
    return state->batches[dict_index_of(state->dict, index->index->number)->position].count == 0;
}

ftk_status
query_index_flush(struct kiln_query *query, struct query_index *index)
{
    ftk_status rc = FTK_OK;

    if (query->state->write)
        FTK_TRY(records_flush_index(query->state,
                                    dict_index_of(query->state->dict, index->index->number)));
    FTK_DEBUG_ASSERT(!query->state->write || is_flushed(query->state, index)); /* invariant 4 */
    index->flush_epoch = query->epoch;
out:
    return rc;
}

ftk_status
query_index_prepare(struct kiln_query *query, struct query_index *index)
{
    ftk_status rc = FTK_OK;

    if (FTK_LIKELY(index->traits_epoch == query->epoch))
        return rc;
    FTK_TRY(query_index_flush(query, index));
    FTK_TRY(index_traits_read(query->state, index->index->number, &index->traits));
    index->nan_parts = query_nan_parts(query, index);
    traits_adapt(index->index, &index->traits);
    index->traits_epoch = query->epoch;
out:
    return rc;
}

ftk_status
query_records_count(struct kiln_query *query)
{
    ftk_status rc =
        kiln_container_count(query->txn, query->options.container, &query->record_count);

    extension_enter(query->txn); /* the public call has left the records layer */
    return rc;
}

/* If the traits that a running plan relies on have changed, it reads the records from now on. */
static ftk_status
indexes_revisit(struct kiln_query *query)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < query->index_count && rc == FTK_OK; i++) {
        struct query_index *index = &query->indexes[i];
        struct index_traits before = index->traits;
        if (!index->used)
            continue;
        rc = query->plan.reads_records ? query_index_flush(query, index)
                                       : query_index_prepare(query, index);
        if (!index_traits_cover(&before, &index->traits))
            query_plan_distrust(&query->plan);
    }
    if (rc == FTK_OK && query->mirror != 0 && !query->plan.reads_records)
        rc = query_mirror_revisit(query);
    return rc;
}

ftk_status
query_enter(struct kiln_query *query, kiln_txn *txn, bool starts)
{
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    if (txn != query->txn)
        query_cursors_close(query);
    /* Only readers of one snapshot are known to see the same data.  0 stands for a writer. */
    query->epoch += state->write || state->snapshot_id + 1 != query->snapshot_id;
    query->snapshot_id = state->write ? 0 : state->snapshot_id + 1;
    query->txn = txn;
    query->state = state;
    if (records_container(state, query->options.container, &query->container) != FTK_OK)
        FTK_TRY(
            FTK_FAIL(FTK_STATE, "query: container %u has been dropped", query->options.container));
    if (FTK_UNLIKELY(state->dict != query->dict))
        FTK_TRY(dictionary_check(query, starts));
    if (FTK_UNLIKELY(starts && (state->dict != query->dict || query->indexes == NULL)))
        FTK_TRY(dictionary_adopt(query));
    query->filled_id = query->container->filled_id;
    if (FTK_UNLIKELY(query->filled_id != 0) && !names_filled_field(query))
        query->filled_id = 0;
    if (state->write)
        FTK_TRY(records_flush_container(state, query->container));
    FTK_ASSERT(!starts || query->dict == state->dict);
    if (!starts)
        rc = indexes_revisit(query);
out:
    return rc;
}
