/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/host_internal.h -- what the files of host.h share. */
#ifndef REPLICATION_HOST_INTERNAL_H
#define REPLICATION_HOST_INTERNAL_H

#include "replication/host/host.h"

/* host_loop.c */
ftk_status host__loop_open(struct host *host);
bool host__loop_close(struct host *host); /* it closes the net too; false as for kilnd_net_close */

/* host_tls.c */
ftk_status host__tls_open(struct host *host);
void host__tls_start(struct host *host); /* once the node has its address */
void host__tls_close(struct host *host);

/* host_tables.c */
struct kilnd_service host__peer_service(struct host *host);
struct node_host host__node_host(struct host *host);
uint32_t host__segment_bytes(const struct host *host); /* of the log, for the size of the disk */

#endif
