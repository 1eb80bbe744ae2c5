/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_record_load.c -- kiln record load: its options, database and answer. */
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "ftk/json.h"
#include "load/base/kiln_value.h"
#include "load/base/load_interrupt.h"
#include "load/load.h"
#include "load/load_files.h"
#include "load/load_options.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_sql_options.h"

/* ---- options --------------------------------------------------------------------------------- */

static const char *
option_find(const void *context, const char *name)
{
    const struct utils_call *call = context;

    for (size_t i = 0; i < sizeof(call->values) / sizeof(call->values[0]); i++)
        if (call->values[i] != NULL && strcmp(utils_options[i].name, name) == 0)
            return call->values[i];
    return NULL;
}

/* false: reported. */
static bool
request_take(const struct utils_call *call, struct load_request *request, struct load_sink *sink)
{
    const bool has_path = call->argument_count > 2, json = utils_given(call, UTILS_JSON);

    *request = (struct load_request){.paths = call->arguments + 2,
                                     .path_count = call->argument_count - 2,
                                     .input = fileno(stdin),
                                     .creates = has_path || utils_given(call, UTILS_CREATE),
                                     .messages = stderr,
                                     .report = has_path ? stderr : NULL,
                                     .reports_json = json,
                                     .shows_progress = utils_given(call, UTILS_PROGRESS),
                                     .has_terminal = isatty(STDERR_FILENO)};
    request->suggests_compression = !json && (has_path || request->has_terminal);
    load_interrupt_set(utils_interrupted);
    if (load_options_take((struct load_option_values){option_find, call}, request, sink) !=
        FTK_OK) {
        utils_complain(call, "%s", ftk_error_last()->text);
        return false;
    }
    if (request->is_dry_run)
        request->report = stdout;
    return true;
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
    const bool counts_rejects = command->request.reports_json && command->request.rejects != NULL;

    if (counts_rejects && !command->request.is_dry_run)
        result = utils_json_print(&command->call,
                                  json_pack("{soso}", "count", ftk_json_count(load_count(load)),
                                            "rejected", ftk_json_count(load_rejected(load).count)));
    else if (!command->request.is_dry_run)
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
    struct ftk_buffer message = {0};

    if (command->reported != UTILS_OK)
        return command->reported;
    (void)load_fail(load, status, call->arguments[0], &message);
    utils_complain(call, "%s", message.failed ? kiln_status_text(status) : (char *)message.bytes);
    ftk_buffer_release(&message);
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
                                         .sql_options = utils_sql_options(),
                                         .call = KILN_CLIENT_CALL_INIT}};
    if (call->argument_count > 2)
        command->call.values[UTILS_CREATE] = "";
    return request_take(call, &command->request, &command->sink);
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
