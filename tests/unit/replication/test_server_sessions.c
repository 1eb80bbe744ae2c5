/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_server_sessions.c -- clients of a real node, which is a cluster of
 * one.
 */
#include <stdio.h>

#include "tests/cluster/support/single_node.h"
#include "tests/support/test.h"

static struct single_node single;
static struct manual_client client, other;
static uint64_t heap_bytes;

static void
begin_with(bool found, struct server_options options)
{
    heap_bytes = ftk_mem_bytes();
    single_node_open(&single, found, options);
    manual_connect(&single.host, &client);
    manual_connect(&single.host, &other);
}

static void
begin(void)
{
    begin_with(true, (struct server_options){0});
}

static void
end(void)
{
    single_node_close(&single);
    manual_release(&client);
    manual_release(&other);
    CHECK_EQ(ftk_mem_bytes(), heap_bytes);
}

static void
send_value(size_t size)
{
    char line[32];

    snprintf(line, sizeof(line), "$%zu\r\n", size);
    manual_send(&client, line);
    REQUIRE_EQ(manual_send_value(&client, 0, size), size);
    manual_send(&client, "\r\n");
}

/* What the client has heard is `before`, a value of this size, and `behind`. */
static void
check_value(const char *before, size_t size, const char *behind)
{
    const char *heard = manual_hear(&client);
    size_t at = 0;

    REQUIRE_EQ(strlen(heard), strlen(before) + size + strlen(behind));
    CHECK_MEM(heard, before, strlen(before));
    for (heard += strlen(before); at < size && (uint8_t)heard[at] == manual_value_byte(at);)
        at++;
    CHECK_EQ(at, size);
    CHECK_STR(heard + size, behind);
}

/* ---- pipelines ---- */

static uint64_t
applies(void)
{
    struct node_status status;

    node_status(single.node, &status);
    return status.applies;
}

/* In its entry the other would be told to try again; in its job it would be answered no sooner. */
static void
a_request_that_can_be_much_work_has_an_entry_and_a_job_of_its_own(void)
{
    uint64_t before;

    begin();
    CHECK_STR(manual_ask(&client, "setrange a 5699 x\nmulti\nset a2{a} 1\n"), ":5700|+OK|+QUEUED|");
    for (int n = 0; n < 5; n++)
        CHECK_STR(manual_ask(&client, "lcs a a len\n"), "+QUEUED|");
    before = applies();
    manual_send(&client, "exec\n");
    manual_send(&other, "set b 1\n");
    CHECK_STR(manual_hear(&other), "+OK|");
    CHECK_HAS(manual_hear(&client), "-ERR the request is more work");
    CHECK_EQ(applies() - before, 2);
    CHECK_STR(manual_ask(&client, "exists a2{a}\n"), ":0|");
    end();
}

static bool (*run_a_job)(void *context);

static bool
run_jobs_until_answered(void *context)
{
    return client.heard.size == 0 && run_a_job(context);
}

/* The blind write is acknowledged, and then no job runs for so long, nor when `next` arrives. */
static const char *
ask_before_apply(const char *write, uint64_t ms, const char *next)
{
    uint64_t before = applies();

    run_a_job = single.host.work;
    single.host.work = run_jobs_until_answered;
    manual_send(&client, write);
    manual_host_settle(&single.host);
    manual_host_pass(&single.host, ms);
    manual_send(&client, next);
    manual_host_settle(&single.host);
    REQUIRE(client.heard.size > 0 && applies() == before);
    single.host.work = run_a_job;
    return manual_hear(&client);
}

static void
a_key_expires_while_its_write_waits_to_be_applied(void)
{
    begin();
    CHECK_STR(ask_before_apply("set a 1 px 20\n", 100, "get a\n"), "+OK|$-1|");
    CHECK_STR(ask_before_apply("set a 1 px 200\n", 100, "get a\n"), "+OK|$1|1|");
    end();
}

static void
info_counts_the_keys_that_its_connection_has_written(void)
{
    const char *heard;

    begin();
    heard = ask_before_apply("set a 1\n", 0, "info\n");
    CHECK_HAS(heard, "db0:keys=1,");
    CHECK_HAS(heard, "blocked_clients:0|");
    end();
}

