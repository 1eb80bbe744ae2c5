/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/test_cluster_reads.c -- what the readers of a program's node see and cost. */
#include <string.h>

#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "kiln_client.h"
#include "kiln_runtime.h"
#include "kiln_sql.h"
#include "replication/api/cluster_api_internal.h"
#include "tests/cluster/support/embedded.h"

enum { READERS = 32, COMMITS = 30 };

/* Elections are slow, so that a busy machine causes none, and an isolated leader stays unaware. */
static void
cluster_open(uint32_t flags)
{
    static kiln_options options;

    embedded_open();
    options = *embedded_options.database;
    options.flags |= flags;
    embedded_options.database = &options;
    embedded_options.election_ms = 1500 * (TEST_SLOWDOWN > 1 ? 2 : 1);
    embedded_found(3);
}

static void
sql_run(kiln_db *db, const char *text)
{
    kiln_sql *sql;

    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    CHECK_OK(kiln_sql_exec(sql, text));
    kiln_sql_close(sql);
}

static int64_t
statement_run(kiln_sql_statement *statement)
{
    const kiln_datum *row;

    REQUIRE_OK(kiln_sql_step(statement, &row));
    const int64_t number = row->integer;

    REQUIRE_OK(kiln_sql_reset(statement));
    return number;
}

static kiln_sql_statement *
statement_open(kiln_sql *sql, const char *text)
{
    kiln_sql_statement *statement;

    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    return statement;
}

static uint64_t
sequence_of(kiln_txn *txn)
{
    uint64_t sequence;

    REQUIRE_OK(kiln_txn_applied(txn, &sequence));
    return sequence;
}

/* The last commit that a new reader sees; 0: it cannot begin. */
static uint64_t
sequence_read(kiln_db *db, uint32_t kind)
{
    kiln_txn *txn;

    if (kiln_txn_begin(db, kind, &txn) != KILN_OK)
        return 0;
    const uint64_t sequence = sequence_of(txn);

    kiln_txn_abort(txn);
    return sequence;
}

static uint64_t
commit_on(int n)
{
    kiln_token token;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(embedded[n].db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_txn_commit_token(txn, &token));
    return token.sequence;
}

/* ---- what a reader sees ---- */

static void
follower_sees_every_commit_that_has_returned(void)
{
    kiln_sql_statement *statement;
    kiln_txn *renewed;
    kiln_sql *sql;

    cluster_open(0);
    sql_run(embedded[0].db, "CREATE TABLE t(n INTEGER); INSERT INTO t VALUES (0)");
    REQUIRE_OK(kiln_sql_open(embedded[1].db, NULL, &sql));
    statement = statement_open(sql, "SELECT n FROM t");
    REQUIRE_OK(kiln_txn_begin(embedded[2].db, KILN_READ, &renewed));
    for (int n = 1; n <= COMMITS; n++) {
        uint64_t sequence = commit_on(0);

        CHECK(sequence_read(embedded[1].db, KILN_READ) >= sequence);
        sequence = commit_on(0);
        REQUIRE_OK(kiln_txn_renew(renewed));
        CHECK(sequence_of(renewed) >= sequence);
        sql_run(embedded[0].db, "UPDATE t SET n = n + 1");
        CHECK_EQ(statement_run(statement), n);
    }
    kiln_txn_abort(renewed);
    CHECK_STATUS(kiln_txn_begin(embedded[1].db, KILN_READ_NOWAIT, &renewed), KILN_WOULDBLOCK);
    kiln_sql_finalize(statement);
    kiln_sql_close(sql);
    embedded_close();
}

static void
leader_that_is_cut_off_gives_only_stale_reads(void)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    kiln_client_call call;
    kiln_client_cursor *cursor;
    kiln_client *client;
    kiln_reply *reply;
    kiln_txn *txn;
    kiln_sql *sql;

    cluster_open(0);
    sql_run(embedded[0].db, "CREATE TABLE t(n INTEGER)");
    const uint64_t sequence = commit_on(0);

    embedded_isolate(0, true);
    CHECK_STATUS(kiln_txn_begin(embedded[0].db, KILN_READ, &txn), KILN_NOT_LEADER);
    CHECK_HAS(kiln_db_error(embedded[0].db)->text, "ask for a stale read");

    REQUIRE_OK(kiln_txn_begin(embedded[0].db, KILN_READ_STALE, &txn));
    CHECK_OK(kiln_txn_renew(txn));
    CHECK(sequence_of(txn) >= sequence);
    kiln_txn_abort(txn);
    CHECK_OK(kiln_txn_begin_after(embedded[0].db, (kiln_token){0, sequence}, 0, &txn));
    kiln_txn_abort(txn);
    CHECK_OK(kiln_check(embedded[0].db, NULL));

    options.flags = KILN_SQL_STALE;
    REQUIRE_OK(kiln_sql_open(embedded[0].db, &options, &sql));
    CHECK_OK(kiln_sql_exec(sql, "SELECT * FROM t"));
    kiln_sql_close(sql);

    REQUIRE_OK(kiln_client_attach(embedded[0].db, NULL, &client));
    kiln_client_call_init(&call);
    call.flags = KILN_CLIENT_STALE;
    CHECK_OK(kiln_client_sql(client, "SELECT * FROM t", NULL, 0, &call, &reply));
    kiln_client_reply_free(reply);
    REQUIRE_OK(kiln_client_sql_open(client, "SELECT * FROM t", NULL, 0, &call, &cursor));
    kiln_client_sql_close(cursor);
    kiln_client_close(client);
    embedded_isolate(0, false);
    embedded_close();
}

