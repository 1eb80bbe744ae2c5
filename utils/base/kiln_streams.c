/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_streams.c -- see kiln_streams.h. */
#include "utils/base/kiln_streams.h"

#include <unistd.h>

_Thread_local struct utils_thread *utils_thread;

bool
utils_is_terminal(int descriptor)
{
    return utils_thread != NULL ? (utils_thread->terminals >> descriptor & 1) != 0
                                : isatty(descriptor) != 0;
}

#ifndef __GLIBC__
#undef stdin
#undef stdout
#undef stderr

FILE *utils_process_streams[3];

__attribute__((constructor)) static void
streams_init(void)
{
    utils_process_streams[0] = stdin;
    utils_process_streams[1] = stdout;
    utils_process_streams[2] = stderr;
}
#endif
