/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/writer_observer.h -- lets a server see which threads hold or await a writer lock. */
#ifndef ENGINE_WRITER_OBSERVER_H
#define ENGINE_WRITER_OBSERVER_H

enum writer_state { WRITER_FREE, WRITER_WAITS, WRITER_HOLDS };

/*
 * Set the process's observer, before any database is open.  A thread calls it when its own state
 * changes at the writer lock of a replicated database.  The observer must not call the engine.
 * Background threads report only WRITER_FREE.
 *
 * A waiter polls its interrupt callback only ten times a second, so it may get the lock after it
 * was canceled.  If the observer then returns false, it unlocks and fails with FTK_CANCELED.
 */
void writer_observer_set(bool (*observer)(enum writer_state state));

#endif
