/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_columns.h -- ALTER TABLE on partitions, under the faults of the bank. */
#ifndef TESTS_SIM_CLUSTER_SIM_COLUMNS_H
#define TESTS_SIM_CLUSTER_SIM_COLUMNS_H

#include "tests/sim/cluster/sim_bank.h"

/* Of all runs so far. */
struct sim_columns_totals {
    uint64_t added, renamed, dropped, writes, values;
};
extern struct sim_columns_totals sim_columns_totals;

/* A plan of the bank, in which two more clients use SQL. */
struct sim_plan sim_plan_columns(uint64_t seed);

#endif
