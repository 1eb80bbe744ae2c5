/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_balance.c -- divides a cache's memory between pages and excerpts.
 *
 * The best division is the one at which a further byte would save as many reads on either side.
 * As in ARC (Megiddo and Modha, FAST 2003), each side remembers what it evicted last, its *ghosts*.
 * A set of ghosts stands for a number of bytes, its *window*:
 *
 *      ghosts   |<-------- pages -------->|<------ excerpts ------>|   ghosts
 *     [window]                       <--  |  -->                      [window]
 *
 * A read for a ghost would have been saved if its side had had that much more memory.  So it moves
 * the *balance* toward that side, in inverse proportion to the window.  The side that gains has
 * colder ghosts afterwards, so the division converges.  Under uniform reads and scans pages win,
 * because an excerpt has more overhead.
 *
 * An excerpt saves nothing unless it outlasts its page, so a small table seems useless.  To see
 * past that, the window of the excerpts reaches at least to half of the cache.  And a read that is
 * for a ghost of both sides counts only for the excerpts, which would have saved it with fewer
 * bytes.
 *
 * 1. A ghost is a fingerprint and a time, in a table without locks.  A lost or false one only adds
 *    noise.
 * 2. The tables have a fixed size.  A large cache *samples* by hash, and each ghost counts for
 *    more.
 * 3. Excerpts that get no hit while the clock hand evicts pages lose the same part of their memory
 *    as the cache does.  This covers a new working set whose pages return too late to be ghosts.
 * 4. Excerpts take at most three quarters of the cache, and yield all of it when no page can be
 *    evicted.
 * 5. The evictor applies the balance, a batch at a time.  So it moves only while memory is short.
 */
#include "cache/cache_internal.h"
#include "cache/cache_portion.h"
#include "cache/cache_shelf.h"

enum {
    WINDOW_PART = 16,        /* of the cache */
    SAMPLED_BYTES = 1 << 19, /* the sample of a window has at least these, and less than twice */
    TICK_BYTES = 1 << 14,    /* a ghost's time counts evicted bytes in this unit */
    TIME_BITS = 14,
    TIME_MASK = (1 << TIME_BITS) - 1,
    STEP_BYTES = 16384, /* that a read moves the balance, for a ghost of the shortest window */
};

/* ---- ghosts ---------------------------------------------------------------------------------- */

struct sample {
    uint32_t shift; /* one hash in 2^shift is in it */
    uint32_t ticks; /* its part of the window */
};

static uint64_t
window_of(const struct cache *cache, const struct cache__ghosts *ghosts)
{
    const uint64_t portion = cache_portion(cache), least = portion / WINDOW_PART;
    const uint64_t used = cache__excerpts_pages(cache) << cache->fast.page_shift;

    if (ghosts == &cache->excerpts.of_pages || used + least >= portion / 2)
        return least;
    return portion / 2 - used;
}

/* False: the hash is not in the sample. */
static bool
sample_get(uint64_t window, uint64_t hash, struct sample *sample_out)
{
    const uint32_t shift = 63 - (uint32_t)__builtin_clzll(window / SAMPLED_BYTES | 1);

    *sample_out = (struct sample){shift, (uint32_t)((window >> shift) / TICK_BYTES)};
    return (hash >> 32 & ((UINT64_C(1) << shift) - 1)) == 0;
}

static uint32_t
fingerprint(uint64_t hash)
{
    return ((uint32_t)hash | 1 << TIME_BITS) & ~(uint32_t)TIME_MASK; /* never 0 */
}

static void
ghost_add(struct cache *cache, struct cache__ghosts *ghosts, uint64_t hash, size_t bytes)
{
    struct sample sample;

    if (!sample_get(window_of(cache, ghosts), hash, &sample))
        return;
    const uint64_t now =
        atomic_fetch_add_explicit(&ghosts->bytes, bytes, memory_order_relaxed) / TICK_BYTES;

    atomic_store_explicit(&ghosts->slots[hash % CACHE__GHOSTS],
                          fingerprint(hash) | (uint32_t)(now & TIME_MASK), memory_order_relaxed);
}

