/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_command.c -- arguments, messages, sessions of the kiln command. */
#include "utils/base/kiln_command.h"

#include <errno.h>
#include <fnmatch.h>
#include <getopt.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/cpus.h"
#include "ftk/json.h"
#include "ftk/url.h"
#include "internal/kiln_rules.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"

const struct utils_option_row utils_options[UTILS_OPTION_COUNT] = {
#define UTILS_OPTION(constant, name, argument, about) {name, argument, about},
#include "utils/base/kiln_options.h"
#undef UTILS_OPTION
};

/* What getopt_long returns for an argument; and for option 0, above all characters. */
enum { GETOPT_ARGUMENT = 1, GETOPT_FIRST = 256 };

static bool
is_of_connecting(int option)
{
    return option == UTILS_USER || option == UTILS_PASSWORD_FILE || option == UTILS_TLS_CA ||
           option == UTILS_TLS_CERT || option == UTILS_TLS_KEY;
}

static bool
is_of_secret(int option)
{
    return option == UTILS_KEY_FILE || option == UTILS_PASSPHRASE_FILE ||
           option == UTILS_ASK_PASSPHRASE;
}

/* They say how the database is opened, which a shell is told once for all its commands. */
static bool
is_of_opening(int option)
{
    return option == UTILS_CACHE || option == UTILS_RFL_DIR || option == UTILS_STALE ||
           option == UTILS_WAIT || option == UTILS_DURABILITY || is_of_connecting(option) ||
           is_of_secret(option);
}

static bool
is_listed(const struct utils_command *command, int option)
{
    const char *name = is_of_secret(option) ? "secret" : utils_options[option].name;

    for (const char *at = command->options; *at != 0; at += strspn(at, " ")) {
        size_t size = strcspn(at, " ");

        if (size == strlen(name) && memcmp(at, name, size) == 0)
            return true;
        at += size;
    }
    return false;
}

bool
utils_command_takes(const struct utils_command *command, int option, bool in_shell)
{
    if (in_shell && is_of_opening(option))
        return false;
    return option == UTILS_HELP || is_listed(command, option);
}

static bool
takes_address(const struct utils_command *command)
{
    return (command->flags & (UTILS_LINK_READS | UTILS_LINK_WRITES | UTILS_TAKES_ADDRESS |
                              UTILS_MAY_CONNECT)) != 0;
}

/* True if the command takes the option only together with an address. */
static bool
needs_address(const struct utils_command *command, int option, bool in_shell)
{
    return !in_shell && is_of_connecting(option) && takes_address(command) &&
           !utils_command_takes(command, option, false);
}

/* The options of a connection are accepted if there is an address among the arguments. */
static bool
call_connects(const struct utils_call *call, int argc, char **argv)
{
    for (int i = 1; call->shell == NULL && i < argc; i++)
        if (utils_is_url(argv[i]))
            return true;
    return false;
}

/* The option that `word` names in full, as --NAME or --NAME=VALUE; -1 if there is none. */
static int
option_named(const char *word)
{
    const char *name = strncmp(word, "--", 2) == 0 ? word + 2 : "";
    size_t size = strcspn(name, "=");

    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (strlen(utils_options[i].name) == size && memcmp(utils_options[i].name, name, size) == 0)
            return i;
    return -1;
}

/*
 * The entry for getopt_long of the option `named`, or the end of a list if the call does not take
 * it.  getopt_long gets no other entry, because it would accept any prefix of one.
 */
static struct option
getopt_entry(const struct utils_call *call, bool connects, int named)
{
    const bool is_taken =
        named >= 0 && (utils_command_takes(call->command, named, call->shell != NULL) ||
                       (connects && is_of_connecting(named)));

    if (!is_taken)
        return (struct option){0};
    return (struct option){utils_options[named].name,
                           utils_options[named].argument != NULL ? required_argument : no_argument,
                           NULL, GETOPT_FIRST + named};
}

/* ---- help ----------------------------------------------------------------------------------- */

static bool
takes_dir(const struct utils_command *command)
{
    return strcspn(command->synopsis, " ") == 3 && strncmp(command->synopsis, "DIR", 3) == 0;
}

const char *
utils_synopsis(const struct utils_command *command, bool in_shell)
{
    const char *text = command->synopsis + (in_shell && takes_dir(command) ? 3 : 0);

    return text + (*text == ' ');
}

