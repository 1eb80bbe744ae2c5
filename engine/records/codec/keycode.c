/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/keycode.c -- order-preserving key parts.
 *
 * Invariants, for every type (tests/unit/engine/records/test_keycode_order.c):
 *   1. a < b  =>  bytes(a) < bytes(b), unless both are truncated texts of one beginning: these are
 *      in the order of their checksums.
 *   2. No encoding of a type is the beginning of another one of the same type, so that a key can be
 *      read part by part and an inverted part is in the inverse order.
 *   3. A missing value is below all values.
 */
#include "engine/records/codec/keycode.h"

#include <string.h>

#include "ftk/checksum.h"
#include "ftk/status.h"

/* ---- numbers --------------------------------------------------------------------------------- */

struct number_class {
    uint64_t base;
    uint8_t first;
    uint8_t more; /* bytes after the first */
};
/* Descending; the last entry holds everything. */
static const struct number_class number_classes[] = {
    {KEYCODE_BASE_8, 0xfe, 8}, {KEYCODE_BASE_6, 0xfd, 6},
    {KEYCODE_BASE_5, 0xfc, 5}, {KEYCODE_BASE_4, 0xf8, 4},
    {KEYCODE_BASE_3, 0xc0, 3}, {KEYCODE_BASE_2, 0x20, 2},
    {KEYCODE_BASE_1, 0x10, 1}, {0, 0x00, 0},
};

/* The low `count` bytes of value, BE. */
static inline uint8_t *
be_put(uint8_t *to, uint64_t value, unsigned count)
{
    for (unsigned i = count; i-- > 0;)
        *to++ = (uint8_t)(value >> (8 * i));
    return to;
}

static inline uint64_t
be_get(const uint8_t *from, unsigned count, uint8_t flip)
{
    uint64_t value = 0;

    for (unsigned i = 0; i < count; i++)
        value = value << 8 | (uint8_t)(from[i] ^ flip);
    return value;
}

uint8_t *
keycode_number_put(uint8_t *to, uint64_t number)
{
    const struct number_class *class;
    uint64_t rest;

    if (number >= KEYCODE_BASE_2 && number < KEYCODE_BASE_4) { /* the usual ones, without a loop */
        bool long_class = number >= KEYCODE_BASE_3;

        rest = long_class ? number - KEYCODE_BASE_3 + (UINT64_C(0xc0) << 24)
                          : (number - KEYCODE_BASE_2 + (UINT64_C(0x20) << 16)) << 8;
        ftk_put_be32(to, (uint32_t)rest);
        return to + 3 + long_class;
    }
    for (class = number_classes; number < class->base; class ++)
        ;
    rest = number - class->base;
    if (class->more == 8) {
        *to++ = class->first;
        return be_put(to, rest, 8);
    }
    return be_put(to, rest + ((uint64_t) class->first << (8 * class->more)), class->more + 1u);
}

const uint8_t *
keycode_number_get(const uint8_t *from, const uint8_t *end, uint64_t *number_out)
{
    const struct number_class *class;
    uint64_t rest;

    if (from >= end || *from == 0xff)
        return NULL;
    if (*from >= 0x20 && *from < 0xc0 && end - from >= 3) { /* the usual ones, without a loop */
        *number_out = KEYCODE_BASE_2 + be_get(from, 3, 0) - (UINT64_C(0x20) << 16);
        return from + 3;
    }
    for (class = number_classes; *from < class->first; class ++)
        ;
    if (end - from < 1 + class->more)
        return NULL;
    rest = be_get(from + 1, class->more, 0);
    if (class->more == 8) {
        if (rest > UINT64_MAX - class->base)
            return NULL;
    } else {
        rest |= (uint64_t)(*from - class->first) << (8 * class->more);
    }
    *number_out = class->base + rest;
    return from + 1 + class->more;
}

/* ---- integers, doubles, booleans ------------------------------------------------------------- */

/* Bytes that hold value, at least 1. */
static inline unsigned
bytes_of(uint64_t value)
{
    return (71u - (unsigned)__builtin_clzll(value | 1)) / 8;
}

uint8_t *
keycode_int_put(uint8_t *to, int64_t value)
{
    unsigned count;

    if (value >= KEYCODE_INT_DIRECT_LOW && value <= KEYCODE_INT_DIRECT_HIGH) {
        *to = (uint8_t)(KEYCODE_INT_DIRECT + (uint64_t)(value - KEYCODE_INT_DIRECT_LOW));
        return to + 1;
    }
    if (value > 0) {
        count = bytes_of((uint64_t)value);
        *to = (uint8_t)(KEYCODE_INT_ABOVE + count - 1);
    } else {
        count = bytes_of(~(uint64_t)value);
        *to = (uint8_t)(KEYCODE_INT_DIRECT - count);
    }
    FTK_DEBUG_ASSERT(count >= 1 && count < KEYCODE_INT_BYTES_MAX);
    ftk_put_be64(to + 1, (uint64_t)value << (64 - 8 * count));
    return to + 1 + count;
}

