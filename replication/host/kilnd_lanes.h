/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_lanes.h -- the threads that run a node's jobs.  Calls are the loop's. */
#ifndef REPLICATION_KILND_LANES_H
#define REPLICATION_KILND_LANES_H

#include "replication/node/cluster_node.h"

struct kilnd_lanes; /* opaque: kilnd_lanes_open to kilnd_lanes_close */

/* `bell` is an eventfd, which stays the caller's.  It is rung when there is something for
 * kilnd_lanes_finish.  errors: FTK_NOMEM. */
ftk_status kilnd_lanes_open(uint32_t read_threads, int bell, struct kilnd_lanes **lanes_out);
/* Waits for the jobs that run.  Those that wait, for a thread or for their done, are forgotten. */
void kilnd_lanes_close(struct kilnd_lanes *lanes); /* NULL is fine */

void kilnd_lanes_submit(struct kilnd_lanes *lanes, enum node_lane lane, struct node_job *job);
/* Call done of the jobs that have run, in the order in which they ended.  The bell is to be
 * silenced before, not after: else a ring could be lost. */
void kilnd_lanes_finish(struct kilnd_lanes *lanes);

#endif
