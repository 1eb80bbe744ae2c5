/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_evict.c -- second chance over the resident pages, in batches.
 *
 * 1. Only clean, unpinned RESIDENT pages are marked EVICTING: dead pages first, then freed ones,
 *    then those that a scan has read and nobody else (two rings), then those whose REF was not set
 *    since the hand came by.  Freed pages will be given out again, and need no new memory if they
 *    are still there; dead ones only take room until they are freed.
 * 2. After marking, the epoch goes up, and the evictor waits until every slot is outside or entered
 *    later.  Nobody who saw a marked page RESIDENT is inside then, and who sees it EVICTING rescues
 *    it.  Slots stay inside for microseconds (invariant 2 of cache.h), so the wait spins.
 * 3. What is still EVICTING, unpinned and clean becomes LEAVING, and now belongs to the evictor.
 *    Marking does not see a pin in a slot (cache_slot_pin), so those pages are rescued first.
 * 4. One evictor at a time in the process (the pool's mutex), and one batch at a time per cache: a
 *    page found EVICTING after the wait was marked before it.
 * 5. A prefetch may be called inside an epoch and must not wait for its own slot: it begins a
 *    batch, and a later one finishes it when the slots have left (cache__evict_soon).
 * 6. REF alone cannot tell a page that is used often from one that was just read.  So the hand
 *    keeps a *heat* for each page.  The first REF that it finds is that of the read, and earns
 *    nothing.  Each later one earns the page some *reprieves*: rounds that it survives without REF.
 * 7. Each evicted page allows the hand a few reprieves, up to one for each cached page.  So when
 *    all pages are hot, an eviction takes at most one round more than without heat.
 */
#include <assert.h>

#include "cache/cache_excerpts.h"
#include "cache/cache_internal.h"
#include "cache/cache_portion.h"
#include "ftk/spin.h"

#define SCAN_KEEP 3072u /* pages: more than any read-ahead */
#define DEAD_WORDS 512u /* with dead pages, that one batch looks at: all may be dirty */

enum {
    HEAT_SEEN = 1, /* the hand has passed the page; each unit above this is a reprieve */
    HEAT_GAIN = 8,
    HEAT_MAX = 32,
    REPRIEVES_EARNED = 4,
};

#define NOT_EVICTABLE (CACHE_DIRTY | CACHE_SEALING | CACHE_WRITING | CACHE_WAITED)

/* The hand passes a page that could be evicted.  Returns whether the page stays. */
static bool
heat_update(struct cache *cache, uint64_t page_id, bool referenced)
{
    _Atomic uint8_t *at = cache__heat(cache, page_id);
    uint32_t heat = atomic_load_explicit(at, memory_order_relaxed);

    FTK_ASSERT(heat <= HEAT_MAX);
    if (referenced) {
        heat += heat == 0 ? HEAT_SEEN : HEAT_GAIN;
    } else if (heat > HEAT_SEEN && cache->reprieves > 0) {
        heat--;
        cache->reprieves--;
        cache->batch.reprieved = true;
    } else {
        return false;
    }
    atomic_store_explicit(at, heat < HEAT_MAX ? (uint8_t)heat : HEAT_MAX, memory_order_relaxed);
    return true;
}

/* The hand skips dirty pages, so a page that is changed often would never gain heat. */
void
cache_copied(struct cache *cache, uint64_t from, uint64_t to)
{
    const uint32_t heat = atomic_load_explicit(cache__heat(cache, from), memory_order_relaxed);

    if (heat > 0)
        atomic_store_explicit(cache__heat(cache, to),
                              heat + HEAT_GAIN < HEAT_MAX ? (uint8_t)(heat + HEAT_GAIN) : HEAT_MAX,
                              memory_order_relaxed);
}

void
cache_cool(struct cache *cache, uint64_t page_id)
{
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word);

    while ((state & (CACHE_STATE_MASK | CACHE_REF)) == (CACHE_RESIDENT | CACHE_REF) &&
           !cache__move(word, &state, state & ~(uint32_t)CACHE_REF))
        continue;
}

