/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_link.c -- the writer's part of a batch: records_batch.h. */
#include <string.h>

#include "engine/records/store/records_batch_internal.h"
#include "ftk/mem.h"

/* ---- plans ----------------------------------------------------------------------------------- */

void
records_plan_release(struct records_plan *plan)
{
    if (plan == NULL || --plan->references > 0)
        return;
    for (uint32_t u = 0; plan->index_forms != NULL && u < plan->indexes->use_count; u++)
        prepared_form_free(plan->index_forms[u]);
    ftk_free(plan->index_forms);
    ftk_free(plan->rules);
    prepared_form_free(plan->form);
    dict_release(plan->dict);
    ftk_free(plan);
}

/* Does adding a record involve only its checks, its body and its index keys? */
static bool
is_preparable(struct records_txn *state, const struct dict_container *container)
{
    const struct table_rules *rules;

    if (records_rules_find(state, container, &rules) != FTK_OK)
        return false;
    if (rules != NULL && !rules->is_simple)
        return false;
    return container->defaults.size == 0 && !container->versions &&
           !records_feeds(state, container) &&
           dict_plan_of(state->dict, container)->refusing == NULL &&
           records_computed_check(state, container->number) == FTK_OK;
}

static bool
is_current(struct records_txn *state, const struct records_plan *plan)
{
    return plan != NULL && plan->dict == state->dict && !plan->outdated &&
           (plan->form != NULL) == is_preparable(state, plan->container);
}

static ftk_status
plan_make(struct records_txn *state, const struct dict_container *container,
          struct records_plan **plan_inout)
{
    struct records_plan *plan = NULL;
    ftk_status rc;

    FTK_ASSERT(!state->dict_own); /* so it does not change any more */
    FTK_TRY(FTK_NEW(&plan));
    *plan = (struct records_plan){state->dict, container, dict_plan_of(state->dict, container),
                                  .references = 1};
    dict_retain(state->dict);
    if (is_preparable(state, container)) {
        const struct table_rules *rules;

        FTK_TRY(records_rules_find(state, container, &rules));
        if (rules != NULL) {
            FTK_TRY(ftk_alloc(table_rules_bytes(rules), (void **)&plan->rules));
            memcpy(plan->rules, rules, table_rules_bytes(rules));
        }
        FTK_TRY(prepared_form_read(state->txn, container->coll, &plan->form));
        FTK_TRY(FTK_NEW_ARRAY(&plan->index_forms, plan->indexes->use_count + 1));
        for (uint32_t u = 0; u < plan->indexes->use_count; u++)
            FTK_TRY(prepared_form_read(state->txn, plan->indexes->uses[u].index->coll,
                                       &plan->index_forms[u]));
    }
    records_plan_release(*plan_inout);
    *plan_inout = plan;
    plan = NULL;
out:
    records_plan_release(plan);
    return rc;
}

/* Only a call that `adds` should flush full buffers, so that an error of the flush has a row. */
static ftk_status
enter(kiln_txn *txn, kiln_container number, bool adds, struct records_txn **state_out,
      struct record_gather **gather_out)
{
    const struct dict_container *container;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, state_out));
    FTK_TRY(records_container(*state_out, number, &container));
    *gather_out = &(*state_out)->gathers[container->position];
    if (adds || !(*gather_out)->used || !(*gather_out)->feed_known || !(*gather_out)->known)
        rc = records_append_begin(*state_out, container);
out:
    return rc;
}

ftk_status
records_plan_renew(kiln_txn *txn, kiln_container container, struct records_plan **plan_inout,
                   uint64_t *id_out)
{
    struct record_gather *gather;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(enter(txn, container, false, &state, &gather));
    FTK_ASSERT(*plan_inout == NULL || (*plan_inout)->container->number == container);
    *id_out = record_gather_last(gather) + 1;
    if (!is_current(state, *plan_inout))
        rc = plan_make(state, gather->container, plan_inout);
out:
    return extension_change_answer(txn, rc);
}

/* ---- prepared records ------------------------------------------------------------------------ */

/* The keys have new ids, so their order relative to buffered changes does not matter. */
static ftk_status
index_link(struct records_txn *state, struct records_batch *batch, uint32_t u)
{
    const struct dict_index *index = batch->plan->indexes->uses[u].index;
    struct index_batch *keys = &batch->keys[u], *buffered = &state->batches[index->position];
    const uint64_t bit = UINT64_C(1) << u % 64;
    const bool ascends = keys->puts != NULL;
    ftk_status rc;

    FTK_TRY(index_traits_add(state, index->number, &keys->traits, &buffered->traits_stored));
    if (buffered->count > 0 || !(batch->alone || ascends)) {
        FTK_TRY(index_batch_append(buffered, keys));
        state->pending_bytes += index_batch_bytes(keys);
        goto out;
    }
    state->entries_flushed += keys->count;
    FTK_TRY(index_flush_tallied(state, index, keys));
    batch->plan->unsorted &= ~bit;
    if (!ascends && extension_takes_unsorted(state->txn, index->coll))
        batch->plan->unsorted |= bit;
out:
    return rc;
}

