/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_pool.c -- a list of all caches of the process, which keeps them within its memory
 * limit (cache_limit.h).
 *
 * 1. Memory is charged before it is used and uncharged after it was given back, so that what is
 *    used is never more than `used_bytes`.
 *    The tables of pages ever touched (0.2 % of the file at 4 KiB pages) count, too.
 * 2. Who needs memory evicts it himself, outside epochs, under the pool's mutex, a batch at a time:
 *    one eviction serves the next hundred misses.
 *    A prefetch, which may be called inside an epoch, sees to it in time that a batch is begun.
 * 3. Second chance runs over all caches as over one: the turn passes to the next cache when the
 *    hand of this one has come round.  But a cache that has more clean pages than its database
 *    asked for is evicted first, so a small database does not push out the pages of a large one.
 * 4. When nothing can be evicted because everything is dirty, the pressure hooks are called and the
 *    thread naps until pages have been cleaned.  It gives up (FTK_NOMEM) when nothing was cleaned
 *    for STUCK_NS, or for STUCK_WRITING_NS while a write pass is under way (a device that hangs for
 *    seconds is no reason to fail).
 * 5. Dirty pages of unfinished transactions can be written by their own writers alone.  Each writes
 *    them out when they are more than its share (cache_share), which looks at the pool as a whole:
 *    the shares of any number of writers add up to less than three quarters of the limit, so that
 *    there is always something to evict, for readers too; and when memory is wanted and none can be
 *    had at once (cache_room_take, cache_try_reserve), before it waits for others.
 * 6. When nothing can be evicted, what the writers of other caches hold in reserve is taken from
 *    them: it may date from before the limit fell.  What they make then is charged as it is made,
 *    over the limit if need be, and they are told so and look again before the next operation.
 *    Readers take that of their own cache's writer, too.  He does not: it is for what he is at.
 * 7. Memory is taken where it is found: nobody is told that there would be some.  Between a look
 *    and a use others may take it, and the limit may fall.
 * 8. The child of a fork has a pool of its own, which is empty.  Its parent's caches are not in
 *    it: no thread there ever leaves their slots or lets go the mutex.
 * 9. A charge also needs address space for frames.  A cache that can get no more evicts its own
 *    pages, as if it had reached the limit.
 * 10. Pages that were pinned or dirty when the limit fell may fill the lower one.  So when a reader
 *    first finds nothing to evict after that, the budget grows by an *excess*, which leaves a
 *    quarter of the lower budget free.  The excess only shrinks, as those pages become evictable.
 */

#include "cache/cache_internal.h"
#include "cache/cache_limit.h"
#include "cache/cache_portion.h"
#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"
#include "ftk/spin.h"

#define STUCK_NS 3000000000u
#define STUCK_SOON_NS 3000000u /* a checkpoint that was called for has begun by then */
#define STUCK_WRITING_NS 30000000000u
#define NAP_NS_MIN 50000u
#define NAP_NS_MAX 2000000u
#define SWEEP_AGAIN_NS 10000000u /* something may have been unpinned */
#define META_BYTES (CACHE__META_PAGES * (sizeof(struct cache_entry) + 1)) /* and the heat */
#define PAGE_BYTES_LEAST 4096u
#define BUDGET_BYTES_MAX (UINT64_C(1) << 42) /* 2^30 frames of 4 KiB */

static struct {
    struct ftk_mutex mutex; /* guards caches and turn; held while evicting */
    struct cache *caches;
    struct cache *turn;
    _Atomic uint32_t count;         /* of caches */
    bool may_exceed; /* rule 10: the limit has changed; under the mutex */
    _Atomic uint64_t excess_bytes; /* rule 10; set under the mutex */
    _Atomic uint64_t meta_bytes;    /* states of pages, once touched: never given back */
    _Atomic uint64_t waste_bytes;   /* cache_zones.c, rule 4 */
    _Atomic uint64_t buffer_bytes;  /* of cache_charge_buffers */
    _Atomic uint64_t filter_bytes;  /* of cache_charge_filters */
    _Alignas(64) _Atomic uint64_t used_bytes;
    _Atomic uint64_t cleaned; /* pages of all caches made evictable; only its change matters */
    _Alignas(64) _Atomic uint64_t lent_bytes; /* granted to readers: see cache_lend */
} pool = {.mutex = FTK_MUTEX_INIT};

