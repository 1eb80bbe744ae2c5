/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_server_order.c -- what the server submits and when, and its use of
 * outcomes.
 */
#include "tests/unit/replication/server_testing.h"

/* Is the request that the node holds the end of the stage that `piece` belonged to? */
static bool
is_drop_of(const struct node_request *request, uint64_t stage)
{
    struct ftk_buffer drop = {0};
    bool is;

    request_drop(&drop, stage);
    is = request->bytes.size == drop.size &&
         memcmp(request->bytes.bytes, drop.bytes, drop.size) == 0;
    ftk_buffer_release(&drop);
    return is;
}

static uint64_t
stage_of(const struct node_request *piece)
{
    return ftk_get_le64(piece->bytes.bytes + 1);
}

/* ---- order ---- */

static void
replies_keep_their_order_and_share_a_send(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "set a 1\nping\nset b 2\nnonsense\nset c 3\n"), "");
    CHECK_STR(held(), "WWW");
    finish(2, NODE_DONE, "+c");
    finish(1, NODE_DONE, "+b");
    CHECK_STR(manual_hear(&client), "");
    finish(0, NODE_DONE, "+a");
    CHECK_STR(manual_hear(&client),
              "+a|+PONG|+b|-ERR unknown command 'nonsense', with args beginning with: |+c|");
    CHECK_EQ(client.sends, 1);
    end();
}

static void
a_later_run_of_reads_and_a_write_wait_for_the_reads(void)
{
    begin();
    manual_send(&client, "get a\nget b\n");
    CHECK_STR(held(), "RR");
    manual_send(&client, "get c\nget d\nset a 1\n");
    finish(0, NODE_DONE, ":1");
    CHECK_STR(held(), "R");
    finish(0, NODE_DONE, ":2");
    CHECK_STR(held(), "RR");
    finish_all(NODE_DONE, ":3");
    CHECK_STR(held(), "W");
    end();
}

static void
a_read_behind_writes_goes_through_the_log(void)
{
    begin();
    manual_send(&client, "set a 1\nget a\nset a 2\ndbsize\n");
    CHECK_STR(held(), "WWW");
    finish(0, NODE_DONE, "+OK");
    finish(0, NODE_UNKNOWN, NULL);
    finish(0, NODE_DONE, "+OK");
    CHECK_STR(manual_hear(&client), "+OK|-TRYAGAIN The leader is changing|+OK|");
    CHECK_STR(held(), "R");
    end();
}

static void
costly_commands_wait_for_the_writes(void)
{
    begin();
    manual_send(&client, "set a 1\nkiln.range c - +\nlcs a a\n");
    CHECK_STR(held(), "W");
    finish(0, NODE_DONE, "+OK");
    CHECK_STR(held(), "RR");
    finish_all(NODE_DONE, ":1");
    manual_send(&client, "multi\nset a 1\nkeys *\nexec\nmulti\nset a 2\nkeys *\nexec\n");
    CHECK_STR(held(), "W");
    finish(0, NODE_DONE, "*0");
    CHECK_STR(held(), "W");
    end();
}

static void
a_session_has_the_work_of_one_request_under_way(void)
{
    begin();
    manual_send(&client, "set a 1\ncopy a a\ncopy a a\nget a\n");
    for (int n = 0; n < 3; n++) {
        CHECK_STR(held(), "W");
        finish(0, NODE_DONE, ":1");
    }
    CHECK_STR(held(), "R");
    finish(0, NODE_DONE, ":1");
    for (int n = 0; n < 100; n++)
        manual_send(&client, "incrbyfloat a 1\n");
    CHECK_EQ(strlen(held()), 12);
    manual_send(&other, "set b 1\n");
    CHECK_EQ(strlen(held()), 13);
    finish(0, NODE_DONE, ":1");
    CHECK_EQ(strlen(held()), 13);
    end();
}

/* In the log it would have the index of an entry in which others write behind it, unnoticed. */
static void
watch_never_goes_through_the_log(void)
{
    begin();
    manual_send(&client, "set a 1\nwatch a\nmulti\nset a 2\nexec\n");
    CHECK_STR(held(), "W");
    finish(0, NODE_DONE, "+OK");
    CHECK_STR(held(), "R");
    finish(0, NODE_FAILED, NULL);
    CHECK_STR(manual_hear(&client), "+OK|-TRYAGAIN The node cannot read its data|+OK|+QUEUED|"
                                    "-TRYAGAIN An earlier command of this pipeline was refused|");
    end();
}

