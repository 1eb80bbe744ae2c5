/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_repair.c -- automatic repair, and plans that respect free space.
 *
 * Host n is the member with the id n + 1, and is in the zone n modulo the number of zones.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/node/cluster_node_internal.h"
#include "tests/sim/cluster/sim_partitioned.h"
#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

#define PACE (50 * SIM_MS)
#define PATIENCE (60 * SIM_SECOND)
#define REPAIR_TIME (10 * SIM_SECOND)
#define NOTICE (3 * SIM_SECOND) /* until the leader has seen a change, and acted on it */

static void (*script)(struct sim *sim);

static bool
has_leader(struct sim *sim)
{
    return sim_cluster_leader(sim) != NULL;
}

static struct sim_host *
leader_of(struct sim *sim)
{
    REQUIRE(sim_run_until(sim, has_leader, PACE, PATIENCE));
    return sim_cluster_leader(sim);
}

static const struct layout_database *
shop_of(struct sim *sim)
{
    return layout_find(node_layout(leader_of(sim)->node), "shop");
}

static struct layout_load
load_of(struct sim_host *host)
{
    return layout_load(node_layout(leader_of(host->sim)->node), host->id);
}

static enum overview_repair
state_of(struct sim_host *host)
{
    return overview_node_find(node_overview(leader_of(host->sim)->node), host->id)->repair;
}

static uint64_t
epoch_of(struct sim *sim)
{
    return catalog_epoch(node_catalog(leader_of(sim)->node));
}

static bool
is_at_rest(struct sim *sim)
{
    return sim_layouts_unrest(sim) == NULL;
}

static bool
has_no_move(struct sim *sim)
{
    const struct layout_database *shop = has_leader(sim) ? shop_of(sim) : NULL;
    uint32_t moves = 0;

    for (uint32_t n = 0; shop != NULL && n < shop->partition_count; n++)
        moves += layout_moves_left(shop, &shop->partitions[n]);
    return shop != NULL && moves == 0;
}

static bool
copies_are_equal(struct sim *sim)
{
    return has_leader(sim) && sim_ledger_check_copies(sim, shop_of(sim));
}

static bool
votes(struct sim_host *host)
{
    return members_is_voter(status_of(leader_of(host->sim)).members, host->id);
}

/* A running host that does not lead the cluster, and has this role in it. */
static struct sim_host *
follower_find(struct sim *sim, bool voter)
{
    uint32_t n = 0;

    while (H(n)->node == NULL || H(n) == leader_of(sim) || votes(H(n)) != voter)
        REQUIRE(++n < sim->plan.nodes);
    return H(n);
}

static void
lose(struct sim_host *host)
{
    host->lost = true;
    sim_host_halt(host, SIM_POWER);
}

static void
bring_back(struct sim_host *host)
{
    host->lost = false;
    sim_host_start(host);
}

/* The simulator's hosts report no disk, so these figures stay. */
static void
space_set(struct sim_host *host, uint64_t free_bytes)
{
    host->node->disk = (struct node_disk){
        .total_bytes = UINT64_C(1) << 40, .free_bytes = free_bytes + 4096, .reserve_bytes = 4096};
}

static ftk_status
plan_change(struct sim *sim, struct node_plan_change change)
{
    struct layout result;
    ftk_status rc;

    for (int i = 0; (rc = node_plan_change(leader_of(sim)->node, &change, &result)) == FTK_INUSE;
         i++) {
        REQUIRE(i < 100);
        sim_run_for(sim, PACE);
    }
    layout_release(&result);
    sim_host_wake(sim_cluster_leader(sim) != NULL ? sim_cluster_leader(sim) : H(0));
    return rc;
}

static ftk_status
drain(struct sim_host *host, bool draining)
{
    return plan_change(host->sim, (struct node_plan_change){.kind = NODE_PLAN_NODE,
                                                            .node = host->id,
                                                            .sets_draining = true,
                                                            .draining = draining,
                                                            .balances = !draining});
}

