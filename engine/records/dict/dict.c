/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict.c -- a dictionary in memory (dict_rows.c has its rows).
 *
 * Invariants:
 *   1. Field numbers ascend from 1.  A number without a field (one that a transaction took and did
 *      not commit) has type 0 and no name; so has a dropped field, which types.dropped lists.
 *   2. No two containers, and no two indexes, have the same position; indexes[position] is the
 *      index.  A container or an index keeps its position from version to version.
 *   3. Every name is in `names` once per kind, and that of a field once per container (0: shared).
 *   4. A container that has an index of its own has a plan of its own; all others share one.  Plans
 *      point to the dictionary's own indexes, and leave out those whose build has failed.
 */
#include "engine/records/dict/dict.h"

#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "engine/db/extension.h"
#include "engine/records/codec/record_fills.h"
#include "engine/records/dict/index_condition.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum { FIELDS_MORE = 64, INDEXES_MORE = 4 };

/* ---- life ------------------------------------------------------------------------------------ */

static uint64_t
stamp_take(void)
{
    static _Atomic uint64_t last;

    return atomic_fetch_add_explicit(&last, 1, memory_order_relaxed) + 1;
}

ftk_status
dict_new(struct dict **dict_out)
{
    struct dict *dict = NULL;
    ftk_status rc;

    *dict_out = NULL;
    FTK_TRY(FTK_NEW(&dict));
    atomic_init(&dict->references, 1);
    dict->stamp = stamp_take();
    dict->field_next = dict->container_next = dict->index_next = 1;
    FTK_TRY(dict_plan(dict, 0));
    *dict_out = dict;
    dict = NULL;
out:
    dict_release(dict);
    return rc;
}

ftk_status
dict_copy(const struct dict *dict, struct dict **dict_out)
{
    struct dict *copy = NULL;
    ftk_status rc;

    *dict_out = NULL;
    FTK_TRY(FTK_NEW(&copy));
    /* All but the references, which other threads count. */
    memcpy(&copy->version, &dict->version, sizeof(*dict) - offsetof(struct dict, version));
    atomic_init(&copy->references, 1);
    copy->stamp = stamp_take();
    copy->types_own = copy->bases_own = NULL;
    copy->dropped_own = NULL;
    copy->indexes = NULL;
    dict_entry_retain(&copy->plan->entry);
    dict_map_copy(&copy->fields, &dict->fields);
    dict_map_copy(&copy->containers, &dict->containers);
    dict_map_copy(&copy->index_map, &dict->index_map);
    dict_map_copy(&copy->index_lists, &dict->index_lists);
    dict_map_copy(&copy->names, &dict->names);
    copy->field_capacity = dict->types.count + FIELDS_MORE;
    copy->index_capacity = dict->index_count + INDEXES_MORE;
    FTK_TRY(ftk_alloc(copy->field_capacity, (void **)&copy->types_own));
    FTK_TRY(ftk_alloc(copy->field_capacity, (void **)&copy->bases_own));
    FTK_TRY(ftk_alloc(copy->index_capacity * sizeof(*dict->indexes), (void **)&copy->indexes));
    copy->types.types = copy->types_own;
    copy->types.bases = copy->bases_own;
    if (dict->types.count > 0) {
        memcpy(copy->types_own, dict->types_own, dict->types.count);
        memcpy(copy->bases_own, dict->bases_own, dict->types.count);
    }
    if (dict->types.dropped_count > 0) {
        FTK_TRY(FTK_NEW_ARRAY(&copy->dropped_own, dict->types.dropped_count));
        memcpy(copy->dropped_own, dict->dropped_own, dict->types.dropped_count * sizeof(uint32_t));
    }
    copy->types.dropped = copy->dropped_own;
    if (dict->index_count > 0)
        memcpy(copy->indexes, dict->indexes, dict->index_count * sizeof(*dict->indexes));
    *dict_out = copy;
    copy = NULL;
out:
    dict_release(copy);
    return rc;
}

bool
dict_is_sparse(const struct dict *dict)
{
    return dict->container_positions > 2 * dict->containers.count + 1024;
}

