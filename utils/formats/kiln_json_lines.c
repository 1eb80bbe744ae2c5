/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_json_lines.c -- see kiln_json_lines.h. */
#include "utils/formats/kiln_json_lines.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Some milliseconds of parsing, against some tens of microseconds for a thread. */
enum { CHUNK_BYTES = 256 << 10 };

struct line {
    size_t offset, size; /* in the chunk's text, without the line feed */
    uint64_t number;
};

static size_t
line_count(const struct utils_chunk *chunk)
{
    return chunk->lines.size / sizeof(struct line);
}

static const struct line *
line_at(const struct utils_chunk *chunk, size_t index)
{
    FTK_ASSERT(index < line_count(chunk));
    return (const struct line *)(void *)chunk->lines.bytes + index;
}

/* NULL: the line was not parsed, or is not JSON. */
static json_t *
value_at(const struct utils_chunk *chunk, size_t index)
{
    return index < chunk->values.size / sizeof(json_t *)
               ? ((json_t **)(void *)chunk->values.bytes)[index]
               : NULL;
}

static void
values_free(struct utils_chunk *chunk)
{
    for (size_t i = 0; i < chunk->values.size / sizeof(json_t *); i++)
        json_decref(value_at(chunk, i));
    ftk_buffer_clear(&chunk->values);
}

/* It also frees the values of the chunk before, which is a good part of the work. */
static void
chunk_parse(void *context)
{
    struct utils_chunk *chunk = context;

    values_free(chunk);
    if (ftk_buffer_reserve(&chunk->values, line_count(chunk) * sizeof(json_t *)) == NULL)
        return;
    for (size_t i = 0; i < line_count(chunk); i++) {
        const struct line *line = line_at(chunk, i);
        json_t *value =
            utils_json_parse((const char *)chunk->text.bytes + line->offset, line->size, NULL);

        ftk_buffer_add(&chunk->values, &value, sizeof(value));
    }
}

/* Add the next line of the file to the chunk, unless it is blank. */
static void
line_read(struct utils_json_lines *lines, struct utils_chunk *chunk)
{
    ssize_t size = getline(&lines->line, &lines->line_capacity, lines->in);
    struct line line = {.offset = chunk->text.size};
    const char *text = lines->line;

    if (size < 0 || ferror(lines->in)) {
        lines->ended = true;
        lines->os_errno = feof(lines->in) && !ferror(lines->in) ? 0 : errno;
        return;
    }
    if (lines->line_count == 0 && strncmp(text, "\xef\xbb\xbf", 3) == 0) { /* a byte order mark */
        text += 3;
        size -= 3;
    }
    if (strspn(text, " \t\r\n") < (size_t)size) {
        line.number = lines->line_count + 1;
        line.size = (size_t)size - (text[size - 1] == '\n');
        ftk_buffer_add(&chunk->text, text, line.size);
        if (!chunk->text.failed)
            ftk_buffer_add(&chunk->lines, &line, sizeof(line));
    }
    lines->ended = chunk->text.failed || chunk->lines.failed;
    lines->os_errno = lines->ended ? ENOMEM : 0;
    lines->line_count += !lines->ended;
}

/* It has no line only at the end. */
static void
chunk_fill(struct utils_json_lines *lines, struct utils_chunk *chunk)
{
    bool ahead = lines->chunk_count > 1;

    FTK_ASSERT(chunk->given == line_count(chunk));
    ftk_buffer_clear(&chunk->text);
    ftk_buffer_clear(&chunk->lines);
    chunk->given = 0;
    while (!lines->ended && chunk->text.size < (ahead ? CHUNK_BYTES : 1))
        line_read(lines, chunk);
    if (!ahead || line_count(chunk) == 0 ||
        ftk_thread_start(&chunk->thread, "kiln-parse", chunk_parse, chunk) != FTK_OK)
        values_free(chunk);
}

void
utils_json_lines_begin(struct utils_json_lines *lines, FILE *in, size_t chunk_count)
{
    FTK_ASSERT(chunk_count >= 1 && chunk_count <= UTILS_CHUNKS_MAX);
    *lines = (struct utils_json_lines){.in = in, .chunk_count = chunk_count};
    json_object_seed(0); /* before there are threads, as jansson asks */
    for (size_t i = 0; i < chunk_count; i++)
        chunk_fill(lines, &lines->chunks[i]);
}

void
utils_json_lines_release(struct utils_json_lines *lines)
{
    for (struct utils_chunk *chunk = lines->chunks; chunk < lines->chunks + lines->chunk_count;
         chunk++) {
        ftk_thread_join(&chunk->thread);
        values_free(chunk);
        ftk_buffer_release(&chunk->text);
        ftk_buffer_release(&chunk->lines);
        ftk_buffer_release(&chunk->values);
    }
    free(lines->line);
}

ftk_status
utils_json_lines_read(struct utils_json_lines *lines, struct utils_reader *reader, bool *end_out)
{
    struct utils_chunk *chunk = &lines->chunks[lines->current];
    const struct line *line;
    ftk_status rc;

    if (chunk->given > 0 && chunk->given == line_count(chunk)) {
        chunk_fill(lines, chunk);
        lines->current = (lines->current + 1) % lines->chunk_count;
        chunk = &lines->chunks[lines->current];
    }
    ftk_thread_join(&chunk->thread);
    *end_out = line_count(chunk) == 0;
    if (*end_out) {
        FTK_ASSERT(lines->ended);
        reader->line = lines->line_count + 1;
        reader->column = 1;
        return lines->os_errno == 0 ? FTK_OK
                                    : FTK_FAIL(ftk_status_of_errno(lines->os_errno), "%s",
                                               strerror(lines->os_errno));
    }
    line = line_at(chunk, chunk->given);
    rc = utils_record_from_parsed(reader, value_at(chunk, chunk->given++),
                                  (const char *)chunk->text.bytes + line->offset, line->size);
    reader->line = line->number;
    return rc;
}
