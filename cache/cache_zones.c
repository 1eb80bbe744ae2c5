/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_zones.c -- the memory of large values.
 *
 * A large value must be contiguous in memory, so its pages have no frames.  The file is divided
 * into zones (cache_zone_pages), and a page lies at its offset in its zone.  No run crosses
 * the end of a zone.
 *
 * 1. A zone is mapped when a run in it is first used, and committed as far as runs have reached.
 * 2. A zone stays mapped while it has users: pages that have memory in it, and holds.  A caller
 *    holds the zone before it gives memory to pages, because that step cannot fail.
 * 3. When address space runs short, the large values of all caches are evicted and the zones
 *    without users are unmapped.  So the file may be larger than the address space.
 * 4. Where a system page has several pages, it is discarded when the last of them is evicted.  The
 *    unused part is waste, which reduces the budget (cache_pool.c).
 * 5. The mutex guards mappings and `sharers`.  Nothing is waited for under it but system calls.
 * 6. A block of 2 MiB that a scan reads at once gets a huge page, because its 512 page faults would
 *    take longer than the read.  All of it is charged then, and its pages are evicted together.
 */
#include "cache/cache_internal.h"
#include "ftk/area.h"
#include "ftk/mem.h"

enum { COMMIT_STEP_MAX = 64 << 20 };

static uint64_t
zone_first(const struct cache *cache, uint64_t page_id)
{
    return page_id & ~(cache_zone_pages(&cache->fast) - 1);
}

static struct cache__zone *
zone_of(const struct cache *cache, uint64_t page_id)
{
    uint64_t first = zone_first(cache, page_id);

    return cache_table_at(&cache->zones.table, first,
                          first / CACHE__ZONE_PAGES_MIN * sizeof(struct cache__zone));
}

uint8_t *
cache_run_address(const struct cache_fast *fast, uint64_t page_id)
{
    const struct cache *cache = (const struct cache *)fast; /* its first member */
    const struct cache__zone *zone = zone_of(cache, page_id);

    FTK_DEBUG_ASSERT(atomic_load(&zone->users) > 0);
    return zone->area.base + ((page_id - zone->area.first_page) << fast->page_shift);
}

/* ---- mapping; the mutex is held -------------------------------------------------------------- */

static void
zone_unmap(struct cache__zone *zone)
{
    if (zone->area.base != NULL)
        ftk_area_release(zone->area.base, zone->area.bytes);
    zone->area.base = NULL;
    zone->area.bytes = zone->committed = 0;
}

/* Reserve the whole zone, or else the largest half, quarter, ... of it that has `need` bytes. */
static void
zone_map(struct cache *cache, struct cache__zone *zone, uint64_t first, uint64_t need)
{
    uint64_t bytes = cache_zone_pages(&cache->fast) << cache->fast.page_shift;

    for (; bytes >= need; bytes /= 2) {
        uint8_t *base = ftk_area_reserve(bytes);
        if (base == NULL)
            continue;
        zone->area =
            (struct cache__area){.cache = cache, .base = base, .bytes = bytes, .first_page = first};
        cache__area_publish(&zone->area);
        return;
    }
}

/* The bytes to commit, counted from the start of the file, so that the file's first `bytes` fit. */
static uint64_t
commit_end(uint64_t bytes)
{
    uint64_t step = FTK_AREA_UNIT;

    while (step < bytes && step < COMMIT_STEP_MAX)
        step *= 2;
    return (bytes + step - 1) / step * step;
}

/* Make the zone usable up to and including this page.  modest: leave memory for other uses. */
static bool
zone_extend(struct cache *cache, uint64_t page_id, bool modest)
{
    struct cache__zone *zone = zone_of(cache, page_id);
    uint64_t first = zone_first(cache, page_id);
    uint32_t shift = cache->fast.page_shift;
    uint64_t need = commit_end((page_id + 1) << shift) - (first << shift);

    if (need <= zone->committed)
        return true;
    if (modest && !ftk_area_available(need - zone->committed + CACHE__SPARE_BYTES))
        return false;
    if (zone->area.base == NULL)
        zone_map(cache, zone, first, need);
    if (need > zone->area.bytes ||
        !ftk_area_commit(zone->area.base + zone->committed, need - zone->committed))
        return false;
    zone->committed = need;
    return true;
}

/* ---- holds ----------------------------------------------------------------------------------- */

static bool
hold_try(struct cache *cache, uint64_t page_id, bool modest)
{
    bool held;

    ftk_mutex_lock(&cache->zones.mutex);
    held = zone_extend(cache, page_id, modest);
    if (held)
        atomic_fetch_add(&zone_of(cache, page_id)->users, 1);
    ftk_mutex_unlock(&cache->zones.mutex);
    return held;
}

bool
cache__zone_try_hold(struct cache *cache, uint64_t last_page)
{
    return hold_try(cache, last_page, true);
}

static bool
vacate_and_hold(struct cache *cache, uint64_t last_page)
{
    cache__pool_vacate_zones();
    return hold_try(cache, last_page, false);
}

