/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest.c -- a guest's open and close, its job kiln-guest, and the takeover. */
#include "engine/share/guest.h"

#include "engine/db/extension.h"
#include "engine/monitor/monitor_client.h"
#include "engine/open/durable_pin.h"
#include "engine/open/keys.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/lease.h"
#include "ftk/mem.h"

enum {
    LONG_LOG_BYTES = 16 << 10, /* an open that has replayed more asks for a checkpoint */
    OLD_VIEWS_MAX = 8,         /* that long readers keep open; each has threads and files */
    /* A new view refills its cache at about 1 ns a byte.  That may take a twentieth of the time. */
    VIEW_NS_PER_BYTE = 20,
    FAR_BYTES_MIN = 1 << 20, /* of log that a view has not applied */
    REFILL_PART = 8,         /* a byte of log costs about as much as refilling so many of cache */
    WAKE_MS = 50,            /* for the owner to confirm that it serves this guest */
};
#define KEEPER_NS (250 * RING_MS)
#define VIEW_AGE_NS_MAX (10000 * RING_MS)

/* ---- the lease ---- */

/* Guests keep other lock domains out while there is no owner, because a writer there would not use
 * the ring. */
static void
lease_defend(struct guest *guest)
{
    uint64_t domain = atomic_load(&guest->domain);

    if (!atomic_load(&guest->attached) || atomic_load(&guest->owner) != NULL)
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

/* ---- the takeover ---- */

bool
guest_has_owner(const struct guest *guest)
{
    return ring_is_alive(&guest->ring, atomic_load(&guest->ring.shared->owner));
}

/* The caller may be waiting for a commit's outcome, which an interrupt must not hide. */
static ftk_status
take_over(struct guest *guest)
{
    const struct ftk_interrupt before = ftk_interrupt_set(NULL, NULL);
    kiln_db *handle = guest->handle, *owner;
    ftk_status rc;

    lease_defend(guest);
    rc = guest_displacement_check(guest);
    if (rc == FTK_OK)
        rc = share_owner_open(handle->path, &handle->options, handle, &owner);
    (void)ftk_interrupt_set(before.interrupted, before.context);
    if (rc == FTK_OK) {
        db_monitor.begin(owner);
        atomic_store(&guest->owner, owner);
    }
    return rc == FTK_NOTFOUND ? db_replaced(handle) : rc;
}

ftk_status
guest_owner_ensure(struct guest *guest)
{
    char reason[FTK_ERROR_TEXT_MAX];
    ftk_status rc = FTK_OK;

    FTK_ASSERT(guest->ring.writable);
    if (!guest_has_owner(guest) && ftk_mutex_try_lock(&guest->takeover)) {
        if (atomic_load(&guest->owner) == NULL)
            rc = ring_is_named(&guest->ring, guest->handle) ? take_over(guest)
                                                            : ring_broken(&guest->ring);
        ftk_mutex_unlock(&guest->takeover);
    }
    if (rc != FTK_OK)
        return rc == FTK_INUSE ? FTK_OK : rc;
    if (atomic_load(&guest->ring.shared->failed) == 0 || !guest_has_owner(guest))
        return FTK_OK;
    ring_reason(&guest->ring, reason);
    return FTK_FAIL(FTK_FAILED, "the process that writes the files has failed: %.200s", reason);
}

/* ---- the keeper ---- */

static bool
is_worth_replacing(const struct view *view)
{
    const uint64_t age_ns = ftk_clock_ns() - view->built_ns;
    struct cache_stats cache;

    cache_stats(view->db->cache, &cache);
    return age_ns >= VIEW_AGE_NS_MAX || age_ns >= cache.used_bytes * VIEW_NS_PER_BYTE;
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
    if (atomic_load(&guest->owner) != NULL || atomic_load(&guest->displaced))
        drops = true;
    else if (!atomic_load(&guest->attached))
        drops = !used && guest_view_is_outdated(guest, view);
    else if (atomic_load(&guest->ring.shared->checkpoint) <= view->db->events.checkpoint_id)
        drops = !used && is_far_behind(view); /* before the next checkpoint finds its mark */
    else
        drops = !used || (is_worth_replacing(view) && guest_view_replace(guest, true) != FTK_OK);
    if (drops)
        atomic_store(&guest->current, NULL);
}

/* The mutex is held.  Without tasks a guest takes over only when it writes. */
static bool
tasks_lack_owner(struct guest *guest)
{
    uint64_t published, awaited;
    kiln_txn *txn;
    bool some;

    if (guest->handle->read_only || (guest->handle->options.flags & KILN_MANUAL_TASKS) ||
        guest_has_owner(guest))
        return false;
    published = atomic_load(&guest->ring.shared->published);
    if (published == guest->taskless || published == RING_RETIRED ||
        guest_advance(guest, published, false, &awaited) != FTK_OK ||
        txn_begin_published(atomic_load(&guest->current)->db, &txn) != FTK_OK)
        return false;
    some = db_extension_records.may_have_tasks(txn);
    txn_abort(txn);
    if (!some)
        guest->taskless = published;
    return some;
}

static uint64_t
keeper_run(void *context)
{
    struct guest *guest = context;
    bool takes_over;

    lease_defend(guest);
    ftk_mutex_lock(&guest->mutex);
    takes_over = tasks_lack_owner(guest);
    if (guest_views_reap(guest) < OLD_VIEWS_MAX || atomic_load(&guest->owner) != NULL)
        checkpoint_follow(guest);
    (void)guest_views_reap(guest);
    ftk_mutex_unlock(&guest->mutex);
    if (takes_over)
        (void)guest_owner_ensure(guest);
    return ftk_job_next_tick(KEEPER_NS);
}

static void
keeper_start(struct guest *guest)
{
    ftk_job_resume(&guest->keeper);
    ftk_job_wake_at(&guest->keeper, ftk_clock_ns() + KEEPER_NS);
}

/* ---- open and close ---- */

void
guest_detach(struct guest *guest)
{
    guest_views_free(guest);
    if (guest->ring.shared != NULL)
        (void)ftk_file_mark(guest->handle->data, ATTACHED_MARK, false);
    ring_detach(&guest->ring);
}

static void
guest_free(kiln_db *handle)
{
    struct guest *guest = handle != NULL ? handle->guest : NULL;

    if (guest != NULL) {
        const struct ftk_error before = *ftk_error_last();

        ftk_job_close(&guest->keeper);
        guest_detach(guest);
        ftk_mutex_release(&guest->mutex);
        ftk_mutex_release(&guest->takeover);
        ftk_free(guest);
        ftk_error_set(&before);
    }
    db_free(handle);
}

static ftk_status
guest_new(kiln_db *handle)
{
    ftk_status rc = FTK_NEW(&handle->guest);
    struct guest *guest = handle->guest;

    if (rc != FTK_OK)
        return rc;
    guest->handle = handle;
    ftk_mutex_init(&guest->takeover);
    ftk_mutex_init(&guest->mutex);
    return ftk_job_open(&guest->keeper, "kiln-guest", FTK_JOB_POLLING, keeper_run, guest);
}

/* The mark comes first: from then on every new owner has a ring. */
static ftk_status
guest_attach(kiln_db *handle)
{
    const unsigned flags = FTK_OPEN_LOCKABLE | (handle->read_only ? FTK_OPEN_READ_ONLY : 0);
    struct ftk_identity named;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(handle->disk, handle->path, &handle->dir));
    if (!handle->read_only)
        FTK_TRY(ftk_dir_identify(handle->dir, RING_FILE, &named));
    FTK_TRY(ftk_file_open_in(handle->dir, DATA_FILE, flags, &handle->data));
    FTK_TRY(ftk_file_mark(handle->data, SHARE_MARK, true));
    FTK_TRY(guest_new(handle));
    rc = ring_attach(&handle->guest->ring, handle);
    atomic_store(&handle->guest->attached, rc == FTK_OK);
    if (rc == FTK_NOTFOUND && handle->read_only)
        rc = FTK_OK;
    else if (rc == FTK_OK && (handle->options.flags & KILN_EXCLUSIVE))
        rc = FTK_FAIL(FTK_EXISTS, "a database already exists in %s", handle->path);
out:
    return rc;
}

