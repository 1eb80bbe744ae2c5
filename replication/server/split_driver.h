/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/split_driver.h -- a node's part in a split (batch/README.md).  It keeps
 * nothing that a restart must preserve.
 *
 * - The source's leader carries out what the catalog asks of it.
 * - A successor's leader fills it from the local copy of the source, and reports its stage.
 *
 * All calls are made on the node's loop.
 */
#ifndef REPLICATION_SPLIT_DRIVER_H
#define REPLICATION_SPLIT_DRIVER_H

#include "replication/node/node_partitions.h"
#include "replication/server/server.h"

struct split_task;

/* Set `options`, and zero the rest. */
struct split_driver {
    const struct server_options *options;

    struct split_task *tasks;
    uint64_t now_ms, scan_ms, due_ms;
    uint64_t epoch; /* of the catalog at the last scan */
    bool acted;     /* the node needs another turn; the caller clears it */
};

/* Call it after the node's turn.  `self` is the node's id.  Returns when it is next due. */
uint64_t split_driver_turn(struct split_driver *driver, uint32_t self, uint64_t now_ms);
/* After every submitted job has run. */
void split_driver_close(struct split_driver *driver);

#endif
