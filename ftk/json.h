/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/json.h -- what the programs need beside jansson to make JSON (RFC 8259).  All is inline, for
 * the library itself does not link jansson.
 *
 * A value is NULL when memory was refused, and so becomes whatever it is put into: a caller makes a
 * row of calls and asks once, when it prints.  Values that are passed are moved, also on failure.
 */
#ifndef FTK_JSON_H
#define FTK_JSON_H

#include <inttypes.h>
#include <jansson.h>
#include <math.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "ftk/buffer.h"
#include "ftk/text.h"

/* A text of any bytes, such as a path: a byte that is not UTF-8 becomes U+FFFD.  NULL: null. */
static inline json_t *
ftk_json_text(const char *text)
{
    struct ftk_buffer mended = {0};
    json_t *value = NULL;

    if (text == NULL)
        return json_null();
    while (*text != 0) {
        size_t bytes = ftk_utf8_bytes(text);

        ftk_buffer_add(&mended, bytes > 0 ? text : "\xef\xbf\xbd", bytes > 0 ? bytes : 3);
        text += bytes > 0 ? bytes : 1;
    }
    if (!mended.failed)
        value = json_stringn(mended.size > 0 ? (const char *)mended.bytes : "", mended.size);
    ftk_buffer_release(&mended);
    return value;
}

/* From 2^63 on, which jansson has no integers for, a string of its digits. */
static inline json_t *
ftk_json_count(uint64_t count)
{
    return count <= INT64_MAX ? json_integer((json_int_t)count) : json_sprintf("%" PRIu64, count);
}

/* null when it is not finite. */
static inline json_t *
ftk_json_real(double number)
{
    return isfinite(number) ? json_real(number) : json_null();
}

static inline void
ftk_json_set(json_t **object_inout, const char *key, json_t *value)
{
    if (json_object_set_new(*object_inout, key, value) == 0)
        return;
    json_decref(*object_inout);
    *object_inout = NULL;
}

static inline void
ftk_json_append(json_t **array_inout, json_t *value)
{
    if (json_array_append_new(*array_inout, value) == 0)
        return;
    json_decref(*array_inout);
    *array_inout = NULL;
}

/* The value and a line feed; flags: jansson's.  false: memory was refused.  Errors of `out` stay
 * for ferror to tell. */
static inline bool
ftk_json_print(FILE *out, json_t *value, size_t flags)
{
    bool good = value != NULL && (json_dumpf(value, out, flags) == 0 || ferror(out));

    if (good)
        putc('\n', out);
    json_decref(value);
    return good;
}

#endif
