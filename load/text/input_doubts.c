/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_doubts.c -- refuse CSV that the survey has read, but that has a second reading.
 *
 * These checks use the evidence of whole columns.  input_verify.c has those that need only one row.
 */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

bool
input__row_has_names(const struct load_input *input, const char *row, const char *end)
{
    enum { CELLS_MAX = 64 }; /* that are compared */
    struct input_cell cells[CELLS_MAX + 1];
    struct input_split split = {.cells = cells, .capacity = CELLS_MAX, .at = row};

    if (*row == '#') /* comments_check decides about it */
        return false;
    if (input__csv_split(&input->dialect, end, &split) != FTK_OK || split.filled < 2)
        return false;
    for (size_t i = 0; i < split.count && i < CELLS_MAX; i++) {
        const struct ftk_text cell = input__spaces_trim(cells[i].text);

        if (cell.size == 0 && i == 0) /* as pandas and R name their index */
            continue;
        if (cell.size == 0 || input__resembles_value(input, cell))
            return false;
        for (size_t j = 0; j < i; j++)
            if (input__texts_are_equal(cells[i].text, cells[j].text))
                return false;
    }
    return true;
}

ftk_status
input__header_refuse(const struct load_input *input, const char *evidence)
{
    const uint64_t line = input->header_line, above = input->repeats.titled ? line - 1 : 0;
    char skip[32] = "";

    FTK_ASSERT(line > 0);
    if (above > 0)
        snprintf(skip, sizeof(skip), "--skip %" PRIu64 " ", above);
    /* The other files of a load may have a header. */
    return FTK_FAIL(FTK_INVALID,
                    "%sline %" PRIu64 " may be the header or data; --skip %" PRIu64 " makes it the "
                    "header, and %s%s loads it",
                    evidence, line, above, skip,
                    input->options.several && above == 0 ? "--fields with the names of the columns"
                                                         : "--no-header");
}

/* Whether the name is a word, and every value below it is a number, a date or a boolean. */
static bool
proves_header(const struct input_field *field)
{
    const struct input_evidence *evidence = &field->evidence;

    if (!field->is_word)
        return false;
    return evidence->typed > 0 && evidence->typed + evidence->marked == evidence->judged;
}

/* Whether the name resembles a value, and most values below it are numbers, dates or booleans. */
static bool
suggests_data(const struct input_field *field)
{
    return field->required && !field->is_word && 2 * field->evidence.typed > field->evidence.judged;
}

/* A first row with values is a header only if a cell proves that, and no more suggest data. */
static ftk_status
header_check(const struct load_input *input)
{
    uint32_t proofs = 0, objections = 0;

    if (!input->typed_header)
        return FTK_OK;
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        proofs += proves_header(input__field(&input->fields, i));
        objections += suggests_data(input__field(&input->fields, i));
    }
    if (proofs > 0 && proofs >= objections)
        return FTK_OK;
    return input__header_refuse(input, "");
}

/* Whether a column has numbers or dates, apart from a few words that headers could explain.  The
 * first of those is evidence->odd. */
static bool
has_stray_word(const struct load_input *input, const struct input_evidence *evidence)
{
    enum { HEADER_ROWS_MAX = 3 };
    const uint64_t words = evidence->judged - evidence->typed - evidence->marked;

    if (words == 0 || words > HEADER_ROWS_MAX || words >= evidence->typed)
        return false;
    return !input__resembles_value(input, input__example_text(&evidence->odd));
}

/* Whether the first row has no number or date, and has a word above such values, or below a name
 * that spans several columns. */
static bool
has_second_header(const struct load_input *input)
{
    const uint64_t line = input->body_place.line;
    bool is_suspect = false, follows_name = false;

    for (uint32_t i = 0; i < input->columns.size / sizeof(uint32_t); i++) {
        const struct input_field *field = input__field(&input->fields, i);
        const bool is_spanned = follows_name && !field->required;

        follows_name |= field->required;
        if (field->evidence.first.line != line)
            continue;
        if (field->evidence.odd.line != line) /* the cell has a type */
            return false;
        is_suspect |= is_spanned || has_stray_word(input, &field->evidence);
    }
    return is_suspect;
}

/* The column of numbers, dates or booleans with the first row of names, or NULL. */
static const struct input_field *
other_header_find(const struct load_input *input)
{
    const struct input_field *found = NULL;

    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);
        const uint64_t line = field->evidence.names_line;

        if (line != 0 && (found == NULL || line < found->evidence.names_line))
            found = field;
    }
    return found;
}

