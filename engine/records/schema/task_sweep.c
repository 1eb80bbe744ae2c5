/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/task_sweep.c -- the runs of the sweep (rule 16).
 *
 * Snapshots only tell which records have values of dropped fields.  Each is read again inside the
 * writer's turn, which leaves these values out, and stored as it was read.  No index changes.
 *
 * The task for columns works in the same way, on the records that their list does not cover.
 */
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/task.h"
#include "ftk/mem.h"

/* The records of a run are still in the cache when they are written. */
enum { RUN_PLACES = 8192 };

ftk_status
sweep_take(struct job *job, const struct dict *dict, const struct dict_container *container,
           uint64_t id, bool *full_out)
{
    ftk_status rc = FTK_OK;

    if (job->task.kind == TASK_KIND_COLUMNS
            ? column_list_covers(dict, container->columns, &job->record)
            : !job->record.stored.pruned)
        return FTK_OK;
    if (job->places == NULL) {
        job->place_capacity = job->run_records < RUN_PLACES ? job->run_records : RUN_PLACES;
        FTK_TRY(FTK_NEW_ARRAY(&job->places, job->place_capacity));
    }
    FTK_ASSERT(job->count < job->place_capacity);
    job->places[job->count++] = (struct job_place){id, container->number};
    *full_out = job->count == job->place_capacity;
out:
    return rc;
}

static ftk_status
record_sweep(struct job *job, struct records_txn *state, const struct job_place *place)
{
    const struct dict_container *container;
    const struct record_stored *stored = &job->record.stored;
    ftk_status rc;

    FTK_TRY(records_container(state, place->container, &container));
    FTK_TRY(records_read(state, container, place->id, &job->record));
    if (job->task.kind == TASK_KIND_COLUMNS) {
        rc = records_columns_cover(state, container, place->id, &job->record);
    } else if (stored->pruned) { /* what readers see does not change, and so its version does not */
        const bool was_exempt = kiln_txn_exempt(state->txn, true);

        rc = records_write(state, container, place->id, &job->record, stored, stored->version);
        (void)kiln_txn_exempt(state->txn, was_exempt);
    }
    if (rc == RECORDS_AGAIN)
        rc = records_columns_retry(state, NULL);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc; /* the record is gone, or its container */
}

ftk_status
sweep_apply(struct job *job, struct records_txn *state, uint32_t first, uint32_t count)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(first + count <= job->count);
    for (uint32_t i = first; i < first + count && rc == FTK_OK; i++)
        rc = record_sweep(job, state, &job->places[i]);
    return rc;
}
