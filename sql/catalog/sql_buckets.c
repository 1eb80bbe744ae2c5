/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_buckets.c -- rows in memory by key, for GROUP BY and hash joins. */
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
    char *copy = sql_arena_take(arena, (size_t)datum->size + 1);
    if (copy != NULL)
        copy[datum->size] = '\0';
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

static inline bool
is_null(const kiln_datum *value)
{
    return value->type == KILN_DATUM_NULL || (value->type == KILN_DOUBLE && isnan(value->real));
}

int
sql_value_order(const kiln_datum *a, const kiln_datum *b)
{
    static const uint8_t ranks[KILN_DATUM_ID + 1] = {[KILN_TEXT] = 1, [KILN_BYTES] = 2};

    if (a->type == KILN_INT && b->type == KILN_INT)
        return (a->integer > b->integer) - (a->integer < b->integer);
    if (is_null(a) || is_null(b))
        return is_null(b) - is_null(a);
    if (ranks[a->type] != ranks[b->type])
        return ranks[a->type] - ranks[b->type];
    return sql_datum_compare(a, b);
}

static inline bool
values_equal(const kiln_datum *a, const kiln_datum *b)
{
    if (a->type == b->type && has_bytes(a))
        return a->size == b->size && (a->size == 0 || memcmp(a->data, b->data, a->size) == 0);
    return sql_value_order(a, b) == 0;
}

static inline int
keys_order(const kiln_datum *a, const kiln_datum *b, uint32_t count, uint32_t descending)
{
    for (uint32_t i = 0; i < count; i++) {
        int order = sql_value_order(&a[i], &b[i]);
        if (order != 0)
            return (order > 0) == ((descending >> i & 1) == 0) ? 1 : -1;
    }
    return 0;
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
    SQL_ASSERT(buckets->slots != NULL);
    for (size_t at = hash;; at++) {
        struct sql_bucket **slot = &buckets->slots[at & (buckets->slot_count - 1)];
        uint32_t equal = 0;
        if (*slot == NULL)
            return slot;
        if ((*slot)->hash != hash)
            continue;
        while (equal < buckets->key_count && values_equal(&(*slot)->key[equal], &key[equal]))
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

/* The buckets are visited in the order of their memory. */
bool
sql_buckets_hash(struct sql_buckets *buckets)
{
    size_t count = SLOTS_MIN;

    if (buckets->count < buckets->slot_count / 2)
        return true;
    while (buckets->count >= count / 2)
        count *= 2;
    struct sql_bucket **slots = (struct sql_bucket **)sql_alloc(count * sizeof(void *));
    if (slots == NULL)
        return false;
    for (struct sql_bucket *bucket = buckets->newest; bucket != NULL; bucket = bucket->older) {
        if (buckets->slots == NULL)
            bucket->hash = key_hash(buckets, bucket->key);
        size_t at = bucket->hash & (count - 1);
        while (slots[at] != NULL)
            at = (at + 1) & (count - 1);
        slots[at] = bucket;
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
bucket_new(struct sql_buckets *buckets, uint64_t hash, const kiln_datum *key, uint32_t row_count)
{
    struct sql_bucket *bucket =
        sql_arena_take(&buckets->arena, sizeof(*bucket) + buckets->key_count * sizeof(*key));

    if (bucket == NULL || !datums_keep(buckets, bucket->key, key, buckets->key_count))
        return NULL;
    bucket->hash = hash;
    bucket->first = bucket->last = chunk_new(buckets, row_count);
    if (bucket->first == NULL)
        return NULL;
    bucket->older = buckets->newest;
    buckets->newest = bucket;
    buckets->count++;
    return bucket;
}

/* Keys often come in order, and then need no hash table. */
static struct sql_bucket *
bucket_get(struct sql_buckets *buckets, const kiln_datum *key, uint32_t row_count)
{
    if (buckets->slots == NULL) {
        int order =
            buckets->count > 0 ? keys_order(key, buckets->newest->key, buckets->key_count, 0) : 1;
        if (order >= 0)
            return order == 0 ? buckets->newest : bucket_new(buckets, 0, key, row_count);
    }
    if (buckets->count >= buckets->slot_count / 2 && !sql_buckets_hash(buckets))
        return NULL;
    uint64_t hash = key_hash(buckets, key);
    struct sql_bucket **slot = slot_find(buckets, hash, key);
    if (*slot == NULL)
        *slot = bucket_new(buckets, hash, key, row_count);
    return *slot;
}

bool
sql_buckets_load(struct sql_buckets *buckets, const kiln_datum *key, const uint64_t *ids,
                 const kiln_datum *values, uint32_t count, uint32_t stride)
{
    struct sql_bucket *bucket = bucket_get(buckets, key, count);

    if (bucket == NULL)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        struct sql_chunk *chunk = bucket->last;
        if (chunk->count == chunk->capacity) {
            chunk = chunk_new(buckets,
                              chunk->count < CHUNK_ROWS_MAX ? 2 * chunk->count : CHUNK_ROWS_MAX);
            if (chunk == NULL)
                return false;
            bucket->last->next = chunk;
            bucket->last = chunk;
        }
        chunk->ids[chunk->count] = ids[i];
        if (!datums_keep(buckets, sql_chunk_values(chunk) + (size_t)chunk->count++ * buckets->width,
                         values + (size_t)i * stride, buckets->width))
            return false;
    }
    return true;
}

bool
sql_buckets_add(struct sql_buckets *buckets, const kiln_datum *key, uint64_t id,
                const kiln_datum *values)
{
    return sql_buckets_hash(buckets) && sql_buckets_load(buckets, key, &id, values, 1, 0);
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

    return keys_order(a->key, b->key, keys->count, keys->descending);
}

bool
sql_buckets_sort(struct sql_buckets *buckets, uint32_t descending)
{
    struct key_order keys = {buckets->key_count, descending};
    bool sorted = buckets->slots == NULL && descending == 0;
    size_t at = buckets->count;

    if (buckets->slots == NULL) {
        buckets->slot_count = buckets->count + 1;
        buckets->slots = (struct sql_bucket **)sql_alloc(buckets->slot_count * sizeof(void *));
        if (buckets->slots == NULL)
            return false;
    }
    for (struct sql_bucket *bucket = buckets->newest; bucket != NULL; bucket = bucket->older)
        buckets->slots[--at] = bucket;
    if (SQL_CHECK(NULL, at == 0) != KILN_OK)
        return false;
    if (!sorted)
        qsort_r((void *)buckets->slots, buckets->count, sizeof(void *), bucket_order, &keys);
    return true;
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
