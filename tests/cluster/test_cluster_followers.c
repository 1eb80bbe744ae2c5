/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/test_cluster_followers.c -- write transactions on followers, with real nodes. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/db/txn.h"
#include "ftk/clock.h"
#include "ftk/thread.h"
#include "kiln_client.h"
#include "tests/cluster/support/embedded.h"

enum { TRIES = 50, MIB = 1 << 20, RECORDS = 3000 };

typedef kiln_status change_function(kiln_txn *txn, int argument);

static void
cluster_open(int count, uint32_t flags)
{
    static kiln_options options;

    embedded_open();
    options = *embedded_options.database;
    options.flags |= KILN_SHARED | flags;
    embedded_options.database = &options;
    embedded_found(count);
}

/* A busy machine may cause an election at any time, so an interrupted transaction runs again. */
static kiln_status
transact(kiln_db *db, change_function *change, int argument)
{
    kiln_status status = KILN_NOT_LEADER;
    kiln_txn *txn;

    for (int tries = 0; tries < TRIES && status == KILN_NOT_LEADER; tries++) {
        status = kiln_txn_begin(db, KILN_WRITE, &txn);
        if (status != KILN_OK)
            return status;
        status = change(txn, argument);
        if (status == KILN_OK)
            status = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
    return status;
}

/* ---- changes ---- */

static int
counter_read(kiln_txn *txn)
{
    kiln_slice value;
    kiln_coll coll;
    int count = 0;

    if (kiln_coll_open(txn, "keys", 0, &coll) == KILN_OK &&
        kiln_get(txn, coll, "count", 5, &value) == KILN_OK)
        memcpy(&count, value.data, sizeof(count));
    return count;
}

static int
counter_of(kiln_db *db, bool linearizable)
{
    kiln_txn *txn;
    int count;

    REQUIRE_OK(linearizable ? kiln_txn_begin_linearizable(db, &txn)
                            : kiln_txn_begin(db, KILN_READ_STALE, &txn));
    count = counter_read(txn);
    kiln_txn_abort(txn);
    return count;
}

static kiln_status
counter_add(kiln_txn *txn, int amount)
{
    int count = counter_read(txn) + amount;
    kiln_coll coll;
    kiln_status status = kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll);

    return status != KILN_OK ? status : kiln_put(txn, coll, "count", 5, &count, sizeof(count), 0);
}

static kiln_status
fill(kiln_txn *txn, int mib)
{
    static const char value[500] = "filler";
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, "filler", KILN_COLL_CREATE, &coll));
    for (uint32_t i = 0; i < (size_t)mib * MIB / sizeof(value); i++)
        FTK_TRY(kiln_put(txn, coll, (uint32_t[]){i * 2654435761u, (uint32_t)mib}, 8, value,
                         sizeof(value), 0));
out:
    return rc;
}

static int
source_read(void *context, void *buffer, size_t size)
{
    uint64_t *left = context;

    memset(buffer, (int)(*left / 4096), size);
    if (*left < size)
        return 1;
    *left -= size;
    return 0;
}

/* More records than the window, savepoints around them, and a large value that is given up. */
static kiln_status
mixture(kiln_txn *txn, int mib)
{
    uint64_t size = (uint64_t)mib * MIB + 17;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(counter_add(txn, 1));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(counter_add(txn, 100));
    FTK_TRY(fill(txn, 1));
    FTK_TRY(kiln_savepoint_rollback(txn));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(fill(txn, 2));
    FTK_TRY(kiln_coll_open(txn, "large", KILN_COLL_CREATE, &coll));
    rc = kiln_value_write(txn, coll, "no", 2, size, source_read, &(uint64_t){size / 2});
    FTK_TRY(rc == FTK_CANCELED ? FTK_OK : rc == FTK_OK ? FTK_STATE : rc);
    FTK_TRY(kiln_put(txn, coll, "small", 5, "", 0, 0));
    FTK_TRY(kiln_value_write(txn, coll, "yes", 3, size, source_read, &(uint64_t){size}));
    rc = kiln_delete(txn, coll, "small", 5);
out:
    return rc;
}

/* With `round` 0, add the records.  Otherwise change every 7th. */
static kiln_status
records_write(kiln_txn *txn, int round)
{
    kiln_container container;
    kiln_record *record = NULL;
    kiln_field field;
    ftk_status rc;

    FTK_TRY(kiln_container_define(txn, "orders", &container));
    FTK_TRY(kiln_field_define(txn, "amount", KILN_INT, &field));
    FTK_TRY(kiln_record_new(&record));
    for (int i = round % 7; i < RECORDS; i += round == 0 ? 1 : 7) {
        kiln_record_clear(record);
        FTK_TRY(kiln_record_int(record, field, round * RECORDS + i));
        FTK_TRY(round == 0 ? kiln_record_add(txn, container, record, &(uint64_t){0})
                           : kiln_record_update(txn, container, (uint64_t)i + 1, record));
    }
out:
    kiln_record_free(record);
    return rc;
}

