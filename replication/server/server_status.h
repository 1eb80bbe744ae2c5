/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_status.h -- the state of the cluster's nodes, partitions and moves as
 * JSON, for KILN.DB STATUS and the monitor.  Members: docs/reference/metrics.md.
 */
#ifndef REPLICATION_SERVER_STATUS_H
#define REPLICATION_SERVER_STATUS_H

#include <jansson.h>

#include "replication/latency.h"
#include "replication/node/cluster_node.h"
#include "replication/server/server.h"

/* If false, the node asks the cluster's leader for newer reports in its next turn. */
bool server_status_is_recent(struct server *server);
/* Of all databases.  owner: json_decref it.  NULL: out of memory. */
json_t *server_status(struct server *server);
const struct latency *server_latency(const struct server *server); /* borrowed */

/* ---- for the server's own files ---- */

struct command;
void server__json(struct command *command, json_t *json); /* the reply; it moves `json` */

/* The entry of a shard has only an id. */
typedef void server_replica_visit(void *context, const struct catalog_database *entry,
                                  const struct node_group_status *status);
/* Visit this node's shards, databases and copies of partitions. */
void server__replicas_each(struct server *server, server_replica_visit *visit, void *context);
const char *server__replica_state_name(enum node_replica_state state);

#endif
