/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/dict_compare.c -- the differences between two versions of the dictionary.
 *
 * An entry that both versions share is skipped.  Other entries are compared by their contents,
 * because a dictionary that was loaded from its rows shares nothing.
 */
#include <string.h>

#include "engine/records/schema/records_schema.h"
#include "internal/kiln_frontend.h"

struct comparison {
    const struct dict *before, *after;
    void (*each)(void *context, kiln_container container, kiln_field field, bool is_new);
    void *context;
};

static void
containers_compare(void *context, uint32_t number, const void *before, const void *after)
{
    const struct comparison *comparison = context;
    const struct dict_container *a = before, *b = after;

    if (a == NULL || b == NULL || a->coll != b->coll || a->versions != b->versions ||
        strcmp(a->name, b->name) != 0 || a->defaults.size != b->defaults.size ||
        memcmp(a->defaults.data, b->defaults.data, a->defaults.size) != 0)
        comparison->each(comparison->context, number, 0, false);
    else if (!column_lists_equal(a->columns, b->columns))
        comparison->each(comparison->context, number, 0, true);
}

static bool
indexes_equal(const struct dict_index *a, const struct dict_index *b)
{
    uint8_t a_row[DICT_ROW_BYTES_MAX], b_row[DICT_ROW_BYTES_MAX];
    size_t size = dict_index_row_put(a_row, a);

    return a->coll == b->coll && a->keys == b->keys && size == dict_index_row_put(b_row, b) &&
           memcmp(a_row, b_row, size) == 0;
}

static void
indexes_compare(void *context, uint32_t number, const void *before, const void *after)
{
    const struct comparison *comparison = context;
    const struct dict_index *a = before, *b = after;

    (void)number;
    if (a != NULL && b != NULL && indexes_equal(a, b))
        return;
    if (a != NULL)
        comparison->each(comparison->context, a->container, 0, false);
    if (b != NULL)
        comparison->each(comparison->context, b->container, 0, false);
}

static void
fields_compare(void *context, uint32_t number, const void *before, const void *after)
{
    const struct comparison *comparison = context;
    const struct dict_name *a = before, *b = after;

    if (a != NULL && b != NULL && a->container == b->container && a->computed == b->computed &&
        a->narrow == b->narrow && strcmp(a->name, b->name) == 0)
        return;
    if (a != NULL)
        comparison->each(comparison->context, a->container, number, false);
    if (b != NULL && (a == NULL || a->container != b->container))
        comparison->each(comparison->context, b->container, number, true);
}

/* The type of a field is in an array, not in its entry. */
static void
types_compare(const struct comparison *comparison)
{
    enum { BLOCK_FIELDS = 512 };
    const struct record_types *a = &comparison->before->types, *b = &comparison->after->types;
    uint32_t count = a->count < b->count ? a->count : b->count;

    for (uint32_t first = 0; first < count; first += BLOCK_FIELDS) {
        uint32_t end = count - first < BLOCK_FIELDS ? count : first + BLOCK_FIELDS;

        if (memcmp(a->types + first, b->types + first, end - first) == 0)
            continue;
        for (uint32_t field = first; field < end; field++)
            if (a->types[field] != b->types[field] && a->types[field] != 0 && b->types[field] != 0)
                comparison->each(comparison->context,
                                 dict_field_container(comparison->after, field), field, false);
    }
}

kiln_status
kiln_dictionary_compare(kiln_txn *txn, const kiln_dictionary *earlier,
                        void (*each)(void *context, kiln_container container, kiln_field field,
                                     bool is_new),
                        void *context, kiln_dictionary **current_out)
{
    const struct dict *before = (const void *)earlier;
    const struct dict_map none = {0};
    struct records_txn *state;
    ftk_status rc;

    if (each == NULL || current_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "each or current_out is NULL"));
    *current_out = NULL;
    FTK_TRY(records_enter(txn, &state));
    FTK_ASSERT(!state->dict_own); /* so it cannot change any more */
    struct dict *after = state->dict;
    struct comparison comparison = {before, after, each, context};
    dict_map_compare(before != NULL ? &before->containers : &none, &after->containers,
                     containers_compare, &comparison);
    if (before != NULL) {
        dict_map_compare(&before->index_map, &after->index_map, indexes_compare, &comparison);
        dict_map_compare(&before->fields, &after->fields, fields_compare, &comparison);
        types_compare(&comparison);
    }
    dict_retain(after);
    *current_out = (void *)after;
out:
    return extension_answer(txn, rc);
}

void
kiln_dictionary_release(kiln_dictionary *dictionary)
{
    dict_release((void *)dictionary);
}