static ftk_status
guest_unlock_keys(kiln_db *handle)
{
    struct header header;
    ftk_status rc = durable_header_read(handle->data, &header);

    return rc != FTK_OK ? rc : db_keys_unlock(handle, &header);
}

/* Later views and the takeover use the options again, when the program's pointers may be gone. */
static ftk_status
first_view_build(struct guest *guest)
{
    kiln_db *handle = guest->handle;
    struct view *view;
    ftk_status rc = FTK_OK;

    if (handle->options.cache_bytes != 0)
        FTK_TRY(cache_limit_set(handle->options.cache_bytes));
    handle->options.flags &= ~(uint32_t)(KILN_CREATE | KILN_EXCLUSIVE);
    ftk_mutex_lock(&guest->mutex);
    rc = guest_view_replace(guest, false);
    ftk_mutex_unlock(&guest->mutex);
    FTK_TRY(rc);
    handle->options.cache_bytes = 0;
    handle->options.rfl_dir = NULL;
    handle->options.progress = NULL;
    view = atomic_load(&guest->current);
    if (handle->rfl_path == NULL)
        FTK_TRY(ftk_strdup(view->db->rfl_path, &handle->rfl_path));
    if (guest->ring.writable && view->replayed_bytes > LONG_LOG_BYTES) {
        atomic_store(&guest->ring.shared->checkpoint_wanted, 1);
        ring_call_owner(&guest->ring);
    }
out:
    return rc;
}