/* False: it is no ghost, or not in the sample. */
static bool
ghost_find(struct cache *cache, struct cache__ghosts *ghosts, uint64_t hash,
           struct sample *sample_out)
{
    if (!sample_get(window_of(cache, ghosts), hash, sample_out))
        return false;
    const uint32_t ghost =
        atomic_load_explicit(&ghosts->slots[hash % CACHE__GHOSTS], memory_order_relaxed);
    const uint64_t now = atomic_load_explicit(&ghosts->bytes, memory_order_relaxed) / TICK_BYTES;

    return (ghost & ~(uint32_t)TIME_MASK) == fingerprint(hash) &&
           ((now - ghost) & TIME_MASK) < sample_out->ticks;
}

/* The bytes by which a read for a ghost of this sample moves the balance. */
static int64_t
step_of(const struct cache *cache, struct sample sample)
{
    return (int64_t)(cache_portion(cache) / WINDOW_PART / sample.ticks * STEP_BYTES / TICK_BYTES);
}

static void
balance_add(struct cache *cache, int64_t bytes)
{
    atomic_fetch_add_explicit(&cache->excerpts.balance, bytes, memory_order_relaxed);
}

static uint64_t
page_hash(uint64_t page_id)
{
    return shelf_page_hash(page_id) * UINT64_C(0x9e3779b97f4a7c15);
}

void
cache__page_evicted(struct cache *cache, uint64_t page_id)
{
    if (atomic_load_explicit(&cache->excerpts.active, memory_order_relaxed))
        ghost_add(cache, &cache->excerpts.of_pages, page_hash(page_id), cache->page_bytes);
}

void
cache__page_missed(struct cache *cache, uint64_t page_id)
{
    struct sample sample;

    if (!atomic_load_explicit(&cache->excerpts.active, memory_order_relaxed))
        return;
    if (ghost_find(cache, &cache->excerpts.of_pages, page_hash(page_id), &sample))
        balance_add(cache, -step_of(cache, sample));
}

/* The page decides the sample, so a sampled excerpt has a sampled page. */
static uint64_t
excerpt_hash(uint64_t page_id, uint64_t hash)
{
    return (page_hash(page_id) & ~(uint64_t)UINT32_MAX) | (uint32_t)hash;
}

void
cache__excerpt_evicted(struct cache *cache, uint64_t page_id, uint64_t hash, size_t bytes)
{
    ghost_add(cache, &cache->excerpts.of_excerpts, excerpt_hash(page_id, hash), bytes);
}

void
cache__excerpt_missed(struct cache *cache, uint64_t page_id, uint64_t hash)
{
    struct cache__excerpts *table = &cache->excerpts;
    struct sample sample, of_pages;

    if (!ghost_find(cache, &table->of_excerpts, excerpt_hash(page_id, hash), &sample))
        return;
    balance_add(cache, step_of(cache, sample));
    if (ghost_find(cache, &table->of_pages, page_hash(page_id), &of_pages))
        balance_add(cache, step_of(cache, of_pages) << sample.shift >> of_pages.shift);
}

/* ---- the division; the pool's mutex is held -------------------------------------------------- */

static uint64_t
shelf_pages(const struct cache *cache)
{
    return cache->excerpts.shelf_bytes >> cache->fast.page_shift;
}

/* Rule 4. */
static uint64_t
pages_most(const struct cache *cache)
{
    const uint64_t portion = cache_portion(cache), budget = cache__budget();

    return (portion < budget ? portion : budget) / 4 * 3 >> cache->fast.page_shift;
}

static bool
shelf_gain(struct cache *cache)
{
    const uint64_t pages = shelf_pages(cache);

    if (cache__excerpts_pages(cache) + pages > pages_most(cache) ||
        !cache__charge_free(cache, pages))
        return false;
    cache__frames_yield(cache, (int64_t)pages);
    if (cache__shelf_add(cache))
        return true;
    cache__frames_yield(cache, -(int64_t)pages);
    cache__uncharge(cache, pages);
    return false;
}

