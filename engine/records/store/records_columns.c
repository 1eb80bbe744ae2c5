/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_columns.c -- see records_columns.h. */
#include "engine/records/store/records_columns.h"

#include "engine/records/store/task.h"

struct change {
    struct records_txn *state;
    kiln_container container;
    struct column_list *list;
    bool restarts, finishes;
};

ftk_status
records_columns_put(struct records_txn *state, kiln_container container, struct column_list *list)
{
    struct ftk_buffer row = {0};
    uint8_t key[5];
    ftk_status rc;

    FTK_ASSERT(state->dict_own);
    dict_key_put(key, DICT_KIND_COLUMNS, container);
    column_list_write(list, &row);
    FTK_TRY(ftk_buffer_status(&row));
    FTK_TRY(dict_format_require(state->txn, state->dict_coll, DICT_FORMAT_COLUMNS));
    FTK_TRY(extension_put(state->txn, state->dict_coll, (kiln_slice){key, sizeof(key)},
                          (kiln_slice){row.bytes, row.size}, KILN_PUT_REPLACE));
    rc = dict_set_columns(state->dict, container, list);
    state->container_last = NULL;
out:
    ftk_buffer_release(&row);
    return rc;
}

static ftk_status
list_replace(kiln_txn *txn, void *context)
{
    const struct change *change = context;
    ftk_status rc = records_dict_change(change->state);

    (void)txn;
    if (rc != FTK_OK)
        return rc;
    return records_dict_changed(
        change->state, records_columns_put(change->state, change->container, change->list));
}

ftk_status
records_columns_store(struct records_txn *state, kiln_container container, struct column_list *list)
{
    return records_define(state, list_replace, &(struct change){state, container, .list = list});
}

ftk_status
records_columns_learn(struct records_txn *state, const struct dict_container *container,
                      uint64_t id, const struct kiln_record *record)
{
    struct column_list *list;
    ftk_status rc;

    FTK_TRY(column_list_copy(state->dict, container->number, container->columns, &list));
    FTK_TRY(column_list_learn(state->dict, list, id, record));
    FTK_TRY(records_columns_store(state, container->number, list));
    rc = RECORDS_AGAIN;
out:
    column_list_release(list);
    return rc;
}

/* ---- containers of earlier releases ---------------------------------------------------------- */

bool
records_columns_allowed(struct records_txn *state, bool unasked)
{
    if (state->dict->listed_count > 0)
        return true;
    return unasked ? extension_members_read(state->txn, DICT_FORMAT_COLUMNS)
                   : extension_older_member(state->txn, DICT_FORMAT_COLUMNS) == 0;
}

static ftk_status
list_mark(const struct change *change, const struct dict_container *container, bool *waits_inout)
{
    struct records_txn *state = change->state;
    struct column_list *list = NULL;
    uint64_t count;
    ftk_status rc = FTK_OK;

    if (container->columns != NULL && container->columns->complete && !change->restarts)
        return rc;
    FTK_TRY(extension_count_estimate(state->txn, container->coll, &count, &(bool){false}));
    FTK_TRY(column_list_copy(state->dict, container->number, container->columns, &list));
    list->complete = count == 0 || (change->finishes && container->columns != NULL);
    *waits_inout |= !list->complete;
    rc = records_columns_put(state, container->number, list);
out:
    column_list_release(list);
    return rc;
}

static ftk_status
lists_mark(kiln_txn *txn, void *context)
{
    const struct change *change = context;
    struct records_txn *state = change->state;
    struct dict_walk walk = dict_walk_begin(&state->dict->containers); /* records_define holds it */
    const struct dict_container *container;
    struct task task;
    bool waits = false;
    ftk_status rc;

    FTK_TRY(records_dict_change(state));
    while (rc == FTK_OK && (container = dict_walk_next(&walk)) != NULL)
        rc = list_mark(change, container, &waits);
    FTK_TRY(records_dict_changed(state, rc));
    FTK_ASSERT(state->txn == txn && state->dict->listed_count == state->dict->containers.count);
    if (!waits)
        goto out;
    FTK_TRY(task_plan(state, TASK_KIND_COLUMNS, 0, 0, &task));
    rc = task_add(state, &task);
out:
    return rc;
}

ftk_status
records_columns_start(struct records_txn *state, bool restarts)
{
    if (state->dict->listed_count == (restarts ? 0 : state->dict->containers.count))
        return FTK_OK;
    return records_define(state, lists_mark, &(struct change){state, .restarts = restarts});
}

ftk_status
records_columns_finish(struct records_txn *state)
{
    return records_define(state, lists_mark, &(struct change){state, .finishes = true});
}
