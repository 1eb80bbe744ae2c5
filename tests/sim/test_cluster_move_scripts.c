/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_move_scripts.c -- rare histories of a partition's moves, played step by
 * step in the simulator, whose oracle watches all along.
 *
 * Host n is the member with the id n + 1, and host 0 leads the cluster.
 */
#include <stdio.h>

#include "replication/node/cluster_node_internal.h"
#include "tests/sim/cluster/sim_partitioned.h"
#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

#define PACE (50 * SIM_MS)
#define PATIENCE (60 * SIM_SECOND)

static void (*script)(struct sim *sim);
static uint32_t withheld;   /* the host that gets no entries of the first group; 0: none */
static bool snapshots_lost; /* so a move begins, but cannot end */

static bool
filter(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim;
    (void)from;
    FTK_ASSERT(frame_decode((struct ftk_span){bytes, size}, &frame) == FTK_OK);
    if (frame.kind == FRAME_OFFER)
        return frame.group == 1 ? to != withheld : !snapshots_lost;
    return withheld == 0 || to != withheld || frame.group != 1 || frame.kind != FRAME_APPEND ||
           frame.bytes.size == 0;
}

static const struct layout_partition *
partition_of(struct sim *sim)
{
    return layout_find(node_layout(H(0)->node), "shop")->partitions;
}

static bool
has_copy(struct sim *sim, uint32_t id)
{
    return layout_ids_have(partition_of(sim)->nodes, 3, id);
}

static bool
is_at_rest(struct sim *sim)
{
    return sim_layouts_unrest(sim) == NULL;
}

static bool
has_no_move(struct sim *sim)
{
    const struct layout_database *database = layout_find(node_layout(H(0)->node), "shop");

    return node_catalog_is_current(H(0)->node) &&
           layout_moves_left(database, database->partitions) == 0;
}

static void
plan_change(struct sim *sim, struct node_plan_change change)
{
    struct layout result;
    ftk_status rc;

    for (int i = 0; (rc = node_plan_change(H(0)->node, &change, &result)) == FTK_INUSE; i++) {
        REQUIRE(i < 100);
        sim_run_for(sim, PACE);
    }
    REQUIRE_OK(rc);
    layout_release(&result);
    sim_host_wake(H(0));
    sim_run_for(sim, 4 * PACE);
}

/* The partition is to be on the nodes 1, 2 and this one. */
static void
pin(struct sim *sim, uint32_t third)
{
    plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_PIN,
                                               .name = {.database = "shop"},
                                               .node_count = 3,
                                               .nodes = {1, 2, third}});
}

static void
pin_single(struct sim *sim, uint32_t id)
{
    plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_PIN,
                                               .name = {.database = "shop"},
                                               .node_count = 1,
                                               .nodes = {id}});
}

static ftk_status
member_change(struct sim *sim, struct node_change change)
{
    ftk_status rc;
    uint32_t id;

    for (int i = 0; (rc = node_change(H(0)->node, &change, &id)) == FTK_INUSE; i++) {
        REQUIRE(i < 100);
        sim_run_for(sim, PACE);
    }
    sim_host_wake(H(0));
    sim_run_for(sim, SIM_SECOND);
    return rc;
}

static ftk_status
member_remove(struct sim *sim, uint32_t id)
{
    return member_change(sim, (struct node_change){.kind = NODE_REMOVE, .member.id = id});
}

static bool
may_be_removed(const struct sim_host *host)
{
    return host->id != 1;
}

static void
play(struct sim *sim)
{
    withheld = 0;
    snapshots_lost = false;
    sim->partitioned = sim_new(sizeof(*sim->partitioned));
    sim->filter = filter;
    sim_admin_form(sim);
    REQUIRE(sim_run_until(sim, sim_admin_idle, PACE, PATIENCE));
    if (sim->plan.partitioned.copies > 0) {
        sim_admin_create(sim);
        REQUIRE(sim_run_until(sim, sim_admin_idle, PACE, PATIENCE));
        if (sim->plan.partitioned.copies == 3)
            pin(sim, sim->plan.nodes);
        REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    }
    script(sim);
}