/* One command on one of a few counters, and the reply that it must have. */
static void
draw_command(struct ftk_random *random, unsigned counters[4], struct ftk_buffer *sent,
             struct ftk_buffer *wanted)
{
    unsigned key = (unsigned)ftk_random_below(random, 4), *counter = &counters[key];

    switch (ftk_random_below(random, 8)) {
    case 0:
        ftk_buffer_printf(sent, "*2\r\n$4\r\nINCR\r\n$1\r\n%u\r\n", key);
        ftk_buffer_printf(wanted, ":%u|", ++*counter);
        break;
    case 1:
        ftk_buffer_printf(sent, "watch %u\nmulti\nincr %u\necho x\nexec\n", key, key);
        ftk_buffer_printf(wanted, "+OK|+OK|+QUEUED|+QUEUED|*2|:%u|$1|x|", ++*counter);
        break;
    case 2:
        ftk_buffer_printf(sent, "ping\n");
        ftk_buffer_printf(wanted, "+PONG|");
        break;
    case 3:
        ftk_buffer_printf(sent, "%s\ndbsize\n", *counter % 2 ? "readonly" : "readwrite");
        ftk_buffer_printf(wanted, "+OK|:4|");
        break;
    default:
        ftk_buffer_printf(sent, "get %u\n", key);
        ftk_buffer_printf(wanted, "$6|%u|", *counter);
    }
}

static void
a_pipeline_is_answered_as_if_one_by_one(void)
{
    struct ftk_random random = test_random();
    struct ftk_buffer sent = {0}, wanted = {0};
    unsigned counters[4] = {100000, 100000, 100000, 100000};

    begin();
    manual_ask(&client, "set 0 100000\nset 1 100000\nset 2 100000\nset 3 100000\n");
    for (int i = 0; i < 5000; i++)
        draw_command(&random, counters, &sent, &wanted);
    for (size_t at = 0; at < sent.size;) {
        size_t size = 1 + (size_t)ftk_random_below(&random, 60);

        size = size < sent.size - at ? size : sent.size - at;
        session_receive(client.session, (struct ftk_span){sent.bytes + at, size});
        at += size;
        for (uint64_t turns = ftk_random_below(&random, 12); turns > 0; turns--) {
            server_turn(single.host.server);
            if (ftk_random_below(&random, 2) == 0)
                single.host.work(&single);
        }
    }
    CHECK(strcmp(manual_hear(&client), (char *)wanted.bytes) == 0);
    ftk_buffer_release(&sent);
    ftk_buffer_release(&wanted);
    end();
}

static void
replies_can_be_switched_off(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "client reply off\nincr a\nnonsense\nclient reply on\n"
                                  "client reply skip\nincr a\nincr a\n"),
              "+OK|:3|");
    end();
}

static void
each_request_has_the_protocol_of_its_time(void)
{
    begin();
    manual_ask(&client, "hello 3\n");
    CHECK_STR(manual_ask(&client, "get a\nreset\nget a\n"), "_|+RESET|$-1|");
    end();
}

/* ---- transactions ---- */

static void
a_watched_key_that_changes_voids_the_transaction(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "watch a\nwatch b\n"), "+OK|+OK|");
    CHECK_STR(manual_ask(&other, "set a 1\n"), "+OK|");
    CHECK_STR(manual_ask(&client, "multi\nset b 2\nexec\nget b\n"), "+OK|+QUEUED|*-1|$-1|");
    CHECK_STR(manual_ask(&client, "multi\nset b 2\nexec\n"), "+OK|+QUEUED|*1|+OK|");
    CHECK_STR(manual_ask(&client, "watch a\ndel a\nmulti\nping\nexec\n"),
              "+OK|:1|+OK|+QUEUED|*-1|");
    CHECK_STR(manual_ask(&client, "watch a\nset a 1\nunwatch\nmulti\nget a\nexec\n"),
              "+OK|+OK|+OK|+OK|+QUEUED|*1|$1|1|");
    end();
}

