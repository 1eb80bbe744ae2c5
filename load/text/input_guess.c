/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_guess.c -- read input that the standard dialect refuses, or find the options
 * that do.
 *
 * An attempt is a survey with one set of options.  The first has the user's options, so input that
 * needs no guess is surveyed once.  After a failure, each change that may cure it is tried, and
 * the first that gets further is kept.  A change is one of two kinds:
 *
 *     a guess     the reader applies it, and prints a note
 *     advice      it could hide damage, so the load fails, and the message names the option
 *
 * Advice is only given after an attempt with it has read all of the input.
 */
#include <inttypes.h>
#include <string.h>

#include "load/text/input_internal.h"

enum { ROUNDS_MAX = 8, CHANGES_MAX = 10, ADVICE_MAX = 100 };

struct change {
    struct input_attempt attempt;
    char advice[ADVICE_MAX]; /* the option; "" for a guess */
    bool must_pass;          /* getting further is not enough */
};

struct search {
    struct utils_input *input;
    struct input_attempt kept;
    struct input_failure failure; /* of `kept` */
    struct ftk_error error;
    struct change changes[CHANGES_MAX];
    size_t change_count;
    struct ftk_error advised_error; /* the first that only advice has cured */
    bool advised_encoding;
    struct input_shape shape; /* advice borrows its path */
    char advice[ROUNDS_MAX * ADVICE_MAX + 1];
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

void
input__failure_keep(struct utils_input *input, enum input_cause cause, struct ftk_text row,
                    uint64_t line)
{
    enum { ROW_BYTES_MAX = 64 << 10 };
    const struct input_dialect *dialect = &input->dialect;

    input->failure =
        (struct input_failure){.cause = cause, .line = line, .comment = input__comment_prefix(row)};
    input->failure.end_marker = row.size >= 2 && memcmp(row.bytes, "\\.", 2) == 0 &&
                                (row.size == 2 || row.bytes[2] == '\r' || row.bytes[2] == '\n');
    input->failure.backslash = cause == INPUT_CAUSE_AFTER_QUOTE; /* the cell may span lines */
    for (size_t i = 1; i < row.size && i < ROW_BYTES_MAX; i++) {
        char c = row.bytes[i];

        input->failure.backslash |=
            row.bytes[i - 1] == '\\' &&
            (c == dialect->quote || c == dialect->separator || c == '\r' || c == '\n');
        if (c == dialect->line_end)
            break;
    }
}

/* ---- the changes that may help --------------------------------------------------------------- */

/* Add a change, which starts as the kept attempt. */
static struct change *
change_add(struct search *search, const char *advice)
{
    struct change *change = &search->changes[search->change_count++];

    FTK_ASSERT(search->change_count <= CHANGES_MAX);
    *change = (struct change){.attempt = search->kept};
    snprintf(change->advice, sizeof(change->advice), "%.*s", ADVICE_MAX - 1, advice);
    return change;
}

static void
encodings_propose(struct search *search)
{
    const struct input_failure *failure = &search->failure;
    const char *encodings[] = {failure->encoding, "windows-1252"};

    for (size_t i = 0; i < 2 && search->kept.options.encoding == NULL; i++)
        change_add(search, failure->encoding_is_clear ? "" : encodings[i])
            ->attempt.options.encoding = encodings[i];
}

static void
quotes_propose(struct search *search)
{
    const struct utils_input *input = search->input;
    const struct utils_input_options *given = &input->source.given;
    bool tabs = input->dialect.separator == '\t' && !input->header_quoted;
    bool quotes = given->quote == 0 && search->kept.options.quote == 0 &&
                  search->failure.cause != INPUT_CAUSE_CR;

    if (quotes && tabs && given->escape == UTILS_INPUT_ESCAPE_DETECT) /* the plain kind of TSV */
        change_add(search, "")->attempt.options.quote = UTILS_INPUT_NO_QUOTE;
    if (search->kept.options.escape != UTILS_INPUT_ESCAPE_NONE)
        change_add(search, given->escape == UTILS_INPUT_ESCAPE_DETECT ? "" : "--escape none")
            ->attempt.options.escape = UTILS_INPUT_ESCAPE_NONE;
    if (quotes) {
        struct change *change = change_add(search, "--quote none");

        change->attempt.options.quote = UTILS_INPUT_NO_QUOTE;
        change->attempt.options.escape = given->escape;
    }
}

/* MySQL writes a line end in a cell after a backslash, so the rest looks like a short row. */
static void
mysql_propose(struct search *search)
{
    const struct utils_input *input = search->input;
    struct change *change;

    if (input->event_lines[INPUT_EVENT_MYSQL_ESCAPE] == 0 || input->dialect.gap != 0 ||
        input->event_lines[INPUT_EVENT_PLAIN_BACKSLASH] != 0)
        return;
    change = change_add(search, "--escape mysql");
    change->attempt.options.escape = UTILS_INPUT_ESCAPE_MYSQL;
    change->attempt.options.quote = input->source.given.quote;
    change->attempt.options.comment = input->source.given.comment;
    change->must_pass = true;
    if (input->dialect.separator == '\t')
        return;
    change->attempt.options.separator = input->dialect.separator;
    change->attempt.options.quote = '"';
    snprintf(change->advice, sizeof(change->advice), "--escape mysql --separator '%c' --quote '\"'",
             input->dialect.separator);
}

static void
widths_propose(struct search *search)
{
    const struct utils_input *input = search->input;
    struct change *change;

    mysql_propose(search);
    if (input->likely_skip > 0 && search->failure.line <= input->likely_skip + 1) {
        change = change_add(search, "");
        snprintf(change->advice, sizeof(change->advice), "--skip %" PRIu64, input->likely_skip);
        change->attempt.options.skip_given = true;
        change->attempt.options.skip = input->likely_skip;
    }
    if (input->dialect.separator == '\t' && search->kept.options.separator == 0 &&
        search->failure.cause == INPUT_CAUSE_LONG_ROW) { /* aligned with several tabs */
        change = change_add(search, "--separator spaces");
        change->attempt.options.separator = UTILS_INPUT_SPACES;
        change->must_pass = true;
    }
    if (input->columns.size == sizeof(uint32_t) && search->kept.options.separator == 0) {
        change = change_add(search, "--separator tab"); /* one column, whose values have commas */
        change->attempt.options.separator = '\t';
        change->must_pass = true;
    }
    if (search->failure.cause == INPUT_CAUSE_SHORT_ROW)
        change_add(search, "--short-rows")->attempt.options.short_rows = true;
    else
        change_add(search, "--long-rows")->attempt.options.long_rows = true;
}

static void
csv_propose(struct search *search)
{
    const struct utils_input *input = search->input;
    const struct input_failure *failure = &search->failure;
    const char *comment = failure->comment != NULL ? failure->comment : input->head_comment;

    if (input__is_copy(&input->dialect)) {
        if (failure->cause == INPUT_CAUSE_SHORT_ROW || failure->cause == INPUT_CAUSE_LONG_ROW)
            widths_propose(search);
        return;
    }
    if (failure->end_marker && input->dialect.separator == '\t') {
        struct change *change = change_add(
            search,
            input->source.given.escape == UTILS_INPUT_ESCAPE_DETECT ? "" : "--escape postgres");

        change->attempt.options.escape = UTILS_INPUT_ESCAPE_POSTGRES;
        change->attempt.options.quote = input->source.given.quote;
    }
    if (comment != NULL && search->kept.options.comment == NULL)
        change_add(search, "")->attempt.options.comment = comment;
    if (failure->backslash && search->kept.options.escape == input->source.given.escape &&
        search->kept.options.escape != UTILS_INPUT_ESCAPE_BACKSLASH)
        change_add(search, search->kept.options.escape == UTILS_INPUT_ESCAPE_DETECT
                               ? ""
                               : "--escape backslash")
            ->attempt.options.escape = UTILS_INPUT_ESCAPE_BACKSLASH;
    if (input->dialect.gap != 0 && search->kept.options.separator == 0) {
        struct change *change = change_add(search, "");

        change->attempt.unfit_line = failure->line;
        change->must_pass = true;
    }
    if (failure->cause == INPUT_CAUSE_SHORT_ROW || failure->cause == INPUT_CAUSE_LONG_ROW) {
        widths_propose(search);
    } else {
        quotes_propose(search);
        mysql_propose(search);
    }
}

static void
json_propose(struct search *search, ftk_status status)
{
    const struct utils_input *input = search->input;
    const struct utils_input_options *options = &search->kept.options;
    char advice[INPUT_QUOTED_MAX + 32];
    struct change *change;

    if (search->failure.cause == INPUT_CAUSE_ID && !search->kept.plain_ids)
        change_add(search, "")->attempt.plain_ids = true;
    if (options->member != NULL || options->orient != UTILS_INPUT_ORIENT_DETECT)
        return;
    if (input->shape.certain) { /* the rest of the input does not have the shape of its start */
        change = change_add(search, "");
        change->attempt.options.orient = UTILS_INPUT_ORIENT_RECORDS;
        change->must_pass = true;
    } else if (status == FTK_TOOBIG && input->format == INPUT_JSON_SEQUENCE &&
               search->failure.cause == INPUT_CAUSE_NONE && input->surveyed == 0) {
        search->shape = input->shape; /* of an object that is too long, or has too many keys */
        if (search->shape.orient == UTILS_INPUT_ORIENT_DETECT)
            search->shape.orient = UTILS_INPUT_ORIENT_INDEX;
        change = change_add(search, input__shape_options(advice, &search->shape) + 1);
        change->attempt.options.orient = search->shape.orient;
        change->attempt.options.member = search->shape.path[0] != 0 ? search->shape.path : NULL;
        change->must_pass = true;
    }
}

/* Whether a comment seems to be the only column name, or to be what makes a column text. */
static bool
comments_were_read(const struct utils_input *input)
{
    const struct input_field *field = input__field(&input->fields, 0);
    const char *name = input__field_key(&input->fields, field).bytes;
    uint64_t line = input->event_lines[INPUT_EVENT_COMMENT_LOADED];

    if (input->columns.size == sizeof(uint32_t) && name[0] == '#' &&
        (strchr(name, ' ') != NULL || name[1] == '#' || name[1] == 0))
        return true;
    for (uint32_t i = 0; line != 0 && i < input__field_count(&input->fields); i++)
        if (field[i].evidence.typed > 0 && field[i].evidence.odd.line == line)
            return true;
    return false;
}

/* The attempt has passed, but may have misread the input. */
static void
doubts_propose(struct search *search)
{
    const struct utils_input *input = search->input;
    const struct utils_input_options *options = &search->kept.options;
    struct change *change;

    if (options->encoding != input->source.given.encoding && input->non_ascii &&
        strcmp(options->encoding, "Windows-1252") == 0) {
        change = change_add(search, "");
        change->attempt.options.encoding = FTK_ENCODING_MIXED;
        change->must_pass = true;
    } else if (input->format == INPUT_CSV && options->comment == NULL && !input->dumped &&
               !input__is_copy(&input->dialect) && comments_were_read(input)) {
        change = change_add(search, "");
        change->attempt.options.comment = "#";
        change->must_pass = true;
    }
}

static void
changes_propose(struct search *search, ftk_status status)
{
    enum input_cause cause = search->failure.cause;

    search->change_count = 0;
    if (status == FTK_OK)
        doubts_propose(search);
    else if (cause == INPUT_CAUSE_NOT_UTF8)
        encodings_propose(search);
    else if (search->input->format != INPUT_CSV)
        json_propose(search, status);
    else if (cause != INPUT_CAUSE_NONE && cause != INPUT_CAUSE_DECODER)
        csv_propose(search);
    else if (cause == INPUT_CAUSE_NONE && search->input->head_comment != NULL &&
             !input__is_copy(&search->input->dialect) && search->kept.options.comment == NULL)
        change_add(search, "")->attempt.options.comment = search->input->head_comment;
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
    if (before->cause == INPUT_CAUSE_NOT_UTF8 || before->cause == INPUT_CAUSE_ID)
        return now->cause != before->cause && now->cause != INPUT_CAUSE_DECODER;
    return now->line > before->line;
}

static void
change_keep(struct search *search, const struct change *change)
{
    size_t used = strlen(search->advice);
    bool encoding = search->failure.cause == INPUT_CAUSE_NOT_UTF8;

    search->kept = change->attempt;
    if (change->advice[0] == 0)
        return;
    if (used == 0) {
        search->advised_error = search->error;
        search->advised_encoding = encoding;
    }
    snprintf(search->advice + used, sizeof(search->advice) - used, " %s%s",
             encoding && used > 0 ? "--encoding " : "", change->advice);
}

/* Try the changes.  *status is that of the kept attempt.  Returns whether to search on. */
static bool
round_run(struct search *search, ftk_status *status)
{
    struct utils_input *input = search->input;

    search->failure = input->failure;
    if (*status != FTK_OK)
        ftk_error_copy(&search->error, *status);
    changes_propose(search, *status);
    if (search->change_count == 0 || input->source.replay.lost)
        return false;
    for (size_t i = 0; i < search->change_count && !input->source.replay.lost; i++) {
        ftk_status rc = input__attempt(input, &search->changes[i].attempt);

        if (!is_refusal(rc) || got_further(search, &search->changes[i])) {
            change_keep(search, &search->changes[i]);
            *status = rc;
            return true;
        }
        if (*status == FTK_OK) {
            *status = input->source.replay.lost ? rc : input__attempt(input, &search->kept);
            return false;
        }
    }
    ftk_error_set(&search->error);
    return false;
}

/* The error with another remedy in place of the one that follows its last semicolon. */
static ftk_status
remedy_replace(const struct ftk_error *error, const char *remedy, const char *options)
{
    const char *end = strrchr(error->text, ';');
    int size = (int)(end != NULL ? (size_t)(end - error->text) : strlen(error->text));

    return FTK_FAIL(error->status, "%.*s; %s%s", size, error->text, remedy, options);
}

ftk_status
input__guess(struct utils_input *input)
{
    struct search search = {.input = input, .kept.options = input->source.given};
    ftk_status rc = input__attempt(input, &search.kept);
    int rounds = 0;

    while (search.kept.options.infer && (rc == FTK_OK || is_refusal(rc)) && rounds++ < ROUNDS_MAX &&
           round_run(&search, &rc))
        continue;
    if (rc == FTK_OK && search.advice[0] != 0)
        return remedy_replace(&search.advised_error,
                              search.advised_encoding ? "name its --encoding, such as"
                                                      : "the input can be read with",
                              search.advice);
    if (is_refusal(rc) && rounds > 0 && rounds <= ROUNDS_MAX && !input->source.replay.lost &&
        search.failure.cause >= INPUT_CAUSE_UNCLOSED && search.failure.cause <= INPUT_CAUSE_CR &&
        rc == FTK_INVALID)
        return remedy_replace(&search.error, "correct the input there", "");
    return rc;
}
