/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_stored_seeds.c -- simulated clusters with encryption and compression. */
#include <stdlib.h>

#include "tests/sim/cluster/sim_bank.h"
#include "tests/support/test.h"

/* Of three seeds, one has only encryption, one only compression, and one both. */
static struct sim_totals
seeds_run(struct sim_plan (*draw)(uint64_t seed), uint64_t count)
{
    const char *given = getenv("KILN_SIM_SEEDS");
    uint64_t first = given != NULL ? strtoull(given, NULL, 10) : 1;
    struct sim_totals totals = {0};

    count = given != NULL ? 1 : getenv("KILN_TEST_LONG") != NULL ? 100 * count : count;
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct sim_plan plan = draw(seed);

        plan.encrypted = seed % 3 != 0;
        plan.compressed = seed % 3 != 1;
        REQUIRE(sim_run(&plan, &totals));
    }
    return totals;
}

static struct sim_plan
database_draw(uint64_t seed)
{
    struct sim_plan plan = sim_plan_draw_database(seed);

    plan.database.shared = seed % 2 == 0;
    plan.nodes = plan.database.shared ? 3 : plan.nodes;
    return plan;
}

static void
seeds_of_redis_data(void)
{
    (void)seeds_run(sim_plan_draw, 12);
}

static void
seeds_of_a_replicated_database(void)
{
    struct sim_totals totals = seeds_run(database_draw, 24);

    CHECK(totals.runs == 1 || (totals.dictionaries > 0 && totals.counters[SIM_SNAPSHOTS] > 0));
}

static void
seeds_of_a_bank_that_splits(void)
{
    (void)seeds_run(sim_plan_bank, 15);
}

TEST_MAIN("cluster_stored_seeds", TEST(seeds_of_redis_data), TEST(seeds_of_a_replicated_database),
          TEST(seeds_of_a_bank_that_splits))
