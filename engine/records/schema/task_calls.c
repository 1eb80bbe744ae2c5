/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/task_calls.c -- kiln_schema.h: tasks and builds, as programs steer them. */
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"

/* ---- tasks ----------------------------------------------------------------------------------- */

kiln_status
kiln_tasks_count(kiln_txn *txn, uint64_t *count_out)
{
    struct records_txn *state;
    struct task task = {0};
    uint64_t count = 0;
    bool due;
    ftk_status rc;

    if (count_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "count_out is NULL"));
    *count_out = 0;
    FTK_TRY(records_enter(txn, &state));
    while ((rc = task_next(txn, &task)) == FTK_OK) {
        FTK_TRY(task_is_due(state, &task, &due));
        count += due;
    }
    if (rc == FTK_NOTFOUND) {
        *count_out = count;
        rc = FTK_OK;
    }
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_tasks_step(kiln_db *db, uint32_t work, bool *more_out)
{
    *more_out = true;
    return extension_tasks_step(db, work, more_out);
}

static ftk_status
tasks_look(kiln_db *db, void *context, bool *done_out)
{
    kiln_txn *txn = NULL;
    uint64_t count;
    ftk_status rc;

    (void)context;
    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    FTK_TRY(kiln_tasks_count(txn, &count));
    *done_out = count == 0;
out:
    kiln_txn_abort(txn);
    return rc;
}

kiln_status
kiln_tasks_wait(kiln_db *db, uint32_t timeout_ms)
{
    return extension_tasks_await(db, timeout_ms, tasks_look, NULL);
}

/* ---- builds ---------------------------------------------------------------------------------- */

struct waiter {
    kiln_index index;
    int (*progress)(void *context, uint64_t done, uint64_t total);
    void *context;
    uint64_t total; /* as it was told last */
};

static ftk_status
index_look(kiln_db *db, void *context, bool *done_out)
{
    struct waiter *waiter = context;
    kiln_index_info info = {.size = sizeof(info)};
    kiln_txn *txn = NULL;
    ftk_status rc = kiln_txn_begin(db, KILN_READ, &txn);

    if (rc == FTK_OK)
        rc = kiln_index_describe(txn, waiter->index, &info);
    kiln_txn_abort(txn);
    if (rc != FTK_OK)
        return rc;
    if (info.state == KILN_INDEX_FAILED)
        return FTK_FAIL(info.failure, "%s", info.reason);
    if (info.state == KILN_INDEX_SUSPENDED)
        return FTK_FAIL(FTK_STATE, "the build of index '%s' is suspended", info.name);
    *done_out = info.state == KILN_INDEX_READY;
    if (!*done_out)
        waiter->total = info.records_total;
    if (waiter->progress != NULL &&
        waiter->progress(waiter->context, *done_out ? waiter->total : info.records_done,
                         waiter->total) != 0 &&
        !*done_out)
        return FTK_FAIL(FTK_CANCELED, "stopped by the callback");
    return FTK_OK;
}

kiln_status
kiln_index_wait(kiln_db *db, kiln_index index, uint32_t timeout_ms,
                int (*progress)(void *context, uint64_t done, uint64_t total), void *context)
{
    struct waiter waiter = {index, progress, context, 0};

    return extension_tasks_await(db, timeout_ms, index_look, &waiter);
}

kiln_status
kiln_index_suspend(kiln_txn *txn, kiln_index index)
{
    const struct dict_index *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_index_any(state, index, &found));
    if (found->state == DICT_INDEX_BUILDING)
        rc = dict_index_state_set(state, index, DICT_INDEX_SUSPENDED);
    else if (found->state != DICT_INDEX_SUSPENDED)
        rc = FTK_FAIL(FTK_STATE, "index '%s' %s", found->name,
                      found->state == DICT_INDEX_READY ? "is ready" : "has failed");
out:
    return extension_answer(txn, rc);
}

struct restart {
    struct records_txn *state;
    kiln_index number;
};

/* Entries that the failed build has left were not kept right since: it gets a new collection. */
static ftk_status
restart(kiln_txn *txn, void *context)
{
    const struct restart *wanted = context;
    struct records_txn *state = wanted->state;
    const struct dict_index *index;
    struct dict_index model;
    struct task task;
    ftk_status rc;

    FTK_TRY(records_dict_change(state));
    FTK_TRY(records_index_any(state, wanted->number, &index));
    dict_index_model(index, &model);
    FTK_TRY(task_plan(state, TASK_KIND_BUILD, model.number, model.container, &task));
    FTK_TRY(extension_coll_drop(txn, model.coll));
    FTK_TRY(dict_coll_open(txn, 'i', model.number, KILN_COLL_CREATE, &model.coll));
    model.state = task.total == 0 ? DICT_INDEX_READY : DICT_INDEX_BUILDING;
    FTK_TRY(task.total == 0 ? task_remove(txn, task.kind, task.number) : task_add(state, &task));
    rc = dict_index_replace(state, &model);
out:
    return rc;
}

kiln_status
kiln_index_resume(kiln_txn *txn, kiln_index index)
{
    struct restart wanted = {.number = index};
    const struct dict_index *found;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &wanted.state));
    FTK_TRY(records_index_any(wanted.state, index, &found));
    if (found->state == DICT_INDEX_FAILED) {
        rc = records_define(wanted.state, restart, &wanted);
    } else if (found->state == DICT_INDEX_SUSPENDED) {
        FTK_TRY(extension_tasks_wake(txn));
        rc = dict_index_state_set(wanted.state, index, DICT_INDEX_BUILDING);
    }
out:
    return extension_answer(txn, rc);
}