void
dict_retain(struct dict *dict)
{
    uint32_t before = atomic_fetch_add_explicit(&dict->references, 1, memory_order_relaxed);

    FTK_ASSERT(before > 0);
}

void
dict_release(struct dict *dict)
{
    if (dict == NULL || atomic_fetch_sub_explicit(&dict->references, 1, memory_order_acq_rel) != 1)
        return;
    dict_map_release(&dict->fields);
    dict_map_release(&dict->containers);
    dict_map_release(&dict->index_map);
    dict_map_release(&dict->index_lists);
    dict_map_release(&dict->names);
    if (dict->plan != NULL)
        dict_entry_release(&dict->plan->entry);
    ftk_free(dict->types_own);
    ftk_free(dict->bases_own);
    ftk_free(dict->dropped_own);
    ftk_free(dict->indexes);
    ftk_free(dict);
}

/* ---- names ----------------------------------------------------------------------------------- */

static void
name_end(struct dict_entry *entry)
{
    struct dict_name *next = ((struct dict_name *)entry)->next;

    if (next != NULL)
        dict_entry_release(&next->entry);
}

static char
letter_fold(char letter)
{
    return letter >= 'A' && letter <= 'Z' ? (char)(letter - 'A' + 'a') : letter;
}

/* Names of indexes that differ only in case have one hash, for dict_indexes_named. */
static uint32_t
name_hash(int kind, const char *name, size_t name_bytes)
{
    char folded[KILN_NAME_MAX];

    if (kind != DICT_KIND_INDEX || name_bytes > sizeof(folded))
        return (uint32_t)ftk_checksum(name, name_bytes, (uint64_t)kind);
    for (size_t i = 0; i < name_bytes; i++)
        folded[i] = letter_fold(name[i]);
    return (uint32_t)ftk_checksum(folded, name_bytes, (uint64_t)kind);
}

/* What identifies a name, in addition to its text. */
struct name_key {
    int kind;
    uint32_t container, hash, name_bytes;
};

/* The key in dict->names.  The factor is odd, so a name has another key in every container. */
static uint32_t
map_key(uint32_t hash, uint32_t container)
{
    return hash + container * 0x9e3779b1u;
}

/* The number of the name that has the model's kind, container, hash and size; 0: none. */
static uint32_t
name_find(const struct dict *dict, const struct name_key *model, const char *text)
{
    const struct dict_name *name =
        dict_map_get(&dict->names, map_key(model->hash, model->container));

    while (name != NULL && (name->kind != model->kind || name->container != model->container ||
                            name->name_bytes != model->name_bytes ||
                            memcmp(name->name, text, name->name_bytes) != 0))
        name = name->next;
    return name == NULL ? 0 : name->number;
}

static struct name_key
name_key(int kind, uint32_t container, const char *text, size_t text_bytes)
{
    return (struct name_key){.kind = kind,
                             .container = container,
                             .hash = name_hash(kind, text, text_bytes),
                             .name_bytes = (uint32_t)text_bytes};
}

uint32_t
dict_find(const struct dict *dict, int kind, const char *text, size_t text_bytes)
{
    const struct name_key model = name_key(kind, 0, text, text_bytes);

    return name_find(dict, &model, text);
}

uint32_t
dict_indexes_named(const struct dict *dict, const char *text, uint32_t *numbers_out,
                   uint32_t count_max)
{
    const struct dict_name *name =
        dict_map_get(&dict->names, map_key(name_hash(DICT_KIND_INDEX, text, strlen(text)), 0));
    uint32_t count = 0;

    for (; name != NULL && count < count_max; name = name->next) {
        size_t same = 0;

        while (text[same] != '\0' && letter_fold(text[same]) == letter_fold(name->name[same]))
            same++;
        if (name->kind == DICT_KIND_INDEX && text[same] == '\0' && same == name->name_bytes)
            numbers_out[count++] = name->number;
    }
    return count;
}

uint32_t
dict_local_find(const struct dict *dict, uint32_t container, const char *text, size_t text_bytes)
{
    const struct name_key model = name_key(DICT_KIND_FIELD, container, text, text_bytes);

    return name_find(dict, &model, text);
}

