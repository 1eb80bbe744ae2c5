/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/heir.c -- who is the next owner: a guest that writes most, or the dormant owner.
 *
 * The heir has no lock.  The others only leave it the files for HEIR_NS from when they first need
 * them, so an heir that is stopped delays one commit by that long.
 */
#include "engine/share/hosting.h"
#include "engine/share/ownership.h"
#include "ftk/clock.h"
#include "ftk/shared_map.h"

enum {
    /* A guest asks for the ownership if it has written 3/4 of all bytes in a window, which lasts
     * for at least so many of its bytes.  Its least duration doubles with each loss to an heir. */
    WINDOW_BYTES = 256 << 10,
    WINDOW_MS = 100,
    WINDOW_DOUBLINGS_MAX = 8,
    WAKE_GAP_MS = 250, /* an aged owner that is woken sooner again leaves the files to its guests */
    RESTLESS_COMMITS = 16, /* with OWNERSHIP_RESTLESS, a guest asks at one of so many commits */
};

bool
heir_is_waiting(const struct guest *guest)
{
    const uint64_t heir =
        atomic_load(&guest->attached) ? atomic_load(&guest->ring.shared->heir) : 0;

    return heir != 0 && heir != guest->ring.token && ring_is_alive(&guest->ring, heir);
}

bool
heir_comes_first(const struct guest *guest)
{
    struct ring_shared *shared = guest->ring.shared;
    const uint64_t now_ns = ftk_clock_ns();
    uint64_t since_ns = 0;

    if (!heir_is_waiting(guest))
        return false;
    if (!atomic_compare_exchange_strong(&shared->vacant_ns, &since_ns, now_ns))
        return now_ns + HEIR_NS - since_ns < 2 * HEIR_NS; /* it may be later than now_ns */
    ftk_shared_wake(&shared->work_bell, UINT32_MAX);
    return true;
}

void
heir_offer(struct tenure *tenure)
{
    struct guest *guest = tenure->guest;
    struct ring_shared *shared = guest->ring.shared;
    uint64_t none = 0, token = guest->ring.token;
    bool serves = tenure_is(tenure, TENURE_DORMANT) && ftk_clock_ns() < tenure->serves_ns &&
                  guest_has_company(guest);

    if (!atomic_load(&guest->attached))
        return;
    if (serves && atomic_load(&shared->heir) == 0) {
        atomic_store(&shared->vacant_ns, 0);
        serves = atomic_compare_exchange_strong(&shared->heir, &none, token) &&
                 ftk_job_wake(&tenure->db->host->job);
    }
    if (!serves)
        (void)atomic_compare_exchange_strong(&shared->heir, &token, 0);
}

static void
service_begin(struct tenure *tenure)
{
    const uint64_t now_ns = ftk_clock_ns();

    if (tenure_resume(tenure) != FTK_OK) {
        tenure->serves_ns = 0;
        heir_offer(tenure);
    } else if (tenure_is_aged(tenure, now_ns)) {
        if (now_ns - tenure->woken_ns < WAKE_GAP_MS * RING_MS)
            tenure->serves_ns = 0;
        tenure->woken_ns = now_ns;
        tenure->busy_ns = now_ns + RING_BRIEF_NS;
        ftk_job_wake_at(&tenure->guest->keeper, tenure->busy_ns);
    }
}

/* The keeper holds the mutex while it waits for the host, so it is only tried. */
bool
heir_answer(struct tenure *tenure)
{
    struct guest *guest = tenure->guest;
    const struct ring_shared *shared = guest->ring.shared;

    if (atomic_load(&shared->heir) != guest->ring.token)
        return false;
    if (atomic_load(&shared->vacant_ns) == 0 || !ftk_mutex_try_lock(&guest->takeover))
        return true;
    if (tenure_is(tenure, TENURE_DORMANT))
        service_begin(tenure);
    ftk_mutex_unlock(&guest->takeover);
    return tenure_is(tenure, TENURE_ACTIVE) || atomic_load(&shared->heir) == guest->ring.token;
}

void
heir_loss_count(struct guest *guest)
{
    if (atomic_load(&guest->losses) < WINDOW_DOUBLINGS_MAX)
        atomic_fetch_add(&guest->losses, 1);
}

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
    if (ownership_has_pace(OWNERSHIP_RESTLESS) &&
        atomic_load(&guest->ring.shared->head) % RESTLESS_COMMITS == 0)
        ownership_ask(guest);
    if (window->own < WINDOW_BYTES || ownership_has_pace(OWNERSHIP_STEADY) ||
        now_ns - window->since_ns < (WINDOW_MS * RING_MS) << atomic_load(&guest->losses))
        return;
    if (window->own >= (all - window->all_before) / 4 * 3)
        ownership_ask(guest);
    *window = (struct guest_window){.since_ns = now_ns, .all_before = all};
}
