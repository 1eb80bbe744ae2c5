/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_streams.c -- see kiln_streams.h. */
#include "utils/base/kiln_streams.h"

#ifndef __GLIBC__
#undef stdin
#undef stdout
#undef stderr

FILE *utils_streams[3];

__attribute__((constructor)) static void
streams_init(void)
{
    utils_streams[0] = stdin;
    utils_streams[1] = stdout;
    utils_streams[2] = stderr;
}
#endif