/* The repair time passes, and then the host has no copies left. */
static void
repair_expect(struct sim_host *host)
{
    struct sim *sim = host->sim;

    sim_run_for(sim, REPAIR_TIME + NOTICE);
    CHECK_EQ(state_of(host), REPAIR_LOST);
    CHECK(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    CHECK_EQ(load_of(host).hosted, 0);
}

/* For longer than the repair time, the catalog does not change. */
static void
no_repair_expect(struct sim_host *host, enum overview_repair state)
{
    uint64_t epoch = epoch_of(host->sim);

    sim_run_for(host->sim, 2 * REPAIR_TIME);
    CHECK_EQ(state_of(host), state);
    CHECK_EQ(epoch_of(host->sim), epoch);
    CHECK(load_of(host).planned > 0);
}

/* Clients write during the script.  Afterwards every copy has all that they were told. */
static void
play(struct sim *sim)
{
    sim->partitioned = sim_new(sizeof(*sim->partitioned));
    sim_admin_form(sim);
    REQUIRE(sim_run_until(sim, sim_admin_idle, PACE, PATIENCE));
    sim_admin_create(sim);
    REQUIRE(sim_run_until(sim, sim_admin_idle, PACE, PATIENCE));
    REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    sim_routers_start(sim);
    sim_run_for(sim, NOTICE);
    script(sim);
    sim->partitioned->routing = false;
    CHECK(sim_run_until(sim, sim_routers_idle, PACE, PATIENCE));
    CHECK(sim_run_until(sim, copies_are_equal, PACE, PATIENCE));
    sim_ledger_check_histories(sim);
    CHECK(sim->counters[SIM_PART_WRITES] > 0);
}

static void
run_with(uint32_t nodes, uint32_t zones, uint64_t repair_time, void (*played)(struct sim *sim))
{
    struct sim_plan plan = sim_plan_quiet(1, nodes);
    struct sim_owner owner = *sim_plan_partitioned(1).owner;
    struct sim_totals totals = {0};

    script = played;
    owner.play = play;
    plan.owner = &owner;
    plan.hosts = nodes;
    plan.think = SIM_SECOND;
    plan.node.repair_ms = repair_time / SIM_MS;
    plan.partitioned.zones = zones;
    plan.partitioned.partitions = plan.partitioned.keys = 8;
    plan.partitioned.copies = 3;
    CHECK(sim_run(&plan, &totals));
}

static void
run(uint32_t nodes, uint32_t zones, void (*played)(struct sim *sim))
{
    run_with(nodes, zones, REPAIR_TIME, played);
}

/* ---- repair ---- */

static void
two_losses_script(struct sim *sim)
{
    struct sim_host *first = leader_of(sim), *second = H((first->number + 1) % 6);
    uint32_t copies = load_of(first).hosted;

    lose(first);
    sim_run_for(sim, REPAIR_TIME - SIM_SECOND);
    CHECK_EQ(state_of(first), REPAIR_WAITING);
    CHECK(copies > 0 && load_of(first).planned == copies);
    repair_expect(first);
    CHECK(!votes(first));
    lose(second);
    repair_expect(second);
    CHECK_EQ(members_voters(status_of(leader_of(sim)).members), 5);
}

static void
copies_and_the_vote_of_a_lost_node_are_replaced(void)
{
    run(6, 3, two_losses_script);
}

static void
return_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, true);
    uint64_t epoch = epoch_of(sim);

    for (int absence = 0; absence < 2; absence++) {
        lose(host);
        sim_run_for(sim, REPAIR_TIME - SIM_SECOND);
        CHECK_EQ(state_of(host), REPAIR_WAITING);
        bring_back(host);
        sim_run_for(sim, NOTICE);
        CHECK_EQ(state_of(host), REPAIR_NONE);
    }
    CHECK_EQ(epoch_of(sim), epoch);
    lose(host);
    repair_expect(host);
    bring_back(host);
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK_OK(plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_REBALANCE}));
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK_EQ(state_of(host), REPAIR_NONE);
    CHECK_EQ(load_of(host).hosted, 6);
}

