/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/ownership.c -- see engine/share/ownership.h. */
#include "engine/share/ownership.h"

#include "engine/db/footprint.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/warm.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/share/guest_archive.h"
#include "engine/share/guest_wait.h"
#include "engine/share/hosting.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "ftk/process.h"
#include "ftk/rights.h"
#include "rfl/rfl_suspend.h"

#define IDLE_NS (500 * RING_MS)     /* without a write of its process, an owner leaves */
#define QUIET_NS (100 * RING_MS)    /* it waits so long for its writers and for its log's keeper */
#define HEIR_NS (100 * RING_MS)     /* then other guests leave the files to the heir for so long */
#define ACTIVE_NS (100 * RING_MS)   /* between two reviews */
#define DORMANT_NS (1000 * RING_MS) /* likewise */
#define RESTLESS_NS (3 * RING_MS)   /* replaces IDLE_NS and ACTIVE_NS for OWNERSHIP_RESTLESS */

enum {
    /* A guest asks for the ownership if it has written 3/4 of all bytes in a window, which lasts
     * for at least so many of its bytes.  Its least duration doubles with each loss to an heir. */
    WINDOW_BYTES = 256 << 10,
    WINDOW_MS = 100,
    WINDOW_DOUBLINGS_MAX = 8,
    RESTLESS_COMMITS = 16, /* with OWNERSHIP_RESTLESS, a guest asks at one of so many commits */
};

static _Atomic enum ownership_pace test_pace;

void
ownership_pace_set(enum ownership_pace pace)
{
    atomic_store(&test_pace, pace);
}

static bool
has_pace(enum ownership_pace pace)
{
    return atomic_load_explicit(&test_pace, memory_order_relaxed) == pace;
}

/* ---- entering ---- */

static bool
is_in_state(const struct tenure *tenure, enum tenure_state state)
{
    return tenure != NULL && atomic_load(&tenure->state) == state;
}

bool
ownership_is_held(const struct guest *guest)
{
    return is_in_state(atomic_load(&guest->tenure), TENURE_ACTIVE);
}

static bool
has_all_published(const struct tenure *tenure)
{
    const struct guest *guest = tenure->guest;

    return is_in_state(tenure, TENURE_ACTIVE) ||
           (atomic_load(&guest->attached) &&
            atomic_load(&guest->ring.shared->published) <= db_published_sequence(tenure->db));
}

kiln_db *
ownership_read_begin(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);

    if (tenure == NULL)
        return NULL;
    atomic_fetch_add(&tenure->users, 1);
    if (FTK_LIKELY(atomic_load(&guest->tenure) == tenure && has_all_published(tenure)))
        return tenure->db;
    atomic_fetch_sub(&tenure->users, 1);
    return NULL;
}

/* Rule 1. */
static bool
writer_admit(struct tenure *tenure)
{
    atomic_fetch_add(&tenure->begun, 1);
    if (FTK_LIKELY(is_in_state(tenure, TENURE_ACTIVE)))
        return true;
    atomic_fetch_add(&tenure->ended, 1);
    return false;
}

struct tenure *
ownership_write_begin(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);

    return tenure != NULL && writer_admit(tenure) ? tenure : NULL;
}

static bool
has_writers(const struct tenure *tenure)
{
    const uint64_t ended = atomic_load(&tenure->ended);

    return atomic_load(&tenure->begun) != ended;
}

/* ---- leaving; guest->takeover is held from here on ---- */

static bool
is_in_use(const struct tenure *tenure)
{
    return atomic_load(&tenure->users) > 0 || atomic_load(&tenure->db->open_txns) > 0;
}

/* A reader counts itself in `users` and then checks guest->tenure, so one sees the other. */
static void
retired_reap(struct guest *guest)
{
    for (struct tenure *tenure = guest->tenures; tenure != NULL; tenure = tenure->next) {
        if (tenure->db == NULL || !is_in_state(tenure, TENURE_RETIRED))
            continue;
        FTK_ASSERT(tenure != atomic_load(&guest->tenure));
        if (is_in_use(tenure)) {
            db_suspension_review(tenure->db, &tenure->suspension);
        } else {
            db_free(tenure->db);
            tenure->db = NULL;
        }
    }
}

static void
retire(struct tenure *tenure)
{
    FTK_ASSERT(is_in_state(tenure, TENURE_DORMANT));
    atomic_store(&tenure->guest->tenure, NULL);
    atomic_store(&tenure->state, TENURE_RETIRED);
    db_monitor.abandon(tenure->db);
    warm_end(tenure->db);
    retired_reap(tenure->guest);
}

