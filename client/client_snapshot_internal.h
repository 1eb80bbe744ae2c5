/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_snapshot_internal.h -- what client_snapshot.c and client_rounds.c share. */
#ifndef CLIENT_SNAPSHOT_INTERNAL_H
#define CLIENT_SNAPSHOT_INTERNAL_H

#include "client/client_internal.h"
#include "client/client_snapshot.h"

struct snapshot_node {
    struct client_channel channel;
    uint32_t leads, serves; /* partitions of the scope whose leader it is; whose source */
    uint64_t pin;
    bool is_parked;            /* its connection does not count against the limits of the pool */
    struct ftk_buffer decided; /* its reply to FREEZE */
    bool is_spread;            /* it has been divided into lanes, or is one */
    struct client_job *job;    /* whose reply is due; or NULL */
};

struct snapshot_part {
    char name[PARTITION_NAME_BYTES];
    uint32_t leader, source; /* among the nodes */
    uint64_t sequence;       /* the source must have this commit */
};

/*
 * Pin the scope, whose nodes are known.  With `freezes`, all sources must be leaders.  After an
 * error, `may_retry` is set if another attempt may succeed, and the connections must be closed.
 *
 * errors: FTK_STATE (a pin has a newer schema than the map), and those of client_channel.h.
 */
ftk_status client__rounds_run(struct client_snapshot *snapshot, bool freezes);

/* Move the pins of these partitions from an idle node to `lane`, another connection to it.
 * After an error they may be lost, so that their reads fail. */
ftk_status client__pins_lend(struct client_snapshot *snapshot, struct snapshot_node *node,
                             const struct client_partitions *partitions,
                             struct snapshot_node *lane);

#endif
