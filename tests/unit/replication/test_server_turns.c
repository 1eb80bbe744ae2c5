/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_server_turns.c -- no turn of the server does much, whatever is asked
 * of it.
 */
#include "tests/unit/replication/server_testing.h"

static struct manual_client crowd[10000];

static void
idle_sessions_cost_nothing(void)
{
    uint64_t bytes;

    begin();
    bytes = ftk_mem_bytes();
    for (size_t i = 0; i < 10000; i++) {
        manual_connect(&host, &crowd[i]);
        manual_send(&crowd[i], i % 2 ? "*2000000000\r\n$3\r\nSET\r\n$100000\r\nab" : "\n");
    }
    CHECK_STR(manual_hear(&crowd[9998]), "-ERR max number of clients reached|");
    CHECK(crowd[9997].session != NULL && crowd[9998].session == NULL);
    CHECK(ftk_mem_bytes() - bytes < 10000 * 1088);
    host.calls = 0;
    manual_host_pass(&host, 60000);
    CHECK_EQ(host.calls, 0);
    CHECK_STR(manual_ask(&client, "ping\n"), "+PONG|");
    server_close(host.server);
    host.server = NULL;
    for (size_t i = 0; i < 10000; i++)
        manual_release(&crowd[i]);
    end();
}

static void
a_long_pipeline_takes_turns_with_others(void)
{
    begin();
    for (int i = 0; i < 100000; i++)
        manual_send(&client, "ping\n");
    manual_send(&other, "ping\n");
    CHECK_EQ(server_turn(host.server), host.now_ms);
    CHECK_EQ(other.heard.size, 7);
    CHECK(client.heard.size < 2000 * 7 && client.paused);
    CHECK_EQ(strlen(manual_hear(&client)), 100000 * 6);
    end();
}

static void
a_large_transaction_takes_turns_and_can_end_in_any(void)
{
    begin();
    manual_send(&client, "multi\n");
    for (int i = 0; i < 100000; i++)
        manual_send(&client, "incr a\n");
    manual_hear(&client);
    manual_send(&client, "exec\n");
    CHECK_EQ(server_turn(host.server), host.now_ms);
    CHECK_EQ(played.count, 0);
    session_ended(client.session, true);
    CHECK_STR(held(), "");
    end();
}

static size_t
turns_until_settled(void)
{
    size_t turns = 1;

    while (server_turn(host.server) == host.now_ms)
        turns++;
    return turns;
}

/* `name` and `count` times an argument of `size` bytes, all but the last byte. */
static void
send_nearly_all(const char *name, size_t count, size_t size)
{
    struct ftk_buffer text = {0};

    ftk_buffer_printf(&text, "*%zu\r\n$%zu\r\n%s\r", count + 1, strlen(name), name);
    for (size_t n = 0; n < count; n++) {
        ftk_buffer_printf(&text, "\n$%zu\r\n", size);
        REQUIRE(ftk_buffer_reserve(&text, size) != NULL);
        memset(text.bytes + text.size, 'k', size);
        text.size += size;
        ftk_buffer_u8(&text, '\r');
    }
    session_receive(client.session, ftk_buffer_span(&text));
    manual_host_settle(&host);
    ftk_buffer_release(&text);
}

