/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_buckets.c -- rows in memory by key, for GROUP BY and hash joins. */
#include <math.h>
#include <stdlib.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "sql/sql_read_internal.h"

enum {
    BLOCK_BYTES_MIN = 1024,
    BLOCK_BYTES_KEPT = 8192,
    BLOCK_BYTES_MAX = 1 << 20,
    CHUNK_ROWS_MAX = 128,
    SLOTS_MIN = 16
};

struct sql_block {
    struct sql_block *previous;
};

void *
sql_arena_take(struct sql_arena *arena, size_t size)
{
    size = (size + 7) & ~(size_t)7;
    if (size > arena->left || arena->block == NULL) {
        size_t more = arena->bytes / 4 < BLOCK_BYTES_MAX ? arena->bytes / 4 : BLOCK_BYTES_MAX;
        size_t bytes = size + more + BLOCK_BYTES_MIN;
        struct sql_block *block = sqlite3_malloc64(sizeof(*block) + bytes);
        if (block == NULL)
            return NULL;
        block->previous = arena->block;
        *arena = (struct sql_arena){block, (char *)(block + 1), bytes, arena->bytes + bytes};
    }
    arena->free += size;
    arena->left -= size;
    return arena->free - size;
}

static bool
has_bytes(const kiln_datum *datum)
{
    return datum->type == KILN_TEXT || datum->type == KILN_BYTES;
}

bool
sql_arena_keep(struct sql_arena *arena, kiln_datum *datum)
{
    if (!has_bytes(datum))
        return true;
    void *copy = sql_arena_take(arena, datum->size);
    if (copy != NULL && datum->size > 0)
        memcpy(copy, datum->data, datum->size);
    datum->data = copy;
    return copy != NULL;
}

void
sql_arena_free(struct sql_arena *arena)
{
    while (arena->block != NULL) {
        struct sql_block *previous = arena->block->previous;
        sqlite3_free(arena->block);
        arena->block = previous;
    }
    *arena = (struct sql_arena){0};
}

void
sql_arena_reset(struct sql_arena *arena)
{
    if (arena->block == NULL)
        return;
    if (arena->block->previous != NULL || arena->bytes > BLOCK_BYTES_KEPT)
        sql_arena_free(arena);
    else
        *arena = (struct sql_arena){arena->block, (char *)(arena->block + 1), arena->bytes,
                                    arena->bytes};
}

/* ---- buckets --------------------------------------------------------------------------------- */

int
sql_value_order(const kiln_datum *a, const kiln_datum *b)
{
    static const uint8_t ranks[KILN_DATUM_ID + 1] = {[KILN_TEXT] = 1, [KILN_BYTES] = 2};

    if (a->type == KILN_INT && b->type == KILN_INT)
        return (a->integer > b->integer) - (a->integer < b->integer);
    if (ranks[a->type] != ranks[b->type])
        return ranks[a->type] - ranks[b->type];
    return sql_datum_compare(a, b);
}

/* Equal numbers have equal bits, whatever their types. */
static uint64_t
number_bits(const kiln_datum *datum)
{
    int64_t integer = 0;

    if (datum->type == KILN_DATUM_NULL ||
        (datum->type == KILN_DOUBLE &&
         (isnan(datum->real) || sql_double_is_integer(datum->real, &integer))))
        return (uint64_t)integer;
    return (uint64_t)datum->integer;
}

static uint64_t
key_hash(const struct sql_buckets *buckets, const kiln_datum *key)
{
    uint64_t hash = (uintptr_t)buckets; /* a seed that the data cannot predict */

    for (uint32_t i = 0; i < buckets->key_count; i++) {
        if (has_bytes(&key[i])) {
            hash = XXH3_64bits_withSeed(key[i].data, key[i].size, hash);
        } else {
            uint64_t bits = number_bits(&key[i]);
            hash = XXH3_64bits_withSeed(&bits, sizeof(bits), hash);
        }
    }
    return hash;
}

static inline struct sql_bucket **
slot_find(const struct sql_buckets *buckets, uint64_t hash, const kiln_datum *key)
{
    for (size_t at = hash;; at++) {
        struct sql_bucket **slot = &buckets->slots[at & (buckets->slot_count - 1)];
        uint32_t equal = 0;
        if (*slot == NULL)
            return slot;
        if ((*slot)->hash != hash)
            continue;
        while (equal < buckets->key_count &&
               sql_value_order(&(*slot)->key[equal], &key[equal]) == 0)
            equal++;
        if (equal == buckets->key_count)
            return slot;
    }
}

struct sql_bucket *
sql_buckets_find(const struct sql_buckets *buckets, const kiln_datum *key)
{
    return buckets->count > 0 ? *slot_find(buckets, key_hash(buckets, key), key) : NULL;
}

