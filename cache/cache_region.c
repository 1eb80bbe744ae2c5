/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_region.c -- a cache's life, the addresses that belong to it, and its statistics.
 *
 * A cache maps address space as it needs it: tables as the file grows (cache_tables.c), frames as
 * pages are charged (cache_extents.c), and zones as large values are used (cache_zones.c).
 */
#include "cache/cache_file.h"
#include "cache/cache_internal.h"
#include "ftk/area.h"
#include "ftk/mem.h"

/*
 * The bounds need no ordering of their own.  A thread obtains an address in the area only through
 * a later release by the caller, and cache_contains reads the bounds relaxed.  They must not be
 * scheduling points either, because whether a bound moves depends on where the kernel put the area.
 */
void
cache__area_publish(struct cache__area *area)
{
    struct cache_fast *fast = &area->cache->fast;
    uintptr_t from = (uintptr_t)area->base, to = from + area->bytes;
    uintptr_t low = atomic_load_explicit(&fast->low, memory_order_relaxed);
    uintptr_t high = atomic_load_explicit(&fast->high, memory_order_relaxed);

    ftk_area_set_owner(area->base, area->bytes, area);
    while (from < low && !atomic_compare_exchange_weak_explicit(
                             &fast->low, &low, from, memory_order_relaxed, memory_order_relaxed))
        ;
    while (to > high && !atomic_compare_exchange_weak_explicit(
                            &fast->high, &high, to, memory_order_relaxed, memory_order_relaxed))
        ;
}

bool
cache_contains_slow(const struct cache_fast *fast, const void *address)
{
    const struct cache__area *area = ftk_area_owner(address);

    return area != NULL && &area->cache->fast == fast;
}

bool
cache_locate(const struct cache *cache, const void *address, uint64_t *offset_out)
{
    const struct cache_fast *fast = &cache->fast;
    const struct cache__area *area = ftk_area_owner(address);
    uint64_t at, frame = 0, page_id;

    if (area == NULL || area->cache != cache)
        return false;
    at = (uintptr_t)address - (uintptr_t)area->base;
    page_id = area->first_page + (at >> fast->page_shift);
    if (area->pages != NULL) {
        frame = ((uintptr_t)address - fast->frame_base) >> fast->page_shift;
        page_id = atomic_load_explicit(&area->pages[at >> fast->page_shift], memory_order_relaxed);
    }
    *offset_out = page_id << fast->page_shift | (at & (cache->page_bytes - 1));
    return page_id < fast->pages_max && cache_frame(fast, page_id) == frame;
}

void
cache__discards_add(const struct cache *cache, struct cache__discards *discards, uint8_t *page)
{
    size_t bytes = (size_t)cache->sharing << cache->fast.page_shift;
    uint8_t *start = page - ((uintptr_t)page & (bytes - 1));
    struct iovec *next = &discards->pieces[discards->count];

    if (discards->count > 0 && (uint8_t *)next[-1].iov_base + next[-1].iov_len == start) {
        next[-1].iov_len += bytes;
        return;
    }
    FTK_ASSERT(discards->count < CACHE__EVICT_PAGES);
    *next = (struct iovec){start, bytes};
    discards->count++;
}

static ftk_status
options_check(const struct cache_options *options)
{
    uint32_t page = options->page_bytes;

    if (options->file == NULL || options->bufs == NULL)
        return FTK_FAIL(FTK_INVALID, "a cache needs a file and I/O buffers");
    if (page < 4096 || page > 65536 || (page & (page - 1)) != 0)
        return FTK_FAIL(FTK_INVALID,
                        "invalid page size %u: must be a power of two from 4096 to 65536", page);
    if (page % options->file->io_align != 0 || page % options->file->mem_align != 0)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "%s: direct I/O cannot use %u-byte pages (it needs sizes aligned to %u, "
                        "and memory to %u bytes)",
                        options->file->path, page, options->file->io_align,
                        options->file->mem_align);
    return FTK_OK;
}

static void
bucket_init(struct cache__bucket *bucket)
{
    ftk_mutex_init(&bucket->mutex);
    ftk_cond_init(&bucket->changed);
}

static void
bucket_release(struct cache__bucket *bucket)
{
    ftk_mutex_release(&bucket->mutex);
    ftk_cond_release(&bucket->changed);
}

static void
fields_init(struct cache *cache, const struct cache_options *options)
{
    cache->file = options->file;
    cache->spill_from = UINT64_MAX;
    cache->bufs = options->bufs;
    cache->log = options->log;
    cache->stalls = options->stalls;
    cache->verify = options->verify;
    cache->in_use = options->in_use;
    cache->seal = options->seal;
    cache->context = options->context;
    cache->pressure_engine = options->pressure;
    cache->page_bytes = options->page_bytes;
    cache->request = options->request;
    cache->run_pages = CACHE__RUN_BYTES / options->page_bytes;
    cache->sharing = (uint32_t)((ftk_system_page_bytes() - 1) / options->page_bytes + 1);
    atomic_store(&cache->fast.low, UINTPTR_MAX);
    atomic_store(&cache->fast.guess_count, 1);
    ftk_mutex_init(&cache->tables.mutex);
    ftk_mutex_init(&cache->zones.mutex);
    cache->polled = ftk_iobufs_polled(options->bufs);
    cache->fast.page_shift = (uint32_t)__builtin_ctz(options->page_bytes);
    cache->fast.epoch_now = &cache->epoch;
    atomic_store(&cache->epoch, 1);
    for (int i = 0; i < CACHE__WAIT_BUCKETS; i++)
        bucket_init(&cache->buckets[i]);
    bucket_init(&cache->freed_read);
    ftk_mutex_init(&cache->pass);
    cache__ahead_init(cache);
    cache__excerpts_init(cache);
    ftk_iogroup_init(&cache->loose, cache->bufs);
    for (int scan = 0; scan < 2; scan++) {
        cache__read_init(&cache->loose_read[scan], cache, scan != 0);
        cache->loose_read[scan].loose = cache->loose_read[scan].ahead = true;
    }
}