static bool
has_failed(const struct tenure *tenure)
{
    return atomic_load(&tenure->db->failed) != FTK_OK;
}

/* The log is awaited while the tenure is active, so a slow archive callback holds up no writer. */
static bool
quiet_await(const struct tenure *tenure, bool of_log)
{
    const uint64_t deadline_ns = ftk_clock_ns() + QUIET_NS;

    while (of_log ? !rfl_is_quiet(tenure->db->log) : has_writers(tenure)) {
        if (ftk_clock_ns() >= deadline_ns)
            return false;
        ftk_clock_sleep_ns(RING_MS / 4);
    }
    return true;
}

static bool
is_last_owner(kiln_db *db)
{
    return db_has_host(db) && host_is_last(db->host);
}

/* Returns false if it has undone its steps.  The checkpoint may release a segment to a slow archive
 * callback, for which db_suspend would wait while no process can commit. */
static bool
suspend(struct tenure *tenure)
{
    kiln_db *db = tenure->db;

    db_upkeep_stop(db);
    if (db_has_host(db))
        host_quiesce(db->host);
    if (!has_failed(tenure) && checkpointer_run(db->checkpointer, false) == FTK_OK &&
        db_has_host(db))
        host_settled_announce(db->host);
    if (has_failed(tenure) || db->options.archive == NULL || quiet_await(tenure, true)) {
        db_monitor.dormancy_set(db, is_last_owner);
        if (db_suspend(db, &tenure->suspension) == FTK_OK)
            return true;
        ftk_log(&db->log_to, FTK_LOG_WARNING, "%s: this process keeps its files for now: %s",
                db->path, ftk_error_last()->text);
        db_monitor.dormancy_set(db, NULL);
    }
    if (db_has_host(db))
        host_reoccupy(db->host);
    db_upkeep_resume(db);
    return false;
}

/* The ring keeps what a failed tenure has not synced, and the handle's close must see to it. */
static void
unsynced_note(struct tenure *tenure)
{
    struct db_snapshot published;
    struct rfl_stats log;

    db_published_get(tenure->db, &published);
    rfl_stats(tenure->db->log, &log);
    if (log.lsn_durable < published.lsn && atomic_load(&tenure->guest->attached))
        guest_unsynced_raise(tenure->guest, published.sequence);
}

/* Returns false if it stays active. */
static bool
leave(struct tenure *tenure)
{
    struct guest *guest = tenure->guest;

    FTK_ASSERT(is_in_state(tenure, TENURE_ACTIVE) && tenure == atomic_load(&guest->tenure));
    atomic_store(&tenure->state, TENURE_LEAVING);
    if (!quiet_await(tenure, false) || !suspend(tenure)) {
        atomic_store(&tenure->state, TENURE_ACTIVE);
        return false;
    }
    atomic_store(&tenure->state, TENURE_DORMANT);
    tenure->written_ns = ftk_clock_ns();
    if (has_failed(tenure))
        unsynced_note(tenure);
    if (db_has_host(tenure->db))
        host_vacate(tenure->db->host);
    if (has_failed(tenure) || !atomic_load(&guest->attached) || !db_has_host(tenure->db))
        retire(tenure);
    return true;
}

/* ---- becoming the owner ---- */

static void
activate(struct tenure *tenure)
{
    tenure->written_ns = ftk_clock_ns();
    tenure->begun_seen = atomic_load(&tenure->begun);
    tenure->task_errors = db_task_errors(tenure->db);
    tenure->head_seen = db_published_sequence(tenure->db);
    atomic_store(&tenure->state, TENURE_ACTIVE);
    atomic_store(&tenure->guest->tenure, tenure);
    (void)ftk_job_wake(&tenure->guest->keeper); /* it closes the views */
}

/* errors: FTK_CONFLICT (it can only be retired), FTK_INUSE, FTK_NOMEM. */
static ftk_status
resume(struct tenure *tenure)
{
    kiln_db *db = tenure->db;
    ftk_status rc;

    FTK_ASSERT(is_in_state(tenure, TENURE_DORMANT));
    if (!is_last_owner(db))
        return FTK_ANSWER(FTK_CONFLICT, "another process has opened the database for writing");
    rc = db_resume(db, &tenure->suspension, is_last_owner);
    if (rc != FTK_OK)
        return rc;
    db_monitor.dormancy_set(db, NULL);
    host_reoccupy(db->host);
    db_upkeep_resume(db);
    activate(tenure);
    return FTK_OK;
}

