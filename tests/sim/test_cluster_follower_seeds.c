/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_follower_seeds.c -- simulated clusters in which every replica writes. */
#include <stdlib.h>

#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
seeds_have_strictly_serializable_transfers_and_lose_no_commit(void)
{
    CHECK(sim_shared_campaign(1, getenv("KILN_TEST_LONG") != NULL ? 5000 : 40));
}

TEST_MAIN("cluster_follower_seeds",
          TEST(seeds_have_strictly_serializable_transfers_and_lose_no_commit))