static void
node_that_returns_is_not_lost(void)
{
    run(4, 0, return_script);
}

/* Two of eight nodes are down, and three zones are left for the copies. */
static void
zone_script(struct sim *sim)
{
    uint32_t zone = (leader_of(sim)->number + 1) % 4;

    lose(H(zone));
    lose(H(zone + 4));
    no_repair_expect(H(zone), REPAIR_OUTAGE);
    bring_back(H(zone + 4));
    sim_run_for(sim, REPAIR_TIME - SIM_SECOND);
    CHECK_EQ(state_of(H(zone)), REPAIR_WAITING);
    repair_expect(H(zone));
}

static void
zone_that_is_down_is_not_repaired(void)
{
    run(8, 4, zone_script);
}

static void
third_script(struct sim *sim)
{
    struct sim_host *hosts[3];

    for (int i = 0; i < 3; i++)
        lose(hosts[i] = follower_find(sim, i == 0));
    no_repair_expect(hosts[0], REPAIR_OUTAGE);
    for (int i = 0; i < 3; i++)
        bring_back(hosts[i]);
}

static void
nothing_is_repaired_while_over_a_third_is_down(void)
{
    run(7, 0, third_script);
}

static void
quorum_script(struct sim *sim)
{
    const struct layout_database *shop = shop_of(sim);
    const uint32_t *ids = shop->partitions[0].nodes;
    struct sim_host *a = H(ids[ids[0] == leader_of(sim)->id ? 2 : 0] - 1);
    struct sim_host *b = H(ids[ids[1] == leader_of(sim)->id ? 2 : 1] - 1);
    uint32_t shared = 0;

    for (uint32_t n = 0; n < shop->partition_count; n++)
        shared += layout_ids_have(shop->partitions[n].nodes, 3, a->id) &&
                  layout_ids_have(shop->partitions[n].nodes, 3, b->id);
    REQUIRE(shared < load_of(a).hosted);
    lose(a);
    lose(b);
    sim_run_for(sim, REPAIR_TIME + NOTICE);
    CHECK(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    CHECK_EQ(state_of(a), REPAIR_NO_QUORUM);
    CHECK(load_of(a).hosted == shared && load_of(b).hosted == shared);
    bring_back(b);
    repair_expect(a);
}

static void
partition_without_a_quorum_waits_and_delays_no_other(void)
{
    run(6, 0, quorum_script);
}

static void
no_zone_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, true);

    lose(host);
    no_repair_expect(host, REPAIR_NO_ZONE);
    CHECK(votes(host));
}

static void
repair_needs_a_zone(void)
{
    run(3, 0, no_zone_script);
}

static void
voters_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, true);

    lose(host);
    repair_expect(host);
    CHECK_EQ(members_voters(status_of(leader_of(sim)).members), 5);
}

static void
lost_voter_stays_if_no_standby_can_replace_it(void)
{
    run(5, 0, voters_script);
}

/* Only the other node of its zone can take the host's copies. */
static void
no_space_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, true), *other = H((host->number + 3) % 6);

    space_set(other, 1);
    sim_run_for(sim, NOTICE);
    CHECK_EQ(drain(host, true), FTK_STATE);
    lose(host);
    no_repair_expect(host, REPAIR_NO_SPACE);
    space_set(other, 1 << 30);
    repair_expect(host);
}

static void
repair_and_drain_need_space(void)
{
    run(6, 3, no_space_script);
}

static void
off_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, false);

    lose(host);
    no_repair_expect(host, REPAIR_OFF);
}

static void
repair_can_be_turned_off(void)
{
    run_with(4, 0, 0, off_script);
}