static ftk_status
later_headers_check(const struct load_input *input)
{
    const uint64_t line = input->body_place.line;

    if (input->header_line == 0 || input->options.skip_given || input->dumped)
        return FTK_OK;
    if (has_second_header(input))
        return FTK_FAIL(FTK_INVALID,
                        "line %" PRIu64 " may be a second header or a row of units; --skip %" PRIu64
                        " loads it as data, --skip %" PRIu64
                        " makes it the header, and --skip %" PRIu64 " with --fields omits both",
                        line, input->header_line - 1, line - 1, line);
    const struct input_field *field = other_header_find(input);

    if (field == NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "line %" PRIu64 " may be the header of another table, because it has only "
                    "words below the values of '%.40s'; split or correct the file, or load the "
                    "line as data with --skip %" PRIu64,
                    field->evidence.names_line, input__field_key(&input->fields, field).bytes,
                    input->header_line - 1);
}

/* The line that may be a comment: a header such as "# made in May, by Ann", or a row that makes a
 * column text.  Returns 0 if there is none. */
static uint64_t
comment_find(const struct load_input *input)
{
    const struct input_field *field = input__field(&input->fields, 0);
    const char *name = input__field_key(&input->fields, field).bytes;
    const uint64_t line = input->event_lines[INPUT_EVENT_COMMENT_LOADED];
    const bool is_remark = name[0] == '#' && (name[1] == '#' || strchr(name, ' ') != NULL);

    if (is_remark && !input->options.skip_given && input->options.fields == NULL)
        return input->body_place.line - 1;
    for (uint32_t i = 0; line != 0 && i < input__field_count(&input->fields); i++)
        if (field[i].evidence.typed > 0 && field[i].evidence.odd.line == line)
            return line;
    return 0;
}

static ftk_status
comments_check(const struct load_input *input)
{
    if (input->options.comment != NULL)
        return FTK_OK;
    if (input->dumped || input__is_copy(&input->dialect))
        return FTK_OK;
    const uint64_t line = comment_find(input);

    if (line == 0)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "line %" PRIu64 " starts with #, and may be a comment; --comment none loads "
                    "such lines, and --comment '%s' skips them",
                    line, line < input->body_place.line ? "#" : "# ");
}

static bool
is_between_apostrophes(struct ftk_text text)
{
    return text.size > 2 && text.bytes[0] == '\'' && text.bytes[text.size - 1] == '\'';
}

/* Apostrophes around the name or the first value of a column may be its quotes. */
static ftk_status
apostrophes_check(const struct load_input *input)
{
    if (input->options.quote != 0 || input->header_quoted)
        return FTK_OK;
    if (input->dumped || input__is_copy(&input->dialect))
        return FTK_OK;
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);
        const struct input_example *first = &field->evidence.first;

        if (is_between_apostrophes(input__field_key(&input->fields, field)) ||
            is_between_apostrophes(input__example_text(first)))
            return FTK_FAIL(FTK_INVALID,
                            "apostrophes may be the quotes of column %" PRIu32 "; --quote \"'\" "
                            "removes them, and --quote '\"' keeps them",
                            i + 1);
    }
    return FTK_OK;
}

/* Whole numbers between single spaces may be one value, such as "555 1234". */
static ftk_status
spaces_check(const struct load_input *input)
{
    const bool has_single_spaces = input->dialect.gap == 1 && input->dialect.gutter_count == 0;

    if (!has_single_spaces || input->options.separator != 0 || input->header_quoted)
        return FTK_OK;
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_evidence *evidence = &input__field(&input->fields, i)->evidence;
        const bool is_whole = (evidence->readings & INPUT_AS_INT(FTK_DECIMAL_PLAIN)) != 0;

        if (!is_whole && (evidence->saw & INPUT_SAW_CODE) == 0)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_INVALID, "spaces may separate the cells; --separator spaces splits the "
                                 "rows there, and --separator tab reads one column");
}

ftk_status
input__readings_check(const struct load_input *input)
{
    ftk_status rc;

    FTK_TRY(comments_check(input));
    FTK_TRY(header_check(input));
    FTK_TRY(later_headers_check(input));
    FTK_TRY(apostrophes_check(input));
    FTK_TRY(spaces_check(input));
    rc = input__part_check(input);
out:
    return rc;
}
