/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_holds.h -- checks that two holders of one row lock never both commit. */
#ifndef TESTS_SIM_CLUSTER_SIM_HOLDS_H
#define TESTS_SIM_CLUSTER_SIM_HOLDS_H

#include "tests/sim/cluster/simulator.h"

/* It lasts from the result of FOR UPDATE until the program sends its COMMIT. */
struct sim_hold {
    uint32_t row;
    uint64_t begin, end;
};

/* That COMMIT has succeeded.  The run fails if the hold overlaps one of `holds`. */
static inline void
sim_hold_add(struct sim *sim, struct ftk_buffer *holds, struct sim_hold hold)
{
    const struct sim_hold *others = (const void *)holds->bytes;

    for (size_t i = 0; i < holds->size / sizeof(hold); i++)
        if (others[i].row == hold.row && others[i].begin < hold.end && hold.begin < others[i].end)
            sim_fail(sim, "two transactions have held row %u at once, and committed", hold.row);
    ftk_buffer_add(holds, &hold, sizeof(hold));
    sim->counters[SIM_HOLDS]++;
}

#endif
