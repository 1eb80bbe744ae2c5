/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/test_cluster_databases.c -- replicated databases, through kiln_cluster.h. */
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "kiln_runtime.h"
#include "tests/cluster/support/embedded.h"

enum { TRIES = 20, MIB = 1 << 20 };

struct source {
    uint64_t at, cancel_at;
};

/* A busy machine may cause an election at any time, so each writer is repeated until it commits. */
static kiln_token
write_on(int n, kiln_status (*change)(kiln_txn *txn, int argument), int argument)
{
    kiln_status status = KILN_NOT_LEADER;
    kiln_token token = {0};
    kiln_txn *txn;

    for (int tries = 0; tries < TRIES && status == KILN_NOT_LEADER; tries++) {
        embedded_lead(n);
        status = kiln_txn_begin(embedded[n].db, KILN_WRITE, &txn);
        if (status == KILN_OK)
            status = change(txn, argument);
        if (status != KILN_OK) {
            kiln_txn_abort(txn);
            continue;
        }
        status = kiln_txn_commit_token(txn, &token);
        if (status == KILN_IN_DOUBT &&
            (status = kiln_token_wait(embedded[n].db, token, EMBEDDED_WAIT_MS)) == KILN_NOTFOUND)
            status = KILN_NOT_LEADER;
    }
    REQUIRE_OK(status);
    return token;
}

/* A writer that is open on node n, with the change made. */
static kiln_txn *
begin_on(int n, kiln_status (*change)(kiln_txn *txn, int argument), int argument)
{
    for (int tries = 0; tries < TRIES; tries++) {
        kiln_txn *txn;

        embedded_lead(n);
        if (kiln_txn_begin(embedded[n].db, KILN_WRITE, &txn) == KILN_OK &&
            change(txn, argument) == KILN_OK)
            return txn;
        kiln_txn_abort(txn);
    }
    REQUIRE(false);
    return NULL;
}

/* ---- changes ---- */

static kiln_status
put(kiln_txn *txn, int key)
{
    kiln_coll coll;
    kiln_status status = kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll);

    return status != KILN_OK ? status : kiln_put(txn, coll, &key, sizeof(key), "value", 5, 0);
}

static bool
has(kiln_db *db, int key)
{
    kiln_slice value;
    kiln_coll coll;
    kiln_txn *txn;
    bool found;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ_STALE, &txn));
    found = kiln_coll_open(txn, "keys", 0, &coll) == KILN_OK &&
            kiln_get(txn, coll, &key, sizeof(key), &value) == KILN_OK;
    kiln_txn_abort(txn);
    return found;
}

/* So many MiB of values, with keys that depend on the amount. */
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

static kiln_status
records_add(kiln_txn *txn, int count)
{
    kiln_container container;
    kiln_record *record = NULL;
    kiln_field field;
    ftk_status rc;

    FTK_TRY(kiln_container_define(txn, "orders", &container));
    FTK_TRY(kiln_field_define(txn, "amount", KILN_INT, &field));
    FTK_TRY(kiln_record_new(&record));
    for (int i = 0; i < count; i++) {
        kiln_record_clear(record);
        FTK_TRY(kiln_record_int(record, field, i * 7919 % 1000));
        FTK_TRY(kiln_record_add(txn, container, record, &(uint64_t){0}));
    }
out:
    kiln_record_free(record);
    return rc;
}

static kiln_status
records_delete(kiln_txn *txn, int count)
{
    kiln_container container;
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, "orders", &container));
    for (int id = 1; id <= count; id++)
        FTK_TRY(kiln_record_delete(txn, container, (uint64_t)id));
out:
    return rc;
}

static kiln_status
index_define(kiln_txn *txn, int flags)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "by_amount", 0, &part, 1, (uint32_t)flags};
    kiln_index index;
    ftk_status rc;

    FTK_TRY(kiln_container_define(txn, "orders", &options.container));
    FTK_TRY(kiln_field_define(txn, "amount", KILN_INT, &part.field));
    rc = kiln_index_define(txn, &options, &index);
out:
    return rc;
}

static void
index_check(kiln_db *db, uint64_t entries)
{
    uint64_t count = 0;
    kiln_index index;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ_STALE, &txn));
    CHECK_OK(kiln_index_find(txn, "by_amount", &index));
    CHECK_OK(kiln_index_count(txn, index, &count));
    CHECK_EQ(count, entries);
    kiln_txn_abort(txn);
}

