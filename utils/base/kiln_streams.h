/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_streams.h -- standard streams that can be replaced.
 *
 * The terminal guard and the shell's redirections assign to stdin, stdout and stderr, which in musl
 * are constants.  There this header redefines the three streams, and the functions that use them
 * implicitly.  The build includes it first in every file of the command.
 */
#ifndef UTILS_KILN_STREAMS_H
#define UTILS_KILN_STREAMS_H

#include <stdio.h>

#ifndef __GLIBC__
extern FILE *utils_streams[3];

#undef stdin
#undef stdout
#undef stderr
#undef printf
#define stdin (utils_streams[0])
#define stdout (utils_streams[1])
#define stderr (utils_streams[2])
#define printf(...) fprintf(stdout, __VA_ARGS__)
#define vprintf(format, arguments) vfprintf(stdout, format, arguments)
#define putchar(byte) fputc(byte, stdout)
#define puts(text) fprintf(stdout, "%s\n", text)
#endif

#endif
