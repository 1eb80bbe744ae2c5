/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/replicabench_node.c -- the embedded nodes of replicabench.py.
 *
 *     replicabench_node reads RECORDS SECONDS ADDRESS ADDRESS ADDRESS
 *     replicabench_node writes RECORDS SECONDS ADDRESS ADDRESS ADDRESS
 *     replicabench_node large BYTES CACHE_BYTES ADDRESS PEER PEER
 *
 * `reads` runs three nodes and an embedded database with the same records.  It prints the random
 * gets per second of a follower and of the embedded database.  `writes` prints the commits per
 * second of one writer on a follower and on the leader.  `large` adds two waiting nodes, commits
 * one transaction, prints its number of records, and runs until it is killed.
 * Files go to the working directory.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln_cluster.h"

enum { SMALL_BYTES = 32, LARGE_BYTES = 1000, TXN_RECORDS = 100, TURNS = 20, WAIT_MS = 60000 };

#define CHECK(call) check(#call, call)

static void
check(const char *what, kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "replicabench_node: %s: %s\n", what, kiln_error_last()->text);
    _exit(1);
}

static kiln_node *
node_open(const char *path, const char *address, uint32_t flags)
{
    kiln_node_options options = KILN_NODE_OPTIONS_INIT;
    kiln_options database = KILN_OPTIONS_INIT;
    kiln_node *node;

    database.flags = KILN_SHARED;
    options.database = &database;
    options.listen = address;
    options.flags = flags;
    CHECK(kiln_node_open(path, &options, &node));
    return node;
}

/* Found a cluster with these three addresses, and lead its database. */
static kiln_db *
leader_open(char **addresses)
{
    kiln_node *node = node_open("leader", addresses[0], KILN_NODE_FOUND);
    kiln_db *db;

    CHECK(kiln_node_lead(node, NULL, 0, WAIT_MS));
    CHECK(kiln_node_add(node, addresses[1], 0, NULL));
    CHECK(kiln_node_add(node, addresses[2], 0, NULL));
    CHECK(kiln_node_db(node, "bench", KILN_CREATE, &db));
    CHECK(kiln_node_lead(node, "bench", KILN_LEAD_ASK, WAIT_MS));
    return db;
}

/* One transaction. */
static kiln_token
records_add(kiln_db *db, uint64_t count, size_t size, struct ftk_random *random)
{
    uint64_t words[LARGE_BYTES / 8];
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_token token;
    kiln_txn *txn;

    CHECK(kiln_record_new(&record));
    CHECK(kiln_txn_begin(db, KILN_WRITE, &txn));
    CHECK(kiln_container_define(txn, "item", &container));
    CHECK(kiln_field_define(txn, "value", KILN_BYTES, &field));
    while (count-- > 0) {
        uint64_t id = 0;

        for (size_t i = 0; i < size / 8; i++)
            words[i] = ftk_random_next(random);
        kiln_record_clear(record);
        CHECK(kiln_record_bytes(record, field, words, size));
        CHECK(kiln_record_add(txn, container, record, &id));
    }
    CHECK(kiln_txn_commit_token(txn, &token));
    kiln_record_free(record);
    return token;
}

/* Gets per second, in transactions of 100. */
static double
records_get(kiln_db *db, uint64_t count, double seconds, struct ftk_random *random)
{
    uint64_t begin_ns = ftk_clock_ns(), now_ns, gets = 0;
    kiln_record *record;

    CHECK(kiln_record_new(&record));
    do {
        kiln_container container;
        kiln_txn *txn;

        CHECK(kiln_txn_begin(db, KILN_READ_STALE, &txn));
        CHECK(kiln_container_find(txn, "item", &container));
        for (int i = 0; i < TXN_RECORDS; i++, gets++)
            CHECK(kiln_record_get(txn, container, 1 + ftk_random_below(random, count), record));
        kiln_txn_abort(txn);
        now_ns = ftk_clock_ns();
    } while ((double)(now_ns - begin_ns) < seconds * 1e9);
    kiln_record_free(record);
    return (double)gets * 1e9 / (double)(now_ns - begin_ns);
}

static void
reads(uint64_t count, double seconds, char **addresses, struct ftk_random *random)
{
    kiln_node *follower = node_open("follower", addresses[1], 0);
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *leader, *dbs[2];
    kiln_token token = {0};
    double rates[2] = {0};

    CHECK(kiln_cache_limit(UINT64_C(1) << 30));
    (void)node_open("third", addresses[2], 0);
    leader = leader_open(addresses);
    CHECK(kiln_node_db(follower, "bench", 0, &dbs[0]));
    options.flags = KILN_CREATE;
    CHECK(kiln_open("embedded", &options, &dbs[1]));
    for (uint64_t added = 0; added < count; added += 1000) {
        token = records_add(leader, 1000, SMALL_BYTES, random);
        (void)records_add(dbs[1], 1000, SMALL_BYTES, random);
    }
    CHECK(kiln_token_wait(dbs[0], token, WAIT_MS));
    for (int turn = 0; turn < 2 * TURNS; turn++)
        rates[turn % 2] += records_get(dbs[turn % 2], count, seconds / TURNS, random) / TURNS;
    printf("%.0f %.0f\n", rates[0], rates[1]);
}

/* Commits per second, of `count` records each. */
static double
records_commit(kiln_db *db, uint64_t count, double seconds, struct ftk_random *random)
{
    uint64_t begin_ns = ftk_clock_ns(), now_ns, commits = 0;

    do {
        (void)records_add(db, count, SMALL_BYTES, random);
        commits++;
        now_ns = ftk_clock_ns();
    } while ((double)(now_ns - begin_ns) < seconds * 1e9);
    return (double)commits * 1e9 / (double)(now_ns - begin_ns);
}

/* The turns are long, because the leader treats a recent writer's node as a writer for a while. */
static void
writes(uint64_t count, double seconds, char **addresses, struct ftk_random *random)
{
    enum { WRITE_TURNS = 4, PAUSE_NS = 400000000 };
    kiln_node *follower = node_open("follower", addresses[1], 0);
    double rates[2] = {0};
    kiln_db *dbs[2];

    (void)node_open("third", addresses[2], 0);
    dbs[1] = leader_open(addresses);
    CHECK(kiln_node_db(follower, "bench", 0, &dbs[0]));
    for (int turn = 0; turn < 2 * WRITE_TURNS; turn++) {
        ftk_clock_sleep_ns(PAUSE_NS);
        rates[turn % 2] +=
            records_commit(dbs[turn % 2], count, seconds / WRITE_TURNS, random) / WRITE_TURNS;
    }
    printf("%.0f %.0f\n", rates[0], rates[1]);
}

int
main(int argc, char **argv)
{
    uint64_t size = argc == 7 ? strtoull(argv[2], NULL, 10) : 0;
    struct ftk_random random;

    if (size == 0) {
        fprintf(stderr, "replicabench_node: see the top of its source for the arguments\n");
        return 2;
    }
    ftk_random_seed(&random, 1);
    if (strcmp(argv[1], "large") != 0) {
        (strcmp(argv[1], "reads") == 0 ? reads : writes)(size, strtod(argv[3], NULL), argv + 4,
                                                         &random);
        _exit(fflush(stdout) != 0); /* the nodes are still running */
    }
    CHECK(kiln_cache_limit(strtoull(argv[3], NULL, 10)));
    (void)records_add(leader_open(argv + 4), size / LARGE_BYTES, LARGE_BYTES, &random);
    printf("%" PRIu64 "\n", size / LARGE_BYTES);
    if (fflush(stdout) != 0)
        return 1;
    for (;;)
        pause();
}
