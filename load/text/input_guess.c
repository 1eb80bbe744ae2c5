/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_guess.c -- refuse input that its options do not read, and find those that do.
 *
 * An attempt is a survey with one set of options.  The first has the user's options, so good input
 * is surveyed once.  After a failure, each change that may cure it is tried, and the first that
 * gets further is kept.
 *
 * A change could hide damage or alter cells, so it is only *advice*: the load fails, and the
 * message names the options of an attempt that has read all of the input.  The one change that
 * applies by itself is to read "$id" as an ordinary field, which loses nothing.
 */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

enum { ROUNDS_MAX = 8, CHANGES_MAX = 16, ROW_BYTES_MAX = 64 << 10 };

struct change {
    struct input_attempt attempt;
    const char *condition; /* under which it is right, if the error's own remedy may be instead */
    bool must_pass;        /* getting further is not enough */
};

struct search {
    struct load_input *input;
    struct input_attempt kept;
    struct input_failure failure; /* of `kept` */
    struct ftk_error error;
    struct change changes[CHANGES_MAX];
    size_t change_count;
    bool advises;
    struct ftk_error advised_error; /* the first that only advice has cured */
    uint64_t uneven_line;           /* of the first row that --short-rows or --long-rows accepts */
    const char *condition;          /* of the first change that has one */
};

const char *
input__comment_prefix(struct ftk_text text)
{
    static const char *const prefixes[] = {"#", "//", "%"};

    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (text.size >= strlen(prefixes[i]) &&
            memcmp(text.bytes, prefixes[i], strlen(prefixes[i])) == 0)
            return prefixes[i];
    return NULL;
}

/* In a sentence, a space follows each separator. */
static bool
has_cells(const struct input_dialect *dialect, struct ftk_text row)
{
    for (size_t i = 0; i < row.size && row.bytes[i] != dialect->line_end; i++)
        if (row.bytes[i] == dialect->separator && row.bytes[i + 1] != ' ' && dialect->gap == 0)
            return true;
    return false;
}

void
input__failure_keep(struct load_input *input, enum input_cause cause, struct ftk_text row,
                    uint64_t line)
{
    const struct input_dialect *dialect = &input->dialect;

    row.size = row.size < ROW_BYTES_MAX ? row.size : ROW_BYTES_MAX;
    input->failure = (struct input_failure){.cause = cause, .line = line};
    if (!has_cells(dialect, row))
        input->failure.comment = input__comment_prefix(row);
    input->failure.end_marker = row.size >= 2 && memcmp(row.bytes, "\\.", 2) == 0 &&
                                (row.size == 2 || row.bytes[2] == '\r' || row.bytes[2] == '\n');
    input->failure.backslash = cause == INPUT_CAUSE_AFTER_QUOTE; /* the cell may span lines */
    for (size_t i = 1; i < row.size; i++) {
        char c = row.bytes[i];

        input->failure.backslash |=
            row.bytes[i - 1] == '\\' &&
            (c == dialect->quote || c == dialect->separator || c == '\r' || c == '\n');
        if (row.bytes[i - 1] == dialect->separator) {
            input->failure.apostrophe |= c == '\'';
            input->failure.padded_quote |= c == ' ' && row.bytes[i + 1] == dialect->quote;
        }
        if (c == dialect->line_end)
            break;
    }
    input->failure.apostrophe |= row.size > 0 && row.bytes[0] == '\'';
}

/* ---- the changes that may help --------------------------------------------------------------- */

/* Add a change, and return its options, which start as those of the kept attempt. */
static struct load_input_options *
change_add(struct search *search, bool must_pass, const char *condition)
{
    struct change *change = &search->changes[search->change_count++];

    FTK_ASSERT(search->change_count <= CHANGES_MAX);
    *change = (struct change){search->kept, condition, must_pass};
    return &change->attempt.options;
}

static void
quotes_propose(struct search *search)
{
    const struct load_input *input = search->input;
    const struct load_input_options *kept = &search->kept.options;
    const bool is_plain_tsv = input->dialect.separator == '\t' && !input->header_quoted;
    const bool quotes = kept->quote == 0 && search->failure.cause != INPUT_CAUSE_CR;
    struct load_input_options *options;

    if (quotes && is_plain_tsv && input->source.given.escape == LOAD_INPUT_ESCAPE_DETECT)
        change_add(search, false, NULL)->quote = LOAD_INPUT_NO_QUOTE;
    if (kept->escape != LOAD_INPUT_ESCAPE_NONE)
        change_add(search, false, NULL)->escape = LOAD_INPUT_ESCAPE_NONE;
    if (quotes) {
        options = change_add(search, false, NULL);
        options->quote = LOAD_INPUT_NO_QUOTE;
        options->escape = input->source.given.escape;
    }
}