static void
a_queued_command_has_no_effect_without_exec(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "multi\nclient setname a\ndiscard\nclient getname\n"),
              "+OK|+QUEUED|+OK|$-1|");
    CHECK_STR(manual_ask(&client, "multi\nclient setname a\nincr a\nclient getname\nexec\n"),
              "+OK|+QUEUED|+QUEUED|+QUEUED|*3|+OK|:1|$1|a|");
    CHECK_HAS(manual_ask(&client, "watch a\nmulti\nclient setname b\nexec\n"),
              "-ERR Command not allowed inside a transaction|-EXECABORT");
    end();
}

static void
a_transaction_cannot_hold_the_loop_with_local_replies(void)
{
    begin();
    manual_ask(&client, "multi\nset a 1\n");
    for (int i = 0; i < 1000; i++)
        manual_ask(&client, "command\n");
    CHECK_STR(manual_ask(&client, "exec\nget a\n"),
              "-EXECABORT Transaction discarded because of: request is too large|$-1|");
    end();
}

static void
a_request_id_is_done_once(void)
{
    static const char transaction[] = "multi\nincr a\nkiln.once me 2 exec\n";

    begin();
    CHECK_STR(manual_ask(&client, "kiln.once me 1 incr a\n"), ":1|");
    CHECK_STR(manual_ask(&other, "kiln.once me 1 incr a\nkiln.once you 1 incr a\n"), ":1|:2|");
    CHECK_STR(manual_ask(&client, transaction), "+OK|+QUEUED|*1|:3|");
    CHECK_STR(manual_ask(&other, transaction), "+OK|+QUEUED|*1|:3|");
    CHECK_STR(manual_ask(&client, "kiln.once me 3 kiln.once me 4 incr a\n"),
              "-ERR this command takes no request id|");
    end();
}

static void
keys_may_cross_slots_when_that_is_allowed(void)
{
    begin_with(true, (struct server_options){.cross_slot = true});
    CHECK_STR(manual_ask(&client, "mset a 1 b 2\nmulti\ndel a\nget b\nexec\n"),
              "+OK|+OK|+QUEUED|+QUEUED|*2|:1|$1|2|");
    end();
}

/* ---- large requests and replies ---- */

static void
a_large_value_goes_in_and_out_in_pieces(void)
{
    begin();
    manual_send(&client, "*4\r\n$3\r\nSET\r\n$1\r\na\r\n");
    send_value(5000001);
    CHECK_STR(manual_ask(&client, "$2\r\nNX\r\nstrlen a\n"), "+OK|:5000001|");
    client.deaf = true;
    manual_send(&client, "get a\nping\n");
    manual_host_settle(&single.host);
    CHECK(client.queued > 0 && client.queued < (2 << 20));
    CHECK_STR(manual_ask(&other, "set a small\n"), "+OK|");
    client.deaf = false;
    manual_drain(&client);
    check_value("$5000001|", 5000001, "|+PONG|");
    end();
}

