/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_more_seeds.c -- the second thousand simulated clusters. */
#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
seeds_keep_every_promise(void)
{
    CHECK(sim_campaign(1001, 2000));
}

TEST_MAIN("cluster_more_seeds", TEST(seeds_keep_every_promise))
