/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/commit_driver.h -- finishes the prepared parts that their clients have left
 * behind (batch/README.md).  It keeps nothing that a restart must preserve.
 *
 * A partition's leader looks at its parts at the start of its term, and while clients prepare any.
 * It asks the home about each that is older than two seconds, until that part is gone.
 * The home ignores such a question for two seconds after the part's client has *renewed* it.
 * A leader also keeps the parts that clients have reported as committed, until a run of batches
 * takes them along, a reader arrives, or 20 ms have passed.  A change of leader loses those
 * reports, so the new leader asks about the parts that it finds after only 100 ms.
 * Each look also removes abandoned stages, and the looks continue while the partition has a stage.
 * The leader also deletes the partition's due records, if its database has expiry.
 * All calls are made on the node's loop.
 */
#ifndef REPLICATION_COMMIT_DRIVER_H
#define REPLICATION_COMMIT_DRIVER_H

#include "batch/batch.h"
#include "replication/node/node_partitions.h"
#include "replication/server/server.h"

struct commit_task;

/* Set `options`, and zero the rest. */
struct commit_driver {
    const struct server_options *options;

    struct commit_task *tasks;
    uint64_t now_ms, scan_ms, due_ms;
    uint32_t jobs; /* in flight */
    bool acted;    /* the node needs another turn; the caller clears it */
};

/* Call it after the node's turn.  `self` is the node's id.  Returns when it is next due. */
uint64_t commit_driver_turn(struct commit_driver *driver, uint32_t self, uint64_t now_ms);
/* A batch that may have prepared a part, or uploaded a piece of a stage, has ended. */
void commit_driver_watch(struct commit_driver *driver, uint32_t group);
/* A client still works on the transaction that has these votes, and whose home is `group`. */
void commit_driver_renew(struct commit_driver *driver, uint32_t group, struct ftk_span votes,
                         uint64_t now_ms);
/* The journal of a partition that this node leads, or NULL.  The caller releases it. */
struct batch_journal *commit_driver_journal(const struct commit_driver *driver, uint32_t group);
/* Its row locks in the current term, or NULL.  They are borrowed until the driver's next turn. */
struct row_locks *commit_driver_row_locks(const struct commit_driver *driver, uint32_t group);
/* Visit those of each partition. */
void commit_driver_row_locks_each(const struct commit_driver *driver,
                                  void (*visit)(void *context, uint32_t group,
                                                struct row_locks *locks),
                                  void *context);
/* Keep a committed part for later.  Returns false if the caller must finish it now. */
bool commit_driver_defer(struct commit_driver *driver, uint32_t group, struct batch_pending part,
                         uint64_t now_ms);
/* Take the group's deferred parts, for batch_run_after.  The caller releases them. */
struct ftk_buffer commit_driver_take(struct commit_driver *driver, uint32_t group);
/* A reader may wait for them. */
void commit_driver_hurry(struct commit_driver *driver, uint32_t group);
/* After every submitted job has run. */
void commit_driver_close(struct commit_driver *driver);

#endif
