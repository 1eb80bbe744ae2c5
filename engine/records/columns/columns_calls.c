/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/columns/columns_calls.c -- the calls of kiln_columns.h that may read records. */
#include "engine/records/columns/columns_convert.h"
#include "engine/records/store/records_columns.h"

enum { POLL_RECORDS = 256 };

/* Add the paths of the stored records to a list. */
static ftk_status
records_learn(struct records_txn *state, kiln_container container, struct column_list *list,
              const kiln_column_visitor *visitor)
{
    kiln_record_cursor *cursor = NULL;
    struct kiln_record record;
    uint64_t count, id;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(kiln_container_count(state->txn, container, &count));
    FTK_TRY(kiln_record_cursor_open(state->txn, container, 0, &cursor));
    for (uint64_t n = 1; (rc = kiln_record_cursor_next(cursor, &id, NULL)) == FTK_OK; n++) {
        FTK_TRY(kiln_record_get_fields(state->txn, container, id, NULL, 0, &record));
        FTK_TRY(column_list_learn(state->dict, list, id, &record));
        if (n % POLL_RECORDS == 0)
            FTK_TRY(visitor->poll(visitor->context, n, count));
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_record_cursor_close(cursor);
    record_release(&record);
    return rc;
}

kiln_status
kiln_columns_each(kiln_txn *txn, kiln_container container, kiln_column_visitor *visitor)
{
    const struct dict_container *found;
    struct column_list *list = NULL;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(column_list_copy(state->dict, container, found->columns, &list));
    visitor->is_stored = list->complete;
    if (!list->complete && visitor->poll != NULL)
        FTK_TRY(records_learn(state, container, list, visitor));
    for (uint32_t number = 1; number <= list->path_count; number++) {
        const struct column_path *path = &list->paths[number];
        kiln_column_info column = columns_info(state->dict, list, path->field);

        column.parent = path->parent;
        column.first_id = path->first_id;
        column.flags |= KILN_COLUMN_USED | (path->parent == 0 ? KILN_COLUMN_TOP : 0) | path->flags;
        FTK_TRY(visitor->each(visitor->context, &column));
    }
out:
    column_list_release(list);
    return extension_answer(txn, rc);
}

kiln_status
kiln_columns_set(kiln_txn *txn, kiln_container container, const kiln_column_info *columns,
                 size_t count)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    for (size_t i = 0; i < count; i++)
        if ((unsigned)columns[i].type > KILN_ANY || columns[i].origin >= KILN_ORIGIN_COUNT)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a column has an unknown type or origin"));
    FTK_TRY(records_enter_write(txn, &state));
    for (size_t i = 0; i < count && container == 0; i++) {
        FTK_TRY(columns_describe(state, 0, columns[i].field, &(kiln_column_info){0}));
        FTK_TRY(dict_field_type_widen(state, columns[i].field, true));
    }
    if (container != 0 && (rc = records_container(state, container, &found)) == FTK_OK)
        rc = columns_set(state, container, columns, count, columns_convert);
out:
    return extension_change_answer(txn, rc);
}
