/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/host_thread.c -- kiln-host: commits for the guests, in groups that share a sync.
 *
 * Guests wake it with a futex, so it needs a thread while they are attached to the ring.  An owner
 * with KILN_SHARED has one while it is active or its own heir.  Any other has it only for guests.
 * A guest that may write first marks the ring, and then sends CONTROL_SHARE, which wakes the job.
 * So either the job sees the mark before it ends, or it runs again.  The request can be lost, for
 * example if the owner has no socket.  The sentinel then finds the guest's work within a second.
 */
#include "engine/share/hosting.h"
#include "engine/share/ownership.h"
#include "ftk/clock.h"
#include "ftk/shared_map.h"

enum { GATHER_FAILURES_MAX = 6 }; /* then 1 sync of 64 gathers */
#define REST_NS (1000 * RING_MS)

struct pace {
    uint32_t committers; /* so many commits were waiting around the last sync */
    uint64_t sync_ns;    /* a moving average */
    uint32_t failures;   /* gatherings in a row that took too long */
    uint32_t skips;      /* so many syncs do without one */
    uint64_t swept_ns;
};

static uint64_t
unapplied(struct host *host)
{
    return atomic_load(&host->ring.shared->head) - atomic_load(&host->applied);
}

/* Returns true if an applied commit needs a sync. */
static bool
drain(struct host *host)
{
    bool syncs;

    ftk_mutex_lock(&host->mutex);
    (void)host_drain(host, &host->ending);
    syncs = host->syncs;
    ftk_mutex_unlock(&host->mutex);
    return syncs;
}

/*
 * The guests of the last sync are on their way back.  Without this wait two groups alternate.  That
 * is better only if they need longer than a sync, because one then runs during the other's sync.
 */
static void
gather(struct host *host, struct pace *pace)
{
    struct ring_shared *shared = host->ring.shared;
    const uint32_t unsettled = atomic_load(&host->unsettled);
    const uint64_t wanted = atomic_load(&host->applied) + pace->committers - unsettled;
    const uint32_t bell = atomic_load(&shared->work_bell);

    if (unsettled >= pace->committers)
        return;
    if (pace->skips > 0) {
        pace->skips--;
        return;
    }
    atomic_store(&shared->wake_at, wanted);
    if (atomic_load(&shared->head) < wanted)
        ftk_shared_wait(&shared->work_bell, bell, UINT32_MAX, pace->sync_ns);
    atomic_store(&shared->wake_at, 0);
    if (atomic_load(&shared->head) >= wanted)
        pace->failures = 0;
    else if (pace->failures < GATHER_FAILURES_MAX)
        pace->failures++;
    pace->skips = pace->failures > 1 ? (1u << pace->failures) - 1 : 0;
    (void)drain(host);
}

static void
commits_serve(struct host *host, struct pace *pace)
{
    uint64_t since_ns;
    uint32_t group;

    if (!drain(host)) {
        (void)host_settle(host);
        return;
    }
    gather(host, pace);
    group = atomic_load(&host->unsettled);
    since_ns = ftk_clock_ns();
    (void)host_settle(host);
    pace->sync_ns = (7 * pace->sync_ns + ftk_clock_ns() - since_ns) / 8;
    pace->committers = group + (uint32_t)(unapplied(host) % RING_ENTRIES);
}

/* A spool stays behind if its guest was killed, or its commit was skipped. */
static void
spool_sweep(struct host *host)
{
    struct ftk_identity named;
    const bool exists =
        ftk_dir_identify(host->db->dir, SPOOL_FILE, &named) == FTK_OK || host_has_relayed(host);

    if (!exists || !ring_lock_try(&host->ring))
        return;
    if (unapplied(host) == 0) {
        (void)ftk_dir_remove(host->db->dir, SPOOL_FILE);
        ftk_mutex_lock(&host->mutex);
        spool_close(&host->relayed);
        ftk_mutex_unlock(&host->mutex);
    }
    ring_unlock(&host->ring);
}

static void
chores_do(struct host *host, struct pace *pace)
{
    const uint64_t now_ns = ftk_clock_coarse_ns();

    if (now_ns - pace->swept_ns < REST_NS / 2)
        return;
    pace->swept_ns = now_ns;
    spool_sweep(host);
    if (host->db->tenure == NULL) /* otherwise its handle's keeper does that */
        ring_memory_offer(&host->ring, host->db);
}

static bool
sync_is_wanted(struct host *host)
{
    struct ring_shared *shared = host->ring.shared;
    const uint64_t wanted = atomic_load(&shared->durable_wanted);

    return wanted > atomic_load(&shared->durable) && wanted <= db_published_sequence(host->db);
}

static bool
has_work(struct host *host)
{
    const bool has_commits = unapplied(host) > 0 || atomic_load(&host->unsettled) > 0;

    return atomic_load(&host->db->failed) == FTK_OK &&
           (has_commits || sync_is_wanted(host) || host_piece_is_offered(host));
}