/* As libraries do it: nothing is read until all is sent. */
static void
send_pipeline_behind_a_large_reply(uint64_t client_bytes_max)
{
    begin_with(true, (struct server_options){.client_bytes_max = client_bytes_max});
    manual_send(&client, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n");
    send_value(5000001);
    CHECK_STR(manual_hear(&client), "+OK|");
    client.deaf = true;
    manual_send(&client, "get a\n");
    for (int i = 0; i < 20000; i++)
        manual_send(&client, "strlen b\n");
    manual_host_pass(&single.host, 100);
    REQUIRE(client.session != NULL);
}

static void
a_large_reply_holds_up_no_pipeline_whose_replies_fit(void)
{
    send_pipeline_behind_a_large_reply(256 << 20);
    CHECK(!client.paused);
    CHECK_EQ(client.queued, strlen("$5000001\r\n\r\n") + 5000001 + 20000 * strlen(":0\r\n"));
    end();
    send_pipeline_behind_a_large_reply(16 << 20);
    CHECK(client.paused && client.queued < (4 << 20));
    end();
}

static void
large_values_can_be_queued_and_have_request_ids(void)
{
    begin();
    manual_send(&client, "multi\n*5\r\n$4\r\nMSET\r\n$4\r\n{k}1\r\n");
    send_value(300000);
    manual_send(&client, "$4\r\n{k}2\r\n");
    send_value(4 << 16);
    manual_send(&client, "get {k}2\nexec\n");
    check_value("+OK|+QUEUED|+QUEUED|*2|+OK|$262144|", 4 << 16, "|");
    for (int i = 0; i < 2; i++) {
        manual_send(
            &client,
            "*6\r\n$9\r\nKILN.ONCE\r\n$1\r\nc\r\n$1\r\n1\r\n$6\r\nAPPEND\r\n$4\r\n{k}1\r\n");
        send_value(200000);
        CHECK_STR(manual_hear(&client), ":500000|");
    }
    end();
}

static void
a_request_of_many_small_parts_is_staged_whole(void)
{
    begin();
    manual_send(&client, "multi\n");
    for (int i = 0; i < 40; i++) {
        manual_send(&client, "*3\r\n$6\r\nAPPEND\r\n$1\r\na\r\n");
        send_value(100000);
    }
    manual_hear(&client);
    CHECK_HAS(manual_ask(&client, "exec\nstrlen a\n"), ":3900000|:4000000|:4000000|");
    end();
}

static void
an_argument_that_is_too_large_is_skipped(void)
{
    uint64_t bytes;

    begin();
    manual_send(&client, "*2\r\n$4\r\nECHO\r\n$70000000\r\n");
    bytes = ftk_mem_bytes();
    manual_send_value(&client, 0, 70000000);
    CHECK(ftk_mem_bytes() < bytes + (1 << 20));
    CHECK_STR(manual_ask(&client, "\r\nping\n"), "-ERR request is too large|+PONG|");
    manual_send(&client, "*2\r\n$4\r\nECHO\r\n");
    send_value(3000000);
    CHECK_STR(manual_hear(&client), "-ERR request is too large|");
    end();
}

/* ---- who may speak ---- */

static void
a_password_is_asked_for(void)
{
    begin_with(true, (struct server_options){.password = "secret"});
    CHECK_STR(manual_ask(&client, "get a\nping\nkiln.once a 1 incr a\n"),
              "-NOAUTH Authentication required.|-NOAUTH Authentication required.|"
              "-NOAUTH Authentication required.|");
    CHECK_HAS(manual_ask(&client, "hello 3\n"), "-NOAUTH HELLO must be called");
    CHECK(strchr(manual_ask(&client, "auth ''\nauth secre\nauth secrets\nauth \"secret\\x00\"\n"
                                     "auth Secret\nauth root secret\n"),
                 '+') == NULL);
    CHECK_STR(manual_ask(&client, "auth secret\nget a\nreset\nget a\n"),
              "+OK|$-1|+RESET|-NOAUTH Authentication required.|");
    CHECK_HAS(manual_ask(&client, "hello 3 auth default secret\n"), "%7|");
    CHECK_STR(manual_ask(&other, "*11\r\n"),
              "-ERR Protocol error: unauthenticated multibulk length|");
    CHECK(other.session == NULL);
    end();
}

static void
a_web_page_gets_no_command_through(void)
{
    begin();
    manual_ask(&client, "POST / HTTP/1.1\r\nset a 1\r\n");
    CHECK(client.session == NULL);
    manual_release(&client);
    manual_connect(&single.host, &client);
    manual_ask(&client, "PUT / HTTP/1.1\r\nHost: localhost\r\n\r\nset a 1\r\n");
    CHECK(client.session == NULL);
    CHECK_STR(manual_ask(&other, "get a\n"), "$-1|");
    end();
}

static void
a_protocol_error_comes_behind_the_earlier_replies(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "incr a\n*1\r\n:1\r\nincr a\n"),
              ":1|-ERR Protocol error: expected '$', got ':'|");
    CHECK(client.session == NULL && client.flushed);
    end();
}

