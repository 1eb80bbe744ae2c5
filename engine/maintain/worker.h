/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/worker.h -- who does the steps of the extension's tasks: a thread, or the
 * program.
 *
 *     none --worker_begin, extension_tasks_wake--> running --a step finds nothing--> none
 *                                                     +--worker_stop--> none, and `wanted`
 *
 * Invariants
 * 1. One step at a time: the thread's, or, where the database has none, that of a caller (`busy`).
 * 2. No task is forgotten.  A transaction that makes one sets `wanted` while it has the writer's
 *    turn.  The thread clears `wanted` before a step, looks for tasks in a turn of its own, and
 *    ends only when it found none and `wanted` is still clear, under the mutex.
 * 3. Once `ending` is set the thread waits for nobody: not for the turn, which the closing thread
 *    itself may have, and not for the end of a pause.
 * 4. While others ask for the turn the thread has it for 1 / WORKER_SHARE of the time.  A slice
 *    grows with the wait before it, so that long transactions do not starve the tasks.
 * 5. Every close stores some progress, if the thread has left work and no error prevents it.
 *
 * The mutex is taken inside the writer's turn, and nothing is taken inside of it.
 */
#ifndef ENGINE_WORKER_H
#define ENGINE_WORKER_H

#include "engine/txn/db_state.h"

/* Init, begin, stop, resume and release do the same for the merge thread (merger.h). */
void worker_init(kiln_db *db);
/* Tasks are done without the program. */
bool worker_has_thread(const kiln_db *db);
/* The database is open and its log replayed: tasks of an earlier open go on.  This and
 * worker_catch_up also call compress_stores_place. */
void worker_begin(kiln_db *db);
/* Look for tasks: this replica has become the leader, or another writer has created one. */
void worker_wake(kiln_db *db);
/* Returns when there is no thread; none is started until worker_resume. */
void worker_stop(kiln_db *db);
void worker_resume(kiln_db *db);
/* Between worker_stop and the close, with no transaction open: work briefly on the tasks that the
 * thread has left, so that they finish even if every open is short.  Errors are only logged. */
void worker_catch_up(kiln_db *db);
/* After worker_stop. */
void worker_release(kiln_db *db);

#endif
