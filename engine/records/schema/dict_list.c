/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/dict_list.c -- the dictionary, described to programs (kiln_dictionary.h).
 *
 * A listing takes the numbers first and describes one after the other through the public calls, so
 * it holds nothing of the dictionary while a function of the program runs, which may change it.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"

/* ---- one ------------------------------------------------------------------------------------- */

/* The sizes of the descriptions as they were first published: no program has a smaller one. */
#define END_OF(type, member) (offsetof(type, member) + sizeof(((type *)0)->member))
enum { INFO_BYTES_MAX = 65536 };

/* Copy as much of `known` as the program's struct holds.  Both begin with their size. */
static ftk_status
info_give(const void *known, size_t least_size, void *info)
{
    size_t size, known_size;

    if (info == NULL)
        return FTK_FAIL(FTK_INVALID, "info_inout is NULL");
    memcpy(&size, info, sizeof(size));
    memcpy(&known_size, known, sizeof(known_size));
    FTK_ASSERT(known_size >= least_size);
    if (size < least_size || size > INFO_BYTES_MAX)
        return FTK_FAIL(FTK_INVALID, "the size member of the info struct is not set");
    if (size > known_size)
        size = known_size;
    memcpy(info, known, size);
    memcpy(info, &size, sizeof(size));
    return FTK_OK;
}

/* Those of dropped fields stay in the dictionary, and are none. */
static ftk_status
defaults_flag(const struct dict *dict, const struct dict_container *container,
              uint32_t *flags_inout)
{
    struct kiln_record defaults;
    ftk_status rc;

    record_init(&defaults);
    rc = record_decode(&defaults, &dict->types, container->defaults.data, container->defaults.size);
    if (defaults.item_count > 0)
        *flags_inout |= KILN_CONTAINER_DEFAULTS;
    record_release(&defaults);
    return rc;
}

kiln_status
kiln_container_describe(kiln_txn *txn, kiln_container container, kiln_container_info *info_inout)
{
    kiln_container_info info = {.size = sizeof(info), .container = container};
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    info.coll = found->coll;
    info.flags = found->versions ? KILN_CONTAINER_VERSIONS : 0;
    FTK_TRY(defaults_flag(state->dict, found, &info.flags));
    FTK_TRY(records_parts_coll(state, found, false, &info.parts_coll));
    FTK_TRY(records_version_gone(state, found, &info.version_gone));
    FTK_TRY(dict_name_give(found->name, info.name, sizeof(info.name)));
    FTK_TRY(info_give(&info, END_OF(kiln_container_info, name), info_inout));
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_field_describe(kiln_txn *txn, kiln_field field, kiln_field_info *info_inout)
{
    kiln_field_info info = {.size = sizeof(info), .field = field};
    struct records_txn *state;
    bool inferred;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(kiln_field_name(txn, field, info.name, sizeof(info.name)));
    info.type = (kiln_type)state->dict->types.types[field];
    info.container = dict_field_container(state->dict, field);
    extension_enter(txn); /* the public call has left the records layer */
    FTK_TRY(dict_field_inferred_get(state, field, &inferred));
    inferred &= info.type != KILN_ANY || dict_field_is_narrow(state->dict, field);
    info.flags = (inferred ? KILN_FIELD_INFERRED : 0) |
                 (dict_field_is_computed(state->dict, field) ? KILN_FIELD_COMPUTED : 0);
    FTK_TRY(info_give(&info, END_OF(kiln_field_info, name), info_inout));
out:
    return extension_answer(txn, rc);
}

static ftk_status
build_describe(struct records_txn *state, const struct dict_index *index, kiln_index_info *info)
{
    struct task task;
    ftk_status rc = task_of_index(state, index, &task);

    static_assert(sizeof(info->reason) == sizeof(task.reason), "all of it");
    if (rc != FTK_OK)
        return rc;
    info->state = (kiln_index_state)index->state;
    info->records_done = task.shown < task.total ? task.shown : task.total;
    info->records_total = task.total;
    info->failure = task.failure;
    memcpy(info->reason, task.reason, sizeof(info->reason));
    return FTK_OK;
}

/* The stored state does not say that this process cannot use the index. */
static void
stale_describe(const struct dict_index *index, kiln_index_info *info)
{
    ftk_status why = index_stale_fail(index);

    (void)snprintf(info->reason, sizeof(info->reason), "%s", ftk_error_last()->text);
    if (index->keys == DICT_KEYS_UNAVAILABLE) {
        info->state = KILN_INDEX_FAILED;
        info->failure = why;
    } else if (info->state == KILN_INDEX_READY) {
        info->state = KILN_INDEX_BUILDING;
    }
}

kiln_status
kiln_index_describe(kiln_txn *txn, kiln_index index, kiln_index_info *info_inout)
{
    kiln_index_info info = {.size = sizeof(info), .index = index};
    const struct dict_index *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_index_any(state, index, &found));
    FTK_TRY(dict_name_give(found->name, info.name, sizeof(info.name)));
    info.coll = found->coll;
    info.container = found->container;
    info.flags = found->flags;
    if (found->state != DICT_INDEX_READY)
        FTK_TRY(build_describe(state, found, &info));
    if (found->keys != DICT_KEYS_CURRENT && found->state != DICT_INDEX_FAILED)
        stale_describe(found, &info);
    info.part_count = found->part_count;
    for (uint32_t i = 0; i < found->part_count; i++) {
        const struct dict_part *part = &found->parts[i];

        FTK_ASSERT(part->path_count <= KILN_RECORD_DEPTH_MAX);
        info.parts[i].field = part->field;
        info.parts[i].flags = part->flags | text_number(part->transform);
        info.parts[i].path_count = part->path_count;
        memcpy(info.paths[i], part->path, part->path_count * sizeof(*part->path));
    }
    FTK_TRY(info_give(&info, END_OF(kiln_index_info, paths), info_inout));
    for (uint32_t i = 0; i < info.part_count; i++)
        info_inout->parts[i].path = info_inout->paths[i];
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_container_name(kiln_txn *txn, kiln_container container, char *buffer, size_t buffer_size)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(dict_name_give(found->name, buffer, buffer_size));
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_index_name(kiln_txn *txn, kiln_index index, char *buffer, size_t buffer_size)
{
    const struct dict_index *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_index_any(state, index, &found));
    FTK_TRY(dict_name_give(found->name, buffer, buffer_size));
out:
    return extension_answer(txn, rc);
}

