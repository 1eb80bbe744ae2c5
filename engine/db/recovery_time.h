/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/recovery_time.h -- how long a replay would take, and checkpoints that keep it short.
 *
 * Commits add up what their replay consists of; the beginning of a checkpoint sets the sums to
 * nothing.  Both happen under the space mutex, so that a commit counts exactly when the checkpoint
 * does not have it.  One checkpoint is asked for when the sums call for it, and no second one for
 * the same commits while that one runs.
 */
#ifndef ENGINE_RECOVERY_TIME_H
#define ENGINE_RECOVERY_TIME_H

#include "engine/txn/txn_state.h"

/* Under the space mutex, when db->newest has been set.  writer: NULL where the log alone grew. */
void recovery_time_add(kiln_db *db, const struct txn_writer *writer);
/* Under the space mutex, or at an open: a checkpoint has db->newest. */
void recovery_time_restart(kiln_db *db);
/* That checkpoint is durable. */
void recovery_time_covered(kiln_db *db);
/* Without locks, behind a commit: asks for the checkpoint that is due. */
void recovery_time_act(kiln_db *db);
/* The estimate, for a crash now.  Any thread. */
uint64_t recovery_time_ns(const kiln_db *db);

/* The size of one operation in engine/recovery/log_index.h. */
enum { LOG_INDEX_ENTRY_BYTES = 16 };
/* The most operations that an index takes with the present limit of the cache. */
uint64_t log_index_ops_max(void);
/* A checkpoint could not be taken during the replay: the end of the replay requests it. */
void recovery_time_postpone(kiln_db *db);

#endif