bool
dict_field_is_hidden(const struct dict *dict, uint32_t container, const struct dict_name *shared)
{
    const struct name_key model = {.kind = DICT_KIND_FIELD,
                                   .container = container,
                                   .hash = shared->hash,
                                   .name_bytes = shared->name_bytes};

    return container != 0 && name_find(dict, &model, shared->name) != 0;
}

/* Put a name before `next`, which is moved. */
static ftk_status
name_put(struct dict *dict, const struct dict_name *model, const char *text, struct dict_name *next,
         struct dict_name **name_out)
{
    struct dict_name *name = NULL;
    ftk_status rc;

    FTK_ASSERT(model->number != 0);
    FTK_TRY(ftk_zalloc(sizeof(*name) + model->name_bytes + 1, (void **)&name));
    atomic_init(&name->entry.references, 1);
    name->entry.end = name_end;
    name->kind = model->kind;
    name->number = model->number;
    name->container = model->container;
    name->hash = model->hash;
    name->name_bytes = model->name_bytes;
    name->next = next;
    next = NULL;
    memcpy(name->name, text, name->name_bytes);
    FTK_TRY(dict_map_put(&dict->names, map_key(name->hash, name->container), &name->entry));
    *name_out = name;
    name = NULL;
out:
    if (next != NULL)
        dict_entry_release(&next->entry);
    if (name != NULL)
        dict_entry_release(&name->entry);
    return rc;
}

/* owner: *name_out is borrowed from the dictionary. */
static ftk_status
name_add(struct dict *dict, struct name_key key, const char *text, uint32_t number,
         struct dict_name **name_out)
{
    const struct dict_name model = {.kind = key.kind,
                                    .number = number,
                                    .container = key.container,
                                    .hash = key.hash,
                                    .name_bytes = key.name_bytes};
    uint32_t other = name_find(dict, &key, text);
    struct dict_name *next = dict_map_get(&dict->names, map_key(model.hash, model.container));

    if (other != 0)
        return FTK_FAIL(FTK_CORRUPT, "dictionary: name '%.*s' appears twice, as %u and %u",
                        (int)model.name_bytes, text, other, number);
    if (next != NULL)
        dict_entry_retain(&next->entry);
    return name_put(dict, &model, text, next, name_out);
}

/* Those with the same hash are put again without it. */
static ftk_status
name_remove(struct dict *dict, const struct dict_name *gone)
{
    uint32_t hash = map_key(gone->hash, gone->container);
    struct dict_name *first = dict_map_get(&dict->names, hash), *next = NULL;
    ftk_status rc;

    FTK_ASSERT(first != NULL);
    dict_entry_retain(&first->entry);
    FTK_TRY(dict_map_remove(&dict->names, hash));
    for (const struct dict_name *name = first; name != NULL; name = name->next) {
        if (name->kind == gone->kind && name->number == gone->number)
            continue;
        if (next != NULL)
            dict_entry_retain(&next->entry);
        FTK_TRY(name_put(dict, name, name->name, next, &next));
    }
out:
    dict_entry_release(&first->entry);
    return rc;
}

/* ---- numbers --------------------------------------------------------------------------------- */

const char *
dict_field_name(const struct dict *dict, uint32_t number)
{
    if (number >= dict->types.count || dict->types.types[number] == 0)
        return NULL;
    return ((const struct dict_name *)dict_map_get(&dict->fields, number))->name;
}

uint32_t
dict_field_container(const struct dict *dict, uint32_t number)
{
    const struct dict_name *name = dict_map_get(&dict->fields, number);

    return name == NULL ? 0 : name->container;
}

bool
dict_field_is_computed(const struct dict *dict, uint32_t number)
{
    const struct dict_name *name = dict_map_get(&dict->fields, number);

    return name != NULL && name->computed;
}

const char *
dict_type_name(uint8_t type)
{
    static const char *const names[] = {"?",     "text",      "int",   "double", "bool",
                                        "bytes", "date-time", "group", "any"};

    return names[type <= KILN_ANY ? type : 0];
}

const struct dict_container *
dict_container_of(const struct dict *dict, uint32_t number)
{
    return dict_map_get(&dict->containers, number);
}

const struct dict_index *
dict_index_of(const struct dict *dict, uint32_t number)
{
    return dict_map_get(&dict->index_map, number);
}

