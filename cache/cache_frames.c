/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_frames.c -- the memory of pages.
 *
 * A page of a tree lies in a frame, which it has from when it leaves ABSENT until it is ABSENT
 * again.  The frame then goes to the next page as it is: the system neither takes the memory back
 * nor zeroes it, and huge pages stay whole (docs/internals/design.md has the alternatives).  A page
 * of a large value has no frame: it lies in a zone (cache_zones.c).
 *
 *     untouched --a block of 2 MiB at a time--> idle <--> a page's
 *          \                                     | trim      ^
 *           \--> bare (no memory behind it) <----+           |
 *                  \-----------------------------------------+
 *
 * 1. What pages may use is decided by their charges (cache_pool.c), before they come here, and a
 *    charge includes the frames' address space (cache_extents.c).  So taking a frame cannot fail,
 *    and waits for nothing but this file's mutex.
 * 2. Backed is what the system has given memory to: pages, excerpts and idle frames.  Whoever
 *    finds more backed than the budget trims idle frames, of any cache.  There are enough of them,
 *    because the rest is within the budget.
 * 3. Frames below `plain_end` get no huge pages any more, since the system would back bare frames
 *    with them.  The first block never does, so that a small database costs no 2 MiB.
 * 4. Who touches a block first waits until it is zeroed, milliseconds where the machine itself has
 *    to find the memory.  So while memory is plenty another thread keeps some blocks idle, once
 *    the idle frames are fewer than a quarter of those touched.
 * 5. One mutex for the frames of all caches.  Nothing is taken or waited for under it, but the
 *    discard of one batch or the mapping of an extent; so it may be taken inside an epoch.
 * 6. Where a system page has several frames, it is discarded when all of them are bare.
 */
#include <stdlib.h>
#include <string.h>

#include "cache/cache_internal.h"
#include "ftk/bytes.h"
#include "ftk/fork.h"
#include "ftk/mem.h"

#define HUGE_LIMIT_BYTES_MIN (UINT64_C(128) << 20) /* below it 2 MiB are too coarse */

enum {
    BLOCKS_PLAIN = 1, /* rule 3 */
    BLOCKS_AHEAD = 4, /* rule 4 */
    TRIM_MIN = 32,    /* frames: each trim interrupts the other processors */
};

static struct {
    struct ftk_mutex mutex;
    struct cache *caches;
    _Atomic uint64_t backed_bytes;
} all = {.mutex = FTK_MUTEX_INIT};

/* The child of a fork has none of its parent's caches (cache_pool.c, rule 8). */
static void
begin_anew(void)
{
    ftk_mutex_init(&all.mutex);
    all.caches = NULL;
    atomic_store(&all.backed_bytes, 0);
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(begin_anew);
}

static void
backed_add(struct cache *cache, int64_t pages)
{
    atomic_fetch_add_explicit(&cache->frames.backed, (uint64_t)pages, memory_order_relaxed);
    atomic_fetch_add(&all.backed_bytes, (uint64_t)pages << cache->fast.page_shift);
}

/* ---- trimming; the mutex is held ------------------------------------------------------------- */

/* Rule 3, for all frames that have been touched. */
static void
plain_extend(struct cache *cache)
{
    struct cache__frames *frames = &cache->frames;

    for (struct cache__extent *extent = frames->extents; frames->plain_end < frames->end;
         extent = extent->next) {
        uint32_t touched = frames->end - extent->before;
        if (extent->before + extent->count <= frames->plain_end)
            continue;
        if (touched > extent->count)
            touched = extent->count;
        ftk_region_plain(extent->area.base, (size_t)touched << cache->fast.page_shift);
        frames->plain_end = extent->before + touched;
    }
}

/* Rule 6: how many frames are not bare in the system page of this one. */
static uint8_t *
sharers_of(const struct cache *cache, uint32_t frame)
{
    struct cache__extent *extent = cache__extent_of(cache, frame);

    return &extent->sharers[(frame - extent->first) / cache->sharing];
}

/* Idle frames of about so many bytes become bare, a batch at most. */
static void
trim_some(struct cache *cache, uint64_t bytes)
{
    struct cache__frames *frames = &cache->frames;
    uint64_t gone[CACHE__EVICT_PAGES], want = (bytes >> cache->fast.page_shift) + TRIM_MIN;
    struct cache__discards discards;
    size_t count = 0;

    plain_extend(cache);
    while (count < want && count < CACHE__EVICT_PAGES && frames->idle_count > 0) {
        uint32_t frame = frames->idle[--frames->idle_count];
        struct cache__extent *extent = cache__extent_of(cache, frame);
        bool *huge = &extent->huge[(frame - extent->first) / cache__block_frames(cache)];
        if (*huge)
            ftk_region_split(cache_frame_address(&cache->fast, frame));
        *huge = false;
        gone[count++] = frames->bare[frames->bare_count++] = frame;
    }
    qsort(gone, count, sizeof(*gone), ftk_u64_order);
    discards.count = 0;
    for (size_t i = 0; i < count; i++)
        if (cache->sharing == 1 || --*sharers_of(cache, (uint32_t)gone[i]) == 0)
            cache__discards_add(cache, &discards, cache_frame_address(&cache->fast, gone[i]));
    ftk_region_discard_many(discards.pieces, discards.count);
    backed_add(cache, -(int64_t)count);
}

