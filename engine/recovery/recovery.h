/* SPDX-License-Identifier: Apache-2.0 */
/* engine/recovery/recovery.h -- log replay. */
#ifndef ENGINE_RECOVERY_H
#define ENGINE_RECOVERY_H

#include "engine/txn/db_state.h"
#include "ftk/buffer.h"

/* Replay the log from the newest snapshot's LSN. */
ftk_status recovery_run(kiln_db *db);
/* The leaves of a database that so much log is replayed into are in the cache, if that pays. */
void recovery_warm(kiln_db *db, uint64_t log_bytes);

/*
 * Log records that a replica receives (engine/changes) are replayed into the caller's transaction.
 * Puts are buffered, so the caller flushes before it commits, and forgets before it aborts.
 * `number` names the record in messages.  After an error the transaction is to be aborted.
 */
struct replay;
ftk_status recovery_stream_open(kiln_db *db, struct replay **replay_out);
void recovery_stream_close(struct replay *replay); /* NULL is fine */
ftk_status recovery_stream_apply(struct replay *replay, kiln_txn *txn, struct ftk_span ops,
                                 uint64_t number, bool commits);
ftk_status recovery_stream_flush(struct replay *replay);
void recovery_stream_forget(struct replay *replay);

#endif
