/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict_scope.c -- which fields a container may use.
 *
 * A container sees its local fields, and the shared fields whose names none of those has.  Its
 * records, defaults and indexes use only fields that it sees, so a name in a record is unambiguous.
 */
#include "engine/records/codec/record_edit.h"
#include "engine/records/dict/dict.h"

uint32_t
dict_field_resolve(const struct dict *dict, uint32_t container, const char *name, size_t name_bytes)
{
    uint32_t local = container == 0 ? 0 : dict_local_find(dict, container, name, name_bytes);

    return local != 0 ? local : dict_find(dict, DICT_KIND_FIELD, name, name_bytes);
}

uint32_t
dict_field_seen(const struct dict *dict, uint32_t container, uint32_t field)
{
    const struct dict_name *name = dict_map_get(&dict->fields, field);

    if (name == NULL)
        return 0;
    if (name->container != 0 || dict->local_count == 0 ||
        !dict_field_is_hidden(dict, container, name))
        return field;
    return dict_field_resolve(dict, container, name->name, name->name_bytes);
}

bool
dict_field_is_narrow(const struct dict *dict, uint32_t number)
{
    const struct dict_name *name = dict_map_get(&dict->fields, number);

    return name != NULL && name->narrow;
}

kiln_type
dict_column_type(const struct dict *dict, uint32_t container, uint32_t field)
{
    if (dict->types.types[field] != KILN_ANY || container == 0)
        return (kiln_type)dict->types.types[field];
    const struct column_list *list = dict_container_of(dict, container)->columns;

    return column_list_admits(list, field) ? column_list_type(dict, list, field) : KILN_ANY;
}

kiln_type
dict_member_type(const struct dict *dict, uint32_t container, uint32_t field)
{
    const struct column_list *list = dict_container_of(dict, container)->columns;

    if (list != NULL && column_list_find(list, 0, field) != 0)
        return (kiln_type)dict->types.types[field];
    return dict_column_type(dict, container, field);
}

ftk_status
dict_field_scope_check(const struct dict *dict, uint32_t container, uint32_t field)
{
    const struct dict_name *name = dict_map_get(&dict->fields, field);

    if (name == NULL || name->container == container)
        return FTK_OK;
    if (name->container != 0)
        return FTK_FAIL(FTK_CONSTRAINT, "field '%.80s' is local to container '%.80s'", name->name,
                        dict_container_of(dict, name->container)->name);
    if (dict_field_is_hidden(dict, container, name))
        return FTK_FAIL(FTK_CONSTRAINT,
                        "container '%.80s' has a local field '%.80s', which hides the shared one",
                        dict_container_of(dict, container)->name, name->name);
    return FTK_OK;
}

ftk_status
dict_record_scope_check(const struct dict *dict, uint32_t container,
                        const struct kiln_record *record)
{
    ftk_status rc = FTK_OK;

    if (dict->local_count == 0)
        return rc;
    for (uint32_t i = 0; i < record->item_count && rc == FTK_OK; i++) {
        uint32_t field = record_item_owner(record, i);

        /* A null does not count as a use of a shared field, which may have been hidden since. */
        if (record->items[i].field != 0 || dict_field_container(dict, field) != 0)
            rc = dict_field_scope_check(dict, container, field);
    }
    return rc;
}

ftk_status
dict_columns_check(const struct dict *dict, const struct dict_container *container,
                   const struct kiln_record *record)
{
    const struct column_list *list = container->columns;
    struct kiln_record copy;
    ftk_status rc;

    if (list == NULL || !list->complete || column_list_covers(dict, list, record))
        return FTK_OK;
    /* The list may lack an array without values, if a local field had hidden its field. */
    record_init(&copy);
    FTK_TRY(kiln_record_copy(&copy, record));
    for (uint32_t first = 0; first < copy.item_count;) {
        const uint32_t end = record_marks_end(&copy, first);

        if (record_item_mark(&copy, end - 1) == KILN_MARK_CLOSE)
            record_range_remove(&copy, first, end);
        else
            first = end;
    }
    if (!column_list_covers(dict, list, &copy))
        rc = FTK_FAIL(FTK_CORRUPT, "the container's list of columns does not describe it");
out:
    record_release(&copy);
    return rc;
}

ftk_status
dict_computed_refuse(const struct dict *dict, uint32_t container)
{
    struct dict_walk walk = dict_walk_begin(&dict->fields);
    const struct dict_name *name;

    while ((name = dict_walk_next(&walk)) != NULL)
        if (name->computed && name->container == container)
            return FTK_FAIL(FTK_CONSTRAINT,
                            "container '%.60s' has the computed field '%.60s', for a generated "
                            "column or an index on an expression; write its records through SQL",
                            dict_container_of(dict, container)->name, name->name);
    return FTK_OK;
}
