/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_confirmed.c -- the answers of a writer that begins with a pending commit
 * (engine/db/confirm.h).  That commit waits for a sync or for a quorum, and succeeds or fails.
 */
#include <errno.h>

#include "engine/changes/changes.h"
#include "engine/db/txn.h"
#include "internal/kiln_rules.h"
#include "kiln_sql.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static struct changes *leader; /* NULL: the database has a log */
static struct changes_cursor applied;
static enum { SILENT, ACCEPTS, DEPOSES } quorum;
static uint64_t entries;
static kiln_db *db;
static kiln_sql *sql;
static kiln_coll coll;
static kiln_container table;
static kiln_record *seven; /* the pending row */
static uint64_t seven_id, gone_id;

static void
ignore(void *context)
{
    (void)context;
}

static bool
pump(void *context)
{
    struct ftk_buffer entry = {0};

    (void)context;
    if (quorum == DEPOSES)
        changes_follow(leader, "deposed");
    const bool taken = quorum == ACCEPTS && changes_take(leader, &entry);
    if (taken)
        OK(changes_apply(leader, &applied, 1, ftk_buffer_span(&entry)));
    entries += taken;
    ftk_buffer_release(&entry);
    return taken;
}

static uint64_t
syncs(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    OK(kiln_stat_get(db, &stat));
    return leader != NULL ? entries : stat.rfl_syncs;
}

static void
database_open(bool replicated)
{
    disk = simdisk_new(NULL);
    leader = NULL;
    if (!replicated) {
        db = engine_open(disk, KILN_CREATE);
        return;
    }
    const struct changes_options options = {.place = {simdisk_disk(disk), .manual = true},
                                            .database = {sizeof(kiln_options), KILN_CREATE},
                                            .wake = ignore,
                                            .release = ignore,
                                            .pump = pump};
    OK(changes_open("/db", &options, &leader));
    applied = (struct changes_cursor){0};
    quorum = ACCEPTS;
    changes_lead(leader, 1);
    db = changes_db(leader);
}

/* The pending commit adds the key "new" and row 7, and deletes the key "gone" and row 2. */
static void
begin(bool replicated, bool fails, bool defines)
{
    struct txn_receipt receipt;

    database_open(replicated);
    OK(kiln_sql_open(db, NULL, &sql));
    OK(kiln_sql_exec(sql, "PRAGMA foreign_keys = ON;"
                          "CREATE TABLE t(k INT UNIQUE, n INT CHECK (n < 10));"
                          "CREATE TABLE child(k INT REFERENCES t(k));"
                          "CREATE TABLE late(k INT REFERENCES t(k) DEFERRABLE INITIALLY DEFERRED);"
                          "CREATE TRIGGER r BEFORE DELETE ON t WHEN old.k = 7 BEGIN"
                          " SELECT RAISE(ABORT, 'no'); END;"
                          "INSERT INTO t VALUES (2, 0)"));
    gone_id = (uint64_t)kiln_sql_last_id(sql);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    OK(engine_put(txn, coll, "old", "1"));
    OK(engine_put(txn, coll, "gone", "1"));
    OK(kiln_txn_commit(txn));

    txn = engine_begin(db, KILN_WRITE);
    OK(engine_put(txn, coll, "new", "1"));
    OK(kiln_delete(txn, coll, "gone", 4));
    OK(kiln_sql_use(sql, txn));
    OK(kiln_sql_exec(sql, defines ? "CREATE TABLE fresh(a)" : ""));
    OK(kiln_sql_exec(sql, "INSERT INTO t VALUES (7, 9); DELETE FROM t WHERE k = 2"));
    seven_id = (uint64_t)kiln_sql_last_id(sql);
    OK(kiln_sql_use(sql, NULL));
    OK(kiln_container_find(txn, "t", &table));
    OK(kiln_record_new(&seven));
    OK(kiln_record_get(txn, table, seven_id, seven));
    quorum = SILENT;
    if (replicated)
        REQUIRE_STATUS(kiln_txn_commit(txn), KILN_IN_DOUBT);
    else
        OK(txn_commit_submit(txn, &receipt));
    quorum = fails ? DEPOSES : ACCEPTS;
    if (fails && !replicated)
        simdisk_fail(disk, SIMDISK_WRITE | SIMDISK_SYNC, 1, 1, ENOSPC);
}