static uint64_t
budget_max(void)
{
    const uint64_t machine = cache__machine_bytes();

    return machine < BUDGET_BYTES_MAX / 2 ? 2 * machine : BUDGET_BYTES_MAX;
}

uint64_t
cache_portion(const struct cache *cache)
{
    const uint32_t count = atomic_load_explicit(&pool.count, memory_order_relaxed);
    const uint64_t limit = cache_limit();
    uint64_t own, all, portion;

    if (FTK_LIKELY(count <= 1))
        return limit;
    own = atomic_load_explicit(&cache->used_pages, memory_order_relaxed) << cache->fast.page_shift;
    all = atomic_load_explicit(&pool.used_bytes, memory_order_relaxed);
    if (own >= all)
        return limit;
    portion = (uint64_t)((double)limit * (double)own / (double)all);
    if (portion < limit / count)
        portion = limit / count;
    return portion > CACHE__LIMIT_BYTES_MIN ? portion : CACHE__LIMIT_BYTES_MIN;
}

size_t
cache_buffer_bytes(size_t wanted)
{
    const uint64_t limit = cache_limit();

    return ftk_machine_buffer_bytes(wanted < limit / 4 ? wanted : (size_t)(limit / 4), limit);
}

uint64_t
cache_process_used_bytes(void)
{
    return atomic_load(&pool.used_bytes);
}

/* What pages may use: the limit without the states, which count up to a quarter of it, so that a
 * small cache over a huge file still works.  With the waste, the buffers and the filters they
 * count up to a half. */
static uint64_t
limit_budget(void)
{
    uint64_t limit = cache_limit(), most = budget_max();
    uint64_t meta = atomic_load_explicit(&pool.meta_bytes, memory_order_relaxed);
    uint64_t lost = atomic_load_explicit(&pool.waste_bytes, memory_order_relaxed);
    uint64_t buffers = atomic_load_explicit(&pool.buffer_bytes, memory_order_relaxed);

    if (limit > most)
        limit = most;
    lost += meta < limit / 4 ? meta : limit / 4;
    lost += buffers < limit / 32 ? buffers : limit / 32;
    lost += atomic_load_explicit(&pool.filter_bytes, memory_order_relaxed);
    return limit - (lost < limit / 2 ? lost : limit / 2);
}

uint64_t
cache__budget(void)
{
    return limit_budget() + atomic_load_explicit(&pool.excess_bytes, memory_order_relaxed);
}

/* Rule 10: the excess that would leave a quarter of the limit's budget free. */
static uint64_t
excess_needed(void)
{
    const uint64_t used = atomic_load(&pool.used_bytes), most = limit_budget() / 4 * 3;

    return used > most ? used - most : 0;
}

/* Under the mutex. */
static void
excess_lower(void)
{
    const uint64_t needed = excess_needed();

    if (needed < atomic_load(&pool.excess_bytes))
        atomic_store(&pool.excess_bytes, needed);
    if (needed == 0)
        pool.may_exceed = false;
}

void
cache__pool_waste(int64_t bytes)
{
    atomic_fetch_add_explicit(&pool.waste_bytes, (uint64_t)bytes, memory_order_relaxed);
}

void
cache_charge_buffers(int64_t bytes)
{
    if (bytes != 0)
        atomic_fetch_add_explicit(&pool.buffer_bytes, (uint64_t)bytes, memory_order_relaxed);
}

bool
cache_charge_filters(int64_t bytes)
{
    const uint64_t before =
        atomic_fetch_add_explicit(&pool.filter_bytes, (uint64_t)bytes, memory_order_relaxed);

    if (bytes <= 0 || before + (uint64_t)bytes <= cache_limit() / 8 * 3)
        return true;
    atomic_fetch_sub_explicit(&pool.filter_bytes, (uint64_t)bytes, memory_order_relaxed);
    return false;
}

