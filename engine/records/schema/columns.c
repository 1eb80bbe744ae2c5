/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/columns.c -- describes and sets the columns of a container. */
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_columns.h"
#include "ftk/mem.h"

/* ---- reading --------------------------------------------------------------------------------- */

kiln_column_info
columns_info(const struct dict *dict, const struct column_list *list, kiln_field field)
{
    const struct column_traits *traits = column_list_traits(list, field);

    return (kiln_column_info){.field = field,
                              .type = column_list_type(dict, list, field),
                              .flags = traits != NULL ? traits->flags : 0,
                              .origin =
                                  traits != NULL ? (uint8_t)traits->origin : KILN_ORIGIN_TYPED,
                              .base = (uint8_t)column_list_type(dict, NULL, field)};
}

ftk_status
columns_describe(struct records_txn *state, kiln_container container, kiln_field field,
                 kiln_column_info *column_out)
{
    const struct dict_container *found = NULL;
    const struct column_list *list;
    bool inferred;
    ftk_status rc;

    if (dict_field_name(state->dict, field) == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no field %u", field);
    if (container != 0)
        FTK_TRY(records_container(state, container, &found));
    FTK_TRY(dict_field_inferred_get(state, field, &inferred));
    list = found != NULL ? found->columns : NULL;
    *column_out = columns_info(state->dict, list, field);
    column_out->type = dict_column_type(state->dict, container, field);
    /* A field that 0.3.0 has widened counts as declared.  Loads must still read its cells as the
     * dates, booleans or numbers that its earlier values are. */
    if (column_out->base == KILN_ANY && state->dict->types.bases[field] != KILN_TEXT)
        column_out->origin = KILN_ORIGIN_VARIOUS;
    /* Declaring the shared type does not declare a placeholder of another. */
    inferred |= column_out->origin == KILN_ORIGIN_NONE && column_out->type != column_out->base;
    const uint32_t top = list != NULL ? column_list_find(list, 0, field) : 0;

    column_out->flags |=
        (inferred ? 0 : KILN_COLUMN_DECLARED) |
        (column_list_has(list, field) ? KILN_COLUMN_USED : 0) |
        (top != 0 ? KILN_COLUMN_TOP | (list->paths[top].flags & KILN_COLUMN_TABULAR) : 0);
    if (state->dict->types.types[field] == KILN_ANY && column_list_has_any_members(list, field))
        column_out->flags |= KILN_COLUMN_ANY_MEMBERS;
    if ((column_out->flags & KILN_COLUMN_DECLARED) == 0)
        column_out->lacks = 1u << KILN_DOUBLE; /* it may have every type; see column_type_bit */
out:
    return rc;
}

kiln_status
kiln_column_describe(kiln_txn *txn, kiln_container container, kiln_field field,
                     kiln_column_info *column_out)
{
    struct records_txn *state;
    ftk_status rc = records_enter(txn, &state);

    *column_out = (kiln_column_info){0};
    if (rc == FTK_OK)
        rc = columns_describe(state, container, field, column_out);
    return extension_answer(txn, rc);
}

kiln_status
kiln_member_type(kiln_txn *txn, kiln_container container, kiln_field field, kiln_type *type_out)
{
    struct records_txn *state;
    kiln_column_info column;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(columns_describe(state, container, field, &column));
    *type_out = container != 0 ? dict_member_type(state->dict, container, field) : column.type;
out:
    return extension_answer(txn, rc);
}

/* ---- setting --------------------------------------------------------------------------------- */

/* A later column of the same name inherits nothing. */
static ftk_status
column_remove(const struct dict *dict, struct column_list *list, uint32_t number)
{
    const uint32_t field = list->paths[number].field;
    const ftk_status rc = column_list_remove(list, number);

    if (rc != FTK_OK || column_list_traits(list, field) == NULL ||
        column_list_may_have(list, field))
        return rc;
    return column_list_traits_set(
        list, (struct column_traits){field, .type = (uint8_t)column_list_type(dict, NULL, field)});
}

/* *previous_inout is the number of the last top-level column that was set. */
static ftk_status
column_enter(const struct dict *dict, struct column_list *list, const kiln_column_info *column,
             uint32_t *previous_inout)
{
    const struct column_traits traits = {column->field, (uint8_t)column->type,
                                         column->flags & KILN_COLUMN_DECLARED, column->origin};
    uint32_t number = column_list_find(list, 0, column->field);
    ftk_status rc = FTK_OK;

    if ((column->flags & KILN_COLUMN_REMOVE) != 0) {
        *previous_inout = 0;
        return number != 0 ? column_remove(dict, list, number) : rc;
    }
    if ((column->flags & KILN_COLUMN_TOP) != 0 && number == 0) {
        const struct column_traits *own = column_list_traits(list, column->field);
        const bool is_widened = own != NULL && own->flags == 0 && traits.flags == 0;
        const bool is_open = list->complete && (is_widened || column->origin == KILN_ORIGIN_NONE);

        FTK_TRY(column_list_insert(dict, list, 0,
                                   (column->flags & KILN_COLUMN_LAST) != 0 ? list->path_count
                                                                           : *previous_inout,
                                   column->field, &number));
        if (is_open && list->paths[number].type == KILN_ANY) /* it has had no value */
            list->paths[number].lacks = column_types_other_than(0);
    }
    if ((column->flags & KILN_COLUMN_TOP) != 0 && number != 0) {
        list->paths[number].first_id = column->first_id;
        list->paths[number].flags &= (uint8_t)~COLUMN_PATH_VACANT;
        *previous_inout = number;
    }
    if (number != 0)
        list->paths[number].flags |= column->flags & (KILN_COLUMN_REPEATED | KILN_COLUMN_TABULAR);

    /* The keys of a map cannot grow the list without bound. */
    if (column->type == 0 || (traits.flags == 0 && !column_list_admits(list, column->field)))
        goto out;
    if (column_list_traits(list, column->field) != NULL || traits.flags != 0 ||
        column->type != column_list_type(dict, list, column->field) ||
        (traits.origin != KILN_ORIGIN_TYPED &&
         (number != 0 || list->trait_count < KILN_COLUMNS_TOP_MAX)))
        rc = column_list_traits_set(list, traits);
out:
    return rc;
}

/* One call of columns_set. */
struct setting {
    struct records_txn *state;
    kiln_container container;
    const kiln_column_info *columns;
    size_t count;
    columns_converter *convert;
    struct column_change *changes;
    bool converts;
};

/* With `widens`, it only gives the type any to the columns that are about to be converted. */
static ftk_status
list_change(const struct setting *setting, bool widens)
{
    const struct dict *dict = setting->state->dict;
    const struct column_list *old = dict_container_of(dict, setting->container)->columns;
    struct column_list *list;
    uint32_t previous = 0;
    ftk_status rc;

    FTK_TRY(column_list_copy(dict, setting->container, old, &list));
    for (size_t i = 0; i < setting->count; i++) {
        const kiln_column_info any = {setting->columns[i].field, .type = KILN_ANY};

        if (!widens || setting->changes[any.field].type != 0)
            FTK_TRY(column_enter(dict, list, widens ? &any : &setting->columns[i], &previous));
    }
    for (struct column_path *path = list->paths + 1; path <= list->paths + list->path_count;
         path++) {
        if (path->first_id < list->paths[path->parent].first_id)
            path->first_id = list->paths[path->parent].first_id;
        const uint8_t next = setting->changes[path->field].type;

        if (widens && next != 0 && next != KILN_ANY) /* a conversion needs no newer format */
            path->lacks = 0;
    }
    if (!column_lists_equal(list, old))
        rc = records_columns_store(setting->state, list);
out:
    column_list_release(list);
    return rc;
}

/* Widens the field if the type is another, and notes what the stored values then need. */
static ftk_status
column_retype(struct setting *setting, const kiln_column_info *to)
{
    struct records_txn *state = setting->state;
    const struct column_list *list;
    kiln_column_info from;
    ftk_status rc;

    FTK_TRY(dict_field_scope_check(state->dict, setting->container, to->field));
    FTK_TRY(columns_describe(state, setting->container, to->field, &from));
    if (to->type == 0 || setting->changes[to->field].is_set)
        goto out;
    setting->changes[to->field].is_set = true;
    if (to->type == from.type)
        goto out;
    FTK_TRY(dict_field_type_widen(state, to->field, true));
    if (to->type == KILN_ANY && from.type != KILN_DATETIME && from.type != KILN_DOUBLE &&
        from.origin != KILN_ORIGIN_EMPTY)
        goto out;
    if (!dict_field_is_narrow(state->dict, to->field))
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "the field was defined with the type any, and keeps it"));
    list = dict_container_of(state->dict, setting->container)->columns;
    if (setting->convert == NULL || !column_list_may_have(list, to->field) ||
        (to->flags == 0 && !column_list_admits(list, to->field)))
        goto out;
    setting->changes[to->field] =
        (struct column_change){(uint8_t)to->type, to->flags, from.origin, true};
    setting->changes[to->field].flags |= from.flags & KILN_COLUMN_TOP;
    setting->converts = true;
