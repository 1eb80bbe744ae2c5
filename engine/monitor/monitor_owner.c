/* SPDX-License-Identifier: Apache-2.0 */
/* engine/monitor/monitor_owner.c -- the owner's side: its two files, and the job kiln-monitor. */
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/park.h"
#include "ftk/process.h"
#include "ftk/rights.h"

#define DEMAND_NS 100000000u /* between two checks for clients that cannot wake an active owner */
#define BRIEF_NS 10000000u

static void
warn(kiln_db *db, const char *what)
{
    ftk_log(&db->log_to, FTK_LOG_WARNING, "%s runs without %s: %s", db->path, what,
            ftk_error_last()->text);
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Rule 2: it is locked while it is empty, and readers try the lock only of one that is not. */
static ftk_status
page_open(struct monitor *monitor)
{
    kiln_db *db = monitor->db;
    struct ftk_file *file = NULL, *lock = NULL;
    ftk_status rc;

    FTK_TRY(ftk_file_make_like(db->handle->dir, STATUS_FILE, db->data));
    ftk_name_acl_give(db->handle->dir, STATUS_FILE, db->data, db->tenure != NULL);
    FTK_TRY(ftk_file_open_in(db->handle->dir, STATUS_FILE, FTK_OPEN_LOCKABLE, &file));
    ftk_file_allow_parking(file, db->handle->dir);
    if (db->tenure != NULL) { /* an open with both a lock and marks cannot be parked */
        FTK_TRY(ftk_file_open_in(db->handle->dir, STATUS_FILE, FTK_OPEN_LOCKABLE, &lock));
        ftk_file_allow_parking(lock, db->handle->dir);
    }
    FTK_TRY(ftk_file_lock(lock != NULL ? lock : file, true));
    monitor->page_file = file;
    monitor->page_lock = lock;
    file = lock = NULL;
out:
    ftk_file_close(lock);
    ftk_file_close(file);
    return rc;
}

static void
files_open(struct monitor *monitor)
{
    if (page_open(monitor) != FTK_OK) {
        warn(monitor->db, "a status page");
        (void)monitor__name_free(monitor->db, STATUS_FILE);
    }
    monitor__listener_begin(monitor);
}

/* Rule 2: a page that can be found, is not empty and is not locked says that its owner has died. */
static void
files_close(struct monitor *monitor, bool has_locks)
{
    struct ftk_file *page = monitor->page_file;

    monitor__listener_end(monitor);
    if (page != NULL && !has_locks)
        (void)ftk_file_truncate(page, 0);
    else if (page != NULL && monitor__has_name(monitor->db, STATUS_FILE, &page->identity))
        (void)monitor__name_free(monitor->db, STATUS_FILE);
    ftk_file_close(page);
    ftk_file_close(monitor->page_lock);
}

/* Only when it says something new.  A write that fails is made again at the next look. */
static void
page_write(struct monitor *monitor, const struct monitor_page *page)
{
    const size_t from = STATUS_OPENED; /* behind the checksum and the time */
    uint8_t bytes[STATUS_BYTES];

    if (monitor->page_file == NULL)
        return;
    monitor__page_encode(page, bytes);
    if (monitor->page_written &&
        memcmp(bytes + from, monitor->page_bytes + from, STATUS_BYTES - from) == 0)
        return;
    memcpy(monitor->page_bytes, bytes, STATUS_BYTES);
    monitor->page_written = ftk_file_write(monitor->page_file, bytes, STATUS_BYTES, 0) == FTK_OK;
}

/* ---- the server ------------------------------------------------------------------------------ */

static void
look(struct monitor *monitor)
{
    kiln_db *db = monitor->db;
    struct monitor_page page;
    uint64_t since_ns;

    atomic_store_explicit(&db->events.clock_ns, ftk_clock_ns(), memory_order_relaxed);
    monitor->look_ns = ftk_job_next_tick(monitor->watch.period_ns);
    monitor__page_make(db, &page, &since_ns);
    page_write(monitor, &page);
    monitor__listener_retry(monitor);
    monitor__watch_look(&monitor->watch, db, &page, since_ns);
}

static uint64_t
server_run(void *context)
{
    struct monitor *monitor = context;
    uint64_t serve_ns;

    if (atomic_exchange(&monitor->look_wanted, false) || ftk_clock_ns() >= monitor->look_ns)
        look(monitor);
    serve_ns = monitor__serve(monitor);
    if (monitor->on_demand && atomic_load(&monitor->is_unchanged) == NULL &&
        serve_ns > ftk_job_next_tick(DEMAND_NS))
        serve_ns = ftk_job_next_tick(DEMAND_NS);
    return serve_ns < monitor->look_ns ? serve_ns : monitor->look_ns;
}

/* ---- the door -------------------------------------------------------------------------------- */

static void
monitor_pause(kiln_db *db)
{
    if (db->monitor != NULL)
        monitor__jobs_pause(&db->monitor->jobs);
}

static void
monitor_resume(kiln_db *db)
{
    if (db->monitor != NULL)
        monitor__jobs_resume(&db->monitor->jobs);
}

/* The server only reads `page_file`, which is set before it starts. */
static void
monitor_dormancy_set(kiln_db *db, bool (*is_unchanged)(kiln_db *db))
{
    struct monitor *monitor = db->monitor;
    const bool dormant = is_unchanged != NULL;

    if (monitor == NULL)
        return;
    atomic_store(&monitor->is_unchanged, is_unchanged);
    if (monitor->on_demand)
        (void)ftk_file_mark(monitor->page_file, STATUS_MARK_DORMANT, dormant);
    atomic_store(&monitor->look_wanted, dormant);
    ftk_job_wake_at(&monitor->server, dormant ? ftk_clock_ns() : ftk_job_next_tick(DEMAND_NS));
}

static void
monitor_free(kiln_db *db, bool has_locks)
{
    struct monitor *monitor = db->monitor;

    if (monitor == NULL)
        return;
    struct ftk_error before = *ftk_error_last(); /* the close may be about to return it */
    monitor__jobs_pause(&monitor->jobs);
    ftk_job_stop(&monitor->server);
    monitor__watch_end(&monitor->watch, db);
    files_close(monitor, has_locks);
    monitor__serve_end(monitor);
    monitor__jobs_release(&monitor->jobs);
    ftk_job_close(&monitor->server);
    atomic_store(&db->events.clock_ns, 0);
    db->monitor = NULL;
    ftk_free(monitor);
    ftk_error_set(&before);
}

static void
monitor_end(kiln_db *db)
{
    FTK_ASSERT(db->monitor == NULL || atomic_load(&db->monitor->is_unchanged) == NULL);
    monitor_free(db, true);
}

static void
monitor_abandon(kiln_db *db)
{
    monitor_free(db, false);
}

static ftk_status
monitor_new(kiln_db *db)
{
    struct monitor *monitor = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&monitor));
    FTK_TRY(ftk_job_open(&monitor->server, "kiln-monitor", FTK_JOB_PERIODIC, server_run, monitor));
    monitor->db = db;
    db->events.opened_wall_ns = ftk_clock_wall_ns();
    ftk_thread_name(ftk_process_id(), db->events.program);
    monitor__jobs_init(&monitor->jobs, db, &monitor->server);
    monitor__watch_init(&monitor->watch, db);
    atomic_store(&db->events.clock_ns, ftk_clock_ns());
    monitor->look_ns = ftk_clock_ns() + monitor->watch.period_ns;
    db->monitor = monitor;
    monitor = NULL;