static void
cache_release(struct cache *cache)
{
    cache__excerpts_release(cache);
    cache__zones_close(cache);
    cache__extents_release(cache);
    cache__tables_release(cache);
    cache__slots_release(cache);
    ftk_file_close(atomic_load(&cache->spill_file));
    for (int i = 0; i < CACHE__WAIT_BUCKETS; i++)
        bucket_release(&cache->buckets[i]);
    bucket_release(&cache->freed_read);
    ftk_mutex_release(&cache->pass);
    ftk_mutex_release(&cache->tables.mutex);
    ftk_mutex_release(&cache->zones.mutex);
    ftk_free(cache->allocation);
}

/* The struct is large and mostly unused.  Unlike memset, ftk_zalloc does not touch fresh pages. */
static ftk_status
cache_allocate(struct cache **cache_out)
{
    const size_t alignment = _Alignof(struct cache);
    void *memory;
    ftk_status rc = ftk_zalloc(sizeof(struct cache) + alignment, &memory);

    if (rc != FTK_OK)
        return rc;
    *cache_out = (void *)((uint8_t *)memory + -(uintptr_t)memory % alignment);
    (*cache_out)->allocation = memory;
    return FTK_OK;
}

ftk_status
cache_open(const struct cache_options *options, struct cache **cache_out)
{
    struct cache *cache = NULL;
    ftk_status rc = FTK_OK;

    *cache_out = NULL;
    FTK_TRY(options_check(options));
    FTK_TRY(cache_allocate(&cache));
    fields_init(cache, options);
    FTK_TRY(cache_grow(cache, options->pages > 0 ? options->pages : 1));
    FTK_TRY(cache__frames_open(cache));
    cache__pool_add(cache);
    *cache_out = cache;
    cache = NULL;
out:
    if (cache != NULL) {
        cache__ahead_end(cache);
        cache_release(cache);
    }
    return rc;
}

void
cache_spill_from(struct cache *cache, uint64_t first,
                 ftk_status (*file_open)(void *context, struct ftk_file **file_out))
{
    FTK_ASSERT(first % cache_zone_pages(&cache->fast) == 0);
    cache->spill_from = first;
    cache->spill_open = file_open;
}

void
cache_file_forget(struct cache *cache)
{
    if (cache->file == NULL)
        return;
    cache__ahead_end(cache);
    (void)ftk_iogroup_wait(&cache->loose);
    cache->file = NULL;
}

void
cache_file_set(struct cache *cache, struct ftk_file *file)
{
    struct cache__ahead *ahead = &cache->ahead;

    FTK_ASSERT(cache->file == NULL && ahead->ending);
    cache->file = file;
    ahead->fill = NULL;
    ahead->awake = ahead->ending = false;
    ahead->at = ahead->count = 0;
    cache__ahead_init(cache);
}

void
cache_close(struct cache *cache)
{
    if (cache == NULL)
        return;
    cache_file_forget(cache);
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(cache, slot)) != NULL;)
        FTK_ASSERT(atomic_load(&slot->epoch) == 0); /* nobody is in it */
    FTK_ASSERT(atomic_load(&cache->write_left) == 0);
    cache__pool_remove(cache);
    cache__frames_close(cache);
#ifdef KILN_DEBUG
    cache__check(cache); /* no thread can be in it any more, and no evictor */
#endif
    cache_release(cache);
}

const struct cache_fast *
cache_fast(struct cache *cache)
{
    return &cache->fast;
}

struct ftk_stalls *
cache_stalls(const struct cache *cache)
{
    return cache->stalls;
}

void
cache_stats(struct cache *cache, struct cache_stats *stats_out)
{
    uint32_t shift = cache->fast.page_shift;

    *stats_out = (struct cache_stats){
        .limit_bytes = cache_limit(),
        .process_bytes = cache__process_bytes(),
        .used_bytes = atomic_load(&cache->used_pages) << shift,
        .dirty_bytes = cache_dirty_bytes(cache),
        .backed_bytes = atomic_load(&cache->frames.backed) << shift,
        .misses = atomic_load(&cache->misses),
        .evictions = atomic_load(&cache->evictions),
        .rescues = atomic_load(&cache->rescues),
        .prefetches = atomic_load(&cache->prefetches),
        .hits = cache__slots_hits(cache),
        .prefetches_used = atomic_load(&cache->prefetches_used),
        .meta_bytes = atomic_load(&cache->meta_bytes),
        .write_left_bytes = atomic_load(&cache->write_left) << shift,
    };
}
