/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_places.c -- lines and columns of the input, and errors that several files raise. */
#include <inttypes.h>
#include <string.h>

#include "ftk/number.h"
#include "load/base/kiln_value.h"
#include "load/text/input_chunks.h"

struct input_place
input__advance(struct input_place place, struct ftk_text text, char line_end)
{
    enum {
        COUNTED_BYTES = 240
    }; /* their count fits a byte, so the loop uses vector instructions */
    const char *at = text.bytes, *end = at + text.size;
    const char *last = text.size > 0 ? memrchr(at, line_end, text.size) : NULL;

    if (last != NULL) {
        for (; last - at >= COUNTED_BYTES; at += COUNTED_BYTES) {
            uint8_t count = 0;

            for (size_t i = 0; i < COUNTED_BYTES; i++)
                count = (uint8_t)(count + (at[i] == line_end));
            place.line += count;
        }
        for (; at <= last; at = (const char *)memchr(at, line_end, (size_t)(end - at)) + 1)
            place.line++;
        place.column = 1;
    }
    for (; at < end; at++)
        place.column += (*at & 0xc0) != 0x80;
    return place;
}

struct input_place
input__locate(struct load_input *input, size_t offset)
{
    const struct input_chunk *chunk = &input->chunks[input->current];
    struct ftk_text text;

    offset = offset < chunk->text.size ? offset : chunk->text.size;
    if (input->cursor_offset == 0 || offset < input->cursor_offset) {
        input->cursor = input->place;
        input->cursor_offset = 0;
    }
    if (offset > input->cursor_offset) {
        text = (struct ftk_text){(const char *)chunk->text.bytes + input->cursor_offset,
                                 offset - input->cursor_offset};
        input->cursor = input__advance(input->cursor, text, input->dialect.line_end);
        input->cursor_offset = offset;
    }
    if (input__counts_records(input))
        input->cursor.column = 0;
    return input->cursor;
}

ftk_status
input__fail_at(ftk_status status, struct input_place place)
{
    if (place.column == 0)
        return load_error_at(status, "record %" PRIu64, place.line);
    return load_error_at(status, "line %" PRIu64 ", column %" PRIu64, place.line, place.column);
}

ftk_status
input__not_utf8(const struct load_input *input, char byte)
{
    return FTK_FAIL(FTK_INVALID, "the text is not UTF-8 (byte 0x%02x); %s", (uint8_t)byte,
                    input->decoder.marked
                        ? "its byte order mark says that it is, so correct the input there"
                        : "name its --encoding, as iconv --list prints it, in a load without "
                          "UTF-8 files");
}

ftk_status
input__too_long(const struct load_input *input, ftk_status status)
{
    char limit[FTK_NUMBER_TEXT_MAX];

    ftk_bytes_text(limit, input->options.record_bytes_max);
    if (status == FTK_NOMEM)
        return FTK_FAIL(status, "out of memory for a record, whose limit is %s (--max-record)",
                        limit);
    return FTK_FAIL(status, "the record is longer than the limit of %s (--max-record)%s", limit,
                    input->format == INPUT_CSV ? "; a closing quotation mark may be missing"
                    : input->format == INPUT_JSON_SEQUENCE && !input->reshape.active
                        ? "; --member reads the records of an array inside it"
                        : "");
}

bool
input__counts_records(const struct load_input *input)
{
    return input->reshape.active && input->reshape.orient > LOAD_INPUT_ORIENT_RECORDS;
}

const char *
load_input_line_unit(const struct load_input *input)
{
    return input__counts_records(input) ? "record" : "line";
}
