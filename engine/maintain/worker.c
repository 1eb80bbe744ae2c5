/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/worker.c -- the thread for tasks, its pace, and who waits for it.  Rules:
 * worker.h.
 */
#include "engine/maintain/worker.h"

#include "engine/compress/compress.h"
#include "engine/db/early_hooks.h"
#include "engine/db/extension.h"
#include "engine/db/txn.h"
#include "engine/maintain/compact.h"
#include "engine/maintain/detached_free.h"
#include "engine/maintain/merger.h"
#include "engine/maintain/timed.h"
#include "engine/tree/detached.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "engine/txn/db_share.h"
#include "engine/txn/db_sink.h"
#include "ftk/clock.h"

#define MS UINT64_C(1000000)
/* A twelfth of the turn leaves a writer 92 %, less what the tasks cost in log and checkpoints. */
enum { WORKER_SHARE = 12 };
enum { WORK_DEFAULT = 4096 };
static const uint64_t SLICE_NS_MIN = 2 * MS, SLICE_NS_MAX = 100 * MS;
static const uint64_t RETRY_NS_MIN = 50 * MS, RETRY_NS_MAX = 30000 * MS;
/* A close works on tasks for this long, and for at least the four steps of one run (task.h). */
static const uint64_t CLOSE_NS = 100 * MS;
enum { CLOSE_STEPS_MIN = 4, CLOSE_SCAN_WORK = 4 * WORK_DEFAULT };
static const uint64_t LOOK_NS = 50 * MS; /* who waits looks at the tasks so often */

struct extension_step {
    kiln_db *db;
    bool paced;           /* of the thread */
    bool closing;         /* of worker_catch_up */
    uint32_t timeout_ms;  /* for the turn, of a caller */
    uint32_t work, given; /* items that a caller asks for, and those given out (more) */
    uint64_t asked;       /* db_writer_asked at the end of the turn before */
    uint64_t waited_ns;   /* for the last turn */
    uint64_t turn_ns;     /* when it began; 0: this step had none */
    uint64_t left_ns;     /* if later, when its work ended; the commit may wait without the lock */
    kiln_coll skipped;    /* of compress_step; the thread keeps it for its next step */
    uint64_t finished;    /* of extension_step_finished */
    uint64_t period_ns;   /* when those bits lapse */
};

bool
worker_has_thread(const kiln_db *db)
{
    return !db->manual && !db->read_only && (db->options.flags & KILN_MANUAL_TASKS) == 0 &&
           ((db->options.flags & KILN_EXTERNAL_LOG) == 0 || db->sink != NULL);
}

/* ---- inside of a step ------------------------------------------------------------------------ */

static ftk_status
step_begin(struct extension_step *step, bool durable, kiln_txn **txn_out)
{
    kiln_durability durability = durable ? KILN_DURABILITY_DEFAULT : KILN_LAZY;
    uint64_t since_ns;
    ftk_status rc;

    *txn_out = NULL;
    if (!step->paced && step->db->sink != NULL && step->db->sink->borrows) /* only a leader steps */
        return txn_begin_here(step->db, durability, step->timeout_ms, txn_out);
    if (!step->paced)
        return txn_begin(step->db, KILN_WRITE, durability, step->timeout_ms, txn_out);
    since_ns = ftk_clock_ns();
    rc = txn_begin_worker(step->db, durability, txn_out);
    if (rc == FTK_OK) {
        step->turn_ns = ftk_clock_ns();
        step->waited_ns = step->turn_ns - since_ns;
    }
    return rc;
}

/* A change of leader may undo steps of a job, so it starts again. */
ftk_status
extension_step_write(struct extension_step *step, bool durable, kiln_txn **txn_out)
{
    struct db_worker *worker = &step->db->worker;
    struct db_sink *sink = step->db->sink;
    ftk_status rc = step_begin(step, durable, txn_out);

    step->given = 0; /* it gets the step's whole work, because an earlier one may have failed */
    if (rc == FTK_OK) {
        step->db->upkeep = true;
        /* A reader would miss a duty whose commit is not published yet. */
        atomic_store(&worker->timed, !step->db->unnamed && timed_may_exist(*txn_out));
    }
    if (rc == FTK_OK && sink != NULL && sink->job_lost) {
        if (worker->job != NULL)
            db_extension_records.job_end(worker->job);
        worker->job = NULL;
        sink->job_lost = false;
    }
    return rc;
}