ftk_status
cache__zone_hold(struct cache *cache, uint64_t last_page)
{
    if (FTK_LIKELY(hold_try(cache, last_page, true)) ||
        cache__pool_retry(vacate_and_hold, cache, last_page))
        return FTK_OK;
    return FTK_FAIL(FTK_NOMEM,
                    "%s: cannot map the large value at page %llu: out of memory or address space "
                    "(see ulimit -v)",
                    cache->file->path, (unsigned long long)last_page);
}

void
cache__zone_release(struct cache *cache, uint64_t page_id)
{
    uint64_t had = atomic_fetch_sub(&zone_of(cache, page_id)->users, 1);

    FTK_ASSERT(had > 0);
}

/* Rule 3. */
void
cache__zones_vacate(struct cache *cache)
{
    uint64_t word_end = (atomic_load(&cache->resident.end) + 63) / 64, leaf;
    uint64_t ids[CACHE__EVICT_PAGES];
    size_t count = 0;

    for (uint64_t word = 0; (leaf = cache__bits_next(&cache->resident, &word, word_end)) != 0;
         word++) {
        for (; leaf != 0; leaf &= leaf - 1) {
            ids[count] = word * 64 + (uint64_t)__builtin_ctzll(leaf);
            count += cache_frame(&cache->fast, ids[count]) == 0;
        }
        if (count >= CACHE__EVICT_PAGES - 64) {
            cache__evict_these(cache, ids, count);
            count = 0;
        }
    }
    cache__evict_these(cache, ids, count);
    ftk_mutex_lock(&cache->zones.mutex);
    for (uint64_t id = 0; id < cache->fast.pages_max; id += cache_zone_pages(&cache->fast))
        if (atomic_load(&zone_of(cache, id)->users) == 0)
            zone_unmap(zone_of(cache, id));
    ftk_mutex_unlock(&cache->zones.mutex);
}

/* ---- pages ----------------------------------------------------------------------------------- */

/* How many pages have memory in the system page of this one. */
static uint8_t *
sharers_of(const struct cache *cache, uint64_t page_id)
{
    return cache_table_at(&cache->zones.sharers, page_id, page_id / cache->sharing);
}

static void
waste_add(struct cache *cache, int64_t pages)
{
    cache->zones.waste_pages += pages;
    cache__pool_waste(pages * cache->page_bytes);
}

void
cache__zone_take(struct cache *cache, uint64_t page_id)
{
    uint64_t had = atomic_fetch_add(&zone_of(cache, page_id)->users, 1);

    FTK_ASSERT(had > 0); /* rule 2 */
    if (cache->sharing == 1)
        return;
    ftk_mutex_lock(&cache->zones.mutex);
    waste_add(cache, (*sharers_of(cache, page_id))++ == 0 ? (int64_t)cache->sharing - 1 : -1);
    ftk_mutex_unlock(&cache->zones.mutex);
}

/* Rule 6.  The advice is withdrawn at once, so that no later fault backs pages that are ABSENT. */
void
cache__zone_populate(struct cache *cache, const struct cache_run *const *runs, size_t count)
{
    const uint64_t block = cache__block_frames(cache);
    uint64_t next = 0, end = 0; /* the next block, and the end of the runs that are adjacent */

    for (size_t i = 0; i < count; i++) {
        if (runs[i]->first != end)
            next = (runs[i]->first + block - 1) / block * block;
        end = runs[i]->first + runs[i]->count;
        for (; next + block <= end; next += block) {
            uint8_t *address = cache_run_address(&cache->fast, next);

            FTK_ASSERT((uintptr_t)address % CACHE__BLOCK_BYTES == 0);
            ftk_region_huge(address, CACHE__BLOCK_BYTES);
            ftk_area_populate(address, CACHE__BLOCK_BYTES);
            ftk_region_plain(address, CACHE__BLOCK_BYTES);
        }
    }
}

void
cache__zone_give(struct cache *cache, const uint64_t *ids, size_t count)
{
    struct cache__discards discards;
    bool shared = cache->sharing > 1;

    discards.count = 0;
    if (shared) /* no other page may enter a system page before it is discarded */
        ftk_mutex_lock(&cache->zones.mutex);
    for (size_t i = 0; i < count; i++) {
        bool last = !shared || --*sharers_of(cache, ids[i]) == 0;
        if (last)
            cache__discards_add(cache, &discards, cache_run_address(&cache->fast, ids[i]));
        if (shared)
            waste_add(cache, last ? 1 - (int64_t)cache->sharing : 1);
    }
    ftk_region_discard_many(discards.pieces, discards.count);
    if (shared)
        ftk_mutex_unlock(&cache->zones.mutex);
    for (size_t i = 0; i < count; i++)
        cache__zone_release(cache, ids[i]);
}

void
cache__zones_close(struct cache *cache)
{
    waste_add(cache, -cache->zones.waste_pages);
    for (uint64_t id = 0; id < cache->fast.pages_max; id += cache_zone_pages(&cache->fast))
        zone_unmap(zone_of(cache, id));
}