/* Room for one more element of size bytes. */
static ftk_status
array_grow(void **array, uint32_t count, uint32_t *capacity, size_t size)
{
    uint32_t more = *capacity == 0 ? 16 : *capacity * 2;
    ftk_status rc = FTK_OK;

    if (count < *capacity)
        return rc;
    rc = ftk_realloc(array, more * size);
    if (rc == FTK_OK)
        *capacity = more;
    return rc;
}

/* Numbers up to this one have type 0. */
static ftk_status
types_grow(struct dict *dict, uint32_t number)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(number >= dict->types.count &&
               number - dict->types.count <= DICT_FIELD_GAPS_MAX + 1);
    for (uint32_t n = dict->types.count; n <= number; n++) { /* there is no field 0, and gaps */
        uint32_t capacity = dict->field_capacity;

        FTK_TRY(array_grow((void **)&dict->bases_own, n, &capacity, 1));
        FTK_TRY(array_grow((void **)&dict->types_own, n, &dict->field_capacity, 1));
        dict->types_own[n] = dict->bases_own[n] = 0;
    }
out:
    dict->types.types = dict->types_own;
    dict->types.bases = dict->bases_own;
    return rc;
}

static ftk_status
dropped_insert(struct dict *dict, uint32_t number)
{
    uint32_t at = dict->types.dropped_count;
    ftk_status rc = ftk_realloc((void **)&dict->dropped_own, ((size_t)at + 1) * sizeof(uint32_t));

    if (rc != FTK_OK)
        return rc;
    for (; at > 0 && dict->dropped_own[at - 1] > number; at--)
        dict->dropped_own[at] = dict->dropped_own[at - 1];
    dict->dropped_own[at] = number;
    dict->types.dropped = dict->dropped_own;
    dict->types.dropped_count++;
    return FTK_OK;
}

ftk_status
dict_add_dropped(struct dict *dict, uint32_t number)
{
    ftk_status rc;

    FTK_TRY(types_grow(dict, number));
    FTK_TRY(dropped_insert(dict, number));
    dict->types.count = number + 1;
out:
    return rc;
}

ftk_status
dict_drop_field(struct dict *dict, uint32_t number)
{
    ftk_status rc;

    FTK_ASSERT(number < dict->types.count && dict->types_own[number] != 0);
    dict->local_count -= dict_field_container(dict, number) != 0;
    dict->computed_count -= dict_field_is_computed(dict, number);
    FTK_TRY(name_remove(dict, dict_map_get(&dict->fields, number)));
    FTK_TRY(dict_map_remove(&dict->fields, number));
    FTK_TRY(dropped_insert(dict, number));
    dict->types_own[number] = 0;
out:
    return rc;
}

ftk_status
dict_rename_field(struct dict *dict, uint32_t number, const char *text)
{
    const bool computed = dict_field_is_computed(dict, number);
    const bool narrow = dict_field_is_narrow(dict, number);
    struct dict_name *name;
    ftk_status rc;

    FTK_TRY(name_remove(dict, dict_map_get(&dict->fields, number)));
    FTK_TRY(name_add(
        dict, name_key(DICT_KIND_FIELD, dict_field_container(dict, number), text, strlen(text)),
        text, number, &name));
    name->computed = computed;
    name->narrow = narrow;
    FTK_TRY(dict_map_put(&dict->fields, number, &name->entry));
    dict_entry_retain(&name->entry);
out:
    return rc;
}

/* Earlier versions share the field's name, so it gets a new one. */
ftk_status
dict_field_narrow_set(struct dict *dict, uint32_t number, bool narrow)
{
    const ftk_status rc = dict_rename_field(dict, number, dict_field_name(dict, number));

    FTK_ASSERT(dict->types.types[number] == KILN_ANY);
    if (rc == FTK_OK)
        ((struct dict_name *)dict_map_get(&dict->fields, number))->narrow = narrow;
    return rc;
}

