/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_terminal.h -- what stored bytes cannot do to a terminal, and what Ctrl-C does. */
#ifndef UTILS_KILN_TERMINAL_H
#define UTILS_KILN_TERMINAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

#include "ftk/status.h"

/*
 * Between begin and end, stdout or stderr shows control characters and what is not UTF-8 as \xHH,
 * if it is a terminal.  Tab and line feed pass, and to stderr the carriage return of progress
 * lines.  Files and pipes are left alone.  A guard that is all zero may be ended.
 */
struct utils_guard {
    FILE **stream; /* NULL: it is not guarded */
    FILE *terminal;
    bool returns_pass;
    char begun[5]; /* the first bytes of a character, and a zero byte */
    size_t begun_size;
};
void utils_guard_begin(struct utils_guard *guard, FILE **stream);
void utils_guard_end(struct utils_guard *guard);

/* Is this UTF-8 without any control character? */
bool utils_is_printable(const char *text);

/*
 * From now on this signal, unless it is ignored, asks the command to stop; it also ends a read or
 * write that waits.  With `once` a second one ends the program.
 */
void utils_interrupt_catch(int number, bool once);
void utils_endings_catch(void); /* SIGINT, SIGTERM and SIGHUP, each once */
bool utils_interrupted(void);
/* For loops.  errors: FTK_CANCELED. */
ftk_status utils_interrupt_status(void);
/* The same, as a callback for ftk_interrupt_set. */
int utils_interrupt_poll(void *context);
void utils_interrupt_forget(void);

#endif