static ftk_status
tenure_take(struct guest *guest, struct tenure **tenure_out)
{
    struct tenure *tenure = guest->tenures;

    while (tenure != NULL && tenure->db != NULL)
        tenure = tenure->next;
    if (tenure == NULL) {
        const ftk_status rc = FTK_NEW(&tenure);

        if (rc != FTK_OK)
            return rc;
        tenure->guest = guest;
        tenure->next = guest->tenures;
        guest->tenures = tenure;
    }
    *tenure_out = tenure;
    return FTK_OK;
}

/* The caller may be waiting for a commit's outcome, which an interrupt must not hide. */
static ftk_status
take_over(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    const bool attached = atomic_load(&guest->attached);
    struct db_environment environment = {.handle = handle,
                                         .shares = true,
                                         .settled = attached ? &guest->ring.shared->settled : NULL};
    struct ftk_interrupt before = {0};
    ftk_status rc;

    FTK_ASSERT(atomic_load(&guest->tenure) == NULL);
    if (attached && !ring_is_named(&guest->ring, handle))
        return ring_broken(&guest->ring);
    guest_lease_defend(guest);
    FTK_TRY(guest_displacement_check(guest));
    if (handle->data != NULL)
        FTK_TRY(ftk_rights_check(handle->data));
    FTK_TRY(tenure_take(guest, &environment.tenure));
    if (attached)
        before = ftk_interrupt_set(NULL, NULL);
    rc = db_open(handle->path, &handle->options, &environment, &environment.tenure->db);
    if (attached)
        (void)ftk_interrupt_set(before.interrupted, before.context);
    FTK_TRY(rc == FTK_NOTFOUND && handle->data != NULL ? db_replaced(handle) : rc);
    guest_owner_note(guest, environment.tenure->db);
    db_monitor.begin(environment.tenure->db);
    activate(environment.tenure);
out:
    return rc;
}

bool
guest_has_owner(const struct guest *guest)
{
    return atomic_load(&guest->attached) &&
           ring_is_alive(&guest->ring, atomic_load(&guest->ring.shared->owner));
}

static bool
heir_comes_first(const struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;
    const uint64_t heir = atomic_load(&shared->heir);

    return heir != 0 && heir != guest->ring.token &&
           ftk_clock_ns() - atomic_load(&shared->vacant_ns) < HEIR_NS;
}

/* errors: those of kiln_open, including FTK_INUSE. */
static ftk_status
acquire(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);
    ftk_status rc;

    FTK_ASSERT(!guest->handle->read_only);
    if (is_in_state(tenure, TENURE_DORMANT) && !is_last_owner(tenure->db)) {
        retire(tenure);
        tenure = NULL;
    }
    if (is_in_state(tenure, TENURE_ACTIVE) || guest_has_owner(guest))
        return FTK_OK;
    if (atomic_load(&guest->attached) && heir_comes_first(guest))
        return FTK_FAIL(FTK_INUSE, "another process is about to open %s", guest->handle->path);
    if (tenure != NULL) {
        rc = resume(tenure);
        if (rc != FTK_CONFLICT)
            return rc;
        retire(tenure);
    }
    return take_over(guest);
}

/* An owner with KILN_SHARED leaves after a failure, so it only has to be awaited. */
static ftk_status
owner_failure_check(const struct guest *guest)
{
    char reason[FTK_ERROR_TEXT_MAX];
    const struct ring_shared *shared = guest->ring.shared;

    if (atomic_load(&shared->failed) == 0 || atomic_load(&shared->yields) != 0 ||
        !guest_has_owner(guest))
        return FTK_OK;
    ring_reason(&guest->ring, reason);
    return FTK_FAIL(FTK_FAILED, "process %u, which writes the files, has failed: %.190s",
                    atomic_load(&shared->owner_process), reason);
}

ftk_status
guest_owner_ensure(struct guest *guest)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(guest->ring.writable);
    if (!guest_has_owner(guest) && ftk_mutex_try_lock(&guest->takeover)) {
        rc = acquire(guest);
        ftk_mutex_unlock(&guest->takeover);
    }
    return rc == FTK_OK ? owner_failure_check(guest) : rc == FTK_INUSE ? FTK_OK : rc;
}

ftk_status
ownership_acquire(struct guest *guest)
{
    struct tenure *tenure;
    ftk_status rc;

    ftk_mutex_lock(&guest->takeover);
    tenure = atomic_load(&guest->tenure);
    if (is_in_state(tenure, TENURE_ACTIVE) && has_failed(tenure))
        (void)leave(tenure);
    rc = acquire(guest);
    ftk_mutex_unlock(&guest->takeover);
    return rc == FTK_OK && atomic_load(&guest->attached) ? owner_failure_check(guest) : rc;
}

