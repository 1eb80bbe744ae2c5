/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/chunk_sort.c -- sorts the keys of an unsorted layer.
 *
 * They exceed the processor's cache, so the sort avoids visiting them: an item holds 13 bytes of
 * its key.  Items are radix sorted from the highest bit that differs.  Those that are still equal
 * get their next 13 bytes, and finally their sizes.
 */
#include "engine/tree/layers_unsorted.h"

enum {
    HEAD_BYTES = 13,
    OFFSET_BITS = 24,
    DIGITS = 256,
    INSERTED_MAX = 32, /* so few items are sorted by insertion */
    PREFETCHED = 8,
};

static const uint64_t OFFSET_MASK = (UINT64_C(1) << OFFSET_BITS) - 1;

static_assert(LAYER_UNSORTED_BYTES_MAX <= 1 << OFFSET_BITS, "an item holds any offset");

static inline bool
is_below(struct chunk_item a, struct chunk_item b)
{
    return (a.high < b.high) | ((a.high == b.high) & (a.low < b.low));
}

static void
insertion_sort(struct chunk_item *items, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++) {
        const struct chunk_item item = items[i];
        uint32_t j = i;

        for (; j > 0 && is_below(item, items[j - 1]); j--)
            items[j] = items[j - 1];
        items[j] = item;
    }
}

/* Sort by the 8 bits that begin with the highest one in which the heads differ.  ends[d] is then
 * the end of the items with digit d.  False: all heads are equal. */
static bool
distribute(struct chunk_item *items, struct chunk_item *spare, uint32_t count,
           uint32_t ends[DIGITS])
{
    uint64_t high = 0, low = 0;
    unsigned shift;

    for (uint32_t i = 1; i < count; i++) {
        high |= items[i].high ^ items[0].high;
        low |= items[i].low ^ items[0].low;
    }
    if ((high | (low & ~OFFSET_MASK)) == 0)
        return false;
    shift = 56 - (unsigned)__builtin_clzll((high != 0 ? high : low) | (DIGITS - 1));
    memset(ends, 0, DIGITS * sizeof(*ends));
    for (uint32_t i = 0; i < count; i++)
        ends[(uint8_t)((high != 0 ? items[i].high : items[i].low) >> shift)]++;
    for (uint32_t digit = 0, at = 0; digit < DIGITS; digit++) {
        at += ends[digit];
        ends[digit] = at - ends[digit];
    }
    for (uint32_t i = 0; i < count; i++)
        spare[ends[(uint8_t)((high != 0 ? items[i].high : items[i].low) >> shift)]++] = items[i];
    memcpy(items, spare, count * sizeof(*items));
    return true;
}

/* Each level of the recursion takes 8 bits of the heads. */
static void
heads_sort(struct chunk_item *items, struct chunk_item *spare, uint32_t count)
{
    uint32_t ends[DIGITS];

    if (count <= INSERTED_MAX) {
        insertion_sort(items, count);
        return;
    }
    if (!distribute(items, spare, count, ends))
        return;
    for (uint32_t digit = 0, from = 0; from < count; from = ends[digit++])
        if (ends[digit] - from > 1)
            heads_sort(items + from, spare, ends[digit] - from);
}

/* The head is the key's bytes from `skip` on, with zeros after its end.  False: no key has any. */
static bool
heads_load(const uint8_t *bytes, struct chunk_item *items, uint32_t count, uint32_t skip)
{
    static const uint8_t masks[32] = {255, 255, 255, 255, 255, 255, 255,
                                      255, 255, 255, 255, 255, 255};
    uint32_t any = 0;

    for (uint32_t i = 0; i < count; i++) {
        const uint32_t offset = (uint32_t)(items[i].low & OFFSET_MASK), size = bytes[offset];
        const uint32_t left = size > skip ? size - skip : 0;
        const uint8_t *from = bytes + offset + 1 + (size - left);
        const uint8_t *mask = masks + (left < HEAD_BYTES ? HEAD_BYTES - left : 0);

        items[i].high = ftk_get_be64(from) & ftk_get_be64(mask);
        items[i].low = (ftk_get_be64(from + 8) & ftk_get_be64(mask + 8)) | offset;
        any |= left;
    }
    return any != 0;
}

/* The keys are equal in their first `skip` bytes.  Afterwards `high` is 0 in a repeated key. */
static void
keys_sort(const uint8_t *bytes, struct chunk_item *items, struct chunk_item *spare, uint32_t count,
          uint32_t skip)
{
    const bool longer = heads_load(bytes, items, count, skip);

    for (uint32_t i = 0; i < count && !longer; i++)
        items[i].high = bytes[items[i].low];
    heads_sort(items, spare, count);
    for (uint32_t from = 0, to; from < count; from = to) {
        for (to = from + 1; to < count && items[to].high == items[from].high &&
                            (items[to].low ^ items[from].low) <= OFFSET_MASK;)
            to++;
        if (to - from > 1 && longer) {
            keys_sort(bytes, items + from, spare, to - from, skip + HEAD_BYTES);
            continue;
        }
        for (uint32_t i = from; i < to; i++)
            items[i].high = i == from;
    }
}

void
chunk_sort(const uint8_t *bytes, struct chunk_item *items, uint32_t count,
           struct sorted_keys *sorted)
{
    enum { PIECE = CHUNK_SORT_SLACK };
    uint32_t at = 0;

    keys_sort(bytes, items, (struct chunk_item *)(void *)sorted->bytes, count, 0);
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *key = bytes + (items[i].low & OFFSET_MASK);

        if (i + PREFETCHED < count)
            FTK_PREFETCH(bytes + (items[i + PREFETCHED].low & OFFSET_MASK));
        if (items[i].high == 0)
            continue;
        if (*key < PIECE)
            memcpy(sorted->bytes + at, key, PIECE);
        else
            memcpy(sorted->bytes + at, key, 1u + *key);
        sorted->offsets[sorted->count++] = at;
        at += 1u + *key;
    }
}
