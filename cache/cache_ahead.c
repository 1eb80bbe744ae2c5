/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_ahead.c -- reads that another thread begins, and memory that it makes ready.
 *
 * To take memory for a page and to hand its read to the kernel costs a processor more than what a
 * writer does with the page afterwards.  So a writer that knows what it will miss leaves the ids
 * here, and works on the pages that have come.
 *
 * 1. There is one request; a new one takes the place of what has not been begun.
 * 2. Nobody relies on it: who needs a page fetches it.
 * 3. A job does the work (ftk/job.h).  If it gets no thread, the next request tries again.
 * 4. Between reads it populates frames (cache_frames.c, rule 4).
 * 5. How many of the pages that are read ahead are used costs nothing to know where pages are used
 *    often: such a page becomes RESIDENT without REF, so that its first use goes through
 *    cache_use_slow, which sets REF and counts it.  Until then its bit in `unused` is its second
 *    chance: the evictor takes that away as it would REF, and a later use is not counted.
 * 6. A scan reads with each page the megabyte around it, as long as memory is free, for it will
 *    want that soon; and its requests do not take the place of a writer's.
 */
#include <string.h>

#include "cache/cache_internal.h"

enum { STEP = 32 }; /* pages begun together: adjacent ones as one I/O */

/* The next step of what is asked for.  The mutex is held, but not meanwhile. */
static void
read_some(struct cache *cache, struct cache__ahead *ahead, struct cache_fill **fill_inout)
{
    bool scan = ahead->scan;
    size_t n = ahead->count - ahead->at < STEP ? ahead->count - ahead->at : STEP;
    uint64_t ids[STEP];

    memcpy(ids, ahead->ids + ahead->at, n * sizeof(*ids));
    ahead->at += n;
    ftk_mutex_unlock(&ahead->mutex);
    if (scan && *fill_inout == NULL)
        (void)cache__fill_begin(cache, true, fill_inout);
    if (!scan || !cache__fill_blocks(*fill_inout, ids, n))
        cache__read_start(cache, ids, n, scan);
    ftk_mutex_lock(&ahead->mutex);
}

static uint64_t
ahead_run(void *context)
{
    struct cache *cache = context;
    struct cache__ahead *ahead = &cache->ahead;

    ftk_mutex_lock(&ahead->mutex);
    while (!ahead->ending) {
        FTK_ASSERT(ahead->at <= ahead->count && ahead->count <= CACHE__AHEAD_MAX);
        if (ahead->at < ahead->count) {
            read_some(cache, ahead, &ahead->fill);
        } else if (ahead->populate) {
            ahead->populate = false;
            ftk_mutex_unlock(&ahead->mutex);
            bool more = cache__frames_populate(cache);
            ftk_mutex_lock(&ahead->mutex);
            ahead->populate |= more;
        } else {
            break;
        }
    }
    ahead->awake = false;
    ftk_mutex_unlock(&ahead->mutex);
    return 0;
}

/* The mutex is held. */
static void
wake(struct cache__ahead *ahead)
{
    if (!ahead->awake)
        ahead->awake = ftk_job_wake(&ahead->job);
}

void
cache__populate_soon(struct cache *cache)
{
    struct cache__ahead *ahead = &cache->ahead;

    ftk_mutex_lock(&ahead->mutex);
    ahead->populate = true;
    wake(ahead);
    ftk_mutex_unlock(&ahead->mutex);
}

static void
ask(struct cache *cache, const uint64_t *ids, size_t count, bool scan)
{
    struct cache__ahead *ahead = &cache->ahead;

    if (count == 0)
        return;
    if (cache->polled) { /* no thread would be the same each time */
        cache_prefetch(cache, ids, count, scan ? CACHE_SCAN : 0);
        return;
    }
    ftk_mutex_lock(&ahead->mutex);
    if (scan && !ahead->scan && ahead->at < ahead->count) {
        ftk_mutex_unlock(&ahead->mutex);
        return;
    }
    ahead->scan = scan;
    ahead->count = count < CACHE__AHEAD_MAX ? count : CACHE__AHEAD_MAX;
    ahead->at = 0;
    memcpy(ahead->ids, ids, ahead->count * sizeof(*ids));
    wake(ahead);
    ftk_mutex_unlock(&ahead->mutex);
}

void
cache_read_ahead(struct cache *cache, const uint64_t *ids, size_t count)
{
    ask(cache, ids, count, false);
}

void
cache_scan_ahead(struct cache *cache, const uint64_t *ids, size_t count)
{
    ask(cache, ids, count, true);
}

void
cache_scan_begin(struct cache *cache, const uint64_t *ids, size_t count)
{
    size_t batch = cache__batch_pages(cache);

    for (size_t i = 0; i < count; i += batch)
        cache__read_start(cache, ids + i, count - i < batch ? count - i : batch, true);
}

void
cache__unused_set(struct cache *cache, uint64_t page_id)
{
    atomic_fetch_or(cache__word(&cache->unused, page_id / 64), UINT64_C(1) << (page_id % 64));
}

bool
cache__unused_end(struct cache *cache, uint64_t page_id)
{
    _Atomic uint64_t *word = cache__word(&cache->unused, page_id / 64);
    uint64_t bit = UINT64_C(1) << (page_id % 64);

    return (atomic_load_explicit(word, memory_order_relaxed) & bit) != 0 &&
           (atomic_fetch_and(word, ~bit) & bit) != 0;
}

void
cache__unused_count(struct cache *cache, uint64_t page_id)
{
    if (cache__unused_end(cache, page_id))
        atomic_fetch_add_explicit(&cache->prefetches_used, 1, memory_order_relaxed);
}

void
cache__ahead_init(struct cache *cache)
{
    ftk_mutex_init(&cache->ahead.mutex);
    (void)ftk_job_open(&cache->ahead.job, "kiln-reader", FTK_JOB_OPTIONAL, ahead_run, cache);
}

void
cache__ahead_end(struct cache *cache)
{
    struct cache__ahead *ahead = &cache->ahead;

    ftk_mutex_lock(&ahead->mutex);
    ahead->ending = true;
    ftk_mutex_unlock(&ahead->mutex);
    ftk_job_close(&ahead->job);
    (void)cache_fill_end(ahead->fill);
    ftk_mutex_release(&ahead->mutex);
}