static bool
slots_grow(struct sql_buckets *buckets)
{
    size_t count = buckets->slot_count > 0 ? 2 * buckets->slot_count : SLOTS_MIN;
    struct sql_bucket **slots = (struct sql_bucket **)sql_alloc(count * sizeof(void *));

    if (slots == NULL)
        return false;
    for (size_t i = 0; i < buckets->slot_count; i++) {
        if (buckets->slots[i] == NULL)
            continue;
        size_t at = buckets->slots[i]->hash & (count - 1);
        while (slots[at] != NULL)
            at = (at + 1) & (count - 1);
        slots[at] = buckets->slots[i];
    }
    sqlite3_free((void *)buckets->slots);
    buckets->slots = slots;
    buckets->slot_count = count;
    return true;
}

static bool
datums_keep(struct sql_buckets *buckets, kiln_datum *to, const kiln_datum *from, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        to[i] = from[i];
        if (has_bytes(&to[i]) && !sql_arena_keep(&buckets->arena, &to[i]))
            return false;
    }
    return true;
}

static struct sql_chunk *
chunk_new(struct sql_buckets *buckets, uint32_t capacity)
{
    size_t row_bytes = sizeof(uint64_t) + buckets->width * sizeof(kiln_datum);
    struct sql_chunk *chunk =
        sql_arena_take(&buckets->arena, sizeof(*chunk) + capacity * row_bytes);

    if (chunk != NULL)
        *chunk = (struct sql_chunk){.capacity = capacity};
    return chunk;
}

static struct sql_bucket *
bucket_new(struct sql_buckets *buckets, uint64_t hash, const kiln_datum *key)
{
    struct sql_bucket *bucket =
        sql_arena_take(&buckets->arena, sizeof(*bucket) + buckets->key_count * sizeof(*key));

    if (bucket == NULL || !datums_keep(buckets, bucket->key, key, buckets->key_count))
        return NULL;
    bucket->hash = hash;
    bucket->first = bucket->last = chunk_new(buckets, 1);
    if (bucket->first == NULL)
        return NULL;
    bucket->older = buckets->newest;
    buckets->newest = bucket;
    buckets->count++;
    return bucket;
}

bool
sql_buckets_add(struct sql_buckets *buckets, const kiln_datum *key, uint64_t id,
                const kiln_datum *values)
{
    if (buckets->count >= buckets->slot_count / 2 && !slots_grow(buckets))
        return false;
    uint64_t hash = key_hash(buckets, key);
    struct sql_bucket **slot = slot_find(buckets, hash, key);
    if (*slot == NULL)
        *slot = bucket_new(buckets, hash, key);
    if (*slot == NULL)
        return false;
    struct sql_chunk *chunk = (*slot)->last;
    if (chunk->count == chunk->capacity) {
        chunk = chunk_new(buckets, chunk->count < CHUNK_ROWS_MAX ? 2 * chunk->count : chunk->count);
        if (chunk == NULL)
            return false;
        (*slot)->last->next = chunk;
        (*slot)->last = chunk;
    }
    chunk->ids[chunk->count] = id;
    return datums_keep(buckets, sql_chunk_values(chunk) + (size_t)chunk->count++ * buckets->width,
                       values, buckets->width);
}

struct key_order {
    uint32_t count, descending;
};

static int
bucket_order(const void *left, const void *right, void *context)
{
    const struct sql_bucket *a = *(struct sql_bucket *const *)left;
    const struct sql_bucket *b = *(struct sql_bucket *const *)right;
    const struct key_order *keys = context;

    for (uint32_t i = 0; i < keys->count; i++) {
        int order = sql_value_order(&a->key[i], &b->key[i]);
        if (order != 0)
            return (order > 0) == ((keys->descending >> i & 1) == 0) ? 1 : -1;
    }
    return 0;
}

void
sql_buckets_sort(struct sql_buckets *buckets, uint32_t descending)
{
    struct key_order keys = {buckets->key_count, descending};
    size_t count = buckets->count, at = count;
    bool sorted = true;

    /* Keys often arrive in order, and the buckets lie in memory in the order of their creation. */
    for (struct sql_bucket *bucket = buckets->newest; bucket != NULL; bucket = bucket->older) {
        buckets->slots[--at] = bucket;
        sorted = sorted &&
                 (bucket->older == NULL ||
                  bucket_order((const void *)&bucket->older, (const void *)&bucket, &keys) < 0);
    }
    if (!sorted)
        qsort_r((void *)buckets->slots, count, sizeof(void *), bucket_order, &keys);
}

uint64_t
sql_buckets_bytes(const struct sql_buckets *buckets)
{
    return buckets->arena.bytes + buckets->slot_count * sizeof(void *);
}

void
sql_buckets_free(struct sql_buckets *buckets)
{
    sql_arena_free(&buckets->arena);
    sqlite3_free((void *)buckets->slots);
    *buckets = (struct sql_buckets){0};
}
