/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_flush.c -- what was gathered is applied; the hooks of the
 * transaction.
 */
#include <string.h>

#include "engine/records/store/records_columns.h"
#include "engine/records/store/task.h"
#include "ftk/mem.h"

enum { SETTLED_ENTRIES_MIN = 100000 }; /* see indexes_settle */

/* The first `count` are in the container. */
static void
gather_drop(struct record_gather *gather, uint32_t count)
{
    uint32_t bytes = count == 0 ? 0 : gather->ends[count - 1];

    FTK_ASSERT(count <= gather->count && bytes <= gather->bodies_bytes);
    gather->count -= count;
    gather->bodies_bytes -= bytes;
    if (gather->count == 0 || count == 0)
        return;
    memmove(gather->keys, gather->keys + count, gather->count * sizeof(*gather->keys));
    memmove(gather->ends, gather->ends + count, gather->count * sizeof(*gather->ends));
    memmove(gather->bodies, gather->bodies + bytes, gather->bodies_bytes);
    for (uint32_t i = 0; i < gather->count; i++)
        gather->ends[i] -= bytes;
}

struct extension_batch
record_gather_puts(const struct record_gather *gather, kiln_slice *keys, kiln_slice *values)
{
    uint32_t first = 0;

    for (uint32_t i = 0; i < gather->count; i++) {
        keys[i] = (kiln_slice){&gather->keys[i], sizeof(gather->keys[i])};
        values[i] = (kiln_slice){gather->bodies + first, gather->ends[i] - first};
        first = gather->ends[i];
    }
    FTK_ASSERT(first == gather->bodies_bytes);
    /* an id that is there after all must not be lost */
    return (struct extension_batch){keys, values, gather->count, .flags = KILN_PUT_INSERT};
}

/* Rule 4: those that are not in the container when it fails stay gathered. */
static ftk_status
gather_flush(struct records_txn *state, const struct dict_container *container,
             struct record_gather *gather)
{
    struct extension_batch batch;
    kiln_slice *keys, *values;
    ftk_status rc;

    FTK_ASSERT(gather->known && state->write);
    FTK_TRY(records_slices(state, gather->count, &keys, &values));
    batch = record_gather_puts(gather, keys, values);
    rc = (ftk_status)extension_put_many(state->txn, container->coll, &batch);
    FTK_ASSERT(rc != FTK_OK || batch.done == gather->count);
    gather_drop(gather, (uint32_t)batch.done); /* the ids ascend */
out:
    return rc;
}

ftk_status
records_flush_container(struct records_txn *state, const struct dict_container *container)
{
    struct record_gather *gather;

    if (state->used_count == 0)
        return FTK_OK;
    FTK_ASSERT(container->position < state->gather_capacity);
    gather = &state->gathers[container->position];
    return gather->count > 0 ? gather_flush(state, container, gather) : FTK_OK;
}

ftk_status
records_flush(struct records_txn *state)
{
    struct dict *dict = state->dict;
    ftk_status rc = FTK_OK;

    FTK_DEBUG_ASSERT((records_state_check(state), true));
    if (state->pending_bytes == 0)
        return rc;
    FTK_ASSERT(state->write);
    FTK_ASSERT(dict->container_positions <= state->gather_capacity);
    FTK_ASSERT(dict->index_count <= state->batch_capacity);
    /* Records first: a unique index may have to look at them. */
    for (uint32_t i = 0; i < state->used_count; i++)
        FTK_TRY(records_flush_container(state, state->gathers[state->used[i]].container));
    for (uint32_t used = 0; used < state->batches_used_count; used++) {
        const uint32_t i = state->batches_used[used];
        state->entries_flushed += state->batches[i].count;
        if (state->batches[i].count > 0)
            FTK_TRY(index_flush_tallied(state, dict->indexes[i], &state->batches[i]));
    }
    FTK_ASSERT(state->dict == dict); /* applying defines nothing */
    state->pending_bytes = 0;
    state->pending_bytes_max = index_sort_bytes_max(RECORDS_PENDING_BYTES_MAX);
    /* Each container and index keeps its buffers for the next time; together they are bounded. */
    if (records_memory(state) > 2 * state->pending_bytes_max)
        records_memory_release(state);
    FTK_DEBUG_ASSERT((records_state_check(state), true));
out:
    return rc;
}

