/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/task_job.c -- the steps of tasks.  Phases: task.h. */
#include <stdio.h>
#include <string.h>

#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/task.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

enum {
    /* Long runs put many keys into each leaf at a time, but a close loses the run that is under
     * way.  So they begin short and grow fourfold: the seventh has a million records. */
    RUN_RECORDS_MIN = 256,
    RUN_RECORDS_MAX = 1 << 20,
    /* A close must finish its run, and each key may cost a page read and write.  A small index has
     * few pages, so there a longer run costs little more. */
    CLOSING_RECORDS = 16384,
    CLOSING_KEYS = 2048,
    CLOSING_KEYS_SMALL = 32768,
    SMALL_INDEX_ENTRIES = 1 << 20,
    KEYS_AT_ONCE = 512,   /* between two looks at the clock: a fifth of a millisecond */
    RECORDS_AT_ONCE = 16, /* likewise, of the sweep */
};

/* One step. */
struct stride {
    struct job *job;
    struct extension_step *step;
    struct records_txn *state;
    uint32_t work;
};

/* Give back the memory of the run.  Writers may look at `deleted`, which stays. */
static void
job_clear(struct job *job)
{
    job->phase = JOB_CHOOSE;
    job->count = job->applied = 0;
    job->order = NULL;
    record_release(&job->record);
    record_init(&job->record);
    index_batch_release(&job->keys);
    index_batch_release(&job->slice);
    index_sorter_release(&job->sorter);
    index_whole_release(&job->whole);
    ftk_free(job->places);
    job->places = NULL;
    job->place_capacity = 0;
}

void
job_end(void *context)
{
    struct job *job = context;

    job_clear(job);
    ftk_free(job->deleted);
    ftk_free(job);
}

/* The records do not allow the index, if that is what the error says. */
static ftk_status
job_fail(struct job *job, ftk_status rc, const struct dict_container *container, uint64_t id)
{
    const char *words = ftk_error_last()->text;

    if (job->task.kind != TASK_KIND_BUILD ||
        (rc != FTK_EXISTS && rc != FTK_CONSTRAINT && rc != FTK_TOOBIG && rc != FTK_CORRUPT))
        return rc;
    job->next = job->task;
    job->next.failure = rc;
    if (container == NULL || rc == FTK_CORRUPT)
        snprintf(job->next.reason, sizeof(job->next.reason), "%s", words);
    else
        snprintf(job->next.reason, sizeof(job->next.reason),
                 "container '%.50s', record %llu: %.160s", container->name, (unsigned long long)id,
                 words);
    job->phase = JOB_END;
    return FTK_OK;
}

/* Is the task unchanged since the job read it?  If not, the job chooses again.  A job in another
 * process may have advanced it. */
