/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_shell.c -- kiln shell, and the commands for its transactions.  Rules: README.md. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "kiln_sql.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_diversion.h"
#include "utils/base/kiln_privacy.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_link.h"
#include "utils/kiln_editor.h"
#include "utils/kiln_table.h"
#include "utils/kiln_words.h"

/* ---- transactions ---------------------------------------------------------------------------- */

bool
utils_shell_in_txn(const struct utils_shell *shell)
{
    return shell->link != NULL ? utils_link_txn(shell->link) != UTILS_LINK_IDLE
                               : shell->txn != NULL;
}

/* The transaction is gone. */
static void
txn_forget(struct utils_shell *shell)
{
    shell->txn = NULL;
    shell->savepoints = 0;
    if (shell->writable || shell->db == NULL)
        return;
    (void)kiln_close(shell->db); /* it has written nothing */
    shell->db = NULL;
}

static int
txn_result(const struct utils_call *call, kiln_status status)
{
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->shell->dir);
}

int
utils_shell_begin(const struct utils_call *call)
{
    struct utils_shell *shell = call->shell;
    struct utils_call opening = *call;
    int result = UTILS_OK;

    shell->txn_writes = shell->writable && !utils_given(call, UTILS_READ_ONLY);
    opening.arguments = &shell->dir;
    if (!shell->writable)
        result = utils_open_reading(&opening, &shell->db);
    if (result == UTILS_OK)
        result =
            txn_result(call, shell->txn_writes ? utils_writer_begin(call, shell->db, &shell->txn)
                                               : kiln_txn_begin(shell->db, KILN_READ, &shell->txn));
    if (result != UTILS_OK)
        txn_forget(shell);
    return result;
}

static int
txn_ended(const struct utils_call *call, kiln_status status)
{
    int result =
        status == KILN_OK ? UTILS_OK : utils_fail(call, status, "the transaction has ended");

    txn_forget(call->shell);
    return result;
}

int
utils_shell_commit(const struct utils_call *call)
{
    return txn_ended(call, kiln_txn_commit(call->shell->txn));
}

int
utils_shell_abort(const struct utils_call *call)
{
    return txn_ended(call, kiln_txn_rollback(call->shell->txn));
}

int
utils_shell_savepoint(const struct utils_call *call)
{
    kiln_status status = kiln_savepoint(call->shell->txn);

    call->shell->savepoints += status == KILN_OK;
    return txn_result(call, status);
}

static int
savepoint_end(const struct utils_call *call, kiln_status (*end)(kiln_txn *txn))
{
    kiln_status status;

    if (call->shell->savepoints == 0)
        return utils_complain(call, "there is no savepoint; commit and abort end the transaction");
    status = end(call->shell->txn);
    call->shell->savepoints -= status == KILN_OK;
    return txn_result(call, status);
}

int
utils_shell_release(const struct utils_call *call)
{
    return savepoint_end(call, kiln_savepoint_release);
}

int
utils_shell_rollback(const struct utils_call *call)
{
    return savepoint_end(call, kiln_savepoint_rollback);
}

int
utils_shell_quit(const struct utils_call *call)
{
    call->shell->ended = true;
    return UTILS_OK;
}

/* ---- a line ---------------------------------------------------------------------------------- */

/* The shell may have it open, and a slip of the completion would be the end of it. */
static bool
is_of_a_database(const char *path)
{
    char *real = path != NULL ? realpath(path, NULL) : NULL;
    const char *suffix = real != NULL ? strrchr(real, '.') : NULL;
    bool is = suffix != NULL &&
              (strcmp(strrchr(real, '/'), "/data.kdb") == 0 || strcmp(suffix, ".rfl") == 0);

    free(real);
    return is;
}

/* The command would run outside the transaction that the user believes to be open. */
static bool
needs_lost_txn(const struct utils_call *call)
{
    const struct utils_link *link = call->shell->link;

    if (call->command->run == utils_shell_commit || call->command->run == utils_shell_abort)
        return false;
    return link != NULL && utils_link_txn(link) == UTILS_LINK_LOST &&
           (call->command->flags & (UTILS_LINK_READS | UTILS_LINK_WRITES)) != 0;
}

