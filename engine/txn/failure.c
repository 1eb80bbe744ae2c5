/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/failure.c -- the first final error, after which the database refuses writes. */
#include <errno.h>

#include "engine/txn/commit_watch.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "engine/txn/db_state.h"
#include "engine/txn/events.h"
#include "ftk/fork.h"

ftk_status
db_fail(kiln_db *db, ftk_status status)
{
    FTK_ASSERT(status != FTK_OK);
    ftk_mutex_lock(&db->error_mutex);
    if (atomic_load(&db->failed) == FTK_OK) {
        db->error = *ftk_error_last();
        db->error.status = status;
        atomic_store(&db->failed, (int)status);
        event_tell(db, &(kiln_event){.kind = KILN_EVENT_FAILED, .status = (kiln_status)status},
                   FTK_LOG_ERROR, "%s now refuses writes: %s", db->path, db->error.text);
    }
    ftk_mutex_unlock(&db->error_mutex);
    if (db->sink != NULL)
        db->sink->ops->failed(db);
    if (db_has_host(db))
        db_host.failed(db);
    commit_watch_wake_all(&db->watch);
    return status;
}

ftk_status
db_fail_if_final(kiln_db *db, ftk_status status)
{
    return ftk_error_passes(status) ? status : db_fail(db, status);
}

ftk_status
db_check_failed(kiln_db *db)
{
    if (FTK_LIKELY(atomic_load_explicit(&db->failed, memory_order_acquire) == FTK_OK))
        return FTK_OK;
    return FTK_FAIL(FTK_FAILED, "refused after an earlier error: %s (%s:%d)", db->error.text,
                    db->error.file, db->error.line);
}

static _Thread_local bool muted;

void
db_answers_mute(void)
{
    muted = true;
}

ftk_status
db_answer_error(kiln_db *db, ftk_status status)
{
    /* In the child of a fork a thread that is not there may have the mutex for ever. */
    if (!muted && FTK_LIKELY(db->forks == ftk_forks())) {
        db = db->handle;
        ftk_mutex_lock(&db->error_mutex);
        ftk_error_copy(&db->call_error, status);
        ftk_mutex_unlock(&db->error_mutex);
    }
    return status;
}

void
db_answer_last(kiln_db *db, struct ftk_error *error)
{
    if (db_check_process(db) != FTK_OK) {
        *error = *ftk_error_last();
        return;
    }
    ftk_mutex_lock(&db->error_mutex);
    *error = db->call_error;
    ftk_mutex_unlock(&db->error_mutex);
}

ftk_status
db_check_process(const kiln_db *db)
{
    if (FTK_LIKELY(db->forks == ftk_forks()))
        return FTK_OK;
    return FTK_FAIL(FTK_STATE, "%s was opened before this process was forked: open it again here",
                    db->path);
}

ftk_status
db_write_refusal(const kiln_db *db)
{
    const kiln_db *handle = db->handle;

    if (handle->denial == 0)
        return FTK_FAIL(FTK_READONLY, "the database is open read-only");
    return FTK_FAIL_OS(FTK_READONLY, handle->denial,
                       "attempt to write a readonly database: no write permission for %.150s: %s",
                       handle->path,
                       handle->denial == EROFS   ? "Read-only file system"
                       : handle->denial == EPERM ? "Operation not permitted"
                                                 : "Permission denied");
}
