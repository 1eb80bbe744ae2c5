/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_fill.c -- a cache that has room is filled, in page order.
 *
 * 1. Nothing is evicted for it: it ends where an eighth of the memory is left.
 * 2. What is asked for need not be a page of a tree any more: then it does not verify, and stays
 *    absent.
 * 3. As long as others miss pages fewer reads are under way for it, but for a scan, which waits for
 *    them.  And who misses a page then reads that one alone: the others come in better order.
 */
#include "cache/cache_internal.h"
#include "ftk/kernel_cache.h"
#include "ftk/mem.h"

enum {
    NEIGHBOURS = 32,                  /* pages, a part of 64 */
    NEIGHBOURS_LIMIT_MIN = 128 << 20, /* bytes: a small cache is soon full */
    LONE_MISSES = 16, /* cost about as much as starting asynchronous I/O */
    FILL_READS = 8,                   /* batches of CACHE__BATCH_PAGES under way at most, */
    FILL_READS_BESIDE = 2,            /* while others miss pages */
};

struct cache_fill {
    struct cache__read read;
    struct ftk_iogroup groups[FILL_READS]; /* used in turns */
    unsigned turn;
    uint64_t misses; /* of the cache, at the last batch */
};

bool
cache_reads_around(struct cache *cache)
{
    return cache->in_use != NULL && !cache->polled && cache_limit() >= NEIGHBOURS_LIMIT_MIN &&
           cache__process_bytes() <= cache__budget() / 4 * 3;
}

/*
 * With a page that is missed those around it come, which belong to the same tree, as long as a
 * quarter of the memory is free.  A device reads many for little more than one, but the kernel's
 * cache does not.
 */
void
cache__fill_around(struct cache *cache, uint64_t page_id)
{
    uint64_t first = page_id / 64 * 64, from = page_id / NEIGHBOURS * NEIGHBOURS, bits;
    uint64_t ids[NEIGHBOURS];
    size_t count = 0;

    if (!cache_reads_around(cache) || atomic_load(&cache->fills) > 0)
        return;
    if (atomic_load(&cache->misses) <= LONE_MISSES) /* a short visit needs no more */
        return;
    /* A cache that spills may serve only one query, and finds most pages in the kernel's cache. */
    if (cache->spill_open != NULL && atomic_load(&cache->misses) <= NEIGHBOURS)
        return;
    if (ftk_kernel_cache_has(cache->file, page_id << cache->fast.page_shift))
        return;
    bits = cache->in_use(cache->context, first) >> (from - first);
    for (uint64_t i = 0; i < NEIGHBOURS; i++)
        if ((bits >> i & 1) != 0 && from + i != page_id)
            ids[count++] = from + i;
    cache_prefetch(cache, ids, count, 0);
}

ftk_status
cache__fill_begin(struct cache *cache, bool scan, struct cache_fill **fill_out)
{
    struct cache_fill *fill = NULL;
    ftk_status rc = FTK_NEW(&fill);

    *fill_out = fill;
    if (rc != FTK_OK)
        return rc;
    cache__read_init(&fill->read, cache, scan);
    fill->read.ahead = true;
    for (int i = 0; i < FILL_READS; i++)
        ftk_iogroup_init(&fill->groups[i], cache->bufs);
    fill->misses = atomic_load(&cache->misses);
    if (!scan)
        atomic_fetch_add(&cache->fills, 1);
    return FTK_OK;
}

ftk_status
cache_fill_begin(struct cache *cache, struct cache_fill **fill_out)
{
    return cache__fill_begin(cache, false, fill_out);
}

