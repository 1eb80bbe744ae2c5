/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_seeds.c -- the first thousand simulated clusters. */
#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
seeds_keep_every_promise(void)
{
    CHECK(sim_campaign(1, test_rounds(1000)));
}

TEST_MAIN("cluster_seeds", TEST(seeds_keep_every_promise))
