/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes are killed, frozen and stopped under load.  KILN_KILL_ROUNDS: of the first case (10).
 * KILN_DATABASE_KILLS: of each kind of node in the last case (2).
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tests/cluster/support/ledger.h"
#include "tests/cluster/support/traffic.h"

static int
by_size(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

/* The killed node is not always level when the next one dies: then it must vote while it lags. */
static void
killed_leaders_lose_nothing(void)
{
    const char *asked = getenv("KILN_KILL_ROUNDS");
    uint64_t rounds = asked != NULL ? strtoull(asked, NULL, 10) : test_rounds(10), *gaps_ms;
    struct ftk_random random = test_random();

    REQUIRE(rounds > 0);
    REQUIRE_OK(FTK_NEW_ARRAY(&gaps_ms, rounds));
    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    for (uint64_t round = 0; round < rounds; round++) {
        int leader = rig_leader();
        uint64_t killed_ns = ftk_clock_ns();

        rig_kill(leader);
        gaps_ms[round] =
            (traffic_advance(1 + ftk_random_below(&random, 200)) - killed_ns) / 1000000;
        rig_start(leader);
        if (ftk_random_below(&random, 2) == 0)
            rig_level(leader);
        traffic_advance(1 + ftk_random_below(&random, 200));
    }
    traffic_verify();
    qsort(gaps_ms, rounds, sizeof(*gaps_ms), by_size);
    printf("\n    %" PRIu64 " kills; gap: median %" PRIu64 " ms, worst %" PRIu64 " ms ", rounds,
           gaps_ms[rounds / 2], gaps_ms[rounds - 1]);
    ftk_free(gaps_ms);
    rig_close();
}

static void
all_nodes_killed_at_once_lose_nothing(void)
{
    struct ftk_random random = test_random();

    rig_open(NULL);
    rig_form();
    traffic_start(1000);
    for (uint64_t round = 0; round < test_rounds(3); round++) {
        int first = (int)ftk_random_below(&random, 3);

        for (int i = 0; i < 3; i++)
            rig_freeze(i);
        for (int i = 0; i < 3; i++)
            rig_kill(i);
        rig_start(first); /* any two have all that was acknowledged */
        rig_start((first + 1) % 3);
        traffic_advance(100);
        rig_start((first + 2) % 3);
        traffic_advance(1 + ftk_random_below(&random, 300));
    }
    traffic_verify();
    rig_close();
}

/* The read waits in the socket of a leader that does not know yet that it is none. */
static void
woken_leader_answers_no_stale_read(void)
{
    const uint64_t wait_ms = RIG_PATIENCE_MS;

    rig_open(NULL);
    rig_form();
    traffic_start(500);
    for (uint64_t round = 0; round < test_rounds(4); round++) {
        redisContext *connection;
        redisReply *reply = NULL;
        int leader, sent = 0;

        rig_write("SET news old");
        leader = rig_leader();
        RIG_REQUIRE_OK(redis_connect(wait_ms, rig_node(leader)->address, &connection));
        freeReplyObject(redisCommand(connection, "GET news"));
        rig_freeze(leader);
        rig_write("SET news new");
        traffic_advance(50);
        redisAppendCommand(connection, "GET news");
        RIG_REQUIRE(redisBufferWrite(connection, &sent) == REDIS_OK && sent, "GET is not sent");
        rig_thaw(leader);
        RIG_REQUIRE(redisGetReply(connection, (void **)&reply) == REDIS_OK, "no answer to GET");
        RIG_REQUIRE(reply->str != NULL && (redis_reply_defers(reply) || !strcmp(reply->str, "new")),
                    "the woken leader answers \"%s\"", reply->str != NULL ? reply->str : "nil");
        freeReplyObject(reply);
        redisFree(connection);
        rig_level(leader);
    }
    traffic_verify();
    rig_close();
}

/* A request may meet a connection that is just being closed; it has no answer, and no effect.  The
 * election time is long, so that a busy machine deposes no leader. */
static void
graceful_stops_leave_no_outcome_unknown(void)
{
    static const char *const options[] = {"--election", "3s", "--forward", "yes", NULL};
    struct traffic_findings findings;

    rig_open(options);
    rig_form();
    traffic_start(RIG_PATIENCE_MS);
    for (uint64_t round = 0; round < test_rounds(6); round++) {
        int place = (rig_leader() + (round % 3 == 2)) % 3;

        CHECK_EQ(rig_stop(place), 0);
        traffic_advance(100);
        rig_start(place);
        rig_level(place);
    }
    findings = traffic_verify();
    CHECK_EQ(findings.unknown, 0);
    CHECK_EQ(findings.unanswered_done, 0);
    rig_close();
}

/* The canary: data that go behind the clients' backs are missed. */
static void
judgement_notices_loss(void)
{
    struct traffic_findings findings;

    rig_open(NULL);
    rig_form();
    traffic_start(RIG_PATIENCE_MS);
    for (int i = 0; i < 20; i++) {
        rig_write("FLUSHALL");
        traffic_advance(10);
    }
    printf("\n    a report is expected here:");
    findings = traffic_judge();
    CHECK(findings.lost >= 3 * 100);
    CHECK(findings.histories > 0);
    rig_close();
}

struct killer {
    struct ftk_random random;
    bool embedded[3];
    uint64_t kills[2]; /* of kilnd, and of embedded nodes */
};

static void
killer_kill(struct killer *killer, int place)
{
    rig_kill(place);
    killer->kills[killer->embedded[place]]++;
}

/* The directory is taken over by either kind of node. */
static void
killer_restart(struct killer *killer, int place)
{
    killer->embedded[place] = ftk_random_below(&killer->random, 2) == 0;
    if (killer->embedded[place])
        ledger_embed(place);
    else
        rig_start(place);
}

static void
killer_round(struct killer *killer)
{
    uint64_t kind = ftk_random_below(&killer->random, 10);
    int place = (ledger_leader() + (kind == 0)) % 3;

    if (kind == 1) { /* all at once */
        for (place = 0; place < 3; place++)
            killer_kill(killer, place);
        for (place = 0; place < 3; place++)
            killer_restart(killer, place);
        return;
    }
    if (kind == 2 || kind == 3) { /* its commits are in doubt, and it may learn their outcomes */
        rig_ways_around("add", place, true, true);
        ledger_advance(20);
        ftk_clock_sleep_ns(ftk_random_below(&killer->random, 1500000000));
        rig_ways_around("del", place, true, true);
        ftk_clock_sleep_ns(ftk_random_below(&killer->random, 1000000000));
    }
    killer_kill(killer, place);
    ledger_advance(1 + ftk_random_below(&killer->random, kind == 4 ? 2500 : 100));
    killer_restart(killer, place);
    if (kind == 4 || kind == 5) { /* while it recovers, or installs a snapshot */
        ftk_clock_sleep_ns(ftk_random_below(&killer->random, 300000000));
        killer_kill(killer, place);
        killer_restart(killer, place);
    }
}

static void
databases_lose_no_transaction_through_kills(void)
{
    const char *asked = getenv("KILN_DATABASE_KILLS");
    uint64_t kills = asked != NULL ? strtoull(asked, NULL, 10) : 2;
    struct killer killer = {.random = test_random(), .embedded = {true}};

    rig_open(LEDGER_OPTIONS);
    if (!rig_network_begin())
        return;
    rig_form();
    ledger_start();
    while (killer.kills[false] < kills || killer.kills[true] < kills) {
        killer_round(&killer);
        ledger_advance(1 + ftk_random_below(&killer.random, 100));
        printf(".");
        fflush(stdout);
    }
    ledger_verify();
    printf("    kills: %" PRIu64 " of kilnd, %" PRIu64 " of embedded nodes\n", killer.kills[false],
           killer.kills[true]);
    rig_close();
}

TEST_MAIN("cluster_kills", TEST(killed_leaders_lose_nothing),
          TEST(all_nodes_killed_at_once_lose_nothing), TEST(woken_leader_answers_no_stale_read),
          TEST(graceful_stops_leave_no_outcome_unknown), TEST(judgement_notices_loss),
          TEST(databases_lose_no_transaction_through_kills))
