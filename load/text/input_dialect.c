/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_dialect.c -- the start of a CSV file: its separator and title rows.
 *
 * Each candidate separator splits the first rows.  Its width is the most frequent number of cells
 * above one, and its score is the number of rows that have this width.  The highest score wins.
 * That is only a proposal: the width of each later row and input_verify.c check it.
 */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

enum { ROWS_MAX = 100, HEAD_BYTES_MAX = 16 << 20 };

struct row {
    const char *start;
    size_t count, filled; /* cells; count is 0 if the row is malformed */
    struct ftk_text first, last;
    uint64_t typed; /* a bit for each of the first cells that is a number, a date or a boolean */
    bool after_blank, comment;
    bool spaced; /* a space follows a separator */
};

struct trial {
    char separator;
    struct row rows[ROWS_MAX]; /* without the empty ones */
    size_t row_count, width, score;
};

/* ---- separator ------------------------------------------------------------------------------- */

bool
input__is_typed(const struct load_input *input, struct ftk_text value)
{
    uint32_t saw = 0;

    return input__readings(input, value, INPUT_AS_ANYTHING, &saw) != 0;
}

static void
row_describe(const struct input_head *head, struct row *row)
{
    const struct input_split *split = &head->split;
    size_t stored = split->count < split->capacity ? split->count : split->capacity;

    row->count = split->count;
    row->filled = split->filled;
    row->first = split->cells[0].text;
    row->last = split->cells[stored - 1].text;
    for (size_t i = 0; i < stored && i < 64; i++) {
        row->typed |= (uint64_t)input__is_typed(head->input, split->cells[i].text) << i;
        row->spaced |= i > 0 && *split->cells[i].start == ' ';
    }
}

static void
rows_take(struct input_head *head, const struct input_dialect *dialect, struct trial *trial)
{
    const struct ftk_text text = input__pending(head->input);
    const char *end = text.bytes + text.size, *next;
    bool after_blank = false;

    head->split.at = text.bytes;
    while (head->split.at < end && trial->row_count < ROWS_MAX) {
        struct row row = {
            .start = head->split.at, .first = {"", 0}, .last = {"", 0}, .after_blank = after_blank};

        if (input__csv_split(dialect, end, &head->split) == FTK_OK) {
            if (head->split.comment)
                continue;
            row_describe(head, &row);
        } else {
            next = memchr(row.start, dialect->line_end, (size_t)(end - row.start));
            head->split.at = next != NULL ? next + 1 : end;
        }
        row.comment = *row.start == '#';
        after_blank = row.count > 0 && row.filled == 0;
        if (!after_blank)
            trial->rows[trial->row_count++] = row;
    }
    if (!head->input->decoder.ended && head->split.at == end && trial->row_count > 1 &&
        end[-1] != dialect->line_end)
        trial->row_count--; /* the last row is incomplete */
}

static void
trial_run(struct input_head *head, char separator, struct trial *trial)
{
    struct input_dialect dialect = head->input->dialect;

    *trial = (struct trial){.separator = separator};
    dialect.separator = separator;
    dialect.trim = true;
    rows_take(head, &dialect, trial);
    for (size_t i = 0; i < trial->row_count; i++) {
        size_t width = trial->rows[i].count, score = 0;

        for (size_t j = 0; width > 1 && j < trial->row_count; j++)
            score += trial->rows[j].count == width && !(trial->rows[j].comment && j > 0);
        if (score > trial->score || (score > 0 && score == trial->score && width > trial->width)) {
            trial->score = score;
            trial->width = width;
        }
    }
}

static size_t
filled_max(const struct trial *trial)
{
    size_t most = 0;

    for (size_t i = 0; i < trial->row_count; i++)
        most = trial->rows[i].filled > most ? trial->rows[i].filled : most;
    return most;
}

/* The first row that can be the header: it has the usual width, is no comment, and either names
 * most of the columns in use or leaves the first one unnamed. */
static size_t
header_find(const struct trial *trial)
{
    const size_t used = filled_max(trial);
    size_t i;

    for (i = 0; i < trial->row_count; i++) {
        const struct row *row = &trial->rows[i];

        if (row->count == trial->width && (2 * row->filled > used || row->first.size == 0) &&
            !(row->comment && i + 1 < trial->row_count && row[1].comment))
            break;
    }
    return i;
}