bool
extension_step_missed_commits(struct extension_step *step)
{
    bool missed = step->db->worker.job_stale;

    step->db->worker.job_stale = false;
    return missed;
}

bool
extension_commit_is_forwarded(const kiln_txn *txn)
{
    return txn->write && txn->db->sink != NULL && txn->db->sink->forwards;
}

bool
extension_may_have_older_replica(const kiln_txn *txn)
{
    struct db_sink *sink = txn->db->sink;

    return sink != NULL && !txn->db->overlay && !atomic_load(&sink->upgraded);
}

uint32_t
extension_step_more(struct extension_step *step, uint32_t piece)
{
    uint64_t slice_ns = step->waited_ns / (WORKER_SHARE - 1);
    bool first = step->given == 0;

    FTK_ASSERT(piece > 0 && step->paced == (step->turn_ns != 0));
    if (!step->paced) {
        piece = piece < step->work - step->given ? piece : step->work - step->given;
        step->given += piece;
        return piece;
    }
    step->given = 1;
    slice_ns = slice_ns < SLICE_NS_MIN ? SLICE_NS_MIN : slice_ns;
    slice_ns = slice_ns < SLICE_NS_MAX ? slice_ns : SLICE_NS_MAX;
    if (!first &&
        (atomic_load(&step->db->worker.ending) || ftk_clock_ns() - step->turn_ns >= slice_ns))
        return 0;
    return piece;
}

bool
extension_step_is_closing(const struct extension_step *step)
{
    return step->closing;
}

ftk_status
extension_step_may_add(const struct extension_step *step)
{
    if (step->db->sink == NULL || !atomic_load(&step->db->sink->cramped))
        return FTK_OK;
    return FTK_FAIL(FTK_NOSPACE, "cannot build an index, because the disks are nearly full; "
                                 "delete data or add disk space");
}

void
extension_step_expires(struct extension_step *step)
{
    step->db->upkeep = false;
    step->db->expires = true;
    step->left_ns = step->paced ? ftk_clock_ns() : 0;
}

uint64_t *
extension_step_finished(struct extension_step *step)
{
    const uint64_t now_ns = ftk_clock_ns();

    if (!step->paced || now_ns >= step->period_ns) {
        step->finished = 0;
        step->period_ns = timed_next_ns(now_ns);
    }
    return &step->finished;
}

void
extension_step_warn(const struct extension_step *step, const char *text)
{
    ftk_log(&step->db->log_to, FTK_LOG_WARNING, "%s: %s", step->db->path, text);
}

bool
extension_tasks_run_here(kiln_db *db)
{
    return !db->read_only && (db->sink == NULL || db->sink->ops->admit(db, NULL) == FTK_OK);
}

bool
extension_leads_replicas(const kiln_txn *txn)
{
    kiln_db *db = txn->db;

    if (db->sink == NULL || db->overlay)
        return false;
    return worker_has_thread(db) && extension_tasks_run_here(db);
}

void
extension_tasks_rescan(kiln_db *db)
{
    worker_wake(db);
}

void **
extension_job(kiln_txn *txn)
{
    FTK_ASSERT(txn->write);
    return &txn->db->worker.job;
}

const struct compress_worker compress_worker = {extension_tasks_wake, extension_step_write,
                                                extension_step_more, extension_step_is_closing};

/* The extension's tasks come first, because a query may be waiting for an index. */
static ftk_status
task_step(struct extension_step *step, uint32_t work, bool *more_out)
{
    kiln_db *db = step->db;
    ftk_status rc = db_extension_records.step(db, step, work, &db->worker.job, more_out);

    if (rc != FTK_OK || *more_out || !atomic_load(&db->compression.used))
        return rc;
    rc = compress_step(db, step, &step->skipped, more_out);
    if (rc != FTK_OK || *more_out || step->paced)
        return rc;
    compress_tasks_rescan(db); /* a caller relies on the answer that no task is left */
    return compress_step(db, step, &step->skipped, more_out);
}

/* Timed duties and tasks alternate, so that neither waits for the end of the other. */
static ftk_status
step_run(struct extension_step *step, uint32_t work, bool *more_out)
{
    kiln_db *db = step->db;
    ftk_status rc = FTK_OK;

    *more_out = false;
    if (atomic_load(&db->worker.timed) && !db->worker.was_timed)
        rc = timed_step(db, step, more_out);
    db->worker.was_timed = *more_out;
    if (!*more_out)
        rc = task_step(step, work, more_out);
    if (rc != FTK_OK || *more_out || !atomic_load(&db->worker.timed))
        return rc;
    return timed_step(db, step, more_out);
}

