/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_keeper.c -- kiln-guest, the periodic job of a handle with KILN_SHARED. */
#include "engine/maintain/timed.h"
#include "engine/share/guest_alone.h"
#include "engine/share/ownership.h"
#include "engine/share/ring_checkpoint.h"
#include "ftk/clock.h"
#include "ftk/lease.h"

enum {
    OLD_VIEWS_MAX = 8, /* that long readers keep open; each has threads and files */
    /* A new view refills its cache at about 1 ns a byte.  That may take a twentieth of the time. */
    VIEW_NS_PER_BYTE = 20,
    FAR_BYTES_MIN = 1 << 20, /* of log that a view has not applied */
    REFILL_PART = 8,         /* a byte of log costs about as much as refilling so many of cache */
    SCARCE_BYTES = 64 << 20, /* of free space; below it the owner needs the old pages at once */
};
#define KEEPER_NS (250 * RING_MS)
#define VIEW_AGE_NS_MAX (10000 * RING_MS)
#define DUTY_PAUSE_NS (10000 * RING_MS) /* after a takeover that may not have ended the duty */

/* ---- the lease ---- */

/* Guests keep other lock domains out while there is no owner, because a writer there would not use
 * the ring. */
void
guest_lease_defend(struct guest *guest)
{
    uint64_t domain = atomic_load(&guest->domain);

    if (!atomic_load(&guest->attached) || ownership_is_held(guest))
        return;
    if (!ftk_lease_defend(guest->handle->dir, "lock", &domain))
        atomic_store(&guest->displaced, true);
    atomic_store(&guest->domain, domain);
}

ftk_status
guest_displacement_check(const struct guest *guest)
{
    if (!atomic_load(&guest->displaced))
        return FTK_OK;
    return FTK_FAIL(FTK_FAILED,
                    "%.100s was opened for writing through another mount or container: close it "
                    "and open it again",
                    guest->handle->path);
}

/* ---- views ---- */

static bool
disk_is_scarce(const kiln_db *db)
{
    uint64_t free_bytes, total_bytes;

    return ftk_dir_space(db->dir, &free_bytes, &total_bytes) == FTK_OK && free_bytes < SCARCE_BYTES;
}

static bool
is_worth_replacing(const struct view *view)
{
    const uint64_t age_ns = ftk_clock_ns() - view->built_ns;
    struct cache_stats cache;

    if (age_ns >= VIEW_AGE_NS_MAX || disk_is_scarce(view->db))
        return true;
    if (atomic_load(&view->guest->blind)) /* its writers add no private pages, and have a backlog */
        return false;
    cache_stats(view->db->cache, &cache);
    return age_ns >= cache.used_bytes * VIEW_NS_PER_BYTE;
}

/* A new view would cost no more than a few times what this one needs to catch up. */
static bool
is_far_behind(struct view *view)
{
    const struct ring *ring = &view->guest->ring;
    const uint64_t start = atomic_load(&ring->shared->checkpoint_lsn);
    struct cache_stats cache;
    uint64_t reached, end;

    ftk_mutex_lock(&view->mutex);
    reached = view->noted.sequence != 0 ? view->noted.lsn : UINT64_MAX;
    ftk_mutex_unlock(&view->mutex);
    if (!ring_lsn(ring, atomic_load(&ring->shared->written), &end) || end < reached)
        return false;
    cache_stats(view->db->cache, &cache);
    return end - reached >= FAR_BYTES_MIN + cache.used_bytes / REFILL_PART &&
           end - reached + start >= reached;
}

/* The owner cannot reuse the pages of a view's checkpoint.  The mutex is held. */
static void
checkpoint_follow(struct guest *guest)
{
    const bool used = atomic_exchange(&guest->used, false);
    struct view *view = atomic_load(&guest->current);
    bool drops;

    if (view == NULL)
        return;
    if (ownership_is_held(guest) || atomic_load(&guest->displaced))
        drops = true;
    else if (!atomic_load(&guest->attached))
        drops = guest_view_is_outdated(guest, view);
    else if (atomic_load(&guest->ring.shared->checkpoint) <= view->db->events.checkpoint_id)
        drops = !used && is_far_behind(view); /* before the next checkpoint finds its mark */
    else
        drops = !used || (is_worth_replacing(view) && guest_view_replace(guest, true) != FTK_OK);
    if (drops)
        atomic_store(&guest->current, NULL);
}

/* ---- the duties of an owner that has gone ---- */

bool
guest_has_legacy(const struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;
    const uint64_t head = atomic_load(&shared->head), owner = atomic_load(&shared->owner);

    if (atomic_load(&shared->published) == RING_RETIRED)
        return false;
    return owner != 0 ? !ring_is_alive(&guest->ring, owner) : atomic_load(&shared->durable) < head;
}