bool
cache_fill(struct cache_fill *fill, const uint64_t *ids, size_t count)
{
    struct cache *cache = fill->read.cache;
    size_t batch = cache__batch_pages(cache);

    for (size_t i = 0; i < count; i += batch) {
        uint64_t misses = atomic_load_explicit(&cache->misses, memory_order_relaxed);
        struct ftk_iogroup *group = &fill->groups[fill->turn++ % FILL_READS];
        (void)ftk_iogroup_wait(group); /* its pages are absent again: fill->read has the error */
        if (misses != fill->misses && !fill->read.scan) {
            for (unsigned ago = FILL_READS_BESIDE; ago < FILL_READS; ago++)
                (void)ftk_iogroup_wait(&fill->groups[(fill->turn - 1 - ago) % FILL_READS]);
            fill->misses = misses;
        }
        if (!cache__fill_start(&fill->read, group, ids + i, count - i < batch ? count - i : batch))
            return false;
        if (cache->polled) /* nobody else completes them, and others may wait for these pages */
            (void)ftk_iogroup_wait(group);
    }
    return true;
}

bool
cache__fill_blocks(struct cache_fill *fill, const uint64_t *ids, size_t count)
{
    struct cache *cache = fill != NULL ? fill->read.cache : NULL;
    uint64_t block[CACHE__BATCH_PAGES];

    if (fill == NULL || cache->in_use == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        uint64_t first = ids[i] / CACHE__BATCH_PAGES * CACHE__BATCH_PAGES;
        size_t n = 0;
        if (ids[i] >= cache->fast.pages_max ||
            atomic_load_explicit(cache_state(&cache->fast, ids[i]), memory_order_relaxed) !=
                CACHE_ABSENT)
            continue;
        for (uint64_t at = first; at < first + CACHE__BATCH_PAGES; at += 64)
            for (uint64_t bits = cache->in_use(cache->context, at); bits != 0; bits &= bits - 1)
                block[n++] = at + (uint64_t)__builtin_ctzll(bits);
        if (!cache_fill(fill, block, n))
            return false;
    }
    return true;
}

ftk_status
cache_fill_end(struct cache_fill *fill)
{
    ftk_status rc = FTK_OK;

    if (fill == NULL)
        return FTK_OK;
    for (int i = 0; i < FILL_READS; i++)
        (void)ftk_iogroup_wait(&fill->groups[i]);
    if (!fill->read.scan)
        atomic_fetch_sub(&fill->read.cache->fills, 1);
    if (atomic_load(&fill->read.failed) != 0) {
        ftk_error_set(&fill->read.error);
        rc = fill->read.error.status;
    }
    ftk_free(fill);
    return rc;
}

/* ---- what is worth to be there again --------------------------------------------------------- */

/* Of 64 pages from word * 64 on: resident, of a tree, and not read by scans alone. */
static uint64_t
kept_word(const struct cache *cache, uint64_t word)
{
    uint64_t left = atomic_load_explicit(cache__leaf(&cache->resident, word), memory_order_relaxed);
    uint64_t kept = left;

    for (; left != 0; left &= left - 1) {
        unsigned bit = (unsigned)__builtin_ctzll(left);
        uint32_t state =
            atomic_load_explicit(cache_state(&cache->fast, word * 64 + bit), memory_order_relaxed);
        if ((state & (CACHE_STATE_MASK | CACHE_RAW | CACHE_FREE | CACHE_SCANNED)) != CACHE_RESIDENT)
            kept &= ~(UINT64_C(1) << bit);
    }
    return kept;
}

bool
cache_kept_next(const struct cache *cache, uint64_t *first_inout, uint64_t *bits_out)
{
    uint64_t words = (atomic_load(&cache->resident.end) + 63) / 64;

    FTK_ASSERT(*first_inout % 64 == 0);
    for (uint64_t word = *first_inout / 64; word < words; word++) {
        if (word % 64 == 0 && atomic_load(cache__summary(&cache->resident, word)) == 0) {
            word += 63; /* cleared only where nothing is left */
            continue;
        }
        *bits_out = kept_word(cache, word);
        if (*bits_out != 0) {
            *first_inout = word * 64;
            return true;
        }
    }
    return false;
}
