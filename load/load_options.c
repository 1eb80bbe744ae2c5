/* SPDX-License-Identifier: Apache-2.0 */
/* load/load_options.c -- see load_options.h. */
#include "load/load_options.h"

#include <string.h>

#include "ftk/checksum.h"
#include "ftk/cpus.h"
#include "ftk/number.h"
#include "load/load.h"

enum { REJECTS_MAX_DEFAULT = 1000 };

static const char *
value_of(struct load_option_values values, const char *name)
{
    return values.find(values.context, name);
}

static bool
has(struct load_option_values values, const char *name)
{
    return value_of(values, name) != NULL;
}

static ftk_status
number_take(struct load_option_values values, const char *name, struct ftk_number_rule rule,
            uint64_t *number_inout)
{
    char problem[FTK_NUMBER_ERROR_MAX];

    if (!has(values, name) ||
        ftk_number_parse(&rule, value_of(values, name), number_inout, problem))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "--%s: %s", name, problem);
}

/* An option whose value is one character, or a word for one. */
struct character_rule {
    const char *name;
    const char *listed; /* the allowed characters or, with `excludes`, the others */
    bool excludes;
    const char *expected;
};

static ftk_status
character_take(struct load_option_values values, struct character_rule rule, char *character_out)
{
    static const struct {
        const char *word, *option;
        char character;
    } words[] = {{"tab", "separator", '\t'},
                 {"\\t", "separator", '\t'},
                 {"spaces", "separator", LOAD_INPUT_SPACES},
                 {"none", "quote", LOAD_INPUT_NO_QUOTE},
                 {"comma", "decimal", ','},
                 {"point", "decimal", '.'}};
    const char *value = value_of(values, rule.name);

    if (value == NULL)
        return FTK_OK;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcmp(words[i].option, rule.name) == 0 && strcmp(value, words[i].word) == 0) {
            *character_out = words[i].character;
            return FTK_OK;
        }
    }
    const bool is_character = strlen(value) == 1 && (value[0] & 0x80) == 0;

    if (!is_character || (strchr(rule.listed, value[0]) != NULL) == rule.excludes)
        return FTK_FAIL(FTK_INVALID, "--%s: %s", rule.name, rule.expected);
    *character_out = value[0];
    return FTK_OK;
}

/* An option whose value is one of the words between spaces in `list`.  *number_out is its number,
 * from 1, or 0 without the option. */
static ftk_status
word_take(struct load_option_values values, const char *name, const char *list, int *number_out)
{
    const char *value = value_of(values, name);

    *number_out = 0;
    if (value == NULL)
        return FTK_OK;
    for (const char *at = list, *end; *at != 0; at = end + (*end != 0)) {
        end = strchrnul(at, ' ');
        ++*number_out;
        if (strlen(value) == (size_t)(end - at) && strncmp(at, value, strlen(value)) == 0)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_INVALID, "--%s is one of: %s", name, list);
}

/* --escape, --orient, --totals and --comment. */
static ftk_status
form_take(struct load_option_values values, bool has_paths, struct load_input_options *options)
{
    const char *comment = value_of(values, "comment");
    int escape, orient, totals;
    ftk_status rc;

    FTK_TRY(word_take(values, "escape", "double backslash none postgres mysql", &escape));
    FTK_TRY(word_take(values, "orient", "records index columns split values table", &orient));
    FTK_TRY(word_take(values, "totals", "skip load", &totals));
    if (orient > LOAD_INPUT_ORIENT_VALUES) {
        orient = LOAD_INPUT_ORIENT_RECORDS;
        options->member = options->member != NULL ? options->member : "data";
    }
    /* Without a file argument, the input is JSON records unless an option says otherwise. */
    const bool has_form = orient != 0 || options->csv || options->member != NULL;

    if (!has_paths && !has_form)
        orient = LOAD_INPUT_ORIENT_RECORDS;
    options->escape = (enum load_input_escape)escape;
    options->orient = (enum load_input_orient)orient;
    options->totals = (enum load_input_totals)totals;
    options->comment = comment != NULL && strcmp(comment, "none") == 0 ? "" : comment;
out:
    return rc;
}

/* A hash of the options that decide which records a file gives.  Marks store it, so the order of
 * the list is fixed. */
static uint64_t
options_hash(struct load_option_values values)
{
    static const char *const names[] = {
        "csv",    "fields",         "separator",       "encoding",   "type",
        "null",   "decimal",        "date-format",     "skip",       "no-header",
        "quote",  "escape",         "keep-spaces",     "short-rows", "long-rows",
        "member", "orient",         "comment",         "raw-text",   "row-names",
        "trim",   "source-columns", "escape-formulas", "totals"};
    uint64_t hash = 0;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *value = value_of(values, names[i]);

        if (value != NULL)
            hash = ftk_checksum(value, strlen(value), hash + i);
    }
    return hash;
}

