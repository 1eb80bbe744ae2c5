/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_define.c -- indexes: define, restrict, find, drop. */
#include <stdlib.h>
#include <string.h>

#include "engine/records/dict/index_condition.h"
#include "engine/records/store/expiry_rows.h"
#include "engine/records/schema/dict_sql.h"
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"
#include "internal/kiln_provisional.h"

/* ---- define ---------------------------------------------------------------------------------- */

static ftk_status
transform_check(const struct dict *dict, uint32_t flags, struct dict_part *part)
{
    const struct text_transform *transform;
    ftk_status rc;

    FTK_TRY(text_transform_of(flags & KILN_TRANSFORM_MASK, &transform));
    if (transform != NULL && part->type != KILN_TEXT && part->type != KILN_ANY)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "'%s' needs a text, but field '%.80s' is of type %s",
                         transform->name, dict_field_name(dict, part->field),
                         dict_type_name(part->type)));
    dict_part_transform_set(part, transform);
out:
    return rc;
}

/* Two such parts would multiply their keys. */
static ftk_status
many_keys_check(const struct dict_index *index)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < index->part_count; i++)
        count += text_has_many_keys(index->parts[i].transform);
    if (count > 0 && (index->flags & KILN_UNIQUE) != 0)
        return FTK_FAIL(FTK_INVALID,
                        "index '%.80s': an index of words or trigrams cannot be unique",
                        index->name);
    if (count > 1)
        return FTK_FAIL(FTK_INVALID,
                        "index '%.80s': only one part can have words or trigrams; define an index "
                        "for each field",
                        index->name);
    return FTK_OK;
}

static ftk_status
part_check(const struct dict *dict, uint32_t container, const kiln_index_part *part,
           uint32_t number, struct dict_part *part_out)
{
    const struct record_types *types = &dict->types;
    uint32_t field;

    if ((part->flags & ~(uint32_t)(KILN_DESCENDING | KILN_REQUIRED | KILN_TRANSFORM_MASK)) != 0)
        return FTK_FAIL(FTK_INVALID, "part %u: unknown flags 0x%x", number, part->flags);
    if (part->path_count > KILN_RECORD_DEPTH_MAX || (part->path == NULL && part->path_count > 0))
        return FTK_FAIL(FTK_INVALID, "part %u: the path of %u groups is too long or NULL", number,
                        part->path_count);
    for (uint32_t i = 0; i <= part->path_count; i++) {
        field = i < part->path_count ? part->path[i] : part->field;
        if (field >= types->count || types->types[field] == 0)
            return FTK_FAIL(FTK_NOTFOUND, "part %u: there is no field %u", number, field);
        if (types->types[field] != KILN_ANY &&
            (types->types[field] == KILN_GROUP) != (i < part->path_count))
            return FTK_FAIL(FTK_INVALID, "part %u: field %u is %s group", number, field,
                            i < part->path_count ? "no" : "a");
        ftk_status rc = dict_field_scope_check(dict, container, field);
        if (rc != FTK_OK)
            return rc;
    }
    part_out->field = part->field;
    part_out->type = types->types[part->field];
    part_out->flags = (uint8_t)part->flags;
    part_out->path_count = (uint8_t)part->path_count;
    part_out->path = part->path;
    return transform_check(dict, part->flags, part_out);
}

/* What the options say, as a dictionary index that borrows from them. */
static ftk_status
options_read(const struct dict *dict, const kiln_index_options *options, struct dict_index *index)
{
    ftk_status rc;

    memset(index, 0, sizeof(*index));
    if ((options->flags & ~(uint32_t)(KILN_UNIQUE | KILN_BACKGROUND | KILN_INDEX_TOTAL)) != 0) {
        rc = FTK_FAIL(FTK_INVALID, "index '%s': unknown flags 0x%x", options->name, options->flags);
        goto out;
    }
    if (options->part_count == 0 || options->part_count > KILN_INDEX_PARTS_MAX ||
        options->parts == NULL) {
        rc = FTK_FAIL(FTK_INVALID, "index '%s': %u parts, or NULL; 1 to %d are allowed",
                      options->name, options->part_count, KILN_INDEX_PARTS_MAX);
        goto out;
    }
    if (options->container != 0 && dict_container_of(dict, options->container) == NULL) {
        rc = FTK_FAIL(FTK_NOTFOUND, "index '%s': there is no container %u", options->name,
                      options->container);
        goto out;
    }
    index->name = options->name;
    index->container = options->container;
    index->flags = (uint8_t)(options->flags & KILN_UNIQUE);
    index->state = (options->flags & KILN_BACKGROUND) != 0 ? DICT_INDEX_BUILDING : DICT_INDEX_READY;
    index->part_count = (uint8_t)options->part_count;
    for (uint32_t i = 0; i < options->part_count; i++)
        FTK_TRY(part_check(dict, index->container, &options->parts[i], i, &index->parts[i]));
    FTK_TRY(many_keys_check(index));
    index->total = (options->flags & KILN_INDEX_TOTAL) != 0;
    if (index->total)
        FTK_TRY(index_condition_check(dict, index));
    index->text_limit = dict_text_limit(index);
    FTK_ASSERT(index->text_limit >= KEYCODE_TEXT_LIMIT_MIN);
out:
    return rc;
}

