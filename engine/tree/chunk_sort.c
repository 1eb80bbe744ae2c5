/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/chunk_sort.c -- sorts the keys of an unsorted layer.
 *
 * They exceed the processor's cache, so the sort avoids visiting them: an item holds 13 bytes of
 * its key.  Items are merge sorted as integers.  Those that are still equal get their next 13
 * bytes, and finally their sizes.
 */
#include "engine/tree/layers_unsorted.h"
#include "engine/tree/merge_words.h"

enum {
    HEAD_BYTES = 13,
    OFFSET_BITS = 24,
    ITEM_WORDS = sizeof(struct chunk_item) / sizeof(uint64_t),
    PREFETCHED = 8,
};

static const uint64_t OFFSET_MASK = (UINT64_C(1) << OFFSET_BITS) - 1;

static_assert(LAYER_UNSORTED_BYTES_MAX <= 1 << OFFSET_BITS, "an item holds any offset");

static bool
is_ascending(const struct chunk_item *items, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++)
        if (words_below((const uint64_t *)&items[i], (const uint64_t *)&items[i - 1], ITEM_WORDS) !=
            0)
            return false;
    return true;
}

/* Merge each two adjacent sorted parts of `width` items. */
static void
parts_merge(const struct chunk_item *from, struct chunk_item *to, size_t count, size_t width)
{
    for (size_t at = 0; at < count; at += 2 * width) {
        const size_t middle = at + width < count ? at + width : count;
        const size_t end = middle + width < count ? middle + width : count;

        words_merge((const uint64_t *)(from + at), (const uint64_t *)(from + middle),
                    (const uint64_t *)(from + middle), (const uint64_t *)(from + end),
                    (uint64_t *)(to + at), ITEM_WORDS);
    }
}

/* Items with equal heads already ascend by their offsets, so a common prefix costs little. */
static void
heads_sort(struct chunk_item *items, struct chunk_item *spare, uint32_t count)
{
    struct chunk_item *arrays[2] = {items, spare};
    size_t passes = 0;

    if (is_ascending(items, count))
        return;
    for (size_t width = 1; width < count; width *= 2, passes++)
        parts_merge(arrays[passes % 2], arrays[1 - passes % 2], count, width);
    if (passes % 2 != 0)
        memcpy(items, spare, count * sizeof(*items));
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