ftk_status
records_flush_index(struct records_txn *state, const struct dict_index *index)
{
    FTK_ASSERT(!state->write || index->position < state->batch_capacity);
    return state->write && state->batches[index->position].count > 0 ? records_flush(state)
                                                                     : FTK_OK;
}

static ftk_status
settle(struct records_txn *state)
{
    if (state == NULL)
        return FTK_OK;
    index_suspects_settle(state);
    return state->dict == NULL ? FTK_OK : records_flush(state);
}

ftk_status
records_savepoint(kiln_txn *txn)
{
    struct records_txn *state = *extension_txn(txn).state;
    ftk_status rc = settle(state);

    return rc != FTK_OK || state == NULL ? rc : records_scope_begin(state);
}

/* A transaction that has written half of a container's index entries leaves each index as one tree,
 * ready for searches.  The work of that is in proportion to the transaction's own. */
static void
indexes_settle(const struct records_txn *state)
{
    uint64_t uses = 0;

    for (uint32_t i = 0; i < state->used_count; i++)
        uses += dict_plan_of(state->dict, state->gathers[state->used[i]].container)->use_count;
    for (uint32_t i = 0; i < state->used_count; i++) {
        const struct index_plan *plan =
            dict_plan_of(state->dict, state->gathers[state->used[i]].container);

        for (uint32_t u = 0; u < plan->use_count; u++)
            if (plan->uses[u].index->state == DICT_INDEX_READY)
                extension_settle(state->txn, plan->uses[u].index->coll,
                                 2 * state->entries_flushed / uses);
    }
}

ftk_status
records_before_commit(kiln_txn *txn)
{
    struct records_txn *state = *extension_txn(txn).state;
    ftk_status rc;

    if (state != NULL)
        FTK_TRY(records_deferred_check(state));
    FTK_TRY(settle(state));
    if (state != NULL && state->suspect_count > 0) {
        FTK_TRY(records_enter(txn, &state)); /* the dictionary may be gone, by a rollback */
        FTK_TRY(records_unique_judge(state));
    }
    if (state != NULL && state->dict != NULL && state->entries_flushed >= SETTLED_ENTRIES_MIN)
        indexes_settle(state);
    if (state != NULL && state->write && state->dict != NULL)
        records_remember(state);
    if (state != NULL && state->dict_changed && !extension_commit_is_forwarded(txn))
        records_dict_keep(state);
    FTK_ASSERT(state == NULL || (state->pending_bytes == 0 && state->suspect_count == 0));
out:
    return rc;
}

/* What was there with `depth` savepoints open is there again; nothing is known of it. */
static void
taken_back(struct records_txn *state, uint32_t depth)
{
    records_forget(state);
    index_suspects_rollback(state, depth);
    state->coll_known = false;
    state->recalls = false;
    FTK_ASSERT(state->pending_bytes == 0 && state->dict == NULL);
    FTK_DEBUG_ASSERT((records_state_check(state), true));
}

void
records_rollback(kiln_txn *txn)
{
    struct records_txn *state = *extension_txn(txn).state;

    if (state != NULL) {
        taken_back(state, extension_txn_depth(txn) - 1);
        records_scope_rollback(state, extension_txn_depth(txn) - 1);
    }
}

ftk_status
records_define(struct records_txn *state, ftk_status (*change)(kiln_txn *txn, void *context),
               void *context)
{
    struct dict *before = NULL;
    ftk_status rc;

    FTK_TRY(records_flush(state)); /* what is gathered does not go with it */
    index_suspects_settle(state);
    before = state->dict;
    dict_retain(before);
    rc = extension_statement(state->txn, change, context);
    if (rc != FTK_OK) {
        taken_back(state, extension_txn_depth(state->txn));
        records_dict_restore(state, before); /* moves */
        before = NULL;
    }
    state->dict_own = false;
out:
    dict_release(before);
    return rc;
}

