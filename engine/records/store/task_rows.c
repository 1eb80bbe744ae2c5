/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/task_rows.c -- the rows of tasks.  Their collection goes with the last one.
 */
#include <string.h>

#include "engine/records/codec/record_utf8.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/task.h"
#include "ftk/bytes.h"

static ftk_status
tasks_open(kiln_txn *txn, uint32_t flags, kiln_coll *coll_out)
{
    return coll_open_internal(txn, TASK_COLLECTION, TASK_COLLECTION_BYTES, flags, coll_out);
}

static kiln_slice
key_put(uint8_t key[5], int kind, uint32_t number)
{
    key[0] = (uint8_t)kind;
    ftk_put_be32(key + 1, number);
    return (kiln_slice){key, 5};
}

/* The header says enough, so an open need not read the dictionary. */
static bool
columns_may_be_due(kiln_txn *read_txn)
{
    struct records_txn *state;
    uint32_t format;
    kiln_coll coll;

    return coll_open_internal(read_txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, 0, &coll) ==
               FTK_OK &&
           dict_format_read(read_txn, coll, &format) == FTK_OK && format < DICT_FORMAT_COLUMNS &&
           records_enter(read_txn, &state) == FTK_OK && records_columns_due(state);
}

bool
tasks_may_be_there(kiln_txn *read_txn)
{
    kiln_coll coll;

    return tasks_open(read_txn, 0, &coll) != FTK_NOTFOUND || indexes_may_need_work(read_txn) ||
           columns_may_be_due(read_txn);
}

/* ---- read ------------------------------------------------------------------------------------ */

static bool
is_good(const struct task *task, size_t reason_bytes)
{
    const bool is_single = task->kind == TASK_KIND_SWEEP || task->kind == TASK_KIND_COLUMNS;

    if (task->kind != TASK_KIND_BUILD && !is_single && task_freed_letter(task->kind) == 0)
        return false;
    if (task->failure != FTK_OK &&
        (task->kind != TASK_KIND_BUILD ||
         (task->failure != FTK_EXISTS && task->failure != FTK_CONSTRAINT &&
          task->failure != FTK_TOOBIG && task->failure != FTK_CORRUPT)))
        return false;
    return (task->number == 0) == is_single &&
           task->container <= task->container_last && task->container_last < UINT32_MAX &&
           task->id <= task->id_last && task->done <= task->shown &&
           strlen(task->reason) == reason_bytes && (task->failure != FTK_OK || reason_bytes == 0);
}

ftk_status
task_decode(kiln_slice key, kiln_slice value, struct task *task)
{
    const struct task_row *row = value.data;

    memset(task, 0, sizeof(*task));
    if (key.size != 5 || value.size < sizeof(*row) ||
        value.size != sizeof(*row) + row->reason_bytes || row->form != TASK_ROW_FORM ||
        row->reserved_3 != 0 || ftk_get_le32(row->reserved_12) != 0)
        return FTK_FAIL(FTK_CORRUPT, "tasks: malformed row");
    task->kind = *(const uint8_t *)key.data;
    task->number = ftk_get_be32((const uint8_t *)key.data + 1);
    task->failure = (ftk_status)row->failure;
    task->container = ftk_get_le32(row->container);
    task->container_last = ftk_get_le32(row->container_last);
    task->id = ftk_get_le64(row->id);
    task->id_last = ftk_get_le64(row->id_last);
    task->round = ftk_get_le64(row->round);
    task->done = ftk_get_le64(row->done);
    task->shown = ftk_get_le64(row->shown);
    task->total = ftk_get_le64(row->total);
    memcpy(task->reason, row + 1, row->reason_bytes);
    if (!is_good(task, row->reason_bytes))
        return FTK_FAIL(FTK_CORRUPT, "tasks: malformed row of kind %u, number %u", task->kind,
                        task->number);
    return FTK_OK;
}

ftk_status
task_get(kiln_txn *txn, int kind, uint32_t number, struct task *task_out)
{
    uint8_t bytes[5];
    kiln_slice key = key_put(bytes, kind, number);
    struct extension_peek peek;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(tasks_open(txn, 0, &coll));
    rc = extension_peek(txn, coll, key, &peek);
    if (rc == FTK_TOOBIG)
        rc = FTK_FAIL(FTK_CORRUPT, "tasks: a row is a large value");
    if (rc != FTK_OK)
        goto out;
    rc = task_decode(key, peek.value, task_out);
    extension_peek_end(txn, &peek);
out:
    return rc;
}