/* RESIDENT -> EVICTING, or take the second chance away, which a dead page has not. */
static void
mark(struct cache *cache, struct cache__batch *batch, uint64_t page_id, bool dead)
{
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load_explicit(word, memory_order_relaxed);
    bool unused = false; /* read ahead: as good as REF */

    for (;;) {
        if ((state & CACHE_STATE_MASK) != CACHE_RESIDENT || (state & NOT_EVICTABLE) != 0 ||
            CACHE__PINS(state) != 0)
            return;
        unused = unused || ((state & CACHE_REF) == 0 && cache__unused_end(cache, page_id));
        bool chance = !dead && (state & (CACHE_SCANNED | CACHE_FREE)) == 0 &&
                      (unused || heat_update(cache, page_id, (state & CACHE_REF) != 0));
        uint32_t wanted = chance ? state & ~(uint32_t)CACHE_REF
                                 : (state & ~(uint32_t)CACHE_STATE_MASK) | CACHE_EVICTING;
        if (wanted != state && !cache__move(word, &state, wanted))
            continue;
        if (!chance) {
            FTK_ASSERT(batch->count < batch->want);
            batch->ids[batch->count++] = page_id;
        }
        return;
    }
}

/* Pages of a ring, the oldest first, whose flags of `mask` are `flags`; not before `keep` have
 * gathered, and not the latest half of these.  (Between the two lies a whole batch, so that a batch
 * leaves room for as many to be read ahead.) */
static void
mark_ring(struct cache *cache, struct cache__batch *batch, struct cache__ring *ring, uint64_t keep,
          uint32_t mask, uint32_t flags)
{
    uint64_t head = atomic_load_explicit(&ring->head, memory_order_relaxed);

    FTK_ASSERT(ring->tail <= head); /* one evictor takes, what was added */
    if (head - ring->tail > CACHE__HINTS)
        ring->tail = head - CACHE__HINTS;
    if (head - ring->tail < keep)
        return;
    for (; head - ring->tail > keep / 2 && batch->count < batch->want; ring->tail++) {
        uint64_t id = atomic_exchange_explicit(&ring->ids[ring->tail % CACHE__HINTS], 0,
                                               memory_order_relaxed);
        if (id == 0)
            continue;
        uint32_t state =
            atomic_load_explicit(cache_state(&cache->fast, id - 1), memory_order_relaxed);
        if ((state & mask) == flags)
            mark(cache, batch, id - 1, false);
    }
}

/* Dead pages, from where the last batch ended, at most once round.  One that cannot be evicted yet,
 * since it is being written, say, stays for the next time. */
static void
mark_dead(struct cache *cache, struct cache__batch *batch)
{
    uint64_t word_end = (atomic_load(&cache->dead.end) + 63) / 64, begin = cache->dead_word;
    uint64_t word = begin;
    bool round = false;

    for (uint32_t seen = 0; batch->count < batch->want && seen < DEAD_WORDS; seen++) {
        uint64_t leaf = cache__bits_next(&cache->dead, &word, word_end);
        if (leaf == 0) {
            if (round)
                break;
            round = true;
            word = 0;
            word_end = begin;
            continue;
        }
        leaf &= ~atomic_load_explicit(cache__leaf(&cache->dirty, word), memory_order_relaxed);
        for (; leaf != 0 && batch->count < batch->want; leaf &= leaf - 1) {
            uint64_t id = word * 64 + (uint64_t)__builtin_ctzll(leaf), before = batch->count;
            mark(cache, batch, id, true);
            if (batch->count > before || cache_is_absent(&cache->fast, id))
                cache__bits_clear(&cache->dead, id);
        }
        if (leaf == 0)
            word++;
    }
    cache->dead_word = word;
}

uint64_t
cache_scan_pages(const struct cache *cache)
{
    uint64_t part = (cache_portion(cache) >> cache->fast.page_shift) / 16;

    static_assert(2 * SCAN_KEEP < CACHE__HINTS, "the ring holds those that gather");
    return part < SCAN_KEEP ? part : SCAN_KEEP;
}

/* Freed pages, then those of scans, unless they have just been read ahead. */
static void
mark_hinted(struct cache *cache, struct cache__batch *batch)
{
    mark_ring(cache, batch, &cache->freed, 0, CACHE_REF, 0);
    mark_ring(cache, batch, &cache->scanned, 2 * cache_scan_pages(cache), CACHE_SCANNED,
              CACHE_SCANNED);
}

