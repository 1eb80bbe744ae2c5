/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/json_scan.c -- see json_scan.h. */
#include "ftk/json_scan.h"

#include <string.h>

ftk_status
ftk_json_expected(const struct ftk_json_scan *json, const char *what)
{
    enum { SHOWN_BYTES = 12 };
    const char *at = json->at;
    size_t bytes;

    if (at >= json->end)
        return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s, but the text ends", what);
    while (at - json->at < SHOWN_BYTES && (uint8_t)*at >= ' ' && *at != 0x7f &&
           (bytes = ftk_utf8_bytes(at)) > 0)
        at += bytes;
    if (at == json->at)
        return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s near byte 0x%02x", what,
                        (uint8_t)*at);
    return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s near '%.*s'", what,
                    (int)(at - json->at), json->at);
}

/* ---- strings --------------------------------------------------------------------------------- */

/* The code unit of "\uXXXX", or -1. */
static int32_t
unit_read(const char *at)
{
    int32_t unit = 0;

    if (at[0] != '\\' || at[1] != 'u')
        return -1;
    for (int i = 2; i < 6; i++) {
        int letter = at[i] | 0x20;

        if (at[i] >= '0' && at[i] <= '9')
            unit = unit * 16 + at[i] - '0';
        else if (letter >= 'a' && letter <= 'f')
            unit = unit * 16 + letter - 'a' + 10;
        else
            return -1;
    }
    return unit;
}

static void
code_point_add(struct ftk_buffer *buffer, uint32_t code)
{
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

    ftk_buffer_u8(buffer, (uint8_t)(leads[more] | code >> 6 * more));
    while (more-- > 0)
        ftk_buffer_u8(buffer, (uint8_t)(0x80 | (code >> 6 * more & 0x3f)));
}

static ftk_status
escape_take(struct ftk_json_scan *json, struct ftk_buffer *buffer)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const char *letter = memchr(letters, json->at[1], sizeof(letters) - 1);
    int32_t unit = unit_read(json->at), low;

    if (letter != NULL) {
        ftk_buffer_u8(buffer, (uint8_t)meanings[letter - letters]);
        json->at += 2;
        return FTK_OK;
    }
    if (unit < 0)
        return ftk_json_expected(json, "an escape such as \\n or \\u00e9");
    if (unit >= 0xd800 && unit < 0xe000) {
        low = unit_read(json->at + 6);
        if (unit >= 0xdc00 || low < 0xdc00 || low >= 0xe000)
            return ftk_json_expected(json, "both halves of a surrogate pair");
        unit = 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
        json->at += 6;
    }
    code_point_add(buffer, (uint32_t)unit);
    json->at += 6;
    return FTK_OK;
}

ftk_status
ftk_json_string(struct ftk_json_scan *json, struct ftk_buffer *buffer, struct ftk_text *text_out)
{
    const char *start = json->at + 1, *stop = ftk_json_string_stop(start);
    ftk_status rc = FTK_OK;

    if (FTK_LIKELY(*stop == '"')) {
        *text_out = (struct ftk_text){start, (size_t)(stop - start)};
        json->at = stop + 1;
        return FTK_OK;
    }
    ftk_buffer_clear(buffer);
    for (;; start = json->at, stop = ftk_json_string_stop(start)) {
        ftk_buffer_add(buffer, start, (size_t)(stop - start));
        json->at = stop;
        if (*stop == '"')
            break;
        FTK_TRY(*stop == '\\' ? escape_take(json, buffer)
                              : ftk_json_expected(json, "'\"' before a control character"));
    }
    json->at++;
    *text_out = (struct ftk_text){(const char *)buffer->bytes, buffer->size};
    rc = ftk_buffer_status(buffer);
out:
    return rc;
}

/* ---- other values ---------------------------------------------------------------------------- */

/* One or more digits; NULL if there is none. */
static inline const char *
digits_skip(const char *at)
{
    const char *start = at;

    while (*at >= '0' && *at <= '9')
        at++;
    return at > start ? at : NULL;
}

ftk_status
ftk_json_literal(struct ftk_json_scan *json, struct ftk_text *text_out)
{
    static const char *const words[] = {"true", "false", "null", "NaN", "Infinity", "-Infinity"};
    const char *at = json->at + (*json->at == '-');

    at = *at == '0' ? at + 1 : digits_skip(at);
    if (at != NULL && *at == '.')
        at = digits_skip(at + 1);
    if (at != NULL && (*at == 'e' || *at == 'E'))
        at = digits_skip(at + 1 + (at[1] == '+' || at[1] == '-'));
    for (size_t i = 0; at == NULL && i < sizeof(words) / sizeof(words[0]); i++)
        if (*json->at == words[i][0] && strncmp(json->at, words[i], strlen(words[i])) == 0)
            at = json->at + strlen(words[i]);
    if (at == NULL)
        return ftk_json_expected(json, "a value");
    *text_out = (struct ftk_text){json->at, (size_t)(at - json->at)};
    json->at = at;
    if (FTK_UNLIKELY(text_out->size == 2 && at[-2] == '-' && at[-1] == '0'))
        *text_out = (struct ftk_text){at - 1, 1};
    return FTK_OK;
}

/* ---- arrays ---------------------------------------------------------------------------------- */

bool
ftk_json_is_written_array(struct ftk_text text, bool has_texts)
{
    bool in_string = false;

    if (text.size == 0 || text.bytes[0] != '[')
        return false;
    for (size_t i = 0; i < text.size; i++) {
        const char c = text.bytes[i];

        if (c == '"')
            in_string = !in_string;
        else if (in_string)
            i += c == '\\';
        else if ((uint8_t)c <= ' ' || (has_texts && strchr("[],null", c) == NULL))
            return false;
    }
    return true;
}
