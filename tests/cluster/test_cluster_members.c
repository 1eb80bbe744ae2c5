/* SPDX-License-Identifier: Apache-2.0 */
/* Members come and go under load, by the commands of `kiln cluster`; impostors are refused. */
#include <signal.h>
#include <string.h>

#include "tests/cluster/support/traffic.h"

enum { REFUSED_FOR_GOOD = 78 }; /* the exit status of a kilnd that is no member any more */

#define ADDRESS(place) (rig_node(place)->address)
#define CLUSTER(status, ...) RIG_SHELL(status, "$KILN cluster " __VA_ARGS__)

static void
members_are(size_t count)
{
    struct utils_view view = rig_view_of(rig_leader());

    CHECK_EQ(view.count, count);
    for (size_t i = 0; i < view.count; i++)
        CHECK(view.members[i].voter && !view.members[i].leaving);
}

static void
cluster_grows_and_shrinks_under_load(void)
{
    int leader, follower;

    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    rig_start(3);
    rig_start(4);
    for (int again = 0; again < 2; again++) {
        CLUSTER(0, "join %s %s %s", ADDRESS(1), ADDRESS(3), ADDRESS(4));
        CHECK_HAS(rig_shell_output(), "node 5 at");
    }
    CLUSTER(1, "replace %s 1 %s", ADDRESS(1), ADDRESS(3));
    CHECK_HAS(rig_shell_output(), "is already a member");
    members_are(5);
    traffic_advance(100);

    leader = rig_leader();
    rig_may_end(leader);
    CLUSTER(0, "remove %s %d", ADDRESS(leader), leader + 1);
    CHECK_EQ(rig_end(leader), REFUSED_FOR_GOOD);
    CLUSTER(0, "remove %s,%s %d", ADDRESS(leader), ADDRESS(rig_leader()), leader + 1);
    traffic_advance(100);

    follower = (rig_leader() + 1) % 5;
    follower = follower == leader ? (follower + 1) % 5 : follower;
    rig_lose(follower);
    CLUSTER(0, "remove %s %d", ADDRESS(rig_leader()), follower + 1);
    rig_launch(follower); /* it has missed its removal */
    CHECK_EQ(rig_end(follower), REFUSED_FOR_GOOD);
    members_are(3);
    traffic_advance(100);
    traffic_verify();
    rig_close();
}

/* The election time is long, so that a busy machine deposes no leader. */
static void
lead_is_handed_over_without_doubt(void)
{
    static const char *const options[] = {"--election", "3s", NULL};
    struct traffic_findings findings;
    int leader;

    rig_open(options);
    rig_form();
    traffic_start(RIG_PATIENCE_MS);
    for (int round = 1; round <= 4; round++) {
        for (int again = 0; again < 2; again++)
            CLUSTER(0, "transfer %s %d", ADDRESS(0), round % 3 + 1);
        CHECK_EQ(rig_leader(), round % 3);
        traffic_advance(50);
    }
    leader = rig_leader();
    CLUSTER(0, "transfer %s", ADDRESS(2));
    CHECK(rig_leader() != leader);
    findings = traffic_verify();
    CHECK_EQ(findings.unknown + findings.unanswered, 0);
    rig_close();
}

/* 4 MiB at 2 MiB/s: the snapshot takes two seconds. */
static void
join_outlives_its_command_and_its_leader(void)
{
    static const char *const options[] = {"--snapshot-rate", "2m", NULL};
    struct utils_view view;
    pid_t command;
    int leader;

    rig_open(options);
    rig_form();
    rig_ballast(64);
    traffic_start(1000);
    rig_start(3);
    command = rig_shell_begin("exec $KILN cluster join %s %s", ADDRESS(0), ADDRESS(3));
    RIG_UNTIL(rig_view(3, &view) && view.id != 0);
    rig_freeze(3);
    kill(command, SIGTERM);
    rig_shell_end(command);

    leader = rig_leader();
    rig_thaw(3);
    command = rig_shell_begin("exec $KILN cluster join %s,%s %s", ADDRESS(leader),
                              ADDRESS((leader + 1) % 3), ADDRESS(3));
    rig_lose(leader);
    traffic_advance(10);
    rig_start(leader);
    RIG_REQUIRE(rig_shell_end(command) == 0, "%s", rig_shell_output());
    CHECK_HAS(rig_shell_output(), "node 4 at");
    members_are(4);
    traffic_verify();
    rig_close();
}

/* Both other nodes have let this entry go. */
static bool
ballast_cuts_logs(int follower, uint64_t index)
{
    rig_ballast(32);
    return rig_view_of((follower + 1) % 3).first > index &&
           rig_view_of((follower + 2) % 3).first > index;
}

static void
follower_behind_the_log_gets_a_snapshot(void)
{
    static const char *const options[] = {"--log-max", "4m", NULL};
    uint64_t last;
    int follower;

    rig_open(options);
    rig_form();
    traffic_start(1000);
    follower = (rig_leader() + 1) % 3;
    rig_kill(follower);
    last = rig_view_of(rig_leader()).last;
    RIG_UNTIL(ballast_cuts_logs(follower, last + 1));
    rig_start(follower);
    RIG_UNTIL(rig_info(follower, "raft_snapshots_installed") > 0);
    rig_level(follower);
    rig_kill(follower); /* what it has installed is on its disk */
    rig_start(follower);
    traffic_advance(100);
    traffic_verify();
    rig_close();
}

