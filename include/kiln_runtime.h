/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_runtime.h -- interrupts and thread exit, for language runtimes.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_RUNTIME_H
#define KILN_RUNTIME_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Set the interrupt callback of the calling thread.  NULL removes it.
 *
 * Calls that have no progress callback of their own poll `interrupted` about ten times a second
 * while they wait or work for long.  If it returns nonzero, the call returns KILN_CANCELED.  It is
 * polled by:
 *   - kiln_open, while it waits for another process (wait_ms) or replays the log itself
 *   - every wait for the writer lock; the caller keeps its place in the queue
 *   - kiln_checkpoint, kiln_backup and kiln_archive_now, while they wait for a checkpoint; the
 *     checkpoint continues in the background
 *   - kiln_index_define, while it builds the index; the index is then not defined
 * A commit and a close are never interrupted.
 *
 * The callback runs on the calling thread with no lock of kiln held.  It may call kiln, except on
 * the transaction of the interrupted call.  Those nested calls do not poll it.
 */
KILN_API void kiln_interrupt_set(int (*interrupted)(void *context), void *context);

/*
 * Bind the databases that the calling thread opens from now on to the life of that thread.
 *
 * When the thread exits, their open transactions are aborted and they are closed.  No call may be
 * running on them in another thread at that point.  The exit of the process closes nothing.
 *
 * *cancel_out receives a socket, which the caller owns.  Once it is closed or written to, these
 * calls on the bound databases return KILN_CANCELED in every thread: kiln_backup, kiln_compact, and
 * waits for the writer lock or for a checkpoint.  This suits a runtime that closes the descriptors
 * of a terminated thread but runs no more of its code.
 *
 * A second call by the same thread starts another group of databases with its own socket.
 *
 * Returns:
 *   KILN_OK
 *   KILN_NOMEM  out of memory or file descriptors
 */
KILN_API kiln_status kiln_thread_bind(int *cancel_out);

#ifdef __cplusplus
}
#endif

#endif