/* Whether a row above the header may name a single column, whose values have the separator:
 * "Full name" above "Doe, John". */
static bool
may_name_column(const struct trial *trial, const struct row *row)
{
    const bool is_one_word = memchr(row->first.bytes, ' ', row->first.size) == NULL;
    const bool is_prose = trial->separator == ',' && (trial->width == 2 || row[1].spaced);

    if (row->count != 1 || row->comment)
        return false;
    return is_one_word || (is_prose && *row[1].start != '"');
}

/*
 * The number of title rows before the header.  Each is a comment, has one value, or has fewer
 * values than a header that follows an empty row.  One word directly above rows of two cells is no
 * title: it may as well be the header of a single column.
 */
static size_t
titles_count(const struct trial *trial)
{
    const struct row *rows = trial->rows;
    size_t header = header_find(trial);

    if (header == trial->row_count || trial->score < 2 || (rows[header].typed & 1) != 0)
        return 0;
    for (size_t i = 0; i < header; i++)
        if (!rows[i].comment && (rows[i].filled >= rows[header].filled ||
                                 (rows[i].filled > 1 && !rows[header].after_blank)))
            return 0;
    if (header == 1 && trial->width == 2 && rows[0].count > 0 &&
        memchr(rows[0].first.bytes, ' ', rows[0].first.size) == NULL && !rows[0].comment &&
        !rows[1].after_blank)
        return 0;
    return header;
}

/* With a list of fields the width is known, and there is no header to compare. */
static bool
trial_is_plausible(const struct trial *trial, size_t width, bool may_have_titles)
{
    if (width != 0)
        return trial->width == width || (width > 1 && trial->width == width + 1);
    if (trial->score == 0 || trial->rows[0].count > 1)
        return trial->score > 0;
    return may_have_titles && titles_count(trial) > 0;
}

static ftk_status
separator_detect(struct input_head *head, size_t width, char *separator_out)
{
    struct load_input *input = head->input;
    const bool may_have_titles = !input->options.skip_given || input->options.skip > 0;
    char best = 0, rival = 0;
    struct trial trial;
    size_t score = 0;

    for (const char *candidate = "\t,;|"; *candidate != 0; candidate++) {
        trial_run(head, *candidate, &trial);
        const bool has_names = input->options.row_names && trial.score > 0;

        if (!has_names && !trial_is_plausible(&trial, width, may_have_titles))
            continue;
        if (trial.score > score) {
            best = *candidate;
            score = trial.score;
            rival = 0;
        } else if (trial.score == score && best != '\t') {
            rival = *candidate;
        }
    }
    if (rival != 0)
        return FTK_FAIL(FTK_INVALID,
                        "both '%c' and '%c' could separate the cells; name the "
                        "--separator",
                        best, rival);
    *separator_out = best;
    return FTK_OK;
}

/* Excel's first line "sep=;".  Returns the separator, or 0. */
static char
separator_line_take(struct load_input *input)
{
    struct ftk_text text = input__pending(input);
    size_t quotes = text.bytes[0] == '"', size = 5 + 2 * quotes;
    char separator;

    if (text.size <= size || strncasecmp(text.bytes + quotes, "sep=", 4) != 0 ||
        (text.bytes[size] != '\r' && text.bytes[size] != '\n'))
        return 0;
    separator = text.bytes[4 + quotes];
    if ((separator & 0x80) != 0 || strchr("\"\r\n", separator) != NULL)
        return 0;
    input__skip(input, size + 1 + (text.bytes[size] == '\r' && text.bytes[size + 1] == '\n'));
    return separator;
}