/* Each has 16 MiB, of which a turn takes less than two. */
static void
a_large_command_takes_turns(void)
{
    static const size_t counts[] = {1, 256, 1 << 20};

    for (size_t i = 0; i < 2 * sizeof(counts) / sizeof(counts[0]); i++) {
        size_t count = counts[i / 2], size = (16 << 20) / count;
        struct request_argument key = {0};
        struct ftk_buffer head = {0};

        begin();
        if (i % 2 == 1)
            CHECK_STR(manual_ask(&client, "multi\n"), "+OK|");
        send_nearly_all("exists", count, size);
        manual_send(&client, "\n");
        CHECK(turns_until_settled() >= 8);
        if (i % 2 == 1) {
            CHECK_STR(manual_hear(&client), "+QUEUED|");
            manual_send(&client, "exec\n");
            CHECK(turns_until_settled() >= 8);
        }
        REQUIRE(played.count == 1);
        request_begin(&head, &(struct request_head){0});
        request_command_begin(&head, count + 1);
        request_argument_begin(&head, &(struct request_argument){.bytes.size = 6});
        key.bytes.size = size;
        for (size_t n = 0; n < count; n++)
            request_argument_begin(&head, &key);
        CHECK_EQ(played.held[0]->bytes.size, head.size + 6 + count * size);
        ftk_buffer_release(&head);
        end();
    }
}

static void
a_large_command_can_end_in_any_turn(void)
{
    for (int turns = 1; turns < 8; turns++) {
        begin();
        send_nearly_all("mset", 8192, 1024);
        manual_send(&client, "\n");
        for (int turn = 0; turn < 2 * turns; turn++)
            CHECK_EQ(server_turn(host.server), host.now_ms);
        session_ended(client.session, true);
        manual_host_settle(&host);
        end();
    }
}

static void
many_watched_keys_take_turns(void)
{
    begin();
    for (int i = 0; i < 16; i++) {
        send_nearly_all("watch", 1024, 1024);
        manual_send(&client, "\n");
        CHECK_STR(held(), "R");
        finish(0, NODE_DONE, NULL);
    }
    manual_send(&client, "multi\n");
    manual_hear(&client);
    manual_send(&client, "exec\n");
    CHECK(turns_until_settled() >= 8);
    CHECK_STR(held(), "R");
    end();
}

/* ---- the server's own commands take turns too ---- */

enum { CROWD = 5000 };

static void
crowd_connect(void)
{
    for (size_t i = 0; i < CROWD; i++)
        manual_connect(&host, &crowd[i]);
}

static void
crowd_end(void)
{
    server_close(host.server);
    host.server = NULL;
    for (size_t i = 0; i < CROWD; i++)
        manual_release(&crowd[i]);
    end();
}

static void
a_list_of_many_clients_takes_turns(void)
{
    const char *heard;
    size_t size, lines = 0;
    int head;

    begin();
    crowd_connect();
    manual_send(&client, "client list\nping\n");
    CHECK(turns_until_settled() >= 4);
    REQUIRE(sscanf(heard = manual_hear(&client), "$%zu|%n", &size, &head) == 1);
    REQUIRE_EQ(strlen(heard), (size_t)head + size + strlen("|+PONG|"));
    CHECK_STR(heard + head + size, "|+PONG|");
    for (; *heard != 0; heard++)
        lines += *heard == '\n';
    CHECK_EQ(lines, CROWD + 2);
    CHECK_STR(manual_ask(&client, "client reply skip\nclient list\nping\n"), "+PONG|");
    crowd_end();
}

static void
clients_may_go_while_they_are_listed_or_killed(void)
{
    begin();
    crowd_connect();
    manual_send(&other, "client list\n");
    manual_send(&crowd[CROWD - 1], "client list\n");
    server_turn(host.server);
    for (size_t i = 0; i < CROWD / 2; i++)
        session_ended(crowd[i].session, true);
    session_ended(crowd[CROWD - 1].session, true);
    CHECK_HAS(manual_hear(&other), "id=5001 ");
    manual_send(&client, "client kill skipme no\nping\n");
    CHECK(turns_until_settled() >= 4);
    CHECK_STR(manual_hear(&client), ":2501|");
    CHECK(client.session == NULL && other.session == NULL && crowd[CROWD - 2].session == NULL);
    crowd_end();

    begin();
    crowd_connect();
    manual_send(&client, "client list\n");
    server_turn(host.server);
    crowd_end();
}

