/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_write.c -- the write pass: dirty pages in page-id order, in long runs.
 *
 * 1. One pass at a time (the pass mutex).  It scans the dirty bitmap a word of 64 pages at a time.
 * 2. The pass waits (for a buffer and for bytes, or for memory when the limit was lowered) only
 *    while it has taken no page: the buffer for a run, with the bytes of the longest, comes first,
 *    then pages are taken, then the run is submitted, which does not wait.  So whoever meets a page
 *    that is SEALING or WRITING waits for the device at most, never for the pass: else the pass
 *    could wait for an evictor, that one for a slot, and the slot for the page.
 * 3. The bits of a word leave the bitmap before its pages are looked at; those of pages that this
 *    pass does not write come back.  So a page that gets DIRTY while or after it is taken keeps the
 *    bit that its cache_dirty sets.
 * 4. A page is SEALING from before `seal` looks at it, until it is WRITING or given up.  DIRTY goes
 *    in the step that makes it WRITING: DIRTY means newer than what was handed to the file.  A page
 *    freed while it was sealed (cache_free takes DIRTY away) is not written.
 * 5. When the I/O has ended WRITING goes.  If it failed, the page is DIRTY again, and its bit set,
 *    unless its life is over: it is FREE, or FRESH, or DIRTY already on account of the next one.
 * 6. I/O is straight from the pages, no copy.  Sealing the next run overlaps the I/O of the last;
 *    the buffer manager bounds what is under way.
 * 7. The first error ends the pass; pages whose I/O failed stay DIRTY.
 * 8. A read, or the sync of a commit, waits behind all that the device has been given before.  So
 *    while others use the device the pass keeps little under way, and leaves them half the buffers.
 *    While readers miss the cache, it writes in bursts (cache_yield.c).
 * 9. Long and queued I/Os make work for the kernel on whichever processor has the device's
 *    interrupt, a hundred microseconds at a time.  So beside short transactions the pass has one
 *    shorter run under way, or a few pages, unless dirty pages fill half of the cache.
 */
#include "cache/cache_internal.h"
#include "ftk/clock.h"

enum {
    SHARED_BYTES = 1 << 20,  /* rule 8: under way when the next run is begun, */
    SHARED_RUNS = 256,       /* for so many runs after somebody else was last seen */
    GENTLE_BYTES = 64 << 10, /* rule 9: likewise */
    GENTLE_RUNS = 32,
    GENTLE_RUN_BYTES = 512 << 10,
};

struct pass {
    struct cache *cache;
    uint64_t limit;
    bool only_values;
    struct ftk_iobuf *buf; /* for the next run, with its bytes; NULL: none yet */
    uint64_t first, count; /* the run being collected: WRITING and not submitted */
    struct ftk_iogroup group;
    struct cache_write_stats stats;
    _Atomic uint32_t failed;
    uint64_t shared_until, gentle_until; /* of stats.ios */
    uint64_t short_txns;                 /* the cache's, at the last look */
    uint64_t run_pages;                  /* of the next run, at most */
    struct cache__yield yield;
    bool bursting;
    uint64_t burst_bytes, burst_ios; /* of stats, when the burst began */
};

/* The write of a page failed: true if it is DIRTY again, false if its life is over. */
static bool
write_failed(struct cache *cache, uint64_t page_id)
{
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word);
    bool again;

    do {
        FTK_ASSERT((state & CACHE_WRITING) != 0);
        again = (state & CACHE_STATE_MASK) == CACHE_RESIDENT &&
                (state & (CACHE_FREE | CACHE_DIRTY)) == 0;
    } while (!cache__move(word, &state,
                          (state & ~(uint32_t)CACHE_WRITING) | (again ? CACHE_DIRTY : 0u)));
    if (again)
        cache__bits_set(&cache->dirty, page_id);
    return again;
}

/* Completion of one run; on the buffer manager's thread. */
static void
write_done(void *context, const struct ftk_io *io)
{
    struct pass *pass = context;
    struct cache *cache = pass->cache;
    ftk_status status = io->status;
    uint64_t first = io->offset >> cache->fast.page_shift;
    uint64_t count = io->size >> cache->fast.page_shift, cleaned = count;

    FTK_ASSERT(count << cache->fast.page_shift == io->size &&
               first + count <= cache->fast.pages_max);
    if (FTK_UNLIKELY(status != FTK_OK)) {
        atomic_store(&pass->failed, 1);
        for (uint64_t id = first; id < first + count; id++)
            cleaned -= write_failed(cache, id);
        atomic_fetch_add(&cache->cleaned, cleaned);
        return;
    }
    for (uint64_t id = first; id < first + count; id++) {
        uint32_t before = cache__state_move(cache, id, CACHE_WRITING, 0);
        FTK_ASSERT((before & CACHE_WRITING) != 0);
        if ((before & CACHE_SCANNED) != 0) /* cache_transient.h */
            cache__ring_add(&cache->scanned, id);
    }
    atomic_fetch_add(&cache->cleaned, cleaned);
    cache__pool_cleaned(count);
}