/* The keeper holds the mutex while it waits for the end of requests, so it is only tried. */
ftk_status
ownership_request_begin(kiln_db *owner)
{
    struct tenure *tenure = owner->tenure;
    bool admitted;
    ftk_status rc;

    if (tenure == NULL || writer_admit(tenure))
        return FTK_OK;
    if (!ftk_mutex_try_lock(&tenure->guest->takeover))
        return FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
    rc = is_in_state(tenure, TENURE_DORMANT) ? resume(tenure) : FTK_OK;
    admitted = rc == FTK_OK && writer_admit(tenure);
    ftk_mutex_unlock(&tenure->guest->takeover);
    if (admitted)
        return FTK_OK;
    if (rc == FTK_OK || rc == FTK_CONFLICT)
        return FTK_FAIL(FTK_NOTFOUND, "this process no longer writes %s", owner->path);
    return FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
}

void
ownership_request_end(kiln_db *owner)
{
    if (owner->tenure != NULL)
        atomic_fetch_add(&owner->tenure->ended, 1);
}

/* ---- the heir ---- */

void
ownership_ask(struct guest *guest)
{
    if (atomic_load(&guest->ring.shared->yields) == 0)
        return;
    atomic_store(&guest->ring.shared->heir, guest->ring.token);
    ring_call_owner(&guest->ring);
}

/* A window begins where the last one ended, so it has the commits of the others in between. */
void
ownership_volume_add(struct guest *guest, uint64_t bytes)
{
    const uint64_t all = atomic_load(&guest->ring.shared->volume), now_ns = ftk_clock_coarse_ns();
    struct guest_window *window = &guest->window;

    if (window->since_ns == 0)
        *window = (struct guest_window){.since_ns = now_ns, .all_before = all - bytes};
    window->own += bytes;
    if (has_pace(OWNERSHIP_RESTLESS) &&
        atomic_load(&guest->ring.shared->head) % RESTLESS_COMMITS == 0)
        ownership_ask(guest);
    if (window->own < WINDOW_BYTES || has_pace(OWNERSHIP_STEADY) ||
        now_ns - window->since_ns < (WINDOW_MS * RING_MS) << atomic_load(&guest->losses))
        return;
    if (window->own >= (all - window->all_before) / 4 * 3)
        ownership_ask(guest);
    *window = (struct guest_window){.since_ns = now_ns, .all_before = all};
}

/* ---- the review ---- */

static bool
has_heir(const struct guest *guest)
{
    const uint64_t heir =
        atomic_load(&guest->attached) ? atomic_load(&guest->ring.shared->heir) : 0;

    return heir != 0 && heir != guest->ring.token && ring_is_alive(&guest->ring, heir);
}

static void
claim(struct guest *guest)
{
    struct ftk_file *lock = guest->handle->lock_file;

    if (!guest->claims && lock != NULL)
        guest->claims = ftk_file_mark(lock, CLAIM_MARK_MIN + ftk_process_id(), true) == FTK_OK;
}

/* Tasks count as writes.  So do merges and compactions, unless another process writes. */
static bool
is_idle(struct tenure *tenure)
{
    kiln_db *db = tenure->db;
    const uint64_t now_ns = ftk_clock_ns(), begun = atomic_load(&tenure->begun);

    if (begun != tenure->begun_seen)
        claim(tenure->guest);
    if (begun != tenure->begun_seen || has_writers(tenure) ||
        db_has_task(db, tenure->task_errors)) {
        tenure->begun_seen = begun;
        tenure->written_ns = now_ns;
        tenure->head_seen = db_published_sequence(db);
    }
    return !has_pace(OWNERSHIP_STEADY) &&
           now_ns - tenure->written_ns >= (has_pace(OWNERSHIP_RESTLESS) ? RESTLESS_NS : IDLE_NS) &&
           (db_published_sequence(db) != tenure->head_seen || !db_has_upkeep(db));
}

/* On a full disk there may be no ring, and processes then have the database in turn.  An owner that
 * only does a duty gives way to an open without KILN_SHARED. */
