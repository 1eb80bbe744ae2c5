/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/bytes_short.h -- inline copies and comparisons for loops over short keys and values. */
#ifndef FTK_BYTES_SHORT_H
#define FTK_BYTES_SHORT_H

#include "ftk/bytes.h"

/* Four words that overlap to cover 4 to 16 bytes.  The size causes no branch. */
struct ftk_quad {
    uint32_t words[4];
};

static inline struct ftk_quad
ftk_quad_get(const void *from, size_t size)
{
    const uint8_t *bytes = from;
    const size_t step = size / 8 * 4;

    return (struct ftk_quad){{ftk_get_le32(bytes), ftk_get_le32(bytes + step),
                              ftk_get_le32(bytes + size - 4 - step),
                              ftk_get_le32(bytes + size - 4)}};
}

static inline void
ftk_quad_put(uint8_t *to, struct ftk_quad quad, size_t size)
{
    const size_t step = size / 8 * 4;

    ftk_put_le32(to, quad.words[0]);
    ftk_put_le32(to + step, quad.words[1]);
    ftk_put_le32(to + size - 4 - step, quad.words[2]);
    ftk_put_le32(to + size - 4, quad.words[3]);
}

/* As memcpy, without a call for up to 32 bytes.  `from` may be NULL if `size` is 0.
 * Returns the end of the copy. */
static inline uint8_t *
ftk_short_copy(uint8_t *to, const void *from, size_t size)
{
    const uint8_t *bytes = from;

    if (size - 8 <= 32 - 8) { /* as a quad does */
        const size_t step = size / 16 * 8;

        memcpy(to, bytes, 8);
        memcpy(to + step, bytes + step, 8);
        memcpy(to + size - 8 - step, bytes + size - 8 - step, 8);
        memcpy(to + size - 8, bytes + size - 8, 8);
    } else if (size > 32) {
        memcpy(to, bytes, size);
    } else if (size >= 4) {
        memcpy(to, bytes, 4);
        memcpy(to + size - 4, bytes + size - 4, 4);
    } else if (size > 0) {
        to[0] = bytes[0];
        to[size / 2] = bytes[size / 2];
        to[size - 1] = bytes[size - 1];
    }
    return to + size;
}

/* As ftk_bytes_compare(...) < 0. */
static inline bool
ftk_short_below(const uint8_t *a, size_t a_size, const uint8_t *b, size_t b_size)
{
    const size_t size = a_size < b_size ? a_size : b_size;

    if (size < 8)
        return ftk_bytes_compare(a, a_size, b, b_size) < 0;
    for (size_t at = 0;; at = at + 16 <= size ? at + 8 : size - 8) { /* the last words overlap */
        const uint64_t left = ftk_get_be64(a + at), right = ftk_get_be64(b + at);

        if (left != right)
            return left < right;
        if (at + 8 == size)
            return a_size < b_size;
    }
}

#endif
