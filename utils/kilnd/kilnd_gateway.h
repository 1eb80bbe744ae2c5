/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_gateway.h -- runs requests for whole partitioned databases with the
 * client library.  It has threads of its own, because they wait for this node's batch threads.
 * Sessions with the same database, user and password share a client.  The loop makes all calls.
 */
#ifndef REPLICATION_KILND_GATEWAY_H
#define REPLICATION_KILND_GATEWAY_H

#include "replication/server/server_gateway.h"
#include "utils/kilnd/kilnd_workers.h"

struct kilnd_gateway {
    struct kilnd_workers workers;
    const char *listening;          /* where this node reaches itself; NULL: where it announces */
    struct gateway_client *clients; /* the most recently used first */
    size_t count;
    struct node_job *deferred, *deferred_last; /* requests that wait without a thread */
    size_t deferred_count;
    uint64_t resume_ms; /* when some run again */
};

void kilnd_gateway_init(struct kilnd_gateway *gateway, int bell);
/* `tls` is NULL if clients do not use TLS.  errors: there is no thread, memory or client for it. */
ftk_status kilnd_gateway_submit(struct kilnd_gateway *gateway, struct gateway_request *request,
                                SSL_CTX *tls);
/* End the requests that have run, and close unused clients.  Returns when it is due again. */
uint64_t kilnd_gateway_turn(struct kilnd_gateway *gateway);
/* After host_stop, and before server_close.  The remaining requests are interrupted. */
void kilnd_gateway_close(struct kilnd_gateway *gateway);

#endif
