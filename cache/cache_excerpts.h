/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_excerpts.h -- keeps the hot part of a page after the page is evicted.
 *
 * An *excerpt* is the answer that one clean page gave to one question, such as the value of a key
 * in a leaf.  The caller asks for it in place of a page that is not *warm*, that is, one that was
 * not used since the clock hand passed it.  A hit leaves the page untouched, so it is evicted:
 *
 *     page is warm? --yes--> use the page
 *          | no
 *     cache_excerpt_find --hit--> done
 *          | miss
 *     use or read the page, then cache_excerpt_offer
 *
 * Invariants
 * 1. An excerpt is as valid as a cached copy of its page would be.  Whatever changes or replaces
 *    a page drops its excerpts: cache_new, cache_dirty, cache_free and cache_forget.
 * 2. Only a clean page gets or uses excerpts.  A page changes in place only while it is dirty.
 * 3. The caller gets a copy, so nothing points into an excerpt.
 * 4. Excerpts are charged like pages.  They get no memory until pages are evicted for lack of it.
 *    cache_balance.c divides the memory from then on.
 */
#ifndef CACHE_EXCERPTS_H
#define CACHE_EXCERPTS_H

#include "cache/cache.h"
#include "cache/cache_testing.h"

enum { CACHE_EXCERPT_BYTES_MAX = 4000 }; /* of a question and its answer together */

struct cache_excerpt {
    /* The question. */
    uint64_t page_id; /* below 2^40 */
    uint32_t version; /* 24 bits from the reference, so that a damaged one finds no excerpt */
    uint8_t topic;    /* the caller's kind of question */
    const void *key;
    size_t key_size;
    /* The answer. */
    const void *value;
    size_t value_size;
};

/* The page is resident, and was used since the clock hand passed it. */
static inline bool
cache_is_warm(const struct cache_entry *entry)
{
    const uint32_t state = atomic_load_explicit(&entry->state, memory_order_relaxed);

    return (state & (CACHE_STATE_MASK | CACHE_REF)) == cache_test_warm_state;
}

/* False until the first page is evicted for lack of memory. */
bool cache_excerpts_are_active(const struct cache *cache);
/* False if this page can have no excerpt now, so the next two calls can be skipped. */
bool cache_excerpts_apply(const struct cache *cache, uint64_t page_id);

/*
 * Copy the answer into `buffer`, of CACHE_EXCERPT_BYTES_MAX bytes, and set it in *excerpt_inout.
 * False: use the page.  The caller's snapshot reaches the page.  Legal inside an epoch.
 */
bool cache_excerpt_find(struct cache *cache, struct cache_excerpt *excerpt_inout, void *buffer);

/*
 * The page has answered after cache_excerpt_find failed.  The cache may keep a copy of the answer.
 * was_read: the page had to be read for it.  Legal inside an epoch.
 */
void cache_excerpt_offer(struct cache *cache, const struct cache_excerpt *excerpt, bool was_read);

/* The page was read for one answer, and has few others.  It loses its second chance, so that it
 * does not displace pages that answer many questions.  Legal anywhere. */
void cache_cool(struct cache *cache, uint64_t page_id);

/* Remove all excerpts, and return their memory to the system.  Outside an epoch. */
void cache_excerpts_clear(struct cache *cache);

struct cache_excerpt_stats {
    uint64_t bytes; /* part of cache_stats.used_bytes */
    uint64_t hits;
};
void cache_excerpt_stats(struct cache *cache, struct cache_excerpt_stats *stats_out);

#endif