static void
wiped_node_comes_back_under_a_new_id(void)
{
    int place;

    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    place = rig_leader();
    rig_kill(place);
    rig_wipe(place);
    rig_start(place);
    traffic_advance(200);
    CHECK_EQ(rig_view_of(place).id, 0);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(rig_leader())) == 4);
    CHECK_HAS(rig_shell_output(), "a different node responds");
    for (int again = 0; again < 2; again++)
        CLUSTER(0, "replace %s %d %s", ADDRESS(rig_leader()), place + 1, ADDRESS(place));
    CHECK_EQ(rig_view_of(place).id, 4);
    members_are(3);
    traffic_verify();
    rig_close();
}

static void
living_leader_is_replaced(void)
{
    int leader;

    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    rig_start(3);
    leader = rig_leader();
    rig_may_end(leader);
    CLUSTER(0, "replace %s %d %s", ADDRESS(leader), leader + 1, ADDRESS(3));
    CHECK_EQ(rig_end(leader), REFUSED_FOR_GOOD);
    members_are(3);
    traffic_advance(100);
    traffic_verify();
    rig_close();
}

/* Node 3 works on for a while, and then its directory is replaced by the one named "copy". */
static void
copy_is_refused(void)
{
    traffic_advance(100);
    rig_level(2);
    rig_kill(2);
    RIG_SHELL(0, "rm -r node2 && mv copy node2");
    for (int again = 0; again < 2; again++) {
        rig_launch(2);
        CHECK_EQ(rig_end(2), REFUSED_FOR_GOOD);
    }
    CHECK(rig_has_said(2, "old copy"));
    CHECK(rig_has_said(0, "old copy") || rig_has_said(1, "old copy"));
    rig_wipe(2);
    rig_start(2);
    CLUSTER(0, "replace %s 3 %s", ADDRESS(0), ADDRESS(2));
    traffic_verify();
    rig_close();
}

/* The copy is only one start older than the node, so it counts to a start that the peers know. */
static void
old_copy_of_a_stopped_node_is_refused(void)
{
    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    CHECK_EQ(rig_stop(2), 0);
    RIG_SHELL(0, "cp -a node2 copy");
    rig_start(2);
    copy_is_refused();
}

/* As a snapshot of its disk: no count of starts can tell it from a node that has crashed. */
static void
old_copy_of_a_running_node_is_refused(void)
{
    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    rig_freeze(2);
    RIG_SHELL(0, "cp -a node2 copy");
    rig_thaw(2);
    rig_level(2);
    copy_is_refused();
}

/* A cluster of one is founded at the addresses of a member that is down. */
static void
node_of_another_cluster_is_refused(void)
{
    rig_open(NULL);
    rig_form();
    rig_write("SET ours 1");
    rig_kill(2);
    RIG_SHELL(0, "mv node2 ours");
    rig_found(2);
    RIG_UNTIL(rig_has_said(2, "belongs to cluster"));
    RIG_UNTIL(rig_has_said(0, "belongs to cluster") || rig_has_said(1, "belongs to cluster"));
    CLUSTER(1, "join %s %s", ADDRESS(0), ADDRESS(2));
    CHECK_HAS(rig_shell_output(), "another cluster");
    CHECK_EQ(rig_view_of(2).keys, 0);
    CHECK_EQ(rig_view_of(2).count, 1);
    rig_kill(2);
    RIG_SHELL(0, "rm -r node2 && mv ours node2");
    rig_start(2);
    traffic_start(1000);
    traffic_verify();
    rig_close();
}

/* One of them even gets the addresses that another had. */
static void
all_move_at_once_and_are_told_of_each_other(void)
{
    static const int places[] = {3, 4, 0};

    rig_open(NULL);
    rig_form();
    rig_write("SET before 1");
    for (int i = 0; i < 3; i++) {
        rig_kill(i);
        RIG_SHELL(0, "mv node%d node%d", i, places[i]);
    }
    for (int i = 0; i < 3; i++)
        rig_start(places[i]);
    RIG_UNTIL(rig_has_said(0, "is node 3, not node 1"));
    CLUSTER(5, "status %s", ADDRESS(3));
    rig_start(1);
    CLUSTER(1, "locate %s,%s", ADDRESS(3), ADDRESS(1));
    CHECK_HAS(rig_shell_output(), "is not a member");
    rig_kill(1);
    CLUSTER(2, "locate %s", ADDRESS(3));
    for (int again = 0; again < 2; again++)
        CLUSTER(0, "locate %s,%s,%s", ADDRESS(3), ADDRESS(4), ADDRESS(0));
    rig_write("SET after 1");

    for (int i = 0; i < 3; i++)
        rig_level(places[i]);
    for (int i = 0; i < 3; i++) {
        rig_kill(places[i]);
        RIG_SHELL(0, ": >%s", rig_node(places[i])->output);
    }
    for (int i = 0; i < 3; i++)
        rig_start(places[i]);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(4)) == 0);
    RIG_UNTIL(
        rig_shell("redis-cli -c -p %s get before | grep -x 1", strrchr(ADDRESS(0), ':') + 1) == 0);
    /* They have not dialed where the others were, though no checkpoint has the new addresses. */
    RIG_SHELL(1, "cat %s %s %s | grep 'cannot reach node 2 at %s'", rig_node(3)->output,
              rig_node(4)->output, rig_node(0)->output, rig_node(1)->peer_address);
    rig_close();
}

TEST_MAIN("cluster_members", TEST(cluster_grows_and_shrinks_under_load),
          TEST(lead_is_handed_over_without_doubt), TEST(join_outlives_its_command_and_its_leader),
          TEST(follower_behind_the_log_gets_a_snapshot), TEST(wiped_node_comes_back_under_a_new_id),
          TEST(living_leader_is_replaced), TEST(old_copy_of_a_stopped_node_is_refused),
          TEST(old_copy_of_a_running_node_is_refused), TEST(node_of_another_cluster_is_refused),
          TEST(all_move_at_once_and_are_told_of_each_other))
