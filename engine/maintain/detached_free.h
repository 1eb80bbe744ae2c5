/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/detached_free.h -- frees detached trees (engine/tree/detached.h), in steps.
 *
 * A step takes the first row.  A read transaction measures the front of its tree, which reads the
 * pages that will be needed.  A write transaction then cuts that front off.  Only a key passes
 * between the two, so several threads may take steps, and the rows are all the progress there is.
 *
 * The merge thread takes the steps.  The transaction that has detached the trees takes them too,
 * after its commit, if there is no such thread or the next writer may need the space.
 *
 * Invariants
 * 1. A step holds the writer lock for one budget (engine/tree/tree_measure.h), and logs nothing.
 * 2. A leaf without large values is read only for a pending count (tree/tree_count.h), or for
 *    its birth.  That matters only while a snapshot from before the row is in use, which would
 *    otherwise keep pages that it does not reach.
 * 3. A tree that cannot be read stays, and the following ones are still freed.
 */
#ifndef ENGINE_DETACHED_FREE_H
#define ENGINE_DETACHED_FREE_H

#include "engine/txn/db_state.h"

/* The database is open and its log replayed: find the rows of an earlier open, and free them now
 * if the disk is nearly full. */
void detached_free_begin(kiln_db *db);
/* For the merge thread: take steps for a few milliseconds, if some are due.  Rows up to
 * *skipped_inout cannot be read.  *worked_inout is set if there was work. */
ftk_status detached_free_some(kiln_db *db, uint64_t *skipped_inout, bool *worked_inout);
/* After a commit, without locks: take the steps that it owes.  Errors are left to the thread. */
void detached_free_owed(kiln_db *db);
/* Free all that has been detached so far.  `progress` may be NULL, and cancels as in kiln_settle.
 * errors: FTK_CANCELED, FTK_TIMEOUT, FTK_CORRUPT, and those of a commit. */
ftk_status detached_free_all(kiln_db *db,
                             int (*progress)(void *context, uint64_t done, uint64_t total),
                             void *context);

#endif
