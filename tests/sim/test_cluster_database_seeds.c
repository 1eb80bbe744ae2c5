/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_database_seeds.c -- simulated clusters with a replicated database. */
#include <inttypes.h>
#include <stdlib.h>

#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
seeds_have_strictly_serializable_histories_and_equal_replicas(void)
{
    CHECK(sim_database_campaign(1, getenv("KILN_TEST_LONG") != NULL ? 10000 : 60));
}

static void
a_seed_replays_exactly(void)
{
    struct sim_totals totals = {0};
    uint64_t hashes[3];

    for (uint64_t i = 0; i < 6; i++) {
        struct sim_plan plan = sim_plan_draw_database(i % 3 + 1);

        REQUIRE(sim_run(&plan, &totals));
        CHECK_MSG(i < 3 || totals.hash == hashes[i - 3], "seed %" PRIu64, plan.seed);
        hashes[i % 3] = totals.hash;
    }
}

TEST_MAIN("cluster_database_seeds",
          TEST(seeds_have_strictly_serializable_histories_and_equal_replicas),
          TEST(a_seed_replays_exactly))
