/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_state_check.c -- do the dictionary in memory and what a transaction
 * has gathered keep their rules?  Expensive: for debug assertions.
 */
#include <string.h>

#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/invariant.h"

/* ---- dictionary ------------------------------------------------------------------------------ */

/* Keys lie one behind the other, in the order of their changes. */
static void
batch_check(const struct index_batch *batch)
{
    size_t offset = 0;

    FTK_ASSERT(batch->count <= batch->capacity && batch->keys_bytes <= batch->keys_capacity);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct index_change *change = &batch->changes[i];
        FTK_ASSERT(change->offset == offset && change->key_bytes <= KILN_KEY_MAX);
        FTK_ASSERT(change->values_bytes > 0 && change->values_bytes <= change->key_bytes);
        offset += change->key_bytes;
    }
    FTK_ASSERT(offset == batch->keys_bytes);
}

static void
gather_check(const struct record_gather *gather)
{
    uint64_t last = 0;
    uint32_t end = 0;

    FTK_ASSERT(gather->count <= gather->capacity &&
               gather->bodies_bytes <= gather->bodies_capacity);
    FTK_ASSERT(gather->known || gather->count == 0);
    FTK_ASSERT(gather->used || !gather->known);
    for (uint32_t i = 0; i < gather->count; i++) {
        uint64_t id = ftk_get_be64(&gather->keys[i]);
        FTK_ASSERT(id > last && gather->ends[i] >= end);
        last = id;
        end = gather->ends[i];
    }
    FTK_ASSERT(gather->bodies_bytes == end);
    if (gather->known) {
        FTK_ASSERT(last <= gather->high && gather->kept <= gather->high);
        FTK_ASSERT(gather->given == 0 || gather->given == gather->floor);
    }
}

static void
suspects_check(const struct records_txn *state)
{
    FTK_ASSERT(state->suspect_count <= state->suspect_capacity);
    for (uint32_t i = 0; i < state->suspect_count; i++) {
        const struct index_suspects *suspects = &state->suspects[i];
        FTK_ASSERT(suspects->number != 0);
        for (uint32_t j = 0; j < i; j++)
            FTK_ASSERT(state->suspects[j].number != suspects->number);
        batch_check(&suspects->values);
        FTK_ASSERT(suspects->scope_count <= suspects->scope_capacity);
        for (uint32_t s = 0; s < suspects->scope_count; s++) {
            const struct suspects_scope *scope = &suspects->scopes[s];
            FTK_ASSERT(s == 0 ? scope->first == 0 : scope->first >= scope[-1].first);
            FTK_ASSERT(s == 0 || scope->depth > scope[-1].depth);
            FTK_ASSERT(scope->first <= suspects->values.count && scope->acquitted >= scope->depth);
        }
    }
}

void
records_state_check(const struct records_txn *state)
{
    uint32_t containers = state->dict == NULL ? 0 : state->dict->container_positions;
    uint32_t indexes = state->dict == NULL ? 0 : state->dict->index_count;
    size_t gathered = 0;

    FTK_INVARIANT_COUNT("records of a transaction");
    FTK_ASSERT(state->txn != NULL && state->db != NULL);
    FTK_ASSERT(!state->write ||
               (containers <= state->gather_capacity && indexes <= state->batch_capacity));
    for (uint32_t i = 0; i < state->gather_capacity; i++) {
        gather_check(&state->gathers[i]);
        FTK_ASSERT(i < containers || !state->gathers[i].known);
        gathered += state->gathers[i].bodies_bytes +
                    (size_t)state->gathers[i].count * RECORDS_GATHERED_BYTES;
    }
    for (uint32_t i = 0; i < state->batch_capacity; i++) {
        batch_check(&state->batches[i]);
        FTK_ASSERT(i < indexes || state->batches[i].count == 0);
        FTK_ASSERT(state->batches[i].used || state->batches[i].count == 0);
        gathered += index_batch_bytes(&state->batches[i]);
    }
    suspects_check(state);
    FTK_ASSERT(state->pending_bytes >= gathered);
    FTK_ASSERT(state->write || (state->pending_bytes == 0 && state->suspect_count == 0));
    if (state->dict == NULL) {
        FTK_ASSERT(!state->dict_own && state->container_last == NULL);
        return;
    }
    FTK_ASSERT(!state->dict_own || (state->write && atomic_load(&state->dict->references) == 1));
    FTK_ASSERT(state->container_last == NULL ||
               state->container_last ==
                   dict_container_of(state->dict, state->container_last->number));
}
