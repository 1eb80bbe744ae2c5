/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_command.c -- arguments, messages, sessions of the kiln command. */
#include "utils/kiln_command.h"

#include <errno.h>
#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "utils/kiln_beside.h"

static const struct {
    const char *name, *argument, *about;
} all_options[UTILS_OPTION_COUNT] = {
#define UTILS_OPTION(constant, name, argument, about) {name, argument, about},
#include "utils/kiln_options.h"
#undef UTILS_OPTION
};

enum { GETOPT_FIRST = 256 }; /* what getopt_long returns for option 0: above all characters */

static bool
command_takes(const struct utils_command *command, int option)
{
    const char *name = all_options[option].name;

    for (const char *at = command->options; *at != 0; at += strspn(at, " ")) {
        size_t size = strcspn(at, " ");

        if (size == strlen(name) && memcmp(at, name, size) == 0)
            return true;
        at += size;
    }
    return option == UTILS_HELP;
}

/* Only the command's own, so that an abbreviation is judged among these. */
static void
long_options_make(const struct utils_command *command, struct option *options)
{
    for (int i = 0; i < UTILS_OPTION_COUNT; i++) {
        int argument = all_options[i].argument != NULL ? required_argument : no_argument;

        if (command_takes(command, i))
            *options++ = (struct option){all_options[i].name, argument, NULL, GETOPT_FIRST + i};
    }
    *options = (struct option){NULL, 0, NULL, 0};
}

void
utils_help(FILE *out, const struct utils_command *command)
{
    char left[40];

    fprintf(out, "usage: kiln %s %s\n%s\n\n", command->name, command->synopsis, command->about);
    for (int i = 0; i < UTILS_OPTION_COUNT; i++) {
        const char *argument = all_options[i].argument;

        if (!command_takes(command, i))
            continue;
        snprintf(left, sizeof(left), "--%s %s", all_options[i].name,
                 argument != NULL ? argument : "");
        fprintf(out, "  %-20s %s\n", left, all_options[i].about);
    }
}

/* ---- messages ------------------------------------------------------------------------------- */

int
utils_complain(const struct utils_call *call, const char *format, ...)
{
    va_list args;

    fflush(stdout);
    fprintf(stderr, "kiln %s: ", call->command->name);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return UTILS_FAILED;
}

int
utils_fail(const struct utils_call *call, kiln_status status, const char *what)
{
    const kiln_error *error = kiln_error_last();
    const char *words = error->status == status ? error->text : kiln_status_text(status);

    return utils_complain(call, "%s: %s (%s)", what, words, kiln_status_name(status));
}

/* ---- arguments ------------------------------------------------------------------------------ */

bool
utils_number(const struct utils_call *call, enum utils_option option, struct ftk_number_rule rule,
             uint64_t *number_inout)
{
    char words[FTK_NUMBER_ERROR_MAX];

    if (!utils_given(call, option) ||
        ftk_number_parse(&rule, call->values[option], number_inout, words))
        return true;
    utils_complain(call, "--%s: %s", all_options[option].name, words);
    return false;
}

/* Those that many commands share; false: reported. */
static bool
numbers_take(struct utils_call *call)
{
    static const struct ftk_number_rule batch = {FTK_NUMBER_COUNT, 1, INT64_MAX};
    static const struct ftk_number_rule cache = {FTK_NUMBER_SIZE, 4u << 20, 1ull << 50};
    static const struct ftk_number_rule timeout = {FTK_NUMBER_TIME, 1, 1000ull * 3600 * 1000};
    static const struct ftk_number_rule wait = {FTK_NUMBER_TIME, 0, 1000ull * 3600 * 1000};

    return utils_number(call, UTILS_BATCH, batch, &call->batch) &&
           utils_number(call, UTILS_CACHE, cache, &call->cache_bytes) &&
           utils_number(call, UTILS_WAIT, wait, &call->wait_ms) &&
           utils_number(call, UTILS_TIMEOUT, timeout, &call->timeout_ms);
}

int
utils_call_parse(const struct utils_command *command, int argc, char **argv,
                 struct utils_call *call)
{
    struct option long_options[UTILS_OPTION_COUNT + 1];
    int option;

    long_options_make(command, long_options);
    *call = (struct utils_call){.command = command, .batch = 10000};
    opterr = 0;
    optind = 0; /* not 1: getopt forgets what it knew of an earlier line */
    while ((option = getopt_long(argc, argv, ":h", long_options, NULL)) != -1) {
        if (option == ':') {
            utils_complain(call, "%s needs a value", argv[optind - 1]);
            return UTILS_USAGE;
        }
        if (option == '?') {
            utils_complain(call, "it has no such option; usage: kiln %s %s", command->name,
                           command->synopsis);
            return UTILS_USAGE;
        }
        option = option == 'h' ? UTILS_HELP : option - GETOPT_FIRST;
        call->values[option] = all_options[option].argument != NULL ? optarg : "";
        if (option == UTILS_HELP)
            return UTILS_OK;
    }
    if (!numbers_take(call))
        return UTILS_USAGE;
    call->arguments = argv + optind;
    call->argument_count = argc - optind;
    if (call->argument_count < command->arguments_min ||
        call->argument_count > command->arguments_max) {
        utils_complain(call, "usage: kiln %s %s", command->name, command->synopsis);
        return UTILS_USAGE;
    }
    return UTILS_OK;
}

/* ---- sessions ------------------------------------------------------------------------------- */

static int
open_database(const struct utils_call *call, uint32_t kind, kiln_db **db_out)
{
    kiln_options options =
        utils_open_options(call, utils_given(call, UTILS_CREATE) ? KILN_CREATE : 0);
    kiln_status status;

    if (kind == KILN_READ)
        return utils_open_reading(call, db_out);
    status = kiln_open(call->arguments[0], &options, db_out);
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
}

int
utils_begin_database(const struct utils_call *call, uint32_t kind, struct utils_session *session)
{
    kiln_status status;
    int result;

    *session = (struct utils_session){NULL, NULL, 0};
    result = open_database(call, kind, &session->db);
    if (result != UTILS_OK)
        return result;
    status = kiln_txn_begin(session->db, kind, &session->txn);
    if (status != KILN_OK)
        return utils_end(call, session, utils_fail(call, status, call->arguments[0]));
    return UTILS_OK;
}

int
utils_begin(const struct utils_call *call, uint32_t kind, struct utils_session *session)
{
    uint32_t flags = utils_given(call, UTILS_CREATE) ? KILN_COLL_CREATE : 0;
    kiln_status status;
    int result = utils_begin_database(call, kind, session);

    if (result != UTILS_OK || call->argument_count < 2)
        return result;
    status = kiln_coll_open(session->txn, call->arguments[1], flags, &session->coll);
    if (status != KILN_OK)
        return utils_end(call, session, utils_fail(call, status, call->arguments[0]));
    return UTILS_OK;
}

int
utils_end(const struct utils_call *call, struct utils_session *session, int result)
{
    kiln_status status = KILN_OK;

    if (session->txn != NULL && result == UTILS_OK)
        status = kiln_txn_commit(session->txn);
    else
        kiln_txn_abort(session->txn);
    if (status != KILN_OK)
        result = utils_fail(call, status, "commit");
    status = kiln_close(session->db);
    if (status != KILN_OK && result == UTILS_OK)
        result = utils_fail(call, status, "close");
    *session = (struct utils_session){NULL, NULL, 0};
    return result;
}
