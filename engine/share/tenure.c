/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/tenure.c -- see engine/share/tenure.h. */
#include "engine/share/tenure.h"

#include "engine/db/footprint.h"
#include "engine/maintain/warm.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "engine/share/guest_wait.h"
#include "engine/share/hosting.h"
#include "engine/share/ownership.h"
#include "engine/txn/presence.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "ftk/rights.h"
#include "rfl/rfl_suspend.h"

#define QUIET_NS (100 * RING_MS) /* it waits so long for its writers and for its log's keeper */

bool
tenure_has_writers(const struct tenure *tenure)
{
    const uint64_t ended = atomic_load(&tenure->ended);

    return atomic_load(&tenure->begun) != ended;
}

bool
tenure_is_in_use(const struct tenure *tenure)
{
    return atomic_load(&tenure->users) > 0 || atomic_load(&tenure->db->open_txns) > 0;
}

bool
tenure_has_failed(const struct tenure *tenure)
{
    return atomic_load(&tenure->db->failed) != FTK_OK;
}

static bool
is_last_owner(kiln_db *db)
{
    return db_has_host(db) && host_is_last(db->host);
}

bool
tenure_is_displaced(const struct tenure *tenure)
{
    return !is_last_owner(tenure->db);
}

void
tenures_check(struct guest *guest)
{
    for (struct tenure *tenure = guest->tenures; tenure != NULL; tenure = tenure->next) {
        const bool active = tenure_is(tenure, TENURE_ACTIVE);
        kiln_db *db = tenure->db;

        FTK_ASSERT(tenure_is(tenure, TENURE_RETIRED) == (tenure != atomic_load(&guest->tenure)));
        FTK_ASSERT(db != NULL ? db->tenure == tenure : tenure_is(tenure, TENURE_RETIRED));
        if (db == NULL)
            continue;
        FTK_ASSERT(!tenure_is(tenure, TENURE_DORMANT) || db_has_host(db));
        FTK_ASSERT(active == (tenure->suspension.count == 0));
        FTK_ASSERT(!db_has_host(db) || active != atomic_load(&db->host->dormant));
    }
}

/* ---- leaving ---- */

/* A reader counts itself in `users` and then checks guest->tenure, so one sees the other. */
void
tenures_reap(struct guest *guest)
{
    for (struct tenure *tenure = guest->tenures; tenure != NULL; tenure = tenure->next) {
        if (tenure->db == NULL || !tenure_is(tenure, TENURE_RETIRED))
            continue;
        FTK_ASSERT(tenure != atomic_load(&guest->tenure));
        if (tenure_is_in_use(tenure)) {
            db_suspension_review(tenure->db, &tenure->suspension);
        } else {
            db_free(tenure->db);
            tenure->db = NULL;
        }
    }
}

void
tenure_retire(struct tenure *tenure)
{
    FTK_ASSERT(tenure_is(tenure, TENURE_DORMANT));
    atomic_store(&tenure->guest->tenure, NULL);
    atomic_store(&tenure->state, TENURE_RETIRED);
    heir_offer(tenure);
    db_monitor.abandon(tenure->db);
    warm_end(tenure->db);
    tenures_reap(tenure->guest);
}

bool
tenure_quiet_await(const struct tenure *tenure, bool of_log)
{
    const uint64_t deadline_ns = ftk_clock_ns() + QUIET_NS;

    while (of_log ? !rfl_is_quiet(tenure->db->log) : tenure_has_writers(tenure)) {
        if (ftk_clock_ns() >= deadline_ns)
            return false;
        ftk_clock_sleep_ns(RING_MS / 4);
    }
    return true;
}

/* A checkpoint may release a segment to a slow archive callback, for which db_suspend would wait
 * while no process can commit. */
static bool
may_suspend(struct tenure *tenure)
{
    kiln_db *db = tenure->db;

    if (tenure_has_failed(tenure))
        return true;
    if (db_has_host(db) && host_has_relayed(db->host))
        return false;
    return db->options.archive == NULL || tenure_quiet_await(tenure, true);
}