ftk_status
dict_add_field(struct dict *dict, uint32_t number, kiln_type type, uint32_t container,
               const char *text, size_t text_bytes)
{
    struct dict_name *name;
    ftk_status rc;

    FTK_TRY(types_grow(dict, number));
    FTK_TRY(name_add(dict, name_key(DICT_KIND_FIELD, container, text, text_bytes), text, number,
                     &name));
    FTK_TRY(dict_map_put(&dict->fields, number, &name->entry));
    dict_entry_retain(&name->entry);
    FTK_ASSERT(number < dict->field_capacity && type >= KILN_TEXT && type <= KILN_GROUP);
    dict->types_own[number] = dict->bases_own[number] = (uint8_t)type;
    dict->local_count += container != 0;
    dict->types.count = number + 1;
out:
    return rc;
}

void
dict_field_computed_set(struct dict *dict, uint32_t number)
{
    struct dict_name *name = dict_map_get(&dict->fields, number);

    FTK_ASSERT(number + 1 == dict->types.count && name->container != 0 && !name->computed);
    name->computed = true;
    dict->computed_count++;
}

void
dict_field_widen(struct dict *dict, uint32_t number)
{
    FTK_ASSERT(number < dict->types.count && dict->types_own[number] == dict->bases_own[number]);
    dict->types_own[number] = KILN_ANY;
}

static void
container_end(struct dict_entry *entry)
{
    struct dict_container *container = (struct dict_container *)entry;

    dict_entry_release(&container->named->entry);
    if (container->plan != NULL)
        dict_entry_release(&container->plan->entry);
    column_list_release(container->columns);
}

/* Put one that is as the model, with this plan, which is moved.  named is the dictionary's. */
static ftk_status
container_put(struct dict *dict, const struct dict_container *model, struct index_plan *plan)
{
    const size_t bytes = sizeof(struct dict_container) + model->defaults.size + model->fills.size;
    struct dict_container *container = NULL;
    ftk_status rc;

    FTK_ASSERT(model->number != 0 && model->coll != 0);
    rc = ftk_zalloc(bytes, (void **)&container);
    if (rc != FTK_OK) {
        if (plan != NULL)
            dict_entry_release(&plan->entry);
        return rc;
    }
    container->number = model->number; /* one by one: others count the model's references */
    container->position = model->position;
    container->coll = model->coll;
    container->named = model->named;
    container->versions = model->versions;
    container->defaults = (kiln_slice){container + 1, model->defaults.size};
    if (model->defaults.size > 0)
        memcpy(container + 1, model->defaults.data, model->defaults.size);
    uint8_t *fills = (uint8_t *)(container + 1) + model->defaults.size;

    if (model->fills.size > 0)
        memcpy(fills, model->fills.data, model->fills.size);
    container->fills = (kiln_slice){fills, model->fills.size};
    container->filled_id = record_fills_last_id(container->fills);
    atomic_init(&container->entry.references, 1);
    container->entry.end = container_end;
    dict_entry_retain(&container->named->entry);
    container->name = container->named->name;
    container->plan = plan;
    if ((container->columns = model->columns) != NULL)
        dict_entry_retain(&container->columns->entry);
    rc = dict_map_put(&dict->containers, container->number, &container->entry);
    if (rc != FTK_OK)
        dict_entry_release(&container->entry);
    return rc;
}

ftk_status
dict_add_container(struct dict *dict, uint32_t number, kiln_coll coll, const char *name,
                   size_t name_bytes)
{
    struct dict_container container = {
        .number = number, .position = dict->container_positions, .coll = coll};
    ftk_status rc;

    FTK_ASSERT(dict_container_of(dict, number) == NULL);
    FTK_TRY(name_add(dict, name_key(DICT_KIND_CONTAINER, 0, name, name_bytes), name, number,
                     &container.named));
    FTK_TRY(container_put(dict, &container, NULL));
    dict->container_positions++;
out:
    return rc;
}

/* All but the references, which other threads count. */
static struct dict_container
container_model(const struct dict_container *old)
{
    return (struct dict_container){.number = old->number,
                                   .position = old->position,
                                   .named = old->named,
                                   .coll = old->coll,
                                   .plan = old->plan,
                                   .columns = old->columns,
                                   .versions = old->versions,
                                   .defaults = old->defaults,
                                   .fills = old->fills};
}

static ftk_status
container_replace(struct dict *dict, const struct dict_container *model)
{
    if (model->plan != NULL)
        dict_entry_retain(&model->plan->entry);
    return container_put(dict, model, model->plan);
}

