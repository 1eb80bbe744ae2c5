/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets between nodes vanish, while clients reach them all.  Each node is in a network namespace
 * of its own, as 10.0.PLACE.2; this process is in a further one, which routes between them.
 */
#include <fcntl.h>
#include <sched.h>
#include <string.h>
#include <unistd.h>

#include "tests/cluster/support/traffic.h"

static bool
network_make(void)
{
    for (int i = 0; i < 3; i++) {
        if (!rig_unshare(CLONE_NEWNET))
            return false;
        rig_node(i)->network = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
        snprintf(rig_node(i)->address, UTILS_ADDRESS_MAX, "10.0.%d.2:7379", i);
        snprintf(rig_node(i)->peer_address, UTILS_ADDRESS_MAX, "10.0.%d.2:17379", i);
    }
    if (!rig_unshare(CLONE_NEWNET) ||
        rig_shell("ip link set lo up && echo 1 >/proc/sys/net/ipv4/ip_forward && "
                  "ip rule add to 10.1.0.0 blackhole") != 0)
        return false;
    for (int i = 0; i < 3; i++) {
        if (rig_shell("i=%d there=/proc/%d/fd/%d; set -e\n"
                      "ip link add name to$i type veth peer name eth0 netns $there\n"
                      "ip address add 10.0.$i.1/24 dev to$i; ip link set to$i up\n"
                      "nsenter --net=$there sh -ec \"ip address add 10.0.$i.2/24 dev eth0\n"
                      "ip link set eth0 up; ip route add default via 10.0.$i.1\"",
                      i, (int)getpid(), rig_node(i)->network) != 0)
            return false;
    }
    return true;
}

static bool
cluster_begin(void)
{
    rig_open(NULL);
    RIG_SHELL(0, "command -v ip && command -v nsenter");
    if (!network_make()) {
        rig_not_permitted("routing between network namespaces");
        return false;
    }
    rig_form();
    traffic_start(500);
    return true;
}

/* verb: "add" cuts the way, "del" mends it. */
static void
way(const char *verb, int from, int to)
{
    RIG_SHELL(0, "ip rule %s from 10.0.%d.2 to 10.0.%d.2 blackhole", verb, from % 3, to % 3);
}

static void
ways_around(const char *verb, int place, bool outward, bool inward)
{
    for (int other = place + 1; other < place + 3; other++) {
        if (outward)
            way(verb, place, other);
        if (inward)
            way(verb, other, place);
    }
}

static void
leader_is_cut_off(bool outward, bool inward)
{
    const struct utils_access access = {.wait_ms = RIG_PATIENCE_MS};
    struct utils_view view;
    redisReply *reply;
    int leader = rig_leader();

    ways_around("add", leader, outward, inward);
    rig_leader_but(leader);
    traffic_advance(100);
    RIG_UNTIL(rig_view(leader, &view) && !utils_view_leads(&view));
    RIG_REQUIRE_OK(utils_ask(&access, rig_node(leader)->address, &reply, "GET level"));
    CHECK_MSG(utils_reply_defers(reply), "a node that is cut off answers a read");
    freeReplyObject(reply);
    ways_around("del", leader, outward, inward);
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
    way("add", leader, leader + 1);
    way("add", leader + 1, leader);
    RIG_UNTIL(rig_view((leader + 1) % 3, &view) && view.leader != (uint64_t)leader + 1);
    traffic_advance(1000);
    way("del", leader, leader + 1);
    way("del", leader + 1, leader);
    traffic_verify();
    rig_close();
}

static void
three_islands_come_together_again(void)
{
    if (!cluster_begin())
        return;
    for (int i = 0; i < 3; i++)
        ways_around("add", i, true, false);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", rig_node(0)->address) == 5);
    for (int i = 0; i < 3; i++)
        ways_around("del", i, true, false);
    traffic_advance(100);
    traffic_verify();
    rig_close();
}

TEST_MAIN("cluster_partitions", TEST(leader_that_is_cut_off_is_replaced),
          TEST(one_broken_link_stops_nobody), TEST(three_islands_come_together_again))