/* Returns false if it has undone its steps. */
static bool
suspend(struct tenure *tenure)
{
    kiln_db *db = tenure->db;

    db_upkeep_stop(db);
    if (db_has_host(db))
        host_quiesce(db->host);
    if (!tenure_has_failed(tenure) && db_suspension_needs_checkpoint(db))
        (void)checkpointer_run(db->checkpointer, false);
    if (may_suspend(tenure)) {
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

bool
tenure_leave(struct tenure *tenure)
{
    struct guest *guest = tenure->guest;

    FTK_ASSERT(tenure_is(tenure, TENURE_ACTIVE) && tenure == atomic_load(&guest->tenure));
    atomic_store(&tenure->state, TENURE_DORMANT);
    if (!tenure_quiet_await(tenure, false) || !suspend(tenure)) {
        atomic_store(&tenure->state, TENURE_ACTIVE);
        return false;
    }
    tenure->busy_ns = ftk_clock_ns() + FOOTPRINT_IDLE_NS;
    if (tenure_has_failed(tenure))
        unsynced_note(tenure);
    if (db_has_host(tenure->db))
        host_vacate(tenure->db->host);
    if (tenure_has_failed(tenure) || !atomic_load(&guest->attached) || !db_has_host(tenure->db))
        tenure_retire(tenure);
    return true;
}

/* ---- becoming active ---- */

static void
activate(struct tenure *tenure, bool is_new)
{
    const uint64_t now_ns = ftk_clock_ns();

    tenure->is_new = is_new;
    tenure->busy_ns = now_ns + ownership_period_ns(is_new ? TENURE_IDLE_NS : TENURE_REVIEW_NS);
    tenure->begun_seen = atomic_load(&tenure->begun);
    tenure->task_errors = db_task_errors(tenure->db);
    tenure->head_seen = db_published_sequence(tenure->db);
    atomic_store(&tenure->state, TENURE_ACTIVE);
    atomic_store(&tenure->guest->tenure, tenure);
    ftk_job_wake_at(&tenure->guest->keeper, is_new ? now_ns + RING_BRIEF_NS : tenure->busy_ns);
    tenures_check(tenure->guest);
}

ftk_status
tenure_resume(struct tenure *tenure)
{
    kiln_db *db = tenure->db;
    ftk_status rc;

    FTK_ASSERT(tenure_is(tenure, TENURE_DORMANT));
    if (!is_last_owner(db))
        return FTK_ANSWER(FTK_CONFLICT, "another process has opened the database for writing");
    atomic_store(&db->host->ring.shared->vacated, 0); /* its jobs may write at once */
    rc = db_resume(db, &tenure->suspension, is_last_owner);
    if (rc != FTK_OK)
        return rc;
    db_monitor.dormancy_set(db, NULL);
    host_reoccupy(db->host);
    db_upkeep_resume(db);
    activate(tenure, false);
    return FTK_OK;
}

static ftk_status
struct_take(struct guest *guest, struct tenure **tenure_out)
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
ftk_status
tenure_begin(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    const bool attached = atomic_load(&guest->attached);
    struct db_environment environment = {
        .aio_kind = FTK_AIO_LATER, .handle = handle, .shares = true};
    struct ftk_interrupt before = {0};
    ftk_status rc;

    FTK_ASSERT(atomic_load(&guest->tenure) == NULL);
    if (attached && !ring_is_named(&guest->ring, handle))
        return ring_broken(&guest->ring);
    guest_lease_defend(guest);
    FTK_TRY(guest_displacement_check(guest));
    if (handle->data != NULL)
        FTK_TRY(ftk_rights_check(handle->data));
    FTK_TRY(struct_take(guest, &environment.tenure));
    if (attached)
        before = ftk_interrupt_set(NULL, NULL);
    rc = db_open(handle->path, &handle->options, &environment, &environment.tenure->db);
    if (attached)
        (void)ftk_interrupt_set(before.interrupted, before.context);
    FTK_TRY(rc == FTK_NOTFOUND && handle->data != NULL ? db_replaced(handle) : rc);
    guest_owner_note(guest, environment.tenure->db);
    db_monitor.begin(environment.tenure->db);
    environment.tenure->suspension.count = environment.tenure->serves_ns = 0;
    activate(environment.tenure, true);
out:
    return rc;
}