void
cache__frames_trim(void)
{
    uint64_t backed, budget;

    while ((backed = atomic_load(&all.backed_bytes)) > (budget = cache__budget())) {
        struct cache *richest = NULL;
        ftk_mutex_lock(&all.mutex);
        for (struct cache *cache = all.caches; cache != NULL; cache = cache->frames.next)
            if (cache->frames.idle_count > (richest != NULL ? richest->frames.idle_count : 0))
                richest = cache;
        if (richest != NULL)
            trim_some(richest, backed - budget);
        ftk_mutex_unlock(&all.mutex);
        if (richest == NULL) /* the limit has fallen: who gives a frame back comes here again */
            return;
    }
}

void
cache__frames_yield(struct cache *cache, int64_t pages)
{
    backed_add(cache, pages);
    cache__frames_trim();
}

void
cache__frames_trim_all(struct cache *cache)
{
    for (bool more = true; more;) {
        ftk_mutex_lock(&all.mutex);
        more = cache->frames.idle_count > 0;
        if (more)
            trim_some(cache, (uint64_t)CACHE__EVICT_PAGES << cache->fast.page_shift);
        ftk_mutex_unlock(&all.mutex);
    }
}

/* ---- blocks; the mutex is held --------------------------------------------------------------- */

/* The next block may be a huge page, with no more than `most` bytes backed then. */
static bool
block_fits(const struct cache *cache, uint64_t most)
{
    const struct cache__frames *frames = &cache->frames;

    return frames->end >= frames->plain_end && frames->end < atomic_load(&frames->capacity) &&
           cache_limit() >= HUGE_LIMIT_BYTES_MIN &&
           atomic_load(&all.backed_bytes) + CACHE__BLOCK_BYTES <= most;
}

/* Its first frame. */
static uint32_t
block_take(struct cache *cache, bool huge)
{
    struct cache__frames *frames = &cache->frames;
    struct cache__extent *extent = frames->extents;
    uint32_t first;

    FTK_ASSERT(frames->end < atomic_load(&frames->capacity)); /* cache__frames_needed has the sum */
    while (frames->end >= extent->before + extent->count)
        extent = extent->next;
    first = extent->first + (frames->end - extent->before);
    frames->end += cache__block_frames(cache);
    if ((frames->end & (frames->end - 1)) == 0 && frames->end <= UINT32_MAX / CACHE__GUESSES)
        atomic_store_explicit(&cache->fast.guess_count, frames->end * CACHE__GUESSES,
                              memory_order_release);
    extent->huge[(first - extent->first) / cache__block_frames(cache)] = huge;
    if (huge && cache->sharing > 1)
        memset(sharers_of(cache, first), (int)cache->sharing,
               cache__block_frames(cache) / cache->sharing);
    if (huge)
        backed_add(cache, cache__block_frames(cache));
    else
        plain_extend(cache);
    return first;
}

/* So that they come off the stack in ascending order. */
static void
block_push(const struct cache *cache, uint32_t first, uint32_t *stack, uint32_t *count_inout)
{
    for (uint32_t frame = first + cache__block_frames(cache); frame-- > first;)
        stack[(*count_inout)++] = frame;
}

static bool
populating_is_due(const struct cache *cache)
{
    return cache->frames.idle_count < BLOCKS_AHEAD * cache__block_frames(cache) &&
           cache->frames.idle_count < cache->frames.end / 4 &&
           cache->frames.bare_count == 0 && block_fits(cache, cache__budget() / 16 * 15);
}

bool
cache__frames_populate(struct cache *cache)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t first;

    ftk_mutex_lock(&all.mutex);
    frames->populating = populating_is_due(cache);
    first = frames->populating ? block_take(cache, true) : 0;
    ftk_mutex_unlock(&all.mutex);
    if (first == 0)
        return false;
    for (size_t at = 0; at < CACHE__BLOCK_BYTES; at += 4096) /* the system may have no huge page */
        ((volatile uint8_t *)cache_frame_address(&cache->fast, first))[at] = 0;
    ftk_mutex_lock(&all.mutex);
    block_push(cache, first, frames->idle, &frames->idle_count);
    ftk_mutex_unlock(&all.mutex);
    cache__frames_trim();
    return true;
}

/* ---- pages ----------------------------------------------------------------------------------- */

