/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/dict_numbers.c -- see dict_numbers.h. */
#include "engine/records/schema/dict_numbers.h"

#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"

kiln_status
dict_number_next_set(kiln_txn *txn, enum dict_numbered kind, uint32_t number)
{
    static const int kinds[] = {DICT_KIND_FIELD, DICT_KIND_CONTAINER, DICT_KIND_INDEX};
    struct records_txn *state;
    ftk_status rc = records_enter_write(txn, &state);

    if (rc == FTK_OK)
        *records_numbers(state, kinds[kind]) = number;
    return extension_change_answer(txn, rc);
}

/* With `creates`, the row of a container or an index gets its empty collection. */
static ftk_status
rows_copy(kiln_txn *from, kiln_txn *to, const char *name, bool creates)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, row;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(coll_open_internal(from, name, strlen(name), 0, &coll));
    FTK_TRY(kiln_cursor_open(from, coll, 0, &cursor));
    FTK_TRY(coll_open_internal(to, name, strlen(name), KILN_COLL_CREATE, &coll));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &row));
        const uint8_t *kind = key.data;

        FTK_TRY(extension_put(to, coll, key, row, KILN_PUT_REPLACE));
        if (creates && key.size == 5 && (*kind == DICT_KIND_CONTAINER || *kind == DICT_KIND_INDEX))
            FTK_TRY(dict_coll_open(to, *kind == DICT_KIND_INDEX ? 'i' : 'c', ftk_get_be32(kind + 1),
                                   KILN_COLL_CREATE, &(kiln_coll){0}));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A writer needs the task of an index that is not ready. */
kiln_status
dict_rows_copy(kiln_txn *from, kiln_txn *to)
{
    const ftk_status rc = rows_copy(from, to, DICT_COLLECTION, true);

    return rc != FTK_OK ? rc : rows_copy(from, to, TASK_COLLECTION, false);
}
