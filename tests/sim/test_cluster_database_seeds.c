/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_database_seeds.c -- simulated clusters with a replicated database. */
#include <inttypes.h>
#include <stdlib.h>

#include "replication/node/frame_format.h"
#include "tests/sim/cluster/simulator.h"
#include "tests/support/test.h"

static void
seeds_have_strictly_serializable_histories_and_equal_replicas(void)
{
    CHECK(sim_database_campaign(1, getenv("KILN_TEST_LONG") != NULL ? 10000 : test_rounds(60)));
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

/* The other replicas open after the founder's first request for votes, and so never receive it. */
static void
founder_leads_a_new_database_within_an_election_timeout(void)
{
    struct sim *sim = quiet_cluster_open();

    sim_run_for(sim, SIM_SECOND);
    sim->hosts[1].lane_delay[NODE_LANE_READ] = 120 * SIM_MS;
    sim->hosts[2].lane_delay[NODE_LANE_READ] = 120 * SIM_MS;
    CHECK_OK(node_database_create(sim->hosts[0].node, &(struct catalog_database){.name = "shop"}));
    sim_run_for(sim, 290 * SIM_MS);
    CHECK(sim_leader(sim, SIM_DATABASE) == sim->hosts);
    sim->hosts[1].lane_delay[NODE_LANE_READ] = sim->hosts[2].lane_delay[NODE_LANE_READ] = 0;
    sim_database_start(sim);
    sim_run_for(sim, SIM_SECOND);
    cluster_close(sim);
}

/* ---- an idle database ---- */

static struct {
    uint64_t count;     /* of the database's frames */
    uint32_t deaf_host; /* which gets none of them; SIM_HOSTS: there is none */
} frames;

static bool
frame_filter(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim;
    (void)from;
    REQUIRE_OK(frame_decode((struct ftk_span){bytes, size}, &frame));
    frames.count += frame.group == SIM_DATABASE;
    return frame.group != SIM_DATABASE || to != frames.deaf_host;
}

static struct sim *
idle_cluster_open(void)
{
    struct sim *sim = quiet_cluster_open();

    frames.deaf_host = SIM_HOSTS;
    sim->filter = frame_filter;
    sim_database_start(sim);
    sim_run_for(sim, SIM_SECOND);
    sim_database_stop(sim);
    sim_database_serve(sim);
    sim_run_for(sim, SIM_SECOND);
    return sim;
}

static struct node_group_status
replica_status(const struct sim_host *host)
{
    struct node_group_status status;

    node_group_status(host->node, SIM_DATABASE, &status);
    return status;
}

static void
idle_database_sends_few_frames_stays_fresh_and_compacts_its_log(void)
{
    struct sim *sim = idle_cluster_open();
    uint64_t term = replica_status(sim->hosts).term;

    frames.count = 0;
    for (uint32_t i = 0; i < 1000; i++) {
        sim_run_for(sim, 37 * SIM_MS);
        CHECK(replica_status(&sim->hosts[i % 3]).stale_ms <= 70);
    }
    CHECK(frames.count <= 148); /* 37 heartbeats to two followers, of four frames each */
    for (uint32_t i = 0; i < 3; i++) {
        struct node_group_status status = replica_status(&sim->hosts[i]);

        CHECK(status.term == term && status.leader != 0 && status.first == status.last + 1);
    }
    cluster_close(sim);
}

static void
idle_database_fails_over_within_two_election_timeouts(void)
{
    struct sim *sim = idle_cluster_open();

    for (uint32_t round = 0; round < 20; round++) {
        struct sim_host *old = sim_leader(sim, SIM_DATABASE), *new;

        sim_net_split(sim, 1u << old->number, 2 * SIM_SECOND);
        sim_run_for(sim, 400 * SIM_MS);
        new = sim_leader(sim, SIM_DATABASE);
        REQUIRE(new != NULL &&new != old &&replica_status(new).writable);
        sim_run_for(sim, 300 * SIM_MS);
        CHECK(replica_status(old).role != NODE_LEADER);
        sim_run_for(sim, (4000 + 7 * round) * SIM_MS);
    }
    cluster_close(sim);
}

/* The pulses still arrive, but they must not vouch for a log that has changed. */
static void
follower_that_misses_the_wake_up_becomes_stale(void)
{
    struct sim *sim = idle_cluster_open();

    frames.deaf_host = (sim_leader(sim, SIM_DATABASE)->number + 1) % 3;
    sim_database_serve(sim);
    sim_run_for(sim, SIM_SECOND);
    CHECK(replica_status(&sim->hosts[frames.deaf_host]).stale_ms >= 1000);
    frames.deaf_host = SIM_HOSTS;
    cluster_close(sim);
}

TEST_MAIN("cluster_database_seeds",
          TEST(seeds_have_strictly_serializable_histories_and_equal_replicas),
          TEST(a_seed_replays_exactly),
          TEST(leader_whose_database_cannot_grow_hands_over_and_recovers),
          TEST(follower_asks_for_a_database_before_its_term_is_synced),
          TEST(founder_leads_a_new_database_within_an_election_timeout),
          TEST(idle_database_sends_few_frames_stays_fresh_and_compacts_its_log),
          TEST(idle_database_fails_over_within_two_election_timeouts),
          TEST(follower_that_misses_the_wake_up_becomes_stale))
