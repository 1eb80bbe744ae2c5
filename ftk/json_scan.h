/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/json_scan.h -- the tokens of JSON (RFC 8259), for kiln_record_from_json and the loader.
 *
 * A number stays text until the type of its field is known.  jansson converts it first, allocates
 * every value, and keeps no positions.
 *
 * The text must be followed by FTK_JSON_PADDING zero bytes, so that no scan needs a bounds check.
 * The caller validates its UTF-8.
 */
#ifndef FTK_JSON_SCAN_H
#define FTK_JSON_SCAN_H

#include "ftk/buffer.h"
#include "ftk/bytes.h"
#include "ftk/text.h"

enum { FTK_JSON_PADDING = 8 };

struct ftk_json_scan {
    const char *at, *end; /* after an error `at` is its position */
};

/* Skip white space and return the next character; 0 at the end. */
static inline char
ftk_json_peek(struct ftk_json_scan *json)
{
    while (*json->at <= ' ' &&
           (*json->at == ' ' || *json->at == '\n' || *json->at == '\r' || *json->at == '\t'))
        json->at++;
    return *json->at;
}

/* The next quote, backslash or control character, eight bytes at a time. */
static inline const char *
ftk_json_string_stop(const char *at)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);

    for (;; at += 8) {
        uint64_t word = ftk_get_le64((const uint8_t *)at);
        uint64_t stops =
            ((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones) | (word - ones * ' ');

        stops &= ~word & ones * 0x80;
        if (stops != 0)
            return at + __builtin_ctzll(stops) / 8;
    }
}

/* Returns FTK_INVALID, with a message that says what was expected at json->at. */
ftk_status ftk_json_expected(const struct ftk_json_scan *json, const char *what);
/* Read the string whose quote is at json->at.  It is borrowed from the text or from `buffer`. */
ftk_status ftk_json_string(struct ftk_json_scan *json, struct ftk_buffer *buffer,
                           struct ftk_text *text_out);
/* Read a number, true, false or null; also NaN and Infinity, which Python writes.  "-0" is an
 * integer, and is returned as "0". */
ftk_status ftk_json_literal(struct ftk_json_scan *json, struct ftk_text *text_out);

/* Could this JSON text be an array as kiln writes it?  That has no spaces outside its strings.
 * With `has_texts`, all its values are strings or null.  The text needs no padding. */
bool ftk_json_is_written_array(struct ftk_text text, bool has_texts);

#endif
