/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_status.h -- the state of the cluster's nodes, partitions and moves as
 * JSON, for KILN.DB STATUS and the monitor.  Members: docs/monitoring.md.
 */
#ifndef REPLICATION_SERVER_STATUS_H
#define REPLICATION_SERVER_STATUS_H

#include <jansson.h>

#include "replication/server/server.h"

/* If false, the node asks the cluster's leader for newer reports in its next turn. */
bool server_status_is_recent(struct server *server);
/* Of all databases.  owner: json_decref it.  NULL: out of memory. */
json_t *server_status(struct server *server);

#endif