void
utils_synopsis_write(FILE *out, const struct utils_command *command, bool in_shell)
{
    const char *synopsis = utils_synopsis(command, in_shell);

    fprintf(out, "%s%s%s%s%s", in_shell ? "" : "kiln ", command->name, *synopsis != 0 ? " " : "",
            synopsis,
            (command->flags & (UTILS_READS_INPUT | UTILS_NAMES_INPUT)) == UTILS_READS_INPUT
                ? " < FILE"
                : "");
}

static void
option_write(FILE *out, const struct utils_option_row *row)
{
    char left[40];

    snprintf(left, sizeof(left), "--%s %s", row->name, row->argument != NULL ? row->argument : "");
    fprintf(out, "  %-20s %s\n", left, row->about);
}

void
utils_options_write(FILE *out, const struct utils_command *command, bool in_shell)
{
    fputc('\n', out);
    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (command == NULL || utils_command_takes(command, i, in_shell))
            option_write(out, &utils_options[i]);
    if (command == NULL || !needs_address(command, UTILS_USER, in_shell))
        return;
    fputs("\nWith an address, kiln://HOST:PORT/DATABASE, in place of a directory:\n", out);
    for (int i = 0; i < UTILS_OPTION_COUNT; i++)
        if (needs_address(command, i, in_shell))
            option_write(out, &utils_options[i]);
}

void
utils_help_write(FILE *out, const struct utils_command *command, bool in_shell)
{
    fputs("usage: ", out);
    utils_synopsis_write(out, command, in_shell);
    fprintf(out, "\n%s\n", command->about);
    utils_options_write(out, command, in_shell);
}

/* ---- messages and answers ------------------------------------------------------------------- */

static void
complaint_begin(const struct utils_call *call)
{
    const char *name = call->command != NULL ? call->command->name : NULL;

    fflush(stdout);
    if (call->shell == NULL)
        fputs(name != NULL ? "kiln " : "kiln: ", stderr);
    else if (call->shell->line > 0)
        fprintf(stderr, "kiln shell: line %" PRIu64 ": ", call->shell->line);
    if (name != NULL)
        fprintf(stderr, "%s: ", name);
}

int
utils_complain(const struct utils_call *call, const char *format, ...)
{
    va_list args;
    char *text;

    va_start(args, format);
    if (vasprintf(&text, format, args) < 0)
        text = NULL;
    va_end(args);
    if (text != NULL)
        (void)ftk_url_conceal(text);
    complaint_begin(call);
    fprintf(stderr, "%s\n", text != NULL ? text : "out of memory");
    free(text);
    return UTILS_FAILED;
}

int
utils_usage_fault(const struct utils_call *call, const char *words)
{
    complaint_begin(call);
    fprintf(stderr, "%s%susage: ", words != NULL ? words : "", words != NULL ? "; " : "");
    utils_synopsis_write(stderr, call->command, call->shell != NULL);
    fputc('\n', stderr);
    return UTILS_USAGE;
}

int
utils_json_print(const struct utils_call *call, json_t *value)
{
    return ftk_json_print(stdout, value, 0) ? UTILS_OK
                                            : utils_complain(call, "out of memory for JSON");
}

int
utils_number_print(const struct utils_call *call, const char *name, uint64_t number)
{
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call, json_pack("{so}", name, ftk_json_count(number)));
    printf("%" PRIu64 "\n", number);
    return UTILS_OK;
}

int
utils_change_answer(const struct utils_call *call, const char *name, uint64_t number)
{
    int result = utils_number_print(call, name, number);

    if (result != UTILS_OK || (fflush(stdout) == 0 && !ferror(stdout)))
        return result;
    return utils_complain(call,
                          "the change was applied, but its result is lost: "
                          "standard output: %s",
                          utils_interrupted() ? "interrupted" : strerror(errno));
}

static bool
begins_with_name(const char *line, const char *name)
{
    const size_t size = strlen(name);

    return strncmp(line, name, size) == 0 && (line[size] == ':' || line[size] == ' ');
}