static ftk_status
job_holds(const struct stride *stride, bool *holds_out)
{
    struct job *job = stride->job;
    struct task stored;
    ftk_status rc = task_get(stride->state->txn, job->task.kind, job->task.number, &stored);

    *holds_out = false;
    if (rc == FTK_OK && stored.round == job->task.round && stored.done == job->task.done &&
        stored.failure == job->task.failure)
        rc = task_is_due(stride->state, &stored, holds_out);
    if (!*holds_out)
        job_clear(job);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- pages are freed ------------------------------------------------------------------------- */

/* Of a dropped container or index, or of an index whose build has failed. */
static ftk_status
collection_free(kiln_txn *txn, const struct task *task)
{
    const bool failed = task->kind == TASK_KIND_BUILD;
    kiln_coll coll;
    ftk_status rc =
        dict_coll_open(txn, failed ? 'i' : task_freed_letter(task->kind), task->number, 0, &coll);

    if (rc == FTK_OK && failed)
        return extension_delete_range(txn, coll, NULL, NULL, NULL);
    if (rc == FTK_OK)
        rc = extension_coll_drop(txn, coll);
    if (rc == FTK_OK || rc == FTK_NOTFOUND)
        rc = task_remove(txn, task->kind, task->number);
    return rc;
}

/* ---- choose ---------------------------------------------------------------------------------- */

/* The first that is due behind the last one, or else from the beginning. */
static ftk_status
task_choose(struct records_txn *state, struct task *task, bool *found_out)
{
    bool wrapped = task->kind == 0;
    ftk_status rc = FTK_OK;

    *found_out = false;
    while (rc == FTK_OK && !*found_out) {
        rc = task_next(state->txn, task);
        if (rc == FTK_OK) {
            rc = task_is_due(state, task, found_out);
        } else if (rc == FTK_NOTFOUND) {
            *task = (struct task){0};
            rc = wrapped ? rc : FTK_OK;
            wrapped = true;
        }
    }
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Whose turn is it?  See task.h. */
static ftk_status
job_turn(struct job *job, struct records_txn *state, bool *found_out)
{
    const uint8_t kind = job->task.kind;
    const uint32_t number = job->task.number;
    struct task stored;
    ftk_status rc = job->stays ? task_get(state->txn, kind, number, &stored) : FTK_OK;

    *found_out = false;
    if (rc == FTK_OK && job->stays)
        rc = task_is_due(state, &stored, found_out);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    if (*found_out) {
        job->task = stored;
        return FTK_OK;
    }
    rc = task_choose(state, &job->task, found_out);
    job->stays =
        job->failed && *found_out && (job->task.kind != kind || job->task.number != number);
    job->failed = false;
    return rc;
}

/* Limit the run that is about to begin. */
static ftk_status
run_limit(const struct stride *stride)
{
    struct job *job = stride->job;
    const struct dict_index *index;
    uint64_t entries;
    bool exact;
    ftk_status rc = FTK_OK;

    job->run_keys = UINT32_MAX;
    if (!extension_step_is_closing(stride->step))
        return rc;
    job->run_records = CLOSING_RECORDS;
    if (job->task.kind != TASK_KIND_BUILD)
        return rc;
    FTK_TRY(records_index_any(stride->state, job->task.number, &index));
    FTK_TRY(extension_count_estimate(stride->state->txn, index->coll, &entries, &exact));
    job->run_keys = entries < SMALL_INDEX_ENTRIES ? CLOSING_KEYS_SMALL : CLOSING_KEYS;
out:
    return rc;
}

static ftk_status
choose(const struct stride *stride, bool *more_out)
{
    struct job *job = stride->job;
    ftk_status rc;

    job->watched = 0;
    ftk_free(job->deleted);
    job->deleted = NULL;
    FTK_TRY(index_abandoned_drop(stride->state, more_out));
    if (*more_out)
        goto out;
    FTK_TRY(job_turn(job, stride->state, more_out));
    if (!*more_out && records_columns_due(stride->state)) {
        *more_out = true; /* lists need space, so they must not hold up a task that frees it */
        rc = records_columns_start(stride->state);
    } else if (!*more_out) {
        job->run_records = RUN_RECORDS_MIN;
    } else if (task_freed_letter(job->task.kind) != 0 || job->task.failure != FTK_OK) {
        extension_removes(stride->state->txn, true);
        rc = collection_free(stride->state->txn, &job->task);
        extension_removes(stride->state->txn, false);
    } else {
        FTK_TRY(run_limit(stride));
        if (job->task.kind == TASK_KIND_BUILD) {
            FTK_TRY(extension_step_may_add(stride->step));
            FTK_TRY(build_watch(job));
        }
        /* A commit that changes something is seen by readers when it returns, and with it all that
         * came before the watch began (rule 14). */
        FTK_TRY(task_put(stride->state->txn, &job->task));
        job->next = job->task;
        job->phase = JOB_SCAN;
    }
out:
    return rc;
}

/* ---- scan ------------------------------------------------------------------------------------ */

static bool
has_ended(const struct task *task)
{
    return task->container > task->container_last;
}

/* Records of the container that the job has come to, as far as *work_inout goes. */
static ftk_status
container_scan(const struct stride *stride, const struct dict_container *container,
               uint32_t *work_inout, bool *full_out)
{
    struct job *job = stride->job;
    struct records_txn *state = stride->state;
    struct task *next = &job->next;
    kiln_cursor *cursor = NULL;
    uint8_t key[8];
    uint64_t id = 0;
    ftk_status rc;

    if (next->id_last == 0) /* records above it are younger than the task */
        FTK_TRY(kiln_container_id_last(state->txn, container->number, &next->id_last));
    ftk_put_be64(key, next->id + 1);
    FTK_TRY(kiln_cursor_open(state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    rc = next->id < next->id_last ? kiln_cursor_seek(cursor, key, sizeof(key))
                                  : (kiln_status)FTK_ANSWER(FTK_NOTFOUND, "no further record");
    for (; rc == FTK_OK && *work_inout > 0 && !*full_out; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(records_cursor_read(state, container, cursor, &id, &job->record));
        if (id <= next->id)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "container '%s' is out of order", container->name));
        if (id > next->id_last)
            break;
        if (next->kind == TASK_KIND_BUILD)
            FTK_TRY(build_take(job, state, container, id, full_out));
        else
            FTK_TRY(sweep_take(job, state->dict, container, id, full_out));
        next->id = id;
        next->done++;
        *full_out |= next->done - job->task.done >= job->run_records;
        *work_inout -=
            1 + (uint32_t)(job->record.body_bytes >> 10 < *work_inout ? job->record.body_bytes >> 10
                                                                      : *work_inout - 1);
    }
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && id > next->id_last)) {
        next->container++;
        next->id = next->id_last = 0;
        rc = FTK_OK;
    }
out:
    kiln_cursor_close(cursor);
    return job_fail(job, rc, container, id);
}

