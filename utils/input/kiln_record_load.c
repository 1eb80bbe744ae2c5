/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/kiln_record_load.c -- kiln record load: its options, and the order of its steps. */
#include <stdlib.h>
#include <string.h>

#include "ftk/checksum.h"
#include "utils/input/load_files.h"
#include "utils/input/load_internal.h"

/* ---- options --------------------------------------------------------------------------------- */

/* An option whose value is one character, or one of two words for one.  false: reported. */
static bool
character_take(const struct utils_call *call, enum utils_option option, char *character_out)
{
    static const struct {
        const char *word;
        enum utils_option option;
        char character;
    } words[] = {{"tab", UTILS_SEPARATOR, '\t'},
                 {"\\t", UTILS_SEPARATOR, '\t'},
                 {"spaces", UTILS_SEPARATOR, UTILS_INPUT_SPACES},
                 {"none", UTILS_QUOTE, UTILS_INPUT_NO_QUOTE},
                 {"comma", UTILS_DECIMAL, ','},
                 {"point", UTILS_DECIMAL, '.'}};
    const char *value = call->values[option];
    bool good;

    if (value == NULL)
        return true;
    *character_out = value[0];
    good = strlen(value) == 1 && (value[0] & 0x80) == 0 &&
           (option == UTILS_SEPARATOR
                ? strchr("\"\r\n", value[0]) == NULL
                : strchr(option == UTILS_QUOTE ? "\"'" : ",.", value[0]) != NULL);
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (words[i].option == option && strcmp(value, words[i].word) == 0) {
            *character_out = words[i].character;
            good = true;
        }
    }
    if (!good)
        utils_complain(call, "--%s: %s", utils_options[option].name,
                       option == UTILS_SEPARATOR ? "tab, spaces, or one ASCII character other than "
                                                   "a quotation mark or a line end"
                       : option == UTILS_QUOTE   ? "\", ' or none"
                                                 : "comma or point");
    return good;
}

/* An option whose value is one of the words between spaces in `list`.  *number_out is its number,
 * from 1, or 0 without the option.  false: reported. */
static bool
word_take(const struct utils_call *call, enum utils_option option, const char *list,
          int *number_out)
{
    const char *value = call->values[option];

    *number_out = 0;
    if (value == NULL)
        return true;
    for (const char *at = list, *end; *at != 0; at = end + (*end != 0)) {
        end = strchrnul(at, ' ');
        ++*number_out;
        if (strlen(value) == (size_t)(end - at) && strncmp(at, value, strlen(value)) == 0)
            return true;
    }
    utils_complain(call, "--%s is one of: %s", utils_options[option].name, list);
    return false;
}

/* --escape, --orient and --comment.  false: reported. */
static bool
form_take(const struct utils_call *call, struct utils_input_options *options)
{
    const char *comment = call->values[UTILS_COMMENT];
    int escape, orient;

    if (!word_take(call, UTILS_ESCAPE, "double backslash none postgres mysql", &escape) ||
        !word_take(call, UTILS_ORIENT, "records index columns split values table", &orient))
        return false;
    if (orient > UTILS_INPUT_ORIENT_VALUES) {
        orient = UTILS_INPUT_ORIENT_RECORDS;
        options->member = options->member != NULL ? options->member : "data";
    }
    options->escape = (enum utils_input_escape)escape;
    options->orient = (enum utils_input_orient)orient;
    options->comment = comment != NULL && strcmp(comment, "none") == 0 ? "" : comment;
    return true;
}

/* A hash of the options that decide which records a file gives.  Marks store it. */
static uint64_t
options_hash(const struct utils_call *call)
{
    static const enum utils_option options[] = {
        UTILS_CSV,    UTILS_FIELDS,  UTILS_SEPARATOR,   UTILS_ENCODING,   UTILS_TYPE,
        UTILS_NULL,   UTILS_DECIMAL, UTILS_DATE_FORMAT, UTILS_SKIP,       UTILS_NO_HEADER,
        UTILS_QUOTE,  UTILS_ESCAPE,  UTILS_KEEP_SPACES, UTILS_SHORT_ROWS, UTILS_LONG_ROWS,
        UTILS_MEMBER, UTILS_ORIENT,  UTILS_COMMENT};
    uint64_t hash = 0;

    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
        if (utils_given(call, options[i]))
            hash =
                ftk_checksum(call->values[options[i]], strlen(call->values[options[i]]), hash + i);
    return hash;
}