uint64_t
cache__process_bytes(void)
{
    return atomic_load(&pool.used_bytes) + atomic_load(&pool.meta_bytes);
}

bool
cache__over(void)
{
    return atomic_load(&pool.excess_bytes) != 0 || atomic_load(&pool.used_bytes) > cache__budget();
}

void
cache__charge_meta(struct cache *cache, uint64_t page_id)
{
    _Atomic uint8_t *group = cache__meta(cache, page_id);

    if (FTK_LIKELY(atomic_load_explicit(group, memory_order_relaxed) != 0) ||
        atomic_exchange(group, 1) != 0)
        return;
    atomic_fetch_add(&cache->meta_bytes, META_BYTES);
    atomic_fetch_add(&pool.meta_bytes, META_BYTES);
}

/* In the child of a fork: rule 8. */
static void
pool_begin_anew(void)
{
    ftk_mutex_init(&pool.mutex); /* a thread that is not here may have it */
    pool.caches = pool.turn = NULL;
    pool.may_exceed = false;
    atomic_store(&pool.excess_bytes, 0);
    atomic_store(&pool.count, 0);
    atomic_store(&pool.meta_bytes, 0);
    atomic_store(&pool.waste_bytes, 0);
    atomic_store(&pool.buffer_bytes, 0);
    atomic_store(&pool.used_bytes, 0);
    atomic_store(&pool.lent_bytes, 0);
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(pool_begin_anew);
}

void
cache__pool_add(struct cache *cache)
{
    ftk_mutex_lock(&pool.mutex);
    FTK_ASSERT(atomic_load(&cache->used_pages) == 0);
    cache->next = pool.caches;
    pool.caches = cache;
    atomic_fetch_add(&pool.count, 1);
    ftk_mutex_unlock(&pool.mutex);
}

void
cache__pool_remove(struct cache *cache)
{
    ftk_mutex_lock(&pool.mutex);
    for (struct cache **link = &pool.caches; *link != NULL; link = &(*link)->next)
        if (*link == cache) {
            *link = cache->next;
            atomic_fetch_sub(&pool.count, 1);
            break;
        }
    for (struct cache *other = pool.caches; other != NULL; other = other->next)
        FTK_ASSERT(other != cache); /* it was there once */
    if (pool.turn == cache)
        pool.turn = NULL;
    atomic_fetch_sub(&pool.meta_bytes, atomic_load(&cache->meta_bytes));
    atomic_fetch_sub(&pool.used_bytes, atomic_load(&cache->used_pages) << cache->fast.page_shift);
    excess_lower();
    /* What no cache uses is used by none. */
    FTK_ASSERT(pool.caches != NULL || atomic_load(&pool.used_bytes) == 0);
    FTK_ASSERT(pool.caches != NULL || atomic_load(&pool.meta_bytes) == 0);
    FTK_ASSERT(pool.caches != NULL || atomic_load(&pool.lent_bytes) == 0);
    ftk_mutex_unlock(&pool.mutex);
}

void
cache__pressure_hook(struct cache *cache, void (*pressure)(void *context), void *context)
{
    ftk_mutex_lock(&pool.mutex);
    cache->pressure = pressure;
    cache->pressure_context = context;
    ftk_mutex_unlock(&pool.mutex);
}

struct ftk_mutex *
cache__pool_mutex(void)
{
    return &pool.mutex;
}

void
cache__pool_cleaned(uint64_t pages)
{
    atomic_fetch_add(&pool.cleaned, pages);
}

/* ---- charging -------------------------------------------------------------------------------- */

/* Charge the pages if all caches then use no more than `most` bytes, and rule 9 allows it. */
static bool
take_below(struct cache *cache, uint64_t pages, uint64_t most)
{
    uint64_t bytes = pages << cache->fast.page_shift;

    if (atomic_fetch_add(&pool.used_bytes, bytes) + bytes <= most) {
        uint64_t had = atomic_fetch_add_explicit(&cache->used_pages, pages, memory_order_relaxed);
        if (FTK_LIKELY(cache__frames_cover(cache, had + pages)))
            return true;
        atomic_fetch_sub_explicit(&cache->used_pages, pages, memory_order_relaxed);
    }
    atomic_fetch_sub(&pool.used_bytes, bytes);
    return false;
}

