/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/monitor/monitor_jobs.c -- requests that may wait, each in a thread of its own.
 *
 * 1. A job uses the database only while it is counted in `running`, and none is counted in while
 *    somebody pauses.  Both change under the mutex, so who pauses and finds none has the database
 *    to the program alone.
 * 2. A pause ends in bounded time whatever the program holds.  A get and a checkpoint wait for
 *    nothing that it can hold.  A compaction looks at the pauses between its steps; it may also
 *    wait for the writer's turn, which who pauses may have, and is dismissed from there.  It says
 *    who it is under the mutex, and does not begin during a pause.  The job of a guest sees
 *    the pause in its thread's interrupt callback, which all of its waits for a lock poll.
 *
 * Attacked by tests/schedules/world_monitor.c.
 */
#include "engine/db/txn.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/worker.h"
#include "engine/monitor/monitor_internal.h"
#include "engine/open/keys.h"
#include "engine/recovery/early.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/process.h"
#include "internal/kiln_frontend.h"

enum { TASKS_WAIT_MS = 50, PROGRESS_NS = 20000000 };

/* ---- the work -------------------------------------------------------------------------------- */

/* The value is copied whole, so no snapshot waits for a client that reads slowly. */
static ftk_status
value_add(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct ftk_buffer *answer)
{
    uint64_t size;
    size_t count = 0;
    uint8_t *room;
    ftk_status rc = kiln_value_size(txn, coll, key.data, key.size, &size);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (size > KILN_OWNER_VALUE_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the value has %llu bytes, but the owner returns at most %d",
                        (unsigned long long)size, KILN_OWNER_VALUE_MAX);
    room = ftk_buffer_reserve(answer, 1 + (size_t)size);
    if (room == NULL)
        return ftk_buffer_status(answer);
    room[0] = 1;
    if (size > 0)
        rc = kiln_value_read(txn, coll, key.data, key.size, 0, room + 1, (size_t)size, &count);
    FTK_ASSERT(rc != FTK_OK || count == size);
    answer->size += 1 + count;
    return rc;
}

static ftk_status
get_run(struct monitor_job *job)
{
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    if (job->jobs->db->keys.data != NULL) /* access to the socket does not prove the key */
        return FTK_FAIL(FTK_BAD_SECRET, "%s is encrypted: open it with its key to read it",
                        job->jobs->db->path);
    FTK_TRY(txn_begin(job->jobs->db, KILN_READ, KILN_DURABILITY_DEFAULT, 0, &txn));
    FTK_TRY(kiln_coll_open(txn, job->request.collection, 0, &coll));
    rc = value_add(txn, coll, job->request.key, &job->answer);
out:
    if (txn != NULL)
        txn_abort(txn);
    return rc;
}

static ftk_status
checkpoint_run(kiln_db *db)
{
    ftk_status rc = early_wait(db);

    if (rc == FTK_OK)
        rc = db_check_failed(db);
    return rc != FTK_OK ? rc : checkpointer_run(db->checkpointer, false);
}

static int
is_canceled(void *context, uint64_t done, uint64_t total)
{
    struct monitor_job *job = context;

    (void)done;
    (void)total;
    return atomic_load(&job->canceled) || atomic_load(&job->jobs->pauses) > 0;
}

static ftk_status
compaction_run(struct monitor_job *job)
{
    struct monitor_jobs *jobs = job->jobs;
    const struct compact_options options = {.moved_bytes_max = UINT64_MAX,
                                            .seen_bytes_max = UINT64_MAX,
                                            .progress = is_canceled,
                                            .context = job,
                                            .fills = true,
                                            .converts = true};
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&jobs->mutex);
    jobs->compacting_thread = ftk_thread_id();
    if (atomic_load(&jobs->pauses) > 0)
        rc = FTK_FAIL(FTK_CANCELED, "the database is being closed");
    ftk_mutex_unlock(&jobs->mutex);
    if (rc == FTK_OK)
        rc = early_wait(jobs->db);
    db_writer_guest(jobs->db, ftk_thread_id());
    return rc != FTK_OK ? rc : compact_run(jobs->db, &options);
}

static ftk_status
tasks_advance(kiln_db *db, uint32_t work)
{
    bool more;
    ftk_status rc;

    if (work == 0 || worker_has_thread(db))
        return kiln_tasks_wait(db, TASKS_WAIT_MS);
    rc = kiln_tasks_step(db, work, &more);
    if (rc == FTK_STATE) /* another process is in a step */
        return kiln_tasks_wait(db, TASKS_WAIT_MS);
    return rc == FTK_OK && more ? FTK_ANSWER(FTK_TIMEOUT, "there may be more tasks") : rc;
}

ftk_status
monitor__job_do(kiln_db *db, const struct db_job *job)
{
    FTK_ASSERT(db->guest == NULL && !db->overlay && job->kind <= DB_JOB_VACUUM);
    switch (job->kind) {
    case DB_JOB_CHECKPOINT: return kiln_checkpoint(db);
    case DB_JOB_COMPACT: return kiln_compact(db, job->progress, job->context);
    case DB_JOB_ERASE: return kiln_erase(db, job->progress, job->context);
    case DB_JOB_VACUUM: return kiln_vacuum(db, job->progress, job->context);
    case DB_JOB_SETTLE: return kiln_settle(db, job->progress, job->context);
    case DB_JOB_ARCHIVE: return db_archive.now(db);
    case DB_JOB_SECRET: return db_keys_change_apply(db, job->change);
    default: return tasks_advance(db, job->work);
    }
}

static int
is_interrupted(void *context)
{
    return is_canceled(context, 0, 0);
}

