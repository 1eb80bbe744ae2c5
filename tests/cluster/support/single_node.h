/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/single_node.h -- a real node that is a cluster of one, with its server, in
 * the test's own thread: a store in memory, and a log on a simulated disk.
 */
#ifndef TESTS_SINGLE_NODE_H
#define TESTS_SINGLE_NODE_H

#include "replication/node/cluster_node.h"
#include "tests/cluster/support/manual_host.h"

struct single_node {
    struct manual_host host;
    struct simdisk *disk;
    struct rfl_streams *streams;
    struct store *store;
    struct machine *machine;
    struct node *node;
    struct node_job *first, *last; /* of all lanes; they run between the turns */
};

/* With `found` it leads when this returns; without, it waits to be joined.  A failure is fatal. */
void single_node_open(struct single_node *single, bool found, struct server_options options);
void single_node_close(struct single_node *single);

#endif
