/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_json_tokens.c -- skip JSON values, and find where records begin and end. */
#include <string.h>

#include "utils/input/input_internal.h"

enum { DEPTH_MAX = 512 };

/* ---- whole values ---------------------------------------------------------------------------- */

/* A key and its colon. */
static ftk_status
key_take(struct ftk_json_scan *json, struct ftk_buffer *buffer, struct ftk_text *key_out)
{
    ftk_status rc;

    if (ftk_json_peek(json) != '"')
        return ftk_json_expected(json, "a key in double quotes");
    FTK_TRY(ftk_json_string(json, buffer, key_out));
    if (ftk_json_peek(json) != ':')
        FTK_TRY(ftk_json_expected(json, "':'"));
    json->at++;
out:
    return rc;
}

static ftk_status
value_skip(struct ftk_json_scan *json, struct ftk_buffer *buffer, int depth)
{
    char open = ftk_json_peek(json), close = open == '{' ? '}' : ']';
    struct ftk_text text;
    ftk_status rc = FTK_OK;

    if (open != '{' && open != '[')
        return open == '"' ? ftk_json_string(json, buffer, &text) : ftk_json_literal(json, &text);
    if (depth == DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "JSON nests deeper than the limit of %d", DEPTH_MAX);
    json->at++;
    for (bool more = ftk_json_peek(json) != close; more; json->at += more) {
        if (open == '{')
            FTK_TRY(key_take(json, buffer, &text));
        FTK_TRY(value_skip(json, buffer, depth + 1));
        more = ftk_json_peek(json) == ',';
    }
    if (*json->at != close)
        FTK_TRY(ftk_json_expected(json, open == '{' ? "',' or '}'" : "',' or ']'"));
    json->at++;
out:
    return rc;
}

ftk_status
input__json_skip(struct ftk_json_scan *json, struct ftk_buffer *buffer)
{
    return value_skip(json, buffer, 0);
}

struct ftk_text
input__json_compact(struct ftk_text value, struct ftk_buffer *buffer)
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
    return (struct ftk_text){to != NULL ? to : "", size};
}

/* ---- the start of the input ------------------------------------------------------------------ */

/* Move to the value of a member of the top-level object.  Returns FTK_NOTFOUND if there is none. */
static ftk_status
member_seek(struct ftk_json_scan *json, const char *name, struct ftk_buffer *buffer)
{
    struct ftk_text key = {"", 0};
    ftk_status rc = FTK_OK;

    if (ftk_json_peek(json) != '{')
        return ftk_json_expected(json, "an object, for --member,");
    do {
        json->at++;
        FTK_TRY(key_take(json, buffer, &key));
        if (key.size == strlen(name) && memcmp(key.bytes, name, key.size) == 0) {
            rc = ftk_json_peek(json) == '[' ? FTK_OK
                                            : ftk_json_expected(json, "an array, for --member,");
            goto out;
        }
        FTK_TRY(input__json_skip(json, buffer));
    } while (ftk_json_peek(json) == ',');
    rc = *json->at == '}' ? FTK_FAIL(FTK_NOTFOUND, "the object has no member \"%.60s\"", name)
                          : ftk_json_expected(json, "',' or '}'");
out:
    return rc;
}

ftk_status
input__json_begin(struct utils_input *input)
{
    enum { TOKEN_MAX = 12 }; /* an error this near to the end may be a token that is incomplete */
    struct ftk_buffer buffer = {0};
    struct ftk_text text;
    struct ftk_json_scan json;
    ftk_status rc = FTK_OK;

    for (;;) {
        text = input__pending(input);
        json = (struct ftk_json_scan){text.bytes, text.bytes + text.size};
        ftk_json_peek(&json);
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
cut_between_lines(struct ftk_text text, char line_end)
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
cut_by_depth(struct ftk_text text, bool *closed_out)
{
    const char *at = text.bytes, *end = at + text.size, *cut = at;
    size_t depth = 0;

    while (at < end) {
        char c = *at++;

        if (c == '"') {
            /* The text after `end` is readable: the pending text ends in padding. */
            while (at < end && *(at = ftk_json_string_stop(at)) == '\\')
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
input__json_cut(struct utils_input *input, struct ftk_text text)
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