/* The limit was lowered, so memory must go back to the system.  That takes all frames of a system
 * page: mark those that share one with this page. */
static void
mark_sharers(struct cache *cache, struct cache__batch *batch, uint64_t page_id)
{
    uint32_t frame = cache_frame(&cache->fast, page_id);
    const struct cache__extent *extent;

    if (frame == 0)
        return;
    extent = cache__extent_of(cache, frame);
    frame -= frame % cache->sharing;
    for (uint32_t i = 0; i < cache->sharing && batch->count < batch->want; i++) {
        uint64_t id = atomic_load(&extent->area.pages[frame + i - extent->first]);
        if (cache_frame(&cache->fast, id) == frame + i)
            mark(cache, batch, id, true);
    }
}

static void
mark_swept(struct cache *cache, struct cache__batch *batch, bool *wrapped_out)
{
    uint64_t end = atomic_load(&cache->resident.end);
    uint64_t word_end = (end + 63) / 64, word = cache->hand / 64;
    bool shrinking = cache->sharing > 1 && cache__over();

    cache__balance_sweep(cache, batch->want - batch->count);
    while (batch->count < batch->want) {
        uint64_t leaf = cache__bits_next(&cache->resident, &word, word_end);
        if (leaf == 0) {
            *wrapped_out = true;
            cache->hand = 0;
            return;
        }
        leaf &= ~atomic_load_explicit(cache__leaf(&cache->dirty, word), memory_order_relaxed);
        if (word == cache->hand / 64)
            leaf &= UINT64_MAX << (cache->hand % 64);
        for (; leaf != 0; leaf &= leaf - 1) {
            uint64_t id = word * 64 + (uint64_t)__builtin_ctzll(leaf);
            if (batch->count == batch->want) {
                cache->hand = id;
                return;
            }
            uint64_t before = batch->count;
            mark(cache, batch, id, false);
            if (shrinking && batch->count > before)
                mark_sharers(cache, batch, id);
        }
        cache->hand = ++word * 64;
    }
}

/* Every slot is outside, or entered in this epoch or later.  wait: until it is so. */
static bool
slots_left(struct cache *cache, uint64_t epoch, bool wait)
{
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(cache, slot)) != NULL;)
        for (unsigned turns = 0;;) {
            uint64_t entered = atomic_load(&slot->epoch);
            if (entered == 0 || entered >= epoch)
                break;
            if (!wait)
                return false;
            ftk_spin_turn(&turns);
        }
    return true;
}

/* EVICTING -> LEAVING, unless it was rescued; EVICTING but pinned since -> RESIDENT. */
static bool
seize(struct cache *cache, uint64_t page_id)
{
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word);

    while ((state & CACHE_STATE_MASK) == CACHE_EVICTING) {
        bool ours = (state & NOT_EVICTABLE) == 0 && CACHE__PINS(state) == 0;
        uint32_t wanted = (state & ~(uint32_t)CACHE_STATE_MASK) |
                          (uint32_t)(ours ? CACHE_LEAVING : CACHE_RESIDENT);
        if (cache__move(word, &state, wanted))
            return ours;
    }
    return false;
}

/* Rescue the pages that slots have pinned.  That comes before `seize` reads the states, because a
 * slot may exchange its pin for one in the state. */
static void
slot_pins_rescue(struct cache *cache)
{
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(cache, slot)) != NULL;) {
        const uint64_t page_id = atomic_load(&slot->page);

        if (page_id == 0)
            continue;
        _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
        uint32_t state = atomic_load(word);

        while ((state & CACHE_STATE_MASK) == CACHE_EVICTING &&
               !cache__move(word, &state, (state & ~(uint32_t)CACHE_STATE_MASK) | CACHE_RESIDENT))
            continue;
    }
}

/* Keep of the batch what could be seized. */
static void
seize_all(struct cache *cache, struct cache__batch *batch)
{
    uint64_t kept = 0;

    slot_pins_rescue(cache);
    for (uint64_t i = 0; i < batch->count; i++)
        if (seize(cache, batch->ids[i]))
            batch->ids[kept++] = batch->ids[i];
    batch->count = kept;
}

