/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_streams.c -- see kiln_streams.h. */
#include "utils/base/kiln_streams.h"

#ifndef __GLIBC__
#undef stdin
#undef stdout
#undef stderr

FILE *utils_stdin, *utils_stdout, *utils_stderr;

__attribute__((constructor)) static void
streams_init(void)
{
    utils_stdin = stdin;
    utils_stdout = stdout;
    utils_stderr = stderr;
}
#endif