ftk_status
records_batch_link_prepared(kiln_txn *txn, struct records_batch *batch,
                            struct records_scratch **scratch_inout,
                            struct records_linked *linked_out)
{
    const struct record_gather *records = &batch->records;
    struct record_gather *gather;
    struct records_txn *state;
    bool linked;
    ftk_status rc;

    FTK_TRY(enter(txn, batch->plan->container->number, true, &state, &gather));
    if (!is_current(state, batch->plan))
        goto out;
    if (batch->generates && batch->first_id != record_gather_last(gather) + 1)
        records_batch_finish(batch, record_gather_last(gather) + 1, scratch_inout);
    if (!batch->finished || ftk_get_be64(records->keys) <= gather->high)
        goto out;
    FTK_TRY(records_flush_container(state, gather->container));
    FTK_TRY(prepared_puts_link(txn, batch->puts, &linked));
    batch->plan->outdated = !linked;
    if (!linked)
        goto out;
    gather->high = records->high;
    if (batch->generates)
        gather->given = gather->floor = records->high;
    for (uint32_t u = 0; u < batch->plan->indexes->use_count; u++)
        FTK_TRY(index_link(state, batch, u));
    *linked_out = (struct records_linked){records->count, records->count,
                                          ftk_get_be64(records->keys), records->high};
out:
    return extension_change_answer(txn, rc);
}

/* ---- the ordinary path ----------------------------------------------------------------------- */

static ftk_status
ordinary_add(kiln_txn *txn, const struct records_batch *batch, const struct kiln_record *record,
             uint64_t id, struct records_linked *linked)
{
    const ftk_status rc = kiln_record_add(txn, batch->plan->container->number, record, &id);

    if (rc != FTK_OK)
        return rc;
    linked->first_id = linked->count++ == 0 ? id : linked->first_id;
    linked->last_id = id;
    return FTK_OK;
}

ftk_status
records_batch_decode(const struct records_batch *batch, uint32_t i, kiln_record *record)
{
    const uint32_t *ends = batch->records.ends, start = i > 0 ? ends[i - 1] : 0;

    return record_decode(record, &batch->plan->dict->types, batch->records.bodies + start,
                         ends[i] - start);
}

static ftk_status
prepared_add(kiln_txn *txn, const struct records_batch *batch, struct records_linked *linked)
{
    const struct record_gather *records = &batch->records;
    struct kiln_record record;
    ftk_status rc = FTK_OK;

    record_init(&record);
    for (uint32_t i = 0; i < records->count; i++) {
        FTK_TRY(records_batch_decode(batch, i, &record));
        FTK_TRY(ordinary_add(txn, batch, &record,
                             batch->generates ? 0 : ftk_get_be64(&records->keys[i]), linked));
    }
out:
    record_release(&record);
    return rc;
}

static ftk_status
deferred_add(kiln_txn *txn, const struct records_batch *batch, struct records_linked *linked)
{
    struct kiln_record view = {0};
    ftk_status rc = FTK_OK;

    for (size_t at = 0; at < batch->deferred.size && rc == FTK_OK;) {
        struct deferred_record *head = (void *)(batch->deferred.bytes + at);

        view.items = (void *)(head + 1);
        view.item_count = view.item_capacity = head->item_count;
        view.body = (uint8_t *)(view.items + head->item_count);
        view.body_bytes = head->body_bytes;
        view.body_capacity = (size_t)(batch->deferred.bytes + batch->deferred.size - view.body);
        view.marked = head->marked;
        rc = ordinary_add(txn, batch, &view, head->id, linked);
        at += deferred_bytes(head);
    }
    return rc;
}

ftk_status
records_batch_link(kiln_txn *txn, struct records_batch *batch,
                   struct records_scratch **scratch_inout, struct records_linked *linked_out)
{
    ftk_status rc = FTK_OK;

    *linked_out = (struct records_linked){0};
    if (batch->finished)
        FTK_TRY(records_batch_link_prepared(txn, batch, scratch_inout, linked_out));
    if (linked_out->count == 0)
        FTK_TRY(prepared_add(txn, batch, linked_out));
    FTK_ASSERT(linked_out->count == batch->records.count);
    if (batch->deferred.size > 0)
        rc = deferred_add(txn, batch, linked_out);
out:
    batch->finished = false; /* its keys are used up */
    return rc;
}

ftk_status
records_batches_check(kiln_txn *txn, kiln_container container, uint64_t *id_out)
{
    const ftk_status rc = kiln_records_flush(txn);
    const struct records_txn *state = *extension_txn(txn).state;

    *id_out = rc == FTK_EXISTS && state->duplicate_container == container ? state->duplicate_id : 0;
    return rc;
}
