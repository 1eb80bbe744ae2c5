/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/dict_alter.c -- what is defined is changed: names, the state of an index,
 * the drop of a field.  Each is a definition (records_define) that writes a row anew.
 */
#include <string.h>

#include "engine/records/schema/dict_sql.h"
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"

struct alteration {
    struct records_txn *state;
    int kind; /* DICT_KIND_* */
    uint32_t number;
    const char *name;    /* NULL: it stays */
    uint8_t index_state; /* of an index whose name stays */
};

/* ---- indexes --------------------------------------------------------------------------------- */

static ftk_status
index_alter(kiln_txn *txn, void *context)
{
    const struct alteration *wanted = context;
    const struct dict_index *index;
    struct dict_index model;
    ftk_status rc;

    FTK_ASSERT(wanted->state->txn == txn);
    FTK_TRY(records_dict_change(wanted->state));
    FTK_TRY(records_index_any(wanted->state, wanted->number, &index));
    dict_index_model(index, &model);
    if (wanted->name != NULL)
        model.name = wanted->name;
    else
        model.state = wanted->index_state;
    model.rebuilding &= model.state == DICT_INDEX_BUILDING || model.state == DICT_INDEX_SUSPENDED;
    rc = dict_index_replace(wanted->state, &model);
out:
    return rc;
}

ftk_status
dict_index_state_set(struct records_txn *state, kiln_index number, uint8_t index_state)
{
    struct alteration wanted = {state, DICT_KIND_INDEX, number, NULL, index_state};

    return records_define(state, index_alter, &wanted);
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Before a field is renamed or dropped: the change feed reports that to its readers. */
static ftk_status
field_announce(const struct records_txn *state, kiln_field field)
{
    const kiln_container number = dict_field_container(state->dict, field);
    const struct dict_container *container = dict_container_of(state->dict, number);

    return feed_hooks.fields_changed(state->txn, container != NULL ? container->coll : 0, number);
}

static ftk_status
name_alter(kiln_txn *txn, void *context)
{
    const struct alteration *wanted = context;
    struct records_txn *state = wanted->state;
    uint32_t number = wanted->number;
    ftk_status rc;

    FTK_ASSERT(state->txn == txn);
    FTK_TRY(records_dict_change(state));
    if (wanted->kind == DICT_KIND_FIELD) {
        FTK_TRY(field_announce(state, number));
        FTK_TRY(dict_rename_field(state->dict, number, wanted->name));
        rc = dict_field_row_write(state, number, false);
    } else {
        FTK_TRY(feed_hooks.container_renamed(txn, dict_container_of(state->dict, number)->coll,
                                             number));
        FTK_TRY(dict_rename_container(state->dict, number, wanted->name));
        rc = dict_container_row_write(state, number, wanted->name);
    }
    rc = records_dict_changed(state, rc);
out:
    return rc;
}

static ftk_status
rename_check(const struct alteration *wanted)
{
    struct records_txn *state = wanted->state;
    ftk_status rc;

    if (wanted->kind == DICT_KIND_CONTAINER)
        return dict_sql_container_check(state, wanted->number, wanted->name);
    if (wanted->kind == DICT_KIND_INDEX)
        return dict_sql_index_check(state, wanted->number, wanted->name);
    FTK_TRY(dict_sql_field_check(state, wanted->number, wanted->name));
    rc = dict_field_rename_check(state, wanted->number, wanted->name);
out:
    return rc;
}

static ftk_status
rename_one(kiln_txn *txn, int kind, uint32_t number, const char *name)
{
    const char *what = kind == DICT_KIND_FIELD       ? "field"
                       : kind == DICT_KIND_CONTAINER ? "container"
                                                     : "index";
    char own[KILN_NAME_MAX + 1];
    struct alteration wanted = {.kind = kind, .number = number, .name = own};
    const struct dict *dict;
    uint32_t other;
    ftk_status rc;

    FTK_TRY(dict_name_take(what, name, own));
    FTK_TRY(records_enter_write(txn, &wanted.state));
    dict = wanted.state->dict;
    if (kind == DICT_KIND_FIELD)
        other = dict_local_find(dict, dict_field_container(dict, number), own, strlen(own));
    else
        other = dict_find(dict, kind, own, strlen(own));
    if (dict_map_get(kind == DICT_KIND_FIELD       ? &dict->fields
                     : kind == DICT_KIND_CONTAINER ? &dict->containers
                                                   : &dict->index_map,
                     number) == NULL)
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no %s %u", what, number);
    else if (other != 0 && other != number)
        rc = FTK_FAIL(FTK_EXISTS, "another %s is already named '%s'", what, own);
    else if (other == 0)
        rc = rename_check(&wanted);
    if (rc == FTK_OK && other == 0)
        rc = records_define(wanted.state, kind == DICT_KIND_INDEX ? index_alter : name_alter,
                            &wanted);
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_field_rename(kiln_txn *txn, kiln_field field, const char *name)
{
    return rename_one(txn, DICT_KIND_FIELD, field, name);
}

kiln_status
kiln_container_rename(kiln_txn *txn, kiln_container container, const char *name)
{
    return rename_one(txn, DICT_KIND_CONTAINER, container, name);
}

kiln_status
kiln_index_rename(kiln_txn *txn, kiln_index index, const char *name)
{
    return rename_one(txn, DICT_KIND_INDEX, index, name);
}

/* ---- the drop of a field --------------------------------------------------------------------- */

/* A sweep that is under way begins anew: the records behind it have this field still. */
static ftk_status
field_drop(kiln_txn *txn, void *context)
{
    const struct alteration *wanted = context;
    struct records_txn *state = wanted->state;
    struct task task;
    ftk_status rc;

    FTK_ASSERT(state->txn == txn);
    FTK_TRY(records_dict_change(state));
    FTK_TRY(field_announce(state, wanted->number));
    FTK_TRY(task_plan(state, TASK_KIND_SWEEP, 0, 0, &task));
    if (task.total > 0)
        FTK_TRY(task_add(state, &task));
    FTK_TRY(dict_field_row_write(state, wanted->number, true));
    rc = records_dict_changed(state, dict_drop_field(state->dict, wanted->number));
out:
    return rc;
}

kiln_status
kiln_field_drop(kiln_txn *txn, kiln_field field)
{
    struct alteration wanted = {.kind = DICT_KIND_FIELD, .number = field};
    const struct dict_name *name;
    const struct dict *dict;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &wanted.state));
    dict = wanted.state->dict;
    name = dict_map_get(&dict->fields, field);
    if (name == NULL)
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no field %u", field);
    for (uint32_t i = 0; i < dict->index_count && rc == FTK_OK; i++)
        if (dict_index_uses(dict->indexes[i], field))
            rc = FTK_FAIL(FTK_STATE, "index '%s' uses field '%s': drop the index first",
                          dict->indexes[i]->name, name->name);
    if (rc == FTK_OK)
        rc = dict_sql_field_check(wanted.state, field, NULL);
    if (rc == FTK_OK)
        rc = records_define(wanted.state, field_drop, &wanted);
out:
    return extension_change_answer(txn, rc);
}
