/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_json_tokens.c -- the syntax of JSON (RFC 8259), and where records end.
 *
 * The loader does not use jansson, which allocates every value and keeps neither the digits of a
 * number nor the place of a member.  All text here is followed by INPUT_PADDING zero bytes.
 */
#include <string.h>

#include "utils/input/input_internal.h"

enum { DEPTH_MAX = 512 };

ftk_status
input__json_expected(const struct input_json *json, const char *what)
{
    struct input_text near = {json->at, strcspn(json->at, "\r\n")};
    char shown[INPUT_SHOWN_MAX];

    if (json->at >= json->end)
        return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s, but the text ends", what);
    near.size = near.size < 12 ? near.size : 12;
    return FTK_FAIL(FTK_INVALID, "this is not JSON: expected %s near '%s'", what,
                    input__show(shown, near));
}

/* ---- strings --------------------------------------------------------------------------------- */

/* The next quote, backslash or control character, eight bytes at a time. */
static inline const char *
string_stop(const char *at)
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
escape_take(struct input_json *json, struct ftk_buffer *buffer)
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
        return input__json_expected(json, "an escape such as \\n or \\u00e9");
    if (unit >= 0xd800 && unit < 0xe000) {
        low = unit_read(json->at + 6);
        if (unit >= 0xdc00 || low < 0xdc00 || low >= 0xe000)
            return input__json_expected(json, "both halves of a surrogate pair");
        unit = 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
        json->at += 6;
    }
    code_point_add(buffer, (uint32_t)unit);
    json->at += 6;
    return FTK_OK;
}

ftk_status
input__json_string(struct input_json *json, struct ftk_buffer *buffer, struct input_text *text_out)
{
    const char *start = json->at + 1, *stop = string_stop(start);
    ftk_status rc = FTK_OK;

    if (FTK_LIKELY(*stop == '"')) {
        *text_out = (struct input_text){start, (size_t)(stop - start)};
        json->at = stop + 1;
        return FTK_OK;
    }
    ftk_buffer_clear(buffer);
    for (;; start = json->at, stop = string_stop(start)) {
        ftk_buffer_add(buffer, start, (size_t)(stop - start));
        json->at = stop;
        if (*stop == '"')
            break;
        FTK_TRY(*stop == '\\' ? escape_take(json, buffer)
                              : input__json_expected(json, "'\"' before a control character"));
    }
    json->at++;
    *text_out = (struct input_text){(const char *)buffer->bytes, buffer->size};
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
input__json_literal(struct input_json *json, struct input_text *text_out)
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
        return input__json_expected(json, "a value");
    *text_out = (struct input_text){json->at, (size_t)(at - json->at)};
    json->at = at;
    return FTK_OK;
}

/* A key and its colon. */
static ftk_status
key_take(struct input_json *json, struct ftk_buffer *buffer, struct input_text *key_out)
{
    ftk_status rc;

    if (input__json_peek(json) != '"')
        return input__json_expected(json, "a key in double quotes");
    FTK_TRY(input__json_string(json, buffer, key_out));
    if (input__json_peek(json) != ':')
        FTK_TRY(input__json_expected(json, "':'"));
    json->at++;
out:
    return rc;
}

static ftk_status
value_skip(struct input_json *json, struct ftk_buffer *buffer, int depth)
{
    char open = input__json_peek(json), close = open == '{' ? '}' : ']';
    struct input_text text;
    ftk_status rc = FTK_OK;

    if (open != '{' && open != '[')
        return open == '"' ? input__json_string(json, buffer, &text)
                           : input__json_literal(json, &text);
    if (depth == DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "JSON nests deeper than the limit of %d", DEPTH_MAX);
    json->at++;
    for (bool more = input__json_peek(json) != close; more; json->at += more) {
        if (open == '{')
            FTK_TRY(key_take(json, buffer, &text));
        FTK_TRY(value_skip(json, buffer, depth + 1));
        more = input__json_peek(json) == ',';
    }
    if (*json->at != close)
        FTK_TRY(input__json_expected(json, open == '{' ? "',' or '}'" : "',' or ']'"));
    json->at++;
out:
    return rc;
}

ftk_status
input__json_skip(struct input_json *json, struct ftk_buffer *buffer)
{
    return value_skip(json, buffer, 0);
}

struct input_text
input__json_compact(struct input_text value, struct ftk_buffer *buffer)
{
    bool inside = false, escaped = false;
    size_t size = 0;
    char *to;

    ftk_buffer_clear(buffer);
    to = (char *)ftk_buffer_reserve(buffer, value.size);
    for (size_t i = 0; to != NULL && i < value.size; i++) {
        char c = value.bytes[i];

        if (inside || (uint8_t)c > ' ')
            to[size++] = c;
        inside ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
    }
    return (struct input_text){to != NULL ? to : "", size};
}