static bool
take(struct cache *cache, uint64_t pages)
{
    return take_below(cache, pages, cache__budget());
}

bool
cache__charge_spare(struct cache *cache, uint64_t pages)
{
    return take_below(cache, pages, cache__budget() / 8 * 7);
}

bool
cache__charge_free(struct cache *cache, uint64_t pages)
{
    return take(cache, pages);
}

void
cache__charge_forced(struct cache *cache, uint64_t pages)
{
    uint64_t had = atomic_fetch_add_explicit(&cache->used_pages, pages, memory_order_relaxed);

    atomic_fetch_add(&pool.used_bytes, pages << cache->fast.page_shift);
    (void)cache__frames_cover(cache, had + pages); /* else cache__frames_needed has left enough */
}

void
cache__uncharge(struct cache *cache, uint64_t pages)
{
    if (pages == 0)
        return;
    uint64_t bytes = pages << cache->fast.page_shift;
    uint64_t had = atomic_fetch_sub_explicit(&cache->used_pages, pages, memory_order_relaxed);
    FTK_ASSERT(had >= pages); /* charged before, and once */
    had = atomic_fetch_sub(&pool.used_bytes, bytes);
    FTK_ASSERT(had >= bytes);
}

/* ---- lending --------------------------------------------------------------------------------- */

enum { LENT_PART = 8 };

/* A page may be lent as often as there are grants, each time with a pin: so their number is bounded
 * too (CACHE_PINS_MOST has the sum). */
static uint64_t
lent_bytes_most(void)
{
    uint64_t part = cache_limit() / LENT_PART;

    return part < CACHE_LENT_BYTES_MAX ? part : CACHE_LENT_BYTES_MAX;
}

bool
cache_lends_too_much(void)
{
    return atomic_load_explicit(&pool.lent_bytes, memory_order_relaxed) > lent_bytes_most();
}

uint32_t
cache_lend(struct cache *cache, uint32_t pages)
{
    uint64_t most = lent_bytes_most();
    uint64_t lent = atomic_load_explicit(&pool.lent_bytes, memory_order_relaxed), granted;

    do {
        uint64_t left = lent < most ? (most - lent) >> cache->fast.page_shift : 0;
        granted = left < pages ? left : pages;
        if (granted == 0)
            return 0;
    } while (!atomic_compare_exchange_weak_explicit(&pool.lent_bytes, &lent,
                                                    lent + (granted << cache->fast.page_shift),
                                                    memory_order_relaxed, memory_order_relaxed));
    return (uint32_t)granted;
}

void
cache_lend_end(struct cache *cache, uint32_t pages)
{
    uint64_t bytes = (uint64_t)pages << cache->fast.page_shift;

    if (pages == 0)
        return;
    uint64_t had = atomic_fetch_sub_explicit(&pool.lent_bytes, bytes, memory_order_relaxed);
    FTK_ASSERT(had >= bytes);
}

/* ---- eviction -------------------------------------------------------------------------------- */

/* Under the mutex: one eviction batch in this cache.  Returns the number of pages evicted. */
static uint64_t
evict_own(struct cache *cache)
{
    uint64_t pages = 0;

    /* The rest of a round, second chances, eviction. */
    for (unsigned rounds = 0; pages == 0 && rounds < 3;) {
        bool wrapped = false;
        pages = cache__evict(cache, cache__evict_pages(cache), &wrapped);
        rounds += wrapped && !cache->batch.reprieved;
    }
    return pages > 0 ? pages : cache__balance_shrink(cache, true);
}

/* Rule 3. */
static bool
exceeds_request(struct cache *cache)
{
    const uint64_t used = atomic_load(&cache->used_pages) << cache->fast.page_shift;
    const uint64_t wanted = cache->request != NULL ? atomic_load(&cache->request->bytes) : 0;

    if (wanted == 0 || wanted >= cache_limit())
        return false;
    return used > wanted + cache_dirty_bytes(cache) + cache_reserved_bytes(cache);
}

