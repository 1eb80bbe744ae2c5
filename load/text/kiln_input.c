/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/kiln_input.c -- open the reader: detect the format, and run the survey. */
#include <stdlib.h>
#include <string.h>

#include "load/text/input_internal.h"

enum { REPLAY_BYTES_MAX = 24 << 20 }; /* more than the survey reads of a stream of short rows */

static bool
starts_with(struct ftk_text text, const char *bytes)
{
    return text.size >= strlen(bytes) && memcmp(text.bytes, bytes, strlen(bytes)) == 0;
}

/* Files that people mistake for CSV. */
static ftk_status
foreign_refuse(struct ftk_text text)
{
    static const struct {
        const char *start, *what;
    } kinds[] = {
        {"\xd0\xcf\x11\xe0", "an Excel workbook; save it as CSV"},
        {"\x04\x22\x4d\x18", "compressed with LZ4; unpack it first"},
        {"7z\xbc\xaf", "a 7-Zip archive; unpack it first"},
        {"%PDF-", "a PDF document, not CSV or JSON"},
        {"version https://git-lfs", "a Git LFS pointer; fetch the file with git lfs pull"},
        {"PAR1\x15", "a Parquet file, not CSV or JSON"},
        {"Obj\x01", "an Avro file; convert it to Parquet or JSON"},
        {"SQLite format 3", "an SQLite database; export a table as CSV or JSON"},
        {"<?xml", "XML, not CSV or JSON"},
        {"<!DOCTYPE", "HTML, not CSV or JSON"},
        {"<!doctype", "HTML, not CSV or JSON"},
        {"```", "Markdown; remove the lines with backticks"},
        {"#kiln dump ", "a dump of keys and values; use kiln load"},
        {"VERSION=3\nformat=", "the output of mdb_dump; use kiln load"},
    };

    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
        if (starts_with(text, kinds[i].start))
            return FTK_FAIL(FTK_INVALID, "the input is %s", kinds[i].what);
    return FTK_OK;
}

static bool
is_csv(const struct load_input *input)
{
    const struct load_input_options *options = &input->options;
    const bool names_json = options->member != NULL || options->orient != LOAD_INPUT_ORIENT_DETECT;
    const char *at = input__pending(input).bytes;

    if (options->several && input__pending(input).size == 0) /* a part without rows */
        return false;
    if (options->forces_csv)
        return true;
    /* Among several files, an option of one format does not force it on the others. */
    if (!options->several && (options->csv || names_json))
        return options->csv;
    at += strspn(at, " \t\r\n");
    if (input->source.given.fields != NULL) { /* a row without a header may start with a bracket */
        const size_t brackets = strspn(at, "[{ \t\r\n");

        return memchr(at, '{', brackets) == NULL || at[brackets] != '"';
    }
    while (*at == '#' || (at[0] == '/' && at[1] == '/')) { /* comments above JSON lines */
        at += strcspn(at, "\r\n");
        at += strspn(at, " \t\r\n");
        if (*at != '#' && *at != '/')
            return strncmp(at, "{\"", 2) != 0 && strncmp(at, "[{", 2) != 0 &&
                   ((*at != '{' && *at != '[') || (at[1] != '\r' && at[1] != '\n'));
    }
    if (*at == '[') /* "[id],[name]" is a header */
        return (at[1] | 0x20) >= 'a' && (at[1] | 0x20) <= 'z';
    return *at != '{' && at != input__pending(input).bytes + input__pending(input).size;
}

/* Whether a quote after `c` can open a cell.  `separator` is 0 if it is still to be detected. */
static bool
may_precede_quote(char c, char separator)
{
    return c == separator || strchr("\t,;| \"", c) != NULL;
}

/* Lines end in CR if the first line end outside of quotes is a CR that no LF follows. */
static void
line_end_detect(struct load_input *input)
{
    const struct ftk_text text = input__pending(input);
    const char *const lf = memchr(text.bytes, '\n', text.size), *const end = text.bytes + text.size;
    bool quoted = false;

    for (const char *at = text.bytes; at < end; at++) {
        if (*at == '"' && lf != NULL)
            quoted = !quoted &&
                     (at == text.bytes || may_precede_quote(at[-1], input->options.separator));
        if (quoted || (*at != '\r' && *at != '\n'))
            continue;
        if (at[strspn(at, "\r")] != '\n') {
            input->dialect.line_end = '\r';
            input->cr_is_doubtful = lf != NULL && lf < at;
        }
        return;
    }
}

/* Read the start of the input.  A pipe that is loaded in batches is not read past the first batch,
 * which may be all that its writer sends for a while. */
