/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets between nodes vanish, while clients reach them all.  Each node is in a network namespace
 * of its own, as 10.0.PLACE.2; this process is in a further one, which routes between them.
 */
#include <string.h>

#include "tests/cluster/support/traffic.h"

static bool
cluster_begin(void)
{
    rig_open(NULL);
    if (!rig_network_begin())
        return false;
    rig_form();
    traffic_start(500);
    return true;
}

static void
leader_is_cut_off(bool outward, bool inward)
{
    const uint64_t wait_ms = RIG_PATIENCE_MS;
    struct utils_view view;
    redisReply *reply;
    int leader = rig_leader();

    rig_ways_around("add", leader, outward, inward);
    rig_leader_but(leader);
    traffic_advance(100);
    RIG_UNTIL(rig_view(leader, &view) && !utils_view_leads(&view));
    RIG_REQUIRE_OK(redis_ask(wait_ms, rig_node(leader)->address, &reply, "GET level"));
    CHECK_MSG(redis_reply_defers(reply), "a node that is cut off answers a read");
    freeReplyObject(reply);
    rig_ways_around("del", leader, outward, inward);
    rig_level(leader);
}

static void
leader_that_is_cut_off_is_replaced(void)
{
    if (!cluster_begin())
        return;
    for (uint64_t round = 0; round < test_rounds(1); round++) {
        leader_is_cut_off(true, true);
        leader_is_cut_off(true, false);
        leader_is_cut_off(false, true);
    }
    traffic_verify();
    rig_close();
}

/* One follower does not hear the leader, but both reach the third node. */
static void
one_broken_link_stops_nobody(void)
{
    struct utils_view view;
    int leader;

    if (!cluster_begin())
        return;
    leader = rig_leader();
    rig_way("add", leader, leader + 1);
    rig_way("add", leader + 1, leader);
    RIG_UNTIL(rig_view((leader + 1) % 3, &view) && view.leader != (uint64_t)leader + 1);
    traffic_advance(1000);
    rig_way("del", leader, leader + 1);
    rig_way("del", leader + 1, leader);
    traffic_verify();
    rig_close();
}

static void
three_islands_come_together_again(void)
{
    if (!cluster_begin())
        return;
    for (int i = 0; i < 3; i++)
        rig_ways_around("add", i, true, false);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", rig_node(0)->address) == 5);
    for (int i = 0; i < 3; i++)
        rig_ways_around("del", i, true, false);
    traffic_advance(100);
    traffic_verify();
    rig_close();
}

TEST_MAIN("cluster_partitions", TEST(leader_that_is_cut_off_is_replaced),
          TEST(one_broken_link_stops_nobody), TEST(three_islands_come_together_again))
