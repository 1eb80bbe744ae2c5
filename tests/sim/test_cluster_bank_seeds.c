/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_bank_seeds.c -- transactions across partitions, snapshots and splits. */
#include <stdlib.h>

#include "tests/sim/cluster/sim_bank.h"
#include "tests/support/test.h"

static void
seeds_are_strictly_serializable_and_their_snapshots_balance(void)
{
    CHECK(sim_bank_campaign(sim_plan_bank, 1,
                            getenv("KILN_TEST_LONG") != NULL ? 5000 : test_rounds(100)));
}

static void
a_seed_replays_exactly(void)
{
    struct sim_plan plan = sim_plan_bank(1);
    struct sim_totals first = {0}, second = {0};

    REQUIRE(sim_run(&plan, &first) && sim_run(&plan, &second));
    CHECK_EQ(first.hash, second.hash);
}

/* The split gives some parts a higher partition number than the parts that they preceded. */
static void
a_request_repeated_after_a_split_has_its_first_reply(void)
{
    struct sim_plan plan = sim_plan_repeats();
    struct sim_totals totals = {0};

    REQUIRE(sim_run(&plan, &totals));
    CHECK(totals.counters[SIM_BANK_REPEATS] >= SIM_REPEATED * 3 / 4);
}

TEST_MAIN("cluster_bank_seeds", TEST(seeds_are_strictly_serializable_and_their_snapshots_balance),
          TEST(a_seed_replays_exactly), TEST(a_request_repeated_after_a_split_has_its_first_reply))