/* Why the command cannot run now; NULL: it can. */
static const char *
obstacle(const struct utils_call *call, const struct utils_words *words)
{
    const char *file = call->values[UTILS_FILE];
    uint32_t flags = call->command->flags;
    bool in_txn = utils_shell_in_txn(call->shell);

    if (utils_given(call, UTILS_HELP))
        return NULL;
    if ((flags & UTILS_NOT_IN_TXN) != 0 && in_txn)
        return "a transaction is open; commit or abort it first";
    if ((flags & UTILS_ONLY_IN_TXN) != 0 && !in_txn)
        return "no transaction is open; see begin";
    if (needs_lost_txn(call))
        return "the transaction is lost; abort it";
    if ((flags & UTILS_NAMES_INPUT) != 0 && call->argument_count > call->command->arguments_min) {
        file = call->arguments[call->argument_count - 1];
        flags &= ~(uint32_t)UTILS_READS_INPUT;
    }
    if (words->input == NULL &&
        ((flags & UTILS_READS_INPUT) != 0 || (file != NULL && strcmp(file, "-") == 0)))
        return "redirect the command's input with < FILE";
    return NULL;
}

/* No command reads the lines that are meant for the shell. */
static int
words_run(struct utils_shell *shell, const struct utils_words *words)
{
    struct utils_diversion in = {&stdin, STDIN_FILENO, .path = words->input};
    struct utils_diversion out = {&stdout, STDOUT_FILENO, .path = words->output};
    struct utils_call call;
    int result = utils_words_parse(shell, words->count, words->words, &call);

    if (result != UTILS_OK)
        return result;
    if (obstacle(&call, words) != NULL)
        return utils_complain(&call, "%s", obstacle(&call, words));
    if (is_of_a_database(out.path))
        return utils_complain(&call, "%s is a database file and will not be overwritten", out.path);
    if (in.path == NULL)
        in.path = "/dev/null";
    fflush(stdout);
    result = utils_diversion_begin(&call, &in, fopen(in.path, "re"));
    if (result == UTILS_OK && out.path != NULL)
        result =
            utils_diversion_begin(&call, &out, utils_output_open(&call, out.path, words->appends));
    if (result == UTILS_OK)
        result = utils_call_run(&call);
    return utils_diversion_end(&call, &in, utils_diversion_end(&call, &out, result));
}

static int
command_line_run(struct utils_shell *shell, const char *line, size_t size)
{
    const struct utils_call none = {.shell = shell};
    struct utils_words words;
    int result = UTILS_USAGE;

    if (utils_words_split(line, size, false, &words) != FTK_OK)
        utils_complain(&none, "%s", kiln_error_last()->text);
    else if (words.count == 0 && (words.input != NULL || words.output != NULL))
        utils_complain(&none, "a redirection needs a command");
    else
        result = words.count > 0 ? words_run(shell, &words) : UTILS_OK;
    utils_words_release(&words);
    return result;
}

/* ---- SQL ------------------------------------------------------------------------------------- */

/* A keyword that is also a command, such as `commit`, begins SQL only in a line that ends with a
 * semicolon; `delete` also needs `from`. */
static bool
begins_sql(const char *line)
{
    static const char *const keywords[] = {"alter",   "begin",    "commit",  "create", "delete",
                                           "drop",    "end",      "explain", "insert", "pragma",
                                           "replace", "rollback", "select",  "update", "vacuum",
                                           "values",  "with"};
    char word[16] = "", *words[] = {word};
    size_t size, end;
    bool is_keyword = false;
    int used;

    line += strspn(line, " \t");
    size = strcspn(line, " \t\r\n;(*");
    memcpy(word, line, size < sizeof(word) ? size : 0);
    for (size_t i = 0; i < sizeof(keywords) / sizeof(keywords[0]); i++)
        is_keyword |= strcasecmp(word, keywords[i]) == 0;
    if (!is_keyword || utils_command_find(1, words, &used) == NULL)
        return is_keyword || strncmp(line, "-- ", 3) == 0;
    for (end = strlen(line); strchr(" \t\r\n", line[end - 1]) != NULL;)
        end--;
    if (strcmp(word, "delete") == 0)
        return line[end - 1] == ';' &&
               strncasecmp(line + size + strspn(line + size, " \t"), "from ", 5) == 0;
    return line[end - 1] == ';' && strchr(line, '#') == NULL;
}

