/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/suspend.c -- see engine/open/suspend.h. */
#include "engine/open/suspend.h"

#include "engine/maintain/compact.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/worker.h"
#include "engine/open/marked_pages.h"
#include "ftk/lease.h"
#include "ftk/unlock.h"
#include "rfl/rfl_suspend.h"

void
db_upkeep_stop(kiln_db *db)
{
    worker_stop(db);
    idle_stop(db);
}

void
db_upkeep_resume(kiln_db *db)
{
    worker_resume(db);
    idle_resume(db);
}

uint64_t
db_task_errors(kiln_db *db)
{
    uint64_t errors;

    ftk_mutex_lock(&db->worker.mutex);
    errors = db->worker.errors;
    ftk_mutex_unlock(&db->worker.mutex);
    return errors;
}

bool
db_has_task(kiln_db *db, uint64_t errors_before)
{
    bool running;

    ftk_mutex_lock(&db->worker.mutex);
    running = db->worker.running && db->worker.errors == errors_before;
    ftk_mutex_unlock(&db->worker.mutex);
    return running;
}

bool
db_has_upkeep(kiln_db *db)
{
    return (atomic_load(&db->merger.layers) > 0 && atomic_load(&db->merger.paces)) ||
           idle_is_working(db);
}

/* ---- marks ---- */

static void
mark_clear(struct ftk_file *file, uint64_t *mark_inout)
{
    if (*mark_inout != 0)
        (void)ftk_file_mark(file, *mark_inout, false);
    *mark_inout = 0;
}

static void
reader_marks_clear(kiln_db *db, struct suspension *suspension)
{
    const uint64_t reader = suspension->reader;

    mark_clear(db->data, &suspension->reader);
    if (reader != 0)
        (void)ftk_file_mark(db->lock_file, root_mark_unknown(reader), false);
}

static void
marks_clear(kiln_db *db, struct suspension *suspension)
{
    if (suspension->checkpoint != 0)
        (void)ftk_file_mark(db->lock_file, root_mark_of(&db->newest), false);
    mark_clear(db->data, &suspension->checkpoint);
    reader_marks_clear(db, suspension);
}

/* Rule 2.  A reader that begins later pins the published snapshot. */
static ftk_status
marks_set(kiln_db *db, bool failed, struct suspension *suspension)
{
    const uint64_t durable = atomic_load(&db->events.checkpoint_id);
    ftk_status rc = FTK_OK;

    *suspension = (struct suspension){.checkpoint = durable};
    if (durable > 1 && (failed || compact_is_read_before(db, durable)))
        suspension->reader = durable - 1;
    if (suspension->checkpoint != 0)
        FTK_TRY(ftk_file_mark(db->data, suspension->checkpoint, true));
    if (suspension->checkpoint != 0 && !failed)
        FTK_TRY(ftk_file_mark(db->lock_file, root_mark_of(&db->newest), true));
    if (suspension->reader != 0) {
        FTK_TRY(ftk_file_mark(db->data, suspension->reader, true));
        rc = ftk_file_mark(db->lock_file, root_mark_unknown(suspension->reader), true);
    }
out:
    return rc;
}

void
db_suspension_review(kiln_db *db, struct suspension *suspension)
{
    if (suspension->reader != 0 && atomic_load(&db->failed) == FTK_OK &&
        !compact_is_read_before(db, suspension->checkpoint))
        reader_marks_clear(db, suspension);
}

/* ---- locks ---- */

static void
locks_release(kiln_db *db)
{
    ftk_file_unlock(db->data);
    ftk_file_unlock(db->lock_file);
    (void)ftk_file_mark(db->lock_file, PASSING_MARK, false);
}

/* Rule 1. */
static ftk_status
pages_secure(kiln_db *db, struct suspension *suspension)
{
    ftk_status rc;

    FTK_TRY(checkpointer_run(db->checkpointer, false));
    if (cache_dirty_bytes(db->cache) > 0)
        FTK_TRY(FTK_FAIL(FTK_WOULDBLOCK, "%s still has dirty pages", db->path));
    FTK_ASSERT(atomic_load(&db->events.checkpoint_id) == db->newest.id &&
               db_published_id(db) == db->newest.id);
    rc = marks_set(db, false, suspension);
out:
    return rc;
}

ftk_status
db_suspend(kiln_db *db, struct suspension *suspension_out)
{
    ftk_status rc;

    FTK_ASSERT(db->tenure != NULL && db->log != NULL);
    *suspension_out = (struct suspension){0};
    rc = atomic_load(&db->failed) == FTK_OK ? pages_secure(db, suspension_out) : FTK_OK;
    if (atomic_load(&db->failed) != FTK_OK) {
        checkpointer_stop(db->checkpointer);
        (void)marks_set(db, true, suspension_out);
    } else if (rc != FTK_OK) {
        marks_clear(db, suspension_out);
        return rc;
    }
    space_grower_end(db->space);
    rfl_suspend(db->log);
    ftk_lease_suspend(db->lock_file);
    locks_release(db);
    return FTK_OK;
}

static ftk_status
displaced(const kiln_db *db)
{
    return FTK_FAIL(FTK_CONFLICT, "another process has opened %s for writing", db->path);
}

ftk_status
db_resume(kiln_db *db, struct suspension *suspension, bool (*is_unchanged)(kiln_db *db))
{
    ftk_status rc;

    if (atomic_load(&db->failed) != FTK_OK || rfl_has_failed(db->log))
        return displaced(db);
    (void)ftk_file_mark(db->lock_file, PASSING_MARK, true);
    FTK_TRY(ftk_file_lock(db->lock_file, true));
    FTK_TRY(ftk_file_lock(db->data, true));
    if (!is_unchanged(db) || !ftk_lease_resume(db->lock_file))
        FTK_TRY(displaced(db));
    rc = rfl_resume(db->log);
    if (rc != FTK_OK) {
        ftk_lease_suspend(db->lock_file);
        goto out;
    }
    marks_clear(db, suspension);
    space_grow_ahead(db->space);
out:
    if (rc != FTK_OK)
        locks_release(db);
    return rc;
}