static int
source_read(void *context, void *buffer, size_t size)
{
    struct source *source = context;

    memset(buffer, (int)(source->at / 4096), size);
    source->at += size;
    return source->at > source->cancel_at;
}

/* Savepoints around fragments, a large value that is given up half way, and every operation. */
static kiln_status
mixture(kiln_txn *txn, int mib)
{
    uint64_t size = (uint64_t)mib * MIB + 17;
    kiln_coll coll, gone;
    ftk_status rc;

    FTK_TRY(put(txn, 1));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(put(txn, 2));
    FTK_TRY(fill(txn, 1));
    FTK_TRY(kiln_savepoint_rollback(txn));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(put(txn, 3));
    FTK_TRY(kiln_coll_open(txn, "large", KILN_COLL_CREATE, &coll));
    rc = kiln_value_write(txn, coll, "no", 2, size, source_read, &(struct source){0, size / 2});
    FTK_TRY(rc == FTK_CANCELED ? FTK_OK : rc == FTK_OK ? FTK_STATE : rc);
    FTK_TRY(kiln_value_write(txn, coll, "yes", 3, size, source_read, &(struct source){0, size}));
    FTK_TRY(kiln_put(txn, coll, "small", 5, "", 0, 0));
    FTK_TRY(kiln_delete(txn, coll, "small", 5));
    FTK_TRY(kiln_coll_open(txn, "gone", KILN_COLL_CREATE, &gone));
    FTK_TRY(kiln_put(txn, gone, "a", 1, "b", 1, 0));
    FTK_TRY(kiln_coll_clear(txn, gone));
    rc = kiln_coll_drop(txn, gone);
out:
    return rc;
}

/* Each leader defines another field, and both get the same version of the dictionary. */
static kiln_status
field_define(kiln_txn *txn, int number)
{
    char name[16];

    snprintf(name, sizeof(name), "field%d", number);
    return put(txn, number) != KILN_OK ? KILN_NOT_LEADER
                                       : kiln_field_define(txn, name, KILN_INT, &(kiln_field){0});
}

static kiln_status
field_find(kiln_db *db, const char *name)
{
    kiln_status status;
    kiln_field field;
    kiln_type type;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ_STALE, &txn));
    status = kiln_field_find(txn, name, &field, &type);
    kiln_txn_abort(txn);
    return status;
}

/* ---- cases ---- */

static void
records_and_every_operation_reach_all_replicas(void)
{
    kiln_txn *txn;

    embedded_open();
    embedded_found(3);
    write_on(0, index_define, 0);
    for (int i = 0; i < 20; i++)
        write_on(0, records_add, 100);
    write_on(0, records_delete, 500);
    write_on(0, mixture, 3);
    kiln_txn_abort(begin_on(0, fill, 2)); /* its fragments have been sent */
    write_on(0, fill, 6);
    embedded_check_equal(0);
    index_check(embedded[2].db, 1500);
    CHECK(has(embedded[1].db, 1) && !has(embedded[1].db, 2) && has(embedded[1].db, 3));
    CHECK_OK(kiln_compact(embedded[1].db, NULL, NULL));
    write_on(1, records_add, 10);
    txn = begin_on(1, put, 4);
    CHECK_STATUS(kiln_txn_set_applied(txn, 1000), KILN_STATE);
    kiln_txn_abort(txn);
    for (int n = 0; n < 3; n++)
        embedded_stop(n);
    for (int n = 0; n < 3; n++)
        embedded_restart(n);
    embedded_check_equal(2);
    index_check(embedded[0].db, 1510);
    embedded_close();
}

static void
follower_names_the_leader_and_reads_after_a_token(void)
{
    kiln_status begun = KILN_OK, read = KILN_NOT_LEADER;
    bool named = false, led = false;
    kiln_token token;
    kiln_txn *txn;

    embedded_open();
    embedded_found(3);
    for (int tries = 0; tries < TRIES && !(named && led && read == KILN_OK); tries++) {
        token = write_on(1, put, 7);
        REQUIRE_OK(kiln_token_wait(embedded[2].db, token, EMBEDDED_WAIT_MS));
        led = embedded[1].role == KILN_LEADER && embedded[0].role == KILN_FOLLOWER;
        begun = kiln_txn_begin(embedded[2].db, KILN_WRITE, &txn);
        named = strstr(kiln_error_last()->text, embedded[1].address) != NULL;
        kiln_txn_abort(txn);
        read = kiln_txn_begin_linearizable(embedded[1].db, &txn);
        kiln_txn_abort(txn);
    }
    CHECK(named && led && begun == KILN_NOT_LEADER && read == KILN_OK && has(embedded[2].db, 7));
    embedded_isolate(2, true);
    token = write_on(1, put, 8);
    CHECK_STATUS(kiln_txn_begin_after(embedded[2].db, token, 20, &txn), KILN_TIMEOUT);
    CHECK_STATUS(kiln_txn_begin_linearizable(embedded[2].db, &txn), KILN_NOT_LEADER);
    CHECK(!has(embedded[2].db, 8));
    embedded_isolate(2, false);
    CHECK_OK(kiln_txn_begin_after(embedded[2].db, token, EMBEDDED_WAIT_MS, &txn));
    kiln_txn_abort(txn);
    CHECK(has(embedded[2].db, 8));
    embedded_close();
}