static void
no_write_overtakes_one_that_was_refused(void)
{
    begin();
    played.busy = true;
    CHECK_STR(manual_ask(&client, "set a 1\nset a 2\n"), "");
    CHECK(client.paused);
    manual_host_pass(&host, 1000);
    played.busy = false;
    CHECK_STR(held(), "WW");
    CHECK(!client.paused);
    finish_all(NODE_DONE, "+OK");
    CHECK_STR(manual_hear(&client), "+OK|+OK|");

    played.busy = true;
    manual_send(&client, "set a 3\nset a 4\n");
    manual_host_pass(&host, 2000);
    played.busy = false;
    CHECK_STR(manual_hear(&client), "-TRYAGAIN The node has too much to do|"
                                    "-TRYAGAIN An earlier command of this pipeline was refused|");
    manual_send(&client, "set a 3\n");
    CHECK_STR(held(), "W");
    end();
}

static void
no_write_overtakes_one_for_which_there_was_no_room(void)
{
    begin();
    played.full = true;
    CHECK_STR(manual_ask(&client, "set new 1\ndel old\n"),
              "-OOM command not allowed when the disks are nearly full|"
              "-TRYAGAIN An earlier command of this pipeline was refused|");
    CHECK_HAS(manual_ask(&client, "multi\nset new 1\nexec\ndel old\n"), "|-TRYAGAIN An earlier");
    CHECK_STR(held(), "");
    manual_send(&client, "del old\n");
    CHECK_STR(held(), "W");
    end();
}

/* Small replies before them say nothing about the size of theirs. */
static void
few_costly_reads_are_under_way_at_once(void)
{
    begin();
    for (int n = 0; n < 40; n++)
        manual_send(&client, "kiln.range c - +\n");
    CHECK_EQ(strlen(held()), 32);
    finish_all(NODE_DONE, "*0");
    CHECK_EQ(strlen(held()), 8);
    end();
}

/* ---- outcomes ---- */

static void
a_follower_names_the_leader(void)
{
    begin();
    manual_send(&client, "set a 1\n");
    CHECK_STR(held(), "W");
    played.leaders[0] = 2;
    finish(0, NODE_NOT_LEADER, NULL);
    CHECK_STR(manual_ask(&client, "get b\ndbsize\nmulti\nset a 1\nexec\n"),
              "-MOVED 15495 ::1:2|-MOVED 3300 ::1:2|-MOVED 0 ::1:2|+OK|-MOVED 15495 ::1:2|"
              "-EXECABORT Transaction discarded because of previous errors.|");
    CHECK_STR(manual_ask(&client, "role\n"), "*5|$5|slave|$3|::1|:2|$9|connected|:0|");
    CHECK_STR(manual_ask(&client, "cluster slots\n"),
              "*1|*4|:0|:16383|*4|$3|::1|:2|$40|0200000000000000000000000000000000000000|*0|"
              "*4|$1|a|:1|$40|0100000000000000000000000000000000000000|*0|");
    CHECK_HAS(manual_ask(&client, "cluster nodes\n"),
              " ::1:2@12 master - 0 0 0 connected 0-16383\n");
    CHECK_HAS(manual_ask(&client, "wait 1 0\n"), "-ERR WAIT cannot be used with replica");
    end();
}

static void
without_a_leader_the_answer_comes_at_once(void)
{
    begin();
    played.leaders[0] = 0;
    CHECK_STR(manual_ask(&client, "get a\nping\n"), "-CLUSTERDOWN The cluster is down|+PONG|");
    CHECK_HAS(manual_ask(&client, "cluster slots\n"), "*1|*4|:0|:16383|*4|$1|a|:1|");
    CHECK_HAS(manual_ask(&client, "cluster nodes\n"), " myself,master - 0 0 0 connected 0-16383\n");
    CHECK_HAS(manual_ask(&client, "cluster info\n"), "cluster_state:fail");
    played.leaders[0] = 1;
    played.failed = true;
    CHECK_STR(manual_ask(&client, "readonly\nget a\n"), "+OK|-CLUSTERDOWN The cluster is down|");
    CHECK_HAS(manual_ask(&client, "info raft\n"), "raft_node_failure:removed|");
    CHECK_STR(held(), "");
    end();
}