bool
guest_tasks_lack_owner(struct guest *guest)
{
    const struct view *view = atomic_load(&guest->current);
    kiln_txn *txn;
    bool some;

    if (guest->handle->read_only || (guest->handle->options.flags & KILN_MANUAL_TASKS))
        return false;
    if (atomic_load(&guest->attached))
        return (atomic_load(&guest->ring.shared->has_tasks) & RING_LEFT_TASKS) != 0 &&
               atomic_load(&guest->ring.shared->owner) == 0;
    if (view == NULL || view->built_ns == guest->searched_ns ||
        txn_begin_published(view->db, &txn) != FTK_OK)
        return false;
    some = db_extension_records.may_have_tasks(txn);
    atomic_store(&guest->timed, timed_may_exist(txn));
    txn_abort(txn);
    if (!some)
        guest->searched_ns = view->built_ns;
    return some;
}

bool
guest_timed_lacks_owner(struct guest *guest)
{
    const bool may_exist =
        atomic_load(&guest->attached)
            ? (atomic_load(&guest->ring.shared->has_tasks) & RING_LEFT_TIMED) != 0 &&
                  atomic_load(&guest->ring.shared->owner) == 0
            : atomic_load(&guest->timed);
    kiln_db *db;

    if (!may_exist || guest->handle->read_only ||
        (guest->handle->options.flags & KILN_MANUAL_TASKS) != 0 ||
        guest_enter(guest->handle, false, &db) != FTK_OK)
        return false;

    const bool is_due = timed_look(db) == TIMED_DUE;

    guest_leave(db);
    return is_due;
}

/* The new owner's timer looks at once.  An owner that finds nothing more to do leaves again. */
static void
timed_serve(struct guest *guest)
{
    const uint64_t begun_ns = ftk_clock_ns();

    if (begun_ns < guest->timed_ns)
        return;

    const bool is_due = guest_timed_lacks_owner(guest);

    guest->timed_ns = timed_next_ns(begun_ns);
    const ftk_status rc = is_due ? ownership_acquire(guest) : FTK_OK;

    if (rc != FTK_OK && rc != FTK_INUSE)
        guest->timed_ns = ftk_clock_ns() + DUTY_PAUSE_NS;
}

/* A dormant owner that was killed or stopped writes no checkpoint for a guest or a secondary. */
static bool
checkpoint_lacks_owner(const struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;
    struct ftk_file *lock = guest->handle->lock_file;

    if (atomic_load(&shared->owner) != 0 || atomic_load(&shared->published) == RING_RETIRED)
        return false;
    return atomic_load(&shared->checkpoint_wanted) != 0 ||
           ring_checkpoint_is_awaited(&guest->ring) ||
           ((atomic_load(&shared->has_tasks) & RING_LEFT_LOG) != 0 && lock != NULL &&
            ftk_file_is_marked(lock, SECONDARY_MARK, SECONDARY_MARK));
}

/* A duty must be seen twice, so that a guest which is writing can take over first. */
static void
duty_serve(struct guest *guest, bool has_tasks)
{
    const bool seen = guest->duty_seen;

    guest->duty_seen = has_tasks || (atomic_load(&guest->attached) &&
                                     (guest_has_legacy(guest) || checkpoint_lacks_owner(guest)));
    if (!guest->duty_seen || !seen || ftk_clock_ns() < guest->duty_ns)
        return;
    const bool may_fail_again = atomic_load(&guest->attached) && !guest_has_legacy(guest) &&
                                atomic_load(&guest->ring.shared->failed) != 0;
    const ftk_status rc = ownership_acquire(guest);

    if (rc != FTK_INUSE && (rc != FTK_OK || has_tasks || may_fail_again))
        guest->duty_ns = ftk_clock_ns() + DUTY_PAUSE_NS;
    guest->duty_seen = false;
}

/* ---- the job ---- */

static uint64_t
keeper_run(void *context)
{
    struct guest *guest = context;
    const bool writes = !guest->handle->read_only;
    const uint64_t review_ns = writes ? ownership_review(guest) : 0;
    bool has_tasks;

    guest_lease_defend(guest);
    if (atomic_load(&guest->attached))
        ring_memory_offer(&guest->ring, guest->handle);
    ftk_mutex_lock(&guest->mutex);
    has_tasks = guest_tasks_lack_owner(guest);
    if (guest_views_reap(guest) < OLD_VIEWS_MAX || ownership_is_held(guest))
        checkpoint_follow(guest);
    (void)guest_views_reap(guest);
    ftk_mutex_unlock(&guest->mutex);
    if (writes && !ownership_is_held(guest))
        duty_serve(guest, has_tasks);
    if (writes && !ownership_is_held(guest))
        timed_serve(guest);
    if (!guest->on_nfs)
        memory_part_review(&guest->memory, guest->handle->lock_file, ownership_is_held(guest));
    return ftk_job_next_tick(review_ns != 0 ? review_ns : KEEPER_NS);
}

void
guest_keeper_open(struct guest *guest)
{
    ftk_job_open_stopped(&guest->keeper, "kiln-guest", FTK_JOB_POLLING, keeper_run, guest);
}

void
guest_keeper_start(struct guest *guest)
{
    if (guest_is_brief(guest))
        return;
    ftk_job_resume(&guest->keeper);
    ftk_job_wake_at(&guest->keeper, ftk_clock_ns() + KEEPER_NS);
}