ftk_status
dict_set_settings(struct dict *dict, uint32_t number, const struct dict_settings *settings)
{
    struct dict_container model = container_model(dict_container_of(dict, number));

    model.versions = settings->versions;
    model.defaults = settings->defaults;
    return container_replace(dict, &model);
}

ftk_status
dict_set_fills(struct dict *dict, uint32_t number, kiln_slice row)
{
    struct dict_container model = container_model(dict_container_of(dict, number));

    if (dict->list_format < DICT_FORMAT_PATHS)
        dict->list_format = DICT_FORMAT_PATHS;
    model.fills = row;
    return container_replace(dict, &model);
}

ftk_status
dict_set_columns(struct dict *dict, uint32_t number, struct column_list *list)
{
    struct dict_container model = container_model(dict_container_of(dict, number));
    const uint32_t format = column_list_format(dict, list);

    if (format > dict->list_format)
        dict->list_format = format;
    dict->listed_count += model.columns == NULL;
    model.columns = list;
    return container_replace(dict, &model);
}

ftk_status
dict_remove_container(struct dict *dict, uint32_t number)
{
    const struct dict_container *container = dict_container_of(dict, number);
    ftk_status rc;

    FTK_ASSERT(container != NULL);
    FTK_TRY(name_remove(dict, container->named));
    dict->listed_count -= container->columns != NULL;
    rc = dict_map_remove(&dict->containers, number);
out:
    return rc;
}

ftk_status
dict_rename_container(struct dict *dict, uint32_t number, const char *name)
{
    struct dict_container model = container_model(dict_container_of(dict, number));
    ftk_status rc;

    FTK_TRY(name_remove(dict, model.named));
    FTK_TRY(name_add(dict, name_key(DICT_KIND_CONTAINER, 0, name, strlen(name)), name, number,
                     &model.named));
    rc = container_replace(dict, &model);
out:
    return rc;
}

static void
index_end(struct dict_entry *entry)
{
    dict_entry_release(&((struct dict_index *)entry)->named->entry);
}

void
dict_part_transform_set(struct dict_part *part, const struct text_transform *transform)
{
    part->transform = transform;
    if (transform != NULL) {
        part->digest = transform->digest;
        memcpy(part->version, transform->version, sizeof(part->version));
    }
}

static void
index_keys_assess(struct dict_index *index)
{
    index->keys = DICT_KEYS_CURRENT;
    index->transformed = false;
    for (uint32_t i = 0; i < index->part_count; i++) {
        const struct text_transform *transform = index->parts[i].transform;

        index->transformed |= transform != NULL;
        if (transform != NULL && transform->problem != NULL)
            index->keys = DICT_KEYS_UNAVAILABLE;
        else if (transform != NULL && transform->digest != index->parts[i].digest &&
                 index->keys == DICT_KEYS_CURRENT)
            index->keys = DICT_KEYS_OUTDATED;
    }
}

/* Copies of its tests, its paths and the texts of its tests follow the struct. */
static ftk_status
index_new(const struct dict_index *model, struct dict_name *named, struct dict_index **index_out)
{
    struct dict_index *index;
    kiln_index_test *tests;
    uint32_t *path;
    size_t paths = 0;
    ftk_status rc;

    for (uint32_t i = 0; i < model->part_count; i++)
        paths += model->parts[i].path_count;
    FTK_TRY(ftk_alloc(sizeof(*index) + model->test_count * sizeof(*tests) + paths * sizeof(*path) +
                          index_tests_text_bytes(model->tests, model->test_count),
                      (void **)&index));
    *index = *model;
    atomic_init(&index->entry.references, 1);
    index->entry.end = index_end;
    memset(&index->mirror, 0, sizeof(index->mirror));
    index_keys_assess(index);
    dict_entry_retain(&named->entry);
    index->named = named;
    index->name = named->name;
    index->tests = tests = (kiln_index_test *)(void *)(index + 1);
    path = (uint32_t *)(void *)(tests + model->test_count);
    index_tests_copy(model->tests, model->test_count, tests, (uint8_t *)(path + paths));
    for (uint32_t i = 0; i < model->part_count; i++) {
        const struct dict_part *part = &model->parts[i];
        index->parts[i].path = path;
        if (part->path_count > 0)
            memcpy(path, part->path, part->path_count * sizeof(*path));
        path += part->path_count;
    }
    *index_out = index;
out:
    return rc;
}

