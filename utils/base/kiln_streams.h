/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_streams.h -- standard streams that can be replaced.
 *
 * The terminal guard and the shell's redirections assign to stdin, stdout and stderr, which in musl
 * are constants.  In kilnd, each thread that runs a command has streams of its own.  This header,
 * which the build includes first in every file of utils/, therefore redefines the three streams and
 * the functions that use them implicitly.
 */
#ifndef UTILS_KILN_STREAMS_H
#define UTILS_KILN_STREAMS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>

/* What a command in kilnd has in place of the process's state. */
struct utils_thread {
    FILE *streams[3];
    unsigned terminals; /* bit n: the client's descriptor n is a terminal */
    atomic_bool *interrupted;
};
extern _Thread_local struct utils_thread *utils_thread; /* NULL: the process's state applies */

/* As isatty, for descriptor 0, 1 or 2. */
bool utils_is_terminal(int descriptor);

#ifdef __GLIBC__
#define UTILS_PROCESS_STREAM(n) ((n) == 0 ? &stdin : (n) == 1 ? &stdout : &stderr)
#else
extern FILE *utils_process_streams[3];
#define UTILS_PROCESS_STREAM(n) (&utils_process_streams[n])
#endif

static inline FILE **
utils_stream(int n)
{
    return utils_thread != NULL ? &utils_thread->streams[n] : UTILS_PROCESS_STREAM(n);
}

#undef stdin
#undef stdout
#undef stderr
#undef printf
#define stdin (*utils_stream(0))
#define stdout (*utils_stream(1))
#define stderr (*utils_stream(2))
#define printf(...) fprintf(stdout, __VA_ARGS__)
#define vprintf(format, arguments) vfprintf(stdout, format, arguments)
#define putchar(byte) fputc(byte, stdout)
#define puts(text) fprintf(stdout, "%s\n", text)

#endif