static void
end(void)
{
    kiln_record_free(seven);
    kiln_sql_close(sql);
    (void)(leader != NULL ? changes_close(leader, false) : (ftk_status)kiln_close(db));
    simdisk_free(disk);
}

/* `answer` gives `expected` once readers see the pending commit, and never if that fails. */
static void
answer_check(kiln_status (*answer)(const char *), const char *text, kiln_status expected)
{
    for (int round = 0; round < 4; round++) {
        const bool replicated = round & 1, fails = round & 2;
        const kiln_status failure = replicated ? KILN_NOT_LEADER : KILN_FAILED;

        begin(replicated, fails, strstr(text, "fresh") != NULL);
        const kiln_status got = answer(text);
        if (got != (fails ? failure : expected))
            printf("round %d of %s\n", round, text);
        CHECK_STATUS(got, fails ? failure : expected);
        kiln_txn *reader = engine_begin(db, KILN_READ);
        CHECK(engine_value_is(reader, coll, "new", "1") == !fails);
        kiln_txn_abort(reader);
        end();
    }
}

static kiln_status
change(kiln_txn *txn, const char *name)
{
    const kiln_slice key = {"new", 3};
    uint64_t id = 0;

    if (strcmp(name, "insert") == 0)
        return kiln_put(txn, coll, "new", 3, "", 0, KILN_PUT_INSERT);
    if (strcmp(name, "insert many") == 0)
        return kiln_put_many(txn, coll, &key, &key, 1, KILN_PUT_INSERT, NULL);
    if (strcmp(name, "delete") == 0)
        return kiln_delete(txn, coll, "gone", 4);
    if (strcmp(name, "swap") == 0)
        return kiln_compare_swap(txn, coll, "new", 3, NULL, &key);
    if (strcmp(name, "delete record") == 0)
        return kiln_record_delete(txn, table, gone_id);
    if (strncmp(name, "add", 3) != 0) {
        OK(kiln_sql_use(sql, txn));
        const kiln_status rc = kiln_sql_exec(sql, name), ended = kiln_sql_use(sql, NULL);
        return rc != KILN_OK ? rc : ended;
    }
    OK(kiln_record_add(txn, table, seven, &id));
    if (strcmp(name, "add, flush") == 0)
        return kiln_records_flush(txn);
    return strcmp(name, "add, savepoint") == 0 ? kiln_savepoint(txn) : KILN_OK;
}

static kiln_status
by_call(const char *name)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_status rc = change(txn, name);

    if (rc == KILN_OK)
        return kiln_txn_commit(txn);
    CHECK_OK(kiln_txn_rollback(txn));
    return rc;
}

static void
refused_changes_wait(void)
{
    answer_check(by_call, "insert", KILN_EXISTS);
    answer_check(by_call, "insert many", KILN_EXISTS);
    answer_check(by_call, "delete", KILN_NOTFOUND);
    answer_check(by_call, "swap", KILN_CONFLICT);
    answer_check(by_call, "delete record", KILN_NOTFOUND);
    answer_check(by_call, "add", KILN_EXISTS);
    answer_check(by_call, "add, flush", KILN_EXISTS);
    answer_check(by_call, "add, savepoint", KILN_EXISTS);
    answer_check(by_call, "INSERT INTO t VALUES (7, 0)", KILN_EXISTS);
    answer_check(by_call, "INSERT INTO late VALUES (2)", KILN_CONSTRAINT);
}

static kiln_status
by_sql(const char *text)
{
    return kiln_sql_exec(sql, text);
}

