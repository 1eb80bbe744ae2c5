/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_soak.c -- the simulator itself: it replays, and how fast it is; and seeds
 * that no run has had before, for KILN_SOAK_SECONDS (2) of a processor.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
a_seed_replays_exactly(void)
{
    struct sim_totals totals = {0};
    uint64_t hashes[40];

    /* Backwards the second time, so that nothing is owed to the run before. */
    for (uint64_t i = 0; i < 80; i++) {
        uint64_t n = i < 40 ? i : 79 - i;
        struct sim_plan plan = sim_plan_draw(n + 1);

        REQUIRE(sim_run(&plan, &totals));
        if (i < 40)
            hashes[n] = totals.hash;
        CHECK_MSG(totals.hash == hashes[n], "seed %" PRIu64, plan.seed);
        CHECK(n == 0 || hashes[n] != hashes[n - 1]);
    }
    CHECK(totals.counters[SIM_KILN_RUNS] > 0);
}

/* Three nodes with the default times, some ten requests a second, and a fault of any kind every
 * five.  The speed is printed, and is no condition: it is the machine's too. */
static void
half_an_hour_of_three_nodes(void)
{
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct sim_plan plan = sim_plan_quiet(seed, 3);

        plan.duration = 600 * SIM_SECOND;
        plan.think = 300 * SIM_MS;
        plan.fault_gap = 5 * SIM_SECOND;
        plan.faults = (1u << SIM_FAULTS) - 1;
        plan.node.log_bytes_max = 64u << 10;
        plan.compare = 8;
        REQUIRE(sim_run(&plan, &totals));
    }
    sim_totals_print(&totals);
}

static void
seeds_of_today_keep_every_promise(void)
{
    const char *seconds = getenv("KILN_SOAK_SECONDS");
    uint64_t first = test_seed() << 20, seed = first;
    struct sim_totals totals = {0};

    if (getenv("KILN_SIM_SEEDS") != NULL) {
        CHECK(sim_campaign(0, 0));
        return;
    }
    while (totals.seconds < (seconds != NULL ? atof(seconds) : 2)) {
        struct sim_plan plan = sim_plan_draw(seed++);

        REQUIRE(sim_run(&plan, &totals));
    }
    printf("\nseeds %" PRIu64 " to %" PRIu64 ":", first, seed - 1);
    sim_totals_print(&totals);
}

TEST_MAIN("cluster_soak", TEST(a_seed_replays_exactly), TEST(half_an_hour_of_three_nodes),
          TEST(seeds_of_today_keep_every_promise))