/* With no copies, the cluster has no database. */
static void
run_with(uint32_t nodes, uint32_t copies, void (*played)(struct sim *sim))
{
    struct sim_plan plan = sim_plan_quiet(1, nodes);
    struct sim_owner owner = *sim_plan_partitioned(1).owner;
    struct sim_totals totals = {0};

    script = played;
    owner.play = play;
    owner.may_be_removed = may_be_removed;
    plan.owner = &owner;
    plan.hosts = nodes > 4 ? nodes : 4;
    plan.partitioned.partitions = nodes > 4 ? nodes : 1;
    plan.partitioned.copies = copies;
    CHECK(sim_run(&plan, &totals));
}

static void
run(void (*played)(struct sim *sim))
{
    run_with(4, 3, played);
}

/* Otherwise the old copy would be promoted, and deleted as a voter when the catalog arrives. */
static void
old_copy_script(struct sim *sim)
{
    withheld = 3;
    pin(sim, 3);
    REQUIRE(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    pin(sim, 4);
    sim_run_for(sim, 10 * SIM_SECOND);
    CHECK(has_copy(sim, 3) && partition_of(sim)->move.to == 0);
    withheld = 0;
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK(has_copy(sim, 4));
}

static void
no_copy_returns_to_a_node_that_still_runs_its_old_one(void)
{
    run(old_copy_script);
}

/* Only a faulty peer can have sent such a configuration. */
static void
oversized_script(struct sim *sim)
{
    const uint32_t counts[] = {MEMBERS_MAX - 1, MEMBERS_MAX, MEMBERS_CLUSTER_MAX};
    struct group *group;
    uint32_t id;

    snapshots_lost = true;
    pin(sim, 3);
    sim_run_for(sim, 2 * SIM_SECOND);
    group = group_find(H(0)->node, layout_find(node_layout(H(0)->node), "shop")->id);
    FTK_ASSERT(group != NULL);
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        struct members members;

        members_init(&members);
        for (; members.count < counts[i]; members.count++)
            members.at[members.count] = (struct member){.id = 10 + members.count};
        CHECK_EQ(partition_advance(group, &members, &id) != NULL, counts[i] < MEMBERS_MAX);
        CHECK_EQ(members.count, counts[i] + (counts[i] < MEMBERS_MAX));
    }
}

static void
full_configuration_gets_no_further_copy(void)
{
    run(oversized_script);
}

/* A founder that loses its copy has forgotten its votes when it gets another one. */
static void
returned_founder_script(struct sim *sim)
{
    uint32_t id = layout_find(node_layout(H(0)->node), "shop")->id;
    const struct group *copy;

    REQUIRE(layout_ids_have(partition_of(sim)->founders, 3, 3) && !has_copy(sim, 3));
    snapshots_lost = true;
    pin(sim, 3);
    sim_run_for(sim, 2 * SIM_SECOND);
    for (int restarts = 0; restarts < 2; restarts++) {
        copy = group_find(H(2)->node, id);
        FTK_ASSERT(copy != NULL && copy->consensus != NULL);
        CHECK_EQ(copy->applied.index, 0);
        CHECK_EQ(copy->log.last, 0);
        CHECK(consensus_term(copy->consensus) >= partition_of(sim)->floor_term);
        sim_host_halt(H(2), SIM_KILL);
        sim_host_start(H(2));
        sim_run_for(sim, 2 * SIM_SECOND);
    }
    snapshots_lost = false;
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK(has_copy(sim, 3));
}

static void
copy_that_returns_to_a_founder_waits_for_a_snapshot(void)
{
    run(returned_founder_script);
}