/* Rule 9. */
static bool
is_gentle(struct pass *pass)
{
    uint64_t short_txns = atomic_load_explicit(&pass->cache->short_txns, memory_order_relaxed);

    if (short_txns != pass->short_txns)
        pass->gentle_until = pass->stats.ios + GENTLE_RUNS;
    pass->short_txns = short_txns;
    return pass->stats.ios < pass->gentle_until &&
           cache_dirty_bytes(pass->cache) < cache_limit() / 2;
}

/* Rule 8.  Returns whether the next run belongs to a burst. */
static bool
burst_continue(struct pass *pass)
{
    if (pass->bursting) {
        if (pass->stats.bytes - pass->burst_bytes < CACHE__BURST_BYTES &&
            pass->stats.ios - pass->burst_ios < CACHE__BURST_IOS)
            return true;
        ftk_iogroup_wait_below(&pass->group, 0);
        cache__burst_end(pass->cache, &pass->yield);
    }
    pass->bursting = cache__burst_begin(pass->cache, &pass->yield);
    pass->burst_bytes = pass->stats.bytes;
    pass->burst_ios = pass->stats.ios;
    return pass->bursting;
}

/* Rule 2: the one place where a pass waits for the buffer manager. */
static void
need_buffer(struct pass *pass)
{
    struct cache *cache = pass->cache;
    uint64_t others = atomic_load_explicit(&cache->misses, memory_order_relaxed) +
                      atomic_load_explicit(&cache->prefetches, memory_order_relaxed) +
                      atomic_load_explicit(&cache->device_wanted, memory_order_relaxed);

    FTK_ASSERT(pass->count == 0);
    if (pass->buf != NULL)
        return;
    if (others != cache->pass_others)
        pass->shared_until = pass->stats.ios + SHARED_RUNS;
    cache->pass_others = others;
    pass->run_pages = cache->run_pages;
    if (burst_continue(pass)) {
        pass->run_pages = (CACHE__BURST_BYTES - (pass->stats.bytes - pass->burst_bytes)) >>
                          cache->fast.page_shift;
    } else if (is_gentle(pass)) {
        pass->run_pages = GENTLE_RUN_BYTES >> cache->fast.page_shift;
        ftk_iogroup_wait_below(&pass->group, GENTLE_BYTES);
    } else if (pass->stats.ios < pass->shared_until) {
        ftk_iogroup_wait_below(&pass->group, SHARED_BYTES);
    }
    ftk_iobuf_acquire_for(cache->bufs, CACHE__RUN_BYTES, &pass->buf);
}

void
cache_device_wanted(struct cache *cache)
{
    atomic_fetch_add_explicit(&cache->device_wanted, 1, memory_order_relaxed);
}

void
cache_short_txn(struct cache *cache)
{
    uint64_t before = atomic_load_explicit(&cache->short_txns, memory_order_relaxed);

    atomic_store_explicit(&cache->short_txns, before + 1, memory_order_relaxed);
}

static void
submit_run(struct pass *pass)
{
    struct cache *cache = pass->cache;
    uint32_t shift = cache->fast.page_shift;
    uint64_t bytes = pass->count << shift;

    if (pass->count == 0)
        return;
    FTK_ASSERT(pass->buf != NULL && bytes <= CACHE__RUN_BYTES);
    FTK_ASSERT(cache->spill_open == NULL || pass->first >= cache->spill_from);
    ftk_iobuf_submit(pass->buf, cache__file(cache, pass->first), FTK_IO_WRITE, NULL, bytes,
                     pass->first << shift, &pass->group, write_done, pass);
    pass->buf = NULL; /* moved */
    pass->stats.pages += pass->count;
    pass->stats.bytes += bytes;
    pass->stats.ios++;
    pass->count = 0;
    if (cache__over()) /* the limit was lowered */
        cache__shrink();
}

/* SEALING ends: WRITING if the page was sealed and is still alive. */
static bool
seal_end(_Atomic uint32_t *word, bool sealed)
{
    uint32_t state = atomic_load(word), wanted;
    bool taken;

    do {
        FTK_ASSERT((state & CACHE_SEALING) != 0);
        taken = sealed && (state & CACHE_DIRTY) != 0;
        wanted = state & ~(uint32_t)CACHE_SEALING;
        if (taken)
            wanted = (wanted & ~(uint32_t)(CACHE_DIRTY | CACHE_VALUES)) | CACHE_WRITING;
    } while (!cache__move(word, &state, wanted));
    return taken;
}

/* DIRTY -> WRITING, and sealed: its memory, which is asked for before the page can begin another
 * life.  NULL: not written by this pass, and if it is still DIRTY *refused_out. */
