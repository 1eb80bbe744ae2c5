/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_script.h -- short words for scripts, whose simulation is called `sim`. */
#ifndef TESTS_SIM_CLUSTER_SIM_SCRIPT_H
#define TESTS_SIM_CLUSTER_SIM_SCRIPT_H

#include "tests/sim/cluster/simulator.h"

#define H(n) (&sim->hosts[n])

static inline struct node_group_status
status_of(struct sim_host *host)
{
    struct node_group_status status;

    node_group_status(host->node, 1, &status);
    return status;
}

static inline const char *
failure_of(struct sim *sim)
{
    return sim_failed(sim) ? (const char *)sim->failure.bytes : "no promise is broken";
}

#endif
