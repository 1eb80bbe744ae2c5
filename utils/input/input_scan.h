/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_scan.h -- search text and read numbers many bytes at a time.
 *
 * A loop over the bytes of a cell costs a mispredicted branch at its end, which takes longer than
 * all other work on that cell.  These functions have no such loop.
 */
#ifndef UTILS_INPUT_SCAN_H
#define UTILS_INPUT_SCAN_H

#include <stdbool.h>
#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "ftk/bytes.h"
#include "ftk/status.h"
#include "ftk/text.h"

#define INPUT_ONES UINT64_C(0x0101010101010101)

/* ---- blocks ---------------------------------------------------------------------------------- */

enum { INPUT_BLOCK_BYTES = 64 };

/* Bit i is set if at[i] is one of the three characters.  A whole block must be readable. */
FTK_INLINE uint64_t
input__block_find(const char *at, char a, char b, char c)
{
    uint64_t found = 0;

#ifdef __SSE2__
    for (int i = 0; i < INPUT_BLOCK_BYTES; i += 16) {
        const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)(at + i));
        const __m128i equal = _mm_or_si128(_mm_or_si128(_mm_cmpeq_epi8(bytes, _mm_set1_epi8(a)),
                                                        _mm_cmpeq_epi8(bytes, _mm_set1_epi8(b))),
                                           _mm_cmpeq_epi8(bytes, _mm_set1_epi8(c)));

        found |= (uint64_t)(unsigned)_mm_movemask_epi8(equal) << i;
    }
#else
    uint8_t equal[INPUT_BLOCK_BYTES];

    for (int i = 0; i < INPUT_BLOCK_BYTES; i++)
        equal[i] = (uint8_t)((at[i] == a) | (at[i] == b) | (at[i] == c));
    for (int i = 0; i < INPUT_BLOCK_BYTES; i += 8) /* the product has the 8 flags in its top byte */
        found |= ftk_get_le64(equal + i) * UINT64_C(0x0102040810204080) >> 56 << i;
#endif
    return found;
}

/* Bit i is the parity of bits 0 to i.  For quotes, it tells which bytes are inside a pair. */
static inline uint64_t
input__block_parity(uint64_t bits)
{
    for (int shift = 1; shift < 64; shift *= 2)
        bits ^= bits << shift;
    return bits;
}

/* ---- booleans -------------------------------------------------------------------------------- */

/* "true" or "false", in any case. */
static inline bool
input__is_bool(struct ftk_text value)
{
    static const char words[2][5] = {"true", "fals"};
    const uint8_t *bytes = (const uint8_t *)value.bytes;

    return value.size - 4 <= 1 && (bytes[value.size - 1] | 0x20) == 'e' &&
           (ftk_get_le32(bytes) | 0x20202020) ==
               ftk_get_le32((const uint8_t *)words[value.size - 4]);
}

/* ---- numerals -------------------------------------------------------------------------------- */

enum {
    INPUT_NUMERAL_DIGITS_MAX = 19, /* 10^19 < 2^64 */
    INPUT_PLACES_MAX = 22,         /* 10^22 is the largest exact power of ten in a double */
};
#define INPUT_EXACT_MAX (UINT64_C(1) << 53)          /* a double holds every integer up to it */
#define INPUT_DIGITS_18 UINT64_C(100000000000000000) /* 17 digits identify any double */

/* A number in its usual form, such as 12, -3 or 0.25: no plus, needless zero, group or exponent. */
struct input_numeral {
    uint64_t digits;     /* without the decimal mark */
    size_t whole, places; /* the counts of digits before and after the mark */
    bool negative;
};

static inline uint64_t
input__power_of_ten(size_t exponent)
{
    static const uint64_t powers[INPUT_NUMERAL_DIGITS_MAX] = {
        (uint64_t)1e0,  (uint64_t)1e1,  (uint64_t)1e2,  (uint64_t)1e3,  (uint64_t)1e4,
        (uint64_t)1e5,  (uint64_t)1e6,  (uint64_t)1e7,  (uint64_t)1e8,  (uint64_t)1e9,
        (uint64_t)1e10, (uint64_t)1e11, (uint64_t)1e12, (uint64_t)1e13, (uint64_t)1e14,
        (uint64_t)1e15, (uint64_t)1e16, (uint64_t)1e17, (uint64_t)1e18};

    return powers[exponent];
}

/* Append the digits at `at` to *digits, and return their end.  That may lie past `end`. */
FTK_INLINE const char *
input__digits_take(const char *at, const char *end, uint64_t *digits)
{
    unsigned count;

    do {
        uint64_t word = ftk_get_le64((const uint8_t *)at) ^ INPUT_ONES * '0';
        const uint64_t others = ((word + INPUT_ONES * (0x80 - 10)) | word) & INPUT_ONES * 0x80;

        count = ((unsigned)__builtin_ctzll(others >> 7 | UINT64_C(1) << 63) + 1) / 8;
        word = word << (32 - 4 * count) << (32 - 4 * count); /* the digits, after zeros */
        word = (word * (10 << 8 | 1) >> 8) & UINT64_C(0x00ff00ff00ff00ff);
        word = (word * (100 << 16 | 1) >> 16) & UINT64_C(0x0000ffff0000ffff);
        *digits = *digits * input__power_of_ten(count) + (word * (UINT64_C(10000) << 32 | 1) >> 32);
        at += count;
    } while (count == 8 && at < end);
    return at;
}

/* Whether all of the value is a numeral.  Eight bytes after it must be readable.  Without a mark
 * it must be whole. */
FTK_INLINE bool
input__numeral_scan(struct ftk_text value, char mark, struct input_numeral *numeral)
{
    const char *first = value.bytes + (*value.bytes == '-'), *end = value.bytes + value.size;
    const char *at;

    *numeral = (struct input_numeral){.negative = first != value.bytes};
    at = input__digits_take(first, end, &numeral->digits);
    numeral->whole = (size_t)(at - first);
    if (mark != 0 && at + 1 < end && *at == mark) {
        numeral->places = (size_t)(end - at) - 1;
        at = input__digits_take(at + 1, end, &numeral->digits);
    }
    return (at == end) & (numeral->whole > 0) & ((*first != '0') | (numeral->whole == 1)) &
           (numeral->whole + numeral->places <= INPUT_NUMERAL_DIGITS_MAX);
}

#endif
