/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/first_write.c -- see engine/open/first_write.h. */
#include "engine/open/first_write.h"

#include "engine/open/log_place.h"
#include "engine/open/names.h"
#include "engine/open/open_internal.h"

/* With KILN_SHARED, the open is that of a tenure, or has found guests.  Both write at once. */
enum { WRITING_FLAGS = KILN_SHARED | KILN_LOG_MOVED | KILN_WITHOUT_LOG | KILN_ACCEPT_LOSS };

static bool
header_stays(const kiln_db *db, const struct header *header)
{
    return header->flags == (db_header_flags(db) | HEADER_LOG_PLACE) &&
           header->versions_behind == 0 && header->history.ancestor_count < HEADER_ANCESTORS_MAX;
}

bool
first_write_may_wait(kiln_db *db, const struct header *header, bool whole)
{
    bool is_settled = false;

    if (db->read_only || !db_has_log(db)) /* there are no steps to defer */
        return false;
    if (db->made || db->archiving) /* the open itself changes the log's files */
        return false;
    if ((db->options.flags & WRITING_FLAGS) != 0 || db_has_host(db))
        return false;
    if (!whole || !header_stays(db, header))
        return false;
    return header_was_settled(db, &is_settled) == FTK_OK && is_settled;
}

ftk_status
first_write_prepare(kiln_db *db)
{
    ftk_status rc;

    FTK_TRY(db_names_sync(db));
    if (!db->names.are_durable)
        FTK_TRY(rfl_names_sync(db->log));
    rc = log_fence(db, false);
out:
    return rc;
}

/* A writer and a checkpoint may come at the same time. */
static ftk_status
prepare_once(kiln_db *db)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&db->first_write_mutex);
    if (!db_is_unwritten(db))
        goto out;
    FTK_ASSERT(db->newest.id == db->durable_id && rfl_is_empty(db->log));
    FTK_TRY(db_check_failed(db));
    FTK_TRY(first_write_prepare(db));
    atomic_store(&db->first_write, NULL);
out:
    ftk_mutex_unlock(&db->first_write_mutex);
    return rc;
}

void
first_write_defer(kiln_db *db)
{
    atomic_store(&db->first_write, prepare_once);
}
