/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/keycode.h -- order-preserving encodings of the parts of an index key.
 *
 * The bytes are defined in engine/records/codec/records_format.h (4).  Encoders write at `to`,
 * where there must be room for the largest encoding, and return the byte after.  Decoders take
 * `flip`, 0x00 or 0xff: the latter reads a descending part (inverted bytes); they return the byte
 * after the part, or NULL when [from, end) does not begin with a well-formed part.
 */
#ifndef ENGINE_KEYCODE_H
#define ENGINE_KEYCODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/records/codec/records_format.h"
#include "ftk/bytes_short.h"

/* Numbers of containers and records, up to KEYCODE_NUMBER_BYTES_MAX bytes. */
uint8_t *keycode_number_put(uint8_t *to, uint64_t number);
const uint8_t *keycode_number_get(const uint8_t *from, const uint8_t *end, uint64_t *number_out);

/* KILN_INT and KILN_DATETIME. */
uint8_t *keycode_int_put(uint8_t *to, int64_t value);
const uint8_t *keycode_int_get(const uint8_t *from, const uint8_t *end, uint8_t flip,
                               int64_t *value_out);

uint8_t *keycode_double_put(uint8_t *to, double value);
const uint8_t *keycode_double_get(const uint8_t *from, const uint8_t *end, uint8_t flip,
                                  double *value_out);

uint8_t *keycode_bool_put(uint8_t *to, bool value);

/*
 * KILN_TEXT and KILN_BYTES: at most `limit` bytes, limit >= KEYCODE_TEXT_LIMIT_MIN.
 * *truncated_inout becomes true when only the beginning fits.
 */
uint8_t *keycode_text_put(uint8_t *to, const void *text, size_t text_bytes, size_t limit,
                          bool *truncated_inout);

/* The same in text_bytes + 1 bytes, if the text has 4 to 16 and none of them needs an escape. */
static inline bool
keycode_plain_put(uint8_t *to, const void *text, size_t text_bytes, size_t limit)
{
    const uint32_t ones = 0x01010101;
    uint32_t specials = 0;
    struct ftk_quad quad;

    if (text_bytes - 4 > 12 || text_bytes + KEYCODE_CUT_BYTES > limit)
        return false;
    quad = ftk_quad_get(text, text_bytes);
    for (size_t i = 0; i < 4; i++)
        specials |= (quad.words[i] - 3 * ones) & ~quad.words[i];
    if ((specials & 0x80 * ones) != 0)
        return false;
    ftk_quad_put(to, quad, text_bytes);
    to[text_bytes] = KEYCODE_END;
    return true;
}

/* shapes: buffer has room for end - from bytes. */
const uint8_t *keycode_text_get(const uint8_t *from, const uint8_t *end, uint8_t flip,
                                uint8_t *buffer, size_t *text_bytes_out, bool *truncated_out);

/* A value of a KILN_ANY field: at most 1 + limit bytes.  The rest is as for keycode_text_put. */
uint8_t *keycode_any_put(uint8_t *to, const kiln_datum *value, size_t limit, bool *truncated_inout);
/* The order of these keys, were no text truncated.  Null is the least. */
int keycode_any_compare(const kiln_datum *a, const kiln_datum *b);
/* Is the double a whole number that an int64_t holds?  -0.0 is. */
bool keycode_double_is_int(double value, int64_t *value_out);

static inline kiln_datum
keycode_datum_of(const kiln_item *item)
{
    if (item->type == KILN_TEXT || item->type == KILN_BYTES)
        return (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
    if (item->type == KILN_DOUBLE)
        return (kiln_datum){KILN_DOUBLE, .real = item->real};
    return (kiln_datum){item->type, .integer = item->integer};
}

/* A missing value of the type. */
uint8_t *keycode_missing_put(uint8_t *to, kiln_type type);

/* One decoded part. */
struct keycode_part {
    kiln_type type;  /* 0: no value */
    bool truncated;  /* of a text: only its beginning is here */
    int64_t integer; /* int, date-time, bool */
    double real;
    const uint8_t *text; /* in the caller's buffer */
    size_t text_bytes;
};
/* Any part, a missing one too.  shapes: buffer has room for end - from bytes. */
const uint8_t *keycode_part_get(const uint8_t *from, const uint8_t *end, kiln_type type,
                                bool descending, uint8_t *buffer, struct keycode_part *part_out);

/* Make a part descending (or ascending again). */
static inline void
keycode_invert(uint8_t *from, const uint8_t *to)
{
    for (; from < to; from++)
        *from = (uint8_t) ~*from;
}

/* The largest encoding of a type; of texts: limit. */
static inline size_t
keycode_bytes_max(kiln_type type, size_t limit)
{
    switch (type) {
    case KILN_TEXT:
    case KILN_BYTES: return limit;
    case KILN_ANY: return 1 + limit;
    case KILN_DOUBLE: return KEYCODE_DOUBLE_BYTES;
    case KILN_BOOL: return 1;
    default: return KEYCODE_INT_BYTES_MAX;
    }
}

#endif
