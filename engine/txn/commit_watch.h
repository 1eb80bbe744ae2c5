/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/commit_watch.h -- the threads and descriptors that wait in kiln_commit_wait.
 *
 * Each waits for a change whose number (snapshot_number) is above the one that it has seen.  It
 * counts itself in `waiters` and then reads the published snapshot.  A commit publishes and then
 * reads `waiters`.  So one of the two sees the other.  The mutex is a leaf.
 */
#ifndef ENGINE_COMMIT_WATCH_H
#define ENGINE_COMMIT_WATCH_H

#include "engine/txn/db_state.h"

void commit_watch_init(struct db_watch *watch);
void commit_watch_release(struct db_watch *watch); /* its descriptors become readable */

/* Wake those that have seen less than this change.  The second reads it from the database. */
void commit_watch_reach(struct db_watch *watch, uint64_t number);
void commit_watch_update(kiln_db *db);
/* Make all descriptors readable, and let all threads check for an error. */
void commit_watch_wake_all(struct db_watch *watch);

/* Sleep until a change after `seen` or a failure, at most until `until_ns`.  Returns true if there
 * is a change.  It may return early. */
bool commit_watch_sleep(kiln_db *db, uint64_t seen, uint64_t until_ns);
/* The caller then reports the current change, which may be later than `seen` already.
 * errors: FTK_NOMEM. */
ftk_status commit_watch_add(struct db_watch *watch, uint64_t seen, int *descriptor_out);

#endif
