/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_db.c -- kiln.h: databases. */
#include <sys/stat.h>

#include "engine/api/api_internal.h"
#include "engine/api/api_runtime.h"
#include "engine/api/api_unbound.h"
#include "engine/db/receipts.h"
#include "engine/db/txn.h"
#include "engine/maintain/load_trim.h"
#include "engine/open/log_place.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/recovery/early.h"
#include "engine/share/guest_watch.h"
#include "engine/share/share.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "ftk/clock.h"
#include "ftk/dir_queue.h"
#include "ftk/interrupt.h"
#include "ftk/lease.h"
#include "internal/kiln_frontend.h"
#include "kiln.h"

/*
 * A file lock cannot be awaited with a time limit, so the open is retried at growing intervals.
 * Only the first waiter of the directory's queue tries.  At its deadline any waiter tries once, so
 * that a stopped process at the front cannot make it fail on a database that is free.
 */
static ftk_status
open_waiting(const char *path, const kiln_options *options, kiln_db **db_out)
{
    enum { PAUSE_NS_FIRST = 1000000, PAUSE_NS_MAX = 16000000, PAUSE_NS_QUEUED = 4000000 };
    const bool queues = path != NULL && !(options->flags & (KILN_SECONDARY | KILN_MEMORY));
    uint64_t retry_ns = PAUSE_NS_FIRST, deadline_ns = UINT64_MAX;
    struct ftk_dir_queue *queue = NULL;
    ftk_status rc;

    if (options->wait_ms == 0)
        return share_open(path, options, db_out);
    if (options->wait_ms != UINT32_MAX)
        deadline_ns = ftk_clock_ns() + options->wait_ms * UINT64_C(1000000);
    do {
        uint64_t now_ns = ftk_clock_ns(), pause_ns = PAUSE_NS_QUEUED;

        if (queue == NULL && queues)
            queue = ftk_dir_queue_join(path);
        if (now_ns >= deadline_ns || ftk_dir_queue_is_first(queue)) {
            rc = share_open(path, options, db_out);
            if (rc != FTK_INUSE || now_ns >= deadline_ns)
                break;
            pause_ns = retry_ns;
            retry_ns = retry_ns < PAUSE_NS_MAX ? 2 * retry_ns : retry_ns;
        }
        ftk_clock_sleep_ns(pause_ns < deadline_ns - now_ns ? pause_ns : deadline_ns - now_ns);
        rc = ftk_interrupt_check();
    } while (rc == FTK_OK);
    ftk_dir_queue_leave(queue);
    return rc;
}

/* A further open of a database, such as a client's or one that checks a secret, must not lift the
 * database's cache_bytes to the default.  So an open without cache_bytes inherits them. */
static ftk_status
open_inheriting(const char *path, const kiln_options *options, kiln_db **db_out)
{
    const bool has_dir = path != NULL && !(options->flags & KILN_MEMORY);
    kiln_options own = *options;
    struct stat dir;
    ftk_status rc;

    if (has_dir && own.cache_bytes == 0 && stat(path, &dir) == 0)
        own.cache_bytes = cache_request_find(dir.st_dev, dir.st_ino);
    FTK_TRY(open_waiting(path, &own, db_out));
    if (has_dir && stat(path, &dir) == 0) /* the open may have created it */
        cache_request_place(&(*db_out)->cache_request, dir.st_dev, dir.st_ino);
out:
    return rc;
}

static ftk_status
open_as(ftk_status (*open)(const char *, const kiln_options *, kiln_db **), const char *path,
        const kiln_options *options, bool may_bind, kiln_db **db_out)
{
    kiln_options known = KILN_OPTIONS_INIT;
    ftk_status rc = FTK_OK;

    *db_out = NULL;
    if (options != NULL)
        rc = struct_options_read(options, "kiln_options", &known, sizeof(known));
    if (rc == FTK_OK)
        rc = may_bind ? binding_open(open, path, &known, db_out) : open(path, &known, db_out);
    if (rc == FTK_OK && (*db_out)->guest == NULL)
        db_monitor.begin(*db_out);
    FTK_ASSERT((rc == FTK_OK) == (*db_out != NULL));
    return rc;
}

kiln_status
kiln_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    return open_as(open_inheriting, path, options, true, db_out);
}

kiln_status
api_open_unbound(const char *path, const kiln_options *options, kiln_db **db_out)
{
    return open_as(open_inheriting, path, options, false, db_out);
}

kiln_status
api_open_auxiliary(const char *path, const kiln_options *options, kiln_db **db_out)
{
    return open_as(share_open_auxiliary, path, options, true, db_out);
}

kiln_status
api_lease_cover(kiln_db *db, const char *path)
{
    return ftk_lease_cover(db->dir, path);
}

kiln_status
kiln_remove(const char *path, const kiln_options *options)
{
    kiln_options known = KILN_OPTIONS_INIT;
    ftk_status rc = FTK_OK;

    if (options != NULL)
        rc = struct_options_read(options, "kiln_options", &known, sizeof(known));
    return rc == FTK_OK ? db_remove(path, &known, NULL) : rc;
}

kiln_status
kiln_close(kiln_db *db)
{
    struct db_binding *binding;
    ftk_status rc;

    if (db == NULL)
        return KILN_OK;
    rc = db_check_caller(db);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    receipts_drain(db);
    binding = atomic_load(&db->binding);
    if (db->sink != NULL) { /* the node owns the database */
        db->sink->ops->release(db);
        return KILN_OK;
    }
    if (db->guest != NULL)
        guest_watch_pause(db);
    rc = share_close(db);
    if (rc != FTK_STATE)
        binding_free(binding);
    else if (db->guest != NULL)
        guest_watch_resume(db);
    return rc == FTK_STATE ? db_answer(db, rc) : rc; /* only then it is still there */
}

kiln_status
kiln_checkpoint(kiln_db *db)
{
    ftk_status rc;

    if (db->guest != NULL)
        return db_guest_call.job(db, &(struct db_job){.kind = DB_JOB_CHECKPOINT});
    if (db->read_only)
        return db_answer(db, FTK_FAIL(FTK_READONLY, "the database is open read-only"));
    rc = db_check_caller(db);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    rc = early_wait(db);
    if (rc == FTK_OK)
        rc = db_check_failed(db);
    rc = db_answer(db, rc != FTK_OK ? rc : load_trim_checkpoint(db));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

const char *
kiln_rfl_dir(const kiln_db *db)
{
    return db_has_log(db) && db->secondary == NULL ? db->rfl_path : NULL;
}

kiln_status
kiln_db_cache_set(kiln_db *db, uint64_t cache_bytes)
{
    return cache_request_set(&db->cache_request, cache_bytes);
}

kiln_status
kiln_cache_limit(uint64_t bytes)
{
    return cache_limit_set(bytes);
}
