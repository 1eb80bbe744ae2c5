/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_progress.h -- how far a command is, in one line of standard error. */
#ifndef UTILS_KILN_PROGRESS_H
#define UTILS_KILN_PROGRESS_H

#include "utils/base/kiln_command.h"

struct utils_progress {
    const char *unit; /* what is counted, such as "pages and records" */
    int percent;      /* -1: nothing was shown yet */
    uint64_t start_ns;
    bool wanted;       /* --progress */
    const char *stage; /* written before the percentage */
};

struct utils_progress utils_progress_begin(const struct utils_call *call, const char *unit);
/* A progress function of kiln.h, whose context is the struct.  It writes when the percentage
 * grows, so a terminal and a file get the line at most 101 times.  Wanted or not, it cancels
 * behind Ctrl-C. */
int utils_progress_show(void *context, uint64_t done, uint64_t total);
/* Of a load that has read `done` units from standard input: in bytes, if that is a file. */
void utils_progress_of_input(struct utils_progress *progress, uint64_t done, bool ended);
/* End the line, if there is one. */
void utils_progress_end(const struct utils_progress *progress);

#endif
