/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_progress.h -- how far a command is, in one line of standard error. */
#ifndef UTILS_KILN_PROGRESS_H
#define UTILS_KILN_PROGRESS_H

#include <stdint.h>

struct utils_progress {
    const char *unit; /* what is counted, such as "pages and records" */
    int percent;      /* -1: nothing was shown yet */
    uint64_t start_ns;
};

struct utils_progress utils_progress_begin(const char *unit);
/* A progress function of kiln.h, whose context is the struct.  It writes when the percentage
 * grows, so a terminal and a file get the line at most 101 times. */
int utils_progress_show(void *context, uint64_t done, uint64_t total);
/* End the line, if there is one. */
void utils_progress_end(const struct utils_progress *progress);

#endif
