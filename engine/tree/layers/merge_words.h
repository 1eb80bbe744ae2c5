/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers/merge_words.h -- merges two ascending arrays of wide integers, without
 * branches.
 *
 * An *item* is 2 or 4 words of 64 bits, the most significant first.  `words` should be a constant.
 */
#ifndef ENGINE_MERGE_WORDS_H
#define ENGINE_MERGE_WORDS_H

#include <stdint.h>
#include <string.h>

#include "ftk/status.h"

/* All ones if `a` is below `b`, otherwise 0.  Compilers turn the subtraction into slow code. */
FTK_INLINE uint64_t
words_below(const uint64_t *a, const uint64_t *b, size_t words)
{
    uint64_t mask = 0;

#if defined(__x86_64__)
    if (words == 2)
        __asm__("mov %2, %0; cmp %4, %0; mov %1, %0; sbb %3, %0; sbb %0, %0"
                : "=&r"(mask)
                : "m"(a[0]), "m"(a[1]), "m"(b[0]), "m"(b[1])
                : "cc");
    else
        __asm__("mov %4, %0; cmp %8, %0; mov %3, %0; sbb %7, %0; mov %2, %0; sbb %6, %0;"
                "mov %1, %0; sbb %5, %0; sbb %0, %0"
                : "=&r"(mask)
                : "m"(a[0]), "m"(a[1]), "m"(a[2]), "m"(a[3]), "m"(b[0]), "m"(b[1]), "m"(b[2]),
                  "m"(b[3])
                : "cc");
#else
    for (size_t i = words; i-- > 0;)
        mask = 0 - (uint64_t)((a[i] < b[i]) | ((a[i] == b[i]) & mask));
#endif
    return mask;
}

/*
 * Merge the items in [a, a_end) and [b, b_end), which are all different, into `out`.
 *
 * Each step depends on the comparison before it.  So it works from both ends at once, and the
 * processor overlaps the two.  Neither end can pass an input within as many steps as the shorter
 * input has items.
 */
FTK_INLINE void
words_merge(const uint64_t *a, const uint64_t *a_end, const uint64_t *b, const uint64_t *b_end,
            uint64_t *out, size_t words)
{
    uint64_t *out_end = out + (a_end - a) + (b_end - b);

    while (a < a_end && b < b_end) {
        const uint64_t *stop = out + (a_end - a < b_end - b ? a_end - a : b_end - b);

        for (; out < stop; out += words) {
            const size_t first = words_below(b, a, words) & words;
            const size_t last = words_below(b_end - words, a_end - words, words) & words;

            out_end -= words;
            memcpy(out, first != 0 ? b : a, words * sizeof(*out));
            memcpy(out_end, (last != 0 ? a_end : b_end) - words, words * sizeof(*out));
            a += words - first;
            b += first;
            a_end -= last;
            b_end -= words - last;
        }
    }
    if (out < out_end)
        memcpy(out, a < a_end ? a : b, (size_t)(out_end - out) * sizeof(*out));
}

#endif
