/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/timed.h -- runs the timed duties of engine/db/extension_timed.h.
 *
 * The *timer* is a job that looks for due work in a reader, and wakes the thread for tasks if there
 * is some.  That thread, or a caller of kiln_tasks_step, then alternates between duties and tasks.
 *
 * 1. A database without a duty has no timer.
 * 2. A look that finds nothing due takes no writer lock.
 * 3. The timer's looks take at most a fiftieth of the time, but it never pauses for over 30 s.
 */
#ifndef ENGINE_TIMED_H
#define ENGINE_TIMED_H

#include "engine/db/extension_timed.h"
#include "engine/txn/db_state.h"

bool timed_may_exist(kiln_txn *txn);
/* The most urgent state of all duties, in the published snapshot.  An error counts as TIMED_DUE, so
 * that the step meets and reports it. */
enum timed_state timed_look(kiln_db *db);
/* When to look again, after a look that began at this time. */
uint64_t timed_next_ns(uint64_t begun_ns);
/* Do a step of a duty that is due, if there is one.  */
ftk_status timed_step(kiln_db *db, struct extension_step *step, bool *worked_out);

#endif