static void
nothing_follows_an_unknown_outcome(void)
{
    begin();
    manual_send(&client, "set a 1\nset a 2\nping\nset a 3\nset a 4\n");
    CHECK_STR(held(), "WWWW");
    finish(1, NODE_UNKNOWN, NULL);
    finish(1, NODE_DONE, "+late");
    CHECK_STR(manual_ask(&client, "set a 5\n"), "");
    finish(0, NODE_DONE, "+OK");
    CHECK_STR(manual_hear(&client), "+OK|-UNKNOWN The write may or may not have taken effect|");
    CHECK_STR(held(), "W");
    finish(0, NODE_UNKNOWN, NULL);
    CHECK_STR(manual_hear(&client), "");
    CHECK(client.session == NULL && client.flushed);
    end();
}

static void
a_session_outlives_its_requests(void)
{
    begin();
    manual_send(&client, "set a 1\nset a 2\n");
    manual_send(&other, "get a\nset b 1\nping\nget");
    session_ended(other.session, false);
    CHECK_STR(held(), "WWR");
    session_ended(client.session, true);
    manual_host_settle(&host);
    CHECK(client.session == NULL && !client.flushed);
    finish_all(NODE_DONE, ":1");
    CHECK_STR(held(), "W");
    finish_all(NODE_DONE, ":2");
    CHECK_STR(manual_hear(&other), ":1|:2|+PONG|");
    CHECK(other.session == NULL && other.flushed);
    end();
}

static void
readonly_reads_see_the_token(void)
{
    begin();
    played.index = 41;
    manual_send(&client, "set a 1\nkiln.token\n");
    CHECK_STR(held(), "W");
    finish(0, NODE_DONE, "+OK");
    CHECK_STR(manual_hear(&client), "+OK|$2|42|");
    played.leaders[0] = 3;
    CHECK_STR(manual_ask(&other, "readonly\nkiln.after 4.2\nkiln.after 42\nget a\nset a 1\n"),
              "+OK|-ERR invalid token|+OK|");
    REQUIRE_STR(held(), "L");
    CHECK_EQ(played.held[0]->index_min, 42);
    CHECK_EQ(played.held[0]->stale_ms_max, 5000);
    finish(0, NODE_STALE, NULL);
    CHECK_STR(manual_hear(&other), "-MOVED 15495 c:3|-MOVED 15495 c:3|");
    end();
}

static void
wait_counts_the_followers_that_have_the_writes(void)
{
    begin();
    manual_send(&client, "set a 1\nwait 1 0\nwait 2 500\nping\n");
    CHECK_STR(held(), "W");
    finish(0, NODE_DONE, "+OK");
    manual_host_pass(&host, 1000);
    CHECK_STR(manual_hear(&client), "+OK|");
    played.match = played.index;
    manual_host_pass(&host, 400);
    CHECK_STR(manual_hear(&client), ":1|");
    manual_host_pass(&host, 400);
    CHECK_STR(manual_ask(&client, "wait 2 0\n"), ":1|+PONG|");
    session_ended(client.session, false);
    CHECK_STR(manual_hear(&client), ":1|");
    CHECK(client.session == NULL);
    end();
}

/* "a" and "d" are keys of group 2, "b" is one of group 1. */
static void
groups_have_no_order_between_them(void)
{
    begin_with(2, (struct server_options){.cross_slot = true});
    CHECK_HAS(manual_ask(&client, "mset a 1 b 2\nmset a 1 d 2\nset b 1\n"), "-CROSSSLOT");
    REQUIRE_STR(held(), "W");
    CHECK_EQ(played.held[0]->group, 2);
    finish(0, NODE_DONE, "+OK");
    REQUIRE_STR(held(), "W");
    CHECK_EQ(played.held[0]->group, 1);
    finish(0, NODE_DONE, "+OK");
    played.leaders[1] = 3;
    CHECK_STR(manual_ask(&client, "kiln.token\nget a\n"), "+OK|+OK|$3|2.1|-MOVED 15495 c:3|");
    CHECK_HAS(manual_ask(&client, "cluster nodes\n"), "myself,master - 0 0 0 connected 0-8191\n");
    end();
}

