/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_frames.c -- the memory of pages.
 *
 * A page of a tree lies in a frame, which it has from when it leaves ABSENT until it is ABSENT
 * again.  The frame then goes to the next page as it is: the system neither takes the memory back
 * nor zeroes it, and huge pages stay whole (docs/design-notes.md has what that saves).  A page of a
 * large value has no frame: it lies at the place of its id, so that the value lies in one piece.
 *
 *     untouched --a block of 2 MiB at a time--> idle <--> a page's
 *          \                                     | trim      ^
 *           \--> bare (no memory behind it) <----+           |
 *                  \-----------------------------------------+
 *
 * 1. What pages may use is decided by their charges (cache_pool.c), before they come here.  So
 *    taking a frame cannot fail, and waits for nothing but this file's mutex.
 * 2. Backed is what the system has given memory to: pages, and idle frames.  Whoever finds more
 *    backed than the budget trims idle frames, of any cache.  There are enough of them, for the
 *    pages alone are within the budget.
 * 3. Frames below `plain_end` get no huge pages any more, since the system would back bare frames
 *    with them.  The first blocks never do, so that a small database costs no 2 MiB.
 * 4. Who touches a block first waits until it is zeroed, milliseconds where the machine itself has
 *    to find the memory.  So while memory is plenty another thread keeps some blocks idle.
 * 5. One mutex for the frames of all caches.  Nothing is taken or waited for under it, but the
 *    discard of one batch; so it may be taken inside an epoch.
 */
#include <stdlib.h>
#include <string.h>

#include "cache/cache_internal.h"
#include "ftk/bytes.h"
#include "ftk/fork.h"
#include "ftk/mem.h"

#define HUGE_LIMIT_BYTES_MIN (UINT64_C(128) << 20) /* below it 2 MiB are too coarse */

enum {
    BLOCKS_PLAIN = 8, /* rule 3 */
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

static uint32_t
block_frames(const struct cache *cache)
{
    return (uint32_t)CACHE__BLOCK_BYTES >> cache->fast.page_shift;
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

    if (frames->plain_end >= frames->end)
        return;
    frames->plain_end = frames->end;
    ftk_region_plain(cache->fast.frame_base, (size_t)frames->end << cache->fast.page_shift);
}

/* The memory of these pages of a region is given back; neighbours as one piece. */
static void
discard(const struct cache *cache, uint8_t *base, const uint64_t *places, size_t count)
{
    struct iovec runs[CACHE__EVICT_PAGES];
    size_t n = 0;

    FTK_ASSERT(count <= CACHE__EVICT_PAGES);
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && places[i] == places[i - 1] + 1)
            runs[n - 1].iov_len += cache->page_bytes;
        else
            runs[n++] =
                (struct iovec){base + (places[i] << cache->fast.page_shift), cache->page_bytes};
    }
    ftk_region_discard_many(runs, n);
}

/* Idle frames of about so many bytes become bare, a batch at most. */
static void
trim_some(struct cache *cache, uint64_t bytes)
{
    struct cache__frames *frames = &cache->frames;
    uint64_t gone[CACHE__EVICT_PAGES], want = (bytes >> cache->fast.page_shift) + TRIM_MIN;
    size_t count = 0;

    plain_extend(cache);
    while (count < want && count < CACHE__EVICT_PAGES && frames->idle_count > 0) {
        uint32_t frame = frames->idle[--frames->idle_count], block = frame / block_frames(cache);
        if (frames->huge[block])
            ftk_region_split(cache_frame_address(&cache->fast, frame));
        frames->huge[block] = false;
        gone[count++] = frames->bare[frames->bare_count++] = frame;
    }
    qsort(gone, count, sizeof(*gone), ftk_u64_order);
    discard(cache, cache->fast.frame_base, gone, count);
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

/* ---- blocks; the mutex is held --------------------------------------------------------------- */

/* The next block may be a huge page, with no more than `most` bytes backed then. */
static bool
block_fits(const struct cache *cache, uint64_t most)
{
    const struct cache__frames *frames = &cache->frames;

    return frames->end >= frames->plain_end && frames->end < frames->capacity &&
           cache_limit() >= HUGE_LIMIT_BYTES_MIN &&
           atomic_load(&all.backed_bytes) + CACHE__BLOCK_BYTES <= most;
}

/* Its first frame. */
static uint32_t
block_take(struct cache *cache, bool huge)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t first = frames->end;

    FTK_ASSERT(first < frames->capacity); /* cache__frames_for has the sum */
    frames->end += block_frames(cache);
    if ((frames->end & (frames->end - 1)) == 0 && frames->end <= UINT32_MAX / CACHE__GUESSES)
        atomic_store_explicit(&cache->fast.guess_count, frames->end * CACHE__GUESSES,
                              memory_order_relaxed);
    frames->huge[first / block_frames(cache)] = huge;
    if (huge)
        backed_add(cache, block_frames(cache));
    else
        plain_extend(cache);
    return first;
}

