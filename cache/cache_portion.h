/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_portion.h -- how much of the process's memory limit one cache can count on. */
#ifndef CACHE_CACHE_PORTION_H
#define CACHE_CACHE_PORTION_H

#include "cache/cache.h"

/*
 * The *portion* of a cache, in bytes.  Size a budget by it if every database has such a budget.
 *
 * The only cache of a process has the whole limit.  Otherwise the portion is the largest of:
 *   - the limit times this cache's part of all cached pages, so idle caches cede theirs;
 *   - the limit divided by the number of caches;
 *   - the minimum limit.
 *
 * It changes as pages are read and evicted, and is not enforced.  The call takes no lock.
 */
uint64_t cache_portion(const struct cache *cache);

/* The default limit in full; 0 if the program has set one, or no database asks for it. */
uint64_t cache_limit_default(void);
/* Use only `bytes` of the default limit.  The limit does not fall below three times the dirty
 * pages, so repeat the call. */
void cache_limit_cede(uint64_t bytes);
uint64_t cache_process_used_bytes(void); /* by the pages of all caches */
uint64_t cache_process_dirty_bytes(void);
/* The part of cache_stats.used_bytes that is only reserved for the writer. */
uint64_t cache_reserved_bytes(struct cache *cache);

/* The size for a buffer outside the cache: as ftk_machine_buffer_bytes, and at most a quarter of
 * the limit.  The call takes no lock. */
size_t cache_buffer_bytes(size_t wanted);

/* Count more buffer memory against the limit, or less if `bytes` is negative.  At most 1/32 of the
 * limit is counted, and later evictions make the room.  The call takes no lock. */
void cache_charge_buffers(int64_t bytes);
/* Count memory of filters against the limit in full.  False: together they would exceed 3/8 of it,
 * and nothing is counted.  A negative `bytes` always succeeds. */
bool cache_charge_filters(int64_t bytes);

#endif