int
utils_fail(const struct utils_call *call, kiln_status status, const char *what)
{
    const kiln_error *error = kiln_error_last();
    const char *words = error->status == status ? error->text : kiln_status_text(status);

    if (call->mirror != NULL && call->mirror->repeats)
        return UTILS_FAILED;
    if (status == KILN_BAD_SECRET) {
        const bool named = begins_with_name(words, what);

        utils_complain(call, "%s%s%s%s (%s)", named ? "" : what, named ? "" : ": ", words,
                       utils_secret_advice(), kiln_status_name(status));
        return UTILS_BAD_SECRET;
    }
    if (status == KILN_INUSE && call->command != NULL && !utils_is_url(what) &&
        utils_command_takes(call->command, UTILS_WAIT, false))
        return utils_complain(call, "%s: %s; stop that process, or wait for it with --wait (%s)",
                              what, words, kiln_status_name(status));
    utils_complain(call, "%s: %s (%s)", what, words, kiln_status_name(status));
    return utils_exit_of(call, status);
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
    utils_complain(call, "--%s: %s", utils_options[option].name, words);
    return false;
}

bool
utils_threads_take(const struct utils_call *call, size_t *threads_out)
{
    static const struct ftk_number_rule rule = {FTK_NUMBER_COUNT, 1, 64};
    uint64_t threads = ftk_cpus();
    bool good = utils_number(call, UTILS_THREADS, rule, &threads);

    *threads_out = (size_t)threads;
    return good;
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

/* false: reported. */
static bool
durability_take(struct utils_call *call)
{
    static const char *const names[] = {
        [KILN_FULL] = "full", [KILN_OS] = "os", [KILN_LAZY] = "lazy"};
    const char *name = call->values[UTILS_DURABILITY];

    for (int i = KILN_FULL; name != NULL && i <= KILN_LAZY; i++)
        if (strcmp(name, names[i]) == 0)
            call->durability = (kiln_durability)i;
    if (name == NULL || call->durability != KILN_DURABILITY_DEFAULT)
        return true;
    utils_complain(call, "--durability: \"%s\" is not full, os or lazy", name);
    return false;
}

/* false: reported. */
static bool
secrets_check(const struct utils_call *call)
{
    const int old = utils_given(call, UTILS_KEY_FILE) + utils_given(call, UTILS_PASSPHRASE_FILE) +
                    utils_given(call, UTILS_ASK_PASSPHRASE);
    const int new = utils_given(call, UTILS_NEW_KEY_FILE) +
                    utils_given(call, UTILS_NEW_PASSPHRASE_FILE) +
                    utils_given(call, UTILS_ASK_NEW_PASSPHRASE) + utils_given(call, UTILS_DECRYPT);

    if (old > 1)
        utils_complain(call, "give only one of --key-file, --passphrase-file and --ask-passphrase");
    else if (new > 1)
        utils_complain(call, "give only one of --new-key-file, --new-passphrase-file, "
                             "--ask-new-passphrase and --decrypt");
    return old <= 1 && new <= 1;
}

/* Report the word that getopt_long has refused.  `named` is its option_named. */
static int
option_refuse(const struct utils_call *call, int named)
{
    if (named >= 0 && needs_address(call->command, named, call->shell != NULL)) {
        utils_complain(call, "--%s needs an address, such as kiln://HOST:PORT/DATABASE",
                       utils_options[named].name);
        return UTILS_USAGE;
    }
    return utils_usage_fault(
        call, optopt > 0 && optopt < GETOPT_FIRST
                  ? "no such option; put -- before an argument that begins with a hyphen"
                  : "no such option");
}

int
utils_call_parse(struct utils_call *call, int argc, char **argv)
{
    const struct utils_command *command = call->command;
    bool connects = call_connects(call, argc, argv);
    int end = 1; /* the arguments are gathered in argv, from 1 up to end */

    call->batch = 10000;
    for (int i = 0; call->shell != NULL && i < UTILS_OPTION_COUNT; i++)
        if (is_of_opening(i) || (i == UTILS_TIMEOUT && !call->shell->writable))
            call->values[i] = call->shell->call->values[i];
    opterr = 0;
    optind = 0; /* not 1: getopt forgets what it knew of an earlier line */
    /* With the hyphen getopt gives arguments in their turn; else POSIXLY_CORRECT would make it take
     * all options behind the first argument for arguments. */
    for (int at = 1;; at = optind) {
        const int named = option_named(at < argc ? argv[at] : "");
        const struct option long_options[2] = {getopt_entry(call, connects, named)};
        int option = getopt_long(argc, argv, "-:h", long_options, NULL);

        if (option == -1)
            break;
        if (option == GETOPT_ARGUMENT) {
            argv[end++] = optarg;
            continue;
        }
        if (option == ':') {
            utils_complain(call, "%s needs a value", argv[optind - 1]);
            return UTILS_USAGE;
        }
        if (option == '?')
            return option_refuse(call, named);
        option = option == 'h' ? UTILS_HELP : option - GETOPT_FIRST;
        if ((option == UTILS_TYPE || option == UTILS_NULL) && call->values[option] != NULL)
            return utils_usage_fault(call, "--type and --null each take one comma-separated list");
        call->values[option] = utils_options[option].argument != NULL ? optarg : "";
    }
    if (utils_given(call, UTILS_HELP)) /* only now, for "-hello" begins with -h */
        return UTILS_OK;
    if (!numbers_take(call) || !durability_take(call) || !secrets_check(call))
        return UTILS_USAGE;
    while (optind < argc) /* those behind "--" */
        argv[end++] = argv[optind++];
    argv[end] = NULL;
    call->arguments = argv + 1;
    if (call->shell != NULL && takes_dir(command))
        *--call->arguments = call->shell->dir; /* in the place of the command's name */
    call->argument_count = (int)(argv + end - call->arguments);
    if (call->argument_count < command->arguments_min ||
        call->argument_count > command->arguments_max)
        return utils_usage_fault(call, NULL);
    return utils_logins_take(call);
}

/* ---- sessions ------------------------------------------------------------------------------- */

/* A command that starts or pauses tasks leaves them as it says.  Any other writer works on them. */
static bool
steers_tasks(const struct utils_command *command)
{
    return strncmp(command->name, "index ", 6) == 0 || strcmp(command->name, "import") == 0 ||
           strstr(command->options, "background") != NULL;
}

static int
open_database(const struct utils_call *call, struct utils_session *session)
{
    struct utils_shell *shell = call->shell;
    kiln_options options =
        utils_open_options(call, KILN_SHARED | (utils_given(call, UTILS_CREATE) ? KILN_CREATE : 0));
    kiln_status status;

    if (call->mirror != NULL) {
        session->mirror = call->mirror;
        session->db = call->mirror->db;
        session->db_lent = true;
        return UTILS_OK;
    }
    if (shell != NULL && session->kind == KILN_WRITE && !shell->writable)
        return utils_complain(call, "this shell is read-only");
    if (shell != NULL && session->kind == KILN_WRITE && shell->txn != NULL && !shell->txn_writes)
        return utils_complain(call, "this transaction is read-only");
    if (shell != NULL && shell->db != NULL) {
        session->db = shell->db;
        session->db_lent = true;
        session->lent = shell->txn;
        return UTILS_OK;
    }
    if (session->kind == KILN_READ)
        return utils_open_reading(call, &session->db);
    if (!steers_tasks(call->command))
        options.flags &= ~(uint32_t)KILN_MANUAL_TASKS;
    status = utils_open(call, call->arguments[0], &options, &session->db);
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
}

/* `call` is NULL after the first transaction, because --wait must not end a load halfway. */
static kiln_status
session_txn_begin(const struct utils_call *call, struct utils_session *session)
{
    kiln_status status;

    FTK_ASSERT(session->txn == NULL);
    if (session->lent == NULL && (session->mirror != NULL || session->kind == KILN_WRITE)) {
        status = utils_writer_begin(call, session->db, &session->txn);
        if (status == KILN_OK && session->mirror != NULL) /* the cluster applies a table's rules */
            (void)kiln_txn_exempt(session->txn, true);
        return status;
    }
    if (session->lent == NULL)
        return kiln_txn_begin(session->db, KILN_READ, &session->txn);
    status = session->kind == KILN_WRITE ? kiln_savepoint(session->lent) : KILN_OK;
    if (status == KILN_OK)
        session->txn = session->lent;
    return status;
}

kiln_status
utils_txn_begin(struct utils_session *session)
{
    return session_txn_begin(NULL, session);
}

void
utils_txn_abort(struct utils_session *session)
{
    if (session->lent == NULL)
        kiln_txn_abort(session->txn);
    else if (session->txn != NULL && session->kind == KILN_WRITE)
        (void)kiln_savepoint_rollback(session->txn); /* it fails only where there is none */
    session->txn = NULL;
}

/* Unique indexes are judged command by command, lest the shell's commit fail for an old mistake. */
kiln_status
utils_txn_commit(struct utils_session *session)
{
    bool nested = session->lent != NULL && session->kind == KILN_WRITE;
    kiln_status status = nested ? kiln_records_flush(session->txn) : KILN_OK;

    if (status == KILN_OK)
        status = utils_interrupt_status();
    if (status == KILN_OK && session->mirror != NULL && session->kind == KILN_WRITE)
        status = session->mirror->commit(session->mirror, session->txn);
    if (status == KILN_OK && nested)
        status = kiln_savepoint_release(session->txn);
    if (status != KILN_OK)
        utils_txn_abort(session);
    else if (session->lent == NULL)
        status = kiln_txn_commit(session->txn);
    session->txn = NULL;
    return status;
}

/* Whether a key has one of the forms that loads write, in a directory or in a partition. */
static bool
is_load_key(kiln_slice key)
{
    enum { MARK_HASH_BYTES = 16 };
    char start[32] = "";

    if (strnlen(key.data, key.size) + 1 + MARK_HASH_BYTES == key.size)
        return true;
    memcpy(start, key.data, key.size < sizeof(start) ? key.size : sizeof(start) - 1);
    return fnmatch("{[0-9]*}[ghp]*", start, 0) == 0 ||
           (start[0] == 't' && strspn(start + 1, "0123456789abcdef") == 16 && start[17] == '/');
}

/* A user's own collection may have the same name. */
static bool
holds_loads(kiln_txn *txn, kiln_coll coll, const char *name)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key;
    kiln_status rc;

    if (strcmp(name, UTILS_LOADS) != 0 || kiln_cursor_open(txn, coll, 0, &cursor) != KILN_OK)
        return false;
    if ((rc = kiln_cursor_first(cursor)) == KILN_OK)
        rc = kiln_cursor_item(cursor, &key, NULL);

    const bool holds = rc == KILN_NOTFOUND || (rc == KILN_OK && is_load_key(key));

    kiln_cursor_close(cursor);
    return holds;
}