out:
    ftk_free(monitor);
    return rc;
}

static void
monitor_begin(kiln_db *db)
{
    const kiln_options *options = &db->options;
    bool publishes = !(options->flags & KILN_NO_MONITOR) && db->disk == ftk_disk_native();
    bool watches =
        options->event != NULL || options->reader_age_ms != 0 || options->space_low_bytes != 0;
    struct monitor_page page;
    uint64_t since_ns;

    FTK_ASSERT(db->monitor == NULL);
    if (!db->read_only && db->disk == ftk_disk_native()) { /* of a dead or a displaced owner */
        (void)monitor__name_free(db, CONTROL_FILE);
        (void)monitor__name_free(db, STATUS_FILE);
    }
    if (db->read_only || !(publishes || watches))
        return;
    if (monitor_new(db) != FTK_OK) {
        warn(db, "its monitor");
        return;
    }
    if (publishes)
        files_open(db->monitor);
    monitor__page_make(db, &page, &since_ns);
    page_write(db->monitor, &page);
    /* A short visit has ended before the server needs a thread. */
    ftk_job_wake_at(&db->monitor->server, ftk_clock_ns() + BRIEF_NS);
    /* A guest may have attached before it could say so on the socket. */
    if (db->tenure == NULL && db_has_host(db))
        (void)db_host.invite(db);
}

const struct db_monitor_ops db_monitor = {.begin = monitor_begin,
                                          .pause = monitor_pause,
                                          .resume = monitor_resume,
                                          .end = monitor_end,
                                          .abandon = monitor_abandon,
                                          .dormancy_set = monitor_dormancy_set,
                                          .reports_to_program = monitor__reports_to_program};
