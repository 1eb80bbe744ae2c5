/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_feed.c -- passes the changes of records to the change feed. */
#include "engine/records/store/records_state.h"
#include "internal/kiln_frontend.h"

kiln_status
kiln_txn_reindexes(kiln_txn *txn, bool reindexes)
{
    struct records_txn *state = *extension_txn(txn).state;
    const ftk_status rc = reindexes ? records_enter_write(txn, &state) : FTK_OK;

    if (rc == FTK_OK && state != NULL)
        state->reindexes = reindexes;
    return extension_answer(txn, rc);
}

static kiln_slice
body_of(const struct kiln_record *record)
{
    return (kiln_slice){record->body != NULL ? record->body : (const void *)"", record->body_bytes};
}

ftk_status
records_feed_stage(struct records_txn *state, const struct dict_container *container,
                   struct feed_record change, const struct kiln_record *record)
{
    const struct record_gather *gather = &state->gathers[container->position];
    struct kiln_record *old = &state->record_old;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(gather->feed_known && gather->feed != KILN_FEED_OFF);
    change.container = container->number;
    if (record != NULL)
        change.body = body_of(record);
    if (gather->feed == KILN_FEED_OLD && change.type != KILN_CHANGE_INSERT) {
        if (old->stored.directory_bytes > 0)
            FTK_TRY(records_parts_read(state, container, change.id, old));
        change.old_body = body_of(old);
        change.old_version = old->stored.version;
    }
    rc = feed_hooks.record_stage(state->txn, &change);
out:
    return rc;
}

ftk_status
records_feed_clear(struct records_txn *state, const struct dict_container *container)
{
    static const uint8_t first_key[8] = {[7] = 1}; /* key 0 has the highest id */
    const bool with_old = state->gathers[container->position].feed == KILN_FEED_OLD;
    struct feed_record change = {.type = KILN_CHANGE_DELETE};
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_seek(cursor, first_key, sizeof(first_key)); rc == FTK_OK;
         rc = kiln_cursor_next(cursor)) {
        FTK_TRY(records_cursor_read(state, container, cursor, &change.id,
                                    with_old ? &state->record_old : NULL));
        FTK_TRY(records_feed_stage(state, container, change, NULL));
        feed_hooks.keep(state->txn);
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}
