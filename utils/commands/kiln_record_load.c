/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_record_load.c -- kiln record load: its options, database and answer. */
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "load/base/kiln_value.h"
#include "load/base/load_interrupt.h"
#include "load/load.h"
#include "load/load_files.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_sql_options.h"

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
                 {"spaces", UTILS_SEPARATOR, LOAD_INPUT_SPACES},
                 {"none", UTILS_QUOTE, LOAD_INPUT_NO_QUOTE},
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
form_take(const struct utils_call *call, struct load_input_options *options)
{
    const char *comment = call->values[UTILS_COMMENT];
    int escape, orient;

    if (!word_take(call, UTILS_ESCAPE, "double backslash none postgres mysql", &escape) ||
        !word_take(call, UTILS_ORIENT, "records index columns split values table", &orient))
        return false;
    if (orient > LOAD_INPUT_ORIENT_VALUES) {
        orient = LOAD_INPUT_ORIENT_RECORDS;
        options->member = options->member != NULL ? options->member : "data";
    }
    /* Without a file argument, the input is JSON records unless an option says otherwise. */
    if (call->argument_count == 2 && orient == 0 && !options->csv && options->member == NULL)
        orient = LOAD_INPUT_ORIENT_RECORDS;
    options->escape = (enum load_input_escape)escape;
    options->orient = (enum load_input_orient)orient;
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
        UTILS_MEMBER, UTILS_ORIENT,  UTILS_COMMENT,     UTILS_RAW_TEXT,   UTILS_ROW_NAMES,
        UTILS_TRIM};
    uint64_t hash = 0;

    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
        if (utils_given(call, options[i]))
            hash =
                ftk_checksum(call->values[options[i]], strlen(call->values[options[i]]), hash + i);
    return hash;
}

/* false: reported. */
static bool
options_take(const struct utils_call *call, struct load_input_options *options)
{
    static const struct ftk_number_rule skip = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    static const struct ftk_number_rule limit = {FTK_NUMBER_SIZE, 1, SIZE_MAX / 8};
    bool of_csv = utils_given(call, UTILS_SEPARATOR) || utils_given(call, UTILS_NO_HEADER) ||
                  utils_given(call, UTILS_QUOTE) || utils_given(call, UTILS_ESCAPE) ||
                  utils_given(call, UTILS_COMMENT) || utils_given(call, UTILS_ROW_NAMES);

    *options = (struct load_input_options){.csv = utils_given(call, UTILS_CSV) || of_csv,
                                           .forces_csv = utils_given(call, UTILS_CSV),
                                           .encoding = call->values[UTILS_ENCODING],
                                           .types = call->values[UTILS_TYPE],
                                           .nulls = call->values[UTILS_NULL],
                                           .date_format = call->values[UTILS_DATE_FORMAT],
                                           .member = call->values[UTILS_MEMBER],
                                           .fields = call->values[UTILS_FIELDS],
                                           .no_header = utils_given(call, UTILS_NO_HEADER) &&
                                                        !utils_given(call, UTILS_FIELDS),
                                           .fields_name = utils_given(call, UTILS_NO_HEADER),
                                           .keep_spaces = utils_given(call, UTILS_KEEP_SPACES),
                                           .trim = utils_given(call, UTILS_TRIM),
                                           .raw_text = utils_given(call, UTILS_RAW_TEXT),
                                           .row_names = utils_given(call, UTILS_ROW_NAMES),
                                           .short_rows = utils_given(call, UTILS_SHORT_ROWS),
                                           .long_rows = utils_given(call, UTILS_LONG_ROWS),
                                           .skip_given = utils_given(call, UTILS_SKIP)};
    if (options->csv && (options->member != NULL || utils_given(call, UTILS_ORIENT))) {
        utils_complain(call, "--member and --orient need JSON, and exclude --csv, --separator, "
                             "--quote, --escape, --comment, --no-header and --row-names");
        return false;
    }
    if (options->row_names && (options->fields != NULL || options->no_header)) {
        utils_complain(call, "--row-names excludes --fields and --no-header");
        return false;
    }
    return form_take(call, options) && character_take(call, UTILS_SEPARATOR, &options->separator) &&
           character_take(call, UTILS_QUOTE, &options->quote) &&
           character_take(call, UTILS_DECIMAL, &options->decimal) &&
           utils_number(call, UTILS_SKIP, skip, &options->skip) &&
           utils_number(call, UTILS_MAX_RECORD, limit, &options->record_bytes_max) &&
           utils_threads_take(call, &options->threads);
}

