/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_scan.h -- search text and read numbers many bytes at a time.
 *
 * A loop over the bytes of a cell costs a mispredicted branch at its end, which takes longer than
 * all other work on that cell.  These functions have no such loop.
 */
#ifndef LOAD_INPUT_SCAN_H
#define LOAD_INPUT_SCAN_H

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "ftk/bytes.h"
#include "ftk/status.h"
#include "ftk/text.h"

/* ---- blocks ---------------------------------------------------------------------------------- */

enum { INPUT_BLOCK_BYTES = 64 };

/* Eight bytes that are 0 or 1, as bits. */
static inline uint64_t
input__flags_pack(const uint8_t *flags)
{
    return ftk_get_le64(flags) * UINT64_C(0x0102040810204080) >> 56;
}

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
    for (int i = 0; i < INPUT_BLOCK_BYTES; i += 8)
        found |= input__flags_pack(equal + i) << i;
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
    INPUT_NUMERAL_PADDING = 16,    /* readable bytes after a value that is scanned */
    INPUT_PLACES_MAX = 22,         /* 10^22 is the largest exact power of ten in a double */
};
#define INPUT_EXACT_MAX (UINT64_C(1) << 53)          /* a double holds every integer up to it */
#define INPUT_DIGITS_18 UINT64_C(100000000000000000) /* 17 digits identify any double */

/* The same as input__may_round, for at least 2^52 digits (input_values.c). */
bool input__long_may_round(uint64_t digits, int places);

/* False if the nearest double prints as the decimal digits / 10^places again. */
static inline bool
input__may_round(uint64_t digits, int places)
{
    return digits >= INPUT_EXACT_MAX / 2 && input__long_may_round(digits, places);
}

/* A number in its usual form, such as 12, -3 or 0.25: no plus, needless zero, group or exponent. */
struct input_numeral {
    const char *first;    /* digit */
    size_t whole, places; /* the counts of digits before and after the decimal mark */
    bool negative;
};

/* Bit i is set unless at[i] is a digit, for 16 bytes. */
FTK_INLINE uint32_t
input__others_find(const char *at)
{
#ifdef __SSE2__
    const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)at);

    return (uint32_t)_mm_movemask_epi8(
        _mm_adds_epu8(_mm_xor_si128(bytes, _mm_set1_epi8('0')), _mm_set1_epi8(0x80 - 10)));
#else
    uint8_t flags[16];

    for (int i = 0; i < 16; i++)
        flags[i] = (uint8_t)(at[i] - '0') > 9;
    return (uint32_t)(input__flags_pack(flags) | input__flags_pack(flags + 8) << 8);
#endif
}

/* Whether all of the value is a numeral.  If `mark` is 0, it must be whole. */
FTK_INLINE bool
input__numeral_scan(struct ftk_text value, char mark, struct input_numeral *numeral)
{
    const bool negative = *value.bytes == '-';
    const char *first = value.bytes + negative;
    const size_t size = value.size - negative;
    uint32_t others = input__others_find(first);
    size_t whole;

    if (size > 16) {
        if (size > INPUT_NUMERAL_DIGITS_MAX + 1)
            return false;
        others |= input__others_find(first + 16) << 16;
    }
    others |= UINT32_C(1) << size;
    whole = (size_t)__builtin_ctz(others);
    *numeral = (struct input_numeral){first, whole, 0, negative};
    if (FTK_UNLIKELY(whole - 1 >= INPUT_NUMERAL_DIGITS_MAX || ((*first == '0') & (whole > 1))))
        return false;
    if (whole == size)
        return true;
    numeral->places = size - whole - 1;
    return mark != 0 && first[whole] == mark && numeral->places > 0 &&
           (size_t)__builtin_ctz(others & (others - 1)) == size;
}

/* Append one or more digits to a number. */
FTK_INLINE uint64_t
input__digits_append(uint64_t number, const char *at, size_t count)
{
    static const uint32_t powers[] = {1,      10,      100,      1000,     10000,
                                      100000, 1000000, 10000000, 100000000};

    for (;; at += 8, count -= 8) {
        const size_t taken = count < 8 ? count : 8;
        uint64_t word = ftk_get_le64((const uint8_t *)at) << (64 - 8 * taken);

        word = (word & UINT64_C(0x0f0f0f0f0f0f0f0f)) * (10 << 8 | 1) >> 8;
        word = (word & UINT64_C(0x00ff00ff00ff00ff)) * (100 << 16 | 1) >> 16;
        word = (word & UINT64_C(0x0000ffff0000ffff)) * (UINT64_C(10000) << 32 | 1) >> 32;
        number = number * powers[taken] + word;
        if (count <= 8)
            return number;
    }
}

/* All digits, without the sign and the mark. */
FTK_INLINE uint64_t
input__numeral_digits(const struct input_numeral *numeral)
{
    const uint64_t whole = input__digits_append(0, numeral->first, numeral->whole);

    return numeral->places == 0
               ? whole
               : input__digits_append(whole, numeral->first + numeral->whole + 1, numeral->places);
}

#endif
