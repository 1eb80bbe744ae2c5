/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_table.h -- the one list of commands, from which the command line, the shell, the help
 * and the completion all take what they know.
 */
#ifndef UTILS_KILN_TABLE_H
#define UTILS_KILN_TABLE_H

#include "utils/base/kiln_command.h"

/* A row without `run` is the heading of those behind it; one without a name is the end. */
extern const struct utils_command utils_commands[];

/* Is the row a command that can be given in a shell, or else on the command line? */
bool utils_command_offered(const struct utils_command *command, bool in_shell);
/* The second word of a name whose first is `first`; else NULL. */
const char *utils_second_word(const struct utils_command *command, const char *first);
/* The command that the words begin with, or NULL.  *used_out: its name has so many, one or two. */
const struct utils_command *utils_command_find(int count, char *const *words, int *used_out);

/*
 * Understand the words of a command, which are put in another order; shell may be NULL.  Reports
 * what is wrong: UTILS_OK or UTILS_USAGE.  The words outlive the call.
 */
int utils_words_parse(struct utils_shell *shell, int count, char **words,
                      struct utils_call *call_out);
/* Run it.  Output that cannot be written is an error of the command. */
int utils_call_run(const struct utils_call *call);

/* The shell has a transaction that the user has begun. */
bool utils_shell_in_txn(const struct utils_shell *shell);

/* The names of all commands, by subject. */
void utils_overview(FILE *out, bool in_shell);

#endif
