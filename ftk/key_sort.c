/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/key_sort.c -- see ftk/key_sort.h. */
#include "ftk/key_sort.h"

#include <string.h>

#include "ftk/status.h"

enum {
    INSERTED_MAX = FTK_SORT_INSERTED_MAX,
    DIGIT_BITS_MAX = 12,
    SKIPPED_BYTES_MIN = 3, /* that all heads share, so that loading them again pays */
};

struct sort {
    struct ftk_sort_item *spare;
    ftk_sort_load_fn *load;
    const void *context;
};

/* The bits in which some heads differ. */
static uint64_t
heads_difference(const struct ftk_sort_item *items, size_t count)
{
    uint64_t difference = 0;

    for (size_t i = 1; i < count; i++)
        difference |= items[i].head ^ items[0].head;
    return difference;
}

/* Sort by `bits` bits of the heads, from `shift` on.  Returns the most items with one digit. */
FTK_NOINLINE size_t
digit_sort(struct ftk_sort_item *items, struct ftk_sort_item *spare, size_t count, unsigned shift,
           unsigned bits)
{
    const uint64_t mask = (UINT64_C(1) << bits) - 1;
    uint32_t places[1 << DIGIT_BITS_MAX], most = 0;

    FTK_ASSERT(bits <= DIGIT_BITS_MAX);
    memset(places, 0, sizeof(*places) << bits);
    for (size_t i = 0; i < count; i++) {
        spare[i] = items[i];
        places[items[i].head >> shift & mask]++;
    }
    for (uint32_t digit = 0, place = 0; digit <= mask; digit++) {
        const uint32_t size = places[digit];

        places[digit] = place;
        place += size;
        most = size > most ? size : most;
    }
    for (size_t i = 0; i < count; i++)
        items[places[spare[i].head >> shift & mask]++] = spare[i];
    return most;
}

/* Bring each item within INSERTED_MAX places of its final one.  Each level takes at least five
 * bits, which bounds the recursion. */
static void
radix_sort(struct ftk_sort_item *items, struct ftk_sort_item *spare, size_t count,
           uint64_t difference)
{
    unsigned bits = 65 - (unsigned)__builtin_clzll(count), shift;

    if (difference == 0)
        return;
    bits = bits < DIGIT_BITS_MAX ? bits : DIGIT_BITS_MAX;
    shift = 64 - (unsigned)__builtin_clzll(difference);
    shift = shift > bits ? shift - bits : 0;
    if (digit_sort(items, spare, count, shift, bits) <= INSERTED_MAX)
        return;
    for (size_t from = 0, to; from + INSERTED_MAX < count; from = to) {
        const uint64_t first = items[from].head;

        to = from + 1;
        if ((items[from + INSERTED_MAX].head ^ first) >> shift != 0)
            continue;
        for (difference = 0; to < count && (items[to].head ^ first) >> shift == 0; to++)
            difference |= items[to].head ^ first;
        radix_sort(items + from, spare, to - from, difference);
    }
}

static void
insertion_sort(struct ftk_sort_item *items, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const struct ftk_sort_item item = items[i];
        size_t at = i;

        for (; at > 0 && items[at - 1].head > item.head; at--)
            items[at] = items[at - 1];
        items[at] = item;
    }
}

static inline bool
continues(uint64_t head)
{
    return (head & 255) > FTK_SORT_HEAD_BYTES;
}

/* Load the heads, from the first byte in which the keys may differ.  Returns heads_difference. */
static uint64_t
heads_load(const struct sort *sort, struct ftk_sort_item *items, size_t count, size_t *skip_inout)
{
    for (;;) {
        sort->load(sort->context, items, count, *skip_inout);

        const uint64_t difference = heads_difference(items, count);
        const size_t shared = (size_t)__builtin_clzll(difference | 1) / 8;

        if (shared < SKIPPED_BYTES_MIN || (difference & 255) != 0 || !continues(items[0].head))
            return difference;
        *skip_inout += shared;
    }
}

/* The keys are equal in their first `skip` bytes.  A run of equal heads with most of the items is
 * sorted by the loop, so the depth of the recursion is logarithmic. */
static void
keys_sort(const struct sort *sort, struct ftk_sort_item *items, size_t count, size_t skip)
{
    while (count > 1) {
        const uint64_t difference = heads_load(sort, items, count, &skip);
        size_t long_from = 0, long_count = 0;

        if (count > INSERTED_MAX)
            radix_sort(items, sort->spare, count, difference);
        insertion_sort(items, count);
        skip += FTK_SORT_HEAD_BYTES;
        for (size_t from = 0, to; from + 1 < count; from = to) {
            for (to = from + 1; to < count && items[to].head == items[from].head;)
                to++;
            if (to - from == 1 || !continues(items[from].head))
                continue;
            if (to - from <= count / 2) {
                keys_sort(sort, items + from, to - from, skip);
            } else {
                long_from = from;
                long_count = to - from;
            }
        }
        items += long_from;
        count = long_count;
    }
}

void
ftk_key_sort(struct ftk_sort_item *items, struct ftk_sort_item *spare, size_t count,
             ftk_sort_load_fn *load, const void *context)
{
    FTK_ASSERT(count <= UINT32_MAX);
    if (count == 1)
        load(context, items, count, 0);
    keys_sort(&(struct sort){spare, load, context}, items, count, 0);
}
