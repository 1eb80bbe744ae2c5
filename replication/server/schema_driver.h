/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/schema_driver.h -- a node's part in the schema changes of partitioned
 * databases (schema_change.h).  It needs no client, and keeps nothing that a restart must preserve.
 *
 * - A partition's leader applies the catalog's state and reports it.  If it cannot prepare the
 *   pending change, it undoes that change in the catalog.
 * - The cluster's leader commits a pending change once all partitions have reported it, and undoes
 *   it if a partition stays without a leader.  It also drops the database of an abandoned restore.
 *
 * All calls are made on the node's loop.
 */
#ifndef REPLICATION_SCHEMA_DRIVER_H
#define REPLICATION_SCHEMA_DRIVER_H

#include "replication/node/node_overview.h"

enum {
    SCHEMA_LEADERLESS_MS = 10000, /* that a change waits for a partition without a leader */
    SCHEMA_RESTORE_LEASE_MS = 30000,
};

struct kiln_db;
struct schema_task;

/* Set the fields up to `submit`, and zero the rest. */
struct schema_driver {
    struct node *node;
    const struct ftk_log *log; /* may be NULL */
    void *context;             /* of these two, which are as in struct server_host */
    ftk_status (*database)(void *context, uint32_t id, struct kiln_db **db_out);
    ftk_status (*submit)(void *context, struct node_job *job);

    struct schema_task *tasks;
    uint64_t now_ms, scan_ms, due_ms;
    uint64_t fingerprint; /* of the schemas at the last scan */
    uint32_t jobs[2];     /* in flight: those that only apply, and those that also prepare */
    bool acted;           /* the node needs another turn; the caller clears it */
};

/* Call it after the node's turn.  `self` is the node's id.  Returns when it is next due. */
uint64_t schema_driver_turn(struct schema_driver *driver, uint32_t self, uint64_t now_ms);
/* After every submitted job has run. */
void schema_driver_close(struct schema_driver *driver);
/* On the cluster's leader: the client that restores this database is alive. */
void schema_driver_renew(struct schema_driver *driver, uint32_t database);

/* The partitions that have not reported a revision; PARTITION_NONE: there is none of that kind. */
struct schema_laggards {
    uint32_t led, leaderless;
};
struct schema_laggards schema_laggards(struct node *node, const struct layout_database *database,
                                       uint64_t revision);

#endif
