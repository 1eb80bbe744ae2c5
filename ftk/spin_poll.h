/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/spin_poll.h -- waits for a descriptor that is expected to be ready within microseconds.
 *
 * Waking a thread on an idle processor can take longer than the work that it waits for.  So the
 * caller polls briefly before it sleeps, and yields meanwhile to any thread that can run.  Spins
 * that fail, as over a network or on a busy machine, make later ones rarer.
 */
#ifndef FTK_SPIN_POLL_H
#define FTK_SPIN_POLL_H

#include <poll.h>
#include <stdint.h>

enum { FTK_SPIN_POLL_NS = 200000 };

/* The recent outcomes of one series of waits.  All zero at first. */
struct ftk_spin_poll {
    uint32_t skips, backoff; /* waits left that do not spin; how many after the next failure */
};

/* As poll(2) for one descriptor.  With NULL for `spin` it is just that. */
int ftk_spin_poll(struct ftk_spin_poll *spin, struct pollfd *event, int wait_ms);

#endif