/* ---- the timer ------------------------------------------------------------------------------- */

static ftk_status wake(kiln_db *db);

static uint64_t
timer_run(void *context)
{
    kiln_db *db = context;
    const uint64_t begun_ns = ftk_clock_ns();

    if (!atomic_load(&db->worker.timed) || atomic_load(&db->failed) != FTK_OK)
        return 0;
    if (extension_tasks_run_here(db) && timed_look(db) != TIMED_WAITS) {
        ftk_mutex_lock(&db->worker.mutex);
        (void)wake(db); /* after an error the next look tries again */
        ftk_mutex_unlock(&db->worker.mutex);
    }
    return timed_next_ns(begun_ns);
}

/* The mutex is held. */
static void
timer_set(kiln_db *db, uint64_t due_ns)
{
    struct db_worker *worker = &db->worker;

    if (!atomic_load(&worker->timed) || atomic_load(&worker->ending))
        return;
    if (worker->timer.run != NULL ||
        ftk_job_open(&worker->timer, "kiln-timed", FTK_JOB_POLLING, timer_run, db) == FTK_OK)
        ftk_job_wake_at(&worker->timer, due_ns);
    else
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: expiry and trimming are paused: %s", db->path,
                ftk_error_last()->text);
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* Invariant 4: how long to stay away behind a step. */
static uint64_t
pause_after(struct extension_step *step)
{
    uint64_t before = step->asked, owed_ns;

    if (step->turn_ns == 0)
        return 0;
    step->asked = db_writer_asked(step->db);
    owed_ns = (step->left_ns > step->turn_ns ? step->left_ns : ftk_clock_ns()) - step->turn_ns;
    owed_ns = (owed_ns < SLICE_NS_MAX ? owed_ns : SLICE_NS_MAX) * (WORKER_SHARE - 1);
    return step->asked == before || owed_ns < step->waited_ns ? 0 : owed_ns - step->waited_ns;
}

/* The mutex is held. */
static void
pause_for(struct db_worker *worker, uint64_t ns)
{
    uint64_t deadline_ns = ns == 0 ? 0 : ftk_clock_ns() + ns;

    while (ns > 0 && !atomic_load(&worker->ending) &&
           ftk_cond_wait_until(&worker->changed, &worker->mutex, deadline_ns))
        ;
}

/* Pause after an error.  The timed duties continue, because they may free the space that a task
 * needs.  The mutex is held. */
static void
retry_await(struct extension_step *step, uint64_t ns)
{
    struct db_worker *worker = &step->db->worker;
    const uint64_t deadline_ns = ftk_clock_ns() + ns;
    uint64_t now_ns;

    while ((now_ns = ftk_clock_ns()) < deadline_ns && !atomic_load(&worker->ending)) {
        uint64_t pause_ns = deadline_ns - now_ns;
        bool worked = false;

        ftk_mutex_unlock(&worker->mutex);
        step->turn_ns = step->given = 0;
        if (atomic_load(&worker->timed) && timed_step(step->db, step, &worked) == FTK_OK) {
            const uint64_t wanted_ns = worked ? pause_after(step) : timed_next_ns(now_ns) - now_ns;

            pause_ns = wanted_ns < pause_ns ? wanted_ns : pause_ns;
        }
        ftk_mutex_lock(&worker->mutex);
        pause_for(worker, pause_ns);
    }
}