/* MySQL writes a line end in a cell after a backslash, so the rest looks like a short row. */
static void
mysql_propose(struct search *search)
{
    const struct load_input *input = search->input;
    struct load_input_options *options;

    if (input->event_lines[INPUT_EVENT_MYSQL_ESCAPE] == 0 || input->dialect.gap != 0 ||
        input->event_lines[INPUT_EVENT_PLAIN_BACKSLASH] != 0)
        return;
    options = change_add(search, true, NULL);
    options->escape = LOAD_INPUT_ESCAPE_MYSQL;
    options->quote = input->source.given.quote;
    options->comment = input->source.given.comment;
    if (input->dialect.separator == '\t')
        return;
    options->separator = input->dialect.separator;
    options->quote = '"';
}

static void
skip_propose(struct search *search, uint64_t lines, const char *condition)
{
    struct load_input_options *options = change_add(search, condition != NULL, condition);

    options->skip_given = true;
    options->skip = lines;
}

/* A row has too many cells if its quotes are not recognized. */
static void
long_row_propose(struct search *search)
{
    const struct load_input_options *kept = &search->kept.options;
    struct load_input_options *options;

    if (search->failure.padded_quote && !search->input->dialect.trim && !kept->keep_spaces)
        change_add(search, false, NULL)->trim = true;
    if (!search->failure.apostrophe || kept->quote != 0)
        return;
    change_add(search, true, NULL)->quote = '\'';
    options = change_add(search, false, NULL);
    options->quote = '\'';
    options->escape = LOAD_INPUT_ESCAPE_NONE;
}

static void
widths_propose(struct search *search)
{
    const struct load_input *input = search->input;
    const bool detects = search->kept.options.separator == 0;
    const bool is_long = search->failure.cause == INPUT_CAUSE_LONG_ROW;

    mysql_propose(search);
    if (input->likely_skip > 0 && search->failure.line <= input->likely_skip + 1)
        skip_propose(search, input->likely_skip, NULL);
    if (detects && is_long && input->dialect.separator == '\t') /* aligned with several tabs */
        change_add(search, true, NULL)->separator = LOAD_INPUT_SPACES;
    if (detects && input->columns.size == sizeof(uint32_t)) /* its values have commas */
        change_add(search, true, "it is one column")->separator = '\t';
    if (is_long)
        change_add(search, false, NULL)->long_rows = true;
    else
        change_add(search, false, NULL)->short_rows = true;
}

/* The prefix "# " is tried first, because it spares rows such as "#1001,tea". */
static void
comments_propose(struct search *search, const char *prefix)
{
    if (prefix == NULL || search->kept.options.comment != NULL)
        return;
    if (*prefix == '#')
        change_add(search, true, "it has comments")->comment = "# ";
    change_add(search, false, "it has comments")->comment = prefix;
}

/* R's write.table omits the header cell of the row names, so the first row is too long. */
static void
row_names_propose(struct search *search)
{
    const struct load_input *input = search->input;
    const struct load_input_options *kept = &search->kept.options;
    const bool has_header = kept->fields == NULL && !kept->no_header;
    const bool is_first_row = search->failure.line == input->body_place.line;
    const bool is_one_column = input->columns.size == sizeof(uint32_t) && !input->header_quoted;

    if (kept->row_names || is_one_column || input->likely_skip > 0)
        return;
    if (has_header && is_first_row)
        change_add(search, true, "each row starts with its name")->row_names = true;
}

static void
csv_propose(struct search *search)
{
    const struct load_input *input = search->input;
    const struct input_failure *failure = &search->failure;
    const struct load_input_options *given = &input->source.given, *kept = &search->kept.options;
    const bool is_width =
        failure->cause == INPUT_CAUSE_SHORT_ROW || failure->cause == INPUT_CAUSE_LONG_ROW;
    struct load_input_options *options;

    if (input__is_copy(&input->dialect)) {
        if (is_width)
            widths_propose(search);
        return;
    }
    if (failure->end_marker && input->dialect.separator == '\t') {
        options = change_add(search, false, NULL);
        options->escape = LOAD_INPUT_ESCAPE_POSTGRES;
        options->quote = given->quote;
    }
    comments_propose(search, failure->comment != NULL ? failure->comment : input->head_comment);
    if (failure->cause == INPUT_CAUSE_TABLE && failure->line > 1)
        skip_propose(search, failure->line - 1, "the lines above are a title");
    if (failure->cause == INPUT_CAUSE_NONE || failure->cause >= INPUT_CAUSE_READING)
        return;
    if (failure->cause == INPUT_CAUSE_LONG_ROW)
        long_row_propose(search);
    if (failure->backslash && kept->escape == given->escape &&
        kept->escape != LOAD_INPUT_ESCAPE_BACKSLASH)
        change_add(search, false, NULL)->escape = LOAD_INPUT_ESCAPE_BACKSLASH;
    row_names_propose(search);
    if (input->dialect.gap != 0 && kept->separator == 0 && !input->header_quoted)
        change_add(search, true, "it is one column")->separator = '\t';
    if (is_width) {
        widths_propose(search);
    } else {
        quotes_propose(search);
        mysql_propose(search);
    }
}

