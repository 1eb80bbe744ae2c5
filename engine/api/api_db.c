/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_db.c -- kiln.h: databases. */
#include "engine/api/api_internal.h"
#include "engine/db/txn.h"
#include "engine/open/log_place.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/recovery/early.h"
#include "ftk/clock.h"
#include "kiln.h"

/* A lock of a file cannot be waited for with a time limit, so it is tried at growing intervals. */
static ftk_status
open_waiting(const char *path, const kiln_options *options, kiln_db **db_out)
{
    enum { PAUSE_NS_FIRST = 1000000, PAUSE_NS_MAX = 32000000 };
    uint64_t pause_ns = PAUSE_NS_FIRST, deadline_ns = UINT64_MAX;

    if (options->wait_ms != UINT32_MAX)
        deadline_ns = ftk_clock_ns() + options->wait_ms * UINT64_C(1000000);
    for (;;) {
        ftk_status rc = db_open(path, options, NULL, db_out);
        uint64_t now_ns = ftk_clock_ns();

        if (rc != FTK_INUSE || now_ns >= deadline_ns)
            return rc;
        ftk_clock_sleep_ns(pause_ns < deadline_ns - now_ns ? pause_ns : deadline_ns - now_ns);
        if (pause_ns < PAUSE_NS_MAX)
            pause_ns *= 2;
    }
}

kiln_status
kiln_open(const char *path, const kiln_options *options, kiln_db **db_out)
{
    kiln_options known = KILN_OPTIONS_INIT;
    ftk_status rc = FTK_OK;

    *db_out = NULL;
    if (options != NULL)
        rc = struct_options_read(options, "kiln_options", &known, sizeof(known));
    if (rc == FTK_OK)
        rc = open_waiting(path, &known, db_out);
    if (rc == FTK_OK) {
        (*db_out)->caller_layout = (uint8_t)api_caller_layout(options);
        db_monitor.begin(*db_out);
    }
    FTK_ASSERT((rc == FTK_OK) == (*db_out != NULL));
    return rc;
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
    ftk_status rc;

    if (db == NULL)
        return KILN_OK;
    rc = db_check_caller(db);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    db_monitor.pause(db);
    rc = db_close(db);
    if (rc == FTK_STATE)
        db_monitor.resume(db);
    return rc == FTK_STATE ? db_answer(db, rc) : rc; /* only then it is still there */
}

kiln_status
kiln_checkpoint(kiln_db *db)
{
    ftk_status rc;

    if (db->read_only)
        return db_answer(db, FTK_FAIL(FTK_READONLY, "the database is open read-only"));
    rc = db_check_caller(db);
    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    rc = early_wait(db);
    if (rc == FTK_OK)
        rc = db_check_failed(db);
    rc = db_answer(db, rc != FTK_OK ? rc : checkpointer_run(db->checkpointer, false));
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

const char *
kiln_rfl_dir(const kiln_db *db)
{
    return db_has_log(db) && db->secondary == NULL ? db->rfl_path : NULL;
}

kiln_status
kiln_cache_limit(uint64_t bytes)
{
    return cache_limit_set(bytes);
}
