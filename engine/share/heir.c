/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/heir.c -- a guest that writes most asks for the ownership. */
#include "engine/share/ownership.h"
#include "ftk/clock.h"

enum {
    /* A guest asks for the ownership if it has written 3/4 of all bytes in a window, which lasts
     * for at least so many of its bytes.  Its least duration doubles with each loss to an heir. */
    WINDOW_BYTES = 256 << 10,
    WINDOW_MS = 100,
    WINDOW_DOUBLINGS_MAX = 8,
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
    const struct ring_shared *shared = guest->ring.shared;
    const uint64_t heir = atomic_load(&shared->heir);

    return heir != 0 && heir != guest->ring.token &&
           ftk_clock_ns() - atomic_load(&shared->vacant_ns) < HEIR_NS;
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
