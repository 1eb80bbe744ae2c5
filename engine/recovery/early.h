/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/early.h -- gets are served while a long replay runs behind the open.
 *
 * The *recovered* state is the checkpoint with what the log has committed.  A transaction
 * that begins before the replay has made it is *early*: it has no snapshot.  What it asks about one
 * key or name is answered from the index of the log (engine/recovery/log_index.h) or else from the
 * checkpoint.  For all else it *catches up*: it waits for the replay and takes the recovered
 * snapshot.  So does a lookup that meets any difficulty; none has an error of its own.
 *
 *     DONE --early_begin--> SERVING --> ENDING --> DONE or FAILED      (by the replay's thread)
 *
 * 1. No program sees a snapshot of the replay but its last.  Whatever reaches a tree does so
 *    through txn_catch_up; the calls on a whole database wait in early_wait.
 * 2. An early writer has the writer's turn, and touches nothing that the turn guards until it has
 *    caught up.  So the replay needs no turn, and that writer is the first behind it.
 * 3. Lookups begin only in SERVING, two at a time.  Until the last has ended the index stays, a
 *    reader of the log keeps its segments, and the `anchor` pins the checkpoint.
 * 4. Before DONE the anchor moves to the recovered snapshot.  It pins that until the last
 *    transaction that was early has ended, for they are its twins (txn_begin_twin).
 * 5. After FAILED every call has the replay's error.  The files are as after an open that failed.
 *
 * The mutex guards the moves and both counts.  Nothing is waited for under it.  Attacked by
 * tests/schedules/world_early.c.
 */
#ifndef ENGINE_EARLY_H
#define ENGINE_EARLY_H

#include "engine/db/early_hooks.h"
#include "engine/tree/tree.h"

/* ---- engine/recovery/early.c: the database ---- */

/* For db->early.hooks of every database. */
extern const struct early_hooks early_replay_hooks;
/* For rfl_options.seen, with the database as its context. */
void early_record_seen(void *context, const struct rfl_record *record);
/* The log is open.  True: a thread replays it, and ends the open (open_end).  False: that is
 * left to the caller. */
bool early_begin(kiln_db *db, void (*open_end)(kiln_db *db));
/* A replay that still runs is canceled. */
void early_end(kiln_db *db);

/* Some transaction is counted. */
bool early_is_used(kiln_db *db);
/* Rule 3.  False: it is too late for that. */
bool early_lookup_begin(kiln_db *db);
void early_lookup_end(kiln_db *db);

/*
 * ---- engine/recovery/early_get.c: its transactions.  False: it has to catch up for the answer
 * ----
 */

/* For early_replay_hooks. */
bool early__coll(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out);
void early__values_free(kiln_txn *txn);
/* value_out->data NULL: there is no such key.  Else a copy, which stays until early_values_free. */
bool early_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out);
/* As tree_value_read. */
bool early_look(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct tree_look *look,
                bool *found_out);
/* The count of holds of the copy in which these bytes lie; NULL: they lie in none. */
uint64_t *early_holds(kiln_txn *txn, kiln_slice value);

#endif
