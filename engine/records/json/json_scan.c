/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/json/json_scan.c -- the tokens of JSON (RFC 8259).
 *
 * A number stays text until the type of its field is known.  jansson, which the commands use for
 * their reports, converts it first and rejects a whole number beyond 64 bits.
 */
#include "engine/records/codec/record_utf8.h"
#include "engine/records/json/json_internal.h"

char
json__peek(struct json_scan *scan)
{
    for (; scan->at < scan->end; scan->at++)
        if (*scan->at != ' ' && *scan->at != '\n' && *scan->at != '\r' && *scan->at != '\t')
            return *scan->at;
    return 0;
}

bool
json__accept(struct json_scan *scan, char character)
{
    bool found = json__peek(scan) == character;

    scan->at += found;
    return found;
}

ftk_status
json__expected(const struct json_scan *scan, const char *what)
{
    if (scan->at == scan->end)
        return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s, but the text ends", what);
    if (*scan->at >= ' ' && *scan->at <= '~')
        return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s, found '%c'", what, *scan->at);
    return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s, found byte 0x%02x", what,
                    (uint8_t)*scan->at);
}

/* Consume these characters if they are next, without skipping white space. */
static bool
follows(struct json_scan *scan, const char *text)
{
    size_t size = strlen(text);
    bool found = (size_t)(scan->end - scan->at) >= size && memcmp(scan->at, text, size) == 0;

    scan->at += found ? size : 0;
    return found;
}

/* ---- strings --------------------------------------------------------------------------------- */

static bool
hex_read(struct json_scan *scan, uint32_t *unit_out)
{
    *unit_out = 0;
    for (int i = 0; i < 4; i++, scan->at++) {
        int digit = scan->at < scan->end ? *scan->at : 0, letter = digit | 0x20;

        if (digit >= '0' && digit <= '9')
            *unit_out = *unit_out * 16 + (uint32_t)(digit - '0');
        else if (letter >= 'a' && letter <= 'f')
            *unit_out = *unit_out * 16 + (uint32_t)(letter - 'a' + 10);
        else
            return false;
    }
    return true;
}

static void
utf8_add(struct ftk_buffer *out, uint32_t code)
{
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

    ftk_buffer_u8(out, (uint8_t)(leads[more] | code >> (6 * more)));
    while (more-- > 0)
        ftk_buffer_u8(out, (uint8_t)(0x80 | (code >> (6 * more) & 0x3f)));
}

/* What follows a backslash. */
static ftk_status
escape_read(struct json_scan *scan)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const char *letter =
        scan->at < scan->end ? memchr(letters, *scan->at, sizeof(letters) - 1) : NULL;
    uint32_t code, low;

    if (letter != NULL) {
        scan->at++;
        ftk_buffer_u8(&scan->unescaped, (uint8_t)meanings[letter - letters]);
        return FTK_OK;
    }
    if (!follows(scan, "u") || !hex_read(scan, &code))
        return json__expected(scan, "an escape such as \\n or \\u00e9");
    if (code >= 0xd800 && code < 0xe000) {
        if (code >= 0xdc00 || !follows(scan, "\\u") || !hex_read(scan, &low) || low < 0xdc00 ||
            low >= 0xe000)
            return FTK_FAIL(FTK_INVALID, "\\u%04x is half of a surrogate pair", code);
        code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    utf8_add(&scan->unescaped, code);
    return FTK_OK;
}

/* Move past the characters that stand for themselves. */
static ftk_status
plain_skip(struct json_scan *scan)
{
    const char *start = scan->at, *at = start;
    uint8_t bits = 0;
    size_t valid;

    while (at < scan->end && *at != '"' && *at != '\\' && (uint8_t)*at >= ' ')
        bits |= (uint8_t)*at++;
    valid = bits < 0x80 ? (size_t)(at - start) : record_utf8_check(start, (size_t)(at - start));
    scan->at = start + valid;
    if (scan->at < at)
        return FTK_FAIL(FTK_INVALID, "byte 0x%02x is not UTF-8, the encoding of JSON",
                        (uint8_t)*scan->at);
    return FTK_OK;
}

/* What follows the opening quote. */
static ftk_status
string_read(struct json_scan *scan, struct json_scalar *string)
{
    const char *start = scan->at;
    ftk_status rc;

    FTK_TRY(plain_skip(scan));
    *string = (struct json_scalar){JSON_IS_STRING, start, (size_t)(scan->at - start)};
    if (follows(scan, "\""))
        goto out;
    ftk_buffer_clear(&scan->unescaped);
    ftk_buffer_add(&scan->unescaped, start, string->size);
    while (follows(scan, "\\")) {
        FTK_TRY(escape_read(scan));
        start = scan->at;
        FTK_TRY(plain_skip(scan));
        ftk_buffer_add(&scan->unescaped, start, (size_t)(scan->at - start));
    }
    FTK_TRY(follows(scan, "\"") ? ftk_buffer_status(&scan->unescaped)
                                : json__expected(scan, "the end of the string"));
    string->text = (const char *)scan->unescaped.bytes;
    string->size = scan->unescaped.size;
out:
    return rc;
}

/* ---- numbers and words ----------------------------------------------------------------------- */

static bool
digits_skip(struct json_scan *scan)
{
    const char *start = scan->at;

    while (scan->at < scan->end && *scan->at >= '0' && *scan->at <= '9')
        scan->at++;
    return scan->at > start;
}

static ftk_status
number_read(struct json_scan *scan, enum json_kind *kind_out)
{
    bool negative = follows(scan, "-"), good = true;

    *kind_out = JSON_IS_WHOLE;
    if (!follows(scan, "0") && !digits_skip(scan))
        return json__expected(scan, negative ? "a digit" : "a value");
    if (follows(scan, ".")) {
        *kind_out = JSON_IS_REAL;
        good = digits_skip(scan);
    }
    if (good && (follows(scan, "e") || follows(scan, "E"))) {
        *kind_out = JSON_IS_REAL;
        if (!follows(scan, "+"))
            (void)follows(scan, "-");
        good = digits_skip(scan);
    }
    return good ? FTK_OK : json__expected(scan, "a digit");
}

ftk_status
json__scalar(struct json_scan *scan, struct json_scalar *scalar)
{
    ftk_status rc = FTK_OK;

    if (json__accept(scan, '"'))
        return string_read(scan, scalar);
    scalar->text = scan->at;
    if (follows(scan, "null"))
        scalar->kind = JSON_IS_NULL;
    else if (follows(scan, "true") || follows(scan, "false"))
        scalar->kind = JSON_IS_BOOL;
    else
        rc = number_read(scan, &scalar->kind);
    scalar->size = (size_t)(scan->at - scalar->text);
    return rc;
}
