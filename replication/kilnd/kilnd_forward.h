/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/kilnd/kilnd_forward.h -- the forwarding port, for clients without cluster support.
 *
 * Each connection to this port is relayed, byte for byte, to the client port of the first group's
 * leader.  The leader therefore holds all session state: authentication, MULTI and WATCH.  That
 * state cannot move, so the connection is closed when another node becomes the leader.  No request
 * is ever repeated.  All calls are made by the loop.
 */
#ifndef REPLICATION_KILND_FORWARD_H
#define REPLICATION_KILND_FORWARD_H

#include "replication/host/host.h"

struct kilnd_forward; /* opaque */

/*
 * Listen on `address` for up to `clients_max` connections, each of which needs two descriptors.
 * They use TLS as those of `like` do, and so does the relay to the leader.
 * *exposed_out is true if the address is not loopback.  Errors: those of kilnd_net_listen.  The
 * caller frees *forward_out after an error too.
 */
ftk_status kilnd_forward_open(struct host *host, const char *address,
                              const struct kilnd_service *like, uint32_t clients_max,
                              bool *exposed_out, struct kilnd_forward **forward_out);

/* Call after each turn of the node.  Returns when the next call is due; UINT64_MAX: never. */
uint64_t kilnd_forward_turn(struct kilnd_forward *forward, uint64_t now_ms);

/* Close all connections, after the loop has stopped and before host_close.  NULL is allowed. */
void kilnd_forward_stop(struct kilnd_forward *forward);

/* Call after host_close, because the listener refers to `forward`.  NULL is allowed. */
void kilnd_forward_free(struct kilnd_forward *forward);

#endif
