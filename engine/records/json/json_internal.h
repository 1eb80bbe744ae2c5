/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/json/json_internal.h -- what the JSON reader and writer share. */
#ifndef ENGINE_JSON_INTERNAL_H
#define ENGINE_JSON_INTERNAL_H

#include <string.h>

#include "ftk/buffer.h"
#include "kiln.h"

#define JSON_KEY_ID "$id"
#define JSON_KEY_VERSION "$version"
#define JSON_KEY_ITEMS "$items"
/* Readers that keep numbers as doubles round integers beyond this (RFC 7493, 2.2). */
#define JSON_INTEGER_SAFE INT64_C(9007199254740991)

/* ---- json_value.c ---------------------------------------------------------------------------- */

/* Text for the caller's buffer.  What does not fit is only counted. */
struct json_out {
    char *buffer;
    size_t capacity, size;
};

static inline void
json__put(struct json_out *out, const void *text, size_t size)
{
    if (size > 0 && out->size < out->capacity && size < out->capacity - out->size)
        memcpy(out->buffer + out->size, text, size);
    out->size += size;
}

static inline void
json__puts(struct json_out *out, const char *text)
{
    json__put(out, text, strlen(text));
}

/* Returns FTK_INVALID if the caller's arguments are unusable. */
ftk_status json__out_begin(struct json_out *out, char *buffer, size_t capacity, size_t *size_out);
/* Terminate the text and report its size.  Returns FTK_TRUNCATED if it did not fit. */
ftk_status json__out_end(const struct json_out *out, size_t *size_out);

void json__unsigned_put(struct json_out *out, uint64_t number);
/* The text form of an item that is no group. */
void json__text_put(struct json_out *out, const kiln_item *item);
/* Format a finite number with the fewest of 15, 16 or 17 digits that identify it. */
enum { JSON_DOUBLE_BYTES = 32 };
size_t json__double_format(char text[JSON_DOUBLE_BYTES], double number);

const char *json__type_name(kiln_type type);
/* The key of a tagged value, such as "$bytes"; NULL if the type has none.  And the reverse. */
const char *json__tag_of(kiln_type type);
kiln_type json__tag_type(const char *key);
/* Is this a reserved key, such as "$id", with any number of further dollar signs before it? */
bool json__key_is_special(const char *key);

#endif