static bool
same_meaning(const struct dict_index *a, const struct dict_index *b)
{
    if (a->container != b->container || a->flags != b->flags || a->part_count != b->part_count)
        return false;
    for (uint32_t i = 0; i < a->part_count; i++) {
        const struct dict_part *left = &a->parts[i], *right = &b->parts[i];
        if (left->field != right->field || left->flags != right->flags ||
            left->transform != right->transform || left->path_count != right->path_count)
            return false;
        for (uint32_t p = 0; p < left->path_count; p++) {
            if (left->path[p] != right->path[p])
                return false;
        }
    }
    return true;
}

struct definition {
    struct records_txn *state;
    struct dict_index *model; /* gets its number */
};

/* Define and build; the records may not allow it. */
static ftk_status
define(kiln_txn *txn, void *context)
{
    const struct definition *wanted = context;
    const struct dict_index *index;
    ftk_status rc;

    FTK_ASSERT(wanted->state->txn == txn);
    FTK_TRY(dict_index_define(wanted->state, wanted->model));
    FTK_TRY(records_index(wanted->state, wanted->model->number, &index));
    FTK_ASSERT(same_meaning(index, wanted->model) && index->coll == wanted->model->coll);
    rc = index_build(wanted->state, index);
out:
    return rc;
}

/* Define, and leave the records to a task, if there are some. */
static ftk_status
define_for_later(kiln_txn *txn, void *context)
{
    const struct definition *wanted = context;
    struct task task;
    ftk_status rc;

    FTK_ASSERT(wanted->state->txn == txn);
    FTK_TRY(task_plan(wanted->state, TASK_KIND_BUILD, 0, wanted->model->container, &task));
    if (task.total == 0)
        wanted->model->state = DICT_INDEX_READY;
    FTK_TRY(dict_index_define(wanted->state, wanted->model));
    task.number = wanted->model->number;
    if (task.total > 0)
        rc = task_add(wanted->state, &task);
out:
    return rc;
}

static ftk_status
index_new(struct records_txn *state, struct dict_index *model, kiln_index *index_out)
{
    struct definition wanted = {state, model};
    ftk_status rc;

    if (state->dict->index_map.count == INDEX_COUNT_MAX)
        return FTK_FAIL(FTK_NOSPACE, "too many indexes: the limit is %d", INDEX_COUNT_MAX);
    rc = records_define(state, model->state == DICT_INDEX_READY ? define : define_for_later,
                        &wanted);
    if (rc == FTK_OK)
        *index_out = model->number;
    return rc;
}

kiln_status
kiln_index_define(kiln_txn *txn, const kiln_index_options *options, kiln_index *index_out)
{
    kiln_index_options known = KILN_INDEX_OPTIONS_INIT;
    char own[KILN_NAME_MAX + 1];
    struct records_txn *state;
    const struct dict_index *found;
    struct dict_index model;
    uint32_t number;
    ftk_status rc;

    if (index_out == NULL || options == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "options or index_out is NULL"));
    *index_out = 0;
    FTK_TRY(extension_options_read(options, "kiln_index_options", &known, sizeof(known)));
    FTK_TRY(dict_name_take("index", known.name, own));
    known.name = own;
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(options_read(state->dict, &known, &model));
    FTK_ASSERT(model.name != NULL);
    number = dict_find(state->dict, DICT_KIND_INDEX, model.name, strlen(model.name));
    if (number == 0)
        rc = index_new(state, &model, index_out);
    else if (!same_meaning(dict_index_of(state->dict, number), &model))
        rc = FTK_FAIL(FTK_EXISTS, "index '%s' already exists with a different definition",
                      model.name);
    else if (model.state != DICT_INDEX_READY || dict_index_of(state->dict, number)->rebuilding ||
             (rc = records_index(state, number, &found)) == FTK_OK)
        *index_out = number;
out:
    return extension_change_answer(txn, rc);
}

/* ---- restrict -------------------------------------------------------------------------------- */

