/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_text.c -- the reader of CSV and JSON as a source of rows.
 *
 * Its memo is the outcome of the survey: the evidence of each field.  Only the same build of the
 * reader can use a memo, so it holds structs as they are in memory.
 */
#include <string.h>

#include "load/source/input_source.h"
#include "load/text/input_internal.h"

enum {
    SKIP_BYTES = 1 << 20,
    RULES_VERSION = 5, /* raise it when the survey accepts other input, or reads it differently */
};

/* ---- the memo -------------------------------------------------------------------------------- */

struct memo_head {
    uint32_t build[4];
    uint64_t surveyed;
    uint64_t event_lines[INPUT_EVENT_COUNT];
};

/* After the key of each field. */
struct memo_field {
    struct input_place place;
    struct input_evidence evidence;
};

static const uint32_t build[4] = {KILN_VERSION_MAJOR << 16 | KILN_VERSION_MINOR,
                                  RULES_VERSION << 16 | KILN_VERSION_PATCH,
                                  sizeof(struct memo_head), sizeof(struct memo_field)};

/* Most bytes of the structs are zero.  A run of them is written as one zero and its length. */
static void
struct_write(struct ftk_buffer *memo, const void *memory, size_t size)
{
    const uint8_t *bytes = memory;

    for (size_t at = 0, run; at < size; at += run) {
        ftk_buffer_u8(memo, bytes[at]);
        for (run = 1; bytes[at] == 0 && at + run < size && bytes[at + run] == 0;)
            run++;
        if (bytes[at] == 0)
            ftk_buffer_varint(memo, run);
    }
}

static void
struct_read(struct ftk_reader *memo, void *memory_out, size_t size)
{
    uint8_t *bytes = memory_out;

    memset(bytes, 0, size);
    for (uint64_t at = 0, run; at < size && !memo->failed; at += run) {
        bytes[at] = ftk_reader_u8(memo);
        run = bytes[at] == 0 ? ftk_reader_varint(memo) : 1;
        memo->failed |= run == 0 || run > size - at;
    }
}

/* Whether one attempt with the given options restores the reader. */
static bool
is_plain(const struct load_input *input)
{
    if (input->source.fd_start < 0 || input->source.given.chosen != NULL)
        return false;
    return !input->plain_ids && !input->reshape.active;
}

static void
memo_write(const struct load_input *input, struct ftk_buffer *memo)
{
    struct memo_head head = {.surveyed = input->surveyed};

    memcpy(head.build, build, sizeof(build));
    memcpy(head.event_lines, input->event_lines, sizeof(head.event_lines));
    struct_write(memo, &head, sizeof(head));
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);
        const struct memo_field kept = {field->place, field->evidence};

        ftk_buffer_varint(memo, field->key_size);
        ftk_buffer_add(memo, input__field_key(&input->fields, field).bytes, field->key_size);
        struct_write(memo, &kept, sizeof(kept));
    }
}

static ftk_status
fields_restore(struct load_input *input, struct ftk_reader *memo)
{
    ftk_status rc = FTK_OK;

    while (memo->left.size > 0) {
        const struct ftk_span key = ftk_reader_span(memo, ftk_reader_varint(memo));
        struct memo_field kept;
        uint32_t index;

        struct_read(memo, &kept, sizeof(kept));
        if (memo->failed || kept.evidence.first.size > INPUT_EXAMPLE_MAX ||
            kept.evidence.odd.size > INPUT_EXAMPLE_MAX || (uint32_t)kept.evidence.tag > KILN_ANY ||
            kept.evidence.words[sizeof(kept.evidence.words) - 1] != 0)
            return FTK_FAIL(FTK_CORRUPT, "the stored survey of the file is malformed");
        FTK_TRY(input__field_add(&input->fields,
                                 (struct ftk_text){(const char *)key.bytes, key.size}, &index));
        input__field(&input->fields, index)->place = kept.place;
        input__field(&input->fields, index)->evidence = kept.evidence;
    }
out:
    return rc;
}

/* ---- the source ------------------------------------------------------------------------------ */

static ftk_status
text_open(int fd, const struct load_input_options *options, struct ftk_span bytes,
          void **reader_out)
{
    struct ftk_reader memo = {.left = bytes};
    struct load_input *input = NULL;
    struct memo_head head;
    ftk_status rc;

    struct_read(&memo, &head, sizeof(head));
    if (memo.failed || memcmp(head.build, build, sizeof(build)) != 0) {
        rc = load_input_open(fd, options, &input);
        goto out;
    }
    FTK_TRY(input__create(fd, options, &input));
    FTK_TRY(input__attempt(input, &(struct input_attempt){input->source.given, .surveyed = true}));
    input->surveyed = head.surveyed;
    memcpy(input->event_lines, head.event_lines, sizeof(head.event_lines));
    rc = fields_restore(input, &memo);
    input__marks_observe(input);
out:
    *reader_out = input;
    return rc;
}

static ftk_status
text_describe(void *reader, struct input_columns *columns, struct ftk_buffer *memo)
{
    if (is_plain(reader))
        memo_write(reader, memo);
    return input__fields_describe(reader, columns);
}

static uint64_t
text_place(void *reader, const char **unit_out)
{
    *unit_out = load_input_line_unit(reader);
    return load_input_line(reader);
}

/* A row of CSV starts a line, so the lines above the last stored row need no parsing. */
static ftk_status
text_skip(void *reader, struct input_position position, uint64_t *rows_out)
{
    struct load_input *input = reader;
    const struct load_input_options *options = &input->options;
    ftk_status rc = FTK_OK;

    *rows_out = 0;
    if (input->format != INPUT_CSV || position.rows == 0)
        return FTK_OK;
    while (input->body_place.line < position.hint) {
        uint64_t line = input->body_place.line;
        struct ftk_text text;
        const char *at, *end;

        FTK_TRY(input__fill(input, SKIP_BYTES, false));
        text = input__pending(input);
        if (text.size == 0)
            FTK_TRY(FTK_FAIL(FTK_IO, "the input has changed while it was read"));
        for (at = text.bytes, end = at + text.size; at < end && line < position.hint; line++) {
            at = memchr(at, input->dialect.line_end, (size_t)(end - at));
            at = at != NULL ? at + 1 : end;
        }
        input__skip(input, (size_t)(at - text.bytes));
        if (options->progress != NULL)
            FTK_TRY(options->progress(options->context, input->decoder.bytes_read,
                                      input->source.fd_bytes));
    }
    *rows_out = position.rows - 1;
    rc = input__rewind(input);
out:
    return rc;
}

static const char *
text_chosen(const void *reader)
{
    const struct load_input *input = reader;

    return input->options.chosen;
}

const struct input_source_ops input_text_source = {.chosen = text_chosen,
                                                   .open = text_open,
                                                   .close = load_input_close,
                                                   .describe = text_describe,
                                                   .bind = load_input_bind,
                                                   .next = load_input_next,
                                                   .await = load_input_await,
                                                   .place = text_place,
                                                   .row = load_input_row_get,
                                                   .skip = text_skip,
                                                   .report = load_input_report,
                                                   .report_json = load_input_report_json,
                                                   .notes = load_input_notes};
