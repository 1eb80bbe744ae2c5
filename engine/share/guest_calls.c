/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_calls.c -- a guest's calls other than transactions: db_guest_call_ops.
 *
 * Work on the files is a job of the owner.  A guest sends it over the monitor's socket, and does it
 * itself if there is no owner.  Every job may be repeated, so it is sent again if the owner leaves.
 */
#include <stdio.h>

#include "engine/monitor/monitor_client.h"
#include "engine/open/durable_pin.h"
#include "engine/share/guest_archive.h"
#include "engine/share/guest_wait.h"
#include "engine/share/ownership.h"
#include "engine/share/ring_checkpoint.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    REPORT_MS = 250,     /* then the status page is used, because the owner may be stopped */
    UNHEARD_MS = 120000, /* an owner has no socket while it opens or closes */
};
#define RETRY_NS (2 * RING_MS)

/* ---- calls that any view can serve ---- */

static ftk_status
guest_run(kiln_db *handle, ftk_status (*run)(kiln_db *db, void *context), void *context)
{
    kiln_db *db;
    ftk_status rc = db_check_caller(handle);

    if (rc != FTK_OK)
        return db_answer(handle, rc);
    atomic_fetch_add(&handle->open_txns, 1);
    rc = guest_enter(handle, false, &db);
    if (rc == FTK_OK) {
        rc = run(db, context);
        guest_leave(db);
    }
    rc = db_answer(handle, rc);
    atomic_fetch_sub(&handle->open_txns, 1);
    return rc;
}

/* ---- jobs of the owner ---- */

struct asking {
    kiln_db *handle;
    const struct db_job *job;
    bool canceled; /* by the caller; the owner also cancels jobs, when it closes */
    uint64_t total;
    struct guest_wait wait;
};

static struct asking
asking_begin(kiln_db *handle, const struct db_job *job)
{
    return (struct asking){.handle = handle,
                           .job = job,
                           .wait = guest_wait_begin(handle->guest, handle->options.txn_timeout_ms)};
}

static ftk_status
asking_poll(void *context, uint64_t done, uint64_t total)
{
    struct asking *asking = context;
    const struct db_job *job = asking->job;
    ftk_status rc = db_check_interrupted(asking->handle);

    asking->total = total;
    if (rc == FTK_OK && job->progress != NULL && job->progress(job->context, done, total) != 0)
        rc = FTK_FAIL(FTK_CANCELED, "the call was canceled by its progress callback");
    if (rc == FTK_OK && guest_wait_left_ms(&asking->wait) == 0 &&
        guest_wait_owner_is_silent(&asking->wait) && guest_has_owner(asking->wait.guest))
        rc = guest_wait_expired(&asking->wait);
    asking->canceled = rc != FTK_OK;
    return rc;
}

static uint32_t
ms_until(uint64_t deadline_ns)
{
    const uint64_t now_ns = ftk_clock_ns();

    if (deadline_ns == UINT64_MAX)
        return UINT32_MAX;
    return now_ns < deadline_ns ? (uint32_t)((deadline_ns - now_ns) / RING_MS) + 1 : 0;
}

static ftk_status
owner_ask(struct asking *asking, uint64_t deadline_ns)
{
    const struct db_job *job = asking->job;
    ftk_status rc =
        monitor_call.job_ask(asking->handle->dir, job, ms_until(deadline_ns), asking_poll, asking);

    if (rc == FTK_OK && job->progress != NULL)
        (void)job->progress(job->context, asking->total, asking->total);
    return rc;
}

static bool
checkpoint_has(struct guest *guest, uint64_t sequence)
{
    uint64_t lsn;

    return ring_lsn(&guest->ring, sequence, &lsn) &&
           lsn <= atomic_load(&guest->ring.shared->checkpoint_lsn);
}

/* A checkpoint that would write nothing does not displace a dormant owner. */
static bool
is_needless(struct guest *guest, const struct db_job *job)
{
    return job->kind == DB_JOB_CHECKPOINT && atomic_load(&guest->attached) &&
           atomic_load(&guest->ring.shared->owner) == 0 &&
           checkpoint_has(guest, atomic_load(&guest->ring.shared->head));
}

static ftk_status
job_place(kiln_db *handle, const struct db_job *job)
{
    struct guest *guest = handle->guest;
    struct asking asking = asking_begin(handle, job);
    const uint64_t deadline_ns = job->deadline_ns != 0 ? job->deadline_ns : UINT64_MAX;
    uint64_t heard_ns = ftk_clock_ns();
    struct tenure *tenure;
    ftk_status rc;

    if (is_needless(guest, job))
        return FTK_OK;
    for (;;) {
        if (atomic_load(&guest->attached) &&
            atomic_load(&guest->ring.shared->published) == RING_RETIRED)
            return ring_broken(&guest->ring);
        if ((rc = guest_owner_find(&asking.wait)) != FTK_OK ||
            (atomic_load(&guest->attached) && (rc = guest_owner_ensure(guest)) != FTK_OK))
            return rc;
        if ((tenure = ownership_write_begin(guest)) != NULL) {
            rc = monitor_call.job_do(tenure->db, job);
            atomic_fetch_add(&tenure->ended, 1);
            return rc;
        }
        rc = owner_ask(&asking, deadline_ns);
        if (asking.canceled || (rc != FTK_NOTFOUND && rc != FTK_WOULDBLOCK && rc != FTK_CANCELED))
            return rc;
        if (rc != FTK_NOTFOUND)
            heard_ns = ftk_clock_ns();
        if (ms_until(deadline_ns) == 0 || ftk_clock_ns() - heard_ns > UNHEARD_MS * RING_MS)
            return FTK_FAIL(FTK_TIMEOUT, "the process that writes %.150s does not accept requests",
                            handle->path);
        if ((rc = asking_poll(&asking, 0, asking.total)) != FTK_OK)
            return rc;
        ftk_clock_sleep_ns(RETRY_NS);
    }
}