/* false: reported. */
static bool
request_take(const struct utils_call *call, struct load_request *request)
{
    const char *path = call->argument_count > 2 ? call->arguments[2] : NULL;
    const bool is_dry_run = utils_given(call, UTILS_DRY_RUN), json = utils_given(call, UTILS_JSON);

    *request = (struct load_request){.options_hash = options_hash(call),
                                     .paths = call->arguments + 2,
                                     .path_count = call->argument_count - 2,
                                     .input = fileno(stdin),
                                     .batch = utils_given(call, UTILS_BATCH) ? call->batch : 0,
                                     .creates = path != NULL || utils_given(call, UTILS_CREATE),
                                     .replaces = utils_given(call, UTILS_REPLACE),
                                     .renumbers = utils_given(call, UTILS_NEW_IDS),
                                     .compresses = utils_given(call, UTILS_COMPRESS),
                                     .restarts = utils_given(call, UTILS_RESTART),
                                     .allows_changes = utils_given(call, UTILS_ALLOW_CHANGES),
                                     .is_dry_run = is_dry_run,
                                     .messages = stderr,
                                     .report = is_dry_run     ? stdout
                                               : path != NULL ? stderr
                                                              : NULL,
                                     .reports_json = json,
                                     .shows_progress = utils_given(call, UTILS_PROGRESS),
                                     .has_terminal = isatty(STDERR_FILENO)};
    request->suggests_compression = !json && (path != NULL || request->has_terminal);
    load_interrupt_set(utils_interrupted);
    if (request->replaces && (request->renumbers || utils_given(call, UTILS_INSERT))) {
        utils_complain(call, "--replace excludes --insert and --new-ids");
        return false;
    }
    return options_take(call, &request->options);
}

/* ---- the load -------------------------------------------------------------------------------- */

struct command {
    struct utils_call call; /* a copy: naming a file implies --create */
    struct load_request request;
    struct load_sink sink;
    struct utils_session session; /* its `db` is NULL unless the database is in this process */
    int reported;                 /* if not 0, the exit status of an error that has been reported */
};

/* A dry run defines its fields in a transaction that it aborts.  It creates no database. */
static ftk_status
session_begin(void *context, kiln_db **db_out, kiln_txn **txn_out)
{
    struct command *command = context;
    struct utils_session *session = &command->session;
    kiln_options options = KILN_OPTIONS_INIT;
    ftk_status rc = FTK_OK;

    if (session->db == NULL && command->request.is_dry_run && command->request.creates &&
        command->sink.is_absent) {
        options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
        *session = (struct utils_session){.kind = KILN_WRITE};
        FTK_TRY(load_error_at(kiln_open("dry-run", &options, &session->db), "--dry-run"));
    }
    if (session->db != NULL) {
        rc = utils_txn_begin(session);
    } else if ((command->reported = utils_begin_database(&command->call, KILN_WRITE, session)) !=
               UTILS_OK) {
        *session = (struct utils_session){0};
        rc = FTK_FAIL(FTK_STATE, "the database cannot be opened");
    }
out:
    *db_out = session->db;
    *txn_out = session->txn;
    return rc;
}

static ftk_status
session_commit(void *context, uint64_t count)
{
    (void)count;
    return utils_txn_commit(&((struct command *)context)->session);
}

static void
session_abort(void *context)
{
    utils_txn_abort(&((struct command *)context)->session);
}