static struct group *
copy_on(struct sim *sim, uint32_t host)
{
    return group_find(H(host)->node, layout_find(node_layout(H(0)->node), "shop")->id);
}

/* The copy takes a checkpoint, and keeps no earlier entry for a member that lags. */
static void
log_empty(struct sim *sim, uint32_t host)
{
    const uint64_t budget = H(host)->node->log_budget;

    H(host)->node->log_budget = 1;
    group_wake(copy_on(sim, host));
    sim_host_wake(H(host));
    sim_run_for(sim, SIM_SECOND);
    H(host)->node->log_budget = budget;
}

static bool
second_node_has_passed_the_floor(struct sim *sim)
{
    return copy_on(sim, 1)->applied.index > partition_of(sim)->floor_index;
}

/* Node 2 misses two moves.  Node 1 then restarts, and can commit nothing without it. */
static void
uncommitted_floor_script(struct sim *sim)
{
    const uint64_t last = copy_on(sim, 1)->log.last;

    sim_host_halt(H(1), SIM_KILL);
    pin(sim, 3);
    REQUIRE(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    log_empty(sim, 0);
    pin(sim, 4);
    REQUIRE(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    sim_host_halt(H(3), SIM_KILL);
    sim_host_halt(H(0), SIM_KILL);
    sim_host_start(H(0));
    sim_run_for(sim, 2 * SIM_SECOND);
    REQUIRE(copy_on(sim, 0)->log.base > last);
    REQUIRE(copy_on(sim, 0)->applied.index < partition_of(sim)->floor_index);
    sim_host_start(H(1));
    sim_run_for(sim, SIM_SECOND);
    CHECK(sim_run_until(sim, second_node_has_passed_the_floor, PACE, PATIENCE));
}

static void
voter_gets_a_snapshot_from_a_leader_that_has_not_committed_the_floor(void)
{
    run(uncommitted_floor_script);
}

/* The node takes a turn every millisecond, for two heartbeats.  A turn of the group shows in its
 * report of loans, which it renews. */
static uint32_t
turns_of_partition(struct sim *sim, struct group *group, bool stirs)
{
    uint32_t turns = 0;

    for (uint64_t ms = 0; ms < 2 * group->node->options.heartbeat_ms; ms++) {
        if (stirs)
            group_stir(group);
        group->database.loans.wake_ms = NEVER - 1;
        sim_host_wake(H(0));
        sim_run_for(sim, SIM_MS);
        turns += group->database.loans.wake_ms == NEVER;
    }
    return turns;
}

static void
pause_script(struct sim *sim)
{
    struct group *group = group_find(H(0)->node, layout_find(node_layout(H(0)->node), "shop")->id);
    uint64_t heartbeat_ms = H(0)->node->options.heartbeat_ms;
    uint32_t unstirred;

    FTK_ASSERT(group != NULL);
    group_wake(group);
    unstirred = turns_of_partition(sim, group, false);
    CHECK(unstirred >= 2 && unstirred < heartbeat_ms / 2);
    group_wake(group);
    CHECK(turns_of_partition(sim, group, true) >= heartbeat_ms);
    CHECK_EQ(group->quiet.leader, 0);
}

static void
partition_without_work_takes_turns_only_when_it_is_stirred(void)
{
    run(pause_script);
}

static void
dead_target_script(struct sim *sim)
{
    snapshots_lost = true;
    pin(sim, 3);
    sim_run_for(sim, SIM_SECOND);
    CHECK_EQ(partition_of(sim)->move.to, 3);
    sim_host_halt(H(2), SIM_KILL);
    plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_CANCEL});
    CHECK(sim_run_until(sim, has_no_move, PACE, PATIENCE));
    CHECK(has_copy(sim, 4));
    snapshots_lost = false;
    sim_host_start(H(2));
    pin(sim, 3);
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK(has_copy(sim, 3));
}

static void
move_to_a_dead_target_is_cancelled_and_repeated(void)
{
    run(dead_target_script);
}

