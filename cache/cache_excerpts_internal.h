/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_excerpts_internal.h -- what the folder's files share about excerpts. */
#ifndef CACHE_EXCERPTS_INTERNAL_H
#define CACHE_EXCERPTS_INTERNAL_H

#include "cache/cache.h"
#include "ftk/thread.h"

enum {
    CACHE__STRIPES = 32,            /* a power of two */
    CACHE__SHELF_BYTES_MIN = 16384, /* or a page, or a system page, if that is larger */
    CACHE__SHELF_CHUNKS = 32,       /* chunk k > 0 has the shelves from 2^k up to 2^(k+1) */
    CACHE__GHOSTS = 1 << 14,
};

struct cache__stripe {
    alignas(64) struct ftk_mutex mutex; /* guards the shelves with this remainder */
    _Atomic uint64_t hits;
    uint32_t waits; /* of lookups, for the mutex */
};

struct cache__ghosts {      /* cache_balance.c */
    _Atomic uint64_t bytes; /* of all that were ever added */
    _Atomic uint32_t slots[CACHE__GHOSTS];
};

struct cache__excerpts {
    _Atomic bool active;      /* the clock hand has moved; never cleared */
    uint32_t shelf_bytes;     /* a power of two */
    _Atomic uint32_t shelves; /* changed under the pool's mutex and that of the last one's stripe */
    struct cache_table listed; /* a bit per page: it may have excerpts.  Changed under its stripe */
    uint8_t *chunks[CACHE__SHELF_CHUNKS];
    struct cache__stripe stripes[CACHE__STRIPES];
    _Atomic int64_t balance; /* bytes that the table should grow by */
    uint64_t hits_seen;      /* by the last sweep; guarded by the pool's mutex */
    uint32_t forced_offers;  /* likewise */
    struct cache__ghosts of_pages, of_excerpts;
};

/* ---- cache_excerpts.c ---- */
void cache__excerpts_init(struct cache *cache);
void cache__excerpts_release(struct cache *cache);
/* The page changes, or its life ends.  Legal anywhere. */
void cache__excerpts_drop(struct cache *cache, uint64_t page_id);
uint64_t cache__excerpts_hits(const struct cache *cache);
uint64_t cache__excerpts_pages(const struct cache *cache); /* that are charged for them */
/* Under the pool's mutex.  Neither changes the charge.  False: no address space. */
bool cache__shelf_add(struct cache *cache);
void cache__shelf_remove(struct cache *cache);
/* Assert the invariants of all shelves.  Any thread. */
void cache__excerpts_check(struct cache *cache);

/* ---- cache_balance.c ---- */
void cache__page_evicted(struct cache *cache, uint64_t page_id);
void cache__page_missed(struct cache *cache, uint64_t page_id);
/* An excerpt of this hash and size was evicted, or got no space. */
void cache__excerpt_evicted(struct cache *cache, uint64_t page_id, uint64_t hash, size_t bytes);
/* Its page was read for it. */
void cache__excerpt_missed(struct cache *cache, uint64_t page_id, uint64_t hash);
/* Under the pool's mutex: the clock hand looks for so many pages to evict. */
void cache__balance_sweep(struct cache *cache, uint64_t pages);
/* Likewise: give memory that is free to the excerpts, as far as they have earned it. */
void cache__balance_grow(struct cache *cache);
/* Likewise: take from the excerpts what they owe, or a batch in any case if the memory is `needed`.
 * Returns the pages that were uncharged. */
uint64_t cache__balance_shrink(struct cache *cache, bool needed);
void cache__balance_forced(struct cache *cache); /* cache_testing.h; legal inside an epoch */

#endif