static ftk_status
archiver_is_awaited(void)
{
    return FTK_ANSWER(FTK_INUSE, "no process with the archive callback is the owner");
}

/* errors: FTK_INUSE (no process with the callback is the owner yet), and those of the job. */
static ftk_status
archive_try(struct asking *asking)
{
    kiln_db *handle = asking->handle;
    struct guest *guest = handle->guest;
    ftk_status rc = archiver_is_awaited();

    if (handle->options.archive != NULL) {
        rc = guest_archiver_install(guest);
        if (rc == FTK_UNSUPPORTED) /* the owner refuses the job in its own words */
            return job_place(handle, asking->job);
        if (rc == FTK_OK)
            rc = job_place(handle, asking->job);
    } else if (!guest_archiver_summon(guest, true)) {
        return job_place(handle, asking->job);
    } else if (guest_owner_archives(guest)) {
        rc = owner_ask(asking, UINT64_MAX);
        if (!asking->canceled && (rc == FTK_NOTFOUND || rc == FTK_WOULDBLOCK || rc == FTK_CANCELED))
            rc = archiver_is_awaited();
    }
    if (rc == FTK_STATE && atomic_load(&guest->attached) && !guest_owner_archives(guest))
        return archiver_is_awaited(); /* the ownership has moved on */
    return rc;
}

static ftk_status
archive_place(kiln_db *handle, const struct db_job *job)
{
    const uint64_t deadline_ns = ftk_clock_ns() + ARCHIVER_WAIT_NS;
    struct asking asking = asking_begin(handle, job);
    ftk_status rc;

    while ((rc = archive_try(&asking)) == FTK_INUSE) {
        if (ftk_clock_ns() >= deadline_ns)
            FTK_TRY(FTK_FAIL(FTK_TIMEOUT,
                             "cannot archive %.100s: the process with the archive callback has not "
                             "become the owner; a process is stopped or in a long transaction",
                             handle->path));
        FTK_TRY(asking_poll(&asking, 0, 0));
        ftk_clock_sleep_ns(RETRY_NS);
    }
out:
    if (handle->options.archive == NULL)
        (void)guest_archiver_summon(handle->guest, false);
    return rc;
}

static ftk_status
guest_job(kiln_db *handle, const struct db_job *job)
{
    ftk_status rc = db_check_caller(handle);

    if (rc == FTK_OK && handle->read_only)
        rc = db_write_refusal(handle);
    if (rc != FTK_OK)
        return db_answer(handle, rc);
    atomic_fetch_add(&handle->open_txns, 1);
    if (job->kind == DB_JOB_ARCHIVE || job->kind >= DB_JOB_ERASE) /* erasing archives the log */
        rc = db_answer(handle, archive_place(handle, job));
    else
        rc = db_answer(handle, job_place(handle, job));
    atomic_fetch_sub(&handle->open_txns, 1);
    return rc;
}

/* ---- the checkpoint for a backup ---- */

/* A mark needs no write permission.  A dormant owner looks for it each second. */
static bool
checkpoint_await(struct guest *guest, uint64_t sequence)
{
    const uint64_t deadline_ns = ftk_clock_ns() + 3000 * RING_MS;

    while (!checkpoint_has(guest, sequence) && ftk_clock_ns() < deadline_ns &&
           ring_checkpoint_ask(&guest->ring, sequence, false, UINT64_MAX, RING_POLL_NS) == FTK_OK)
        continue;
    ring_checkpoint_ask_end(&guest->ring, sequence);
    return checkpoint_has(guest, sequence);
}

/* A read-only guest cannot take over, but may ask an owner if its user may write. */
static ftk_status
checkpoint_as_reader(kiln_db *view, void *context)
{
    struct guest *guest = view->handle->guest;
    struct asking asking = asking_begin(view->handle, context);
    const uint64_t sequence = db_published_sequence(view);
    const bool attached = atomic_load(&guest->attached);
    ftk_status rc;

    if (attached ? checkpoint_has(guest, sequence) : view->recovered_txns == 0)
        return FTK_OK;
    while ((rc = owner_ask(&asking, UINT64_MAX)) == FTK_WOULDBLOCK &&
           (rc = asking_poll(&asking, 0, 0)) == FTK_OK)
        ftk_clock_sleep_ns(RETRY_NS);
    if (rc == FTK_OK || asking.canceled)
        return rc;
    const struct ftk_error cause = *ftk_error_last();
    if (attached && checkpoint_await(guest, sequence))
        return FTK_OK;
    return FTK_FAIL(FTK_STATE,
                    "recent commits are only in the log, and a read-only open cannot get a "
                    "checkpoint (%.90s): open it for writing, or pass KILN_BACKUP_NO_CHECKPOINT",
                    cause.text);
}