/* An owner without guests has no thread for them (host_thread.c).  One that does not reply now
 * finds this guest's commits later. */
static ftk_status
owner_wake(struct guest *guest)
{
    ftk_status rc = FTK_OK;

    if (guest->ring.writable && atomic_load(&guest->attached))
        rc = monitor_call.ask(guest->handle->dir, CONTROL_SHARE, WAKE_MS);
    return rc == FTK_NOMEM ? rc : FTK_OK;
}

ftk_status
guest_open(const char *path, const kiln_options *options, kiln_db **handle_out)
{
    kiln_db *handle = NULL;
    ftk_status rc;

    FTK_TRY(db_new(path, options, NULL, &handle));
    FTK_TRY(guest_attach(handle));
    lease_defend(handle->guest);
    FTK_TRY(guest_unlock_keys(handle));
    FTK_TRY(owner_wake(handle->guest));
    FTK_TRY(first_view_build(handle->guest));
    keeper_start(handle->guest);
    *handle_out = handle;
    handle = NULL;
out:
    guest_free(handle);
    return rc;
}

static uint64_t
views_in_use(struct guest *guest)
{
    struct view *current;
    uint64_t count;

    ftk_mutex_lock(&guest->mutex);
    count = guest_views_reap(guest);
    current = atomic_load(&guest->current);
    if (current != NULL)
        count += atomic_load(&current->users) + atomic_load(&current->db->open_txns);
    ftk_mutex_unlock(&guest->mutex);
    return count;
}

ftk_status
guest_close(struct guest *guest)
{
    kiln_db *owner;
    ftk_status rc = FTK_OK;

    ftk_job_stop(&guest->keeper);
    if (views_in_use(guest) + atomic_load(&guest->handle->open_txns) > 0) {
        keeper_start(guest);
        return FTK_FAIL(FTK_STATE, "transactions are still active");
    }
    if (atomic_load(&guest->owner) == NULL)
        rc = guest_sync(guest);
    owner = atomic_load(&guest->owner);
    if (owner != NULL)
        rc = share_owner_close(owner);
    if (rc == FTK_STATE)
        keeper_start(guest);
    else
        guest_free(guest->handle);
    return rc;
}