static void
discard_all(struct cache *cache, struct cache__batch *batch)
{
    cache__memory_give(cache, batch->ids, batch->count);
    for (uint64_t i = 0; i < batch->count; i++) {
        cache__bits_clear(&cache->resident, batch->ids[i]);
        atomic_store_explicit(cache__heat(cache, batch->ids[i]), 0, memory_order_relaxed);
        uint32_t before =
            cache__state_move(cache, batch->ids[i], ~(uint32_t)CACHE_FREE, CACHE_ABSENT);
        /* Nobody has come to it meanwhile. */
        FTK_ASSERT((before & CACHE_STATE_MASK) == CACHE_LEAVING);
        if ((before & (CACHE_FREE | CACHE_SCANNED)) == 0) /* more memory would have kept it */
            cache__page_evicted(cache, batch->ids[i]);
    }
}

uint64_t
cache__evict_pages(const struct cache *cache)
{
    uint64_t part = (cache_limit() >> cache->fast.page_shift) / 8;

    return part < CACHE__EVICT_PAGES ? part : CACHE__EVICT_PAGES;
}

static void
batch_mark(struct cache *cache, uint64_t want, bool *wrapped_out)
{
    struct cache__batch *batch = &cache->batch;

    FTK_ASSERT(batch->count == 0); /* rule 4 */
    batch->want = want < CACHE__EVICT_PAGES ? want : CACHE__EVICT_PAGES;
    batch->reprieved = false;
    mark_dead(cache, batch);
    mark_hinted(cache, batch);
    if (batch->count < batch->want / 4) /* else leave the others their second chance */
        mark_swept(cache, batch, wrapped_out);
    if (batch->count > 0)
        batch->epoch = atomic_fetch_add(&cache->epoch, 1) + 1;
}

/* After the slots have left. */
static uint64_t
batch_finish(struct cache *cache)
{
    struct cache__batch *batch = &cache->batch;

    seize_all(cache, batch);
    uint64_t total = batch->count;
    discard_all(cache, batch);
    cache->reprieves += REPRIEVES_EARNED * total;
    if (cache->reprieves > atomic_load_explicit(&cache->used_pages, memory_order_relaxed))
        cache->reprieves = atomic_load_explicit(&cache->used_pages, memory_order_relaxed);
    cache__uncharge(cache, total);
    atomic_fetch_add_explicit(&cache->evictions, total, memory_order_relaxed);
    batch->count = 0;
    return total;
}

uint64_t
cache__evict(struct cache *cache, uint64_t want, bool *wrapped_out)
{
    uint64_t total = 0;

    if (cache->batch.count > 0) { /* begun by cache__evict_soon */
        (void)slots_left(cache, cache->batch.epoch, true);
        total = batch_finish(cache);
    }
    if (total == 0) {
        batch_mark(cache, want, wrapped_out);
        (void)slots_left(cache, cache->batch.epoch, true);
        total = batch_finish(cache);
    }
    return total;
}

void
cache__evict_soon(struct cache *cache)
{
    bool wrapped;

    if (cache->batch.count > 0 && slots_left(cache, cache->batch.epoch, false))
        (void)batch_finish(cache);
    else if (cache->batch.count == 0)
        batch_mark(cache, cache__evict_pages(cache), &wrapped);
}

uint64_t
cache__evict_dead(struct cache *cache)
{
    struct cache__batch *batch = &cache->batch;

    if (batch->count == 0) {
        batch->want = CACHE__EVICT_PAGES;
        mark_dead(cache, batch);
        if (batch->count == 0)
            return 0;
        batch->epoch = atomic_fetch_add(&cache->epoch, 1) + 1;
    }
    return slots_left(cache, batch->epoch, false) ? batch_finish(cache) : 0;
}

void
cache__evict_these(struct cache *cache, const uint64_t *ids, size_t count)
{
    struct cache__batch *batch = &cache->batch;

    FTK_ASSERT(count <= CACHE__EVICT_PAGES);
    if (batch->count > 0) { /* rule 4 */
        (void)slots_left(cache, batch->epoch, true);
        (void)batch_finish(cache);
    }
    batch->want = count;
    for (size_t i = 0; i < count; i++)
        mark(cache, batch, ids[i], true);
    batch->epoch = atomic_fetch_add(&cache->epoch, 1) + 1;
    (void)slots_left(cache, batch->epoch, true);
    (void)batch_finish(cache);
}