static ftk_status
head_read(struct load_input *input, bool ends_in_lf)
{
    uint64_t batch = input->options.batch, lines = 0;
    struct ftk_text text = {"", 0};
    ftk_status rc = FTK_OK;

    do {
        FTK_TRY(input__fill(input, INPUT_HEAD_BYTES, batch != 0));
        text = input__pending(input);
        lines = input__advance((struct input_place){0, 0}, text, '\n').line;
    } while (text.size < INPUT_HEAD_BYTES && !input->decoder.ended &&
             lines < batch + (input->options.csv && input->options.fields == NULL));
out:
    input->dialect.line_end = '\n';
    if (!input->pending.failed && !ends_in_lf)
        line_end_detect(input);
    if (rc != FTK_INVALID)
        return rc;
    input->failure.cause = INPUT_CAUSE_DECODER;
    return input__fail_at(
        rc, input__advance(input->body_place, input__pending(input), input->dialect.line_end));
}

static ftk_status
lines_skip(struct load_input *input)
{
    ftk_status rc = FTK_OK;

    while (input->body_place.line <= input->options.skip && input__pending(input).size > 0) {
        struct ftk_text text = input__pending(input);
        const char *end = memchr(text.bytes, input->dialect.line_end, text.size);

        text.size = end != NULL ? (size_t)(end - text.bytes) + 1 : text.size;
        ftk_buffer_clear(&input->repeats.text); /* the header, if the columns have other names */
        ftk_buffer_add(&input->repeats.text, text.bytes, text.size);
        input__skip(input, text.size);
        if (input__pending(input).size < INPUT_HEAD_BYTES / 2)
            FTK_TRY(input__fill(input, INPUT_HEAD_BYTES, false));
    }
out:
    return rc;
}

/* A dump must load back, so its default limit is the longest text of a record: 1 GiB, with each
 * byte written as an escape of six. */
static void
limit_choose(struct load_input *input)
{
    const uint64_t dump_max = SIZE_MAX > UINT32_MAX ? UINT64_C(8) << 30 : SIZE_MAX / 8;
    struct ftk_text text = input__pending(input);
    bool dump = starts_with(text, "{\"$id\":") || starts_with(text, "$id");

    if (input->options.record_bytes_max == 0)
        input->options.record_bytes_max = dump ? dump_max : LOAD_INPUT_RECORD_BYTES_DEFAULT;
}

static void
state_release(struct load_input *input)
{
    input__chunks_release(input);
    input__fields_release(&input->fields);
    ftk_decoder_release(&input->decoder);
    input__reshape_release(&input->reshape);
    ftk_buffer_release(&input->gutters);
    ftk_buffer_release(&input->repeats.text);
    ftk_buffer_release(&input->repeats.cells);
    ftk_buffer_release(&input->pending);
    ftk_buffer_release(&input->columns);
    ftk_buffer_release(&input->order);
    ftk_buffer_release(&input->notes);
    ftk_buffer_release(&input->preamble);
}

static void
state_init(struct load_input *input, const struct input_attempt *attempt)
{
    const struct load_input_options options = attempt->options;
    const struct input_source source = input->source;

    memset(input, 0, sizeof(*input));
    input->source = source;
    input->plain_ids = attempt->plain_ids;
    input->options = options;
    input->body_place = (struct input_place){1, 1};
    input->readings = INPUT_AS_ANYTHING;
    if (options.decimal != 0)
        input->readings =
            (INPUT_AS_ANYTHING & ~INPUT_AS_ANY_NUMBER) |
            INPUT_AS_NUMBER(options.decimal == ',' ? FTK_DECIMAL_COMMA : FTK_DECIMAL_POINT);
}

ftk_status
input__decoder_open(struct load_input *input)
{
    struct input_source *source = &input->source;
    struct ftk_unpacker *unpacker;
    ftk_status rc;

    ftk_decoder_release(&input->decoder);
    rc = input_members_seek(source->members, source->given.member_index, &unpacker);
    if (rc == FTK_NOTFOUND)
        return FTK_FAIL(FTK_IO, "the input has changed while it was read");
    if (rc == FTK_OK)
        rc = ftk_decoder_open_member(&input->decoder, unpacker, input->options.encoding,
                                     source->replay.size_max > 0 ? &source->replay : NULL);
    return rc;
}

static ftk_status
attempt_run(struct load_input *input, const struct input_attempt *attempt, bool ends_in_lf)
{
    ftk_status rc;

    state_release(input);
    state_init(input, attempt);
    FTK_TRY(input__dates_choose(input->options.date_format, &input->dates));
    FTK_TRY(input__decoder_open(input));
    FTK_TRY(head_read(input, ends_in_lf));
    FTK_TRY(foreign_refuse(input__pending(input)));
    limit_choose(input);
    FTK_TRY(lines_skip(input));
    input->keeps_preamble = input->options.refuses;
    FTK_TRY(is_csv(input) ? input__csv_begin(input) : input__json_begin(input));
    input->keeps_preamble = false;
    if (input->options.first_line != 0)
        input->body_place.line = input->options.first_line;
    FTK_TRY(ftk_buffer_status(&input->preamble));
    FTK_TRY(ftk_buffer_status(&input->notes));
    FTK_TRY(input__types_declare(input));
    if (!attempt->surveyed)
        FTK_TRY(input__survey(input));
    input__marks_observe(input);
    FTK_TRY(input__rewind(input));
out:
    return rc;
}