static void
run(void *context)
{
    kiln_db *db = context;
    struct db_worker *worker = &db->worker;
    struct extension_step step = {.db = db, .paced = true, .asked = db_writer_asked(db)};
    uint64_t pause_ns, retry_ns = RETRY_NS_MIN;
    bool more = true;
    ftk_status rc = early_wait(db);

    ftk_mutex_lock(&worker->mutex);
    while ((more || worker->wanted) && rc != FTK_FAILED && !atomic_load(&worker->ending)) {
        worker->wanted = false;
        ftk_mutex_unlock(&worker->mutex);
        step.turn_ns = step.given = 0;
        rc = step_run(&step, WORK_DEFAULT, &more);
        if (rc == FTK_NOT_LEADER || rc == FTK_IN_DOUBT) { /* the leader continues the task */
            rc = FTK_OK;
            more = false;
        }
        pause_ns = rc == FTK_OK ? (more ? pause_after(&step) : 0) : retry_ns;
        if (rc != FTK_OK && rc != FTK_CANCELED)
            ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: a background task is blocked: %s", db->path,
                    ftk_error_last()->text);
        ftk_mutex_lock(&worker->mutex);
        if (rc != FTK_OK && rc != FTK_CANCELED) {
            ftk_error_copy(&worker->error, rc);
            worker->errors++;
            ftk_cond_broadcast(&worker->changed);
            retry_ns = retry_ns < RETRY_NS_MAX / 2 ? 2 * retry_ns : RETRY_NS_MAX;
        } else if (step.turn_ns != 0 && retry_ns > RETRY_NS_MIN) {
            retry_ns -= retry_ns / 16; /* slowly: the steps before the one that fails succeed */
        }
        more |= rc != FTK_OK;
        if (rc == FTK_OK)
            pause_for(worker, pause_ns);
        else if (rc != FTK_FAILED)
            retry_await(&step, pause_ns);
    }
    worker->wanted |= more;
    worker->running = false;
    timer_set(db, timed_next_ns(ftk_clock_ns()));
    ftk_cond_broadcast(&worker->changed);
    ftk_mutex_unlock(&worker->mutex);
}

/* The mutex is held, and there may be a task.  errors: FTK_NOMEM. */
static ftk_status
wake(kiln_db *db)
{
    struct db_worker *worker = &db->worker;
    ftk_status rc;

    worker->wanted = true;
    if (worker->running || !worker_has_thread(db) || atomic_load(&worker->ending))
        return FTK_OK;
    ftk_thread_join(&worker->thread); /* the one before has let the mutex go for the last time */
    rc = ftk_thread_start(&worker->thread, "kiln-tasks", run, db);
    worker->running = rc == FTK_OK;
    return rc;
}

ftk_status
extension_tasks_wake(kiln_txn *txn)
{
    struct db_worker *worker = &txn->db->worker;
    ftk_status rc;

    FTK_ASSERT(txn->write);
    if (extension_commit_is_forwarded(txn)) {
        txn->db->sink->has_task = true;
        return FTK_OK;
    }
    ftk_mutex_lock(&worker->mutex);
    rc = wake(txn->db);
    ftk_mutex_unlock(&worker->mutex);
    return rc;
}

void
worker_wake(kiln_db *db)
{
    compress_tasks_rescan(db);
    ftk_mutex_lock(&db->worker.mutex);
    (void)wake(db); /* after an error the next task, or a wait for one, starts the thread */
    ftk_mutex_unlock(&db->worker.mutex);
}

/* ---- callers --------------------------------------------------------------------------------- */

/* Invariant 1: beside another step it answers that it would block. */
static ftk_status
caller_step(kiln_db *db, uint32_t work, uint32_t timeout_ms, bool *more_out)
{
    struct db_worker *worker = &db->worker;
    struct extension_step step = {.db = db, .timeout_ms = timeout_ms, .work = work};
    bool busy;
    ftk_status rc;

    ftk_mutex_lock(&worker->mutex);
    busy = worker->busy;
    worker->busy = true;
    ftk_mutex_unlock(&worker->mutex);
    if (busy)
        return FTK_ANSWER(FTK_WOULDBLOCK, "another task step is in progress");
    rc = step_run(&step, work, more_out);
    ftk_mutex_lock(&worker->mutex);
    worker->busy = false;
    ftk_cond_broadcast(&worker->changed);
    ftk_mutex_unlock(&worker->mutex);
    return rc;
}

/* The tasks of a guest are done by the owner.  `work` 0 only gives them some time. */
static ftk_status
guest_step(kiln_db *handle, uint32_t work, uint64_t deadline_ns, bool *more_out)
{
    const struct db_job job = {.kind = DB_JOB_TASKS, .work = work, .deadline_ns = deadline_ns};
    ftk_status rc = db_guest_call.job(handle, &job);

    *more_out = rc != FTK_OK;
    return rc == FTK_TIMEOUT ? FTK_OK : rc;
}

