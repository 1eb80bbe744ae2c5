/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_dispatch.c -- from words to a row of the table and its run; kiln help and version. */
#include <errno.h>
#include <string.h>

#include "utils/base/kiln_address.h"
#include "utils/base/kiln_privacy.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_bundle.h"
#include "utils/cluster/kiln_link.h"
#include "utils/cluster/kiln_node_dir.h"
#include "utils/cluster/kiln_remote_backup.h"
#include "utils/follow/follow.h"
#include "utils/formats/kiln_columnar.h"
#include "utils/kiln_table.h"

bool
utils_command_offered(const struct utils_command *command, bool in_shell)
{
    return command->run != NULL &&
           (command->flags & (in_shell ? UTILS_NOT_IN_SHELL : UTILS_ONLY_IN_SHELL)) == 0;
}

const char *
utils_second_word(const struct utils_command *command, const char *first)
{
    size_t size = strlen(first);

    if (command->run == NULL || strncmp(command->name, first, size) != 0 ||
        command->name[size] != ' ')
        return NULL;
    return command->name + size + 1;
}

/* Where the first word is a command by itself, a second one that makes no pair is its argument. */
const struct utils_command *
utils_command_find(int count, char *const *words, int *used_out)
{
    const struct utils_command *single = NULL;

    for (const struct utils_command *row = utils_commands; count > 0 && row->name != NULL; row++) {
        const char *second = utils_second_word(row, words[0]);

        *used_out = 2;
        if (second != NULL && count > 1 && strcmp(second, words[1]) == 0)
            return row;
        if (row->run != NULL && strcmp(row->name, words[0]) == 0)
            single = row;
    }
    *used_out = 1;
    return single;
}

/* ---- help ------------------------------------------------------------------------------------ */

/* The commands behind a heading; those with the same first word share it: "field define|drop". */
static void
subject_write(FILE *out, const struct utils_command *heading, bool in_shell)
{
    const char *before = NULL;

    for (const struct utils_command *row = heading + 1; row->run != NULL; row++) {
        size_t first = strcspn(row->name, " ");
        bool pair = row->name[first] == ' ';

        if (!utils_command_offered(row, in_shell))
            continue;
        if (before == NULL)
            fprintf(out, "  %-13s%s", heading->name, row->name);
        else if (pair && strncmp(before, row->name, first + 1) == 0)
            fprintf(out, "|%s", row->name + first + 1);
        else if (pair || strchr(before, ' ') != NULL)
            fprintf(out, "\n  %-13s%s", "", row->name);
        else
            fprintf(out, ", %s", row->name);
        before = row->name;
    }
    if (before != NULL)
        fputc('\n', out);
}

void
utils_overview(FILE *out, bool in_shell)
{
    fputs(in_shell ? "usage: COMMAND [ARGUMENT ...] [OPTION ...] [< FILE] [> FILE]\n\n"
                   : "usage: kiln COMMAND [DIR] [ARGUMENT ...] [OPTION ...]\n\n",
          out);
    for (const struct utils_command *row = utils_commands; row->name != NULL; row++)
        if (row->run == NULL)
            subject_write(out, row, in_shell);
    fputc('\n', out);
    if (!in_shell)
        fputs("DIR is a directory or, for a cluster's database, kiln://HOST:PORT/NAME.\n", out);
    fprintf(out,
            "\"%shelp COMMAND\" describes one command and its options, \"%shelp all\" every "
            "one.\n"
            "Manuals: kiln(1), kiln-cluster(1).\n",
            in_shell ? "" : "kiln ", in_shell ? "" : "kiln ");
}

/* The commands with this first word, or with NULL all; returns their number. */
static int
family_write(FILE *out, const char *first, bool in_shell)
{
    int count = 0;

    for (const struct utils_command *row = utils_commands; row->name != NULL; row++) {
        if (!utils_command_offered(row, in_shell) ||
            (first != NULL && utils_second_word(row, first) == NULL))
            continue;
        fputs(count++ == 0 ? "usage: " : "       ", out);
        utils_synopsis_write(out, row, in_shell);
        fprintf(out, "\n           %s\n", row->about);
    }
    return count;
}