static bool
implies_csv(struct load_option_values values)
{
    static const char *const names[] = {"csv",    "separator", "no-header", "quote",
                                        "escape", "comment",   "row-names"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (has(values, names[i]))
            return true;
    return false;
}

static ftk_status
input_options_take(struct load_option_values values, bool has_paths,
                   struct load_input_options *options)
{
    static const struct character_rule separator = {
        "separator", "\"\r\n", true,
        "tab, spaces, or one ASCII character other than a quotation mark or a line end"};
    static const struct character_rule quote = {"quote", "\"'", false, "\", ' or none"};
    static const struct character_rule decimal = {"decimal", ",.", false, "comma or point"};
    static const struct ftk_number_rule skip = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    static const struct ftk_number_rule limit = {FTK_NUMBER_SIZE, 1, SIZE_MAX / 8};
    static const struct ftk_number_rule thread_count = {FTK_NUMBER_COUNT, 1, 64};
    uint64_t threads = ftk_cpus();
    ftk_status rc;

    *options =
        (struct load_input_options){.csv = implies_csv(values),
                                    .forces_csv = has(values, "csv"),
                                    .trim = has(values, "trim"),
                                    .encoding = value_of(values, "encoding"),
                                    .types = value_of(values, "type"),
                                    .nulls = value_of(values, "null"),
                                    .date_format = value_of(values, "date-format"),
                                    .member = value_of(values, "member"),
                                    .fields = value_of(values, "fields"),
                                    .no_header = has(values, "no-header") && !has(values, "fields"),
                                    .fields_name = has(values, "no-header"),
                                    .keep_spaces = has(values, "keep-spaces"),
                                    .raw_text = has(values, "raw-text"),
                                    .has_guards = has(values, "escape-formulas"),
                                    .row_names = has(values, "row-names"),
                                    .short_rows = has(values, "short-rows"),
                                    .long_rows = has(values, "long-rows"),
                                    .skip_given = has(values, "skip"),
                                    .names_source = has(values, "source-columns"),
                                    .refuses = has(values, "rejects")};
    if (options->csv && (options->member != NULL || has(values, "orient")))
        return FTK_FAIL(FTK_INVALID,
                        "--member and --orient need JSON, and exclude --csv, --separator, "
                        "--quote, --escape, --comment, --no-header and --row-names");
    if (options->raw_text && options->has_guards)
        return FTK_FAIL(FTK_INVALID, "specify only one of --raw-text and --escape-formulas");
    if (options->row_names && (options->fields != NULL || options->no_header))
        return FTK_FAIL(FTK_INVALID, "--row-names excludes --fields and --no-header");
    FTK_TRY(form_take(values, has_paths, options));
    FTK_TRY(character_take(values, separator, &options->separator));
    FTK_TRY(character_take(values, quote, &options->quote));
    FTK_TRY(character_take(values, decimal, &options->decimal));
    FTK_TRY(number_take(values, "skip", skip, &options->skip));
    FTK_TRY(number_take(values, "max-record", limit, &options->record_bytes_max));
    FTK_TRY(number_take(values, "threads", thread_count, &threads));
    options->threads = (size_t)threads;
out:
    return rc;
}

ftk_status
load_options_take(struct load_option_values values, struct load_request *request,
                  struct load_sink *sink)
{
    static const struct ftk_number_rule count = {FTK_NUMBER_COUNT, 1, INT64_MAX};
    ftk_status rc;

    request->options_hash = options_hash(values);
    request->replaces = has(values, "replace");
    request->renumbers = has(values, "new-ids");
    request->compresses = has(values, "compress");
    request->restarts = has(values, "restart");
    request->allows_changes = has(values, "allow-changes");
    request->is_dry_run = sink->is_dry_run = has(values, "dry-run");
    request->rejects = value_of(values, "rejects");
    request->rejects_max = REJECTS_MAX_DEFAULT;
    if (has(values, "no-foreign-keys")) {
        sink->ignores_references = true;
        sink->sql_settings = "PRAGMA foreign_keys = OFF";
    }
    if (request->replaces && (request->renumbers || has(values, "insert")))
        return FTK_FAIL(FTK_INVALID, "--replace excludes --insert and --new-ids");
    if (request->rejects == NULL && has(values, "max-rejects"))
        return FTK_FAIL(FTK_INVALID, "--max-rejects needs --rejects");
    if (request->rejects != NULL && (*request->rejects == 0 || strcmp(request->rejects, "-") == 0))
        return FTK_FAIL(FTK_INVALID, "--rejects needs the name of a file");
    FTK_TRY(number_take(values, "batch", count, &request->batch));
    FTK_TRY(number_take(values, "max-rejects", count, &request->rejects_max));
    rc = input_options_take(values, request->path_count > 0, &request->options);
out:
    return rc;
}