/* Under the mutex: cache__balance_shrink in the first cache where it frees something. */
static uint64_t
excerpts_shrink(bool needed)
{
    uint64_t pages = 0;

    for (struct cache *cache = pool.caches; cache != NULL && pages == 0; cache = cache->next)
        pages = cache__balance_shrink(cache, needed);
    return pages;
}

/* Under the mutex: one eviction batch somewhere; pages discarded, 0 when there are none to give. */
static uint64_t
evict_somewhere(void)
{
    const uint64_t owed = excerpts_shrink(false);
    unsigned rounds = 0;

    if (owed > 0)
        return owed;
    for (struct cache *cache = pool.caches; cache != NULL; cache = cache->next) {
        const uint64_t pages = exceeds_request(cache) ? evict_own(cache) : 0;
        if (pages > 0)
            return pages;
        rounds += 2; /* the first time round takes away the second chances */
    }
    while (rounds > 0) {
        bool wrapped = false;
        if (pool.turn == NULL)
            pool.turn = pool.caches;
        FTK_ASSERT(pool.turn != NULL);
        uint64_t pages = cache__evict(pool.turn, cache__evict_pages(pool.turn), &wrapped);
        if (wrapped) {
            rounds -= !pool.turn->batch.reprieved; /* the reprieves run out */
            pool.turn = pool.turn->next;
        }
        if (pages > 0)
            return pages;
    }
    return excerpts_shrink(true);
}

/* Under the mutex: nothing can be evicted, and writers of other caches hold memory in reserve, from
 * before the limit fell, perhaps at rest.  They do without.  False: there was none. */
static bool
recall_reserves(const struct cache *cache)
{
    uint64_t had = atomic_load(&pool.used_bytes);

    for (struct cache *other = pool.caches; other != NULL; other = other->next)
        if (other != cache)
            cache_unreserve(other);
    return atomic_load(&pool.used_bytes) < had;
}

/* Rule 9: the budget allows so many more bytes, but there is no address space for their frames. */
static bool
lacks_frames(struct cache *cache, uint64_t bytes)
{
    return atomic_load(&pool.used_bytes) + bytes <= cache__budget() &&
           !cache__frames_cover(cache, atomic_load(&cache->used_pages) +
                                           (bytes >> cache->fast.page_shift));
}

/* Under the mutex, rule 10: evict up to half the limit, and lower the excess to what is still
 * needed. */
static void
excess_review(void)
{
    uint64_t pages = 1;

    if (atomic_load(&pool.excess_bytes) == 0)
        return;
    for (uint64_t done = 0; pages > 0 && done < cache_limit() / 2; done += pages * PAGE_BYTES_LEAST)
        pages = excess_needed() > 0 ? evict_somewhere() : 0;
    excess_lower();
}

/* Rule 10: nothing can be evicted for a reader.  Returns false unless this is the first time. */
static bool
excess_begin(void)
{
    bool begins;

    ftk_mutex_lock(&pool.mutex);
    begins = pool.may_exceed;
    if (begins)
        atomic_store(&pool.excess_bytes, excess_needed());
    pool.may_exceed = false;
    ftk_mutex_unlock(&pool.mutex);
    return begins;
}

/* Make room for `bytes` more, for this cache; false when nothing could be evicted. */
static bool
make_room(struct cache *cache, uint64_t bytes)
{
    bool room = true;

    ftk_mutex_lock(&pool.mutex);
    if (atomic_load(&pool.used_bytes) + bytes > cache__budget())
        excess_review();
    if (atomic_load(&pool.used_bytes) + bytes > cache__budget()) { /* else it was done meanwhile */
        room = evict_somewhere() > 0 || (cache != NULL && recall_reserves(cache));
        if (cache != NULL)
            cache__balance_grow(cache);
    } else if (cache != NULL && lacks_frames(cache, bytes)) {
        room = evict_own(cache) > 0;
    }
    ftk_mutex_unlock(&pool.mutex);
    return room;
}

void
cache__pool_vacate_zones(void)
{
    ftk_mutex_lock(&pool.mutex);
    for (struct cache *cache = pool.caches; cache != NULL; cache = cache->next)
        cache__zones_vacate(cache);
    ftk_mutex_unlock(&pool.mutex);
}