static void *
take_page(struct pass *pass, uint64_t page_id, bool *refused_out)
{
    struct cache *cache = pass->cache;
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word), wanted;
    bool raw, sealed;
    void *memory;

    FTK_ASSERT(page_id < cache->fast.pages_max && pass->buf != NULL); /* rule 2 */
    *refused_out = false;
    do {
        if ((state & CACHE_DIRTY) ==
            0) /* freed, or on its way to being dirty: the bit comes then */
            return NULL;
        /* Writes of passes before have ended, and this one comes by once. */
        FTK_ASSERT((state & (CACHE_WRITING | CACHE_SEALING)) == 0);
        raw = (state & CACHE_RAW) != 0; /* there is nothing to seal */
        wanted = raw ? (state & ~(uint32_t)CACHE_DIRTY) | CACHE_WRITING : state | CACHE_SEALING;
    } while (!cache__move(word, &state, wanted));
    if (raw)
        return cache_run_address(&cache->fast, page_id);
    memory = cache_address(&cache->fast, page_id);
    sealed = cache->seal == NULL || cache->seal(cache->context, page_id, memory, pass->limit);
    *refused_out = !sealed;
    return seal_end(word, sealed) ? memory : NULL;
}

static bool
is_skipped(const struct pass *pass, uint64_t page_id)
{
    return pass->only_values && (atomic_load(cache_state(&pass->cache->fast, page_id)) &
                                 (CACHE_RAW | CACHE_VALUES)) == 0;
}

static void
take_word(struct pass *pass, uint64_t word)
{
    struct cache__bits *dirty = &pass->cache->dirty;
    uint64_t leaf = atomic_exchange(cache__leaf(dirty, word), 0), refused_bits = 0;

    for (; leaf != 0; leaf &= leaf - 1) {
        uint64_t bit = leaf & -leaf, id = word * 64 + (uint64_t)__builtin_ctzll(leaf);
        bool refused;
        if (is_skipped(pass, id)) {
            refused_bits |= bit;
            continue;
        }
        if (pass->count > 0 && (id != pass->first + pass->count || pass->count == pass->run_pages))
            submit_run(pass);
        if (pass->count == 0)
            need_buffer(pass);
        void *memory = take_page(pass, id, &refused);
        if (memory != NULL) {
            ftk_iobuf_add(pass->buf, memory, pass->cache->page_bytes);
            if (pass->count++ == 0)
                pass->first = id;
        } else if (refused) {
            refused_bits |= bit;
        }
    }
    if (refused_bits != 0)
        cache__bits_set_word(dirty, word, refused_bits);
    if (pass->first + pass->count != (word + 1) * 64) /* the next word cannot continue the run */
        submit_run(pass);
}

static void
scan(struct pass *pass)
{
    struct cache *cache = pass->cache;
    uint64_t left = cache_dirty_bytes(cache) >> cache->fast.page_shift;
    uint64_t word_end = (atomic_load(&cache->dirty.end) + 63) / 64, word = 0;

    for (;; word++) {
        uint64_t leaf = cache__bits_next(&cache->dirty, &word, word_end);
        if (leaf == 0 || atomic_load_explicit(&pass->failed, memory_order_relaxed) != 0)
            break;
        /* At least 1 while the pass is under way: see call_for_cleaning. */
        uint64_t seen = (uint64_t)__builtin_popcountll(leaf);
        left = left > seen ? left - seen : 1;
        atomic_store_explicit(&cache->write_left, left, memory_order_relaxed);
        take_word(pass, word);
    }
    submit_run(pass);
    if (pass->buf != NULL)
        ftk_iobuf_release(pass->buf);
    pass->buf = NULL;
}

static ftk_status
spill_file_ensure(struct cache *cache)
{
    struct ftk_file *file = NULL;
    ftk_status rc;

    if (cache->spill_open == NULL || atomic_load(&cache->spill_file) != NULL)
        return FTK_OK;
    rc = cache->spill_open(cache->context, &file);
    atomic_store(&cache->spill_file, file);
    return rc;
}

static ftk_status
pass_run(struct cache *cache, uint64_t limit, bool only_values, struct cache_write_stats *stats_out)
{
    struct pass pass = {.cache = cache, .limit = limit, .only_values = only_values};
    uint64_t start_ns = ftk_clock_ns();

    ftk_mutex_lock(&cache->pass);
    pass.short_txns = atomic_load_explicit(&cache->short_txns, memory_order_relaxed);
    pass.yield.reader_waits = atomic_load_explicit(&cache->reader_waits, memory_order_relaxed);
    ftk_iogroup_init(&pass.group, cache->bufs);
    ftk_status rc = spill_file_ensure(cache);
    if (rc == FTK_OK) {
        scan(&pass);
        FTK_ASSERT(pass.count == 0 && pass.buf == NULL);
        rc = ftk_iogroup_wait(&pass.group);
    }
    atomic_store(&cache->write_left, 0);
    ftk_mutex_unlock(&cache->pass);

    if (cache__over())
        cache__shrink();
    pass.stats.ns = ftk_clock_ns() - start_ns;
    if (stats_out != NULL)
        *stats_out = pass.stats;
    return rc;
}

ftk_status
cache_write_dirty(struct cache *cache, uint64_t limit, struct cache_write_stats *stats_out)
{
    return pass_run(cache, limit, false, stats_out);
}

ftk_status
cache_write_values(struct cache *cache, uint64_t limit, struct cache_write_stats *stats_out)
{
    return pass_run(cache, limit, true, stats_out);
}