static int
progress_note(void *context, uint64_t done, uint64_t total)
{
    struct monitor_job *job = context;
    const uint64_t now_ns = ftk_clock_ns();

    atomic_store(&job->progress_total, total);
    atomic_store(&job->progress_done, done);
    if (now_ns - job->progress_ns >= PROGRESS_NS && job->jobs->server != NULL) {
        job->progress_ns = now_ns;
        atomic_store(&job->progress_due, true);
        (void)ftk_job_wake(job->jobs->server);
    }
    return is_interrupted(job);
}

static ftk_status
guest_job_run(struct monitor_job *job)
{
    struct db_job wanted = job->request.job;

    wanted.progress = progress_note;
    wanted.context = job;
    db_answers_mute();
    (void)ftk_interrupt_set(is_interrupted, job);
    return monitor__job_do(job->jobs->db, &wanted);
}

/* ---- jobs against the close ------------------------------------------------------------------ */

static void
count_out(struct monitor_jobs *jobs, uint32_t code)
{
    ftk_mutex_lock(&jobs->mutex);
    FTK_ASSERT(jobs->running[code] > 0);
    jobs->running[code]--;
    if (code == CONTROL_COMPACT) { /* the system may give its number to another thread */
        jobs->compacting_thread = 0;
        db_writer_dismiss(jobs->db, 0);
        db_writer_guest(jobs->db, 0);
    }
    ftk_cond_broadcast(&jobs->fewer);
    ftk_mutex_unlock(&jobs->mutex);
}

static ftk_status
request_serve(struct monitor_job *job)
{
    kiln_db *db = job->jobs->db;
    const uint32_t code = job->request.code;
    ftk_status rc;

    if (code == CONTROL_GET) /* a dormant owner reads without its locks */
        return get_run(job);
    if (db_host.request_begin(db) != FTK_OK)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
    if (code == CONTROL_JOB)
        rc = guest_job_run(job);
    else if (code == CONTROL_SHARE)
        rc = db_host.invite(db);
    else
        rc = code == CONTROL_COMPACT ? compaction_run(job) : checkpoint_run(db);
    db_host.request_end(db);
    /* The owner of a shared database may close at any time, so the client is to ask the next. */
    if (rc == FTK_CANCELED && db->tenure != NULL && atomic_load(&job->jobs->pauses) > 0)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
    return rc;
}

static void
job_run(void *context)
{
    struct monitor_job *job = context;
    struct monitor_jobs *jobs = job->jobs;
    uint32_t code = job->request.code;

    monitor__answer_begin(&job->answer);
    monitor__answer_end(&job->answer, request_serve(job));
    count_out(jobs, code);
    atomic_store(&job->done, true);
    if (jobs->server != NULL)
        (void)ftk_job_wake(jobs->server);
}

ftk_status
monitor__job_start(struct monitor_jobs *jobs, struct monitor_job *job)
{
    uint32_t code = job->request.code;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(code > CONTROL_REPORT && code <= CONTROL_LAST);
    ftk_mutex_lock(&jobs->mutex);
    if (atomic_load(&jobs->pauses) > 0)
        rc = FTK_FAIL(FTK_WOULDBLOCK, "the owner is closing the database");
    else if (code == CONTROL_COMPACT && jobs->running[code] > 0)
        rc = FTK_FAIL(FTK_STATE, "%s is already being compacted", jobs->db->path);
    else if (jobs->running[code] ==
             (code == CONTROL_JOB ? MONITOR_JOBS_OF_GUESTS : MONITOR_JOBS_OF_A_KIND))
        rc = FTK_FAIL(FTK_WOULDBLOCK, "the owner is busy with too many requests of this kind");
    else
        jobs->running[code]++;
    ftk_mutex_unlock(&jobs->mutex);
    if (rc != FTK_OK)
        return rc;
    job->jobs = jobs;
    rc = ftk_thread_start(&job->thread, "kiln-request", job_run, job);
    if (rc != FTK_OK)
        count_out(jobs, code);
    return rc;
}

static bool
some_job_runs(const struct monitor_jobs *jobs)
{
    for (size_t i = 0; i < sizeof(jobs->running) / sizeof(jobs->running[0]); i++)
        if (jobs->running[i] > 0)
            return true;
    return false;
}

void
monitor__jobs_pause(struct monitor_jobs *jobs)
{
    ftk_mutex_lock(&jobs->mutex);
    atomic_fetch_add(&jobs->pauses, 1);
    if (jobs->compacting_thread != 0)
        db_writer_dismiss(jobs->db, jobs->compacting_thread);
    while (some_job_runs(jobs))
        ftk_cond_wait(&jobs->fewer, &jobs->mutex);
    ftk_mutex_unlock(&jobs->mutex);
}

void
monitor__jobs_resume(struct monitor_jobs *jobs)
{
    ftk_mutex_lock(&jobs->mutex);
    FTK_ASSERT(atomic_load(&jobs->pauses) > 0 && !some_job_runs(jobs));
    atomic_fetch_sub(&jobs->pauses, 1);
    ftk_mutex_unlock(&jobs->mutex);
}

void
monitor__jobs_init(struct monitor_jobs *jobs, kiln_db *db, struct ftk_job *server)
{
    *jobs = (struct monitor_jobs){.db = db, .server = server};
    ftk_mutex_init(&jobs->mutex);
    ftk_cond_init(&jobs->fewer);
}

void
monitor__jobs_release(struct monitor_jobs *jobs)
{
    FTK_ASSERT(!some_job_runs(jobs));
    ftk_cond_release(&jobs->fewer);
    ftk_mutex_release(&jobs->mutex);
}
