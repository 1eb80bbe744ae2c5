/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/columns/columns_scan.c -- see columns_scan.h. */
#include "engine/records/columns/columns_scan.h"

#include "engine/records/store/records_columns.h"
#include "kiln_ranges.h"

enum {
    POLL_RECORDS = 256,
    DAMAGED_IDS_MAX = 1 << 14 /* in a row; a page has fewer records */
};

ftk_status
columns_scan(struct records_txn *state, struct column_list *list, bool skips_damage,
             columns_poll *poll, void *context)
{
    kiln_record_cursor *cursor = NULL;
    struct kiln_record record;
    uint64_t count, passed = 0, id;
    uint32_t damaged = 0;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(kiln_container_count(state->txn, list->container, &count));
    FTK_TRY(kiln_record_cursor_open(state->txn, list->container, 0, &cursor));
    for (uint64_t n = 1; rc == FTK_OK; n++) {
        if (n % POLL_RECORDS == 0)
            FTK_TRY(poll(context, n < count ? n : count, count));
        if (damaged > 0)
            rc = kiln_record_cursor_seek(cursor, passed, KILN_SEEK_BEHIND);
        if (rc == FTK_OK)
            rc = kiln_record_cursor_next(cursor, &id, NULL);
        if (rc == FTK_OK) {
            passed = id - 1;
            rc = kiln_record_get_fields(state->txn, list->container, id, NULL, 0, &record);
        }
        passed++; /* the record's id, or else the first that the damaged page may have */
        damaged = rc == FTK_CORRUPT ? damaged + 1 : 0;
        if (rc == FTK_OK)
            rc = column_list_learn(state->dict, list, id, &record);
        else if (rc == FTK_CORRUPT && skips_damage && damaged < DAMAGED_IDS_MAX)
            rc = FTK_OK;
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_record_cursor_close(cursor);
    record_release(&record);
    return rc;
}

/* The columns keep their order.  A full list gives up its vacant paths, which makes space for those
 * that it has turned away. */
static ftk_status
list_compute(struct records_txn *state, struct column_list *list, columns_poll *poll, void *context)
{
    uint64_t count;
    ftk_status rc;

    FTK_TRY(kiln_container_count(state->txn, list->container, &count));
    column_list_forget(list, count > 0 || column_list_is_full(list));
    do {
        list->reopened = false;
        FTK_TRY(columns_scan(state, list, false, poll, context));
        FTK_TRY(column_list_prune(list));
    } while (list->reopened);
    list->complete = true;
out:
    return rc;
}

ftk_status
columns_relist(kiln_txn *txn, bool *differs_out, columns_poll *poll, void *context)
{
    const struct dict_container *container;
    struct column_list *list = NULL;
    struct records_txn *state;
    struct dict *walked = NULL;
    ftk_status rc;

    FTK_TRY(differs_out != NULL ? records_enter(txn, &state) : records_enter_write(txn, &state));
    dict_retain(walked = state->dict);
    for (struct dict_walk walk = dict_walk_begin(&walked->containers);
         (container = dict_walk_next(&walk)) != NULL;) {
        column_list_release(list);
        FTK_TRY(column_list_copy(state->dict, container->number, container->columns, &list));
        rc = list_compute(state, list, poll, context);
        const bool differs = rc == FTK_OK && !column_lists_equal(list, container->columns);

        FTK_TRY(rc == FTK_CORRUPT ? FTK_OK : rc); /* a damaged container keeps its list */
        if (differs && differs_out != NULL) {
            *differs_out = true;
            break;
        }
        if (differs) {
            FTK_TRY(records_enter_write(txn, &state)); /* the scan has left the layer */
            FTK_TRY(records_columns_store(state, list));
        }
    }
out:
    column_list_release(list);
    dict_release(walked);
    return extension_answer(txn, rc);
}
