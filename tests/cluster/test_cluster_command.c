/* SPDX-License-Identifier: Apache-2.0 */
/* What `kiln cluster` says, and its exit statuses: kiln-cluster(1). */
#include "tests/cluster/support/ledger.h"

#define ADDRESS(place) (rig_node(place)->address)
#define CLUSTER(status, words, ...)                                                                \
    do {                                                                                           \
        RIG_SHELL(status, "$KILN cluster " __VA_ARGS__);                                           \
        CHECK_HAS(rig_shell_output(), words);                                                      \
    } while (0)

static void
wrong_command_lines_are_refused(void)
{
    rig_open(NULL);
    CLUSTER(2, "kiln cluster replace", " ");
    CLUSTER(0, "kiln cluster replace", "--help");
    CLUSTER(0, "--password-file", "join --help");
    RIG_SHELL(0, "$KILN help cluster demo");
    CLUSTER(2, "no command \"cluster bake\"", "bake");
    CLUSTER(2, "usage: kiln cluster status", "status");
    CLUSTER(2, "usage: kiln cluster demo", "demo now");
    CLUSTER(2, "is not an address", "status localhost");
    CLUSTER(2, "is not an address", "status a:1,");
    CLUSTER(2, "without kiln://", "status kiln://%s", ADDRESS(0));
    CLUSTER(2, "without kiln://", "user list kiln://%s/shop", ADDRESS(0));
    CLUSTER(2, "is not an address", "join a:1 b:65536");
    CLUSTER(2, "is not an address", "replace a:1 2 3");
    CLUSTER(2, "is not the id", "remove a:1 0");
    CLUSTER(2, "is not the id", "transfer a:1 1k");
    CLUSTER(2, "--timeout", "remove a:1 1 --timeout soon");
    CLUSTER(2, "no such option", "remove a:1 1 --json");
    CLUSTER(1, "must name a file", "status a:1 --password-file missing");
    CLUSTER(1, "refused", "status %s", ADDRESS(0));
    CLUSTER(1, "refused", "remove %s 1", ADDRESS(0));
    rig_close();
}

static void
status_tells_how_the_cluster_is(void)
{
    int leader;

    rig_open(NULL);
    rig_form();
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(2)) == 0);
    CHECK_HAS(rig_shell_output(), "3 of 3 voters work");
    for (int i = 0; i < 3; i++)
        CHECK_HAS(rig_shell_output(), ADDRESS(i));
    leader = rig_leader();
    rig_lose(leader);
    RIG_UNTIL(rig_shell("$KILN cluster status %s --json >status.json", ADDRESS(rig_leader())) == 4);
    RIG_SHELL(
        0,
        "python3 -c 'import json; s = json.load(open(\"status.json\")); m = s[\"members\"]\n"
        "assert len(m) == 3 and m[%d][\"role\"] == \"down\" and m[s[\"leader\"] - 1][\"keys\"]'",
        leader);
    rig_kill((leader + 1) % 3);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS((leader + 2) % 3)) == 5);
    /* The survivor counts as working until it reports that its replica has no leader. */
    CHECK_HAS(rig_shell_output(), strstr(rig_shell_output(), "leaderless") != NULL
                                      ? "NO LEADER; 0 of 3 voters work"
                                      : "NO LEADER; 1 of 3 voters work");
    CLUSTER(3, "no leader", "remove %s 1 --timeout 1s", ADDRESS((leader + 2) % 3));
    rig_close();
}

static void
leadership_give(int id)
{
    RIG_UNTIL(rig_shell("$KILN cluster transfer %s %d", ADDRESS(1), id) == 0);
    RIG_UNTIL(rig_shell("$KILN cluster status %s | grep 'node %d leads'", ADDRESS(1), id) == 0);
}

static void
embedded_member_may_lead(void)
{
    rig_open(LEDGER_OPTIONS);
    rig_form();
    ledger_start();
    ledger_advance(20);
    leadership_give(1);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(1)) == 0);
    CHECK_HAS(rig_shell_output(), "embedded; ok");
    rig_kill(0);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(1)) == 4 &&
              strstr(rig_shell_output(), " down ") != NULL);
    rig_close();
}

/* The election time is long, so that only the commands change the leader. */
static void
leadership_is_transferred_from_an_embedded_member(void)
{
    rig_open((const char *const[]){"--log-max", "8m", "--election", "2s", NULL});
    rig_form();
    ledger_start();
    leadership_give(1);
    CLUSTER(1, "there is no node 9", "transfer %s 9 --timeout 20s", ADDRESS(1));
    RIG_UNTIL(rig_shell("$KILN cluster demote %s 3 --timeout 100ms", ADDRESS(1)) != 0 &&
              strstr(rig_shell_output(), "use kiln cluster transfer") != NULL);
    CLUSTER(0, "node 3 leads", "transfer %s 3 --timeout 20s", ADDRESS(1));
    leadership_give(1);
    CLUSTER(0, "node 2 leads", "transfer %s --timeout 20s", ADDRESS(2));

    rig_kill(2);
    ledger_embed(2);
    leadership_give(1);
    RIG_UNTIL(rig_shell("$KILN cluster status %s", ADDRESS(1)) == 0);
    CLUSTER(0, "node 3 leads", "transfer %s 3 --timeout 20s", ADDRESS(1));
    rig_close();
}