/* So that they come off the stack in ascending order.  Frame 0 stands for none. */
static void
block_push(const struct cache *cache, uint32_t first, uint32_t *stack, uint32_t *count_inout)
{
    for (uint32_t frame = first + block_frames(cache); frame-- > first && frame > 0;)
        stack[(*count_inout)++] = frame;
}

static bool
populating_is_due(const struct cache *cache)
{
    return cache->frames.idle_count < BLOCKS_AHEAD * block_frames(cache) &&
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
        backed_add(cache, 1);
    } else {
        uint32_t frame = frame_take(cache);
        atomic_store_explicit(&cache->frames.pages[frame], page_id, memory_order_relaxed);
        atomic_store_explicit(&cache->fast.frames[page_id], frame, memory_order_relaxed);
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
        atomic_store_explicit(&cache->fast.frames[ids[i]], 0, memory_order_relaxed);
    }
    if (raw_count > 0) {
        discard(cache, cache->fast.base, raw, raw_count);
        backed_add(cache, -(int64_t)raw_count);
    }
    if (freed_count == 0)
        return;
    ftk_mutex_lock(&all.mutex);
    while (freed_count > 0) /* neighbours in the file that were so in memory will be so again */
        frames->idle[frames->idle_count++] = freed[--freed_count];
    FTK_ASSERT(frames->idle_count + frames->bare_count < frames->end);
    ftk_mutex_unlock(&all.mutex);
    cache__frames_trim();
}

bool
cache_locate(const struct cache *cache, const void *address, uint64_t *offset_out)
{
    const struct cache_fast *fast = &cache->fast;
    uint64_t at = (uintptr_t)address - (uintptr_t)fast->base, frame = 0, page_id;

    if (!cache_contains(fast, address))
        return false;
    page_id = at >> fast->page_shift;
    if ((uintptr_t)address >= (uintptr_t)cache_frame_address(&cache->fast, 1)) {
        frame = ((uintptr_t)address - (uintptr_t)fast->frame_base) >> fast->page_shift;
        page_id = atomic_load_explicit(&cache->frames.pages[frame], memory_order_relaxed);
    }
    *offset_out = page_id << fast->page_shift | (at & (cache->page_bytes - 1));
    return page_id < fast->pages_max && cache_frame(fast, page_id) == frame;
}

/* ---- open, close ----------------------------------------------------------------------------- */

/*
 * A block is begun when no frame is idle, or ahead of that.  Pages are within the budget, but for
 * those of one operation (cache.h, invariant 4), for which an eighth more is plenty.
 */
uint64_t
cache__frames_for(uint64_t pages, uint32_t page_bytes)
{
    uint64_t most = cache__budget_max() / 8 * 9 / page_bytes;
    uint64_t block = CACHE__BLOCK_BYTES / page_bytes;

    return ((pages < most ? pages : most) / block + 2) * block; /* one is being populated */
}

void
cache__frames_open(struct cache *cache)
{
    struct cache__frames *frames = &cache->frames;

    /* Where the system gives huge pages unasked, it shall not: what it gives is not accounted. */
    ftk_region_plain(cache->region, cache->region_bytes);
    frames->plain_end = BLOCKS_PLAIN * block_frames(cache);
    if (frames->capacity > frames->plain_end)
        ftk_region_huge(cache_frame_address(&cache->fast, frames->plain_end),
                        (size_t)(frames->capacity - frames->plain_end) << cache->fast.page_shift);
    ftk_mutex_lock(&all.mutex);
    frames->next = all.caches;
    all.caches = cache;
    ftk_mutex_unlock(&all.mutex);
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
