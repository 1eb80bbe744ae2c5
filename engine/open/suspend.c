/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/suspend.c -- see engine/open/suspend.h. */
#include "engine/open/suspend.h"

#include "cache/cache_portion.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/worker.h"
#include "engine/open/log_place.h"
#include "engine/open/marked_pages.h"
#include "ftk/lease.h"
#include "ftk/origin.h"
#include "ftk/unlock.h"
#include "rfl/rfl_suspend.h"

enum {
    KEPT_LOG_BYTES = 1 << 20, /* rule 1 */
    KEPT_CACHE_PART = 16,     /* for the dirty pages of all suspended databases of the process */
};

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

static bool
is_marked(const struct suspension *suspension, uint64_t snapshot)
{
    for (size_t i = 0; i < suspension->count; i++)
        if (suspension->marks[i].snapshot == snapshot)
            return true;
    return false;
}

static ftk_status
mark_add(kiln_db *db, struct suspension *suspension, uint64_t snapshot, uint64_t root_mark)
{
    const ftk_status rc = ftk_file_mark(db->lock_file, root_mark, true);

    FTK_ASSERT(suspension->count < SUSPENSION_MARKS_MAX && root_mark_is_of(root_mark, snapshot));
    suspension->marks[suspension->count++] = (struct suspension_mark){snapshot, root_mark};
    return rc != FTK_OK || snapshot == 0 ? rc : ftk_file_mark(db->data, snapshot, true);
}

static void
marks_clear(kiln_db *db, struct suspension *suspension, size_t kept)
{
    while (suspension->count > kept) {
        const struct suspension_mark mark = suspension->marks[--suspension->count];

        (void)ftk_file_mark(db->data, mark.snapshot, false);
        (void)ftk_file_mark(db->lock_file, mark.root_mark, false);
    }
}

/* Rule 2.  A reader that begins later, or whose two words disagree, pins the published snapshot. */
static ftk_status
marks_set(kiln_db *db, bool failed, struct suspension *suspension)
{
    const uint64_t durable = db->durable_id;
    struct cache_slot *slot = NULL;
    bool unknown = failed && durable > 1;
    ftk_status rc;

    FTK_TRY(mark_add(db, suspension, durable, db->durable_root_mark));
    while (!unknown && (slot = cache_slot_next(db->cache, slot)) != NULL) {
        const uint64_t id = atomic_load(&slot->snapshot), root = atomic_load(&slot->root_mark);

        if (id == 0 || id >= durable || !root_mark_is_of(root, id) || is_marked(suspension, id))
            continue;
        unknown = suspension->count == SUSPENSION_MARKS_MAX - 1;
        if (!unknown)
            FTK_TRY(mark_add(db, suspension, id, root));
    }
    if (unknown)
        rc = mark_add(db, suspension, durable - 1, root_mark_unknown(durable - 1));
out:
    return rc;
}

void
db_suspension_review(kiln_db *db, struct suspension *suspension)
{
    if (suspension->count > 1 && atomic_load(&db->failed) == FTK_OK &&
        !compact_is_read_before(db, suspension->marks[0].snapshot))
        marks_clear(db, suspension, 1);
}

/* ---- locks ---- */

static void
locks_release(kiln_db *db)
{
    ftk_file_unlock(db->data);
    ftk_file_unlock(db->lock_file);
    (void)ftk_file_mark(db->lock_file, PASSING_MARK, false);
}

/* Without a ring the disk is full or remote, and a checkpoint spares the next owner some work. */
bool
db_suspension_needs_checkpoint(kiln_db *db)
{
    struct db_snapshot published;

    db_published_get(db, &published);
    if (atomic_load(&db->events.checkpoint_id) >= published.id)
        return cache_dirty_bytes(db->cache) > 0;
    return !db_has_host(db) || atomic_load(&db->wrote_early) ||
           published.lsn > atomic_load(&db->durable_lsn) + KEPT_LOG_BYTES ||
           cache_process_dirty_bytes() > cache_limit() / KEPT_CACHE_PART ||
           ftk_file_is_marked(db->lock_file, SECONDARY_MARK, SECONDARY_MARK);
}

static ftk_status
pages_secure(kiln_db *db, struct suspension *suspension)
{
    ftk_status rc = FTK_OK;

    if (db_published_id(db) != db->newest.id || db_suspension_needs_checkpoint(db))
        rc = checkpointer_run_here(db->checkpointer, false);
    if (rc != FTK_OK)
        return rc;
    if (db->durable_id == db->newest.id && cache_dirty_bytes(db->cache) > 0)
        return FTK_FAIL(FTK_WOULDBLOCK, "%s still has dirty pages", db->path);
    FTK_ASSERT(db->durable_id == db->newest.id || !atomic_load(&db->wrote_early));
    FTK_ASSERT(db_published_id(db) == db->newest.id);
    return marks_set(db, false, suspension);
}

/* Without a ring it never resumes.  The close note then spares the next reader a recovery. */
static bool
is_left_complete(kiln_db *db)
{
    if (db_has_host(db) || atomic_load(&db->failed) != FTK_OK)
        return false;
    return db->durable_id == db->newest.id && db->durable_coll_next == db->newest.coll_next;
}

ftk_status
db_suspend(kiln_db *db, struct suspension *suspension_out)
{
    ftk_status rc;

    FTK_ASSERT(db->tenure != NULL && db->log != NULL);
    *suspension_out = (struct suspension){0};
    checkpointer_suspend(db->checkpointer);
    rc = atomic_load(&db->failed) == FTK_OK ? pages_secure(db, suspension_out) : FTK_OK;
    if (atomic_load(&db->failed) != FTK_OK) {
        checkpointer_stop(db->checkpointer);
        marks_clear(db, suspension_out, 0);
        (void)marks_set(db, true, suspension_out);
    } else if (rc != FTK_OK) {
        marks_clear(db, suspension_out, 0);
        checkpointer_resume(db->checkpointer);
        return rc;
    }
    compact_owed_record(db);
    space_grower_end(db->space);
    rfl_suspend(db->log);
    if (is_left_complete(db))
        close_note_write(db);
    suspension_out->data_stamp = ftk_name_stamp(db->dir, DATA_FILE);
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
    if (ftk_name_stamp(db->dir, DATA_FILE) != suspension->data_stamp)
        FTK_TRY(displaced(db));
    if (!is_unchanged(db) || !ftk_lease_resume(db->lock_file))
        FTK_TRY(displaced(db));
    rc = rfl_resume(db->log);
    if (rc != FTK_OK) {
        ftk_lease_suspend(db->lock_file);
        goto out;
    }
    marks_clear(db, suspension, 0);
    space_grow_ahead(db->space);
    checkpointer_resume(db->checkpointer);
out:
    if (rc != FTK_OK)
        locks_release(db);
    return rc;
}