/* ---- the start of the input ------------------------------------------------------------------ */

/* Move to the value of a member of the top-level object.  Returns FTK_NOTFOUND if there is none. */
static ftk_status
member_seek(struct input_json *json, const char *name, struct ftk_buffer *buffer)
{
    struct input_text key = {"", 0};
    ftk_status rc = FTK_OK;

    if (input__json_peek(json) != '{')
        return input__json_expected(json, "an object, for --member,");
    do {
        json->at++;
        FTK_TRY(key_take(json, buffer, &key));
        if (key.size == strlen(name) && memcmp(key.bytes, name, key.size) == 0) {
            rc = input__json_peek(json) == '['
                     ? FTK_OK
                     : input__json_expected(json, "an array, for --member,");
            goto out;
        }
        FTK_TRY(input__json_skip(json, buffer));
    } while (input__json_peek(json) == ',');
    rc = *json->at == '}' ? FTK_FAIL(FTK_NOTFOUND, "the object has no member \"%.60s\"", name)
                          : input__json_expected(json, "',' or '}'");
out:
    return rc;
}

ftk_status
input__json_begin(struct utils_input *input)
{
    enum { TOKEN_MAX = 12 }; /* an error this near to the end may be a token that is incomplete */
    struct ftk_buffer buffer = {0};
    struct input_text text;
    struct input_json json;
    ftk_status rc = FTK_OK;

    for (;;) {
        text = input__pending(input);
        json = (struct input_json){text.bytes, text.bytes + text.size};
        input__json_peek(&json);
        if (input->options.member != NULL)
            rc = member_seek(&json, input->options.member, &buffer);
        if (rc != FTK_INVALID || json.end - json.at > TOKEN_MAX || input->decoder.ended)
            break;
        if (text.size > input->options.record_bytes_max)
            FTK_TRY(input__too_long(input, FTK_TOOBIG));
        FTK_TRY(input__fill(input, 2 * text.size, false));
    }
    input->format = *json.at == '[' ? INPUT_JSON_ARRAY : INPUT_JSON_SEQUENCE;
    if (rc == FTK_OK && input->format == INPUT_JSON_ARRAY)
        json.at++;
    input__skip(input, (size_t)(json.at - text.bytes));
out:
    ftk_buffer_release(&buffer);
    return input__fail_at(rc, input->body_place);
}

/* ---- cutting --------------------------------------------------------------------------------- */

/* In valid JSON, only top-level objects have nothing but a line end between "}" and "{". */
static size_t
cut_between_lines(struct input_text text, char line_end)
{
    const char *end = text.bytes + text.size, *at = end;

    while ((at = memrchr(text.bytes, line_end, (size_t)(at - text.bytes))) != NULL) {
        const char *line = at + 1;

        while (at > text.bytes && (uint8_t)at[-1] <= ' ')
            at--;
        if (line < end && *line == '{' && at > text.bytes && at[-1] == '}')
            return (size_t)(line - text.bytes);
    }
    return 0;
}

/* The end of the last top-level value, by counting brackets outside of strings. */
static size_t
cut_by_depth(struct input_text text, bool *closed_out)
{
    const char *at = text.bytes, *end = at + text.size, *cut = at;
    size_t depth = 0;

    while (at < end) {
        char c = *at++;

        if (c == '"') {
            /* The text after `end` is readable: the pending text ends in padding. */
            while (at < end && *(at = string_stop(at)) == '\\')
                at += 2;
            if (at < end && *at != '"') /* malformed: let the parser report it */
                return (size_t)(at + 1 - text.bytes);
            at++;
        } else if (c == '{' || c == '[') {
            depth++;
        } else if ((c == '}' || c == ']') && depth == 0) {
            *closed_out = true;
            return (size_t)(at - text.bytes);
        } else if ((c == '}' || c == ']') && --depth == 0) {
            cut = at;
        }
    }
    return (size_t)(cut - text.bytes);
}

size_t
input__json_cut(struct utils_input *input, struct input_text text)
{
    bool prompt = input->options.batch != 0, closed = false;
    size_t size;

    if (input->array_closed)
        return text.size;
    if (input->format == INPUT_JSON_ARRAY)
        return cut_by_depth(text, &input->array_closed);
    size = prompt ? 0 : cut_between_lines(text, input->dialect.line_end);
    if (size == 0)
        size = cut_by_depth(text, &closed);
    return size == 0 && prompt ? cut_between_lines(text, input->dialect.line_end) : size;
}