static void
shelf_lose(struct cache *cache)
{
    cache__shelf_remove(cache);
    cache__frames_yield(cache, -(int64_t)shelf_pages(cache));
    cache__uncharge(cache, shelf_pages(cache));
}

void
cache__balance_sweep(struct cache *cache, uint64_t pages)
{
    struct cache__excerpts *table = &cache->excerpts;

    if (!atomic_load_explicit(&table->active, memory_order_relaxed))
        atomic_store(&table->active, true);
    if (cache__excerpts_pages(cache) == 0)
        return;
    const uint64_t hits = cache__excerpts_hits(cache);
    const uint64_t bytes = cache__excerpts_pages(cache) << cache->fast.page_shift;

    if (hits == table->hits_seen) /* rule 3 */
        balance_add(cache, -(int64_t)(bytes * pages / (cache_portion(cache) / cache->page_bytes)));
    table->hits_seen = hits;
}

void
cache__balance_grow(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;
    const uint64_t most = cache__evict_pages(cache) / 2; /* the rest of a batch is for the caller */

    if (cache__excerpts_pages(cache) + shelf_pages(cache) > pages_most(cache)) {
        if (atomic_load(&table->balance) > 0)
            atomic_store(&table->balance, 0);
        return;
    }
    for (uint64_t pages = shelf_pages(cache); pages <= most; pages += shelf_pages(cache)) {
        if (atomic_load(&table->balance) < (int64_t)table->shelf_bytes || !shelf_gain(cache))
            return;
        balance_add(cache, -(int64_t)table->shelf_bytes);
    }
}

uint64_t
cache__balance_shrink(struct cache *cache, bool needed)
{
    struct cache__excerpts *table = &cache->excerpts;
    uint64_t pages = 0;

    if (needed)
        atomic_store(&table->balance, 0); /* so that the table does not take the memory back */
    for (; cache__excerpts_pages(cache) > 0 && pages < CACHE__EVICT_PAGES;
         pages += shelf_pages(cache)) {
        if (atomic_load(&table->balance) <= -(int64_t)table->shelf_bytes)
            balance_add(cache, table->shelf_bytes);
        else if (!needed && cache__excerpts_pages(cache) <= pages_most(cache))
            break;
        shelf_lose(cache);
    }
    if (cache__excerpts_pages(cache) == 0 && atomic_load(&table->balance) < 0)
        atomic_store(&table->balance, 0);
    return pages;
}

/* ---- other callers --------------------------------------------------------------------------- */

void
cache_excerpts_clear(struct cache *cache)
{
    for (bool is_empty = false; !is_empty;) {
        ftk_mutex_lock(cache__pool_mutex());
        (void)cache__balance_shrink(cache, true);
        is_empty = cache__excerpts_pages(cache) == 0;
        ftk_mutex_unlock(cache__pool_mutex());
    }
}

/* The table has one shelf for each stripe, and gains and loses a few more in turn. */
static void
forced_step(struct cache *cache, uint32_t step)
{
    enum { TURN = 5 };

    if (step / TURN % 2 == 0)
        (void)shelf_gain(cache);
    else if (atomic_load(&cache->excerpts.shelves) > CACHE__STRIPES)
        shelf_lose(cache);
}

void
cache__balance_forced(struct cache *cache)
{
    enum { OFFERS_PER_STEP = 64 };
    struct cache__excerpts *table = &cache->excerpts;

    if (!ftk_mutex_try_lock(cache__pool_mutex()))
        return;
    while (atomic_load(&table->shelves) < CACHE__STRIPES && shelf_gain(cache))
        continue;
    if (++table->forced_offers % OFFERS_PER_STEP == 0)
        forced_step(cache, table->forced_offers / OFFERS_PER_STEP);
    ftk_mutex_unlock(cache__pool_mutex());
}
