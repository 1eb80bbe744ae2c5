/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_renew.c -- indexes whose transform has changed or is unavailable
 * (invariant 19), and the restart of a build.
 */
#include <stdio.h>
#include <string.h>

#include "engine/records/store/task.h"
#include "internal/kiln_provisional.h"

ftk_status
dict_index_replace(struct records_txn *state, const struct dict_index *model)
{
    uint8_t key[5], row[DICT_ROW_BYTES_MAX];
    kiln_slice value = {row, dict_index_row_put(row, model)};
    ftk_status rc;

    FTK_ASSERT(state->dict_own);
    dict_key_put(key, DICT_KIND_INDEX, model->number);
    rc = extension_put(state->txn, state->dict_coll, (kiln_slice){key, sizeof(key)}, value,
                       KILN_PUT_REPLACE);
    if (rc == FTK_OK)
        rc = dict_replace_index(state->dict, model);
    if (rc == FTK_OK)
        rc = dict_plan(state->dict, model->container);
    return records_dict_changed(state, rc);
}

ftk_status
index_stale_fail(const struct dict_index *index)
{
    for (const struct dict_part *part = index->parts; part < index->parts + index->part_count;
         part++) {
        const struct text_transform *transform = part->transform;

        if (transform != NULL && transform->problem != NULL)
            return FTK_FAIL(FTK_UNSUPPORTED, "index '%.40s' is unusable without '%s': %s",
                            index->name, transform->name, transform->problem);
        if (transform != NULL && part->digest != transform->digest &&
            index->keys == DICT_KEYS_OUTDATED)
            return FTK_FAIL(FTK_STATE,
                            "index '%.40s' awaits a rebuild: its '%s' keys (%s) differ from those "
                            "of this process (%s)",
                            index->name, transform->name, part->version, transform->version);
    }
    return FTK_FAIL(FTK_STATE,
                    "unique index '%.80s' is being rebuilt because its collation has changed; its "
                    "records cannot be added or updated until it is ready (see kiln index wait)",
                    index->name);
}

struct restart {
    struct records_txn *state;
    kiln_index number;
};

ftk_status
index_entries_discard(struct records_txn *state, struct dict_index *model, bool builds)
{
    struct task task;
    ftk_status rc;

    for (uint32_t p = 0; p < model->part_count; p++)
        dict_part_transform_set(&model->parts[p], model->parts[p].transform);
    FTK_TRY(task_plan(state, TASK_KIND_BUILD, model->number, model->container, &task));
    FTK_TRY(extension_coll_drop(state->txn, model->coll));
    FTK_TRY(dict_coll_open(state->txn, 'i', model->number, KILN_COLL_CREATE, &model->coll));
    builds &= task.total > 0;
    model->rebuilding = builds && (model->rebuilding || model->state == DICT_INDEX_READY);
    if (!builds)
        model->state = DICT_INDEX_READY;
    else if (model->state != DICT_INDEX_SUSPENDED)
        model->state = DICT_INDEX_BUILDING;
    rc = builds ? task_add(state, &task) : task_remove(state->txn, task.kind, task.number);
out:
    return rc;
}

static ftk_status
restart(kiln_txn *txn, void *context)
{
    const struct restart *wanted = context;
    struct records_txn *state = wanted->state;
    const struct dict_index *index;
    struct dict_index model;
    ftk_status rc;

    FTK_ASSERT(state->txn == txn);
    FTK_TRY(records_dict_change(state));
    FTK_TRY(records_index_any(state, wanted->number, &index));
    dict_index_model(index, &model);
    FTK_TRY(index_entries_discard(state, &model, true));
    rc = dict_index_replace(state, &model);
out:
    return rc;
}

ftk_status
index_restart(struct records_txn *state, const struct dict_index *index)
{
    if (index->keys == DICT_KEYS_UNAVAILABLE)
        return index_stale_fail(index);
    return records_define(state, restart, &(struct restart){state, index->number});
}

ftk_status
indexes_renew(struct records_txn *state)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; rc == FTK_OK && state->dict->outdated_count > 0; i++) {
        if (!dict_index_is_outdated(state->dict->indexes[i]))
            continue;
        rc = index_restart(state, state->dict->indexes[i]);
        i = UINT32_MAX; /* a definition may give the indexes other positions */
    }
    return rc;
}

/* An index may be outdated, or provisional.  The latter has no task once it is ready, and a backup
 * may have it.  The dictionary is loaded only if an index row has a transform. */
bool
indexes_may_need_work(kiln_txn *read_txn)
{
    static const uint8_t first[1] = {DICT_KIND_INDEX};
    static const char prefix[] = KILN_PROVISIONAL_PREFIX;
    struct records_txn *state;
    kiln_cursor *cursor = NULL;
    kiln_slice key, row;
    kiln_coll coll;
    bool has_transform = false, has_provisional = false;
    ftk_status rc;

    FTK_TRY(coll_open_internal(read_txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, 0, &coll));
    FTK_TRY(kiln_cursor_open(read_txn, coll, 0, &cursor));
    rc = kiln_cursor_seek(cursor, first, sizeof(first));
    for (; rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &row));
        if (key.size == 0 || *(const uint8_t *)key.data != DICT_KIND_INDEX)
            break;
        has_transform |= row.size > 0 && *(const uint8_t *)row.data == DICT_INDEX_FORM_TEXT;
        has_provisional |= memmem(row.data, row.size, prefix, strlen(prefix)) != NULL;
    }
out:
    kiln_cursor_close(cursor);
    if (has_provisional)
        return true;
    return has_transform && records_enter(read_txn, &state) == FTK_OK &&
           state->dict->outdated_count > 0;
}
