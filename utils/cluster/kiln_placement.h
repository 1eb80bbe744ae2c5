/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_placement.h -- the kiln cluster commands that place copies of partitions. */
#ifndef UTILS_KILN_PLACEMENT_H
#define UTILS_KILN_PLACEMENT_H

#include "utils/base/kiln_command.h"

int utils_cluster_add(const struct utils_call *call);
int utils_cluster_drain(const struct utils_call *call);
int utils_cluster_place(const struct utils_call *call);
int utils_cluster_rebalance(const struct utils_call *call);
int utils_cluster_revive(const struct utils_call *call); /* kiln_revive.c */
int utils_cluster_set(const struct utils_call *call);
int utils_cluster_split(const struct utils_call *call);
int utils_cluster_where(const struct utils_call *call);
/* kiln cluster remove and replace, with --dry-run. */
int utils_cluster_departure_preview(const struct utils_call *call);

#endif
