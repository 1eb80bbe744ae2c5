/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_excerpts.c -- the hash table of excerpts.  cache_excerpts.h has the invariants.
 *
 * Its buckets are *shelves* (cache_shelf.h).  The page id alone chooses the shelf, so one search
 * drops all excerpts of a page.  The table grows and shrinks by one shelf at its end, by linear
 * hashing (Litwin, VLDB 1980).
 *
 * 1. A shelf is guarded by the mutex of its *stripe*: its number modulo CACHE__STRIPES.  A shelf
 *    splits into two of the same stripe, so the stripe of a page never changes.
 * 2. While there are fewer shelves than stripes, the pages of the other stripes have no excerpts.
 * 3. A stripe's mutex is held for one shelf's work, and no lock is taken inside it.
 * 4. Readers of a page share no lock, but those of an excerpt do.  So a few of the lookups that had
 *    to wait report a miss.  That makes the page of a contended key warm again.
 */
#include <string.h>

#include "cache/cache_internal.h"
#include "cache/cache_shelf.h"
#include "ftk/mem.h"

enum { WAITS_PER_MISS = 64 }; /* rule 4 */

#define CHANGING (CACHE_DIRTY | CACHE_WRITING | CACHE_FREE)

/* ---- shelves --------------------------------------------------------------------------------- */

static uint32_t
chunk_of(uint32_t number)
{
    return number < CACHE__STRIPES ? 0 : 31 - (uint32_t)__builtin_clz(number);
}

static uint32_t
chunk_first(uint32_t chunk)
{
    return chunk == 0 ? 0 : UINT32_C(1) << chunk;
}

static size_t
chunk_bytes(const struct cache__excerpts *table, uint32_t chunk)
{
    return (size_t)table->shelf_bytes * (chunk == 0 ? CACHE__STRIPES : chunk_first(chunk));
}

static struct shelf
shelf_at(struct cache *cache, uint32_t number)
{
    const struct cache__excerpts *table = &cache->excerpts;
    const uint32_t chunk = chunk_of(number);
    const size_t offset = (size_t)(number - chunk_first(chunk)) * table->shelf_bytes;

    return (struct shelf){cache, (void *)(table->chunks[chunk] + offset), table->shelf_bytes};
}

static struct cache__stripe *
stripe_of(struct cache *cache, uint64_t page_id)
{
    return &cache->excerpts.stripes[shelf_page_hash(page_id) % CACHE__STRIPES];
}

/* Under the page's stripe.  False: it has no shelf (rule 2). */
static bool
shelf_of(struct cache *cache, uint64_t page_id, struct shelf *shelf_out)
{
    const uint32_t count = atomic_load_explicit(&cache->excerpts.shelves, memory_order_acquire);
    const uint32_t half = chunk_first(chunk_of(count));
    const uint32_t span = half == 0 ? CACHE__STRIPES : 2 * half;
    uint32_t number = (uint32_t)shelf_page_hash(page_id) & (span - 1);

    if (number >= count) /* not split yet */
        number -= half;
    if (number >= count)
        return false;
    *shelf_out = shelf_at(cache, number);
    return true;
}

bool
cache__shelf_add(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;
    const uint32_t number = atomic_load(&table->shelves), chunk = chunk_of(number);
    const uint32_t half = chunk_first(chunk);
    struct cache__stripe *stripe = &table->stripes[number % CACHE__STRIPES];
    void *memory;

    if (number == half) {
        if (ftk_region_reserve(chunk_bytes(table, chunk), &memory) != FTK_OK)
            return false;
        ftk_region_plain(memory, chunk_bytes(table, chunk)); /* only the shelves are charged */
        table->chunks[chunk] = memory;
    }
    memset(shelf_at(cache, number).head, 0, table->shelf_bytes); /* no page fault under a stripe */
    ftk_mutex_lock(&stripe->mutex);
    if (half > 0)
        shelf_move(shelf_at(cache, number - half), shelf_at(cache, number), 2 * half - 1, number);
    atomic_store(&table->shelves, number + 1);
    ftk_mutex_unlock(&stripe->mutex);
    return true;
}

