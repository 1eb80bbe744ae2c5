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

static struct sim *
quiet_cluster_open(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim;

    plan.database.programs = 2;
    plan.database.think = 50 * SIM_MS;
    sim = sim_open(&plan);
    sim_operator_form(sim);
    sim_await(sim, sim_operator_idle, "the cluster is not formed");
    return sim;
}

static void
cluster_close(struct sim *sim)
{
    sim_finish(sim);
    CHECK_MSG(!sim_failed(sim), "%s", (const char *)sim->failure.bytes);
    sim_close(sim);
}

/* Its log has space, so only its writers can notice. */
static void
leader_whose_database_cannot_grow_hands_over_and_recovers(void)
{
    struct sim *sim = quiet_cluster_open();
    struct sim_host *leader;

    sim_database_start(sim);
    sim_run_for(sim, 2 * SIM_SECOND);
    sim_database_stop(sim);
    sim_database_serve(sim);
    leader = sim_leader(sim, SIM_DATABASE);
    REQUIRE(leader != NULL);
    sim_database_shrink(leader);
    sim_host_fill(leader, true);
    sim_database_serve(sim);
    CHECK(sim->counters[SIM_DB_NOSPACE] > 0 && sim_leader(sim, SIM_DATABASE) != leader);
    cluster_close(sim);
}

static bool
second_node_leads(struct sim *sim)
{
    return node_leader(sim->hosts[2].node, 1) == 2;
}

/* It knows the new leader, but may send nothing until its term is synced. */
static void
follower_asks_for_a_database_before_its_term_is_synced(void)
{
    struct catalog_database wish = {.name = "shop"};
    struct sim *sim = quiet_cluster_open();

    sim_run_for(sim, SIM_SECOND);
    sim->hosts[2].lane_delay[NODE_LANE_LOG] = 200 * SIM_MS;
    sim_operator_transfer(sim, 1, 2);
    CHECK(sim_run_until(sim, second_node_leads, 0, SIM_SECOND));
    CHECK_OK(node_database_create(sim->hosts[2].node, &wish));
    sim->hosts[2].lane_delay[NODE_LANE_LOG] = 0;
    sim_database_start(sim);
    sim_run_for(sim, SIM_SECOND);
    cluster_close(sim);
}

TEST_MAIN("cluster_database_seeds",
          TEST(seeds_have_strictly_serializable_histories_and_equal_replicas),
          TEST(a_seed_replays_exactly),
          TEST(leader_whose_database_cannot_grow_hands_over_and_recovers),
          TEST(follower_asks_for_a_database_before_its_term_is_synced))