static uint32_t
frame_take(struct cache *cache)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t frame;
    bool ask;

    ftk_mutex_lock(&all.mutex);
    if (frames->idle_count == 0 && frames->bare_count == 0) {
        if (block_fits(cache, cache__budget()))
            block_push(cache, block_take(cache, true), frames->idle, &frames->idle_count);
        else
            block_push(cache, block_take(cache, false), frames->bare, &frames->bare_count);
    }
    if (frames->idle_count > 0) {
        frame = frames->idle[--frames->idle_count];
    } else {
        frame = frames->bare[--frames->bare_count];
        backed_add(cache, 1);
        if (cache->sharing > 1)
            ++*sharers_of(cache, frame);
    }
    ask = !frames->populating && !cache->polled && populating_is_due(cache);
    frames->populating |= ask;
    ftk_mutex_unlock(&all.mutex);
    if (ask)
        cache__populate_soon(cache);
    return frame;
}

void
cache__memory_take(struct cache *cache, uint64_t page_id, bool raw)
{
    FTK_ASSERT(cache_frame(&cache->fast, page_id) == 0);
    cache__charge_meta(cache, page_id);
    if (raw) {
        cache__zone_take(cache, page_id);
        backed_add(cache, 1);
    } else {
        uint32_t frame = frame_take(cache);
        struct cache__extent *extent = cache__extent_of(cache, frame);
        atomic_store_explicit(&extent->area.pages[frame - extent->first], page_id,
                              memory_order_relaxed);
        atomic_store_explicit(&cache_entry(&cache->fast, page_id)->frame, frame,
                              memory_order_relaxed);
    }
    cache__frames_trim();
}

/* Debug builds: who still looks at a page that has left finds nonsense, and not the page. */
static inline bool
poison(struct cache *cache, uint32_t frame)
{
    memset(cache_frame_address(&cache->fast, frame), 0xdb, cache->page_bytes);
    return true;
}

void
cache__memory_give(struct cache *cache, const uint64_t *ids, size_t count)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t freed[CACHE__EVICT_PAGES];
    uint64_t raw[CACHE__EVICT_PAGES];
    size_t raw_count = 0, freed_count = 0;

    FTK_ASSERT(count <= CACHE__EVICT_PAGES);
    for (size_t i = 0; i < count; i++) {
        uint32_t frame = cache_frame(&cache->fast, ids[i]);
        if (frame == 0) {
            raw[raw_count++] = ids[i];
            continue;
        }
        FTK_DEBUG_ASSERT(poison(cache, frame));
        freed[freed_count++] = frame;
        atomic_store_explicit(&cache_entry(&cache->fast, ids[i])->frame, 0, memory_order_relaxed);
    }
    if (raw_count > 0) {
        cache__zone_give(cache, raw, raw_count);
        backed_add(cache, -(int64_t)raw_count);
    }
    if (freed_count == 0)
        return;
    ftk_mutex_lock(&all.mutex);
    while (freed_count > 0) /* neighbours in the file that were so in memory will be so again */
        frames->idle[frames->idle_count++] = freed[--freed_count];
    FTK_ASSERT(frames->idle_count + frames->bare_count <= frames->end);
    ftk_mutex_unlock(&all.mutex);
    cache__frames_trim();
}

bool
cache__frames_cover(struct cache *cache, uint64_t pages)
{
    uint64_t wanted = cache__frames_needed(cache, pages);
    bool covered;

    if (FTK_LIKELY(wanted <= atomic_load_explicit(&cache->frames.capacity, memory_order_acquire)))
        return true;
    ftk_mutex_lock(&all.mutex);
    covered = cache__extents_grow(cache, wanted);
    ftk_mutex_unlock(&all.mutex);
    return covered;
}

/* ---- open, close ----------------------------------------------------------------------------- */

ftk_status
cache__frames_open(struct cache *cache)
{
    struct cache__frames *frames = &cache->frames;

    frames->plain_end = BLOCKS_PLAIN * cache__block_frames(cache);
    if (!cache__frames_cover(cache, 1))
        return FTK_FAIL(FTK_NOMEM,
                        "%s: cannot map the cache: out of memory or address space (see ulimit -v)",
                        cache->file->path);
    ftk_mutex_lock(&all.mutex);
    frames->next = all.caches;
    all.caches = cache;
    ftk_mutex_unlock(&all.mutex);
    return FTK_OK;
}

void
cache__frames_close(struct cache *cache)
{
    ftk_mutex_lock(&all.mutex);
    for (struct cache **link = &all.caches; *link != NULL; link = &(*link)->frames.next)
        if (*link == cache) {
            *link = cache->frames.next;
            break;
        }
    atomic_fetch_sub(&all.backed_bytes, atomic_load(&cache->frames.backed)
                                            << cache->fast.page_shift);
    FTK_ASSERT(all.caches != NULL || atomic_load(&all.backed_bytes) == 0);
    ftk_mutex_unlock(&all.mutex);
}
