/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/spin_poll.c -- see spin_poll.h. */
#include "ftk/spin_poll.h"

#include <stddef.h>

#include "ftk/clock.h"
#include "ftk/thread.h"

enum {
    SKIPS_MAX = 255,
    TURNS_MAX = 1000, /* ends a spin if the clock is simulated */
};

int
ftk_spin_poll(struct ftk_spin_poll *spin, struct pollfd *event, int wait_ms)
{
    uint64_t end_ns;

    if (spin == NULL || spin->skips > 0) {
        if (spin != NULL)
            spin->skips--;
        return poll(event, 1, wait_ms);
    }
    end_ns = ftk_clock_ns() + FTK_SPIN_POLL_NS;
    for (int turn = 0, ready; turn < TURNS_MAX && ftk_clock_ns() < end_ns; turn++) {
        if ((ready = poll(event, 1, 0)) != 0) {
            spin->backoff /= 2;
            return ready;
        }
        ftk_thread_yield();
    }
    spin->skips = spin->backoff;
    spin->backoff = (2 * spin->backoff + 1) & SKIPS_MAX;
    return poll(event, 1, wait_ms);
}