/* Set the separator of the dialect.  `width` is that of --fields, or 0. */
static ftk_status
separator_choose(struct input_head *head, char given, size_t width)
{
    struct load_input *input = head->input;
    char separator = given;
    struct trial trial;
    ftk_status rc = FTK_OK;

    if (given == 0)
        FTK_TRY(separator_detect(head, width, &separator));
    if (separator != 0 && given == 0 &&
        width == 0) { /* a title, or the header of aligned columns? */
        trial_run(head, separator, &trial);
        if (trial.rows[0].count == 1 && input__aligned_detect(head))
            goto out;
    }
    if (given == LOAD_INPUT_SPACES || (separator == 0 && width != 1))
        if (input__spaces_detect(head, given != 0))
            goto out;
    if (separator == 0 && width == 0 && !input->options.skip_given)
        input->doubts |= INPUT_DOUBT_LIST;
    input->dialect.separator = separator != 0 ? separator : ',';
out:
    return rc;
}

/* The line end is detected before the separator, so only now is it known which quotes open a cell.
 * After a failure, input__attempt starts again with LF. */
static ftk_status
line_end_verify(struct input_head *head)
{
    struct load_input *input = head->input;
    const struct ftk_text text = input__pending(input);
    struct input_dialect dialect = input->dialect;

    if (!input->cr_is_doubtful)
        return FTK_OK;
    dialect.trim = true;
    head->split.at = text.bytes;
    if (text.size > 0 &&
        input__csv_split(&dialect, text.bytes + text.size, &head->split) == FTK_OK &&
        head->split.at[-1] == '\r')
        return FTK_OK;
    input->cr_is_refuted = true;
    return FTK_FAIL(FTK_INVALID, "the lines do not end in CR");
}

/* ---- above the header ------------------------------------------------------------------------ */

/* Remember a later row that looks like the header, in case the first one proves wrong. */
static void
likely_header_keep(struct load_input *input, const struct trial *trial)
{
    size_t header = header_find(trial);
    const char *start = input__pending(input).bytes;

    if (header > 0 && header + 1 < trial->row_count &&
        (trial->rows[header].after_blank ||
         (trial->rows[header].typed == 0 &&
          (trial->rows[header + 1].typed != 0 ||
           (trial->rows[0].count == 1 && !trial->rows[header].spaced)))))
        input->likely_skip =
            input__advance(input->body_place,
                           (struct ftk_text){start, (size_t)(trial->rows[header].start - start)},
                           input->dialect.line_end)
                .line -
            1;
}

/* Whether the row is one phrase and several empty cells, as a spreadsheet saves a title. */
static bool
is_padded_phrase(const struct row *row)
{
    const bool is_phrase = memchr(row->first.bytes, ' ', row->first.size) != NULL;

    return is_phrase && row->filled == 1 && row->count > 2;
}

/* Whether one of so many titles could as well be the header or a row.  An empty row after the titles
 * shows that they are none, and so does a header of words above numbers.  A header does not leave
 * several columns unnamed that the next row fills.  A row that starts with "#" may be data. */
static bool
titles_are_doubtful(const struct trial *trial, size_t count)
{
    const struct row *header = &trial->rows[count];
    const bool has_numbers_below = count + 1 < trial->row_count && header[1].typed != 0;

    if (header->after_blank)
        return false;
    for (size_t i = 0; i < count; i++)
        if (trial->rows[i].count == trial->width && trial->rows[i].filled > 1)
            return true;
    if (header->typed == 0 && has_numbers_below)
        return false;
    for (size_t i = 0; i < count; i++) {
        const bool is_title = is_padded_phrase(&trial->rows[i]) && header->filled == header->count;

        if (trial->rows[i].count == trial->width && !is_title)
            return true;
        if (count == 1 && may_name_column(trial, &trial->rows[i]))
            return true;
    }
    return false;
}

