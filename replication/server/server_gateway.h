/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_gateway.h -- a KILN.TXN or KILN.SQL that names a partitioned database
 * as a whole.  The host runs it with the client library, as the session's user.
 */
#ifndef REPLICATION_SERVER_GATEWAY_H
#define REPLICATION_SERVER_GATEWAY_H

#include "protocol/resp/resp_write.h"
#include "replication/node/cluster_node.h"
#include "replication/server/server_task.h"

/* The server owns it, and it stays valid until `end`.  Any one thread may use it meanwhile. */
struct gateway_request {
    struct node_job job; /* the host's; first */
    void *owner;         /* the host's */
    uint64_t start_ms;   /* the host's */
    bool deferred;       /* the host's */

    struct server_task task;
    struct ftk_span address; /* this node's, for clients */
    struct ftk_span database;
    uint32_t generation;
    struct ftk_span login;  /* the session's AUTH command in RESP, with a user; or empty */
    struct ftk_span client; /* with `sequence`, the request id; empty: none */
    uint64_t sequence;
    bool is_sql, stale, snapshot;
    size_t count;

    struct resp_out out;                          /* an empty buffer for the reply */
    void (*end)(struct gateway_request *request); /* call it on the loop, before a turn */
    struct call *call;
    struct ftk_span arguments[];
};

#endif
