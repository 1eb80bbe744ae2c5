/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/idle.h -- an idle database returns space: README.md, "Idle databases".
 *
 * The first commit after a pause requests a *look*.  A look that finds the database idle, and its
 * files too large, runs a *pass*: a checkpoint, a trim of the log and a compaction.
 *
 * Invariants
 * 1. Without a pass, a look reads at most the slab table.  Only a commit leads to a second complete
 *    pass.
 * 2. A pass ends at its next step after a commit of the program, a compaction, an erasure or the
 *    close has begun.  None of them fails or times out because of it.
 * 3. Passes take at most a sixteenth of the time.
 */
#ifndef ENGINE_IDLE_H
#define ENGINE_IDLE_H

#include "engine/txn/db_state.h"

/* The database is open and its log replayed. */
void idle_begin(kiln_db *db);
/* Returns when no look runs.  None begins until idle_resume. */
void idle_stop(kiln_db *db);
void idle_resume(kiln_db *db);
void idle_end(kiln_db *db); /* after idle_stop */
/* The caller has set db->compacting.  Returns when no look runs. */
void idle_exclude(kiln_db *db);
/* For a stopped one: would a look run a pass now?  It reads only, and counts as a look. */
bool idle_has_pass(kiln_db *db);
void idle_wake(kiln_db *db); /* look now */
bool idle_is_working(kiln_db *db);
/* One look; a test calls it for a database without threads.  Returns the time of the next one, or
 * 0 if the next commit is to request it. */
uint64_t idle_look(kiln_db *db);

#endif
