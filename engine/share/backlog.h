/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/backlog.h -- an index of the commits that a view has not applied.
 *
 * It lets a deferred writer (engine/db/txn_deferred.c) get a key without catching up.  Indexing an
 * operation costs a small part of applying it, and each key is kept once.
 *
 *     a get searches:   the writer's own puts  ->  the backlog  ->  the view's published snapshot
 *
 * Invariants
 * 1. The backlog has the last put or delete of each key in the commits (first, last].  So it
 *    completes any snapshot from `first` to `last`, and the view may advance independently.
 * 2. All those commits belong to `generation`.  Some may be unpublished, so a writer that has read
 *    them commits in that generation, and is rejected with them.
 * 3. It is extended under guest->mutex, and searched under the ring's lock.  So a thread that waits
 *    for that lock extends it only while no other thread of the guest has the lock.
 */
#ifndef ENGINE_BACKLOG_H
#define ENGINE_BACKLOG_H

#include "engine/share/ring.h"
#include "engine/txn/log_ops.h"

/* A hash table of log operations.  A slot has 32 bits of the hash, then the offset plus 1. */
struct op_table {
    uint64_t *slots;
    uint32_t capacity, count;
};

/* All zero is an empty one. */
struct backlog {
    uint64_t generation, first, last;
    uint64_t seed;
    struct ftk_buffer ops;
    struct op_table table;
    struct ftk_buffer commit; /* the one that is being indexed */

    struct op_table own; /* of the open transaction's puts, */
    size_t own_size;     /* up to this offset */
};

/*
 * Prepare for a transaction that reads the snapshot `sequence`: index later commits up to `end`.
 * Returns false if the view has to catch up instead:
 * - a commit has an operation other than a small put or a delete, or belongs to another generation;
 * - the ring no longer has a commit;
 * - memory is short, or the backlog is more than full.
 */
bool backlog_extend(struct backlog *backlog, const struct ring *ring, uint64_t sequence,
                    uint64_t end);
/* The view should catch up, before a writer has to do that under the ring's lock. */
bool backlog_is_full(const struct backlog *backlog);
/* Find the last operation on a key.  `own` has the transaction's puts, and only grows.  The result
 * is borrowed until the next call or put.  errors: FTK_NOTFOUND (there is none), FTK_NOMEM. */
ftk_status backlog_find(struct backlog *backlog, struct ftk_span own, kiln_coll coll,
                        kiln_slice key, struct log_operation *op_out);
void backlog_release(struct backlog *backlog); /* it is empty afterwards */

#endif