static void
json_propose(struct search *search, ftk_status status)
{
    const struct load_input *input = search->input;
    const struct load_input_options *kept = &search->kept.options;
    const bool is_too_big = status == FTK_TOOBIG && search->failure.cause == INPUT_CAUSE_NONE;
    const bool is_first_object = input->format == INPUT_JSON_SEQUENCE && input->surveyed == 0;

    if (search->failure.cause == INPUT_CAUSE_ID && !search->kept.plain_ids) {
        (void)change_add(search, false, NULL);
        search->changes[search->change_count - 1].attempt.plain_ids = true;
    }
    if (kept->member != NULL || kept->orient != LOAD_INPUT_ORIENT_DETECT)
        return;
    if (input->is_table) /* the rest of the input does not have the shape of its start */
        change_add(search, true, NULL)->orient = LOAD_INPUT_ORIENT_RECORDS;
    else if (is_too_big && is_first_object)
        change_add(search, true, NULL)->orient = LOAD_INPUT_ORIENT_INDEX;
}

/* ---- advice ---------------------------------------------------------------------------------- */

/* Write the options in which the kept attempt differs from the user's, each after a space. */
static void
advice_write(const struct search *search, struct ftk_buffer *out)
{
    static const char *const escapes[] = {"", "double", "backslash", "none", "postgres", "mysql"};
    const struct load_input_options *given = &search->input->source.given;
    const struct load_input_options *kept = &search->kept.options;

    if (kept->skip != given->skip)
        ftk_buffer_printf(out, " --skip %" PRIu64, kept->skip);
    if (kept->comment != given->comment)
        ftk_buffer_printf(out, " --comment '%s'", kept->comment);
    if (kept->row_names != given->row_names)
        ftk_buffer_printf(out, " --row-names");
    if (kept->escape != given->escape)
        ftk_buffer_printf(out, " --escape %s", escapes[kept->escape]);
    if (kept->separator != given->separator) {
        if (kept->separator == '\t')
            ftk_buffer_printf(out, " --separator tab");
        else if (kept->separator == LOAD_INPUT_SPACES)
            ftk_buffer_printf(out, " --separator spaces");
        else
            ftk_buffer_printf(out, " --separator '%c'", kept->separator);
    }
    if (kept->quote != given->quote) {
        if (kept->quote == LOAD_INPUT_NO_QUOTE)
            ftk_buffer_printf(out, " --quote none");
        else
            ftk_buffer_printf(out, kept->quote == '"' ? " --quote '\"'" : " --quote \"'\"");
    }
    if (kept->trim != given->trim)
        ftk_buffer_printf(out, " --trim");
    if (kept->short_rows != given->short_rows)
        ftk_buffer_printf(out, " --short-rows");
    if (kept->long_rows != given->long_rows)
        ftk_buffer_printf(out, " --long-rows");
    if (kept->orient != given->orient)
        ftk_buffer_printf(out, " --orient %s",
                          kept->orient == LOAD_INPUT_ORIENT_INDEX ? "index" : "records");
}

/* The size of the error's text without its remedy, which follows the last semicolon. */
static int
problem_size(const struct ftk_error *error)
{
    const char *end = strrchr(error->text, ';');

    return (int)(end != NULL ? (size_t)(end - error->text) : strlen(error->text));
}

/* Options that accept rows of the wrong width would accept shifted cells too. */
static const char *
advice_caution(const struct search *search)
{
    const struct load_input_options *given = &search->input->source.given;
    const struct load_input_options *kept = &search->kept.options;

    if (kept->long_rows != given->long_rows)
        return "quote any cell that contains the separator; if only last cells are extra, ";
    if (kept->short_rows != given->short_rows)
        return "if only the last cells of rows are missing, ";
    return "";
}

/*
 * Whether the attempt that accepts rows of the wrong width has put cells into the wrong columns.
 * Rows that lack their last cells, or have further ones, leave the other columns as they are.  A
 * damaged row, or the start of another table, puts a word among numbers or dates.
 */