static void
checkpoint_run(void *status)
{
    ftk_clock_sleep_ns(20000000); /* usually while the commit is pending, and its leader leads */
    *(kiln_status *)status = kiln_checkpoint(embedded[0].db);
}

/* The commit of an isolated leader.  If that notices first, the attempt is repeated. */
static kiln_token
commit_in_doubt(int number, bool checkpoints)
{
    kiln_status status = KILN_NOT_LEADER, checkpoint;
    struct ftk_thread thread = {0};
    kiln_token token = {0};

    for (int tries = 0; tries < TRIES && status == KILN_NOT_LEADER; tries++) {
        kiln_txn *txn;

        embedded_isolate(0, false);
        txn = begin_on(0, field_define, number);
        if (records_delete(txn, 300) != KILN_OK) {
            kiln_txn_abort(txn);
            continue;
        }
        embedded_isolate(0, true);
        if (checkpoints)
            REQUIRE_OK(ftk_thread_start(&thread, "checkpoint", checkpoint_run, &checkpoint));
        status = kiln_txn_commit_token(txn, &token);
        ftk_thread_join(&thread);
    }
    REQUIRE_STATUS(status, KILN_IN_DOUBT);
    return token;
}

static void
deposed_leader_falls_back_while_a_reader_is_open(void)
{
    kiln_token lost, kept;
    kiln_txn *reader, *txn;
    uint64_t digest;

    embedded_open();
    embedded_found(3);
    write_on(0, index_define, 0);
    kept = write_on(0, records_add, 2000);
    REQUIRE_OK(kiln_txn_begin(embedded[0].db, KILN_READ, &reader));
    digest = embedded_digest(reader);
    lost = commit_in_doubt(1, true);
    CHECK(!has(embedded[0].db, 1));
    CHECK_STATUS(kiln_token_wait(embedded[0].db, lost, 0), KILN_TIMEOUT);
    CHECK_STATUS(kiln_checkpoint(embedded[0].db), KILN_IN_DOUBT);
    CHECK_STATUS(kiln_txn_begin_linearizable(embedded[0].db, &txn), KILN_NOT_LEADER);
    CHECK_EQ(write_on(1, field_define, 2).sequence, lost.sequence);
    embedded_isolate(0, false);
    for (int n = 0; n < 3; n++) {
        CHECK_STATUS(kiln_token_wait(embedded[n].db, lost, EMBEDDED_WAIT_MS), KILN_NOTFOUND);
        CHECK_OK(kiln_token_wait(embedded[n].db, kept, EMBEDDED_WAIT_MS));
    }
    embedded_check_equal(1);
    CHECK_STATUS(field_find(embedded[0].db, "field1"), KILN_NOTFOUND);
    CHECK_OK(field_find(embedded[0].db, "field2"));
    write_on(0, records_delete, 1000);
    write_on(0, fill, 1);
    CHECK_EQ(embedded_digest(reader), digest);
    kiln_txn_abort(reader);
    CHECK_OK(kiln_checkpoint(embedded[0].db));
    embedded_check_equal(0);
    index_check(embedded[0].db, 1000);
    embedded_close();
}

/* The other voter is away, so only the former leader has the log to be elected. */
static void
commit_in_doubt_takes_effect_after_a_restart(void)
{
    kiln_token token;

    embedded_open();
    embedded_found(2);
    write_on(0, records_add, 300);
    token = commit_in_doubt(1, false);
    embedded_stop(0);
    embedded_restart(0);
    CHECK(!has(embedded[0].db, 1));
    embedded_isolate(0, false);
    CHECK_OK(kiln_token_wait(embedded[1].db, token, EMBEDDED_WAIT_MS));
    CHECK_OK(kiln_token_wait(embedded[0].db, token, EMBEDDED_WAIT_MS));
    CHECK(has(embedded[0].db, 1) && has(embedded[1].db, 1));
    embedded_check_equal(0);
    embedded_close();
}