const uint8_t *
keycode_int_get(const uint8_t *from, const uint8_t *end, uint8_t flip, int64_t *value_out)
{
    unsigned head, count;
    uint64_t bits;
    int64_t value;

    if (from >= end)
        return NULL;
    head = (uint8_t)(*from++ ^ flip);
    if (head >= KEYCODE_INT_DIRECT && head < KEYCODE_INT_ABOVE) {
        *value_out = (int64_t)(head - KEYCODE_INT_DIRECT) + KEYCODE_INT_DIRECT_LOW;
        return from;
    }
    if (head >= KEYCODE_INT_ABOVE + 8 || head < KEYCODE_INT_DIRECT - 8)
        return NULL;
    count = head >= KEYCODE_INT_ABOVE ? head - KEYCODE_INT_ABOVE + 1 : KEYCODE_INT_DIRECT - head;
    if ((size_t)(end - from) < count)
        return NULL;
    bits = be_get(from, count, flip);
    if (head >= KEYCODE_INT_ABOVE) {
        value = (int64_t)bits;
        if (value <= KEYCODE_INT_DIRECT_HIGH || bytes_of(bits) != count)
            return NULL;
    } else {
        if (count < 8)
            bits |= UINT64_MAX << (8 * count);
        value = (int64_t)bits;
        if (value >= KEYCODE_INT_DIRECT_LOW || bytes_of(~bits) != count)
            return NULL;
    }
    *value_out = value;
    return from + count;
}

uint8_t *
keycode_double_put(uint8_t *to, double value)
{
    const uint64_t sign = UINT64_C(1) << 63, infinity = UINT64_C(0x7ff) << 52;
    uint64_t bits;

    /* By its bits alone: what arithmetic and comparisons make of a value depends on how the thread
     * rounds, and on whether it takes denormal numbers for 0. */
    memcpy(&bits, &value, sizeof(bits));
    if ((bits & ~sign) > infinity)
        bits = KEYCODE_DOUBLE_NAN;
    else if (bits == sign) /* -0.0 is 0.0 */
        bits = sign;
    else
        bits ^= bits >> 63 ? UINT64_MAX : sign;
    ftk_put_be64(to, bits);
    return to + 8;
}

const uint8_t *
keycode_double_get(const uint8_t *from, const uint8_t *end, uint8_t flip, double *value_out)
{
    uint64_t bits;

    if (end - from < 8)
        return NULL;
    bits = be_get(from, 8, flip);
    /* -infinity is 00 0f ff ...; infinity is ff f0 00 ...; -0.0 would be 7f ff ... */
    if (bits < UINT64_C(0x000fffffffffffff) || bits == UINT64_C(0x7fffffffffffffff) ||
        (bits > UINT64_C(0xfff0000000000000) && bits != KEYCODE_DOUBLE_NAN))
        return NULL;
    bits ^= bits >> 63 ? UINT64_C(1) << 63 : UINT64_MAX;
    memcpy(value_out, &bits, sizeof(bits));
    return from + 8;
}

uint8_t *
keycode_bool_put(uint8_t *to, bool value)
{
    *to = value ? 2 : 1;
    return to + 1;
}

/* ---- texts ----------------------------------------------------------------------------------- */

/* Not 0 when one of the 8 bytes is below 3; the lowest bit that is set is in the lowest of them. */
static inline uint64_t
word_specials(uint64_t word)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);

    return (word - 3 * ones) & ~word & (0x80 * ones);
}