static kiln_status
index_define(kiln_txn *txn, int flags)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "by_amount", 0, &part, 1, (uint32_t)flags};
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, "orders", &options.container));
    FTK_TRY(kiln_field_define(txn, "amount", KILN_INT, &part.field));
    rc = kiln_index_define(txn, &options, &(kiln_index){0});
out:
    return rc;
}

/* It ends with operations that only a faulty follower would send. */
static kiln_status
malformed(kiln_txn *txn, int kind)
{
    static const uint8_t ops[][6] = {{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
                                     {OP_PUT, 99, 1, 1, 'k', 'v'}, /* there is no such collection */
                                     {OP_DELETE, 1, 3, 'n', 'o', 't'},  /* or key */
                                     {OP_PUT, 1, 1, 100, 'k', 'v'},     /* truncated */
                                     {OP_LARGE, 1, 1, 0xff, 0x7f, 'k'}, /* the value never comes */
                                     {OP_RELEASE, OP_ROLLBACK, 0, 0, 0, 0}};
    ftk_status rc;

    FTK_TRY(counter_add(txn, 1000));
    FTK_TRY(fill(txn, kind % 2));
    FTK_TRY(txn_log_reserve(txn, sizeof(ops[0])));
    memcpy(txn->writer.ops + txn->writer.ops_size, ops[kind], sizeof(ops[0]));
    txn->writer.ops_size += sizeof(ops[0]);
out:
    return rc;
}

/* ---- cases ---- */

static void
every_kind_of_change_commits_on_a_follower_and_a_read_replica(void)
{
    kiln_token token;
    kiln_txn *txn;

    cluster_open(3, 0);
    REQUIRE_OK(kiln_node_lead(embedded[0].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
    REQUIRE_OK(kiln_node_demote(embedded[0].node, 3));
    for (int n = 1; n < 3; n++) {
        REQUIRE_OK(transact(embedded[n].db, mixture, 3));
        CHECK_EQ(counter_of(embedded[n].db, false), n);
        CHECK_EQ(counter_of(embedded[3 - n].db, true), n);
    }
    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    (void)fill(txn, 3);
    kiln_txn_abort(txn);
    REQUIRE_OK(transact(embedded[1].db, records_write, 0));
    REQUIRE_OK(transact(embedded[2].db, index_define, KILN_BACKGROUND));
    CHECK_OK(kiln_tasks_wait(embedded[2].db, EMBEDDED_WAIT_MS));
    do
        REQUIRE_OK(kiln_txn_begin(embedded[2].db, KILN_WRITE, &txn));
    while (kiln_txn_commit_token(txn, &token) == KILN_NOT_LEADER);
    CHECK_OK(kiln_token_wait(embedded[2].db, token, 0));
    CHECK_OK(kiln_token_wait(embedded[1].db, token, EMBEDDED_WAIT_MS));
    embedded_check_equal(0);
    embedded_close();
}

static void
counting_run(void *context)
{
    for (int i = 0; i < 40; i++)
        CHECK_OK(transact(context, counter_add, 1));
}

static void
writers_on_all_replicas_are_counted_exactly_through_changes_of_leader(void)
{
    struct ftk_thread threads[6];

    cluster_open(3, 0);
    for (int i = 0; i < 6; i++)
        REQUIRE_OK(ftk_thread_start(&threads[i], "writer", counting_run, embedded[i % 3].db));
    for (int n = 1; n < 4; n++) {
        while (counter_of(embedded[0].db, true) < 50 * n)
            ftk_clock_sleep_ns(2000000);
        embedded_lead(n % 3);
    }
    for (int i = 0; i < 6; i++)
        ftk_thread_join(&threads[i]);
    CHECK_EQ(counter_of(embedded[1].db, true), 240);
    embedded_check_equal(0);
    embedded_close();
}

/* The same change takes the next sequence, so only the void commit keeps the two apart. */
static void
isolated_follower_blocks_nobody_and_learns_that_its_commit_is_lost(void)
{
    kiln_txn_options options = {.size = sizeof(options), .kind = KILN_WRITE, .timeout_ms = 60};
    kiln_txn *txn, *other;
    kiln_status status;
    kiln_token token;

    cluster_open(3, 0);
    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    REQUIRE_OK(counter_add(txn, 1));
    embedded_isolate(1, true);
    status = kiln_txn_commit_token(txn, &token);
    CHECK(status == KILN_IN_DOUBT || status == KILN_NOT_LEADER);
    CHECK_STATUS(kiln_txn_begin_with(embedded[1].db, &options, &other), KILN_TIMEOUT);
    REQUIRE_OK(transact(embedded[2].db, counter_add, 1));
    embedded_isolate(1, false);
    for (int n = 0; n < 3 && status == KILN_IN_DOUBT; n++)
        CHECK_STATUS(kiln_token_wait(embedded[n].db, token, EMBEDDED_WAIT_MS), KILN_NOTFOUND);
    REQUIRE_OK(transact(embedded[1].db, counter_add, 1));
    CHECK_EQ(counter_of(embedded[1].db, false), 2);
    embedded_check_equal(0);
    embedded_close();
}

static void
commit_gets_a_definite_result_when_the_leader_is_lost(void)
{
    kiln_status status;
    kiln_txn *txn;

    cluster_open(3, 0);
    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    REQUIRE_OK(counter_add(txn, 1));
    embedded_isolate(0, true);
    status = kiln_txn_commit(txn);
    CHECK(status == KILN_NOT_LEADER || status == KILN_OK);
    REQUIRE_OK(transact(embedded[2].db, counter_add, 10));
    CHECK_EQ(counter_of(embedded[2].db, false), 10 + (status == KILN_OK));
    embedded_isolate(0, false);
    REQUIRE_OK(transact(embedded[0].db, counter_add, 10));
    embedded_check_equal(1);
    embedded_close();
}

/* A follower applies nothing while its writer is open, and that writer's records are in the log. */
static void
linearizable_reader_does_not_wait_for_a_large_writer_on_its_follower(void)
{
    kiln_txn *txn;

    cluster_open(3, 0);
    REQUIRE_OK(transact(embedded[1].db, counter_add, 1));
    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    REQUIRE_OK(counter_add(txn, 1));
    if (fill(txn, 8) == KILN_OK) { /* else an election has ended the loan */
        kiln_txn *reader;
        kiln_status status = kiln_txn_begin_linearizable(embedded[1].db, &reader);

        if (status == KILN_OK) {
            CHECK_EQ(counter_read(reader), 1);
            kiln_txn_abort(reader);
        }
        CHECK(kiln_txn_commit(txn) == KILN_NOT_LEADER || status == KILN_OK);
    } else {
        kiln_txn_abort(txn);
    }
    embedded_check_equal(0);
    embedded_close();
}

static void
leader_closes_and_a_database_is_dropped_during_a_loan(void)
{
    kiln_status status;
    kiln_txn *txn;

    cluster_open(3, 0);
    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    REQUIRE_OK(counter_add(txn, 100));
    (void)fill(txn, 2);
    embedded_stop(0);
    status = kiln_txn_commit(txn);
    CHECK(status == KILN_NOT_LEADER || status == KILN_OK);
    embedded_restart(0);
    REQUIRE_OK(transact(embedded[1].db, counter_add, 1));
    CHECK_EQ(counter_of(embedded[1].db, false), status == KILN_OK ? 101 : 1);
    embedded_check_equal(0);

    REQUIRE_OK(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn));
    (void)fill(txn, 3);
    CHECK_OK(kiln_close(embedded[0].db));
    embedded[0].db = NULL;
    REQUIRE_OK(kiln_node_db_drop(embedded[1].node, "shop"));
    CHECK_STATUS(kiln_txn_commit(txn), KILN_NOT_LEADER);
    embedded_close();
}

static void
malformed_records_are_refused_and_harm_nothing(void)
{
    cluster_open(3, 0);
    REQUIRE_OK(transact(embedded[1].db, counter_add, 1));
    for (int kind = 0; kind < 6; kind++) {
        CHECK_STATUS(transact(embedded[1].db, malformed, kind), KILN_STATE);
        CHECK(strstr(kiln_error_last()->text, "the leader refused") != NULL);
        REQUIRE_OK(transact(embedded[kind % 3].db, counter_add, 1));
    }
    CHECK_EQ(counter_of(embedded[2].db, true), 7);
    embedded_check_equal(0);
    embedded_close();
}

/* A follower changes records between any two steps, and so between each scan and its keys. */
static void
index_build_finishes_although_a_follower_commits_after_every_step(void)
{
    bool more = true;
    int round = 0;

    cluster_open(2, KILN_MANUAL_TASKS);
    REQUIRE_OK(transact(embedded[1].db, records_write, 0));
    REQUIRE_OK(transact(embedded[1].db, index_define, KILN_BACKGROUND));
    while (more && ++round < 200) {
        embedded_lead(0);
        if (kiln_tasks_step(embedded[0].db, 500, &more) != KILN_OK)
            more = true;
        REQUIRE_OK(transact(embedded[1].db, records_write, round));
    }
    CHECK(!more);
    embedded_check_equal(0);
    embedded_close();
}

static void
attached_client_writes_and_reads_sql_on_a_follower(void)
{
    kiln_client_call call;
    kiln_client *client;
    kiln_reply *reply;
    static const char *const texts[] = {"CREATE TABLE notes(text TEXT)",
                                        "INSERT INTO notes VALUES ('a')", "SELECT * FROM notes"};

    cluster_open(2, 0);
    REQUIRE_OK(kiln_client_attach(embedded[1].db, NULL, &client));
    kiln_client_call_init(&call);
    for (int i = 0; i < 3; i++) {
        kiln_status status = KILN_NOT_LEADER;

        call.flags = i < 2 ? KILN_CLIENT_WRITE : 0;
        for (int tries = 0; tries < TRIES && status == KILN_NOT_LEADER; tries++) {
            status = kiln_client_sql(client, texts[i], NULL, 0, &call, &reply);
            kiln_client_reply_free(reply);
        }
        CHECK_OK(status);
    }
    kiln_client_close(client);
    embedded_check_equal(0);
    embedded_close();
}

static void
dropped_database_refuses_writers_at_once(void)
{
    kiln_txn *txn;

    cluster_open(2, 0);
    REQUIRE_OK(transact(embedded[1].db, counter_add, 1));
    REQUIRE_OK(kiln_node_db_drop(embedded[1].node, "shop"));
    CHECK_STATUS(kiln_txn_begin(embedded[1].db, KILN_WRITE, &txn), KILN_NOT_LEADER);
    CHECK(strstr(kiln_error_last()->text, "dropped") != NULL);
    embedded_close();
}

static void
commit_wakes_a_waiter_on_every_replica(void)
{
    cluster_open(3, 0);
    for (int writer = 0; writer < 3; writer++) {
        struct pollfd events[3];
        uint64_t seen[3];
        kiln_txn *txn;

        for (int n = 0; n < 3; n++) {
            REQUIRE_OK(kiln_txn_begin_linearizable(embedded[n].db, &txn));
            seen[n] = kiln_txn_id(txn);
            kiln_txn_abort(txn);
            events[n].events = POLLIN;
            REQUIRE_OK(kiln_commit_wait(embedded[n].db, seen[n], 0, &events[n].fd));
        }
        REQUIRE_OK(transact(embedded[writer].db, counter_add, 1));
        for (int n = 0; n < 3; n++) {
            CHECK_EQ(poll(&events[n], 1, EMBEDDED_WAIT_MS), 1);
            CHECK_EQ(close(events[n].fd), 0);
            for (int count = writer; count == writer;) { /* an election may wake it earlier */
                REQUIRE_OK(kiln_commit_wait(embedded[n].db, seen[n], EMBEDDED_WAIT_MS, NULL));
                REQUIRE_OK(kiln_txn_begin(embedded[n].db, KILN_READ_STALE, &txn));
                REQUIRE(kiln_txn_id(txn) > seen[n]);
                seen[n] = kiln_txn_id(txn);
                count = counter_read(txn);
                kiln_txn_abort(txn);
            }
        }
    }
    embedded_close();
}

/* An election may lose a commit or leave it in doubt.  Its token then has the outcome. */
static bool
receipt_collect(kiln_db *db, kiln_receipt *receipt)
{
    const kiln_token token = {receipt->term, receipt->sequence};
    const kiln_status status = kiln_receipt_wait(receipt, EMBEDDED_WAIT_MS);

    kiln_receipt_free(receipt);
    REQUIRE(token.sequence != 0 && status != KILN_WOULDBLOCK);
    if (status == KILN_OK)
        CHECK_OK(kiln_token_wait(db, token, EMBEDDED_WAIT_MS));
    if (status == KILN_IN_DOUBT)
        return kiln_token_wait(db, token, EMBEDDED_WAIT_MS) == KILN_OK;
    return status == KILN_OK;
}

/* An election may interrupt any commit, which then stores nothing. */
static void
concurrent_transactions_conflict_across_replicas(void)
{
    int total = 1, conflicts = 0;

    cluster_open(3, 0);
    REQUIRE_OK(transact(embedded[0].db, counter_add, 1));
    for (int round = 0; round < 6; round++) {
        kiln_db *db = embedded[round % 3].db;
        kiln_txn *wins, *loses;
        kiln_token token;

        REQUIRE_OK(kiln_txn_begin(db, KILN_CONCURRENT, &wins));
        REQUIRE_OK(kiln_txn_begin(embedded[(round + round / 3) % 3].db, KILN_CONCURRENT, &loses));
        REQUIRE_OK(counter_add(wins, 1));
        REQUIRE_OK(counter_add(loses, 100));
        if (kiln_txn_commit_token(wins, &token) != KILN_OK) {
            kiln_txn_abort(loses);
            total = counter_of(db, true);
            continue;
        }
        CHECK_OK(kiln_token_wait(embedded[2].db, token, EMBEDDED_WAIT_MS));
        conflicts += kiln_txn_commit(loses) == KILN_CONFLICT;
        CHECK_EQ(counter_of(db, true), ++total);
    }
    CHECK(conflicts > 0);
    embedded_check_equal(0);
    embedded_close();
}

static void
commits_are_awaited_and_readers_are_cloned_on_every_replica(void)
{
    enum { COMMITS = 40 };
    int total = 0;

    cluster_open(3, 0);
    for (int n = 0; n < 3; n++) {
        kiln_db *db = embedded[n].db;
        kiln_receipt *receipts[COMMITS];
        kiln_txn *txn, *clone;
        const int before = total;
        int count = 0;

        REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
        REQUIRE_OK(kiln_txn_clone(txn, &clone));
        kiln_txn_abort(txn);
        for (int i = 0; i < COMMITS; i++) {
            REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
            if (counter_add(txn, 1) == KILN_OK)
                count += kiln_txn_commit_async(txn, &receipts[count]) == KILN_OK;
            else
                kiln_txn_abort(txn);
        }
        for (int i = 0; i < count; i++)
            total += receipt_collect(db, receipts[i]);
        CHECK_EQ(counter_read(clone), before);
        REQUIRE_OK(kiln_txn_renew(clone));
        CHECK_EQ(counter_read(clone), total);
        kiln_txn_abort(clone);
    }
    CHECK(total > COMMITS);
    embedded_close();
}

static void
guest_is_no_replica_but_can_be_imported(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *owner, *guest, *imported;
    kiln_txn *txn;

    cluster_open(1, 0);
    options.flags = KILN_CREATE | KILN_SHARED;
    REQUIRE_OK(kiln_open(test_path("local"), &options, &owner));
    REQUIRE_OK(kiln_open(test_path("local"), &options, &guest));
    REQUIRE_OK(transact(guest, counter_add, 7));
    CHECK_STATUS(kiln_txn_begin_linearizable(guest, &txn), KILN_INVALID);
    CHECK_STATUS(kiln_txn_begin_after(guest, (kiln_token){1, 1}, 0, &txn), KILN_INVALID);
    CHECK_STATUS(kiln_token_wait(guest, (kiln_token){1, 1}, 0), KILN_INVALID);
    CHECK_HAS(kiln_error_last()->text, "not replicated");
    REQUIRE_OK(kiln_node_db_import(embedded[0].node, "imported", guest, &imported));
    CHECK_EQ(counter_of(imported, true), 7);
    CHECK_OK(kiln_close(imported));
    CHECK_OK(kiln_close(guest));
    CHECK_OK(kiln_close(owner));
    embedded_close();
}

TEST_MAIN("cluster_followers", TEST(every_kind_of_change_commits_on_a_follower_and_a_read_replica),
          TEST(writers_on_all_replicas_are_counted_exactly_through_changes_of_leader),
          TEST(isolated_follower_blocks_nobody_and_learns_that_its_commit_is_lost),
          TEST(commit_gets_a_definite_result_when_the_leader_is_lost),
          TEST(linearizable_reader_does_not_wait_for_a_large_writer_on_its_follower),
          TEST(leader_closes_and_a_database_is_dropped_during_a_loan),
          TEST(malformed_records_are_refused_and_harm_nothing),
          TEST(index_build_finishes_although_a_follower_commits_after_every_step),
          TEST(attached_client_writes_and_reads_sql_on_a_follower),
          TEST(dropped_database_refuses_writers_at_once),
          TEST(commit_wakes_a_waiter_on_every_replica),
          TEST(concurrent_transactions_conflict_across_replicas),
          TEST(commits_are_awaited_and_readers_are_cloned_on_every_replica),
          TEST(guest_is_no_replica_but_can_be_imported))