/* ---- all ------------------------------------------------------------------------------------- */

/* One of the three functions is set. */
struct listing {
    int (*container)(void *context, const kiln_container_info *info);
    int (*field)(void *context, const kiln_field_info *info);
    int (*index)(void *context, const kiln_index_info *info);
    void *context;
};

static int
number_compare(const void *a, const void *b)
{
    uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;

    return (left > right) - (left < right);
}

/* owner: *numbers_out is the caller's. */
static ftk_status
numbers_take(const struct dict *dict, const struct listing *listing, uint32_t **numbers_out,
             uint32_t *count_out)
{
    const struct dict_map *map = listing->container != NULL ? &dict->containers
                                 : listing->field != NULL   ? &dict->fields
                                                            : &dict->index_map;
    struct dict_walk walk = dict_walk_begin(map);
    uint32_t *numbers = NULL, count = 0;
    const void *entry;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&numbers, (size_t)map->count + 1));
    while ((entry = dict_walk_next(&walk)) != NULL) {
        FTK_ASSERT(count < map->count);
        if (listing->container != NULL)
            numbers[count++] = ((const struct dict_container *)entry)->number;
        else if (listing->field != NULL)
            numbers[count++] = ((const struct dict_name *)entry)->number;
        else
            numbers[count++] = ((const struct dict_index *)entry)->number;
    }
    qsort(numbers, count, sizeof(*numbers), number_compare);
    *numbers_out = numbers;
    *count_out = count;
out:
    return rc;
}

/* The program's function runs outside of any call, so that kiln_txn_error tells of its calls. */
static ftk_status
list_one(kiln_txn *txn, const struct listing *listing, uint32_t number, int *stop_out)
{
    ftk_status rc;

    if (listing->container != NULL) {
        kiln_container_info info = {.size = sizeof(info)};

        FTK_TRY(kiln_container_describe(txn, number, &info));
        *stop_out = listing->container(listing->context, &info);
    } else if (listing->field != NULL) {
        kiln_field_info info = {.size = sizeof(info)};

        FTK_TRY(kiln_field_describe(txn, number, &info));
        *stop_out = listing->field(listing->context, &info);
    } else {
        kiln_index_info info = {.size = sizeof(info)};

        FTK_TRY(kiln_index_describe(txn, number, &info));
        *stop_out = listing->index(listing->context, &info);
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
list_all(kiln_txn *txn, const struct listing *listing)
{
    struct records_txn *state;
    uint32_t *numbers = NULL, count = 0;
    int stop = 0;
    ftk_status rc;

    if (listing->container == NULL && listing->field == NULL && listing->index == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "each is NULL"));
    rc = records_enter(txn, &state);
    if (rc == FTK_OK)
        rc = numbers_take(state->dict, listing, &numbers, &count);
    rc = extension_answer(txn, rc);
    for (uint32_t i = 0; i < count && rc == FTK_OK && stop == 0; i++)
        rc = list_one(txn, listing, numbers[i], &stop);
    ftk_free(numbers);
    if (stop == 0)
        return rc;
    extension_enter(txn);
    return extension_answer(txn, FTK_FAIL(FTK_CANCELED, "stopped by the callback"));
}

kiln_status
kiln_container_each(kiln_txn *txn, int (*each)(void *context, const kiln_container_info *info),
                    void *context)
{
    return list_all(txn, &(struct listing){.container = each, .context = context});
}

kiln_status
kiln_field_each(kiln_txn *txn, int (*each)(void *context, const kiln_field_info *info),
                void *context)
{
    return list_all(txn, &(struct listing){.field = each, .context = context});
}

kiln_status
kiln_index_each(kiln_txn *txn, int (*each)(void *context, const kiln_index_info *info),
                void *context)
{
    return list_all(txn, &(struct listing){.index = each, .context = context});
}

kiln_status
kiln_dictionary_stamp(kiln_txn *txn, uint64_t *stamp_out)
{
    struct records_txn *state = NULL;
    ftk_status rc = records_enter(txn, &state);

    *stamp_out = rc == FTK_OK && state->dict->version > 0 ? state->dict->stamp : 0;
    return extension_answer(txn, rc);
}

kiln_status
kiln_dictionary_version(kiln_txn *txn, uint64_t *version_out)
{
    struct records_txn *state = NULL;
    ftk_status rc = records_enter(txn, &state);

    *version_out = rc == FTK_OK ? state->dict->version : 0;
    return extension_answer(txn, rc);
}