static int
unknown_fault(const struct utils_call *call, int count, char *const *words)
{
    bool family = false;

    for (const struct utils_command *row = utils_commands; row->name != NULL; row++)
        family |= utils_second_word(row, words[0]) != NULL;
    if (family && count == 1 && family_write(stderr, words[0], call->shell != NULL) > 0)
        return UTILS_USAGE;
    utils_complain(call, "there is no command \"%s%s%s\"; see %shelp%s%s", words[0],
                   family && count > 1 ? " " : "", family && count > 1 ? words[1] : "",
                   call->shell != NULL ? "" : "kiln ", family ? " " : "", family ? words[0] : "");
    return UTILS_USAGE;
}

static const char arguments_help[] =
    "\n"
    "DIR is a database's directory.  For a database of a cluster, give its address instead:\n"
    "\n"
    "    kiln://HOST:PORT[,HOST:PORT...]/NAME       as in: kiln list kiln://db1:7379/shop\n"
    "\n"
    "One node is enough, because it names the others.  kiln(1) lists the commands that need a\n"
    "directory, such as compact and settle.  ADDRESS is the HOST:PORT of any node.\n";

int
utils_help(const struct utils_call *call)
{
    int count = call->argument_count, used;
    const struct utils_command *command = utils_command_find(count, call->arguments, &used);
    bool in_shell = call->shell != NULL;

    if (count == 0) {
        utils_overview(stdout, in_shell);
    } else if (command != NULL && used == count) {
        utils_help_write(stdout, command, in_shell);
    } else if (command != NULL) {
        return utils_usage_fault(call, "specify only one command");
    } else if (count == 1 && strcmp(call->arguments[0], "all") == 0) {
        family_write(stdout, NULL, in_shell);
        if (!in_shell)
            fputs(arguments_help, stdout);
        utils_options_write(stdout, NULL, in_shell);
    } else if (count > 1 || family_write(stdout, call->arguments[0], in_shell) == 0) {
        return unknown_fault(call, count, call->arguments);
    }
    return UTILS_OK;
}

int
utils_version(const struct utils_call *call)
{
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(call, json_pack("{ss}", "version", kiln_version()));
    printf("kiln %s\n", kiln_version());
    return UTILS_OK;
}

/* ---- running --------------------------------------------------------------------------------- */

static bool
asks_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

int
utils_words_parse(struct utils_shell *shell, int count, char **words, struct utils_call *call)
{
    static char help[] = "help", version[] = "version";
    const struct utils_command *command;
    int used;

    FTK_ASSERT(count > 0);
    if (asks_help(words[0]) || strcmp(words[0], "--version") == 0)
        words[0] = asks_help(words[0]) ? help : version;
    if (count == 2 && asks_help(words[1]) && utils_command_find(1, words, &used) == NULL) {
        words[1] = words[0];
        words[0] = help;
    }
    command = utils_command_find(count, words, &used);
    *call = (struct utils_call){.command = command, .shell = shell};
    if (command == NULL)
        return unknown_fault(call, count, words);
    if (utils_command_offered(command, shell != NULL))
        return utils_call_parse(call, count - used + 1, words + used - 1);
    utils_complain(call, shell != NULL ? "this command is not available in the shell"
                                       : "this command is only available in kiln shell");
    return UTILS_USAGE;
}

/* Standard output is whole, or that is an error; the first one counts. */
static int
output_finish(const struct utils_call *call, int result)
{
    bool failed;

    errno = 0;
    failed = fflush(stdout) != 0 || ferror(stdout);
    if (failed && errno == 0 && !utils_interrupted()) {
        clearerr(stdout); /* it was an earlier write: one more tells why, as a rule */
        (void)(putchar('\n') == EOF || fflush(stdout));
    }
    clearerr(stdout);
    if (!failed || result != UTILS_OK)
        return result;
    if (utils_interrupted())
        return utils_complain(call, "interrupted");
    return utils_complain(call, "standard output: %s",
                          errno != 0 ? strerror(errno) : "a write failed");
}