void
dict_index_model(const struct dict_index *index, struct dict_index *model)
{
    memset(model, 0, sizeof(*model));
    memcpy(&model->number, &index->number, sizeof(*index) - offsetof(struct dict_index, number));
}

bool
dict_index_uses(const struct dict_index *index, uint32_t field)
{
    for (uint32_t p = 0; index != NULL && p < index->part_count; p++) {
        const struct dict_part *part = &index->parts[p];
        for (uint32_t i = 0; i <= part->path_count; i++)
            if ((i < part->path_count ? part->path[i] : part->field) == field)
                return true;
    }
    return index != NULL && index_tests_use(index->tests, index->test_count, field);
}

/* In place of the one that has its number, if there is one. */
static ftk_status
index_put(struct dict *dict, const struct dict_index *model, uint32_t position)
{
    struct dict_index *index;
    struct dict_name *named;
    ftk_status rc;

    FTK_ASSERT(model->part_count >= 1 && model->part_count <= KILN_INDEX_PARTS_MAX);
    FTK_TRY(name_add(dict, name_key(DICT_KIND_INDEX, 0, model->name, strlen(model->name)),
                     model->name, model->number, &named));
    FTK_TRY(index_new(model, named, &index));
    index->position = position;
    dict->outdated_count += dict_index_is_outdated(index);
    rc = dict_map_put(&dict->index_map, index->number, &index->entry);
    if (rc != FTK_OK) {
        dict_entry_release(&index->entry);
        goto out;
    }
    dict->indexes[position] = index;
    if (position == dict->index_count)
        dict->index_count++;
out:
    return rc;
}

/* An entry of dict->index_lists.  The positions ascend. */
struct index_list {
    struct dict_entry entry;
    uint32_t count;
    uint32_t positions[];
};
static const struct index_list no_index;

static const struct index_list *
index_list_of(const struct dict *dict, uint32_t container)
{
    const struct index_list *list = dict_map_get(&dict->index_lists, container);

    return list != NULL ? list : &no_index;
}

/* Add a position to the list of a container, or remove it if it is there. */
static ftk_status
index_list_toggle(struct dict *dict, uint32_t container, uint32_t position)
{
    const struct index_list *old = index_list_of(dict, container);
    struct index_list *list;
    uint32_t at = 0;
    ftk_status rc;

    if (old->count == 1 && old->positions[0] == position)
        return dict_map_remove(&dict->index_lists, container);
    FTK_TRY(ftk_zalloc(sizeof(*list) + (old->count + 1) * sizeof(uint32_t), (void **)&list));
    atomic_init(&list->entry.references, 1);
    while (at < old->count && old->positions[at] < position)
        list->positions[list->count++] = old->positions[at++];
    if (at < old->count && old->positions[at] == position)
        at++;
    else
        list->positions[list->count++] = position;
    while (at < old->count)
        list->positions[list->count++] = old->positions[at++];
    rc = dict_map_put(&dict->index_lists, container, &list->entry);
    if (rc != FTK_OK)
        dict_entry_release(&list->entry);
out:
    return rc;
}

ftk_status
dict_add_index(struct dict *dict, const struct dict_index *model)
{
    uint32_t position = dict->index_map.count == dict->index_count ? dict->index_count : 0;
    ftk_status rc;

    FTK_ASSERT(dict_index_of(dict, model->number) == NULL);
    while (position < dict->index_count && dict->indexes[position] != NULL)
        position++;
    FTK_TRY(index_list_toggle(dict, model->container, position));
    FTK_TRY(array_grow((void **)&dict->indexes, position, &dict->index_capacity,
                       sizeof(struct dict_index *)));
    rc = index_put(dict, model, position);
out:
    return rc;
}

