/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/columns.c -- describes and sets the columns of a container. */
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_columns.h"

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
    column_out->flags |=
        (inferred ? 0 : KILN_COLUMN_DECLARED) |
        (column_list_has(list, field) ? KILN_COLUMN_USED : 0) |
        (list != NULL && column_list_find(list, 0, field) != 0 ? KILN_COLUMN_TOP : 0);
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

/* ---- setting --------------------------------------------------------------------------------- */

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
        return number != 0 ? column_list_remove(list, number) : rc;
    }
    if ((column->flags & KILN_COLUMN_TOP) != 0) {
        if (number == 0)
            FTK_TRY(column_list_insert(dict, list, 0, *previous_inout, column->field, &number));
        list->paths[number].first_id = number != 0 ? column->first_id : 0;
        if (number != 0 && (column->flags & KILN_COLUMN_REPEATED) != 0)
            list->paths[number].repeated = true;
        *previous_inout = number != 0 ? number : *previous_inout;
    }

    /* The keys of a map cannot grow the list without bound. */
    if (column->type != 0 &&
        (column_list_traits(list, column->field) != NULL || traits.flags != 0 ||
         column->type != column_list_type(dict, list, column->field) ||
         (traits.origin != KILN_ORIGIN_TYPED &&
          (number != 0 || list->trait_count < KILN_COLUMNS_TOP_MAX))))
        rc = column_list_traits_set(list, traits);
out:
    return rc;
}

static ftk_status
list_change(struct records_txn *state, kiln_container container, const kiln_column_info *columns,
            size_t count)
{
    const struct column_list *old = dict_container_of(state->dict, container)->columns;
    struct column_list *list;
    uint32_t previous = 0;
    ftk_status rc;

    FTK_TRY(column_list_copy(state->dict, container, old, &list));
    for (size_t i = 0; i < count; i++)
        FTK_TRY(column_enter(state->dict, list, &columns[i], &previous));
    if (!column_lists_equal(list, old))
        rc = records_columns_store(state, container, list);
out:
    column_list_release(list);
    return rc;
}

static ftk_status
column_retype(struct records_txn *state, kiln_container container, const kiln_column_info *to,
              columns_converter *convert)
{
    kiln_column_info from;
    ftk_status rc;

    FTK_TRY(dict_field_scope_check(state->dict, container, to->field));
    FTK_TRY(columns_describe(state, container, to->field, &from));
    if (to->type == 0 || to->type == from.type)
        goto out;
    FTK_TRY(dict_field_type_widen(state, to->field, true));
    if (!records_columns_allowed(state, false) || to->type == KILN_ANY)
        goto out;
    if (!dict_field_is_narrow(state->dict, to->field))
        FTK_TRY(FTK_FAIL(FTK_CONSTRAINT, "the field was defined with the type any, and keeps it"));
    if (!column_list_may_have(dict_container_of(state->dict, container)->columns, to->field))
        goto out;
    FTK_ASSERT(convert != NULL);
    FTK_TRY(list_change(state, container, &(kiln_column_info){to->field, .type = KILN_ANY}, 1));
    FTK_TRY(convert(state->txn, container, &from, to));
    rc = records_enter_write(state->txn, &state); /* the public calls have left the records layer */
out:
    return rc;
}

ftk_status
columns_set(struct records_txn *state, kiln_container container, const kiln_column_info *columns,
            size_t count, columns_converter *convert)
{
    const bool lists = records_columns_allowed(state, false);
    kiln_txn *txn = state->txn;
    struct ftk_error error;
    ftk_status rc = kiln_savepoint(txn);

    if (rc != FTK_OK)
        return rc;
    FTK_TRY(records_enter_write(txn, &state));
    if (lists)
        FTK_TRY(records_columns_start(state, false));
    for (size_t i = 0; i < count; i++)
        FTK_TRY(column_retype(state, container, &columns[i], convert));
    if (lists)
        FTK_TRY(list_change(state, container, columns, count));
out:
    if (rc != FTK_OK) {
        ftk_error_copy(&error, rc);
        (void)kiln_savepoint_rollback(txn); /* it fails only if the transaction has */
        ftk_error_set(&error);
    } else {
        rc = kiln_savepoint_release(txn);
    }
    extension_enter(txn);
    return rc;
}