ftk_status
extension_tasks_step(kiln_db *db, uint32_t work, bool *more_out)
{
    ftk_status rc = db_check_caller(db);

    if (rc == FTK_OK && worker_has_thread(db))
        rc = FTK_FAIL(FTK_STATE, "tasks run on a background thread; to step them, open with "
                                 "KILN_MANUAL_TASKS");
    if (rc != FTK_OK)
        return db_answer(db, rc);
    work = work == 0 ? WORK_DEFAULT : work;
    if (db->guest != NULL)
        return guest_step(db, work, 0, more_out);
    atomic_fetch_add(&db->open_txns, 1);
    rc = caller_step(db, work, UINT32_MAX, more_out);
    if (rc == FTK_WOULDBLOCK)
        rc = FTK_FAIL(FTK_STATE, "another task step is in progress");
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

/* Until the thread has ended or met an error, or the time has come. */
static ftk_status
thread_await(kiln_db *db, uint64_t until_ns, uint64_t errors)
{
    struct db_worker *worker = &db->worker;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&worker->mutex);
    if (!worker->running && worker->errors == errors)
        rc = wake(db);
    while (rc == FTK_OK && worker->errors == errors &&
           (worker->running || worker->busy || atomic_load(&worker->ending)) &&
           ftk_cond_wait_until(&worker->changed, &worker->mutex, until_ns))
        ;
    if (worker->errors != errors) {
        ftk_error_set(&worker->error);
        rc = worker->error.status;
    }
    ftk_mutex_unlock(&worker->mutex);
    return rc;
}

/* Let the tasks go on for a while, up to the deadline; UINT64_MAX: there is none. */
static ftk_status
advance(kiln_db *db, uint64_t deadline_ns, uint64_t errors)
{
    uint64_t now_ns = ftk_clock_ns(), until_ns = now_ns + LOOK_NS, left_ms;
    bool more;
    ftk_status rc = db_check_interrupted(db);

    if (rc != FTK_OK)
        return rc;
    if (db->read_only)
        return FTK_FAIL(FTK_READONLY, "the database is open read-only: its tasks are paused");
    if (now_ns >= deadline_ns)
        return FTK_FAIL(FTK_TIMEOUT, "timed out waiting for the task");
    if (db->guest != NULL)
        return guest_step(db, 0, deadline_ns, &more);
    if (!db->manual && !extension_tasks_run_here(db)) {
        ftk_clock_sleep_ns(SLICE_NS_MIN); /* the leader does the work */
        return FTK_OK;
    }
    left_ms = deadline_ns == UINT64_MAX ? UINT32_MAX : (deadline_ns - now_ns) / MS;
    if (!worker_has_thread(db))
        rc = caller_step(db, 16 * WORK_DEFAULT, (uint32_t)left_ms, &more);
    if (worker_has_thread(db) || rc == FTK_WOULDBLOCK)
        rc = thread_await(db, until_ns < deadline_ns ? until_ns : deadline_ns, errors);
    return rc;
}

