/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_rows.c -- where one row ends, even if it is malformed.
 *
 * With options.refuses the reader continues after a bad row.  That is safe only where the next row
 * certainly begins, so any other error still ends the read.
 */
#include <string.h>

#include "load/text/input_internal.h"

enum { BAD_ROW_LINES_MAX = 1000 }; /* each costs a pass over the row */

static const char *
line_after(const struct input_chunk *chunk, const char *at)
{
    const char *end = memchr(at, chunk->input->dialect.line_end, (size_t)(chunk->end - at));

    return end != NULL ? end + 1 : chunk->end;
}

/* A malformed row ends where a chunk could end, so the result does not depend on the chunks. */
static const char *
csv_row_end(const struct input_chunk *chunk, const char *start)
{
    const struct input_dialect *dialect = &chunk->input->dialect;
    struct input_cell cell;
    struct input_split split = {.cells = &cell, .at = start};
    const char *end = start;

    if (input__csv_split(dialect, chunk->end, &split) == FTK_OK)
        return split.at;
    if (split.cause == INPUT_CAUSE_AFTER_END)
        return NULL;
    for (size_t lines = 0; lines < BAD_ROW_LINES_MAX && end < chunk->end; lines++) {
        end = line_after(chunk, end);
        if (end == chunk->end) /* an open quotation mark may have swallowed good rows */
            return lines == 0 || split.cause != INPUT_CAUSE_UNCLOSED ? end : NULL;
        if (input__csv_cut(dialect, (struct ftk_text){start, (size_t)(end - start)}) > 0)
            return end;
    }
    return NULL;
}

/* Whether the line at `at` is a further one of a record that is printed on several lines. */
static bool
json_line_continues(const char *at, bool has_continued)
{
    const char *before = at - 1;

    if (*at != '{')
        return *at != 0 && strchr(" \t\"}]", *at) != NULL;
    if (!has_continued)
        return false;
    while ((uint8_t)*before <= ' ')
        before--;
    return *before == '[' || *before == ',';
}

static const char *
json_row_end(struct input_chunk *chunk, const char *start)
{
    struct ftk_json_scan json = {start, chunk->end};
    const bool is_array = chunk->input->format == INPUT_JSON_ARRAY;

    if ((*start == '{' || is_array) && input__json_skip(&json, &chunk->unescaped) == FTK_OK)
        return json.at;
    if (is_array || chunk->input->reshape.active)
        return NULL; /* lines do not separate their records */
    const char *end = line_after(chunk, start);

    for (bool has_continued = false; json_line_continues(end, has_continued); has_continued = true)
        end = line_after(chunk, end);
    return end[-1] == chunk->input->dialect.line_end || chunk->last ? end : NULL;
}

static const char *
row_end(struct input_chunk *chunk, const char *start)
{
    return chunk->input->format == INPUT_CSV ? csv_row_end(chunk, start)
                                             : json_row_end(chunk, start);
}

const char *
input__bad_row_end(struct input_chunk *chunk)
{
    const ftk_status status = chunk->error.status;

    if (status != FTK_INVALID && status != FTK_TOOBIG && status != FTK_CORRUPT)
        return NULL;
    switch (chunk->cause) {
    case INPUT_CAUSE_ID:
    case INPUT_CAUSE_READING:
    case INPUT_CAUSE_TABLE: return NULL; /* the error concerns the other rows too */
    default: return chunk->start != NULL ? row_end(chunk, chunk->start) : NULL;
    }
}

/* A list of refused rows gets its width, separator and padding from this header, because its own
 * rows may be malformed. */
void
input__preamble_complete(struct load_input *input)
{
    const struct input_dialect *dialect = &input->dialect;
    const uint32_t *columns = (const uint32_t *)(const void *)input->columns.bytes;
    const char separator[] = {dialect->separator, dialect->trim ? ' ' : 0, 0};
    const char quote[] = {dialect->quote, 0};

    if (dialect->script || dialect->gap != 0)
        return;
    for (size_t i = 0; i < input->columns.size / sizeof(*columns); i++) {
        const struct input_field *field = input__field(&input->fields, columns[i]);
        const char *name = input__field_key(&input->fields, field).bytes;
        const char *around = strchr(name, dialect->separator) != NULL ? quote : "";

        ftk_buffer_printf(&input->preamble, "%s%s%s%s", i > 0 ? separator : "", around, name,
                          around);
    }
}

void
input__row_show(struct load_input *input, size_t offset, struct load_input_row *row_out)
{
    struct input_chunk *chunk = &input->chunks[input->current];
    const char *start = (const char *)chunk->text.bytes + offset, *end = row_end(chunk, start);
    const bool keeps_cr = input->dialect.escape == LOAD_INPUT_ESCAPE_MYSQL && !input->dialect.crlf;

    FTK_ASSERT(end != NULL && end >= start);
    if (end > start && end[-1] == '\n')
        end--;
    if (end > start && end[-1] == '\r' && !keeps_cr)
        end--;
    *row_out = (struct load_input_row){
        .origin = input->options.origin,
        .is_csv = input->format == INPUT_CSV,
        .header = {(const char *)input->preamble.bytes, input->preamble.size},
        .text = {start, (size_t)(end - start)}};
}
