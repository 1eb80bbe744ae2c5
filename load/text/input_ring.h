/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_ring.h -- run two stages over a ring of slots on threads, and return the slots
 * in order.
 *
 *     submit -> read (one slot at a time, in order) -> parse (any number at once) -> wait
 *
 * The caller submits a slot, and owns it again when input__ring_wait returns it.  While the caller
 * waits, it runs stages itself.  So it works with any number of threads, or with none.
 */
#ifndef UTILS_INPUT_RING_H
#define UTILS_INPUT_RING_H

#include <stddef.h>

#include "ftk/thread.h"

enum { INPUT_RING_SLOTS_MAX = 8 };

struct input_ring_options {
    size_t slot_count, thread_count; /* the caller's thread is not counted */
    size_t ahead_bytes_max;          /* reading pauses while the slots hold so much */
    bool caller_reads;               /* a read may block, so that its thread could not be joined */
    /* Fill a slot.  Returns whether more input follows; threads start only if it does. */
    bool (*read)(void *context, size_t slot, size_t *bytes_out);
    void (*parse)(void *context, size_t slot);
    void *context;
};

/* All zero is a stopped ring.  The slot of number n is n % slot_count. */
struct input_ring {
    struct input_ring_options options;
    bool running, threads_tried;
    struct ftk_thread threads[INPUT_RING_SLOTS_MAX];

    struct ftk_mutex mutex; /* guards the rest, and is never held during a stage */
    struct ftk_cond changed;
    uint64_t returned, parses_begun, reads_ended, submitted; /* each is at most the next */
    bool reading, more, stopping;
    bool parsed[INPUT_RING_SLOTS_MAX];
    size_t bytes[INPUT_RING_SLOTS_MAX], ahead_bytes;
};

void input__ring_start(struct input_ring *ring, const struct input_ring_options *options);
/* Pass on the next slot: each slot once, and from then on the one that was returned. */
void input__ring_submit(struct input_ring *ring);
/* The oldest submitted slot, after both of its stages. */
size_t input__ring_wait(struct input_ring *ring);
/* Wait for the stages in progress, and drop the others.  A stopped ring is fine. */
void input__ring_stop(struct input_ring *ring);

#endif