static bool
restricts_in_background(kiln_txn *txn, const struct dict_index *index)
{
    if (kiln_index_is_provisional(index->name))
        return true;
    return (index->flags & KILN_UNIQUE) == 0 && !dict_index_is_usable(index) &&
           kiln_index_wants_background(txn, index->container);
}

static ftk_status
restriction_make(kiln_txn *txn, void *context)
{
    const struct definition *wanted = context;
    struct records_txn *state = wanted->state;
    const bool in_background = restricts_in_background(txn, wanted->model);
    const struct dict_index *index;
    ftk_status rc;

    FTK_ASSERT(state->txn == txn);
    FTK_TRY(records_dict_change(state));
    FTK_TRY(index_entries_discard(state, wanted->model, in_background));
    FTK_TRY(dict_index_replace(state, wanted->model));
    if (in_background)
        goto out;
    FTK_TRY(records_index(state, wanted->model->number, &index));
    rc = index_build(state, index);
out:
    return rc;
}

kiln_status
kiln_index_restrict(kiln_txn *txn, kiln_index index, const kiln_index_test *tests,
                    uint32_t test_count)
{
    const struct dict_index *found;
    struct records_txn *state;
    struct dict_index model;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_index_any(state, index, &found));
    dict_index_model(found, &model); /* records_define retains what it borrows */
    model.total = true;
    model.tests = tests;
    model.test_count = test_count;
    FTK_TRY(index_condition_check(state->dict, &model));
    if (test_count > 0)
        FTK_TRY(expiry_index_release(state, index));
    if (found->keys == DICT_KEYS_UNAVAILABLE)
        rc = index_stale_fail(found);
    else if (!dict_index_is_usable(found) || !index_conditions_equal(found, &model))
        rc = records_define(state, restriction_make, &(struct definition){state, &model});
out:
    return extension_change_answer(txn, rc);
}

/* ---- find, drop ------------------------------------------------------------------------------ */

static int
number_order(const void *left, const void *right)
{
    kiln_index a = *(const kiln_index *)left, b = *(const kiln_index *)right;

    return (a > b) - (a < b);
}

kiln_status
kiln_index_numbers(kiln_txn *txn, kiln_container container, const char *name,
                   kiln_index *numbers_out, uint32_t *count_out)
{
    struct records_txn *state;
    ftk_status rc;

    static_assert(KILN_CONTAINER_INDEXES_MAX == INDEX_PLAN_USES_MAX, "all of a container fit");
    *count_out = 0;
    FTK_TRY(records_enter(txn, &state));
    if (name != NULL) {
        *count_out = dict_indexes_named(state->dict, name, numbers_out, KILN_CONTAINER_INDEXES_MAX);
    } else {
        *count_out = dict_indexes_over(state->dict, container, numbers_out);
        FTK_ASSERT(*count_out <= KILN_CONTAINER_INDEXES_MAX);
        for (uint32_t i = 0; i < *count_out; i++)
            numbers_out[i] = state->dict->indexes[numbers_out[i]]->number;
    }
    qsort(numbers_out, *count_out, sizeof(*numbers_out), number_order);
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_index_find(kiln_txn *txn, const char *name, kiln_index *index_out)
{
    char own[KILN_NAME_MAX + 1];
    struct records_txn *state;
    ftk_status rc;

    if (index_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "index_out is NULL"));
    *index_out = 0;
    FTK_TRY(dict_name_take("index", name, own));
    FTK_TRY(records_enter(txn, &state));
    *index_out = dict_find(state->dict, DICT_KIND_INDEX, own, strlen(own));
    if (*index_out == 0)
        rc = FTK_FAIL(FTK_NOTFOUND, "there is no index '%s'", own);
out:
    return extension_answer(txn, rc);
}

struct dropping {
    struct records_txn *state;
    kiln_index number;
};

static ftk_status
index_drop(kiln_txn *txn, void *context)
{
    const struct dropping *wanted = context;
    ftk_status rc;

    FTK_ASSERT(wanted->state->txn == txn);
    extension_removes(txn, true); /* it must work on a full disk */
    rc = dict_sql_index_forget(wanted->state, wanted->number);
    extension_removes(txn, false);
    return rc == FTK_OK ? dict_index_drop(wanted->state, wanted->number) : rc;
}

kiln_status
kiln_index_drop(kiln_txn *txn, kiln_index index)
{
    struct dropping wanted = {.number = index};
    const struct dict_index *found;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &wanted.state));
    FTK_TRY(records_index_any(wanted.state, index, &found));
    FTK_TRY(dict_sql_index_check(wanted.state, index, NULL));
    FTK_TRY(expiry_index_release(wanted.state, index));
    rc = records_define(wanted.state, index_drop, &wanted);
out:
    return extension_change_answer(txn, rc);
}
