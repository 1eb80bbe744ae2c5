/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_alarm.h -- a delayed call for the log's owner, which needs no thread of its own. */
#ifndef RFL_ALARM_H
#define RFL_ALARM_H

#include "rfl/rfl.h"

/*
 * The flusher calls `alarm` once, with no lock held, after `delay_ns` or when the log fails.  A
 * write or sync in flight delays the call, and the log's close cancels it.
 *
 * The log must be writable, have `background`, and have no alarm set.
 */
void rfl_alarm_set(struct rfl_log *log, uint64_t delay_ns, void (*alarm)(void *context),
                   void *context);

#endif