static void
a_transaction_of_the_servers_commands_takes_turns(void)
{
    begin();
    manual_send(&client, "multi\n");
    for (int i = 0; i < 100000; i++)
        manual_send(&client, "ping\n");
    manual_hear(&client);
    manual_send(&client, "exec\necho x\n");
    CHECK(turns_until_settled() >= 20);
    CHECK_EQ(client.heard.size, strlen("*100000\r\n$1\r\nx\r\n") + 100000 * 7);
    CHECK_MEM(manual_hear(&client), "*100000|+PONG|", 14);
    end();
}

/* Each byte of them is twenty times the work of one of a value. */
static void
empty_lines_count_as_work(void)
{
    static char lines[(1 << 20) + 1];

    begin();
    memset(lines, '\n', sizeof(lines) - 1);
    manual_send(&client, lines);
    CHECK(turns_until_settled() >= 8);
    end();
}

static void
long_patterns_and_many_names_are_refused(void)
{
    static const char *const beginnings[] = {"config get ", "command list filterby pattern ",
                                             "command info", "command docs"};

    begin();
    for (size_t i = 0; i < 4; i++) {
        manual_send(&client, beginnings[i]);
        for (int n = 0; n < 600; n++)
            manual_send(&client, i < 2 ? "*a" : " a");
        CHECK_STR(manual_ask(&client, "\n"), "-ERR request is too large|");
    }
    end();
}

static void
the_node_never_has_more_requests_than_it_can_end_in_a_turn(void)
{
    begin();
    crowd_connect();
    for (size_t i = 0; i < 200; i++)
        for (int n = 0; n < 120; n++)
            manual_send(&crowd[i], "incr a\n");
    manual_host_settle(&host);
    CHECK(played.count >= 16384 && played.count <= 16384 + 200);
    played.leaders[0] = 2;
    while (played.count > 0)
        finish(played.count - 1, NODE_NOT_LEADER, NULL);
    CHECK(turns_until_settled() >= 4);
    for (size_t i = 0; i < 200; i++)
        CHECK_EQ(strlen(manual_hear(&crowd[i])), 120 * strlen("-MOVED 15495 ::1:2|"));
    crowd_end();
}

static void
a_node_without_a_leader_is_told_where_a_member_is(void)
{
    begin();
    played.leaders[0] = 0;
    CHECK_STR(manual_ask(&client, "kiln.cluster locate 9 d:1\nkiln.cluster locate 2 d:14\n"),
              "-ERR a reason|+OK|");
    CHECK_HAS(manual_ask(&client, "kiln.cluster locate 2 nowhere\n"), "is not an address");
    CHECK_STR(played.change.member.peer_address, "d:14");
    end();
}

/* The cluster may have no users at all, so the client has done nothing wrong. */
static void
node_that_lacks_the_users_defers_long_commands(void)
{
    begin();
    played.lacks_users = true;
    CHECK_HAS(manual_ask(&client, "get a\n"), "-TRYAGAIN");
    CHECK_HAS(manual_ask(&client, "*11\r\n"), "-TRYAGAIN");
    CHECK(client.session == NULL);
    end();
}

TEST_MAIN("server_turns", TEST(idle_sessions_cost_nothing),
          TEST(a_long_pipeline_takes_turns_with_others),
          TEST(a_large_transaction_takes_turns_and_can_end_in_any),
          TEST(a_large_command_takes_turns), TEST(a_large_command_can_end_in_any_turn),
          TEST(many_watched_keys_take_turns), TEST(a_list_of_many_clients_takes_turns),
          TEST(clients_may_go_while_they_are_listed_or_killed),
          TEST(a_transaction_of_the_servers_commands_takes_turns), TEST(empty_lines_count_as_work),
          TEST(long_patterns_and_many_names_are_refused),
          TEST(the_node_never_has_more_requests_than_it_can_end_in_a_turn),
          TEST(a_node_without_a_leader_is_told_where_a_member_is),
          TEST(node_that_lacks_the_users_defers_long_commands))