ftk_status
extension_tasks_await(kiln_db *db, uint32_t timeout_ms,
                      ftk_status (*look)(kiln_db *db, void *context, bool *done_out), void *context)
{
    uint64_t deadline_ns = timeout_ms == UINT32_MAX ? UINT64_MAX : ftk_clock_ns() + timeout_ms * MS;
    uint64_t errors;
    bool done = false;
    ftk_status rc = db_check_caller(db);

    if (rc != FTK_OK)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    ftk_mutex_lock(&db->worker.mutex);
    errors = db->worker.errors;
    ftk_mutex_unlock(&db->worker.mutex);
    while (rc == FTK_OK && (rc = look(db, context, &done)) == FTK_OK && !done)
        rc = advance(db, deadline_ns, errors);
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

static int
deadline_poll(void *deadline_ns, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return ftk_clock_ns() >= *(const uint64_t *)deadline_ns;
}

ftk_status
extension_drops_await(kiln_db *db, uint32_t *timeout_ms_inout)
{
    const bool limited = *timeout_ms_inout != UINT32_MAX;
    uint64_t deadline_ns = limited ? ftk_clock_ns() + *timeout_ms_inout * MS : UINT64_MAX, now_ns;
    ftk_status rc = db_check_caller(db);

    if (rc != FTK_OK || db->guest != NULL || db->read_only)
        return db_answer(db, rc);
    atomic_fetch_add(&db->open_txns, 1);
    if (detached_is_due(db))
        rc = *timeout_ms_inout == 0 ? FTK_CANCELED
                                    : detached_free_all(db, deadline_poll, &deadline_ns);
    now_ns = ftk_clock_ns();
    if (rc == FTK_CANCELED && now_ns >= deadline_ns)
        rc = FTK_FAIL(FTK_TIMEOUT, "timed out waiting for deleted data to be freed");
    if (limited)
        *timeout_ms_inout = now_ns < deadline_ns ? (uint32_t)((deadline_ns - now_ns) / MS) : 0;
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}

/* ---- life ------------------------------------------------------------------------------------ */

void
worker_init(kiln_db *db)
{
    ftk_mutex_init(&db->worker.mutex);
    ftk_cond_init(&db->worker.changed);
    merger_init(db);
}

static bool
compress_may_have_tasks(kiln_txn *txn)
{
    uint64_t count;

    return atomic_load(&txn->db->compression.used) &&
           (extension_compress_tasks(txn, &count) != FTK_OK || count > 0);
}

void
worker_begin(kiln_db *db)
{
    kiln_txn *txn = NULL;
    bool some = true; /* what cannot be found out here, the thread finds out */

    compress_stores_place(db);
    merger_begin(db);
    if (!worker_has_thread(db))
        return;
    if (txn_begin_published(db, &txn) == FTK_OK) {
        some = db_extension_records.may_have_tasks(txn) || compress_may_have_tasks(txn);
        atomic_store(&db->worker.timed, !db->unnamed && timed_may_exist(txn));
        txn_abort(txn);
    }
    ftk_mutex_lock(&db->worker.mutex);
    timer_set(db, ftk_clock_ns());
    some = some && wake(db) != FTK_OK;
    ftk_mutex_unlock(&db->worker.mutex);
    if (some)
        ftk_log(&db->log_to, FTK_LOG_WARNING,
                "%s: background tasks are paused until one is created or waited for: %s", db->path,
                ftk_error_last()->text);
}

void
worker_stop(kiln_db *db)
{
    struct db_worker *worker = &db->worker;

    merger_stop(db);
    if (!worker_has_thread(db))
        return;
    ftk_mutex_lock(&worker->mutex);
    atomic_store(&worker->ending, true);
    ftk_cond_broadcast(&worker->changed);
    ftk_mutex_unlock(&worker->mutex);
    db_writer_wake_worker(db);
    ftk_thread_join(&worker->thread);
    ftk_job_close(&worker->timer);
}

void
worker_resume(kiln_db *db)
{
    struct db_worker *worker = &db->worker;

    merger_resume(db);
    ftk_mutex_lock(&worker->mutex);
    FTK_ASSERT(!worker->running);
    atomic_store(&worker->ending, false);
    timer_set(db, ftk_clock_ns());
    if (worker->wanted)
        (void)wake(db); /* else the next task, or who waits for one, starts it */
    ftk_mutex_unlock(&worker->mutex);
}

static void
tasks_catch_up(kiln_db *db)
{
    struct db_worker *worker = &db->worker;
    uint64_t deadline_ns = ftk_clock_ns() + CLOSE_NS;
    bool more = true;
    ftk_status rc = FTK_OK;

    if (!worker_has_thread(db) || db->sink != NULL || db->memory_disk != NULL ||
        atomic_load(&db->failed) != FTK_OK ||
        (!worker->wanted && (!atomic_load(&worker->timed) || timed_look(db) != TIMED_DUE)))
        return;
    FTK_ASSERT(!worker->running && !worker->busy);
    if (worker->job != NULL) /* its run may be too long to finish */
        db_extension_records.job_end(worker->job);
    worker->job = NULL;
    for (uint32_t steps = 0;
         rc == FTK_OK && more && (steps < CLOSE_STEPS_MIN || ftk_clock_ns() < deadline_ns) &&
         !compact_close_is_awaited(db);
         steps++) {
        struct extension_step step = {
            .db = db, .closing = true, .timeout_ms = UINT32_MAX, .work = WORK_DEFAULT};

        rc = step_run(&step, CLOSE_SCAN_WORK, &more);
    }
    if (rc != FTK_OK)
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: a background task is blocked: %s", db->path,
                ftk_error_last()->text);
}

static int
arrival_poll(void *db, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return compact_close_is_awaited(db);
}

/* The close returns the space of detached trees.  What it leaves, the next open frees. */
void
worker_catch_up(kiln_db *db)
{
    compress_stores_place(db);
    tasks_catch_up(db);
    if (!db->read_only && db->sink == NULL && db->memory_disk == NULL)
        (void)detached_free_all(db, arrival_poll, db);
}

void
worker_release(kiln_db *db)
{
    FTK_ASSERT(!db->worker.running && !db->worker.busy);
    if (db->worker.job != NULL)
        db_extension_records.job_end(db->worker.job);
    ftk_cond_release(&db->worker.changed);
    ftk_mutex_release(&db->worker.mutex);
    sorted_forget(db, 0);
    merger_release(db);
}
