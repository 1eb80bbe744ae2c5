/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_wait.h -- readers of the change feed that wait for a commit (rule 24).
 *
 * A batch that has found no change keeps its reply, and *waits* without a thread or a transaction.
 * It runs again when the replica has applied another entry.  Otherwise it ends with that reply.
 */
#ifndef REPLICATION_SERVER_WAIT_H
#define REPLICATION_SERVER_WAIT_H

#include "replication/server/server_internal.h"

enum { SERVER_WAITS_MAX = 1024 }; /* a further reader gets its reply at once, and polls */

/* It lies in its call's bytes.  The caller sets the first three members, and the rest is zero. */
struct server_wait {
    struct call *call;
    void (*run)(struct call *call), (*end)(struct call *call);

    uint64_t applied; /* the last entry that the run is sure to see */
    uint32_t leader;  /* at that time */
    uint64_t due_ms;  /* the earliest time of the next run */
    uint64_t until_ms;
};

void server__wait_mark(struct server *server, struct server_wait *wait); /* before each run */
/* After a run that has found nothing.  `wait_ms` counts from the first such run.  Returns false if
 * the call must end now. */
bool server__wait_begin(struct server *server, struct server_wait *wait, uint32_t wait_ms);
/* Call it after the node's last turn.  Returns when it is next due, or UINT64_MAX. */
uint64_t server__waits_turn(struct server *server);

#endif