/* A backup of a closed database needs no owner. */
static ftk_status
checkpoint_is_current(kiln_db *db, void *context)
{
    (void)context;
    if (db->overlay && !atomic_load(&db->handle->guest->attached) && db->recovered_txns == 0)
        return FTK_OK;
    return FTK_ANSWER(FTK_NOTFOUND, "the log may have recent commits");
}

static ftk_status
guest_checkpoint_ensure(kiln_db *handle)
{
    struct db_job job = {.kind = DB_JOB_CHECKPOINT};

    if (handle->read_only)
        return guest_run(handle, checkpoint_as_reader, &job);
    return guest_run(handle, checkpoint_is_current, NULL) == FTK_OK ? FTK_OK
                                                                    : guest_job(handle, &job);
}

/* ---- reports ---- */

/* A report must not build a view, so an idle guest has an empty cache. */
static void
own_figures_set(struct guest *guest, kiln_stat *stat)
{
    struct view *view = atomic_load(&guest->current);
    kiln_stat own = {.size = sizeof(own), .cache_limit_bytes = cache_limit()};

    if (view != NULL) {
        atomic_fetch_add(&view->users, 1);
        if (atomic_load(&guest->current) == view)
            (void)kiln_stat_get(view->db, &own);
        atomic_fetch_sub(&view->users, 1);
    }
    stat->cache_limit_bytes = own.cache_limit_bytes;
    stat->cache_used_bytes = own.cache_used_bytes;
    stat->cache_process_bytes = own.cache_process_bytes;
    stat->cache_hits = own.cache_hits;
    stat->cache_misses = own.cache_misses;
    stat->cache_evictions = own.cache_evictions;
    stat->cache_ahead = own.cache_ahead;
    stat->cache_ahead_used = own.cache_ahead_used;
    stat->cache_excerpt_bytes = own.cache_excerpt_bytes;
    stat->cache_excerpt_hits = own.cache_excerpt_hits;
    stat->readers += own.readers;
    stat->heap_bytes = ftk_mem_bytes();
}

/* There is no owner.  A view's space map also has its private pages, which are in no file. */
static ftk_status
report_from_files(kiln_db *db, void *context)
{
    struct monitor_page *page = context;
    kiln_stat *stat = &page->stat;
    struct durable_pin pin;
    struct space_stats space;
    ftk_status rc;

    FTK_TRY(monitor_call.report_get(db, &page->report, stat));
    if (!db->overlay)
        goto out;
    FTK_TRY(ftk_file_size(db->data, &stat->file_bytes));
    FTK_TRY(durable_pin_take(db, &pin));
    space_stats(pin.space, &space);
    stat->file_pages_free = space.pages_avail;
    if (stat->file_bytes / db->page_bytes > space.pages_end)
        stat->file_pages_free += stat->file_bytes / db->page_bytes - space.pages_end;
    stat->txn_id = db_published_sequence(db);
    stat->pages_pending = stat->oldest_reader_txn_id = stat->commits = stat->commits_full = 0;
    stat->cache_dirty_bytes = 0;
    durable_pin_release(&pin);
out:
    return rc;
}

static ftk_status
page_get(kiln_db *handle, struct monitor_page *page)
{
    struct guest *guest = handle->guest;
    kiln_db *owner = ownership_read_begin(guest);

    if (owner != NULL) {
        const ftk_status rc = monitor_call.report_get(owner, &page->report, &page->stat);

        guest_leave(owner);
        return rc;
    }
    if (monitor_call.page_ask(handle->dir, REPORT_MS, page) != FTK_OK)
        return guest_run(handle, report_from_files, page);
    own_figures_set(guest, &page->stat);
    return FTK_OK;
}

static ftk_status
guest_report(kiln_db *handle, kiln_report *report_out, kiln_stat *stat_out)
{
    struct monitor_page page = {.report.size = sizeof(page.report), .stat.size = sizeof(page.stat)};
    ftk_status rc = db_check_process(handle);

    if (rc != FTK_OK)
        return rc;
    atomic_fetch_add(&handle->open_txns, 1);
    rc = db_answer(handle, page_get(handle, &page));
    if (rc == FTK_OK && report_out != NULL) {
        *report_out = page.report;
        snprintf(report_out->rfl_dir, sizeof(report_out->rfl_dir), "%s", handle->rfl_path);
    }
    *stat_out = page.stat;
    atomic_fetch_sub(&handle->open_txns, 1);
    return rc;
}

const struct db_guest_call_ops db_guest_call = {.run = guest_run,
                                                .job = guest_job,
                                                .checkpoint_ensure = guest_checkpoint_ensure,
                                                .report = guest_report};