kiln_status
utils_coll_next(kiln_txn *txn, kiln_coll after, char *name, size_t name_size, kiln_coll *coll_out)
{
    kiln_status status = kiln_coll_next(txn, after, name, name_size, coll_out);

    while (status == KILN_OK && holds_loads(txn, *coll_out, name))
        status = kiln_coll_next(txn, *coll_out, name, name_size, coll_out);
    return status;
}

int
utils_begin_database(const struct utils_call *call, uint32_t kind, struct utils_session *session)
{
    kiln_status status;
    int result;

    *session = (struct utils_session){.kind = kind};
    result = open_database(call, session);
    if (result != UTILS_OK)
        return result;
    status = session_txn_begin(call, session);
    return status == KILN_OK ? UTILS_OK : utils_end_with(call, session, status);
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
    return status == KILN_OK ? UTILS_OK : utils_end_with(call, session, status);
}

int
utils_begin_either(const struct utils_call *call, struct utils_session *session)
{
    const char *name = call->arguments[1];
    kiln_status status;
    int result = utils_begin_database(call, KILN_READ, session);

    if (result != UTILS_OK)
        return result;
    status = kiln_coll_open(session->txn, name, 0, &session->coll);
    if (status == KILN_NOTFOUND) {
        status = kiln_container_find(session->txn, name, &session->container);
        if (status == KILN_NOTFOUND || status == KILN_INVALID) /* no container can be called so */
            status = FTK_FAIL(FTK_NOTFOUND, "there is no collection or container \"%s\"", name);
    }
    return status == KILN_OK ? UTILS_OK : utils_end_with(call, session, status);
}

int
utils_end(const struct utils_call *call, struct utils_session *session, int result)
{
    kiln_status status = KILN_OK;

    if (session->txn != NULL && result == UTILS_OK)
        status = utils_txn_commit(session);
    else if (session->lent == NULL) /* the failure may follow from what the command has read */
        status = kiln_txn_rollback(session->txn);
    else
        utils_txn_abort(session);
    if (status != KILN_OK)
        result = utils_fail(call, status,
                            utils_in_shell_txn(session) || session->mirror != NULL ||
                                    status == KILN_CANCELED
                                ? call->arguments[0]
                                : "commit");
    status = session->db_lent ? KILN_OK : kiln_close(session->db);
    if (status != KILN_OK && result == UTILS_OK)
        result = utils_fail(call, status, "close");
    *session = (struct utils_session){.db = NULL};
    return result;
}

int
utils_end_with(const struct utils_call *call, struct utils_session *session, kiln_status status)
{
    return utils_end(call, session,
                     status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]));
}
