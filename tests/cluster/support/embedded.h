/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/embedded.h -- nodes of libkiln-cluster inside the test's process.
 *
 * They reach each other through a proxy on loopback, which can isolate a node.  Node n has the id
 * n + 1 as long as nodes are added in order.  A failure of these calls ends the test case.
 */
#ifndef TESTS_CLUSTER_EMBEDDED_H
#define TESTS_CLUSTER_EMBEDDED_H

#include "kiln_cluster.h"
#include "tests/support/test.h"

#define EMBEDDED_MAX 5
#define EMBEDDED_WAIT_MS 120000

struct embedded {
    kiln_node *node; /* NULL: it is stopped */
    kiln_db *db;     /* of "shop"; NULL: not opened */
    char listen[32], address[32];
    _Atomic kiln_role role; /* in "shop", as the callback reported it */
};

extern struct embedded embedded[EMBEDDED_MAX];
extern kiln_node_options embedded_options; /* may be changed between embedded_open and _found */

void embedded_open(void);
void embedded_close(void);
/* Node 0 founds a cluster of `count` nodes and creates "shop", which it leads. */
void embedded_found(int count);
void embedded_start(int n, uint32_t flags);
void embedded_stop(int n);
void embedded_restart(int n); /* start it and open "shop" */
void embedded_add(int n);     /* start a new node, add it through node 0, and open "shop" */
void embedded_isolate(int n, bool isolated);
void embedded_lead(int n); /* it becomes the leader of "shop" */
/* Commit an empty transaction on node `leader`.  Then every running replica has that commit, has
 * the same contents as the leader, and passes kiln_check. */
void embedded_check_equal(int leader);
uint64_t embedded_digest(kiln_txn *txn); /* of all collections, records' included */

#endif