static void
embedded_script(struct sim *sim)
{
    sim_host_halt(H(3), SIM_KILL);
    sim->plan.node.embedded = true;
    sim_host_start(H(3));
    sim_run_for(sim, 5 * SIM_SECOND);
    plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_REBALANCE});
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK(!has_copy(sim, 4));
}

static void
node_without_a_server_loses_its_copies(void)
{
    run(embedded_script);
}

static void
embedded_voter_script(struct sim *sim)
{
    uint32_t id = layout_find(node_layout(H(0)->node), "shop")->id;
    uint32_t standby = 1;

    REQUIRE_OK(node_database_drop(H(0)->node, id));
    sim_host_wake(H(0));
    sim_run_for(sim, SIM_SECOND);
    while (members_is_voter(status_of(H(0)).members, H(standby)->id))
        REQUIRE(++standby < 4);
    sim_host_halt(H(standby), SIM_KILL);
    sim->plan.node.embedded = true;
    sim_host_start(H(standby));
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK(members_is_voter(status_of(H(0)).members, H(standby)->id));
}

/* A 17th node also leads to version 4 with an empty layout. */
static void
embedded_node_votes_in_a_cluster_without_zones_or_partitions(void)
{
    run(embedded_voter_script);
}

static void
dead_replacement_script(struct sim *sim)
{
    struct node_change join = {.kind = NODE_JOIN, .member = {.uuid = {4}, .replaces = 3}};

    snprintf(join.member.peer_address, MEMBERS_ADDRESS_MAX, "%s", H(3)->address);
    snprintf(join.member.client_address, MEMBERS_ADDRESS_MAX, "%s", H(3)->address);
    REQUIRE_OK(member_change(sim, join));
    CHECK(layout_ids_have(partition_of(sim)->planned, 3, 4));
    CHECK_OK(member_remove(sim, 4));
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK(has_copy(sim, 3));
}

static void
replacement_that_never_starts_can_be_removed(void)
{
    run_with(3, 3, dead_replacement_script);
}

static void
embedded_replacement_script(struct sim *sim)
{
    struct node_change join = {.kind = NODE_JOIN};
    ftk_status rc;

    sim_host_halt(H(3), SIM_KILL);
    sim->plan.node.embedded = true;
    sim_host_start(H(3));
    for (int i = 0; (rc = node_identify(H(0)->node, H(3)->address, &join.member)) != FTK_OK; i++) {
        REQUIRE(rc == FTK_WOULDBLOCK && i < 100);
        sim_host_wake(H(0));
        sim_run_for(sim, PACE);
    }
    join.member.replaces = 3;
    REQUIRE_OK(member_change(sim, join));
    sim_run_for(sim, 20 * SIM_SECOND);
    CHECK(has_copy(sim, 3) && has_no_move(sim));
    CHECK(members_has_removed(status_of(H(0)).members, 4));
}

static void
embedded_node_cannot_replace_the_last_server_of_a_zone(void)
{
    run_with(3, 3, embedded_replacement_script);
}

/* The source misses the cancellation, so it promotes the target and hands over to it. */
static void
cancelled_leader_script(struct sim *sim)
{
    pin_single(sim, 2);
    REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    snapshots_lost = true;
    pin_single(sim, 3);
    REQUIRE_OK(member_remove(sim, 2));
    withheld = 1;
    pin_single(sim, 4);
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(partition_of(sim)->move.cancelled);
    snapshots_lost = false;
    sim_run_for(sim, 2 * SIM_SECOND);
    withheld = 0;
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    CHECK_EQ(partition_of(sim)->nodes[0], 4);
}

static void
target_of_a_cancelled_move_hands_back_to_a_leaving_source(void)
{
    run_with(4, 1, cancelled_leader_script);
}