/* Each statement is a command.  BEGIN, COMMIT and ROLLBACK are begin, commit and abort. */
static int
statements_run(struct utils_shell *shell, char *text)
{
    static char names[][8] = {[KILN_SQL_READS] = "sql",
                              [KILN_SQL_WRITES] = "sql",
                              [KILN_SQL_BEGIN] = "begin",
                              [KILN_SQL_COMMIT] = "commit",
                              [KILN_SQL_ROLLBACK] = "abort"};
    static char no_options[] = "--";
    int result = UTILS_OK;
    kiln_sql_kind kind;
    size_t used;

    for (; result == UTILS_OK && (kind = kiln_sql_classify(text, &used)) != KILN_SQL_EMPTY;
         text += used) {
        bool is_sql = kind == KILN_SQL_READS || kind == KILN_SQL_WRITES;
        char *list[] = {names[kind], no_options, text, NULL}, after = text[used];
        const struct utils_words words = {.words = list, .count = is_sql ? 3 : 1};

        text[used] = 0;
        result = words_run(shell, &words);
        text[used] = after;
    }
    return result;
}

/* Lines collect in `sql` until they end with a semicolon.  An empty text, which is Ctrl-C,
 * discards them. */
static int
sql_line_run(struct utils_shell *shell, struct ftk_buffer *sql, const char *line, size_t size)
{
    const struct utils_call none = {.shell = shell};
    int result = UTILS_OK;
    size_t used;

    ftk_buffer_add(sql, line, size + 1);
    if (sql->failed)
        result = utils_complain(&none, "out of memory for the statement");
    else if (strlen(line) != size)
        result = utils_complain(&none, "the statement contains a zero byte");
    if (result == UTILS_OK && size > 0) {
        char *text = (char *)sql->bytes;
        bool is_comment = !shell->continues && kiln_sql_classify(text, &used) == KILN_SQL_EMPTY;

        sql->size--;
        shell->continues = !is_comment && !(strchr(line, ';') != NULL && kiln_sql_complete(text));
        if (shell->continues)
            return UTILS_OK;
        result = statements_run(shell, text);
    }
    shell->continues = false;
    ftk_buffer_release(sql);
    return result;
}

static int
line_run(struct utils_shell *shell, struct ftk_buffer *sql, const char *line, size_t size)
{
    struct utils_guard guard; /* for messages that repeat a word */
    int result;

    utils_guard_begin(&guard, &stderr);
    result = shell->continues || begins_sql(line) ? sql_line_run(shell, sql, line, size)
                                                  : command_line_run(shell, line, size);
    utils_guard_end(&guard);
    return result;
}

/* ---- the shell ------------------------------------------------------------------------------- */

/* Typed lines hold the data of an encrypted database, so they must not reach the history file. */
static bool
is_confidential(const struct utils_shell *shell)
{
    if (shell->link != NULL)
        return utils_link_is_encrypted(shell->link);
    return utils_secret_given(shell->call) ||
           (!utils_given(shell->call, UTILS_MEMORY) && utils_dir_is_encrypted(shell->dir));
}

static int
terminal_run(struct utils_shell *shell, struct ftk_buffer *sql)
{
    struct utils_editor editor;
    ftk_status status = utils_editor_open(&editor, shell, !is_confidential(shell));
    const char *line;

    if (status == FTK_OK)
        printf("kiln %s; \"help\" lists the commands, Tab completes, Ctrl-D exits.\n",
               kiln_version());
    while (status == FTK_OK && !shell->ended && (line = utils_editor_read(&editor)) != NULL)
        (void)line_run(shell, sql, line, strlen(line)); /* the user has seen the outcome */
    utils_editor_close(&editor);
    return status == FTK_OK ? UTILS_OK : utils_fail(shell->call, status, "terminal");
}

/* The exit status is that of the first command that fails, unless a commit is in doubt. */
static int
script_run(struct utils_shell *shell, struct ftk_buffer *sql)
{
    bool goes_on = utils_given(shell->call, UTILS_KEEP_GOING);
    int result = UTILS_OK, own;
    char *line = NULL;
    size_t room = 0;
    ssize_t size;

    while (!shell->ended && (result == UTILS_OK || goes_on)) {
        size = utils_interrupted() ? -1 : getline(&line, &room, stdin);
        if (size < 0 && feof(stdin) && !utils_interrupted())
            break;
        if (size < 0 || ferror(stdin) || utils_interrupted()) {
            result = utils_complain(shell->call, "standard input: %s", strerror(errno));
            break;
        }
        shell->line++;
        own = line_run(shell, sql, line, (size_t)size);
        if (result == UTILS_OK || own == UTILS_IN_DOUBT)
            result = own;
    }
    free(line);
    if (shell->continues && result == UTILS_OK)
        result =
            utils_complain(shell->call, "the last statement has no semicolon, and did not run");
    return result;
}