/* Returns false if the tenure stays dormant.  `wake_at` may already be the next owner's. */
static bool
resumption_await(struct host *host)
{
    struct ring_shared *shared = host->ring.shared;

    for (;;) {
        const uint32_t bell = atomic_load(&shared->work_bell);

        if (!atomic_load(&host->dormant))
            return true;
        if (atomic_load(&host->ending) || !heir_answer(host->db->tenure))
            return false;
        if (atomic_load(&host->dormant))
            ftk_shared_wait(&shared->work_bell, bell, UINT32_MAX,
                            atomic_load(&shared->vacant_ns) != 0 ? RING_MS / 10 : REST_NS);
    }
}

static uint64_t
run(void *context)
{
    struct host *host = context;
    struct ring_shared *shared = host->ring.shared;
    struct pace pace = {0};
    uint64_t attached_ns = 0; /* when another process was last seen */
    uint64_t heir = 0;

    while (resumption_await(host) && !atomic_load(&host->ending) &&
           atomic_load(&host->db->failed) == FTK_OK) {
        const uint32_t bell = atomic_load(&shared->work_bell);
        bool is_alone = false;

        if (host->db->tenure == NULL && ftk_clock_coarse_ns() - attached_ns >= REST_NS / 2) {
            is_alone = !ring_is_attached_elsewhere(&host->ring);
            attached_ns = ftk_clock_coarse_ns();
        }
        if (is_alone) { /* this is the last round */
            pace.swept_ns = 0;
        } else if (!has_work(host)) {
            atomic_store(&shared->wake_at, 1);
            if (!has_work(host) && !atomic_load(&host->ending))
                ftk_shared_wait(&shared->work_bell, bell, UINT32_MAX, REST_NS);
            atomic_store(&shared->wake_at, 0);
        }
        if (atomic_load(&host->db->failed) != FTK_OK)
            break;
        commits_serve(host, &pace);
        host_piece_receive(host);
        (void)host_flush(host, sync_is_wanted(host) ? RFL_FULL : RFL_OS);
        host_checkpoint_serve(host);
        if (atomic_load(&shared->heir) != heir && (heir = atomic_load(&shared->heir)) != 0)
            ownership_review_soon(host->db);
        chores_do(host, &pace);
        if (is_alone || ftk_job_is_starving())
            return is_alone ? 0 : ftk_clock_ns();
    }
    return 0;
}

/* During an open the guests still expect the pulse of the last owner. */
static uint64_t
pulse_next_ns(const struct host *host)
{
    const bool yields = atomic_load(&host->ring.shared->yields) != 0;

    return ftk_job_next_tick(yields ? RING_PULSE_NS : RING_PULSE_SLOW_NS);
}

static uint64_t
sentinel_run(void *context)
{
    struct host *host = context;

    if (atomic_load(&host->db->failed) == FTK_OK)
        atomic_fetch_add(&host->ring.shared->pulse, 1);
    if (has_work(host) || host_checkpoint_is_wanted(host) || ring_memory_is_wanted(&host->ring))
        (void)ftk_job_wake(&host->job);
    return pulse_next_ns(host);
}

ftk_status
host_jobs_open(struct host *host)
{
    ftk_status rc = ftk_job_open(&host->job, "kiln-host", FTK_JOB_DELAYABLE, run, host);

    ftk_job_stop(&host->job);
    if (rc == FTK_OK)
        rc = ftk_job_open(&host->sentinel, "kiln-host", FTK_JOB_PERIODIC, sentinel_run, host);
    return rc;
}

void
host_pulse_start(struct host *host)
{
    ftk_job_resume(&host->sentinel);
    ftk_job_wake_at(&host->sentinel, pulse_next_ns(host));
}

void
host_pulse_stop(struct host *host)
{
    ftk_job_stop(&host->sentinel);
}

void
host_jobs_start(struct host *host)
{
    atomic_store(&host->ending, false);
    ftk_job_resume(&host->job);
    host_pulse_start(host);
    if (host->db->tenure != NULL && !guest_has_company(host->db->handle->guest))
        ftk_job_wake_at(&host->job, ftk_clock_ns() + RING_BRIEF_NS);
    else
        (void)host_wake(host);
}

ftk_status
host_wake(struct host *host)
{
    if ((host->db->tenure == NULL && !ring_is_attached_elsewhere(&host->ring)) ||
        ftk_job_wake(&host->job) || atomic_load(&host->ending))
        return FTK_OK;
    return FTK_FAIL(FTK_NOMEM, "the owner of %s cannot start a thread for other processes",
                    host->db->path);
}

void
host_jobs_stop(struct host *host)
{
    atomic_store(&host->ending, true);
    ftk_shared_wake(&host->ring.shared->work_bell, UINT32_MAX);
    db_writer_wake_worker(host->db);
    ftk_job_stop(&host->job);
}

void
host_jobs_close(struct host *host)
{
    ftk_job_close(&host->sentinel);
    ftk_job_close(&host->job);
}