ftk_status
input__attempt(struct load_input *input, const struct input_attempt *attempt)
{
    const ftk_status rc = attempt_run(input, attempt, false);

    return input->cr_is_refuted ? attempt_run(input, attempt, true) : rc;
}

ftk_status
input__create(int fd, const struct load_input_options *options, struct load_input **input_out)
{
    struct load_input *input = aligned_alloc(alignof(struct load_input), sizeof(*input));
    struct input_source *source;

    *input_out = input;
    if (input == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the reader");
    memset(input, 0, sizeof(*input));
    source = &input->source;
    *source = (struct input_source){.given = *options, .fd = fd, .members = options->members};
    if (source->members == NULL) {
        source->members = &source->own_members;
        input_members_init(source->members, fd, false, options->batch != 0, options->content);
    }
    source->fd_start = source->members->options.offset;
    source->fd_bytes = source->members->bytes;
    if (source->fd_start >= 0)
        source->given.batch = 0;
    else
        source->replay.size_max = REPLAY_BYTES_MAX;
    return FTK_OK;
}

/* How the list of --fields compares with the first row, which has been read as a header. */
struct overlap {
    uint32_t listed, found; /* names of the list; those that the row has */
    bool is_moved;          /* the row has one of them in a later place */
    bool has_numbers;       /* the row has numbers or dates */
};

static struct overlap
overlap_measure(const struct load_input *input, const char *list)
{
    const uint32_t width = input__field_count(&input->fields);
    struct overlap overlap = {0};
    char name[KILN_NAME_MAX + 1];
    kiln_type type;

    for (; load_fields_next(&list, name, &type); overlap.listed++) {
        for (uint32_t i = 0; i < width; i++) {
            const struct ftk_text cell =
                input__field_key(&input->fields, input__field(&input->fields, i));

            if (strcasecmp(cell.bytes, name) == 0) {
                overlap.found++;
                overlap.is_moved |= i > overlap.listed;
                break;
            }
        }
    }
    for (uint32_t i = 0; i < width; i++)
        overlap.has_numbers |= input__is_typed(
            input, input__field_key(&input->fields, input__field(&input->fields, i)));
    return overlap;
}

/*
 * --fields selects from input that has names, and names the columns of CSV without a header.
 * A row of data may equal a name by chance.  So a row with only some of the names is a header only
 * if the list cannot name its cells, or if other files or folders may have the missing names.
 */
static void
fields_interpret(struct load_input *input)
{
    struct load_input_options *given = &input->source.given;
    struct input_attempt attempt = {.options = *given, .surveyed = true};
    struct overlap overlap;
    bool selects, fits;

    if (given->fields == NULL || given->fields_name || (given->skip_given && given->skip == 0))
        return;
    attempt.options.fields = attempt.options.types = NULL;
    if (input__attempt(input, &attempt) != FTK_OK)
        return;
    overlap = overlap_measure(input, given->fields);
    fits = overlap.listed == input__field_count(&input->fields);
    if (input->format != INPUT_CSV)
        selects = true;
    else if (overlap.found == overlap.listed)
        selects = (!fits && !given->long_rows) || overlap.is_moved || given->has_folders;
    else if (!fits && !given->short_rows && !given->long_rows)
        selects = overlap.found > 0;
    else
        selects = overlap.found > 0 && !overlap.has_numbers && !given->skip_given &&
                  (given->several || given->has_folders);
    if (given->parts != NULL && input__pending(input).size + overlap.found > 0)
        given->parts->selects |= selects;
    if (given->parts != NULL && input->format == INPUT_CSV) {
        given->parts->selects_csv |= selects;
        given->parts->names |= !selects && overlap.found < overlap.listed;
    }
    if (selects) {
        given->chosen = given->fields;
        given->fields = NULL;
    }
}

ftk_status
load_input_open(int fd, const struct load_input_options *options, struct load_input **input_out)
{
    ftk_status rc = input__create(fd, options, input_out);

    if (rc != FTK_OK)
        return rc;
    fields_interpret(*input_out);
    rc = input__guess(*input_out);
    (*input_out)->source.replay.size_max = 0;
    return rc;
}

void
load_input_close(void *reader)
{
    struct load_input *input = reader;

    if (input == NULL)
        return;
    state_release(input);
    ftk_buffer_release(&input->source.replay.bytes);
    input_members_release(&input->source.own_members);
    free(input);
}