static void
changes_that_cannot_be_are_refused(void)
{
    rig_open(NULL);
    rig_found(0);
    rig_start(1);
    CLUSTER(1, "is not in a cluster yet", "status %s", ADDRESS(1));
    RIG_SHELL(0, "umask 077; echo sesame >password");
    CLUSTER(1, "give --user", "status %s --password-file password", ADDRESS(0));
    CLUSTER(1, "refused the change", "remove %s 9", ADDRESS(0));
    CLUSTER(1, "the last voter", "remove %s 1", ADDRESS(0));
    CLUSTER(1, "refused the change", "transfer %s 9", ADDRESS(0));
    CLUSTER(1, "refused the change", "transfer %s", ADDRESS(0));
    CLUSTER(1, "refused the change", "replace %s 9 %s", ADDRESS(0), ADDRESS(1));
    CLUSTER(1, "itself", "replace %s 1 %s", ADDRESS(0), ADDRESS(0));
    CLUSTER(1, ADDRESS(2), "join %s %s", ADDRESS(0), ADDRESS(2));
    CLUSTER(1, rig_node(0)->peer_address, "status %s", rig_node(0)->peer_address);
    CHECK_EQ(rig_view_of(0).count, 1);
    rig_close();
}

static void
join_at_a_wrong_address_can_be_repeated(void)
{
    rig_open(NULL);
    rig_found(0);
    rig_start(1);
    /* As if the node had been started with a wrong --peer-announce, and now with the right one. */
    RIG_UNTIL(rig_shell("redis-cli -u redis://%s kiln.cluster join %s 127.0.0.1:1 %s | grep -x 2",
                        ADDRESS(0), rig_view_of(1).uuid, ADDRESS(1)) == 0);
    CLUSTER(0, "node 2 at", "join %s %s --timeout 20s", ADDRESS(0), ADDRESS(1));
    rig_close();
}

static void
password_is_sent_to_every_node(void)
{
    const char *options[] = {"--password-file", test_path("right"), NULL};

    rig_open(options);
    RIG_SHELL(0, "umask 077; echo 'open %%s sesame' >right; echo barley >wrong");
    rig_found(0);
    rig_start(1);
    CLUSTER(1, "requires a password: see --user and", "status %s", ADDRESS(0));
    CLUSTER(1, "rejected the password", "status %s --password-file wrong", ADDRESS(0));
    CLUSTER(0, "node 2 at", "join %s %s --password-file right", ADDRESS(0), ADDRESS(1));
    RIG_UNTIL(rig_shell("$KILN cluster status %s --password-file right", ADDRESS(1)) == 0);
    rig_close();
}

static bool
cluster_tells(int place, const char *subcommand, const char *words)
{
    return rig_shell("redis-cli -p %s cluster %s | tr '\\r\\n' '  ' | grep -- '%s'",
                     strrchr(ADDRESS(place), ':') + 1, subcommand, words) == 0;
}

/* Libraries that are told of no master give up for good. */
static void
member_without_a_leader_names_itself_as_the_master(void)
{
    const char *port;
    char words[200];

    rig_open(NULL);
    rig_form();
    rig_level(2);
    port = strrchr(ADDRESS(2), ':') + 1;
    rig_kill(0);
    rig_kill(1);
    RIG_UNTIL(cluster_tells(2, "info", "cluster_state:fail .*slots_ok:0 .*known_nodes:3 "));
    snprintf(words, sizeof(words), "^0 16383 127.0.0.1 %s [0-9a-f]\\{40\\} *$", port);
    RIG_UNTIL(cluster_tells(2, "slots", words));
    snprintf(words, sizeof(words),
             "^slots 0 16383 nodes id [0-9a-f]* port %s [^m]*role master .*online"
             " .*role replica .*fail .*role replica .*fail $",
             port);
    CHECK(cluster_tells(2, "shards", words));
    snprintf(words, sizeof(words),
             "slave,fail? .*slave,fail? .*:%s@[0-9]* myself,master - .* connected 0-16383 *$",
             port);
    CHECK(cluster_tells(2, "nodes", words));
    RIG_SHELL(0, "redis-cli -c -p %s get a | grep CLUSTERDOWN", port);

    rig_start(0);
    RIG_UNTIL(cluster_tells(2, "info", "cluster_state:ok"));
    RIG_UNTIL(rig_shell("redis-cli -c -p %s set a 1 | grep OK", port) == 0);

    rig_start(3); /* it waits to be joined */
    CHECK(cluster_tells(3, "slots", "^ *$") && cluster_tells(3, "shards", "^ *$"));
    CHECK(cluster_tells(3, "nodes", "myself,master - 0 0 0 connected *$"));
    rig_close();
}

TEST_MAIN("cluster_command", TEST(wrong_command_lines_are_refused),
          TEST(status_tells_how_the_cluster_is), TEST(changes_that_cannot_be_are_refused),
          TEST(join_at_a_wrong_address_can_be_repeated), TEST(password_is_sent_to_every_node),
          TEST(member_without_a_leader_names_itself_as_the_master), TEST(embedded_member_may_lead),
          TEST(leadership_is_transferred_from_an_embedded_member))
