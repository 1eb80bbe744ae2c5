/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_node_dir.h -- commands on the directory of a node. */
#ifndef UTILS_KILN_NODE_DIR_H
#define UTILS_KILN_NODE_DIR_H

#include "utils/base/kiln_command.h"

/*
 * Run a command.  If its DIR is a node's directory, the command gets the node's Redis data instead.
 * NODE/databases/NAME stands for the directory of that database.
 */
int utils_node_dir_run(const struct utils_call *call);

/* Refuse to read the data in `path` without --stale, if it is a node's and may lack acknowledged
 * commits.  Reports errors, and returns an exit status. */
int utils_replica_check(const struct utils_call *call, const char *path);

int utils_cluster_recover(const struct utils_call *call);
int utils_cluster_extract(const struct utils_call *call);

/* The commands that cannot be applied to a single database of a cluster, and what to do instead. */
bool utils_changes_encryption(const struct utils_command *command);
#define UTILS_CLUSTER_KEY_ADVICE                                                                   \
    "change the key with rolling restarts, or convert through a backup: see \"Encryption\" in "    \
    "docs/reference/nodes.md"

#endif
