/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_privacy.h -- what a command writes is no more readable than its source.
 *
 * The rule is in ftk/rights.h.  The engine applies it to backups, restores, copies and rescues, and
 * this module to the other output of the kiln command.
 */
#ifndef UTILS_KILN_PRIVACY_H
#define UTILS_KILN_PRIVACY_H

#include <stdio.h>

#include "utils/base/kiln_command.h"

/* Before a command that exports: restrict standard output, if that is an empty file. */
void utils_output_restrict(const struct utils_call *call);
/* Restrict all that this process creates from now on, for a database that is filled from files.
 * They are the arguments from number `first` on, or else standard input. */
void utils_umask_restrict_to_inputs(const struct utils_call *call, int first);
/* The same for a copy of the call's database. */
void utils_umask_restrict_to_database(const struct utils_call *call, const char *destination);
/* Open the file of a redirection in kiln shell.  Returns NULL with errno. */
FILE *utils_output_open(const struct utils_call *call, const char *path, bool appends);

#endif
