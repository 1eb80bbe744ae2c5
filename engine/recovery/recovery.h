/* SPDX-License-Identifier: Apache-2.0 */
/* engine/recovery/recovery.h -- log replay. */
#ifndef ENGINE_RECOVERY_H
#define ENGINE_RECOVERY_H

#include "engine/txn/db_state.h"

/* Replay the log from the newest snapshot's LSN. */
ftk_status recovery_run(kiln_db *db);
/* The leaves of a database that so much log is replayed into are in the cache, if that pays. */
void recovery_warm(kiln_db *db, uint64_t log_bytes);

#endif
