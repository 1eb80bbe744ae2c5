/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_extents.c -- address space for frames, which grows with the pages that are charged.
 *
 * An extent is one mapping of frames, followed by their tables:
 *
 *     | frames | struct cache__extent | pages | idle | bare | guesses | huge | sharers |
 *
 * 1. A frame's number is its distance from frame_base, so its address takes no lookup.  Numbers
 *    have 32 bits, so all extents lie within 2^31 frames of the first one.
 * 2. Each extent doubles the capacity, up to what the budget can use.  It is smaller where address
 *    space is short.  Extents stay until the cache is closed.
 * 3. The stacks and the guesses serve all frames and move to the newest extent.  The old guesses
 *    stay mapped, because a reader may still use them.
 */
#include <string.h>

#include "cache/cache_internal.h"
#include "ftk/area.h"
#include "ftk/mem.h"

#define REACH_FRAMES (UINT64_C(1) << 31)

enum {
    FIRST_BYTES = 8 << 20,
    ESSENTIAL_BYTES = 16 << 20, /* a cache may grow to this with the last address space */
    GROWTH_PART_MIN = 32,       /* of the capacity; bounds what the moved tables cost */
};

struct layout { /* offsets from the start of the extent */
    uint64_t pages, idle, bare, guesses, huge, sharers, end;
};

static uint64_t
align_up(uint64_t value, uint64_t unit)
{
    return (value + unit - 1) / unit * unit;
}

static struct layout
layout_of(const struct cache *cache, uint64_t count)
{
    uint64_t total = atomic_load(&cache->frames.capacity) + count;
    struct layout at;

    at.pages = (count << cache->fast.page_shift) + align_up(sizeof(struct cache__extent), 64);
    at.idle = at.pages + count * sizeof(uint64_t);
    at.bare = at.idle + total * sizeof(uint32_t);
    at.guesses = at.bare + total * sizeof(uint32_t);
    at.huge = at.guesses + total * CACHE__GUESSES * sizeof(uint32_t);
    at.sharers = at.huge + count / cache__block_frames(cache) * sizeof(bool);
    at.end = align_up(at.sharers + count / cache->sharing, FTK_AREA_UNIT);
    return at;
}

/* Rule 3.  The guesses are hints and start empty. */
static void
tables_move(struct cache *cache, uint8_t *base, const struct layout *at)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t *idle = (void *)(base + at->idle), *bare = (void *)(base + at->bare);

    if (frames->idle != NULL) {
        memcpy(idle, frames->idle, frames->idle_count * sizeof(*idle));
        memcpy(bare, frames->bare, frames->bare_count * sizeof(*bare));
        ftk_region_trim(frames->idle,
                        atomic_load(&frames->capacity) * (2 + CACHE__GUESSES) * sizeof(uint32_t));
    }
    frames->idle = idle;
    frames->bare = bare;
    atomic_store(&cache->fast.guesses, (_Atomic uint32_t *)(void *)(base + at->guesses));
}

static void
extent_link(struct cache *cache, uint8_t *base, uint64_t count, const struct layout *at)
{
    struct cache__frames *frames = &cache->frames;
    uint32_t shift = cache->fast.page_shift;
    struct cache__extent *extent = (void *)(base + (count << shift)), **link = &frames->extents;
    uint64_t before = atomic_load(&frames->capacity);
    uint64_t plain = frames->plain_end > before ? frames->plain_end - before : 0;

    if (before == 0)
        cache->fast.frame_base = (uintptr_t)base - (REACH_FRAMES << shift);
    *extent = (struct cache__extent){
        .area = {.cache = cache,
                 .base = base,
                 .bytes = count << shift,
                 .pages = (void *)(base + at->pages)},
        .mapped_bytes = at->end,
        .first = (uint32_t)(((uintptr_t)base - cache->fast.frame_base) >> shift),
        .count = (uint32_t)count,
        .before = (uint32_t)before,
        .huge = (void *)(base + at->huge),
        .sharers = base + at->sharers};
    if (plain < count)
        ftk_region_huge(base + (plain << shift), (count - plain) << shift);
    cache__area_publish(&extent->area);
    tables_move(cache, base, at);
    while (*link != NULL)
        link = &(*link)->next;
    *link = extent;
    atomic_store(&frames->capacity, before + count);
}

static bool
extent_add(struct cache *cache, uint64_t count)
{
    const struct cache__extent *oldest = cache->frames.extents;
    const struct layout at = layout_of(cache, count);
    uint32_t shift = cache->fast.page_shift;
    uint8_t *base;

    if ((atomic_load(&cache->frames.capacity) + count) << shift > ESSENTIAL_BYTES &&
        !ftk_area_available(at.end + CACHE__SPARE_BYTES))
        return false;
    base = ftk_area_reserve_near(at.end, oldest != NULL ? (uintptr_t)oldest->area.base : 0,
                                 REACH_FRAMES << shift);
    if (base == NULL)
        return false;
    if (!ftk_area_commit(base, at.end)) {
        ftk_area_release(base, at.end);
        return false;
    }
    extent_link(cache, base, count, &at);
    return true;
}

/* Rule 2. */
bool
cache__extents_grow(struct cache *cache, uint64_t wanted)
{
    uint64_t have = atomic_load(&cache->frames.capacity), block = cache__block_frames(cache);
    uint32_t shift = cache->fast.page_shift;
    uint64_t useful = cache__frames_needed(cache, cache__budget() >> shift), least, count;

    if (wanted <= have)
        return true;
    least = wanted - have > have / GROWTH_PART_MIN ? wanted - have : have / GROWTH_PART_MIN;
    count = have > 0 ? have : (uint64_t)FIRST_BYTES >> shift;
    if (have + count > useful)
        count = useful > have ? useful - have : 0;
    for (; count > least; count /= 2)
        if (extent_add(cache, align_up(count, block)))
            return true;
    return extent_add(cache, align_up(least, block));
}

struct cache__extent *
cache__extent_of(const struct cache *cache, uint32_t frame)
{
    return ftk_area_owner(cache_frame_address(&cache->fast, frame));
}

void
cache__extents_release(struct cache *cache)
{
    for (struct cache__extent *extent = cache->frames.extents, *next; extent != NULL;
         extent = next) {
        next = extent->next;
        ftk_area_release(extent->area.base, extent->mapped_bytes);
    }
}
