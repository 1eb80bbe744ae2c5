/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_json_tokens.c -- skip JSON values, and find where records begin and end. */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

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
    if (depth == INPUT_JSON_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "JSON nests deeper than the limit of %d", INPUT_JSON_DEPTH_MAX);
    json->at++;
    for (bool more = ftk_json_peek(json) != close; more; json->at += more) {
        if (ftk_json_peek(json) == close)
            FTK_TRY(FTK_FAIL(FTK_INVALID, INPUT_TRAILING_COMMA));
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

struct input_items
input__items(struct ftk_text value, struct ftk_buffer *scratch)
{
    FTK_ASSERT(value.size > 0 && (value.bytes[0] == '{' || value.bytes[0] == '['));
    return (struct input_items){.json = {value.bytes + 1, value.bytes + value.size},
                                .scratch = scratch,
                                .object = value.bytes[0] == '{'};
}

bool
input__items_next(struct input_items *items)
{
    struct ftk_json_scan *json = &items->json;
    struct ftk_text key;

    if (items->partial || ftk_json_peek(json) == (items->object ? '}' : ']'))
        return false;
    items->partial = true;
    if (items->begun && *json->at != ',')
        return false;
    json->at += items->begun;
    items->begun = true;
    if (items->object) {
        if (ftk_json_peek(json) != '"')
            return false;
        items->key.bytes = json->at;
        if (ftk_json_string(json, items->scratch, &key) != FTK_OK)
            return false;
        items->key.size = (size_t)(json->at - items->key.bytes);
        if (ftk_json_peek(json) != ':')
            return false;
        json->at++;
    }
    if (ftk_json_peek(json) == 0)
        return false;
    items->value.bytes = json->at;
    items->partial = input__json_skip(json, items->scratch) != FTK_OK;
    items->value.size = (size_t)((items->partial ? json->end : json->at) - items->value.bytes);
    return true;
}

bool
input__key_is(const struct input_items *items, const char *word)
{
    return items->key.size == strlen(word) + 2 &&
           memcmp(items->key.bytes + 1, word, items->key.size - 2) == 0;
}

/* ---- the start of the input ------------------------------------------------------------------ */

/* Pass over white space and comment lines. */
static void
preamble_skip(struct load_input *input)
{
    const struct ftk_text text = input__pending(input);
    const char *at = text.bytes + strspn(text.bytes, " \t\r\n"), *first = at;

    while (*at == '#' || (at[0] == '/' && at[1] == '/')) {
        at += strcspn(at, "\r\n");
        at += strspn(at, " \t\r\n");
    }
    input__skip(input, (size_t)(at - text.bytes));
    if (at > first)
        ftk_buffer_printf(&input->notes, "the comments above line %" PRIu64 " are skipped\n",
                          input->body_place.line);
}

/*
 * Find the shape of input that is an array of arrays, or one object.  The object is read to its
 * end, or to the limit of a record, beyond which it can only be a table.  A stream is not read past
 * an object without a table, because its writer may send no more for a while.
 */
static ftk_status
shape_detect(struct load_input *input, struct ftk_buffer *scratch, struct input_shape *shape_out)
{
    const size_t limit = (size_t)input->options.record_bytes_max;
    const bool is_stream = input->options.batch != 0;
    struct ftk_text text = input__pending(input);
    struct ftk_json_scan json = {text.bytes + 1, text.bytes + text.size};
    ftk_status rc = FTK_OK;

    if (*text.bytes == '[' && ftk_json_peek(&json) == '[')
        *shape_out = input__shape_find(text, scratch);
    if (*text.bytes != '{' || strncmp(text.bytes, "{\"$id\":", 7) == 0)
        return FTK_OK;
    for (;;) {
        json = (struct ftk_json_scan){text.bytes, text.bytes + text.size};
        const bool is_complete = input__json_skip(&json, scratch) == FTK_OK;
        const bool is_malformed =
            !is_complete && memchr(json.at, '\n', (size_t)(json.end - json.at)) != NULL;

        if (is_complete && ftk_json_peek(&json) != 0) /* each of several objects is a record */
            goto out;
        if (is_malformed || (!is_complete && input->decoder.ended)) /* the parser reports it */
            goto out;
        if (input->decoder.ended || text.size > limit)
            break;
        if (is_complete && is_stream &&
            input__shape_find(text, scratch).orient == LOAD_INPUT_ORIENT_DETECT)
            goto out;
        FTK_TRY(input__fill(input, text.size < limit / 2 ? 2 * text.size : limit + 1,
                            is_stream && (is_complete || text.size < INPUT_HEAD_BYTES)));
        text = input__pending(input);
    }
    *shape_out = input__shape_find(text, scratch);
out:
    return rc;
}

ftk_status
input__json_begin(struct load_input *input)
{
    const struct load_input_options *options = &input->options;
    struct input_reshape *reshape = &input->reshape;
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};
    struct ftk_buffer scratch = {0};
    ftk_status rc = FTK_OK;

    input->format = INPUT_JSON_SEQUENCE;
    preamble_skip(input);
    if (options->member == NULL && options->orient == LOAD_INPUT_ORIENT_DETECT)
        FTK_TRY(shape_detect(input, &scratch, &shape));
    FTK_TRY(ftk_buffer_status(&scratch));
    input->is_table = shape.certain && shape.path[0] == 0;
    if (shape.orient != LOAD_INPUT_ORIENT_DETECT && !input->is_table)
        FTK_TRY(input__shape_refuse(&shape, input__pending(input), &scratch));
    if (options->member != NULL || options->orient > LOAD_INPUT_ORIENT_RECORDS || input->is_table) {
        reshape->orient = input->is_table ? shape.orient : options->orient;
        reshape->offset = input->body_offset;
        reshape->start = input->body_place;
        rc = input__reshape_begin(input);
    } else if (*input__pending(input).bytes == '[') {
        input->format = INPUT_JSON_ARRAY;
        input__skip(input, 1);
    }
out:
    ftk_buffer_release(&scratch);
    return rc;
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

/* The end of the last record or top-level array, by counting brackets outside of strings.
 * *closed is whether the text starts, and then whether the cut lies, between two such arrays. */
static size_t
cut_by_depth(struct ftk_text text, bool *closed)
{
    bool outside = *closed;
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
        } else if (c == '[' && outside && depth == 0) {
            outside = false;
        } else if (c == '{' || c == '[') {
            depth++;
        } else if ((c == '}' || c == ']') && depth == 0) {
            *closed = outside = true;
            cut = at;
        } else if ((c == '}' || c == ']') && --depth == 0) {
            *closed = outside;
            cut = at;
        }
    }
    return (size_t)(cut - text.bytes);
}

static size_t
blanks_count(struct ftk_text text)
{
    size_t count = strspn(text.bytes, " \t\r\n");

    return count < text.size ? count : text.size;
}

size_t
input__json_cut(struct load_input *input, struct ftk_text text)
{
    bool prompt = input->options.batch != 0, closed = false;
    size_t size;

    if (input->format == INPUT_JSON_ARRAY) {
        size = cut_by_depth(text, &input->array_closed);
        return size == 0 && input->array_closed ? blanks_count(text) : size;
    }
    size = prompt ? 0 : cut_between_lines(text, input->dialect.line_end);
    if (size == 0)
        size = cut_by_depth(text, &closed);
    if (size == 0 && input->reshape.active) /* blanks replace the members that are not loaded */
        size = blanks_count(text);
    return size == 0 && prompt ? cut_between_lines(text, input->dialect.line_end) : size;
}