static int
interrupts(void *context)
{
    (void)context;
    return 1;
}

/* Without a quorum, each of these reads would be KILN_NOT_LEADER much later. */
static void
wait_for_a_quorum_ends_at_a_timeout_or_an_interrupt(void)
{
    const kiln_client_call call = {.size = sizeof(call), .timeout_ms = 1};
    kiln_client_batch *batch;
    kiln_client_cursor *cursor;
    kiln_client *client;
    kiln_reply *reply;
    kiln_txn *txn;

    cluster_open(0);
    commit_on(0);
    REQUIRE_OK(kiln_client_attach(embedded[1].db, NULL, &client));
    REQUIRE_OK(kiln_client_batch_new(&batch));
    REQUIRE_OK(kiln_client_batch_words(batch, 2, (const char *const[]){"COUNT", "t"}, NULL));
    embedded_isolate(1, true);
    CHECK_STATUS(kiln_client_transact(client, batch, &call, &reply), KILN_TIMEOUT);
    CHECK_STATUS(kiln_client_sql_open(client, "SELECT 1", NULL, 0, &call, &cursor), KILN_TIMEOUT);
    kiln_interrupt_set(interrupts, NULL);
    CHECK_STATUS(kiln_txn_begin(embedded[1].db, KILN_READ, &txn), KILN_CANCELED);
    CHECK_STATUS(kiln_client_transact(client, batch, NULL, &reply), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    embedded_isolate(1, false);
    CHECK(sequence_read(embedded[1].db, KILN_READ) != 0);

    embedded_isolate(1, true); /* the node closes while it has the request */
    CHECK_STATUS(kiln_client_transact(client, batch, &call, &reply), KILN_TIMEOUT);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    embedded_close();
}

/* A node that is cut off cannot know that its writer has read the newest commit. */
static void
rollback_confirms_the_reads_of_a_writer(void)
{
    kiln_txn *txn;

    cluster_open(KILN_SHARED);
    for (int n = 0; n < 2; n++) {
        REQUIRE_OK(kiln_txn_begin(embedded[n].db, KILN_WRITE, &txn));
        CHECK_OK(kiln_txn_rollback(txn));
    }
    REQUIRE_OK(kiln_txn_begin(embedded[0].db, KILN_WRITE, &txn));
    embedded_isolate(0, true);
    CHECK_STATUS(kiln_txn_rollback(txn), KILN_NOT_LEADER);
    embedded_isolate(0, false);
    embedded_close();
}

/* The writer's fragments are in the log, and have no commit yet. */
static void
reader_does_not_wait_for_the_writer_of_its_own_thread(void)
{
    static const char value[1000];
    kiln_coll coll;
    kiln_txn *txn;

    cluster_open(KILN_SHARED);
    for (int n = 0; n < 2; n++) {
        const uint64_t sequence = commit_on(0);

        REQUIRE_OK(kiln_txn_begin(embedded[n].db, KILN_WRITE, &txn));
        REQUIRE_OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
        for (uint32_t key = 0; key < 2000; key++)
            REQUIRE_OK(kiln_put(txn, coll, &key, sizeof(key), value, sizeof(value), 0));
        for (int reader = 0; reader < 3; reader++)
            CHECK_EQ(sequence_read(embedded[reader].db, KILN_READ), sequence);
        CHECK_STATUS(kiln_txn_confirm(txn, KILN_EXISTS), KILN_EXISTS);
        CHECK_OK(kiln_txn_commit(txn));
    }
    embedded_close();
}

/* ---- what it costs ---- */

struct counting {
    struct call call;
    uint64_t rounds;
};

static ftk_status
rounds_step(struct call *call, struct node *node)
{
    struct node_status status;

    node_status(node, &status);
    ((struct counting *)call)->rounds = status.read_rounds;
    return FTK_OK;
}

/* How often node 0 has asked a quorum since the last call. */
static uint64_t
rounds_take(void)
{
    static uint64_t last;
    struct counting counting = {.call.step = rounds_step};
    const uint64_t before = last;

    REQUIRE_OK(call_run(embedded[0].node, &counting.call, EMBEDDED_WAIT_MS));
    last = counting.rounds;
    return last - before;
}

struct crowd {
    struct call call;
    kiln_db *db;
    struct ftk_thread threads[READERS];
    _Atomic int served;
};

static void
reader_run(void *context)
{
    struct crowd *crowd = context;

    crowd->served += sequence_read(crowd->db, KILN_READ) != 0;
}

static int
calls_waiting(kiln_node *owner)
{
    int count = 0;

    ftk_mutex_lock(&owner->mutex);
    for (const struct call *call = owner->submitted; call != NULL; call = call->next)
        count++;
    ftk_mutex_unlock(&owner->mutex);
    return count;
}

/* It holds the node's loop until all readers wait, so that they are certainly concurrent. */
static ftk_status
crowd_step(struct call *call, struct node *node)
{
    struct crowd *crowd = (struct crowd *)call;
    ftk_status rc = FTK_OK;

    (void)node;
    for (int n = 0; n < READERS && rc == FTK_OK; n++)
        rc = ftk_thread_start(&crowd->threads[n], "reader", reader_run, crowd);
    for (int ms = 0; ms < 10000 && calls_waiting(call->owner) < READERS; ms++)
        ftk_clock_sleep_ns(1000000);
    return rc;
}

static void
concurrent_readers_share_a_confirmation(void)
{
    cluster_open(0);
    commit_on(0);
    for (int n = 0; n < 2; n++) {
        struct crowd crowd = {.call.step = crowd_step, .db = embedded[n].db};

        rounds_take();
        CHECK_OK(call_run(embedded[n].node, &crowd.call, EMBEDDED_WAIT_MS));
        for (int i = 0; i < READERS; i++)
            ftk_thread_join(&crowd.threads[i]);
        CHECK_EQ(crowd.served, READERS);
        const uint64_t rounds = rounds_take();

        if (n == 0)
            CHECK_EQ(rounds, 1);
        else /* a follower repeats its question if the answer takes more than a heartbeat */
            CHECK(rounds >= 1 && rounds <= READERS / 4);
    }
    embedded_close();
}

static void
read_is_confirmed_once_and_a_commit_needs_no_round(void)
{
    kiln_sql_statement *select, *update;
    const kiln_datum *row;
    kiln_client *client;
    kiln_reply *reply;
    kiln_sql *sql;

    cluster_open(0);
    kiln_db *db = embedded[0].db;

    sql_run(db, "CREATE TABLE t(n INTEGER); INSERT INTO t VALUES (0)");
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    select = statement_open(sql, "SELECT n FROM t");
    update = statement_open(sql, "UPDATE t SET n = n + 1");
    REQUIRE_OK(kiln_client_attach(db, NULL, &client));
    rounds_take();
    CHECK(sequence_read(db, KILN_READ) != 0);
    CHECK_EQ(rounds_take(), 1);
    CHECK_EQ(statement_run(select), 0);
    CHECK_EQ(rounds_take(), 1);
    CHECK_OK(kiln_client_sql(client, "SELECT n FROM t", NULL, 0, NULL, &reply));
    kiln_client_reply_free(reply);
    CHECK_EQ(rounds_take(), 1);

    CHECK_STATUS(kiln_sql_step(update, &row), KILN_NOTFOUND);
    commit_on(0);
    CHECK(sequence_read(db, KILN_READ_STALE) != 0);
    CHECK_OK(kiln_check(db, NULL));
    CHECK_EQ(rounds_take(), 0);
    kiln_client_close(client);
    kiln_sql_finalize(select);
    kiln_sql_finalize(update);
    kiln_sql_close(sql);
    embedded_close();
}

TEST_MAIN("cluster_reads", TEST(follower_sees_every_commit_that_has_returned),
          TEST(leader_that_is_cut_off_gives_only_stale_reads),
          TEST(wait_for_a_quorum_ends_at_a_timeout_or_an_interrupt),
          TEST(rollback_confirms_the_reads_of_a_writer),
          TEST(reader_does_not_wait_for_the_writer_of_its_own_thread),
          TEST(concurrent_readers_share_a_confirmation),
          TEST(read_is_confirmed_once_and_a_commit_needs_no_round))