void
cache__shelf_remove(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;
    const uint32_t number = atomic_load(&table->shelves) - 1, chunk = chunk_of(number);
    const uint32_t half = chunk_first(chunk);
    struct cache__stripe *stripe = &table->stripes[number % CACHE__STRIPES];

    FTK_ASSERT(number != UINT32_MAX);
    ftk_mutex_lock(&stripe->mutex);
    if (half > 0)
        shelf_move(shelf_at(cache, number), shelf_at(cache, number - half), 0, 0);
    atomic_store(&table->shelves, number);
    ftk_mutex_unlock(&stripe->mutex);
    if (number > half) {
        ftk_region_discard(shelf_at(cache, number).head, table->shelf_bytes);
        return;
    }
    ftk_region_release(table->chunks[chunk], chunk_bytes(table, chunk));
    table->chunks[chunk] = NULL;
}

/* ---- excerpts -------------------------------------------------------------------------------- */

static _Atomic uint64_t *
listed_word(const struct cache *cache, uint64_t page_id)
{
    return cache__word(&cache->excerpts.listed, page_id / 64);
}

static bool
is_listed(const struct cache *cache, uint64_t page_id)
{
    return atomic_load_explicit(listed_word(cache, page_id), memory_order_relaxed) >> page_id % 64 &
           1;
}

bool
cache_excerpts_are_active(const struct cache *cache)
{
    return atomic_load_explicit(&cache->excerpts.active, memory_order_relaxed);
}

bool
cache_excerpts_apply(const struct cache *cache, uint64_t page_id)
{
    if (!cache_excerpts_are_active(cache) || page_id >= cache->fast.pages_max)
        return false;
    const uint32_t state = atomic_load(cache_state(&cache->fast, page_id));

    return (state & CHANGING) == 0 && (state & CACHE_STATE_MASK) != CACHE_FRESH;
}

/* Returns false if the lookup should go to the page instead (rule 4).  It locks in any case. */
static bool
stripe_lock(struct cache__stripe *stripe)
{
    if (FTK_LIKELY(ftk_mutex_try_lock(&stripe->mutex)))
        return true;
    ftk_mutex_lock(&stripe->mutex);
    return ++stripe->waits % WAITS_PER_MISS != 0;
}

bool
cache_excerpt_find(struct cache *cache, struct cache_excerpt *excerpt, void *buffer)
{
    if (!cache_excerpts_apply(cache, excerpt->page_id) || !is_listed(cache, excerpt->page_id))
        return false;

    struct cache__stripe *stripe = stripe_of(cache, excerpt->page_id);
    const uint64_t hash = shelf_hash(excerpt);
    struct shelf shelf;
    bool found = stripe_lock(stripe);

    found = found && shelf_of(cache, excerpt->page_id, &shelf) && shelf_find(shelf, hash, excerpt);
    if (found) {
        const uint64_t hits = atomic_load_explicit(&stripe->hits, memory_order_relaxed);

        atomic_store_explicit(&stripe->hits, hits + 1, memory_order_relaxed);
        excerpt->value = memcpy(buffer, excerpt->value, excerpt->value_size);
    }
    ftk_mutex_unlock(&stripe->mutex);
    return found;
}

void
cache_excerpt_offer(struct cache *cache, const struct cache_excerpt *excerpt, bool was_read)
{
    const uint64_t page_id = excerpt->page_id;

    if (excerpt->key_size + excerpt->value_size > CACHE_EXCERPT_BYTES_MAX)
        return;
    if (!cache_excerpts_apply(cache, page_id) || cache__thread_yield() != NULL)
        return;
    if (FTK_UNLIKELY(cache_test_excerpts_forced))
        cache__balance_forced(cache);

    struct cache__stripe *stripe = stripe_of(cache, page_id);
    const uint64_t hash = shelf_hash(excerpt);
    struct cache_excerpt twin = *excerpt; /* another thread may have offered it meanwhile */
    struct shelf shelf;

    if (was_read)
        cache__excerpt_missed(cache, page_id, hash);
    ftk_mutex_lock(&stripe->mutex);
    if (!shelf_of(cache, page_id, &shelf)) {
        cache__excerpt_evicted(cache, page_id, hash, shelf_size(excerpt));
    } else if (shelf_find(shelf, hash, &twin)) {
        FTK_DEBUG_ASSERT(twin.value_size == excerpt->value_size);
    } else {
        shelf_put(shelf, hash, excerpt, 0);
        if (!is_listed(cache, page_id))
            atomic_fetch_or(listed_word(cache, page_id), UINT64_C(1) << page_id % 64);
    }
    ftk_mutex_unlock(&stripe->mutex);
}