static bool
advice_shifts(const struct search *search)
{
    enum { TITLE_LINES_MAX = 3 }; /* above the header of another table */
    const struct input_fields *fields = &search->input->fields;
    const struct load_input_options *given = &search->input->source.given;
    const struct load_input_options *kept = &search->kept.options;
    const uint64_t line = search->uneven_line;
    const bool is_unquoted = kept->quote != given->quote || kept->escape == LOAD_INPUT_ESCAPE_NONE;

    if (kept->long_rows != given->long_rows &&
        (kept->short_rows != given->short_rows || is_unquoted))
        return true;
    for (uint32_t i = 0; line != 0 && i < input__field_count(fields); i++) {
        const struct input_evidence *evidence = &input__field(fields, i)->evidence;
        const bool is_typed =
            evidence->first.line < line || evidence->typed + 1 == evidence->judged;
        const bool is_near = evidence->odd.line - line <= TITLE_LINES_MAX; /* wraps above it */

        if (is_typed && evidence->typed > 0 && is_near &&
            !input__is_marker(input__example_text(&evidence->odd)))
            return true;
    }
    return false;
}

static ftk_status
advice_give(const struct search *search)
{
    const struct ftk_error *error = &search->advised_error;
    struct ftk_buffer options = {0};
    ftk_status rc;

    advice_write(search, &options);
    FTK_TRY(ftk_buffer_status(&options));
    FTK_ASSERT(options.size > 0);
    if (advice_shifts(search))
        rc =
            FTK_FAIL(error->status, "%.*s; correct the input, or split it if it has several tables",
                     problem_size(error), error->text);
    else if (search->condition != NULL)
        rc = FTK_FAIL(error->status, "%s; but if %s, use%s", error->text, search->condition,
                      (const char *)options.bytes);
    else
        rc = FTK_FAIL(error->status, "%.*s; %sthe input can be read with%s", problem_size(error),
                      error->text, advice_caution(search), (const char *)options.bytes);
out:
    ftk_buffer_release(&options);
    return rc;
}

/* ---- the search ------------------------------------------------------------------------------ */

static bool
is_refusal(ftk_status status)
{
    return status == FTK_INVALID || status == FTK_TOOBIG;
}

/* Whether an attempt that has failed too has cured the failure of the kept one. */
static bool
got_further(const struct search *search, const struct change *change)
{
    const struct input_failure *before = &search->failure, *now = &search->input->failure;

    if (change->must_pass)
        return false;
    if (before->cause == INPUT_CAUSE_ID)
        return now->cause != before->cause && now->cause != INPUT_CAUSE_DECODER;
    return now->line > before->line;
}

static void
change_keep(struct search *search, const struct change *change)
{
    const bool is_advice = change->attempt.plain_ids == search->kept.plain_ids;
    const struct load_input_options *options = &change->attempt.options;
    const bool accepts_uneven = options->short_rows != search->kept.options.short_rows ||
                                options->long_rows != search->kept.options.long_rows;

    if (accepts_uneven && search->uneven_line == 0)
        search->uneven_line = search->failure.line;
    search->kept = change->attempt;
    if (is_advice && !search->advises)
        search->advised_error = search->error;
    search->advises |= is_advice;
    if (search->condition == NULL)
        search->condition = change->condition;
}

/* Try the changes.  *status is the refusal of the kept attempt.  Returns whether to search on. */
static bool
round_run(struct search *search, ftk_status *status)
{
    struct load_input *input = search->input;

    search->failure = input->failure;
    ftk_error_copy(&search->error, *status);
    search->change_count = 0;
    if (input->format != INPUT_CSV)
        json_propose(search, *status);
    else if (search->failure.cause != INPUT_CAUSE_DECODER)
        csv_propose(search);
    for (size_t i = 0; i < search->change_count && !input->source.replay.lost; i++) {
        const ftk_status rc = input__attempt(input, &search->changes[i].attempt);

        if (!is_refusal(rc) || got_further(search, &search->changes[i])) {
            change_keep(search, &search->changes[i]);
            *status = rc;
            return true;
        }
    }
    ftk_error_set(&search->error);
    return false;
}

ftk_status
input__guess(struct load_input *input)
{
    struct search search = {.input = input, .kept.options = input->source.given};
    ftk_status rc = input__attempt(input, &search.kept);
    bool is_exhausted = false;

    for (int round = 0; round < ROUNDS_MAX && is_refusal(rc); round++) {
        is_exhausted = !round_run(&search, &rc);
        if (is_exhausted)
            break;
    }
    if (rc == FTK_OK && search.advises)
        return advice_give(&search);
    if (rc == FTK_OK)
        return input->format == INPUT_CSV ? input__readings_check(input) : FTK_OK;
    const bool is_quoting =
        search.failure.cause >= INPUT_CAUSE_UNCLOSED && search.failure.cause <= INPUT_CAUSE_CR;

    if (rc == FTK_INVALID && is_exhausted && is_quoting && !input->source.replay.lost)
        return FTK_FAIL(rc, "%.*s; correct the input there", problem_size(&search.error),
                        search.error.text);
    return rc;
}
