/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_follower_seeds.c -- simulated clusters in which every replica writes. */
#include <stdlib.h>

#include "tests/sim/cluster/sim_database.h"
#include "tests/support/test.h"

static void
seeds_have_strictly_serializable_transfers_and_lose_no_commit(void)
{
    CHECK(sim_shared_campaign(1, getenv("KILN_TEST_LONG") != NULL ? 5000 : test_rounds(120)));
}

static bool
seed_passes(uint64_t seed)
{
    struct sim_plan plan = sim_plan_draw_database(seed);

    plan.nodes = 3;
    plan.database.shared = true;
    return sim_run(&plan, &(struct sim_totals){0});
}

/* With this seed, the writer lock is taken while a compaction has yielded. */
static void
compaction_that_loses_the_writer_lock_does_not_block_the_simulator(void)
{
    CHECK(seed_passes(3031));
}

TEST_MAIN("cluster_follower_seeds",
          TEST(seeds_have_strictly_serializable_transfers_and_lose_no_commit),
          TEST(compaction_that_loses_the_writer_lock_does_not_block_the_simulator))