void
cache__excerpts_drop(struct cache *cache, uint64_t page_id)
{
    if (!cache_excerpts_are_active(cache) || !is_listed(cache, page_id))
        return;

    struct cache__stripe *stripe = stripe_of(cache, page_id);
    struct shelf shelf;

    ftk_mutex_lock(&stripe->mutex);
    if (shelf_of(cache, page_id, &shelf))
        shelf_drop(shelf, page_id);
    atomic_fetch_and(listed_word(cache, page_id), ~(UINT64_C(1) << page_id % 64));
    ftk_mutex_unlock(&stripe->mutex);
}

/* ---- the table as a whole -------------------------------------------------------------------- */

uint64_t
cache__excerpts_hits(const struct cache *cache)
{
    uint64_t hits = 0;

    for (uint32_t i = 0; i < CACHE__STRIPES; i++)
        hits += atomic_load_explicit(&cache->excerpts.stripes[i].hits, memory_order_relaxed);
    return hits;
}

uint64_t
cache__excerpts_pages(const struct cache *cache)
{
    const uint64_t shelves = atomic_load_explicit(&cache->excerpts.shelves, memory_order_relaxed);

    return shelves * cache->excerpts.shelf_bytes >> cache->fast.page_shift;
}

void
cache_excerpt_stats(struct cache *cache, struct cache_excerpt_stats *stats_out)
{
    stats_out->bytes = cache__excerpts_pages(cache) << cache->fast.page_shift;
    stats_out->hits = cache__excerpts_hits(cache);
}

static void
place_check(struct shelf shelf, uint64_t page_id)
{
    struct shelf proper;
    const bool has_shelf = shelf_of(shelf.cache, page_id, &proper);

    FTK_ASSERT(has_shelf && proper.head == shelf.head);
    FTK_ASSERT(is_listed(shelf.cache, page_id));
}

void
cache__excerpts_check(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;

    for (uint32_t i = 0; i < CACHE__STRIPES; i++) {
        ftk_mutex_lock(&table->stripes[i].mutex);
        for (uint32_t number = i; number < atomic_load(&table->shelves); number += CACHE__STRIPES)
            shelf_check(shelf_at(cache, number), place_check);
        ftk_mutex_unlock(&table->stripes[i].mutex);
    }
}

void
cache__excerpts_init(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;
    const uint32_t least = cache->page_bytes * cache->sharing; /* a page, and a system page */

    table->shelf_bytes = least > CACHE__SHELF_BYTES_MIN ? least : CACHE__SHELF_BYTES_MIN;
    FTK_ASSERT(table->shelf_bytes <= UINT16_MAX + 1); /* offsets have 16 bits */
    atomic_store(&table->active, cache_test_excerpts_forced);
    for (uint32_t i = 0; i < CACHE__STRIPES; i++)
        ftk_mutex_init(&table->stripes[i].mutex);
}

void
cache__excerpts_release(struct cache *cache)
{
    struct cache__excerpts *table = &cache->excerpts;

    for (uint32_t chunk = 0; chunk < CACHE__SHELF_CHUNKS; chunk++)
        if (table->chunks[chunk] != NULL)
            ftk_region_release(table->chunks[chunk], chunk_bytes(table, chunk));
    for (uint32_t i = 0; i < CACHE__STRIPES; i++)
        ftk_mutex_release(&table->stripes[i].mutex);
}
