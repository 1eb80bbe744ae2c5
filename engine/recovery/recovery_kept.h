/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/recovery_kept.h -- which operations of the log count in the end.
 *
 * A call that found the disk full was taken back, and went on with what room it had.  A replay that
 * repeats it finds the disk full, too, before it comes to the rollback.  So on a full disk it skips
 * what was taken back, and what no commit ended.  Any other replay skips them, too, from the first
 * savepoint on: it needs none then.
 */
#ifndef ENGINE_RECOVERY_KEPT_H
#define ENGINE_RECOVERY_KEPT_H

#include "engine/txn/db_state.h"

/* Operations [from, to], counted from where the replay begins. */
struct recovery_span {
    uint64_t from, to;
};

struct recovery_kept {
    bool found;                    /* the log has been read */
    struct recovery_span *dropped; /* in ascending order */
    size_t count, capacity, next;
    uint64_t *open; /* savepoints that have neither been released nor rolled back */
    size_t open_count, open_capacity;
};

/* Read the log from `start` on.  errors: those of rfl_reader_next but for its end; FTK_CORRUPT. */
ftk_status recovery_kept_find(kiln_db *db, uint64_t start, struct recovery_kept *kept);
/* Operations are asked for in their order. */
bool recovery_kept_has(struct recovery_kept *kept, uint64_t op);
void recovery_kept_release(struct recovery_kept *kept);

#endif