/* With an address in place of DIR, most commands run through a link. */
static int
command_route(const struct utils_call *call)
{
    const struct utils_command *command = call->command;
    bool has_link = (command->flags & (UTILS_LINK_READS | UTILS_LINK_WRITES)) != 0;
    bool takes_dir = utils_synopsis(command, true) != utils_synopsis(command, false);
    bool remote = call->shell != NULL
                      ? call->shell->link != NULL && (takes_dir || has_link)
                      : takes_dir && call->argument_count > 0 && utils_is_url(call->arguments[0]);

    /* A program's target serves the command too, whose own transactions take the writer lock. */
    char *option = takes_dir && call->shell == NULL && call->argument_count > 0
                       ? strrchr(call->arguments[0], '?')
                       : NULL;

    if (option != NULL && strcmp(option, "?transactions=concurrent") == 0)
        *option = 0;
    if (utils_bundle_takes(call))
        return utils_bundle_command(call);
    if (follow_takes(call) && command->run == utils_backup &&
        utils_replica_check(call, call->arguments[0]) != UTILS_OK)
        return UTILS_FAILED;
    if (follow_takes(call))
        return follow_command(call);
    if (command->run == utils_backup_info && utils_is_set(call->arguments[0]))
        return utils_set_info(call);
    if (command->run == utils_backup_verify && utils_is_set(call->arguments[0]))
        return utils_set_verify(call);
    if (command->run == utils_restore && !remote && utils_is_set(call->arguments[1]))
        return utils_usage_fault(call, "the backup of a partitioned database is restored to an "
                                       "address; for one partition, name its file");
    if (command->run == utils_restore && utils_given(call, UTILS_COPIES) &&
        !utils_is_set(call->arguments[1]))
        return utils_usage_fault(call, "--copies needs the backup of a partitioned database");
    if (command->run == utils_restore && !remote &&
        (utils_new_secret_given(call) || utils_given(call, UTILS_DECRYPT)))
        return utils_usage_fault(call, "only a restore to an address converts; restore to the "
                                       "directory, then use kiln copy");
    if (remote && utils_changes_encryption(command)) {
        utils_complain(call, "the nodes hold the key of a cluster; " UTILS_CLUSTER_KEY_ADVICE);
        return UTILS_USAGE;
    }
    if (remote && command->run != utils_restore && utils_secret_given(call)) {
        utils_complain(call, "with an address, the nodes hold the key: give it to kilnd instead");
        return UTILS_USAGE;
    }
    if (remote && command->run == utils_backup)
        return utils_bundle_backup(call);
    if (utils_given(call, UTILS_REDIS))
        return utils_usage_fault(call, "--redis needs the address of a cluster");
    if (remote && command->run == utils_restore)
        return utils_remote_restore(call);
    if (!remote || (command->flags & UTILS_TAKES_ADDRESS) != 0)
        return utils_node_dir_run(call);
    if (has_link)
        return utils_link_run(call);
    utils_complain(call, "this command needs a directory, not an address");
    return UTILS_USAGE;
}

static bool
exports(const struct utils_call *call)
{
    static int (*const printers_of_data[])(const struct utils_call *) = {
        utils_export, utils_dump,       utils_record_dump,  utils_get,   utils_scan,
        utils_sql,    utils_record_get, utils_index_search, utils_watch,
    };
    int (*const run)(const struct utils_call *) = call->command->run;

    if (run == utils_backup)
        return strcmp(call->arguments[1], "-") == 0;
    for (size_t i = 0; i < sizeof(printers_of_data) / sizeof(*printers_of_data); i++)
        if (run == printers_of_data[i])
            return true;
    return (call->command->flags & UTILS_READS_INPUT) == 0 &&
           (utils_given(call, UTILS_CSV) || utils_is_columnar(call));
}

/* What the command writes is no more readable than its source.  The shell has its own rule. */
static void
rights_restrict(const struct utils_call *call)
{
    if (call->shell != NULL || utils_given(call, UTILS_HELP))
        return;
    if (exports(call))
        utils_output_restrict(call);
    if (call->command->run == utils_cluster_extract)
        utils_umask_restrict_to_database(call, call->arguments[1]);
    if (call->command->run == utils_import)
        utils_umask_restrict_to_inputs(call, 1);
    if (call->command->run == utils_load || call->command->run == utils_record_load)
        utils_umask_restrict_to_inputs(call, 2);
    if (call->command->run == utils_sql && call->argument_count == 1) /* it may read a dump */
        utils_umask_restrict_to_inputs(call, 1);
}

int
utils_call_run(const struct utils_call *call)
{
    struct utils_guard guards[2] = {{0}, {0}};
    int result = UTILS_OK;

    rights_restrict(call);
    if ((call->command->flags & UTILS_OWNS_TERMINAL) == 0) {
        utils_guard_begin(&guards[0], &stdout);
        utils_guard_begin(&guards[1], &stderr);
    }
    if (utils_given(call, UTILS_HELP))
        utils_help_write(stdout, call->command, call->shell != NULL);
    else if (utils_is_columnar(call))
        result = utils_columnar_run(call, command_route);
    else
        result = command_route(call);
    result = output_finish(call, result);
    utils_guard_end(&guards[0]);
    utils_guard_end(&guards[1]);
    return result;
}