static void
early_removal_script(struct sim *sim)
{
    struct layout_database wish = {.name = "shop", .nonce = 1, .partition_count = 1, .copies = 3};

    sim_run_for(sim, SIM_SECOND);
    REQUIRE_OK(node_partitions_create(H(0)->node, &wish));
    sim_host_wake(H(0));
    CHECK_EQ(member_remove(sim, 3), FTK_STATE);
}

static void
removal_counts_a_database_that_is_being_created(void)
{
    run_with(3, 0, early_removal_script);
}

static void
pin_nth(struct sim *sim, uint32_t n, uint32_t id)
{
    plan_change(sim, (struct node_plan_change){.kind = NODE_PLAN_PIN,
                                               .name = {.database = "shop", .partition = n},
                                               .node_count = 1,
                                               .nodes = {id}});
}

/* Six moves to three full nodes exceed the limit of five.  Group 1 keeps its quorum. */
static void
full_targets_script(struct sim *sim)
{
    struct sim_host *full[3];
    uint32_t count = 0, voters = 0, healthy = 0;

    for (uint32_t n = 0; n < 7; n++)
        pin_nth(sim, n, 1);
    REQUIRE(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
    for (uint32_t n = 1; n < 7; n++) {
        if (count < 3 && (!members_is_voter(status_of(H(0)).members, H(n)->id) || voters++ == 0))
            full[count++] = H(n);
        else
            healthy = H(n)->id;
    }
    REQUIRE(count == 3);
    snapshots_lost = true;
    for (uint32_t n = 0; n < 6; n++)
        pin_nth(sim, n, full[n / 2]->id);
    for (uint32_t n = 0; n < 3; n++)
        sim_host_fill(full[n], true);
    snapshots_lost = false;
    pin_nth(sim, 6, healthy);
    sim_run_for(sim, 20 * SIM_SECOND);
    CHECK_EQ(partition_of(sim)[6].nodes[0], healthy);
    CHECK_EQ(partition_of(sim)[0].move.to, full[0]->id);
    (void)node_overview(H(healthy - 1)->node);
    sim_host_wake(H(healthy - 1));
    sim_run_for(sim, SIM_SECOND);
    CHECK(overview_is_full(node_overview(H(healthy - 1)->node), full[0]->id));
    CHECK(!overview_is_full(node_overview(H(healthy - 1)->node), healthy));
    for (uint32_t n = 0; n < 3; n++)
        sim_host_fill(full[n], false);
    CHECK(sim_run_until(sim, is_at_rest, PACE, 5 * PATIENCE));
}

static void
moves_to_full_disks_do_not_stop_other_moves(void)
{
    run_with(7, 1, full_targets_script);
}

static void
database_create(struct sim *sim, const char *name)
{
    struct layout_database wish = {.nonce = 1, .partition_count = 1, .copies = 3};

    snprintf(wish.name, sizeof(wish.name), "%s", name);
    REQUIRE_OK(node_partitions_create(H(0)->node, &wish));
    sim_host_wake(H(0));
    sim_run_for(sim, SIM_SECOND);
}

static void
queued_job_script(struct sim *sim)
{
    const struct group *old, *next;

    sim_run_for(sim, SIM_SECOND);
    H(2)->lane_delay[NODE_LANE_READ] = 10 * SIM_SECOND;
    database_create(sim, "old");
    H(2)->lane_delay[NODE_LANE_READ] = 0;
    REQUIRE_OK(node_database_drop(H(0)->node, layout_find(node_layout(H(0)->node), "old")->id));
    sim_host_wake(H(0));
    sim_run_for(sim, SIM_SECOND);
    database_create(sim, "shop");
    old = H(2)->node->dropped;
    next = group_find(H(2)->node, layout_find(node_layout(H(0)->node), "shop")->id);
    FTK_ASSERT(old != NULL && next != NULL);
    REQUIRE(old->jobs > 0);
    CHECK(next->stream != old->stream || next->consensus == NULL);
    sim_run_for(sim, 10 * SIM_SECOND);
    CHECK(next->consensus != NULL);
}

static void
stream_is_not_reused_while_its_old_group_has_a_job(void)
{
    run_with(3, 0, queued_job_script);
}

static void
failed_creation_script(struct sim *sim)
{
    sim_run_for(sim, SIM_SECOND);
    sim_host_fill(H(2), true);
    database_create(sim, "old");
    sim_run_for(sim, 5 * SIM_SECOND);
    REQUIRE_OK(node_database_drop(H(0)->node, layout_find(node_layout(H(0)->node), "old")->id));
    sim_host_wake(H(0));
    sim_run_for(sim, 5 * SIM_SECOND);
    sim_host_fill(H(2), false);
    database_create(sim, "shop");
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE)); /* which counts the directories */
}