/* An open with KILN_SHARED succeeds without write permission, but then only reads. */
static bool
may_write(const char *dir)
{
    const int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    const bool denied = fd >= 0 && faccessat(fd, "data.kdb", W_OK, AT_EACCESS) != 0 &&
                        (errno == EACCES || errno == EROFS);

    if (fd >= 0)
        (void)close(fd);
    return !denied;
}

/* Unlike a single command it lives long, so checkpoints and tasks go on as in any program. */
static int
database_open(struct utils_shell *shell)
{
    const struct utils_call *call = shell->call;
    uint32_t flags = utils_given(call, UTILS_MEMORY) ? KILN_MEMORY : KILN_SHARED;
    kiln_options options =
        utils_open_options(call, flags | (utils_given(call, UTILS_CREATE) ? KILN_CREATE : 0));
    kiln_status status = KILN_INUSE;
    struct ftk_error refusal;
    bool forbidden;
    kiln_db *db;
    int result;

    options.flags &= ~(uint32_t)KILN_MANUAL_TASKS;
    options.checkpoint_ms = 0;
    forbidden = flags == KILN_SHARED && !may_write(shell->dir);
    if (!utils_given(call, UTILS_READ_ONLY) && !forbidden)
        status = utils_open(call, shell->dir, &options, &shell->db);
    shell->writable = status == KILN_OK;
    forbidden |= status == KILN_IO && (options.flags & KILN_CREATE) == 0 &&
                 (kiln_error_last()->os_errno == EACCES || kiln_error_last()->os_errno == EROFS);
    if (status != KILN_INUSE && !forbidden)
        return shell->writable ? UTILS_OK : utils_fail(call, status, shell->dir);
    refusal = *ftk_error_last();
    if ((result = utils_open_reading(call, &db)) != UTILS_OK)
        return result;
    (void)kiln_close(db); /* it has written nothing */
    if (!utils_given(call, UTILS_READ_ONLY))
        utils_complain(call, "%s: %s, so this shell is read-only", shell->dir,
                       forbidden ? "no permission to write it" : refusal.text);
    return UTILS_OK;
}

int
utils_shell(const struct utils_call *call)
{
    static char memory[] = "memory";
    struct utils_shell shell = {.call = call};
    struct ftk_buffer sql = {0};
    bool at_terminal = isatty(STDIN_FILENO) && isatty(STDOUT_FILENO);
    kiln_status status;
    int result;

    if (utils_given(call, UTILS_MEMORY) == (call->argument_count == 1))
        return utils_usage_fault(call, "specify either DIR or --memory");
    if (utils_given(call, UTILS_READ_ONLY) &&
        (utils_given(call, UTILS_MEMORY) || utils_given(call, UTILS_CREATE)))
        return utils_usage_fault(call, "--read-only needs an existing database");
    shell.dir = call->argument_count == 1 ? call->arguments[0] : memory;
    result = utils_is_url(shell.dir) ? utils_link_open(call, &shell.link) : database_open(&shell);
    if (result != UTILS_OK)
        return result;
    utils_interrupt_catch(SIGINT, false);
    result = at_terminal ? terminal_run(&shell, &sql) : script_run(&shell, &sql);
    ftk_buffer_release(&sql);
    kiln_sql_close(shell.sql);
    utils_interrupt_forget();
    if ((shell.txn != NULL && shell.txn_writes) ||
        (shell.link != NULL && utils_link_txn(shell.link) >= UTILS_LINK_WRITING)) {
        utils_complain(call, "the transaction was not committed; its changes are discarded");
        result = result != UTILS_OK ? result : UTILS_FAILED;
    }
    utils_link_close(shell.link);
    kiln_txn_abort(shell.txn);
    txn_forget(&shell);
    status = shell.writable ? kiln_close(shell.db) : KILN_OK;
    return status != KILN_OK && result == UTILS_OK ? utils_fail(call, status, "close") : result;
}