uint8_t *
keycode_text_put(uint8_t *to, const void *text, size_t text_bytes, size_t limit,
                 bool *truncated_inout)
{
    const uint8_t *from = text;
    const uint8_t *from_end = from + text_bytes;
    const uint8_t *to_last = to + limit - KEYCODE_CUT_BYTES; /* kept for the end */
    uint64_t word;

    FTK_ASSERT(limit >= KEYCODE_TEXT_LIMIT_MIN); /* so there is room for an end */
    FTK_ASSERT(text != NULL || text_bytes == 0);
    if (keycode_plain_put(to, text, text_bytes, limit))
        return to + text_bytes + 1;
    while (from_end - from >= 8 && to_last - to >= 8) {
        memcpy(&word, from, 8);
        if (word_specials(word) != 0)
            break;
        memcpy(to, &word, 8);
        from += 8;
        to += 8;
    }
    for (; from < from_end; from++) {
        if (*from > KEYCODE_ESCAPE) {
            if (to_last - to < 1)
                break;
        } else {
            if (to_last - to < 2)
                break;
            *to++ = KEYCODE_ESCAPE;
            *to++ = (uint8_t)(*from + 1);
            continue;
        }
        *to++ = *from;
    }
    FTK_DEBUG_ASSERT(to <= to_last);
    if (from < from_end) {
        *truncated_inout = true;
        *to++ = KEYCODE_ESCAPE;
        *to++ = 0;
        return be_put(to, ftk_checksum(text, text_bytes, 0), 8);
    }
    *to++ = KEYCODE_END;
    return to;
}

const uint8_t *
keycode_text_get(const uint8_t *from, const uint8_t *end, uint8_t flip, uint8_t *buffer,
                 size_t *text_bytes_out, bool *truncated_out)
{
    uint8_t *to = buffer;
    uint8_t byte;

    *truncated_out = false;
    for (; end - from >= 8; from += 8, to += 8) {
        uint64_t word = ftk_get_le64(from) ^ (flip != 0 ? UINT64_MAX : 0);
        uint64_t specials = word_specials(word);
        ftk_put_le64(to, word);
        if (specials != 0) {
            from += __builtin_ctzll(specials) / 8;
            to += __builtin_ctzll(specials) / 8;
            break;
        }
    }
    while (from < end) {
        byte = (uint8_t)(*from++ ^ flip);
        if (byte > KEYCODE_ESCAPE) {
            *to++ = byte;
            continue;
        }
        if (byte == KEYCODE_ESCAPE) {
            if (from == end)
                return NULL;
            byte = (uint8_t)(*from++ ^ flip);
            if (byte > KEYCODE_ESCAPE + 1)
                return NULL;
            if (byte != 0) {
                *to++ = (uint8_t)(byte - 1);
                continue;
            }
            *truncated_out = true;
            if (end - from < KEYCODE_CUT_BYTES - 2)
                return NULL;
            from += KEYCODE_CUT_BYTES - 2;
        } else if (byte != KEYCODE_END) {
            return NULL;
        }
        *text_bytes_out = (size_t)(to - buffer);
        return from;
    }
    return NULL;
}

/* ---- values of any type ---------------------------------------------------------------------- */

/* The floor of a double, from its bits alone.  False: it is NaN, or beyond an int64_t. */
static bool
double_floor(double value, int64_t *floor_out, bool *whole_out)
{
    uint64_t bits, mantissa, magnitude;
    bool negative;
    int shift;

    memcpy(&bits, &value, sizeof(bits));
    negative = bits >> 63;
    shift = 1075 - (int)(bits >> 52 & 0x7ff); /* the value is mantissa / 2^shift */
    mantissa = (bits & ((UINT64_C(1) << 52) - 1)) | (uint64_t)(shift != 1075) << 52;
    if (shift < -10 && bits != UINT64_C(0xc3e0000000000000)) /* that is -2^63 */
        return false;
    magnitude = shift <= 0 ? mantissa << -shift : shift < 64 ? mantissa >> shift : 0;
    *whole_out = shift <= 0 || (shift < 64 ? magnitude << shift : 0) == mantissa;
    *floor_out = (int64_t)(negative ? 0 - magnitude - !*whole_out : magnitude);
    return true;
}

bool
keycode_double_is_int(double value, int64_t *value_out)
{
    bool whole;

    return double_floor(value, value_out, &whole) && whole;
}

static uint8_t *
any_number_put(uint8_t *to, const kiln_datum *value)
{
    int64_t floor = value->integer;
    bool whole = true;

    if (value->type == KILN_DOUBLE && !double_floor(value->real, &floor, &whole)) {
        uint8_t *end = keycode_double_put(to + 1, value->real);

        to[0] = to[1] < 0x80 ? KEYCODE_ANY_LOW : KEYCODE_ANY_HIGH;
        return end;
    }
    to = keycode_int_put(to, floor);
    *to++ = !whole;
    return whole ? to : keycode_double_put(to, value->real);
}

