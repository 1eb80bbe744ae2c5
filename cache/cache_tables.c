/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_tables.c -- the tables by page id, which grow with the file.
 *
 * Threads use the tables without a lock, so an entry never moves.  The tables grow by chunks:
 * the first chunk has the ids below 2^14, and chunk k has those from 2^k up to 2^(k+1).  One
 * mapping holds a chunk of every table, about 10 bytes per page id.  Only the parts that are
 * touched take memory.
 *
 * A chunk is complete before pages_max covers it, and it stays until the cache is closed.
 */
#include "cache/cache_internal.h"
#include "ftk/mem.h"

enum { TABLES = 13, TABLE_ALIGN = 64, PAGE_ID_BITS = 48 };

struct shape {
    struct cache_table *table;
    uint64_t ids, bytes; /* so many page ids share an element of so many bytes */
};

static void
shapes_list(struct cache *cache, struct shape shapes[TABLES])
{
    struct cache__bits *sets[] = {&cache->dirty, &cache->resident, &cache->dead};
    size_t n = 0;

    shapes[n++] = (struct shape){&cache->fast.entries, 1, sizeof(struct cache_entry)};
    for (size_t i = 0; i < sizeof(sets) / sizeof(sets[0]); i++) {
        shapes[n++] = (struct shape){&sets[i]->leaf, 64, sizeof(uint64_t)};
        shapes[n++] = (struct shape){&sets[i]->summary, UINT64_C(64) * 64, sizeof(uint64_t)};
    }
    shapes[n++] = (struct shape){&cache->unused, 64, sizeof(uint64_t)};
    shapes[n++] = (struct shape){&cache->excerpts.listed, 64, sizeof(uint64_t)};
    shapes[n++] = (struct shape){&cache->heat, 1, 1};
    shapes[n++] = (struct shape){&cache->meta, CACHE__META_PAGES, 1};
    shapes[n++] =
        (struct shape){&cache->zones.table, CACHE__ZONE_PAGES_MIN, sizeof(struct cache__zone)};
    shapes[n++] = (struct shape){&cache->zones.sharers, cache->sharing, cache->sharing > 1};
    FTK_ASSERT(n == TABLES);
}

static uint64_t
shape_bytes(const struct shape *shape, uint64_t ids)
{
    return (ids / shape->ids * shape->bytes + TABLE_ALIGN - 1) / TABLE_ALIGN * TABLE_ALIGN;
}

/* Each chunk has a new, longer copy of entry_origins.  The older ones stay for their readers. */
static void
origins_publish(struct cache *cache, uintptr_t *origins)
{
    for (uint64_t id = 0; id < cache->tables.end; id += CACHE_CHUNK_PAGES_MIN)
        origins[id / CACHE_CHUNK_PAGES_MIN] = cache->fast.entries.origins[cache_chunk(id)];
    atomic_store_explicit(&cache->fast.entry_origins, origins, memory_order_release);
}

static ftk_status
chunk_add(struct cache *cache)
{
    uint64_t first = cache->tables.end, ids = first > 0 ? first : CACHE_CHUNK_PAGES_MIN, bytes = 0;
    uint64_t chunk = cache_chunk(first);
    struct shape shapes[TABLES];
    void *memory;
    uintptr_t at;

    shapes_list(cache, shapes);
    for (size_t i = 0; i < TABLES; i++)
        bytes += shape_bytes(&shapes[i], ids);
    bytes += (first + ids) / CACHE_CHUNK_PAGES_MIN * sizeof(uintptr_t);
    if (ftk_region_reserve(bytes, &memory) != FTK_OK)
        return FTK_FAIL(FTK_NOMEM,
                        "%s: cannot map %llu bytes for the page table: out of memory or address "
                        "space (see ulimit -v)",
                        cache->file->path, (unsigned long long)bytes);
    ftk_region_plain(memory, bytes); /* huge pages would exceed what is charged */
    cache->tables.chunks[chunk] = (struct iovec){memory, bytes};
    at = (uintptr_t)memory;
    for (size_t i = 0; i < TABLES; i++) {
        shapes[i].table->origins[chunk] = at - first / shapes[i].ids * shapes[i].bytes;
        at += shape_bytes(&shapes[i], ids);
    }
    cache->tables.end = first + ids;
    origins_publish(cache, (uintptr_t *)at);
    return FTK_OK;
}

ftk_status
cache_grow(struct cache *cache, uint64_t pages)
{
    ftk_status rc = FTK_OK;

    if (pages <= atomic_load(&cache->fast.pages_max))
        return FTK_OK;
    if (pages > UINT64_C(1) << PAGE_ID_BITS)
        return FTK_FAIL(FTK_NOMEM, "%s: %llu pages do not fit in the address space",
                        cache->file->path, (unsigned long long)pages);
    ftk_mutex_lock(&cache->tables.mutex);
    while (rc == FTK_OK && cache->tables.end < pages)
        rc = chunk_add(cache);
    if (rc == FTK_OK && pages > atomic_load(&cache->fast.pages_max))
        atomic_store(&cache->fast.pages_max, pages);
    ftk_mutex_unlock(&cache->tables.mutex);
    return rc;
}

void
cache__tables_release(struct cache *cache)
{
    for (size_t i = 0; i < CACHE_CHUNKS; i++)
        ftk_region_release(cache->tables.chunks[i].iov_base, cache->tables.chunks[i].iov_len);
}