static void
embedded_script(struct sim *sim)
{
    struct sim_host *program = follower_find(sim, true), *host;
    uint32_t id;

    sim_host_halt(program, SIM_KILL);
    sim->plan.node.embedded = true;
    sim->plan.node.repair_ms = 0;
    sim_host_start(program);
    sim_run_for(sim, NOTICE);
    REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    REQUIRE_OK(node_change(
        leader_of(sim)->node,
        &(struct node_change){.kind = NODE_TRANSFER, .group = 1, .member.id = program->id}, &id));
    sim_host_wake(leader_of(sim));
    sim_run_for(sim, NOTICE);
    REQUIRE(leader_of(sim) == program);
    host = follower_find(sim, true);
    host->node->options.repair_ms = 0;
    sim_run_for(sim, NOTICE);
    lose(host);
    no_repair_expect(host, REPAIR_OFF);
    sim->plan.node.embedded = false;
    sim->plan.node.repair_ms = REPAIR_TIME / SIM_MS;
    bring_back(host);
    sim_run_for(sim, NOTICE);
    lose(host);
    repair_expect(host);
}

static void
embedded_leader_follows_the_options_of_the_servers(void)
{
    run(5, 0, embedded_script);
}

/* ---- free space ---- */

/* The plan is made while the node has space, which is gone before the first move can begin. */
static void
shrunk_disk_script(struct sim *sim)
{
    struct sim_host *host = follower_find(sim, false);

    REQUIRE_OK(drain(host, true));
    REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    sim_run_for(sim, NOTICE);
    space_set(host, 1);
    REQUIRE_OK(drain(host, false));
    sim_run_for(sim, NOTICE);
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK_EQ(load_of(host).hosted, 0);
    space_set(host, 1 << 30);
    sim_run_for(sim, NOTICE);
    REQUIRE_OK(plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_REBALANCE}));
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK_EQ(load_of(host).hosted, 6);
}

static void
planned_copies_that_no_longer_fit_stay_where_they_are(void)
{
    run(4, 0, shrunk_disk_script);
}

/* ---- random faults ---- */

/* A cluster that can repair, with many crashes.  The operator only rebalances, so every move has
 * its cause in a repair. */
static void
crashes_plan(struct sim_plan *plan)
{
    uint64_t election = plan->node.election_ms * SIM_MS;

    plan->nodes = 6;
    plan->hosts = plan->nodes + 3;
    plan->early_faults = false;
    plan->duration = 200 * election;
    plan->think = 10 * election;
    plan->fault_gap = 4 * election;
    plan->faults = 1u << SIM_OUTAGE_CRASH;
    plan->partitioned.zones = plan->partitioned.plain_after = plan->partitioned.aim = 0;
    plan->partitioned.partitions = 4;
    plan->partitioned.copies = 3;
    plan->partitioned.changes = 1u << SIM_CHANGE_REBALANCE;
    plan->partitioned.change_gap = 10 * election;
}

/* The repair time is the shortest, so that ordinary outages cause false alarms. */
static void
false_alarms_lose_nothing(void)
{
    struct sim_totals totals[2] = {{0}};

    for (uint64_t seed = 1; seed <= (getenv("KILN_TEST_LONG") != NULL ? 100 : 12); seed++) {
        struct sim_plan plan = sim_plan_partitioned(seed);

        plan.node.repair_ms = 1;
        plan.partitioned.is_drawn = false;
        if (seed % 2 == 1)
            crashes_plan(&plan);
        CHECK(sim_run(&plan, &totals[seed % 2]));
    }
    printf("%" PRIu64 " moves after false alarms\n", totals[1].counters[SIM_PART_MOVES]);
    CHECK(totals[1].counters[SIM_PART_MOVES] > 0);
}

TEST_MAIN("cluster_repair", TEST(copies_and_the_vote_of_a_lost_node_are_replaced),
          TEST(node_that_returns_is_not_lost), TEST(zone_that_is_down_is_not_repaired),
          TEST(nothing_is_repaired_while_over_a_third_is_down),
          TEST(partition_without_a_quorum_waits_and_delays_no_other), TEST(repair_needs_a_zone),
          TEST(lost_voter_stays_if_no_standby_can_replace_it), TEST(repair_and_drain_need_space),
          TEST(repair_can_be_turned_off), TEST(embedded_leader_follows_the_options_of_the_servers),
          TEST(planned_copies_that_no_longer_fit_stay_where_they_are),
          TEST(false_alarms_lose_nothing))
