/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_diversion.h -- replaces a standard stream, and its descriptor, by a file. */
#ifndef UTILS_KILN_DIVERSION_H
#define UTILS_KILN_DIVERSION_H

#include "utils/base/kiln_command.h"

struct utils_diversion {
    FILE **stream;
    int descriptor;
    const char *path; /* for messages */
    FILE *before;     /* NULL: it is not diverted */
    int descriptor_before;
};

/* The file is moved.  If it is NULL, errno says why.  Both calls report errors, and return an exit
 * status; the second returns `result` if that is an error.  If the file has no descriptor, the
 * diverted one is /dev/null. */
int utils_diversion_begin(const struct utils_call *call, struct utils_diversion *diversion,
                          FILE *file);
int utils_diversion_end(const struct utils_call *call, struct utils_diversion *diversion,
                        int result);

/* Call `run` with this file, from its current position, as standard input.  The file is moved. */
int utils_run_with_input(const struct utils_call *call, int (*run)(const struct utils_call *call),
                         FILE *file, const char *path);

#endif
