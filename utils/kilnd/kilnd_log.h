/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_log.h -- log lines, written by a thread of their own so that nobody waits
 * for a reader of stderr that has stopped (rule 6).
 */
#ifndef REPLICATION_KILND_LOG_H
#define REPLICATION_KILND_LOG_H

#include "ftk/log.h"
#include "ftk/status.h"

struct kilnd_log; /* opaque: kilnd_log_open to kilnd_log_close */

/* The descriptor stays the caller's.  errors: FTK_NOMEM. */
ftk_status kilnd_log_open(int descriptor, struct kilnd_log **log_out);
/* As ftk_log.write, with the log as its context; by any thread.  What finds no room is counted,
 * and a later line says how much it was. */
void kilnd_log_write(void *context, enum ftk_log_level level, const char *text);
/* Waits a bounded time for the last lines.  false: the thread is stuck in a write and is left
 * behind with its memory, so the process should end. */
bool kilnd_log_close(struct kilnd_log *log);

#endif
