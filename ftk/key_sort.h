/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/key_sort.h -- a stable sort of byte keys, in the order of ftk_bytes_compare.
 *
 * The sort moves small *items* and never sees a key.  The caller's callback gives each item a
 * *head*, an integer that holds seven bytes of its key.  Items are radix sorted by their heads.
 * Those with equal heads then get their next seven bytes.
 */
#ifndef FTK_KEY_SORT_H
#define FTK_KEY_SORT_H

#include "ftk/bytes.h"

enum {
    FTK_SORT_HEAD_BYTES = 7,
    FTK_SORT_INSERTED_MAX = 16, /* items that an insertion sort takes, which needs no spare ones */
};

struct ftk_sort_item {
    uint64_t head;
    uint64_t index; /* the caller's name for the key, such as a position or an offset */
};

/* The key's bytes from `skip` on, padded with zeros.  The lowest byte is their number, or 8 if the
 * key continues.  `skip` is at most `size`. */
static inline uint64_t
ftk_sort_head(const uint8_t *key, size_t size, size_t skip)
{
    const size_t left = size - skip;
    uint64_t head = left;

    if (left > FTK_SORT_HEAD_BYTES)
        return (ftk_get_be64(key + skip) & ~UINT64_C(255)) | (FTK_SORT_HEAD_BYTES + 1);
    if (size >= 8)
        return ftk_get_be64(key + size - 8) << 8 << (56 - 8 * left) | left;
    for (size_t i = 0; i < left; i++)
        head |= (uint64_t)key[skip + i] << (56 - 8 * i);
    return head;
}

/* Set the head of each item to ftk_sort_head of its key. */
typedef void ftk_sort_load_fn(const void *context, struct ftk_sort_item *items, size_t count,
                              size_t skip);

/* Sort the items, whose `index` is set.  `spare` has space for as many, and `count` is below 2^32.
 * Afterwards equal keys have equal heads, and few other neighbours do. */
void ftk_key_sort(struct ftk_sort_item *items, struct ftk_sort_item *spare, size_t count,
                  ftk_sort_load_fn *load, const void *context);

#endif