static bool
call_for_cleaning(void)
{
    bool writing = false;

    ftk_mutex_lock(&pool.mutex);
    for (struct cache *cache = pool.caches; cache != NULL; cache = cache->next) {
        writing = writing || atomic_load(&cache->write_left) > 0;
        if (cache_dirty_bytes(cache) == 0)
            continue;
        if (cache->pressure != NULL)
            cache->pressure(cache->pressure_context);
        if (cache->pressure_engine != NULL)
            cache->pressure_engine(cache->context);
    }
    ftk_mutex_unlock(&pool.mutex);
    return writing;
}

struct patience {
    uint64_t since_ns; /* the last progress */
    uint64_t nap_ns;
    uint64_t cleaned;
    uint64_t stuck_ns; /* gives up after so long without progress and without a write pass */
};

/* Nap until it is worth while to try again; false: nothing gets clean. */
static bool
await_cleaning(struct patience *patience)
{
    uint64_t swept_ns = ftk_clock_ns();
    bool writing = call_for_cleaning();

    for (;;) {
        uint64_t now_ns = ftk_clock_ns();
        uint64_t cleaned = atomic_load(&pool.cleaned);
        if (patience->since_ns == 0 || cleaned != patience->cleaned) {
            bool first = patience->since_ns == 0;
            patience->since_ns = now_ns;
            patience->cleaned = cleaned;
            patience->nap_ns = NAP_NS_MIN;
            if (!first)
                return true;
        }
        if (now_ns - patience->since_ns > (writing ? STUCK_WRITING_NS : patience->stuck_ns))
            return false;
        if (now_ns - swept_ns > SWEEP_AGAIN_NS)
            return true;
        ftk_clock_sleep_ns(patience->nap_ns);
        if (patience->nap_ns < NAP_NS_MAX)
            patience->nap_ns *= 2;
    }
}

bool
cache__pool_retry(bool (*attempt)(struct cache *cache, uint64_t page_id), struct cache *cache,
                  uint64_t page_id)
{
    struct patience patience = {.nap_ns = NAP_NS_MIN, .stuck_ns = STUCK_NS};
    uint64_t begin_ns = ftk_clock_ns();

    while (!attempt(cache, page_id))
        if (ftk_clock_ns() - begin_ns > STUCK_WRITING_NS || !await_cleaning(&patience))
            return false;
    return true;
}

/* By evicting, if need be, but without waiting for pages to become clean. */
static bool
take_or_evict(struct cache *cache, uint64_t pages)
{
    uint64_t bytes = pages << cache->fast.page_shift;

    while (!take(cache, pages))
        if (bytes > cache__budget() || !make_room(cache, bytes))
            return false;
    return true;
}

bool
cache__charge_now(struct cache *cache, uint64_t pages)
{
    uint64_t since_ns;
    bool taken;

    if (FTK_LIKELY(take(cache, pages)))
        return true;
    since_ns = ftk_clock_ns();
    taken = take_or_evict(cache, pages);
    ftk_stall_end(cache->stalls, FTK_STALL_MEMORY, since_ns);
    return taken;
}

uint64_t
cache__charge_some(struct cache *cache, uint64_t pages)
{
    while (pages > 0 && !cache__charge_now(cache, pages))
        pages /= 2;
    return pages;
}

bool
cache__charge_soon(struct cache *cache, uint64_t pages, bool patient)
{
    struct patience patience = {.nap_ns = NAP_NS_MIN, .stuck_ns = STUCK_SOON_NS};
    uint64_t since_ns;
    bool taken;

    if (!patient || pages << cache->fast.page_shift > cache__budget())
        return cache__charge_now(cache, pages);
    if (FTK_LIKELY(take(cache, pages)))
        return true;
    since_ns = ftk_clock_ns();
    do
        taken = take_or_evict(cache, pages);
    while (!taken && await_cleaning(&patience));
    ftk_stall_end(cache->stalls, FTK_STALL_MEMORY, since_ns);
    return taken;
}