uint8_t *
keycode_any_put(uint8_t *to, const kiln_datum *value, size_t limit, bool *truncated_inout)
{
    switch (value->type) {
    case KILN_DATUM_NULL: return keycode_missing_put(to, KILN_ANY);
    case KILN_TEXT:
    case KILN_BYTES:
        *to = value->type == KILN_TEXT ? KEYCODE_ANY_TEXT : KEYCODE_ANY_BYTES;
        return keycode_text_put(to + 1, value->data, value->size, limit, truncated_inout);
    case KILN_BOOL: *to = KEYCODE_ANY_BOOL; return keycode_bool_put(to + 1, value->integer != 0);
    case KILN_DATETIME: *to = KEYCODE_ANY_DATETIME; return keycode_int_put(to + 1, value->integer);
    case KILN_GROUP: *to = KEYCODE_ANY_GROUP; return to + 1;
    default: FTK_ASSERT(value->type == KILN_INT || value->type == KILN_DOUBLE);
    }
    return any_number_put(to, value);
}

int
keycode_any_compare(const kiln_datum *a, const kiln_datum *b)
{
    const kiln_datum *values[2] = {a, b};
    uint8_t keys[2][1 + KEYCODE_TEXT_LIMIT_MIN];
    size_t sizes[2];
    bool truncated;

    if (a->type == b->type && (a->type == KILN_TEXT || a->type == KILN_BYTES))
        return ftk_bytes_compare(a->data, a->size, b->data, b->size);
    if (a->type == KILN_INT && b->type == KILN_INT)
        return (a->integer > b->integer) - (a->integer < b->integer);
    for (size_t i = 0; i < 2; i++) {
        kiln_datum value = *values[i];

        value.size = 0; /* the type of a text decides */
        sizes[i] = (size_t)(keycode_any_put(keys[i], &value, KEYCODE_TEXT_LIMIT_MIN, &truncated) -
                            keys[i]);
    }
    return ftk_bytes_compare(keys[0], sizes[0], keys[1], sizes[1]);
}

FTK_NOINLINE const uint8_t *
any_get(const uint8_t *from, const uint8_t *end, bool descending, uint8_t *buffer,
        struct keycode_part *part_out)
{
    static const uint8_t types[] = {KILN_DOUBLE, KILN_TEXT, KILN_BYTES, KILN_BOOL, KILN_DATETIME};
    const uint8_t flip = descending ? 0xff : 0, first = *from ^ flip;
    kiln_type type = KILN_DOUBLE;

    if (first >= KEYCODE_ANY_GROUP) {
        part_out->type = KILN_GROUP;
        return first == KEYCODE_ANY_GROUP ? from + 1 : NULL;
    }
    if (first >= KEYCODE_ANY_HIGH) {
        type = (kiln_type)types[first - KEYCODE_ANY_HIGH];
    } else if (first != KEYCODE_ANY_LOW) {
        part_out->type = KILN_INT;
        from = keycode_int_get(from, end, flip, &part_out->integer);
        if (from == NULL || from == end || (*from ^ flip) > 1)
            return NULL;
        if (*from == flip)
            return from + 1;
    }
    from = keycode_part_get(from + 1, end, type, descending, buffer, part_out);
    return part_out->type != 0 ? from : NULL;
}

/* ---- any part -------------------------------------------------------------------------------- */

uint8_t *
keycode_missing_put(uint8_t *to, kiln_type type)
{
    *to++ = 0;
    if (type == KILN_DOUBLE)
        *to++ = 0;
    return to;
}

const uint8_t *
keycode_part_get(const uint8_t *from, const uint8_t *end, kiln_type type, bool descending,
                 uint8_t *buffer, struct keycode_part *part_out)
{
    uint8_t flip = descending ? 0xff : 0;
    uint8_t byte;

    memset(part_out, 0, sizeof(*part_out));
    if (from >= end)
        return NULL;
    byte = (uint8_t)(*from ^ flip);
    if (byte == 0 && type != KILN_DOUBLE)
        return from + 1;
    part_out->type = type;
    switch (type) {
    case KILN_TEXT:
    case KILN_BYTES:
        part_out->text = buffer;
        return keycode_text_get(from, end, flip, buffer, &part_out->text_bytes,
                                &part_out->truncated);
    case KILN_INT:
    case KILN_DATETIME: return keycode_int_get(from, end, flip, &part_out->integer);
    case KILN_DOUBLE:
        if (byte == 0 && end - from >= 2 && (uint8_t)(from[1] ^ flip) == 0) {
            part_out->type = 0;
            return from + 2;
        }
        return keycode_double_get(from, end, flip, &part_out->real);
    case KILN_BOOL: part_out->integer = byte - 1; return byte <= 2 ? from + 1 : NULL;
    case KILN_ANY: return any_get(from, end, descending, buffer, part_out);
    default: return NULL;
    }
}