static void
leader_changes_in_the_middle_of_a_large_transaction(void)
{
    kiln_txn *txn;

    embedded_open();
    embedded_found(3);
    write_on(0, put, 1);
    txn = begin_on(0, fill, 3);
    embedded_stop(2); /* with fragments applied; they are applied again after the restart */
    embedded_restart(2);
    write_on(1, put, 2); /* its quorum need not include the old leader */
    for (int ms = 0; ms < EMBEDDED_WAIT_MS && embedded[0].role == KILN_LEADER; ms++)
        ftk_clock_sleep_ns(1000000);
    CHECK_STATUS(kiln_txn_commit(txn), KILN_NOT_LEADER);
    txn = begin_on(1, fill, 2);
    embedded_stop(2);
    embedded_restart(2);
    (void)kiln_txn_commit(txn); /* either outcome must be the same on all replicas */
    embedded_check_equal(1);
    CHECK(has(embedded[0].db, 2));
    embedded_close();
}

static void
background_build_continues_on_the_next_leader(void)
{
    embedded_open();
    embedded_found(3);
    write_on(0, records_add, 60000);
    write_on(0, index_define, KILN_BACKGROUND);
    write_on(1, records_delete, 2000);
    write_on(0, records_add, 100);
    embedded_lead(2);
    CHECK_OK(kiln_tasks_wait(embedded[0].db, EMBEDDED_WAIT_MS));
    embedded_check_equal(2);
    index_check(embedded[1].db, 58100);
    embedded_close();
}