ftk_status
task_next(kiln_txn *txn, struct task *task)
{
    uint8_t behind[6] = {0};
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll coll;
    ftk_status rc;

    (void)key_put(behind, task->kind, task->number);
    FTK_TRY(tasks_open(txn, 0, &coll));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    FTK_TRY(kiln_cursor_seek(cursor, behind, sizeof(behind)));
    FTK_TRY(kiln_cursor_item(cursor, &key, &value));
    if (ftk_bytes_compare(key.data, key.size, behind, sizeof(behind)) < 0)
        rc = FTK_FAIL(FTK_CORRUPT, "tasks: not in ascending order");
    else
        rc = task_decode(key, value, task);
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* A build that has not failed holds no entry of a deleted record (rule 13). */
ftk_status
tasks_removals_count(kiln_txn *read_txn, uint64_t *count_out)
{
    struct records_txn *state;
    struct task task = {0};
    bool due;
    ftk_status rc;

    *count_out = 0;
    while ((rc = task_next(read_txn, &task)) == FTK_OK) {
        FTK_TRY(records_enter(read_txn, &state));
        FTK_TRY(task_is_due(state, &task, &due));
        *count_out += due && task.kind != TASK_KIND_COLUMNS &&
                      (task.kind != TASK_KIND_BUILD || task.failure != FTK_OK);
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

ftk_status
task_of_index(struct records_txn *state, const struct dict_index *index, struct task *task)
{
    ftk_status rc = task_get(state->txn, TASK_KIND_BUILD, index->number, task);

    FTK_ASSERT(index->state != DICT_INDEX_READY);
    if (rc == FTK_NOTFOUND ||
        (rc == FTK_OK && (task->failure != FTK_OK) != (index->state == DICT_INDEX_FAILED)))
        rc = FTK_FAIL(FTK_CORRUPT, "index '%s' is not ready, and has no such task", index->name);
    return rc;
}

ftk_status
task_is_due(struct records_txn *state, const struct task *task, bool *due_out)
{
    const struct dict_index *index = dict_index_of(state->dict, task->number);
    uint64_t count = 0;
    ftk_status rc = FTK_OK;

    *due_out = task->kind != TASK_KIND_BUILD;
    if ((task->kind == TASK_KIND_CONTAINER || task->kind == TASK_KIND_PARTS) &&
        dict_container_of(state->dict, task->number) != NULL)
        return FTK_FAIL(FTK_CORRUPT, "tasks: container %u is not dropped", task->number);
    if (task->kind == TASK_KIND_INDEX && index != NULL)
        return FTK_FAIL(FTK_CORRUPT, "tasks: index %u is not dropped", task->number);
    if (task->kind != TASK_KIND_BUILD)
        return FTK_OK;
    if (index == NULL || index->state == DICT_INDEX_READY ||
        (task->failure != FTK_OK) != (index->state == DICT_INDEX_FAILED))
        return FTK_FAIL(FTK_CORRUPT, "tasks: index %u is not being built", task->number);
    if (index->state == DICT_INDEX_FAILED)
        rc = kiln_coll_count(state->txn, index->coll, &count);
    *due_out =
        (index->state == DICT_INDEX_BUILDING && index->keys == DICT_KEYS_CURRENT) || count > 0;
    return rc;
}

/* ---- write ----------------------------------------------------------------------------------- */

/* Words, and names in them, may have been cut inside of a character, which is left out. */
static size_t
characters_copy(uint8_t *to, const char *from, size_t bytes)
{
    size_t copied = 0;

    for (size_t at = 0, good; at < bytes; at += good + 1) {
        good = record_utf8_check(from + at, bytes - at);
        memcpy(to + copied, from + at, good);
        copied += good;
    }
    return copied;
}

ftk_status
task_put(kiln_txn *txn, const struct task *task)
{
    uint8_t key[5], bytes[sizeof(struct task_row) + TASK_REASON_MAX] = {0};
    struct task_row *row = (void *)bytes;
    size_t reason_bytes = strlen(task->reason);
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(is_good(task, reason_bytes) && reason_bytes <= TASK_REASON_MAX);
    row->form = TASK_ROW_FORM;
    row->failure = (uint8_t)task->failure;
    row->reason_bytes = (uint8_t)characters_copy(bytes + sizeof(*row), task->reason, reason_bytes);
    ftk_put_le32(row->container, task->container);
    ftk_put_le32(row->container_last, task->container_last);
    ftk_put_le64(row->id, task->id);
    ftk_put_le64(row->id_last, task->id_last);
    ftk_put_le64(row->round, task->round);
    ftk_put_le64(row->done, task->done);
    ftk_put_le64(row->shown, task->shown);
    ftk_put_le64(row->total, task->total);
    FTK_TRY(tasks_open(txn, KILN_COLL_CREATE, &coll));
    rc = extension_put(txn, coll, key_put(key, task->kind, task->number),
                       (kiln_slice){bytes, sizeof(*row) + row->reason_bytes}, KILN_PUT_REPLACE);
out:
    return rc;
}

ftk_status
task_remove(kiln_txn *txn, int kind, uint32_t number)
{
    uint8_t key[5];
    uint64_t count;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(tasks_open(txn, 0, &coll));
    FTK_TRY(extension_delete(txn, coll, key_put(key, kind, number)));
    FTK_TRY(kiln_coll_count(txn, coll, &count));
    if (count == 0)
        rc = extension_coll_drop(txn, coll);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc; /* a drop mends the loss of a row */
}

ftk_status
task_plan(struct records_txn *state, int kind, uint32_t number, kiln_container container,
          struct task *task)
{
    const struct dict *dict = state->dict;
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *one =
        container == 0 ? dict_walk_next(&walk) : dict_container_of(dict, container);
    uint64_t count;
    ftk_status rc = FTK_OK;

    *task = (struct task){.kind = (uint8_t)kind, .number = number, .round = dict->version};
    for (; one != NULL; one = container == 0 ? dict_walk_next(&walk) : NULL) {
        FTK_TRY(kiln_container_count(state->txn, one->number, &count));
        if (count == 0)
            continue;
        task->total += count;
        if (task->container == 0 || one->number < task->container)
            task->container = one->number;
        if (one->number > task->container_last)
            task->container_last = one->number;
    }
out:
    extension_enter(state->txn); /* the call of the program goes on */
    return rc;
}

ftk_status
task_add(struct records_txn *state, const struct task *task)
{
    ftk_status rc = extension_tasks_wake(state->txn);

    return rc != FTK_OK ? rc : task_put(state->txn, task);
}