kiln_status
kiln_records_flush(kiln_txn *txn)
{
    struct records_txn *state = NULL;
    ftk_status rc = records_enter(txn, &state);

    if (rc == FTK_OK && state != NULL)
        rc = records_flush(state);
    if (rc == FTK_OK && state != NULL)
        rc = records_unique_judge(state);
    if (rc == FTK_OK && state != NULL)
        rc = records_deferred_check(state);
    return extension_answer(txn, rc);
}

ftk_status
records_dict_change(struct records_txn *state)
{
    struct dict *own = NULL;
    ftk_status rc;

    FTK_TRY(records_flush(state));
    if (!state->dict_own) {
        state->recalls = false;
        if (!state->coll_known) {
            state->dict_changed = true; /* the collection may be gone after a rollback */
            FTK_TRY(coll_open_internal(state->txn, DICT_COLLECTION, DICT_COLLECTION_BYTES,
                                       KILN_COLL_CREATE, &state->dict_coll));
            state->coll_known = true;
        }
        state->dict_changed = true;
        if (dict_is_sparse(state->dict))
            FTK_TRY(dict_load(state->txn, state->dict_coll, &own));
        else
            FTK_TRY(dict_copy(state->dict, &own));
        records_forget(state);
        state->dict = own;
        state->dict_own = true;
        rc = records_positions_room(state);
    }
    FTK_ASSERT(rc != FTK_OK || (state->write && state->coll_known && state->dict_changed));
out:
    return rc;
}

ftk_status
records_dict_changed(struct records_txn *state, ftk_status rc)
{
    FTK_ASSERT(state->dict_own && state->pending_bytes == 0);
    state->container_last = NULL; /* its plan may be another one now */
    if (rc == FTK_OK)
        rc = dict_header_write(state->txn, state->dict_coll, state->dict);
    if (rc == FTK_OK)
        rc = records_positions_room(state);
    if (rc != FTK_OK)
        return rc;
    FTK_DEBUG_ASSERT((dict_check(state->dict), true));
    FTK_DEBUG_ASSERT((records_state_check(state), true));
    return rc;
}

static ftk_status
enter_slow(kiln_txn *txn)
{
    struct extension_txn seen;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(extension_catch_up(txn));
    seen = extension_txn(txn);
    if (*seen.state == NULL)
        FTK_TRY(records_state_new(txn, seen.state));
    state = *seen.state;
    FTK_ASSERT(state->txn == txn); /* an ended transaction's state belongs to nobody */
    if (state->dict == NULL || state->snapshot_id != seen.snapshot_id) {
        records_forget(state);
        state->snapshot_id = seen.snapshot_id;
        rc = records_dict_find(state);
    }
    FTK_ASSERT(rc != FTK_OK || state->dict != NULL);
out:
    return rc;
}

ftk_status
records_enter(kiln_txn *txn, struct records_txn **state_out)
{
    struct extension_txn seen;
    struct records_txn *state;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(txn == NULL))
        return FTK_FAIL(FTK_INVALID, "transaction is NULL");
    extension_enter(txn);
    seen = extension_txn(txn);
    state = *seen.state;
    if (FTK_UNLIKELY(state == NULL || state->dict == NULL ||
                     state->snapshot_id != seen.snapshot_id))
        rc = enter_slow(txn);
    *state_out = *seen.state;
    return rc;
}

ftk_status
records_enter_write(kiln_txn *txn, struct records_txn **state_out)
{
    ftk_status rc = records_enter(txn, state_out);

    FTK_ASSERT(rc != FTK_OK || *state_out != NULL);
    if (rc == FTK_OK && !(*state_out)->write)
        rc = FTK_FAIL(FTK_READONLY, "a read transaction cannot change records");
    if (rc == FTK_OK)
        rc = extension_check_write(txn);
    if (rc == FTK_OK && FTK_UNLIKELY((*state_out)->dict->outdated_count > 0))
        rc = indexes_renew(*state_out);
    return rc;
}