static void
snapshots_serve_a_new_member_and_one_that_lags(void)
{
    kiln_group_info info = {.size = sizeof(info)};
    kiln_status removed = KILN_NOT_LEADER;
    kiln_txn *reader;
    uint64_t digest;

    embedded_open();
    embedded_options.log_bytes_max = MIB;
    embedded_found(1);
    write_on(0, index_define, 0);
    write_on(0, records_add, 1000);
    write_on(0, fill, 3);
    embedded_add(1);
    embedded_add(2);
    embedded_check_equal(0);
    REQUIRE_OK(kiln_txn_begin(embedded[2].db, KILN_READ, &reader));
    digest = embedded_digest(reader);
    embedded_isolate(2, true);
    write_on(0, records_delete, 400);
    write_on(0, mixture, 17);
    for (int i = 0; i < 6; i++)
        write_on(0, fill, 1);
    embedded_isolate(2, false);
    embedded_check_equal(0);
    CHECK_EQ(embedded_digest(reader), digest);
    kiln_txn_abort(reader);
    for (int tries = 0; tries < 10000 && info.snapshots < 3; tries++) {
        REQUIRE_OK(kiln_node_info(embedded[2].node, "shop", &info));
        ftk_clock_sleep_ns(1000000);
    }
    CHECK(info.snapshots >= 3); /* of the first group, and twice of the database */
    write_on(2, records_add, 1);
    embedded_stop(1);
    for (int tries = 0; tries < TRIES && removed == KILN_NOT_LEADER; tries++) {
        REQUIRE_OK(kiln_node_lead(embedded[0].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
        removed = kiln_node_remove(embedded[0].node, 2);
    }
    CHECK_OK(removed);
    embedded_check_equal(0);
    CHECK_OK(kiln_node_info(embedded[0].node, "shop", &info));
    CHECK_EQ(info.member_count, 2);
    CHECK_STATUS(kiln_node_members(embedded[0].node, "shop", info.members, 1, &info.member_count),
                 KILN_TRUNCATED);
    CHECK_OK(kiln_node_members(embedded[0].node, NULL, info.members, 2, &info.member_count));
    CHECK(info.member_count == 2 && info.members[1].id == 3 && info.members[1].voter);
    index_check(embedded[2].db, 601);
    embedded_close();
}

struct counter {
    struct ftk_thread thread;
    kiln_db *db;
    _Atomic bool *ending;
    _Atomic uint64_t *committed; /* by all threads */
    kiln_status fault;
};

/* Writers on all nodes add records, and count those whose commits took effect. */
static void
counter_run(void *context)
{
    struct counter *counter = context;

    while (!*counter->ending && counter->fault == KILN_OK) {
        kiln_token token = {0};
        kiln_txn *txn;
        kiln_status status = kiln_txn_begin(counter->db, KILN_WRITE, &txn);

        if (status == KILN_OK)
            status = records_add(txn, 1);
        if (status == KILN_OK)
            status = kiln_txn_commit_token(txn, &token);
        else
            kiln_txn_abort(txn);
        if (status == KILN_IN_DOUBT)
            status = kiln_token_wait(counter->db, token, EMBEDDED_WAIT_MS);
        if (status == KILN_OK)
            ++*counter->committed;
        else if (status == KILN_NOT_LEADER || status == KILN_NOTFOUND)
            ftk_clock_sleep_ns(5000000);
        else
            counter->fault = status;
    }
}

/* Readers on all nodes.  A linearizable one sees every commit that was counted before it began. */
static void
reader_run(void *context)
{
    struct counter *reader = context;

    for (uint64_t round = 0; !*reader->ending && reader->fault == KILN_OK; round++) {
        uint64_t least = round % 2 == 0 ? *reader->committed : 0, records = 0, entries = 0;
        kiln_container container;
        kiln_index index;
        kiln_txn *txn;
        ftk_status rc;

        ftk_clock_sleep_ns(2000000);
        FTK_TRY(round % 2 == 0 ? kiln_txn_begin_linearizable(reader->db, &txn)
                               : kiln_txn_begin_after(reader->db, (kiln_token){0, 1}, 0, &txn));
        FTK_TRY(kiln_container_find(txn, "orders", &container));
        FTK_TRY(kiln_container_count(txn, container, &records));
        FTK_TRY(kiln_index_find(txn, "by_amount", &index));
        FTK_TRY(kiln_index_count(txn, index, &entries));
        rc = records == entries && records >= least ? FTK_OK : FTK_CORRUPT;
out:
        kiln_txn_abort(txn);
        if (rc != FTK_NOT_LEADER && rc != FTK_TIMEOUT)
            reader->fault = (kiln_status)rc;
    }
}

static void
commits_await(const _Atomic uint64_t *committed)
{
    uint64_t wanted = *committed + 20;

    for (int waited_ms = 0; waited_ms < EMBEDDED_WAIT_MS && *committed < wanted; waited_ms++)
        ftk_clock_sleep_ns(1000000);
    CHECK(*committed >= wanted);
}

static void
concurrent_writers_are_counted_exactly_through_changes_of_leader(void)
{
    struct ftk_random random = test_random();
    _Atomic uint64_t committed = 0;
    _Atomic bool ending = false;
    struct counter counters[12]; /* the last three read */

    embedded_open();
    embedded_options.log_bytes_max = 64 << 10; /* frequent checkpoints, and some snapshots */
    embedded_found(3);
    write_on(0, index_define, 0);
    for (int i = 0; i < 12; i++) {
        counters[i] =
            (struct counter){.db = embedded[i % 3].db, .ending = &ending, .committed = &committed};
        REQUIRE_OK(ftk_thread_start(&counters[i].thread, "counter",
                                    i < 9 ? counter_run : reader_run, &counters[i]));
    }
    for (uint64_t round = 0; round < test_rounds(6); round++) {
        int n = (int)ftk_random_below(&random, 3);

        embedded_lead(n);
        commits_await(&committed);
        embedded_isolate(n, true);
        commits_await(&committed);
        embedded_isolate(n, false);
    }
    ending = true;
    for (int i = 0; i < 12; i++) {
        ftk_thread_join(&counters[i].thread);
        CHECK_OK(counters[i].fault);
    }
    embedded_check_equal(0);
    index_check(embedded[1].db, committed);
    embedded_close();
}

static size_t
directories(const char *pattern)
{
    glob_t found = {0};
    size_t count = glob(test_path(pattern), 0, NULL, &found) == 0 ? found.gl_pathc : 0;

    globfree(&found);
    return count;
}

static void
databases_are_created_listed_and_dropped_on_any_member(void)
{
    char name[KILN_DB_NAME_MAX + 1];
    kiln_db *db, *old;

    embedded_open();
    embedded_found(3);
    write_on(0, put, 1);
    CHECK_STATUS(kiln_node_db(embedded[1].node, "../x", KILN_CREATE, &db), KILN_INVALID);
    CHECK_STATUS(kiln_node_db(embedded[1].node, "other", 0, &db), KILN_NOTFOUND);
    CHECK_STATUS(kiln_node_db(embedded[1].node, "shop", KILN_CREATE | KILN_EXCLUSIVE, &db),
                 KILN_EXISTS);
    REQUIRE_OK(kiln_node_db(embedded[1].node, "other", KILN_CREATE, &db));
    CHECK_STATUS(kiln_node_close(embedded[1].node), KILN_STATE);
    CHECK_OK(kiln_close(db));
    CHECK_OK(kiln_node_db_next(embedded[1].node, NULL, name, sizeof(name)));
    CHECK_STR(name, "other");
    CHECK_OK(kiln_node_db_next(embedded[1].node, name, name, sizeof(name)));
    CHECK_STR(name, "shop");
    CHECK_STATUS(kiln_node_db_next(embedded[1].node, name, name, sizeof(name)), KILN_NOTFOUND);
    embedded_check_equal(0);
    embedded_stop(2); /* it misses the drop, and the new database that gets the same stream */
    old = embedded[1].db;
    CHECK_OK(kiln_node_db_drop(embedded[1].node, "shop"));
    CHECK(has(old, 1));
    REQUIRE_OK(kiln_node_db(embedded[1].node, "shop", KILN_CREATE, &embedded[1].db));
    CHECK_OK(kiln_close(old));
    CHECK(!has(embedded[1].db, 1));
    write_on(1, put, 2);
    embedded_stop(0);
    embedded_restart(0);
    embedded_start(2, 0);
    REQUIRE_OK(kiln_node_lead(embedded[2].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
    CHECK_STATUS(kiln_node_db(embedded[2].node, "absent", 0, &db), KILN_NOTFOUND);
    REQUIRE_OK(kiln_node_db(embedded[2].node, "shop", 0, &embedded[2].db));
    embedded_check_equal(1);
    CHECK(!has(embedded[2].db, 1) && has(embedded[2].db, 2));
    CHECK_EQ(directories("node1/databases/shop.*"), 1);
    embedded_close();
}

static void
embedded_database_and_backup_found_a_database(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    char path[1024];
    kiln_db *plain, *db;
    kiln_txn *txn;

    REQUIRE_OK(kiln_open(test_path("plain"), &options, &plain));
    REQUIRE_OK(kiln_txn_begin(plain, KILN_WRITE, &txn));
    REQUIRE(index_define(txn, 0) == KILN_OK && records_add(txn, 3000) == KILN_OK);
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STATUS(kiln_txn_begin_linearizable(plain, &txn), KILN_INVALID);
    embedded_open();
    embedded_found(3);
    CHECK_STATUS(kiln_node_db_import(embedded[1].node, "shop", plain, &db), KILN_EXISTS);
    CHECK_OK(kiln_node_db_drop(embedded[1].node, "shop"));
    REQUIRE_OK(kiln_node_db_import(embedded[1].node, "shop", plain, &db));
    CHECK_OK(kiln_close(db));
    CHECK_OK(kiln_close(plain));
    for (int n = 0; n < 3; n++) {
        CHECK_OK(kiln_close(embedded[n].db));
        REQUIRE_OK(kiln_node_lead(embedded[n].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
        REQUIRE_OK(kiln_node_db(embedded[n].node, "shop", 0, &embedded[n].db));
    }
    write_on(2, records_add, 5);
    embedded_check_equal(2);
    snprintf(path, sizeof(path), "%s", test_path("backup"));
    backup.path = path;
    REQUIRE_OK(kiln_backup(embedded[0].db, &backup, NULL));
    restore.paths = &backup.path;
    restore.count = 1;
    REQUIRE_OK(kiln_node_db_restore(embedded[2].node, "copy", &restore, &db));
    index_check(db, 3005);
    CHECK_OK(kiln_close(db));
    REQUIRE_OK(kiln_node_db(embedded[0].node, "copy", 0, &db));
    index_check(db, 3005);
    CHECK_OK(kiln_close(db));
    embedded_close();
    REQUIRE_OK(kiln_restore(test_path("ordinary"), &restore, NULL));
    REQUIRE_OK(kiln_open(test_path("ordinary"), NULL, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    CHECK(records_add(txn, 1) == KILN_OK && kiln_txn_commit(txn) == KILN_OK);
    index_check(db, 3006);
    CHECK_OK(kiln_close(db));
}

/* On whichever of the first two nodes leads the cluster. */
static kiln_status
role_change(kiln_status (*change)(kiln_node *node, uint32_t id), uint32_t id)
{
    kiln_status status = KILN_NOT_LEADER;

    for (int tries = 0; tries < 100 * TRIES && status == KILN_NOT_LEADER; tries++) {
        status = change(embedded[tries % 2].node, id);
        ftk_clock_sleep_ns(10000000);
    }
    return status;
}

static void
read_replica_never_votes_until_it_is_promoted(void)
{
    kiln_group_info info = {.size = sizeof(info)};
    uint32_t id;
    kiln_db *db;

    embedded_open();
    embedded_found(1);
    embedded_start(1, 0);
    REQUIRE_OK(kiln_node_add_read_replica(embedded[0].node, embedded[1].address, &id));
    REQUIRE_OK(kiln_node_db(embedded[1].node, "shop", 0, &embedded[1].db));
    CHECK_STATUS(kiln_node_add(embedded[0].node, embedded[1].address, 0, NULL), KILN_STATE);
    CHECK_STATUS(kiln_node_lead(embedded[1].node, "shop", KILN_LEAD_ASK, 0), KILN_STATE);
    CHECK_STATUS(kiln_node_demote(embedded[0].node, 1), KILN_STATE);
    CHECK_STATUS(kiln_node_demote(embedded[0].node, 7), KILN_NOTFOUND);
    embedded_isolate(1, true); /* a second voter would be needed for each of these */
    write_on(0, put, 1);
    REQUIRE_OK(kiln_node_db(embedded[0].node, "later", KILN_CREATE, &db));
    CHECK_OK(kiln_close(db));
    embedded_isolate(1, false);
    embedded_check_equal(0);
    REQUIRE_OK(kiln_node_info(embedded[0].node, "later", &info));
    CHECK(info.member_count == 2 && !info.members[1].voter && info.members[1].read_replica);
    REQUIRE_OK(role_change(kiln_node_promote, id));
    REQUIRE_OK(role_change(kiln_node_demote, 1));
    embedded_stop(0);
    write_on(1, put, 2);
    embedded_restart(0);
    embedded_check_equal(1);
    CHECK(has(embedded[0].db, 1) && has(embedded[0].db, 2));
    embedded_close();
}

static size_t
directories_of(const char *pattern)
{
    glob_t found;
    size_t count = glob(test_path(pattern), 0, NULL, &found) == 0 ? found.gl_pathc : 0;

    globfree(&found);
    return count;
}

static int
follower_isolate(void *isolated_out, uint64_t done, uint64_t total)
{
    if (done == total)
        embedded_isolate(1, *(bool *)isolated_out = true);
    return 0;
}

/* The leader has proposed the database, and its longer log wins the next election. */
static void
import_that_times_out_leaves_nothing(void)
{
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_status status = KILN_TIMEOUT;
    bool isolated = false;
    char path[1024];
    kiln_db *db;

    embedded_open();
    embedded_found(2);
    snprintf(path, sizeof(path), "%s", test_path("backup"));
    backup.path = path;
    REQUIRE_OK(kiln_backup(embedded[0].db, &backup, NULL));
    embedded_stop(0);
    embedded_options.timeout_ms = 400;
    embedded_start(0, 0);
    REQUIRE_OK(kiln_node_lead(embedded[0].node, NULL, KILN_LEAD_ASK, EMBEDDED_WAIT_MS));
    restore.paths = &backup.path;
    restore.count = 1;
    restore.progress = follower_isolate;
    restore.context = &isolated;
    for (int tries = 0; tries < TRIES && !isolated; tries++)
        CHECK_STATUS(kiln_node_db_restore(embedded[0].node, "late", &restore, &db), KILN_TIMEOUT);
    CHECK_EQ(directories_of("node1/databases/late*"), 0);
    embedded_isolate(1, false);
    restore.progress = NULL;
    for (int tries = 0; tries < 100 * TRIES && status != KILN_OK; tries++) {
        status = kiln_node_db_restore(embedded[1].node, "late", &restore, &db);
        ftk_clock_sleep_ns(20000000);
    }
    REQUIRE_OK(status);
    CHECK_OK(kiln_close(db));
    embedded_close();
}

static void
in_first_node(const char *script)
{
    char command[2048];

    snprintf(command, sizeof(command), "cd '%s' && %s", test_path("node1"), script);
    REQUIRE(system(command) == 0); /* NOLINT(cert-env33-c) */
}

static void
sole_voter_continues_after_losing_the_end_of_its_log(void)
{
    kiln_options large_pages = {.size = sizeof(large_pages), .page_bytes = 65536};
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_token kept, lost, later;

    embedded_open();
    embedded_options.database = &large_pages;
    embedded_found(1);
    CHECK(kiln_stat_get(embedded[0].db, &stat) == KILN_OK && stat.page_bytes != 65536);
    kept = write_on(0, put, 1);
    embedded_stop(0);
    in_first_node("cp -r log old && cp databases/shop*/position .");
    embedded_restart(0);
    lost = write_on(0, put, 2);
    embedded_stop(0);
    in_first_node("rm -r log && mv old log && mv position databases/shop*/");
    embedded_restart(0);
    embedded_stop(0); /* so that the next term is later than the lost one */
    embedded_restart(0);
    embedded_lead(0);
    CHECK_STATUS(kiln_token_wait(embedded[0].db, lost, EMBEDDED_WAIT_MS), KILN_IN_DOUBT);
    later = write_on(0, put, 3);
    embedded_add(1);
    embedded_check_equal(0);
    for (int n = 0; n < 2; n++) {
        CHECK_OK(kiln_token_wait(embedded[n].db, kept, EMBEDDED_WAIT_MS));
        CHECK_STATUS(kiln_token_wait(embedded[n].db, lost, EMBEDDED_WAIT_MS), KILN_IN_DOUBT);
        CHECK_OK(kiln_token_wait(embedded[n].db, later, EMBEDDED_WAIT_MS));
    }
    CHECK(has(embedded[1].db, 2) && has(embedded[1].db, 3));
    embedded_close();
}

static void
backup_and_copy_of_a_replica_that_lags_are_complete(void)
{
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    char path[1024];
    kiln_db *db;

    snprintf(path, sizeof(path), "%s", test_path("backup"));
    backup.path = path;
    restore.paths = &backup.path;
    restore.count = 1;
    embedded_open();
    embedded_found(3);
    write_on(0, index_define, 0);
    embedded_check_equal(0);
    for (int round = 0; round < 2; round++) {
        kiln_status status = KILN_NOT_LEADER;

        embedded_isolate(2, true);
        write_on(0, records_add, 5);
        embedded_isolate(2, false);
        for (int tries = 0; tries < 10 && status == KILN_NOT_LEADER; tries++)
            status = round == 0 ? kiln_backup(embedded[2].db, &backup, NULL)
                                : kiln_copy(embedded[2].db, test_path("copy"), NULL);
        REQUIRE_OK(status);
    }
    embedded_close();
    REQUIRE_OK(kiln_restore(test_path("restored"), &restore, NULL));
    REQUIRE_OK(kiln_open(test_path("restored"), NULL, &db));
    index_check(db, 5);
    CHECK_OK(kiln_close(db));
    REQUIRE_OK(kiln_open(test_path("copy"), NULL, &db));
    index_check(db, 10);
    CHECK_OK(kiln_close(db));
}

static void
found_on_a_bound_thread(void *socket_out)
{
    CHECK_OK(kiln_thread_bind(socket_out));
    embedded_found(1);
}

static void
node_outlives_the_bound_thread_that_opened_it(void)
{
    struct ftk_thread thread;
    int socket = -1;
    kiln_db *db;

    embedded_open();
    REQUIRE_OK(ftk_thread_start(&thread, "founder", found_on_a_bound_thread, &socket));
    ftk_thread_join(&thread);
    CHECK(close(socket) == 0);
    REQUIRE_OK(kiln_node_db(embedded[0].node, "later", KILN_CREATE, &db));
    CHECK_OK(kiln_close(db));
    embedded_check_equal(0);
    embedded_close();
}

TEST_MAIN("cluster_databases", TEST(records_and_every_operation_reach_all_replicas),
          TEST(follower_names_the_leader_and_reads_after_a_token),
          TEST(deposed_leader_falls_back_while_a_reader_is_open),
          TEST(commit_in_doubt_takes_effect_after_a_restart),
          TEST(leader_changes_in_the_middle_of_a_large_transaction),
          TEST(background_build_continues_on_the_next_leader),
          TEST(snapshots_serve_a_new_member_and_one_that_lags),
          TEST(concurrent_writers_are_counted_exactly_through_changes_of_leader),
          TEST(databases_are_created_listed_and_dropped_on_any_member),
          TEST(embedded_database_and_backup_found_a_database),
          TEST(read_replica_never_votes_until_it_is_promoted),
          TEST(import_that_times_out_leaves_nothing),
          TEST(sole_voter_continues_after_losing_the_end_of_its_log),
          TEST(backup_and_copy_of_a_replica_that_lags_are_complete),
          TEST(node_outlives_the_bound_thread_that_opened_it))
