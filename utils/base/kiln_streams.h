/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_streams.h -- standard streams that can be assigned to.
 *
 * The terminal guard and the shell's redirections replace stdin, stdout and stderr.  glibc allows
 * that, but in musl they are constants.  There this header, which the build includes first in every
 * file of utils/, substitutes variables for them and for the functions that use them implicitly.
 */
#ifndef UTILS_KILN_STREAMS_H
#define UTILS_KILN_STREAMS_H

#include <stdio.h>

#ifndef __GLIBC__
extern FILE *utils_stdin, *utils_stdout, *utils_stderr;

#undef stdin
#undef stdout
#undef stderr
#define stdin utils_stdin
#define stdout utils_stdout
#define stderr utils_stderr
#define printf(...) fprintf(stdout, __VA_ARGS__)
#define vprintf(format, arguments) vfprintf(stdout, format, arguments)
#define putchar(byte) fputc(byte, stdout)
#define puts(text) fprintf(stdout, "%s\n", text)
#endif

#endif
