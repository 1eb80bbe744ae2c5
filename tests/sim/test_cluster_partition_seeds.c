/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_partition_seeds.c -- simulated clusters with a partitioned database. */
#include <inttypes.h>
#include <stdlib.h>

#include "tests/sim/cluster/sim_partitioned.h"
#include "tests/support/test.h"

static bool
is_long(void)
{
    return getenv("KILN_TEST_LONG") != NULL;
}

static void
seeds_have_linearizable_keys_and_exact_copies(void)
{
    CHECK(sim_partitioned_campaign(sim_plan_partitioned, 1, is_long() ? 2000 : 24));
}

static struct sim_plan
plan_with_full_disks(uint64_t seed)
{
    struct sim_plan plan = sim_plan_partitioned(seed);

    plan.faults |= 1u << SIM_OUTAGE_FULL_DISK;
    plan.partitioned.is_drawn = false;
    return plan;
}

static void
full_disks_delay_moves_and_lose_nothing(void)
{
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= (is_long() ? 300 : 4); seed++) {
        struct sim_plan plan = plan_with_full_disks(seed);

        CHECK(sim_run(&plan, &totals));
    }
    CHECK(totals.counters[SIM_STALLS] > 0);
}

static void
a_seed_replays_exactly(void)
{
    struct sim_plan plan = sim_plan_partitioned(1);
    struct sim_totals first = {0}, second = {0};

    REQUIRE(sim_run(&plan, &first) && sim_run(&plan, &second));
    CHECK_EQ(first.hash, second.hash);
}

/* Each run ends with a check of who votes in the first group and in an unpartitioned database. */
static void
voters_follow_drains_removals_and_zones(void)
{
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct sim_plan plan = sim_plan_quiet(seed, 9);

        plan.owner = sim_plan_partitioned(seed).owner;
        plan.hosts = plan.nodes;
        plan.duration = plan.think = plan.fault_gap = 3 * SIM_SECOND;
        plan.faults = 1u << SIM_OUTAGE_STOP;
        plan.loses_minority = true;
        plan.partitioned.zones = plan.partitioned.copies = 3;
        plan.partitioned.partitions = plan.partitioned.keys = plan.partitioned.plain_after = 1;
        plan.partitioned.changes = 1u << (seed % 2 ? SIM_CHANGE_DRAIN : SIM_CHANGE_REMOVE);
        plan.partitioned.change_gap = 500 * SIM_MS;
        REQUIRE(sim_run(&plan, &totals));
    }
    CHECK(totals.counters[SIM_PART_DRAINS] > 0 && totals.counters[SIM_PART_REMOVALS] > 0);
    CHECK_EQ(totals.counters[SIM_PART_ZONES_LOST], 4);
}

static void
large_cluster_survives_faults_moves_and_the_loss_of_a_zone(void)
{
    struct sim_plan plan = is_long() ? sim_plan_large(1, 200, 1000) : sim_plan_large(1, 20, 8);
    struct sim_totals totals = {0};

    if (!is_long()) {
        plan.clients = 4;
        plan.duration = 2 * SIM_SECOND;
        plan.partitioned.keys = 16;
    }
    REQUIRE(sim_run(&plan, &totals));
    CHECK_EQ(totals.counters[SIM_PART_ZONES_LOST], 1);
    if (is_long())
        sim_totals_print(&totals);
}

TEST_MAIN("cluster_partition_seeds", TEST(seeds_have_linearizable_keys_and_exact_copies),
          TEST(full_disks_delay_moves_and_lose_nothing), TEST(a_seed_replays_exactly),
          TEST(voters_follow_drains_removals_and_zones),
          TEST(large_cluster_survives_faults_moves_and_the_loss_of_a_zone))