static void
copy_that_was_never_created_leaves_no_directory(void)
{
    run_with(3, 0, failed_creation_script);
}

/* Give the directory of this name an unfinished data file on another host. */
static ftk_status
remains_plant(void *host, const char *name)
{
    static const uint8_t page[4096] = {1};
    struct ftk_disk *disk = simdisk_disk(((struct sim_host *)host)->disk);
    struct ftk_file *file;
    char path[256];

    (void)disk->ops->mkdir(disk, NULL, "/databases");
    snprintf(path, sizeof(path), "/databases/%s", name);
    REQUIRE_OK(disk->ops->mkdir(disk, NULL, path));
    snprintf(path, sizeof(path), "/databases/%s/data.kdb.new", name);
    REQUIRE_OK(ftk_file_open(disk, path, FTK_OPEN_CREATE, &file));
    REQUIRE_OK(ftk_file_write(file, page, sizeof(page), 0));
    ftk_file_close(file);
    return FTK_OK;
}

/* A power cut can undo a part of the removal that follows a failed creation. */
static void
remains_script(struct sim *sim)
{
    struct ftk_dir *dir;

    sim_run_for(sim, SIM_SECOND);
    H(2)->lane_delay[NODE_LANE_READ] = 5 * SIM_SECOND; /* it opens its copy only then */
    database_create(sim, "shop");
    H(2)->lane_delay[NODE_LANE_READ] = 0;
    REQUIRE_OK(ftk_dir_open(simdisk_disk(H(0)->disk), "/databases", &dir));
    REQUIRE_OK(ftk_dir_list(dir, remains_plant, H(2)));
    ftk_dir_close(dir);
    CHECK(sim_run_until(sim, is_at_rest, PACE, PATIENCE));
}

static void
copy_is_created_over_the_remains_of_a_failed_creation(void)
{
    run_with(3, 0, remains_script);
}

TEST_MAIN("cluster_move_scripts", TEST(no_copy_returns_to_a_node_that_still_runs_its_old_one),
          TEST(copy_that_returns_to_a_founder_waits_for_a_snapshot),
          TEST(voter_gets_a_snapshot_from_a_leader_that_has_not_committed_the_floor),
          TEST(partition_without_work_takes_turns_only_when_it_is_stirred),
          TEST(full_configuration_gets_no_further_copy),
          TEST(move_to_a_dead_target_is_cancelled_and_repeated),
          TEST(node_without_a_server_loses_its_copies),
          TEST(embedded_node_votes_in_a_cluster_without_zones_or_partitions),
          TEST(replacement_that_never_starts_can_be_removed),
          TEST(embedded_node_cannot_replace_the_last_server_of_a_zone),
          TEST(target_of_a_cancelled_move_hands_back_to_a_leaving_source),
          TEST(removal_counts_a_database_that_is_being_created),
          TEST(moves_to_full_disks_do_not_stop_other_moves),
          TEST(stream_is_not_reused_while_its_old_group_has_a_job),
          TEST(copy_that_was_never_created_leaves_no_directory),
          TEST(copy_is_created_over_the_remains_of_a_failed_creation))