static void
changes_of_members_reach_the_node(void)
{
    static const char join[] =
        "kiln.cluster join 00112233445566778899AABBccddeeff d:14 d:4 replaces 3\n";

    begin();
    CHECK_STR(manual_ask(&client, join), ":4|");
    CHECK(played.change.kind == NODE_JOIN && played.change.member.replaces == 3);
    CHECK(played.change.member.uuid[1] == 0x11 && played.change.member.uuid[10] == 0xaa);
    CHECK_STR(played.change.member.client_address, "d:4");
    CHECK_HAS(manual_ask(&client, "kiln.cluster join 0011 d:14 d:4\n"), "-ERR a uuid is");
    played.change_status = FTK_INUSE;
    CHECK_STR(manual_ask(&client, "kiln.cluster remove 2\n"), "-TRYAGAIN a reason|");
    played.change_status = FTK_NOTFOUND;
    CHECK_STR(manual_ask(&client, "kiln.cluster transfer 9\n"), "-ERR a reason|");
    played.change_status = FTK_READONLY;
    played.leaders[0] = 3;
    CHECK_STR(manual_ask(&client, "kiln.cluster transfer\n"), "-MOVED 0 c:3|");
    end();
}

/* ---- large arguments ---- */

static void
a_large_value_waits_for_the_log(void)
{
    size_t sent;
    uint64_t stage;

    begin();
    manual_send(&client, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000000\r\n");
    sent = manual_send_value(&client, 0, 100000000);
    CHECK(client.paused && sent > (1u << 20) && sent < (3u << 20));
    stage = stage_of(played.held[0]);
    finish_all(NODE_DONE, NULL);
    manual_host_settle(&host);
    CHECK(!client.paused);
    session_ended(client.session, true);
    manual_host_settle(&host);
    finish_all(NODE_DONE, NULL);
    REQUIRE_STR(held(), "W");
    CHECK(is_drop_of(played.held[0], stage));
    end();
}

static void
a_stage_that_is_left_standing_is_dropped(void)
{
    uint64_t stage;

    begin();
    manual_send(&client, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\n");
    manual_send_value(&client, 0, 100000);
    stage = stage_of(played.held[0]);
    finish_all(NODE_DONE, NULL);
    manual_host_pass(&host, 29000);
    CHECK(client.session != NULL);
    manual_host_pass(&host, 2000);
    CHECK(client.session == NULL);
    REQUIRE_STR(held(), "W");
    CHECK(is_drop_of(played.held[0], stage));
    end();
}

static void
a_value_that_lacks_a_piece_is_refused_alone(void)
{
    begin();
    played.leaders[0] = 3;
    manual_send(&client, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\n");
    CHECK_EQ(manual_send_value(&client, 0, 1000000), 1000000);
    CHECK_STR(held(), "");
    played.leaders[0] = 1;
    CHECK_STR(manual_ask(&client, "\r\n"), "-TRYAGAIN A part of the request could not be written|");
    CHECK_STR(manual_ask(&client, "set a 1\n"), "");
    CHECK_STR(held(), "W");
    end();
}

/* ---- bounds ---- */

static void
large_replies_narrow_the_window(void)
{
    static char large[200000];

    begin();
    memset(large, '+', sizeof(large) - 1);
    for (int i = 0; i < 1000; i++)
        manual_send(&client, "get a\n");
    CHECK(strlen(held()) <= 128);
    finish_all(NODE_DONE, large);
    CHECK(strlen(held()) >= 1 && played.count <= 11);
    end();
}

static void
reads_of_the_whole_shard_go_one_by_one(void)
{
    begin();
    manual_send(&client, "dbsize\nget a\ndbsize\ndbsize\n");
    CHECK_STR(held(), "RR");
    finish_all(NODE_DONE, ":0");
    CHECK_STR(held(), "R");
    end();
}

static void
all_sessions_together_have_few_reads_under_way(void)
{
    begin_with(1, (struct server_options){.client_bytes_max = 16 << 20});
    for (int i = 0; i < 1000; i++) {
        manual_send(&client, "get a\n");
        manual_send(&other, "get a\n");
    }
    CHECK_EQ(strlen(held()), 103 + 1); /* by 160 KiB each, and one that any session may have */
    while (strlen(held()) > 0)
        finish_all(NODE_DONE, ":1");
    CHECK_EQ(strlen(manual_hear(&client)) + strlen(manual_hear(&other)), 2000 * 3);
    end();
}

static void
a_slow_reader_is_paused_and_then_cut_off(void)
{
    begin_with(1, (struct server_options){.client_bytes_max = 8 << 20});
    client.deaf = true;
    while (!client.paused) {
        REQUIRE(client.queued < (2 << 20));
        for (int i = 0; i < 1000; i++)
            manual_send(&client, "ping\n");
        manual_host_settle(&host);
    }
    manual_host_pass(&host, 20000);
    client.queued -= 1; /* any byte that it takes is a sign of life */
    manual_host_pass(&host, 20000);
    CHECK(client.session != NULL);
    CHECK_STR(manual_ask(&other, "ping\n"), "+PONG|");
    manual_host_pass(&host, 11000);
    CHECK(client.session == NULL && !client.flushed);
    end();
}

static void
the_largest_go_when_all_hold_too_much(void)
{
    begin_with(1, (struct server_options){.client_bytes_max = 4 << 20});
    manual_send(&other, "*2\r\n$4\r\nECHO\r\n$2\r\nh");
    manual_send(&client, "*2\r\n$4\r\nECHO\r\n$10000000\r\n");
    CHECK(manual_send_value(&client, 0, 10000000) < (4 << 20));
    CHECK(client.session == NULL);
    CHECK_STR(manual_ask(&other, "i\r\n"), "$2|hi|");
    CHECK_HAS(manual_ask(&other, "info stats\n"), "evicted_clients:1|");
    end();
}

static ftk_status
converse_with_faults(void *context)
{
    struct server_options options = {.node = &played, .password = "p"};
    uint64_t bytes = ftk_mem_bytes();
    ftk_status rc;

    (void)context;
    played.count = 0;
    if ((rc = manual_host_open(&host, options)) != FTK_OK)
        return rc;
    manual_connect(&host, &client);
    manual_send(&client, "hello 3 auth default p setname n\nwatch a\nmulti\nping\n"
                         "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$140000\r\n");
    manual_host_settle(&host);
    finish_all(NODE_DONE, NULL);
    manual_send_value(&client, 0, 140000);
    manual_send(&client, "\r\nexec\nconfig get *\nclient list id 1\nkiln.cluster status\n");
    manual_host_settle(&host);
    finish_all(NODE_NOT_LEADER, NULL);
    manual_host_settle(&host);
    rc = client.session != NULL ? FTK_OK : FTK_NOMEM;
    server_close(host.server);
    manual_release(&client);
    CHECK_EQ(ftk_mem_bytes(), bytes);
    return rc;
}

static void
refused_memory_costs_a_session_at_most(void)
{
    begin();
    end();
    test_each_fault(FTK_FAULT_ALLOC, converse_with_faults, NULL);
}

TEST_MAIN("server_order", TEST(replies_keep_their_order_and_share_a_send),
          TEST(a_later_run_of_reads_and_a_write_wait_for_the_reads),
          TEST(a_read_behind_writes_goes_through_the_log),
          TEST(costly_commands_wait_for_the_writes),
          TEST(a_session_has_the_work_of_one_request_under_way),
          TEST(watch_never_goes_through_the_log), TEST(no_write_overtakes_one_that_was_refused),
          TEST(no_write_overtakes_one_for_which_there_was_no_room),
          TEST(few_costly_reads_are_under_way_at_once), TEST(a_follower_names_the_leader),
          TEST(without_a_leader_the_answer_comes_at_once), TEST(nothing_follows_an_unknown_outcome),
          TEST(a_session_outlives_its_requests), TEST(readonly_reads_see_the_token),
          TEST(wait_counts_the_followers_that_have_the_writes),
          TEST(groups_have_no_order_between_them), TEST(changes_of_members_reach_the_node),
          TEST(a_large_value_waits_for_the_log), TEST(a_stage_that_is_left_standing_is_dropped),
          TEST(a_value_that_lacks_a_piece_is_refused_alone), TEST(large_replies_narrow_the_window),
          TEST(reads_of_the_whole_shard_go_one_by_one),
          TEST(all_sessions_together_have_few_reads_under_way),
          TEST(a_slow_reader_is_paused_and_then_cut_off),
          TEST(the_largest_go_when_all_hold_too_much), TEST(refused_memory_costs_a_session_at_most))