static int
answer_print(const struct command *command, struct load *load)
{
    int result = UTILS_OK;

    load_report_show(load);
    if (!command->request.is_dry_run)
        result = utils_change_answer(&command->call, "count", load_count(load));
    else if (command->request.reports_json)
        result = utils_json_print(&command->call, load_report_json(load));
    else
        printf("records    %" PRIu64 "\n", load_count(load));
    fflush(stdout);
    if (result == UTILS_OK)
        load_notes_show(load);
    return result;
}

/* Not through load_error_at, which would truncate a long message before its remedy. */
static int
failure_print(const struct command *command, struct load *load, ftk_status status)
{
    const struct utils_call *call = &command->call;
    struct load_failure failure;
    char others[64] = "";

    if (command->reported != UTILS_OK)
        return command->reported;
    failure = load_fail(load, status);
    if (failure.whole != NULL) {
        utils_complain(call, "%s", failure.whole);
        return utils_exit_of(call, status);
    }
    if (failure.open > 0)
        snprintf(others, sizeof(others), ", and any of the next %" PRIu64 " may be", failure.open);
    utils_complain(
        call, "%s: %" PRIu64 " records are committed%s: %s%s%s (%s)",
        failure.path != NULL ? failure.path : call->arguments[0], failure.committed, others,
        ftk_error_last()->status == status ? ftk_error_last()->text : kiln_status_text(status),
        failure.advice, failure.remedy, kiln_status_name(status));
    return utils_exit_of(call, status);
}

static int
command_run(struct command *command)
{
    struct utils_session *session = &command->session;
    struct load *load;
    const ftk_status rc = load_run(&command->request, &command->sink, &load);
    int result;

    if (rc == FTK_OK && session->db != NULL && !command->request.is_dry_run)
        utils_compression_finish_or_warn(&command->call, session);
    result = rc != FTK_OK ? failure_print(command, load, rc) : command->reported;
    load_sink_release(&command->sink);
    if (session->db != NULL)
        result = utils_end(&command->call, session, result);
    if (result == UTILS_OK)
        result = answer_print(command, load);
    load_close(load);
    return result;
}

/* false: reported. */
static bool
command_begin(const struct utils_call *call, struct command *command)
{
    *command = (struct command){.call = *call,
                                .sink = {.name = call->arguments[1],
                                         .messages = stderr,
                                         .is_dry_run = utils_given(call, UTILS_DRY_RUN),
                                         .sql_options = utils_sql_options(),
                                         .call = KILN_CLIENT_CALL_INIT}};
    command->sink.ignores_references = utils_given(call, UTILS_NO_FOREIGN_KEYS);
    if (command->sink.ignores_references)
        command->sink.sql_settings = "PRAGMA foreign_keys = OFF";
    if (call->argument_count > 2)
        command->call.values[UTILS_CREATE] = "";
    return request_take(call, &command->request);
}

int
utils_record_load(const struct utils_call *call)
{
    struct command command;
    char data[PATH_MAX];

    if (!command_begin(call, &command))
        return UTILS_USAGE;
    snprintf(data, sizeof(data), "%s/data.kdb", call->arguments[0]);
    command.sink.host = (struct load_host){session_begin, session_commit, session_abort, &command};
    command.sink.is_absent = call->shell == NULL && access(data, F_OK) != 0;
    command.sink.spills_early = call->shell == NULL;
    return command_run(&command);
}

int
utils_record_load_remote(const struct utils_call *call, const struct utils_cluster *cluster)
{
    struct command command;
    ftk_status rc;
    int result;

    if (!command_begin(call, &command))
        return UTILS_USAGE;
    command.sink.client = cluster->client;
    command.sink.outer = cluster->outer;
    command.sink.call.timeout_ms = cluster->timeout_ms;
    if ((rc = load_sink_connect(&command.sink, call->argument_count > 2)) == FTK_OK)
        return command_run(&command);
    result = utils_fail(call, rc, call->arguments[0]);
    load_sink_release(&command.sink);
    return result;
}