out:
    return rc;
}

static ftk_status
setting_run(kiln_txn *txn, void *context)
{
    struct setting *setting = context;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &setting->state));
    FTK_TRY(FTK_NEW_ARRAY(&setting->changes, setting->state->dict->types.count + 1));
    FTK_TRY(records_columns_start(setting->state));
    for (size_t i = setting->count; i > 0; i--) /* a field's last type is the one that stays */
        FTK_TRY(column_retype(setting, &setting->columns[i - 1]));
    if (setting->converts) {
        FTK_TRY(list_change(setting, true));
        FTK_TRY(setting->convert(txn, setting->container, setting->changes));
        FTK_TRY(records_enter_write(txn, &setting->state)); /* its calls have left the layer */
    }
    rc = list_change(setting, false);
out:
    ftk_free(setting->changes);
    return rc;
}

ftk_status
columns_set(struct records_txn *state, kiln_container container, const kiln_column_info *columns,
            size_t count, columns_converter *convert)
{
    struct setting setting = {state, container, columns, count, .convert = convert};
    kiln_txn *txn = state->txn;
    struct ftk_error error;
    ftk_status rc;

    if (convert == NULL) /* a program may have a bulk builder open, which allows no savepoint */
        return records_define(state, setting_run, &setting);
    FTK_TRY(kiln_savepoint(txn));
    if ((rc = setting_run(txn, &setting)) != FTK_OK) {
        ftk_error_copy(&error, rc);
        (void)kiln_savepoint_rollback(txn); /* it fails only if the transaction has */
        ftk_error_set(&error);
    } else {
        rc = kiln_savepoint_release(txn);
    }
out:
    extension_enter(txn);
    return rc;
}