static bool
is_scanned(const struct task *task, const struct dict_container *container)
{
    return task->kind != TASK_KIND_COLUMNS ||
           (container->columns != NULL && !container->columns->complete);
}

static ftk_status
scan(const struct stride *stride)
{
    struct job *job = stride->job;
    const struct dict_container *container;
    uint32_t work = stride->work;
    bool holds, full = false;
    ftk_status rc;

    FTK_TRY(job_holds(stride, &holds));
    while (job->phase == JOB_SCAN && work > 0 && !full && !has_ended(&job->next)) {
        container = dict_container_of(stride->state->dict, job->next.container);
        if (container != NULL && is_scanned(&job->task, container)) {
            FTK_TRY(container_scan(stride, container, &work, &full));
        } else {
            job->next.container++;
            job->next.id = job->next.id_last = 0;
        }
    }
    full |= extension_step_is_closing(stride->step);
    if (job->phase == JOB_SCAN && (full || has_ended(&job->next)))
        job->phase = JOB_APPLY;
out:
    return rc;
}

/* ---- apply ----------------------------------------------------------------------------------- */

/* The row says how far it is; behind the run, where the next one begins. */
static ftk_status
progress_put(const struct stride *stride)
{
    struct job *job = stride->job;
    struct task *task = &job->task;
    uint64_t records = job->next.done - task->done, shown = job->next.done;

    if (job->applied < job->count) {
        shown = task->done + records * job->applied / job->count;
    } else if (has_ended(&job->next)) {
        job->phase = JOB_END;
    } else {
        job->next.shown = task->shown;
        *task = job->next;
        job->phase = JOB_CHOOSE;
        if (job->run_records < RUN_RECORDS_MAX)
            job->run_records *= 4;
    }
    if (shown > task->shown) /* a run that was lost has shown more */
        task->shown = shown;
    return task_put(stride->state->txn, task);
}

static ftk_status
apply(const struct stride *stride, bool *commit_out)
{
    struct job *job = stride->job;
    bool builds = job->task.kind == TASK_KIND_BUILD, holds;
    uint32_t piece = builds ? KEYS_AT_ONCE : RECORDS_AT_ONCE, part;
    ftk_status rc;

    FTK_TRY(job_holds(stride, &holds));
    if (!holds)
        goto out;
    if (builds)
        FTK_TRY(extension_step_may_add(stride->step));
    while (job->applied < job->count) {
        /* The next open would repeat a run that a close has left unfinished. */
        part = extension_step_is_closing(stride->step) ? piece
                                                       : extension_step_more(stride->step, piece);
        if (part == 0)
            break;
        if (part > job->count - job->applied)
            part = job->count - job->applied;
        rc = builds ? build_apply(job, stride->state, job->applied, part)
                    : sweep_apply(job, stride->state, job->applied, part);
        if (rc != FTK_OK) {
            *commit_out = false;
            rc = job_fail(job, rc, NULL, 0);
            goto out;
        }
        job->applied += part;
    }
    rc = progress_put(stride);
out:
    return rc;
}

