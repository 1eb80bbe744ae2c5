/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_ring.c -- see input_ring.h. */
#include "load/text/input_ring.h"

static void
ring_check(const struct input_ring *ring)
{
    FTK_ASSERT(ring->returned <= ring->parses_begun && ring->parses_begun <= ring->reads_ended);
    FTK_ASSERT(ring->reads_ended + ring->reading <= ring->submitted);
    FTK_ASSERT(ring->submitted - ring->returned <= ring->options.slot_count);
    FTK_ASSERT(ring->reads_ended > ring->returned || ring->ahead_bytes == 0);
}

/* Each of the next two is called with the mutex, and returns whether it has run its stage. */
static bool
read_try(struct input_ring *ring)
{
    const size_t slot = (size_t)(ring->reads_ended % ring->options.slot_count);
    size_t bytes = 0;
    bool more;

    if (ring->reading || ring->reads_ended == ring->submitted ||
        ring->ahead_bytes >= ring->options.ahead_bytes_max)
        return false;
    ring->reading = true;
    ftk_mutex_unlock(&ring->mutex);
    more = ring->options.read(ring->options.context, slot, &bytes);
    ftk_mutex_lock(&ring->mutex);
    ring->reading = false;
    ring->more = more;
    ring->bytes[slot] = bytes;
    ring->ahead_bytes += bytes;
    ring->reads_ended++;
    ftk_cond_broadcast(&ring->changed);
    return true;
}

static bool
parse_try(struct input_ring *ring)
{
    const size_t slot = (size_t)(ring->parses_begun % ring->options.slot_count);

    if (ring->parses_begun == ring->reads_ended)
        return false;
    ring->parses_begun++;
    ftk_mutex_unlock(&ring->mutex);
    ring->options.parse(ring->options.context, slot);
    ftk_mutex_lock(&ring->mutex);
    ring->parsed[slot] = true;
    ftk_cond_broadcast(&ring->changed);
    return true;
}

/* Reading comes first, because only one thread can do it. */
static void
thread_run(void *context)
{
    struct input_ring *ring = context;

    ftk_mutex_lock(&ring->mutex);
    while (!ring->stopping)
        if ((ring->options.caller_reads || !read_try(ring)) && !parse_try(ring))
            ftk_cond_wait(&ring->changed, &ring->mutex);
    ftk_mutex_unlock(&ring->mutex);
}

/* The other threads do the work of one that cannot start. */
static void
threads_start(struct input_ring *ring)
{
    ring->threads_tried = true;
    for (size_t i = 0; i < ring->options.thread_count; i++)
        if (ftk_thread_start(&ring->threads[i], "kiln-parse", thread_run, ring) != FTK_OK)
            break;
}

void
input__ring_start(struct input_ring *ring, const struct input_ring_options *options)
{
    FTK_ASSERT(!ring->running && options->ahead_bytes_max > 0);
    FTK_ASSERT(options->thread_count < options->slot_count &&
               options->slot_count <= INPUT_RING_SLOTS_MAX);
    *ring = (struct input_ring){.options = *options, .running = true};
    ftk_mutex_init(&ring->mutex);
    ftk_cond_init(&ring->changed);
}

void
input__ring_submit(struct input_ring *ring)
{
    ftk_mutex_lock(&ring->mutex);
    ring->parsed[ring->submitted++ % ring->options.slot_count] = false;
    ring_check(ring);
    ftk_cond_broadcast(&ring->changed);
    ftk_mutex_unlock(&ring->mutex);
}

size_t
input__ring_wait(struct input_ring *ring)
{
    size_t slot;

    ftk_mutex_lock(&ring->mutex);
    FTK_ASSERT(ring->returned < ring->submitted);
    slot = (size_t)(ring->returned % ring->options.slot_count);
    for (;;) {
        if (ring->more && !ring->threads_tried)
            threads_start(ring);
        if (ring->options.caller_reads && read_try(ring))
            continue;
        if (ring->parsed[slot])
            break;
        if (!parse_try(ring) && !read_try(ring))
            ftk_cond_wait(&ring->changed, &ring->mutex);
    }
    ring->returned++;
    if (ring->ahead_bytes >= ring->options.ahead_bytes_max)
        ftk_cond_broadcast(&ring->changed);
    ring->ahead_bytes -= ring->bytes[slot];
    ring_check(ring);
    ftk_mutex_unlock(&ring->mutex);
    return slot;
}

void
input__ring_stop(struct input_ring *ring)
{
    if (!ring->running)
        return;
    ftk_mutex_lock(&ring->mutex);
    ring->stopping = true;
    ftk_cond_broadcast(&ring->changed);
    ftk_mutex_unlock(&ring->mutex);
    for (size_t i = 0; i < ring->options.thread_count; i++)
        ftk_thread_join(&ring->threads[i]);
    ftk_cond_release(&ring->changed);
    ftk_mutex_release(&ring->mutex);
    ring->running = false;
}
