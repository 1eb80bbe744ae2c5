/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/task_build.c -- the runs of a build in the background (rules 13 and 14).
 *
 * A key that was read in a snapshot is wrong by now only if a writer has deleted it since.  Writers
 * set a bit by the key's hash for each key that they delete, and a key whose bit is set is compared
 * with its record as it is now.  A bit too many, of another key or of a transaction that was rolled
 * back, costs only that comparison.  Writers in other processes and on other replicas set no bits.
 * After one of their commits, every remaining key of the run is compared.
 */
#include "engine/records/store/task.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    /* Keys of a run, with 48 bytes each for their order.  Arrays double, so 100 MiB at most. */
    RUN_BYTES = 64 << 20,
    RUN_KEY_BYTES = sizeof(struct index_change) + 2 * sizeof(struct ftk_sort_item),
    /* As many deletes as the run has records make one key in 16 a suspect by chance. */
    BITS_A_RECORD = 16,
};

static uint32_t
bit_of(const struct job *job, const void *key, size_t key_bytes)
{
    return (uint32_t)ftk_checksum(key, key_bytes, 0) & (job->deleted_bits - 1);
}

ftk_status
build_watch(struct job *job)
{
    ftk_status rc;

    FTK_ASSERT(job->watched == 0 && job->deleted == NULL);
    job->missed = false;
    job->deleted_bits = job->run_records * BITS_A_RECORD;
    FTK_ASSERT(job->deleted_bits >= 64 && (job->deleted_bits & (job->deleted_bits - 1)) == 0);
    rc = FTK_NEW_ARRAY(&job->deleted, job->deleted_bits / 64);
    if (rc == FTK_OK)
        job->watched = job->task.number;
    return rc;
}

void
build_note(struct records_txn *state, const struct dict_index *index, const kiln_slice *keys,
           size_t count)
{
    struct job *job = *extension_job(state->txn);

    if (job == NULL || job->watched != index->number)
        return;
    for (size_t i = 0; i < count; i++) {
        uint32_t bit = bit_of(job, keys[i].data, keys[i].size);
        job->deleted[bit / 64] |= UINT64_C(1) << bit % 64;
    }
}

ftk_status
build_take(struct job *job, struct records_txn *state, const struct dict_container *container,
           uint64_t id, bool *full_out)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct index_plan_use *use = plan->uses;
    ftk_status rc;

    while (use < plan->uses + plan->use_count && use->index->number != job->task.number)
        use++;
    if (use == plan->uses + plan->use_count)
        return FTK_FAIL(FTK_CORRUPT, "tasks: index %u does not belong to container '%s'",
                        job->task.number, container->name);
    FTK_TRY(index_scan_stored(&state->scan, state->dict, plan, &job->record));
    FTK_TRY(index_required_check(&state->scan, state->dict, use));
    FTK_TRY(index_keys_push(&job->keys, &state->scan, use, container->number, id, 0));
    *full_out = job->keys.count >= job->run_keys ||
                job->keys.keys_bytes + (size_t)job->keys.count * RUN_KEY_BYTES >=
                    index_sort_bytes_max(RUN_BYTES);
out:
    return rc;
}

/* Has the record this key now? */
static ftk_status
key_holds(struct job *job, struct records_txn *state, const struct dict_index *index,
          const struct index_change *change, bool *holds_out)
{
    const uint8_t *key = job->keys.keys + change->offset;
    struct index_combination combination;
    kiln_container container = 0;
    uint64_t id = 0;
    ftk_status rc;

    *holds_out = false;
    FTK_TRY(index_suffix_get(index, key + change->values_bytes, key + change->key_bytes, &container,
                             &id));
    FTK_TRY(index_whole_read(&job->whole, state, index, container, id));
    *holds_out = index_whole_first(&job->whole, index, (kiln_slice){key, change->values_bytes},
                                   &combination);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc; /* the record is gone, or its container */
}

ftk_status
build_apply(struct job *job, struct records_txn *state, uint32_t first, uint32_t count)
{
    const struct dict_index *index = dict_index_of(state->dict, job->task.number);
    ftk_status rc;

    FTK_ASSERT(index->state == DICT_INDEX_BUILDING && job->watched == index->number);
    FTK_ASSERT(first + count <= job->count && job->slice.count == 0);
    job->whole.id = 0; /* it was read in another transaction */
    for (uint32_t i = first; i < first + count; i++) {
        const struct index_change *change = &job->keys.changes[job->order[i].index];
        uint32_t bit;
        bool holds = true;

        if (i + 16 < job->count) { /* in their order, keys lie all over the run's memory */
            __builtin_prefetch(&job->keys.changes[job->order[i + 16].index]);
            __builtin_prefetch(job->keys.keys + job->keys.changes[job->order[i + 8].index].offset);
        }
        bit = bit_of(job, job->keys.keys + change->offset, change->key_bytes);
        if (job->missed || (job->deleted[bit / 64] >> bit % 64 & 1) != 0)
            FTK_TRY(key_holds(job, state, index, change, &holds));
        if (holds)
            FTK_TRY(index_batch_copy(&job->slice, &job->keys, change, 0));
    }
    FTK_TRY(index_traits_add(state, index->number, &job->keys.traits, &job->slice.traits_stored));
    FTK_TRY(index_flush(state, index, &job->slice));
    rc = index_suspects_judge(state, index);
out:
    return rc;
}