/* Pass over the title, the comments and the empty rows before the header. */
static ftk_status
titles_skip(struct input_head *head, bool has_header)
{
    struct load_input *input = head->input;
    const struct load_input_options *options = &input->options;
    const char *start = input__pending(input).bytes;
    char shown[INPUT_SHOWN_MAX];
    struct trial trial;
    size_t count = 0;

    trial_run(head, input->dialect.separator, &trial);
    if (trial.row_count == 0)
        return FTK_OK;
    if (!has_header) {
        if (input->dialect.comment != NULL)
            input__skip(input, (size_t)(trial.rows[0].start - start));
        return FTK_OK;
    }
    if (!options->skip_given && !options->row_names) {
        count = titles_count(&trial);
        if (trial.rows[0].count > 1 && filled_max(&trial) == 1)
            input->doubts |= INPUT_DOUBT_LIST;
    }
    if (count == 0)
        likely_header_keep(input, &trial);
    input->keeps_preamble = false; /* a list of refused rows starts with the header */
    input__skip(input, (size_t)(trial.rows[count].start - start));
    input->keeps_preamble = options->refuses;
    if (count == 0)
        return FTK_OK;
    input__show(shown,
                (struct ftk_text){trial.rows[0].start, strcspn(trial.rows[0].start, "\r\n")});
    if (titles_are_doubtful(&trial, count))
        return FTK_FAIL(FTK_INVALID,
                        "\"%s\" may be the header, or a title above line %" PRIu64 "; --skip 0 "
                        "makes it the header, and --skip %" PRIu64 " skips it",
                        shown, input->body_place.line, input->body_place.line - 1);
    input->repeats.titled = true;
    ftk_buffer_printf(&input->notes,
                      "the header is line %" PRIu64 ", and \"%s\" is skipped as a title; "
                      "--skip N sets the number of lines to skip\n",
                      input->body_place.line, shown);
    return FTK_OK;
}

/* Read on until the pending text has a header and a row, however wide they are. */
static ftk_status
head_extend(struct load_input *input)
{
    struct ftk_text text = input__pending(input);
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && input->options.fields == NULL && !input->decoder.ended &&
           text.size >= INPUT_HEAD_BYTES / 2 && text.size < HEAD_BYTES_MAX &&
           input__advance((struct input_place){0, 0}, text, input->dialect.line_end).line <
               (input->options.batch != 0 ? 1 : 3)) {
        rc = input__fill(input, text.size < HEAD_BYTES_MAX / 2 ? 2 * text.size : HEAD_BYTES_MAX,
                         input->options.batch != 0);
        text = input__pending(input);
    }
    return rc;
}

ftk_status
input__csv_begin(struct load_input *input)
{
    const struct load_input_options *options = &input->options;
    struct input_head head = {.input = input};
    struct ftk_text text = input__pending(input);
    char separator;
    ftk_status rc;

    input->dialect.marks = true;
    input__skip(input,
                (size_t)(input__marks_skip(&input->dialect, text.bytes, text.bytes + text.size) -
                         text.bytes));
    separator = separator_line_take(input);
    input->repeats.titled = separator != 0 || options->skip > 1;
    FTK_TRY(head_extend(input));
    text = input__pending(input);
    input->head_comment = input__comment_prefix(text);
    input->dialect.escape = options->escape;
    if (options->comment != NULL && options->comment[0] != 0)
        input->dialect.comment = options->comment;
    /* Text of n bytes has at most n + 1 cells. */
    head.split.capacity = 1 + text.size + (options->fields != NULL ? strlen(options->fields) : 0);
    if (head.split.capacity > INPUT_FIELDS_MAX)
        head.split.capacity = INPUT_FIELDS_MAX;
    input->dialect.quote = (char)(options->quote != 0 ? options->quote : '"');
    head.split.cells = (struct input_cell *)(void *)ftk_buffer_reserve(
        &head.cells, (head.split.capacity + 1) * sizeof(struct input_cell));
    FTK_TRY(ftk_buffer_status(&head.cells));
    if (options->fields != NULL)
        FTK_TRY(input__list_read(&head, (struct ftk_text){options->fields, strlen(options->fields)},
                                 false));
    FTK_TRY(input__copy_begin(&head));
    if (options->separator != 0)
        separator = options->separator;
    if (input__is_copy(&input->dialect))
        separator = input->dialect.separator;
    if (!input__is_copy(&input->dialect)) { /* every line of COPY text is a row */
        FTK_TRY(separator_choose(&head, separator, input->columns.size / sizeof(uint32_t)));
        FTK_TRY(ftk_buffer_status(&input->gutters));
        FTK_TRY(line_end_verify(&head));
        FTK_TRY(titles_skip(&head, options->fields == NULL && !options->no_header));
    }
    FTK_TRY(input__header_read(&head));
out:
    ftk_buffer_release(&head.cells);
    ftk_buffer_release(&head.cell);
    ftk_buffer_release(&head.name);
    return rc;
}