/* ---- end ------------------------------------------------------------------------------------- */

static ftk_status
end(const struct stride *stride)
{
    struct job *job = stride->job;
    struct records_txn *state = stride->state;
    bool holds, failed = job->next.failure != FTK_OK;
    ftk_status rc;

    FTK_TRY(job_holds(stride, &holds));
    if (!holds)
        goto out;
    job->phase = JOB_CHOOSE;
    if (job->task.kind == TASK_KIND_BUILD)
        FTK_TRY(dict_index_state_set(state, job->task.number,
                                     failed ? DICT_INDEX_FAILED : DICT_INDEX_READY));
    FTK_TRY(failed ? task_put(state->txn, &job->next)
                   : task_remove(state->txn, job->task.kind, job->task.number));
    if (job->task.kind == TASK_KIND_COLUMNS)
        rc = records_columns_finish(state);
    else if (job->task.kind == TASK_KIND_SWEEP)
        rc = records_columns_prune(state);
out:
    return rc;
}

/* ---- a step ---------------------------------------------------------------------------------- */

static ftk_status
scan_step(kiln_db *db, struct stride *stride)
{
    struct job *job = stride->job;
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_READ_STALE, &txn));
    FTK_TRY(records_enter(txn, &stride->state));
    rc = scan(stride);
out:
    kiln_txn_abort(txn);
    if (rc == FTK_OK && job->phase == JOB_APPLY && job->task.kind == TASK_KIND_BUILD)
        rc = index_sort(&job->sorter, &job->keys, &job->order, &job->count);
    return rc;
}

/* owner: txn is moved. */
static ftk_status
write_step(kiln_txn *txn, struct stride *stride, bool *more_out)
{
    bool commit = true;
    ftk_status rc;

    stride->job->missed |= extension_step_missed_commits(stride->step);
    FTK_TRY(records_enter_write(txn, &stride->state));
    if (stride->job->phase == JOB_CHOOSE)
        FTK_TRY(choose(stride, more_out));
    else
        FTK_TRY(stride->job->phase == JOB_APPLY ? apply(stride, &commit) : end(stride));
    if (commit) {
        rc = kiln_txn_commit(txn);
        txn = NULL;
    }
out:
    kiln_txn_abort(txn);
    return rc;
}

ftk_status
job_step(kiln_db *db, struct extension_step *step, uint32_t work, void **slot, bool *more_out)
{
    struct stride stride = {.job = *slot, .step = step, .work = work};
    enum job_phase phase = stride.job == NULL ? JOB_CHOOSE : stride.job->phase;
    kiln_txn *txn = NULL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(work > 0);
    *more_out = true;
    if (phase != JOB_SCAN)
        rc = extension_step_write(step, phase == JOB_END, &txn);
    stride.job = *slot; /* a change of leader ends the job */
    if (rc == FTK_OK && stride.job == NULL && (rc = FTK_NEW(&stride.job)) == FTK_OK) {
        record_init(&stride.job->record);
        stride.job->run_records = RUN_RECORDS_MIN;
        *slot = stride.job;
    }
    if (rc != FTK_OK) {
        kiln_txn_abort(txn);
        return rc;
    }
    rc = phase == JOB_SCAN ? scan_step(db, &stride) : write_step(txn, &stride, more_out);
    if (rc != FTK_OK) {
        stride.job->run_records = RUN_RECORDS_MIN; /* it may be the run that memory is short for */
        stride.job->failed = true;
        stride.job->stays = false;
    }
    if (rc != FTK_OK || stride.job->phase == JOB_CHOOSE)
        job_clear(stride.job);
    return rc;
}
