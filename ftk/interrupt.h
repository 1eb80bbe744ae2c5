/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/interrupt.h -- two ways for a program to end a long call: a callback of the calling thread,
 * and a cancel socket that any thread can poll.
 */
#ifndef FTK_INTERRUPT_H
#define FTK_INTERRUPT_H

#include "ftk/status.h"

enum { FTK_INTERRUPT_POLL_NS = 100000000 }; /* a wait that can be interrupted wakes this often */

struct ftk_interrupt {
    int (*interrupted)(void *context);
    void *context;
};

/* Returns the thread's previous callback. */
struct ftk_interrupt ftk_interrupt_set(int (*interrupted)(void *context), void *context);
/* The thread has a callback and is not running it. */
bool ftk_interrupt_is_set(void);
/* Poll the thread's callback, at most twice per FTK_INTERRUPT_POLL_NS.  The caller holds no lock,
 * because the callback may call kiln.  Returns FTK_OK or FTK_CANCELED. */
ftk_status ftk_interrupt_check(void);

/* A pair of connected sockets: one to poll, one for the program.  errors: FTK_NOMEM. */
ftk_status ftk_cancel_open(int *polled_out, int *program_out);
/* FTK_CANCELED once the program's socket has been closed or written to, else FTK_OK. */
ftk_status ftk_cancel_check(int polled);
/* From now on ftk_cancel_check fails, and ftk_cancel_reply does not block. */
void ftk_cancel_now(int polled);
/* Send two words to the program, if it still listens. */
void ftk_cancel_reply(int polled, uint32_t tag, uint32_t status);
/* Make the program's socket readable, without blocking.  Returns false if that is closed. */
bool ftk_cancel_notify(int polled);
void ftk_cancel_close(int descriptor);

#endif