void
cache_reserve_end(struct cache *cache)
{
    const uint64_t part = (cache_limit() >> cache->fast.page_shift) / 64;
    const uint64_t caches = atomic_load_explicit(&pool.count, memory_order_relaxed);

    cache_reserve_trim(cache, caches * CACHE_RESERVE_KEPT <= part ? CACHE_RESERVE_KEPT : 0);
}

uint64_t
cache_reserved_bytes(struct cache *cache)
{
    return atomic_load(&cache->reserved) << cache->fast.page_shift;
}

uint64_t
cache_process_dirty_bytes(void)
{
    uint64_t bytes = 0;

    ftk_mutex_lock(&pool.mutex);
    for (struct cache *cache = pool.caches; cache != NULL; cache = cache->next)
        bytes += cache_dirty_bytes(cache);
    ftk_mutex_unlock(&pool.mutex);
    return bytes;
}

uint64_t
cache_share(struct cache *cache)
{
    enum { READERS_BYTES = 2 << 20 }; /* the large values that a few readers pin */
    const uint64_t half = (cache_limit() - READERS_BYTES) / 2;
    uint64_t others = 0, budget, share;

    if (FTK_LIKELY(atomic_load_explicit(&pool.count, memory_order_relaxed) == 1))
        return half;
    budget = cache__budget() / 4 * 3;
    ftk_mutex_lock(&pool.mutex);
    for (struct cache *other = pool.caches; other != NULL; other = other->next)
        if (other != cache)
            others += cache_dirty_bytes(other) + cache_reserved_bytes(other);
    ftk_mutex_unlock(&pool.mutex);
    share = budget > others ? (budget - others) / 3 * 2 : 0;
    return share < half ? share : half;
}

static ftk_status
take_or_wait(struct cache *cache, uint64_t pages, bool writer)
{
    uint64_t bytes = pages << cache->fast.page_shift;
    struct patience patience = {.nap_ns = NAP_NS_MIN, .stuck_ns = STUCK_NS};

    while (!take_or_evict(cache, pages)) {
        if (bytes > cache__budget())
            return FTK_FAIL(FTK_NOMEM,
                            "a request for %llu bytes exceeds the cache limit of %llu bytes",
                            (unsigned long long)bytes, (unsigned long long)cache_limit());
        if (!writer && atomic_load(&cache->reserved) > 0) { /* rule 6 */
            cache_unreserve(cache);
            continue;
        }
        if (!writer && excess_begin())
            continue;
        if (await_cleaning(&patience))
            continue;
        if (lacks_frames(cache, bytes))
            return FTK_FAIL(FTK_NOMEM, "cannot enlarge the cache: out of memory or address space "
                                       "(see ulimit -v), and every page is dirty or pinned");
        return FTK_FAIL(FTK_NOMEM,
                        "the cache is full (limit %llu bytes): every page is dirty or pinned",
                        (unsigned long long)cache_limit());
    }
    return FTK_OK;
}

ftk_status
cache__charge(struct cache *cache, uint64_t pages, bool writer)
{
    uint64_t since_ns;
    ftk_status rc;

    if (FTK_LIKELY(take(cache, pages)))
        return FTK_OK;
    since_ns = ftk_clock_ns();
    rc = take_or_wait(cache, pages, writer);
    ftk_stall_end(cache->stalls, FTK_STALL_MEMORY, since_ns);
    return rc;
}

bool
cache__charge_try(struct cache *cache, uint64_t pages)
{
    uint64_t ahead = cache__evict_pages(cache) << cache->fast.page_shift;
    bool taken = take(cache, pages);

    if (atomic_load(&pool.used_bytes) + ahead > cache__budget() &&
        ftk_mutex_try_lock(&pool.mutex)) {
        cache__evict_soon(cache);
        ftk_mutex_unlock(&pool.mutex);
        taken = taken || take(cache, pages);
    }
    return taken;
}

void
cache__recycle(struct cache *cache, uint64_t pages)
{
    if (!ftk_mutex_try_lock(&pool.mutex)) /* who has it evicts dead pages first */
        return;
    for (uint64_t done = 0; done < pages; done += CACHE__EVICT_PAGES)
        if (cache__evict_dead(cache) < CACHE__EVICT_PAGES / 2)
            break;
    ftk_mutex_unlock(&pool.mutex);
}

