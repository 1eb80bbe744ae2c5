/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/ownership.c -- see engine/share/ownership.h. */
#include "engine/share/ownership.h"

#include "engine/maintain/warm.h"
#include "engine/open/monitor_door.h"
#include "engine/open/open.h"
#include "ftk/mem.h"

/* ---- entering ---- */

bool
ownership_is_held(const struct guest *guest)
{
    return tenure_is(atomic_load(&guest->tenure), TENURE_ACTIVE);
}

static bool
has_all_published(const struct tenure *tenure)
{
    const struct guest *guest = tenure->guest;

    return tenure_is(tenure, TENURE_ACTIVE) ||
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

struct tenure *
ownership_write_begin(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);

    return tenure != NULL && tenure_writer_admit(tenure) ? tenure : NULL;
}

/* ---- becoming the owner ---- */

bool
guest_has_owner(const struct guest *guest)
{
    return atomic_load(&guest->attached) &&
           ring_is_alive(&guest->ring, atomic_load(&guest->ring.shared->owner));
}

/* errors: those of kiln_open, including FTK_INUSE. */
static ftk_status
acquire(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);
    ftk_status rc;

    FTK_ASSERT(!guest->handle->read_only);
    if (tenure_is(tenure, TENURE_DORMANT) && tenure_is_displaced(tenure)) {
        tenure_retire(tenure);
        tenure = NULL;
    }
    if (tenure_is(tenure, TENURE_ACTIVE) || guest_has_owner(guest))
        return FTK_OK;
    if (atomic_load(&guest->attached) && heir_comes_first(guest))
        return FTK_FAIL(FTK_INUSE, "another process is about to open %s", guest->handle->path);
    if (tenure != NULL) {
        rc = tenure_resume(tenure);
        if (rc != FTK_CONFLICT)
            return rc;
        tenure_retire(tenure);
    }
    return tenure_begin(guest);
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
    if (tenure_is(tenure, TENURE_ACTIVE) && tenure_has_failed(tenure))
        (void)tenure_leave(tenure);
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

    if (tenure == NULL || tenure_writer_admit(tenure))
        return FTK_OK;
    if (!ftk_mutex_try_lock(&tenure->guest->takeover))
        return FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
    rc = tenure_is(tenure, TENURE_DORMANT) ? tenure_resume(tenure) : FTK_OK;
    admitted = rc == FTK_OK && tenure_writer_admit(tenure);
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

/* ---- the close ---- */

/* The close of an active tenure tells the program's transactions from its own. */
uint64_t
ownership_users(struct guest *guest)
{
    uint64_t count = 0;

    ftk_mutex_lock(&guest->takeover);
    for (struct tenure *tenure = guest->tenures; tenure != NULL; tenure = tenure->next) {
        if (tenure->db != NULL && !tenure_is(tenure, TENURE_ACTIVE)) {
            warm_end(tenure->db);
            db_monitor.pause(tenure->db); /* a dormant one answers gets */
            count += tenure_is_in_use(tenure);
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
    if (tenure_is(tenure, TENURE_DORMANT) && tenure_resume(tenure) != FTK_OK)
        tenure_retire(tenure);
    tenures_reap(guest);
    ftk_mutex_unlock(&guest->takeover);
}

ftk_status
ownership_close(struct guest *guest)
{
    struct tenure *tenure = atomic_load(&guest->tenure);
    ftk_status rc;

    FTK_ASSERT(tenure_is(tenure, TENURE_ACTIVE));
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