static void
a_client_can_kill_another_and_stop_the_node(void)
{
    begin();
    manual_send(&other, "set a 1\n");
    CHECK_STR(manual_ask(&client, "client kill type normal\n"), ":1|");
    CHECK(other.session == NULL);
    CHECK_STR(manual_ask(&client, "shutdown nosave\n"), "");
    CHECK(single.host.shutdown && client.session == NULL);
    end();
}

static void
no_setting_pretends_to_change(void)
{
    begin();
    CHECK_STR(manual_ask(&client, "config get HEART* save\n"),
              "*4|$4|save|$0||$9|heartbeat|$4|50ms|");
    CHECK_STR(manual_ask(&client, "config set save '' appendonly yes\n"), "+OK|");
    CHECK_HAS(manual_ask(&client, "config set appendonly no\n"), "can't set immutable config");
    end();
}

static void
a_node_that_waits_to_be_joined_says_so(void)
{
    begin_with(false, (struct server_options){0});
    CHECK_STR(
        manual_ask(&client, "set a 1\nreadonly\nget a\nkiln.cluster remove 1\ncluster slots\n"),
        "-CLUSTERDOWN Hash slot not served|+OK|-CLUSTERDOWN Hash slot not served|"
        "-CLUSTERDOWN Hash slot not served|*0|");
    CHECK_HAS(manual_ask(&client, "kiln.node\n"), "|id:0\nuuid:");
    CHECK_HAS(manual_ask(&client, "kiln.cluster status\n"), "node id=0 role=follower leader=0 ");
    CHECK_HAS(manual_ask(&client, "cluster nodes\n"), " 127.0.0.1:7379@17379 myself,master - ");
    CHECK_HAS(manual_ask(&client, "info\n"), "raft_node_state:waiting|");
    end();
}

/* A hundred ranges of 2 MB each, all submitted in one go. */
static void
large_replies_count_before_more_are_made(void)
{
    char line[1100];
    uint64_t before;

    begin_with(true, (struct server_options){.client_bytes_max = 32 << 20});
    for (int i = 0; i < 2000; i++) {
        snprintf(line, sizeof(line), "kiln.put c %01000d v\n", i);
        manual_send(&client, line);
    }
    manual_hear(&client);
    before = ftk_mem_bytes();
    other.deaf = true;
    for (int i = 0; i < 100; i++)
        manual_send(&other, "kiln.range c - +\n");
    CHECK_STR(manual_ask(&client, "kiln.count c\n"), ":2000|");
    CHECK(ftk_mem_bytes() < before + (64 << 20));
    CHECK_HAS(manual_ask(&client, "info stats\n"), "evicted_clients:1|");
    end();
}

TEST_MAIN("server_sessions", TEST(a_key_expires_while_its_write_waits_to_be_applied),
          TEST(info_counts_the_keys_that_its_connection_has_written),
          TEST(a_pipeline_is_answered_as_if_one_by_one),
          TEST(a_request_that_can_be_much_work_has_an_entry_and_a_job_of_its_own),
          TEST(replies_can_be_switched_off), TEST(each_request_has_the_protocol_of_its_time),
          TEST(a_watched_key_that_changes_voids_the_transaction),
          TEST(a_queued_command_has_no_effect_without_exec),
          TEST(a_transaction_cannot_hold_the_loop_with_local_replies),
          TEST(a_request_id_is_done_once), TEST(large_replies_count_before_more_are_made),
          TEST(keys_may_cross_slots_when_that_is_allowed),
          TEST(a_large_value_goes_in_and_out_in_pieces),
          TEST(a_large_reply_holds_up_no_pipeline_whose_replies_fit),
          TEST(large_values_can_be_queued_and_have_request_ids),
          TEST(a_request_of_many_small_parts_is_staged_whole),
          TEST(an_argument_that_is_too_large_is_skipped), TEST(a_password_is_asked_for),
          TEST(a_web_page_gets_no_command_through),
          TEST(a_protocol_error_comes_behind_the_earlier_replies),
          TEST(a_client_can_kill_another_and_stop_the_node), TEST(no_setting_pretends_to_change),
          TEST(a_node_that_waits_to_be_joined_says_so))