ftk_status
dict_replace_index(struct dict *dict, const struct dict_index *model)
{
    const struct dict_index *old = dict_index_of(dict, model->number);
    ftk_status rc;

    FTK_ASSERT(old != NULL && old->container == model->container);
    dict->outdated_count -= dict_index_is_outdated(old);
    FTK_TRY(name_remove(dict, old->named)); /* the index holds its name until it is replaced */
    rc = index_put(dict, model, old->position);
out:
    return rc;
}

ftk_status
dict_remove_index(struct dict *dict, uint32_t number)
{
    const struct dict_index *index = dict_index_of(dict, number);
    ftk_status rc;

    FTK_ASSERT(index != NULL && dict->indexes[index->position] == index);
    dict->indexes[index->position] = NULL;
    dict->outdated_count -= dict_index_is_outdated(index);
    FTK_TRY(index_list_toggle(dict, index->container, index->position));
    FTK_TRY(name_remove(dict, index->named));
    rc = dict_map_remove(&dict->index_map, number);
out:
    return rc;
}

/* ---- plans ----------------------------------------------------------------------------------- */

uint32_t
dict_indexes_over(const struct dict *dict, uint32_t container,
                  uint32_t positions_out[INDEX_PLAN_USES_MAX])
{
    const struct index_list *lists[] = {container != 0 ? index_list_of(dict, container) : &no_index,
                                        index_list_of(dict, 0)};
    const uint32_t count = lists[0]->count + lists[1]->count;
    uint32_t at[2] = {0, 0};

    for (uint32_t i = 0; i < count && i < INDEX_PLAN_USES_MAX; i++) {
        const bool second =
            at[0] == lists[0]->count ||
            (at[1] < lists[1]->count && lists[1]->positions[at[1]] < lists[0]->positions[at[0]]);

        positions_out[i] = lists[second]->positions[at[second]++];
    }
    return count;
}

static ftk_status
container_plan(struct dict *dict, uint32_t number)
{
    const struct dict_container *container = dict_container_of(dict, number);
    struct index_plan *plan = NULL;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(container != NULL);
    FTK_TRY(index_plan_make(dict, number, &plan));
    rc = container_put(dict, container, plan);
out:
    return rc;
}

ftk_status
dict_plan(struct dict *dict, uint32_t container)
{
    const struct dict_container *one;
    struct index_plan *plan;
    ftk_status rc;

    if (container != 0)
        return container_plan(dict, container);
    FTK_TRY(index_plan_make(dict, 0, &plan));
    if (dict->plan != NULL)
        dict_entry_release(&dict->plan->entry);
    dict->plan = plan;
    for (uint32_t i = 0; i < dict->index_count; i++) {
        if (dict->indexes[i] == NULL || dict->indexes[i]->container == 0)
            continue;
        one = dict_container_of(dict, dict->indexes[i]->container);
        FTK_ASSERT(one != NULL);
        if (one->plan == NULL || one->plan->round != plan->round) /* it may have several indexes */
            FTK_TRY(container_plan(dict, one->number));
    }
out:
    return rc;
}

ftk_status
dict_coll_open(kiln_txn *txn, char letter, uint32_t number, uint32_t flags, kiln_coll *coll_out)
{
    char name[16];
    int name_bytes = snprintf(name, sizeof(name), RECORDS_NAME_BYTE "%c%u", letter, number);

    FTK_ASSERT((letter == 'c' || letter == 'p' || letter == 'i') && number != 0);
    FTK_ASSERT(name_bytes > 0 && (size_t)name_bytes < sizeof(name));
    if (letter != 'p')
        flags |= letter == 'c' ? COLL_U64_KEYS : COLL_KEYS_ONLY;
    return coll_open_internal(txn, name, (size_t)name_bytes, flags, coll_out);
}

bool
dict_coll_parse(const char *name, char *letter_out, uint32_t *number_out)
{
    uint64_t number = 0;

    FTK_ASSERT(name[0] == RECORDS_NAME_BYTE[0]);
    if (name[1] == '\0' || name[2] == '0')
        return false;
    *letter_out = name[1];
    for (name += 2; *name >= '0' && *name <= '9' && number < UINT32_MAX; name++)
        number = number * 10 + (uint64_t)(*name - '0');
    *number_out = (uint32_t)number;
    return *name == '\0' && number > 0 && number < UINT32_MAX;
}
