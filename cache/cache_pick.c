/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_pick.c -- which of the pages that a caller may need are read, and when.
 * cache_fetch.c does the reading.  These reads are best effort: a later fetch reports any error.
 */
#include <stdlib.h>

#include "cache/cache_internal.h"
#include "ftk/bytes.h"

/* Sorted, each once, in range, and only those that are ABSENT now and not FREE. */
size_t
cache__pick_absent(struct cache *cache, const uint64_t *ids, size_t count, uint64_t *picked)
{
    size_t n = 0, kept = 0;

    for (size_t i = 0; i < count; i++)
        if (ids[i] < cache->fast.pages_max &&
            atomic_load_explicit(cache_state(&cache->fast, ids[i]), memory_order_relaxed) ==
                CACHE_ABSENT)
            picked[n++] = ids[i];
    if (n > 1)
        qsort(picked, n, sizeof(*picked), ftk_u64_order);
    for (size_t i = 0; i < n; i++)
        if (kept == 0 || picked[kept - 1] != picked[i])
            picked[kept++] = picked[i];
    return kept;
}

/* Length of the run of adjacent ids at the front, as long as one I/O may be. */
size_t
cache__run_length(struct cache *cache, const uint64_t *ids, size_t count)
{
    size_t n = 1;
    while (n < count && n < cache->run_pages && ids[n] == ids[0] + n && ids[n] != cache->spill_from)
        n++;
    FTK_ASSERT(ids[n - 1] == ids[0] + n - 1);
    return n;
}

bool
cache_read_with(struct cache *cache, const uint64_t *ids, size_t count)
{
    uint64_t picked[CACHE_WITH_MAX];

    FTK_ASSERT(count > 0 && count <= CACHE_WITH_MAX);
    if (cache__pick_absent(cache, ids, 1, picked) == 0)
        return false;
    count = cache__pick_absent(cache, ids, count, picked);
    if (count < 2 || !cache__charge_now(cache, count))
        return false;
    cache__read_now(cache, picked, count, &ids[0], false);
    return true;
}

void
cache__read_start(struct cache *cache, const uint64_t *ids, size_t count, bool scan)
{
    struct cache__yield *yield = cache__thread_yield();
    const size_t burst = CACHE__BURST_BYTES >> cache->fast.page_shift;
    uint64_t picked[CACHE__BATCH_PAGES];
    size_t n =
        cache__charge_some(cache, cache__pick_absent(cache, ids, count, picked)); /* best effort */
    size_t at = 0;

    for (size_t some; at < n && yield != NULL && cache__burst_begin(cache, yield); at += some) {
        some = n - at < burst ? n - at : burst;
        cache__read_now(cache, picked + at, some, NULL, scan);
        cache__burst_end(cache, yield);
    }
    n = cache__claim(&cache->loose_read[scan], picked + at, n - at);
    cache__submit_claimed(cache, picked + at, n, &cache->loose, &cache->loose_read[scan]);
}

bool
cache__fill_start(struct cache__read *read, struct ftk_iogroup *group, const uint64_t *ids,
                  size_t count)
{
    struct cache *cache = read->cache;
    uint64_t picked[CACHE__BATCH_PAGES];
    size_t n = cache__pick_absent(cache, ids, count, picked);

    if (!cache__charge_spare(cache, n))
        return false;
    n = cache__claim(read, picked, n);
    cache__submit_claimed(cache, picked, n, group, read);
    return true;
}