static void
sql_errors_and_rollbacks_wait(void)
{
    answer_check(by_sql, "INSERT INTO t VALUES (7, 0)", KILN_EXISTS);
    answer_check(by_sql, "BEGIN; INSERT INTO t VALUES (7, 0)", KILN_EXISTS);
    answer_check(by_sql, "BEGIN; INSERT OR ROLLBACK INTO t VALUES (7, 0)", KILN_EXISTS);
    answer_check(by_sql, "INSERT OR FAIL INTO t VALUES (7, 0)", KILN_EXISTS);
    answer_check(by_sql, "INSERT OR IGNORE INTO t VALUES (7, 0)", KILN_OK);
    answer_check(by_sql, "UPDATE t SET n = n + 1", KILN_CONSTRAINT);
    answer_check(by_sql, "DELETE FROM t", KILN_CONSTRAINT);
    answer_check(by_sql, "INSERT INTO child VALUES (2)", KILN_CONSTRAINT);
    answer_check(by_sql, "BEGIN; INSERT INTO late VALUES (2); COMMIT", KILN_CONSTRAINT);
    answer_check(by_sql, "INSERT INTO t VALUES (8, 0); SELECT * FROM fresh", KILN_OK);
    answer_check(by_sql, "CREATE TABLE fresh(a)", KILN_INVALID);
    answer_check(by_sql, "CREATE TABLE IF NOT EXISTS fresh(a)", KILN_OK);
    answer_check(by_sql, "BEGIN IMMEDIATE; SELECT b FROM fresh", KILN_INVALID);
    answer_check(by_sql, "BEGIN IMMEDIATE; SELECT * FROM t; ROLLBACK", KILN_OK);
}

#define UPSERTS                                                                                    \
    "SELECT * FROM t; INSERT OR IGNORE INTO t VALUES (7, 0); REPLACE INTO t VALUES (7, 1);"        \
    "INSERT INTO t VALUES (7, 0) ON CONFLICT (k) DO UPDATE SET n = 2; DELETE FROM t WHERE k = 2;"

static void
calls_succeed(void)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_slice value;
    kiln_coll other;

    CHECK_STATUS(kiln_get(txn, coll, "gone", 4, &value), KILN_NOTFOUND);
    OK(engine_put(txn, coll, "gone", "2"));
    CHECK_STATUS(kiln_put(txn, coll, "old", 3, "", 0, KILN_PUT_INSERT), KILN_EXISTS);
    CHECK_STATUS(kiln_delete(txn, coll, "never", 5), KILN_NOTFOUND);
    CHECK_STATUS(kiln_coll_open(txn, "never", 0, &other), KILN_NOTFOUND);
    OK(kiln_record_upsert(txn, table, seven_id, seven, NULL));
    (void)kiln_txn_exempt(txn, true); /* a child refers to the row */
    OK(kiln_record_delete(txn, table, seven_id));
    (void)kiln_txn_exempt(txn, false);
    OK(kiln_record_upsert(txn, table, gone_id, seven, NULL));
    CHECK_STATUS(kiln_record_get(txn, table, seven_id, seven), KILN_NOTFOUND);
    OK(change(txn, UPSERTS));
    OK(kiln_txn_commit(txn));
}

static void
successes_share_the_sync_of_the_pending_commit(void)
{
    for (int round = 0; round < 8; round++) {
        begin(round & 1, false, false);
        const uint64_t before = syncs();
        if (round < 2)
            calls_succeed();
        else if (round < 4)
            OK(by_sql("BEGIN IMMEDIATE;" UPSERTS "COMMIT"));
        else if (round < 6)
            OK(by_sql("INSERT INTO t VALUES (7, 0) ON CONFLICT (k) DO UPDATE SET n = 2"));
        else
            OK(by_sql("BEGIN; INSERT OR IGNORE INTO t VALUES (7, 0); UPDATE t SET n = 1; COMMIT"));
        CHECK_EQ(syncs() - before, 1);
        end();
    }
}

TEST_MAIN("confirmed", TEST(refused_changes_wait), TEST(sql_errors_and_rollbacks_wait),
          TEST(successes_share_the_sync_of_the_pending_commit))
