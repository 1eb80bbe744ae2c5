/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_yield.c -- background I/O leaves the device to readers.
 *
 * A device serves its requests about in order.  While it always has a megabyte of a checkpoint or a
 * merge queued, every miss waits a millisecond or more.  So while readers miss the cache,
 * background work goes in *bursts*:
 *
 *     device   |##burst##|r r r r r|##burst##|r r r r r|
 *
 * 1. A burst is at most CACHE__BURST_BYTES, and its thread waits for all of it.
 * 2. If a reader missed a page during the burst, the thread then pauses for half as long as the
 *    burst took.  So it keeps two thirds of its speed, however many readers there are.
 * 3. Only the misses that a reader waits for count.  Those of writers, of announced scans and of
 *    background threads do not, so that a load without readers runs at full speed.
 * 4. Background work also leaves the cache to readers.  Every page that it reads counts as read by
 *    a scan, and is among the first to be evicted.
 */
#include "cache/cache_internal.h"
#include "cache/cache_transient.h"
#include "ftk/clock.h"

enum {
    PAUSE_PART = 2,
    PAUSE_NS_MAX = 2000000, /* a device that has hung is no reason for a long pause */
    BURSTS = 8,             /* after the last miss */
};

struct local {
    bool in_background, transient;
    struct cache__yield yield; /* of its read-ahead */
};

/* The calling thread's.  The threads of a schedule share one thread of the system. */
static struct local *
local(void)
{
    static thread_local struct local own;

#ifdef FTK_SCHEDULE
    if (ftk_schedule_local(sizeof(own)) != NULL)
        return ftk_schedule_local(sizeof(own));
#endif
    return &own;
}

bool
cache_thread_background(bool background)
{
    const bool before = local()->in_background;

    local()->in_background = background;
    return before;
}

bool
cache_thread_transient(bool transient)
{
    const bool before = local()->transient;

    local()->transient = transient;
    return before;
}

bool
cache_thread_is_transient(void)
{
    return local()->transient;
}

struct cache__yield *
cache__thread_yield(void)
{
    return local()->in_background ? &local()->yield : NULL;
}

void
cache__reader_waits(struct cache *cache)
{
    if (!local()->in_background)
        atomic_fetch_add_explicit(&cache->reader_waits, 1, memory_order_relaxed);
}

bool
cache__burst_begin(struct cache *cache, struct cache__yield *yield)
{
    const uint64_t waits = atomic_load_explicit(&cache->reader_waits, memory_order_relaxed);

    if (waits != yield->reader_waits)
        yield->bursts = BURSTS;
    yield->reader_waits = waits;
    if (yield->bursts == 0)
        return false;
    yield->since_ns = ftk_clock_ns();
    return true;
}

/* A reader that waits behind the burst began its read before, or during it. */
void
cache__burst_end(struct cache *cache, struct cache__yield *yield)
{
    const bool missed =
        yield->bursts == BURSTS ||
        yield->reader_waits != atomic_load_explicit(&cache->reader_waits, memory_order_relaxed);
    const uint64_t pause_ns = (ftk_clock_ns() - yield->since_ns) / PAUSE_PART;

    FTK_ASSERT(yield->bursts > 0 && yield->bursts <= BURSTS);
    yield->bursts--;
    if (missed && !cache->polled)
        ftk_clock_sleep_ns(pause_ns < PAUSE_NS_MAX ? pause_ns : PAUSE_NS_MAX);
}
