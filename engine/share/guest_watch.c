/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_watch.c -- see guest_watch.h.
 *
 * A guest waits on the ring, also while it is the owner, and needs no view for that.  A read-only
 * guest cannot ask to be woken, so it polls.  Without a ring it polls for the arrival of an owner.
 */
#include "engine/share/guest_watch.h"

#include "engine/share/guest.h"
#include "engine/txn/commit_watch.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"

#define MISSED_WAKE_NS (1000 * RING_MS) /* an owner may die between publishing and waking */
#define OWNER_POLL_NS (50 * RING_MS)

ftk_status
guest_published_get(kiln_db *handle, uint64_t *sequence_out)
{
    struct guest *guest = handle->guest;
    kiln_db *db;
    ftk_status rc;

    if (atomic_load(&guest->attached)) {
        *sequence_out = atomic_load(&guest->ring.shared->published);
        return *sequence_out == RING_RETIRED ? ring_broken(&guest->ring) : FTK_OK;
    }
    rc = guest_enter(handle, false, &db);
    if (rc == FTK_OK) {
        struct db_snapshot published;

        db_published_get(db, &published);
        *sequence_out = snapshot_number(&published);
        guest_leave(db);
    }
    return rc;
}

void
guest_watch_sleep(kiln_db *handle, uint64_t seen, uint64_t until_ns)
{
    struct guest *guest = handle->guest;
    const uint64_t now_ns = ftk_clock_ns(), left_ns = until_ns > now_ns ? until_ns - now_ns : 0;

    if (atomic_load(&guest->attached)) {
        const uint64_t most_ns = guest->ring.writable ? MISSED_WAKE_NS : RING_POLL_NS;

        ring_await(&guest->ring, seen + 1, left_ns < most_ns ? left_ns : most_ns);
    } else {
        ftk_clock_sleep_ns(left_ns < OWNER_POLL_NS ? left_ns : OWNER_POLL_NS);
    }
}

/* ---- the thread for descriptors ---- */

static int
is_paused(void *context)
{
    struct db_watch *watch = context;

    return atomic_load(&watch->paused);
}

/* Returns false when the thread is to end. */
static bool
descriptors_await(struct db_watch *watch)
{
    ftk_mutex_lock(&watch->mutex);
    while (watch->sockets == NULL && !is_paused(watch))
        ftk_cond_wait(&watch->changed, &watch->mutex);
    ftk_mutex_unlock(&watch->mutex);
    return !is_paused(watch);
}

/* After an error the descriptors become readable, and the program's next begin reports it. */
static void
thread_run(void *context)
{
    kiln_db *handle = context;
    struct db_watch *watch = &handle->watch;

    (void)ftk_interrupt_set(is_paused, watch);
    while (descriptors_await(watch)) {
        uint64_t published;

        if (guest_published_get(handle, &published) == FTK_OK) {
            commit_watch_reach(watch, published);
            if (atomic_load(&watch->waiters) > 0)
                guest_watch_sleep(handle, published, UINT64_MAX);
        } else if (!is_paused(watch)) {
            commit_watch_wake_all(watch);
        }
    }
    atomic_store(&watch->serving, false);
}

ftk_status
guest_watch_start(kiln_db *handle)
{
    struct db_watch *watch = &handle->watch;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&watch->mutex);
    if (watch->sockets != NULL && !is_paused(watch) && !atomic_exchange(&watch->serving, true)) {
        rc = ftk_thread_start(&watch->thread, "kiln-watch", thread_run, handle);
        if (rc != FTK_OK)
            atomic_store(&watch->serving, false);
    }
    ftk_cond_broadcast(&watch->changed);
    ftk_mutex_unlock(&watch->mutex);
    return rc;
}

/* The wake is repeated, because the thread may be just about to sleep on the ring. */
void
guest_watch_pause(kiln_db *handle)
{
    struct guest *guest = handle->guest;
    struct db_watch *watch = &handle->watch;

    ftk_mutex_lock(&watch->mutex);
    atomic_store(&watch->paused, true);
    ftk_cond_broadcast(&watch->changed);
    ftk_mutex_unlock(&watch->mutex);
    while (atomic_load(&watch->serving)) {
        if (!handle->read_only && atomic_load(&guest->attached))
            ring_wake_all(&guest->ring);
        ftk_clock_sleep_ns(RING_MS / 4);
    }
    ftk_thread_join(&watch->thread);
}

void
guest_watch_resume(kiln_db *handle)
{
    FTK_ASSERT(is_paused(&handle->watch) && !atomic_load(&handle->watch.serving));
    atomic_store(&handle->watch.paused, false);
    if (guest_watch_start(handle) != FTK_OK)
        commit_watch_wake_all(&handle->watch);
}