/* false: reported. */
static bool
options_take(struct load *load, const char *path)
{
    static const struct ftk_number_rule skip = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    static const struct ftk_number_rule limit = {FTK_NUMBER_SIZE, 1, SIZE_MAX / 8};
    const struct utils_call *call = &load->call;
    struct utils_input_options *options = &load->options;
    bool of_csv = utils_given(call, UTILS_FIELDS) || utils_given(call, UTILS_SEPARATOR) ||
                  utils_given(call, UTILS_NO_HEADER) || utils_given(call, UTILS_QUOTE) ||
                  utils_given(call, UTILS_ESCAPE) || utils_given(call, UTILS_COMMENT);

    *options = (struct utils_input_options){
        .infer = path != NULL,
        .csv = utils_given(call, UTILS_CSV) || (path != NULL && of_csv),
        .create = utils_given(call, UTILS_CREATE),
        .several = !utils_is_served(call) && load_names_several(call),
        .encoding = call->values[UTILS_ENCODING],
        .types = call->values[UTILS_TYPE],
        .nulls = call->values[UTILS_NULL],
        .date_format = call->values[UTILS_DATE_FORMAT],
        .member = call->values[UTILS_MEMBER],
        .fields = call->values[UTILS_FIELDS],
        .no_header = utils_given(call, UTILS_NO_HEADER) && !utils_given(call, UTILS_FIELDS),
        .keep_spaces = utils_given(call, UTILS_KEEP_SPACES),
        .short_rows = utils_given(call, UTILS_SHORT_ROWS),
        .long_rows = utils_given(call, UTILS_LONG_ROWS),
        .skip_given = utils_given(call, UTILS_SKIP),
        .batch = utils_given(call, UTILS_BATCH) ? call->batch : 0,
        .progress = load__meter_show,
        .context = load};
    if (options->csv ? options->member != NULL || utils_given(call, UTILS_ORIENT) : of_csv) {
        utils_complain(call,
                       "--fields, --separator, --quote, --escape, --comment and --no-header need "
                       "--csv, and --member and --orient need JSON");
        return false;
    }
    return form_take(call, options) && character_take(call, UTILS_SEPARATOR, &options->separator) &&
           character_take(call, UTILS_QUOTE, &options->quote) &&
           character_take(call, UTILS_DECIMAL, &options->decimal) &&
           utils_number(call, UTILS_SKIP, skip, &options->skip) &&
           utils_number(call, UTILS_MAX_RECORD, limit, &options->record_bytes_max) &&
           utils_threads_take(call, &options->threads);
}

/* ---- the load -------------------------------------------------------------------------------- */

/*
 * A second load of a single file stores it again, once its mark is kept.  Until then, the same
 * command stores nothing.  The slow part of closing the database and the answer therefore come
 * first: a load that is killed before it has printed its answer can be repeated.
 */
static ftk_status
single_keep(struct load *load)
{
    ftk_status rc;

    if (!load->session.db_lent)
        (void)kiln_checkpoint(load->session.db); /* closing reports what fails */
    load->reported = load__succeed(load);
    if (load->reported != UTILS_OK)
        return FTK_FAIL(FTK_IO, "the answer cannot be written");
    FTK_TRY(load__begin(load));
    FTK_TRY(load__mark_flag(load, load->files, LOAD_MARK_DONE, LOAD_MARK_KEPT));
    rc = load__commit(load);
out:
    return rc;
}

static int
load_run(struct load *load)
{
    ftk_status rc = load__files_list(load);
    bool keeps = false;
    int result;

    if (rc != FTK_OK && load->file == NULL)
        return utils_complain(&load->call, "%s", ftk_error_last()->text);
    FTK_TRY(rc);
    FTK_TRY(load__resume(load));
    FTK_TRY(load__survey(load));
    FTK_TRY(load__store(load));
    utils_txn_abort(&load->session);
    if (!load->dry_run)
        utils_compression_finish_or_warn(&load->call, &load->session);
    keeps = !load->options.several && load->files->marked &&
            (load->files->mark.flags & LOAD_MARK_KEPT) == 0;
    if (keeps)
        rc = single_keep(load);
out:
    result = rc != FTK_OK ? load__fail(load, rc) : UTILS_OK;
    utils_txn_abort(&load->session);
    if (load->session.db != NULL)
        result = utils_end(&load->call, &load->session, result);
    return result == UTILS_OK && !keeps ? load__succeed(load) : result;
}

static void
load_release(struct load *load)
{
    load__reader_close(load);
    for (size_t i = 0; i < load->file_count; i++) {
        free(load->files[i].path);
        free(load->files[i].real);
        load__survey_release(&load->files[i]);
    }
    free(load->files);
    input_columns_free(load->columns);
    input_parts_release(&load->parts);
    ftk_buffer_release(&load->report);
    ftk_buffer_release(&load->notes);
    json_decref(load->report_json);
    utils_gain_release(&load->gain);
}

int
utils_record_load(const struct utils_call *call)
{
    const char *path = call->argument_count > 2 ? call->arguments[2] : NULL;
    struct load load = {.call = *call,
                        .dry_run = utils_given(call, UTILS_DRY_RUN),
                        .options_hash = options_hash(call),
                        .fd = -1,
                        .meter.percent = -1};
    int result;

    if (utils_is_served(call) && call->argument_count > 3)
        return utils_usage_fault(call, "a node loads one input at a time");
    if (path != NULL)
        load.call.values[UTILS_CREATE] = "";
    if (!options_take(&load, path))
        return UTILS_USAGE;
    result = load_run(&load);
    load_release(&load);
    return result;
}