enum { FORGET_TURNS = 3000000000 / FTK_SPIN_NAP_NS }; /* three seconds and more */

/* Those of ids[0..count) that the cache has, to the front of `to`, which may be ids. */
static size_t
present_pick(struct cache *cache, const uint64_t *ids, size_t count, uint64_t *to)
{
    size_t picked = 0;

    for (size_t i = 0; i < count; i++) {
        uint64_t id = ids[i];
        if ((atomic_load(cache_state(&cache->fast, id)) & CACHE_STATE_MASK) == CACHE_ABSENT)
            continue;
        cache__wait_page(cache, id);
        to[picked++] = id;
    }
    return picked;
}

/* Once a page has been seen ABSENT, a read of it begins after the call did. */
ftk_status
cache_forget(struct cache *cache, const uint64_t *ids, size_t count)
{
    for (size_t at = 0; at < count; at += CACHE__EVICT_PAGES) {
        uint64_t left[CACHE__EVICT_PAGES];
        size_t some = count - at < CACHE__EVICT_PAGES ? count - at : CACHE__EVICT_PAGES;

        for (size_t i = 0; i < some; i++)
            cache__excerpts_drop(cache, ids[at + i]);
        some = present_pick(cache, ids + at, some, left);
        for (unsigned turns = 0, tries = 0; some > 0; tries++) {
            if (tries > FORGET_TURNS)
                return FTK_FAIL(FTK_CORRUPT, "%s: page %llu was marked free but is still in use",
                                cache->file->path, (unsigned long long)left[0]);
            ftk_mutex_lock(&pool.mutex);
            cache__evict_these(cache, left, some);
            ftk_mutex_unlock(&pool.mutex);
            some = present_pick(cache, left, some, left);
            if (some > 0)
                ftk_spin_turn(&turns);
        }
    }
    return FTK_OK;
}

void
cache_trim(struct cache *cache)
{
    uint64_t ids[CACHE__EVICT_PAGES], word = 0, leaf = 1;
    uint64_t word_end = (atomic_load(&cache->resident.end) + 63) / 64;

    while (leaf != 0) {
        size_t count = 0;

        while (count + 64 <= CACHE__EVICT_PAGES &&
               (leaf = cache__bits_next(&cache->resident, &word, word_end)) != 0) {
            uint64_t dead = atomic_load(cache__leaf(&cache->dead, word));

            for (uint64_t left = leaf; left != 0; left &= left - 1) {
                unsigned bit = (unsigned)__builtin_ctzll(left);

                ids[count] = word * 64 + bit;
                if ((dead >> bit & 1) ||
                    (atomic_load(cache_state(&cache->fast, ids[count])) & CACHE_FREE))
                    count++;
            }
            word++;
        }
        ftk_mutex_lock(&pool.mutex);
        cache__evict_these(cache, ids, count);
        ftk_mutex_unlock(&pool.mutex);
    }
    cache__frames_trim_all(cache);
}

void
cache__shrink(void)
{
    uint64_t excess;

    do {
        ftk_mutex_lock(&pool.mutex);
        excess = atomic_load(&pool.excess_bytes);
        excess_review();
        ftk_mutex_unlock(&pool.mutex);
    } while (atomic_load(&pool.excess_bytes) < excess);
    while (atomic_load(&pool.used_bytes) > cache__budget())
        if (!make_room(NULL, 0)) {
            (void)call_for_cleaning();
            return;
        }
}

/* Reserves are recalled only when nothing can be evicted (rule 6), so those that idle writers have
 * kept could fill most of a lower limit indefinitely. */
void
cache__pool_limit_apply(void)
{
    ftk_mutex_lock(&pool.mutex);
    for (struct cache *cache = pool.caches; cache != NULL; cache = cache->next)
        if (atomic_load(&cache->reserved) <= CACHE_RESERVE_KEPT)
            cache_reserve_end(cache);
    pool.may_exceed = true;
    excess_lower();
    ftk_mutex_unlock(&pool.mutex);
    cache__shrink();
    cache__frames_trim();
}