static bool
keeps_others_out(struct tenure *tenure)
{
    kiln_db *db = tenure->db;
    const bool is_duty =
        !tenure->guest->claims && atomic_load(&tenure->begun) == tenure->begun_seen;

    if ((is_duty || !db_has_host(db)) &&
        ftk_file_is_marked(db->lock_file, ARRIVAL_MARK, ARRIVAL_MARK) &&
        (is_duty || db_host.invite(db) != FTK_OK))
        return true;
    guest_owner_note(tenure->guest, db);
    return false;
}

/* Writers continue during the first checkpoint, which leaves little to the second. */
static void
active_review(struct tenure *tenure)
{
    struct guest *guest = tenure->guest;
    const bool excludes = keeps_others_out(tenure), cedes = has_heir(guest);

    if (!has_failed(tenure)) {
        if (!is_idle(tenure) && !cedes && !excludes)
            return;
        (void)checkpointer_run(tenure->db->checkpointer, false);
        if (!quiet_await(tenure, true) || (!cedes && !excludes && !is_idle(tenure)))
            return;
    }
    if (!leave(tenure))
        return;
    if (cedes && atomic_load(&guest->losses) < WINDOW_DOUBLINGS_MAX)
        atomic_fetch_add(&guest->losses, 1);
    if (excludes)
        ftk_clock_sleep_ns(RING_POLL_NS);
}

/* An idle database returns its free space, for which it needs the files again. */
static void
dormant_review(struct tenure *tenure)
{
    if (!is_last_owner(tenure->db)) {
        retire(tenure);
        return;
    }
    db_suspension_review(tenure->db, &tenure->suspension);
    if (ftk_clock_ns() - tenure->written_ns < FOOTPRINT_IDLE_NS)
        return;
    tenure->written_ns = ftk_clock_ns();
    if (idle_has_pass(tenure->db) && resume(tenure) == FTK_OK)
        idle_wake(tenure->db);
}

uint64_t
ownership_review(struct guest *guest)
{
    const bool is_heir = guest_archive_review(guest);
    struct tenure *tenure;

    if (!ftk_mutex_try_lock(&guest->takeover))
        return ACTIVE_NS;
    tenure = atomic_load(&guest->tenure);
    if (is_in_state(tenure, TENURE_ACTIVE))
        active_review(tenure);
    else if (tenure != NULL)
        dormant_review(tenure);
    retired_reap(guest);
    tenure = atomic_load(&guest->tenure);
    ftk_mutex_unlock(&guest->takeover);
    if (has_pace(OWNERSHIP_RESTLESS))
        return RESTLESS_NS;
    if (is_heir)
        return HEIR_NS / 4;
    return tenure == NULL ? 0 : is_in_state(tenure, TENURE_DORMANT) ? DORMANT_NS : ACTIVE_NS;
}

void
ownership_review_soon(kiln_db *owner)
{
    if (owner->tenure != NULL)
        (void)ftk_job_wake(&owner->tenure->guest->keeper);
}

/* ---- the close ---- */

/* The close of an active tenure tells the program's transactions from its own. */
uint64_t
ownership_users(struct guest *guest)
{
    uint64_t count = 0;

    ftk_mutex_lock(&guest->takeover);
    for (struct tenure *tenure = guest->tenures; tenure != NULL; tenure = tenure->next) {
        if (tenure->db != NULL && !is_in_state(tenure, TENURE_ACTIVE)) {
            warm_end(tenure->db);
            db_monitor.pause(tenure->db); /* a dormant one answers gets */
            count += is_in_use(tenure);
            db_monitor.resume(tenure->db);
        }
    }
    ftk_mutex_unlock(&guest->takeover);
    return count;
}

void
ownership_settle(struct guest *guest)
{
    struct tenure *tenure;

    ftk_mutex_lock(&guest->takeover);
    tenure = atomic_load(&guest->tenure);
    if (is_in_state(tenure, TENURE_DORMANT) && resume(tenure) != FTK_OK)
        retire(tenure);
    retired_reap(guest);
    ftk_mutex_unlock(&guest->takeover);
}

ftk_status
ownership_close(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);
    ftk_status rc;

    FTK_ASSERT(is_in_state(tenure, TENURE_ACTIVE));
    rc = share_owner_close(tenure->db);
    if (rc != FTK_STATE) {
        atomic_store(&guest->tenure, NULL);
        atomic_store(&tenure->state, TENURE_RETIRED);
        tenure->db = NULL;
    }
    return rc;
}

void
ownership_free(struct guest *guest)
{
    while (guest->tenures != NULL) {
        struct tenure *tenure = guest->tenures;

        guest->tenures = tenure->next;
        db_free(tenure->db);
        ftk_free(tenure);
    }
    atomic_store(&guest->tenure, NULL);
}
