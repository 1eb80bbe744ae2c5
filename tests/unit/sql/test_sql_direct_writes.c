/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_direct_writes.c -- which writes avoid SQLite's virtual machine or a visit
 * of the rows, and the cases that a comparison with native tables (test_sql_writes.c) cannot have.
 */
#include "sql/sql_write_internal.h"
#include "tests/unit/sql/sql_testing.h"

static kiln_db *db;
static kiln_sql *sql;

#define RUN(script) CHECK_STR(ask(sql, script), "")
#define SERIES(count) "WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < " #count ") "

static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, NULL, &sql), KILN_OK);
    RUN("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INT DEFAULT 1);"
        "CREATE INDEX by_n ON t(n)");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_check(db, NULL), KILN_OK);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static bool
runs_directly(const char *text)
{
    uint64_t before = sql->writing->direct_runs;

    CHECK_MSG(strchr(ask(sql, text), ':') == NULL, "%s: %s", text, kiln_sql_error(sql));
    return sql->writing->direct_runs > before;
}

/* SQLite counts each row that it passes to xUpdate. */
static int64_t
rows_visited(const char *text)
{
    int64_t before = sqlite3_total_changes64(sql->sqlite);

    RUN(text);
    return sqlite3_total_changes64(sql->sqlite) - before;
}

static void
usual_writes_are_direct(void)
{
    start();
    RUN("CREATE TABLE pair(a INT, b TEXT, c REAL, PRIMARY KEY(a, b)) WITHOUT ROWID; BEGIN");
    CHECK(runs_directly("INSERT INTO t VALUES (1, 'a', NULL)"));
    CHECK(runs_directly("INSERT INTO \"t\" (\"name\") VALUES ('b') RETURNING \"t\".\"id\""));
    CHECK(runs_directly("INSERT INTO t VALUES (1, 'c', 2) ON CONFLICT(id) DO UPDATE SET n = 5"));
    CHECK(runs_directly("UPDATE t SET n = n * 2 - 1 WHERE \"t\".\"id\" = 1"));
    CHECK(runs_directly("UPDATE t SET n = 0 WHERE id = 99"));
    CHECK(runs_directly("DELETE FROM t WHERE t.name IN ('b')"));
    CHECK(runs_directly("REPLACE INTO pair VALUES (1, 'x', 2)"));
    CHECK(runs_directly("UPDATE pair SET c = c + 1 WHERE (b = 'x' AND a = 1)"));
    CHECK(!runs_directly("UPDATE pair SET c = c + 1 WHERE a = 1"));
    CHECK(!runs_directly("UPDATE t SET n = n + '1' WHERE id = 1"));
    CHECK_STR(ask(sql, "COMMIT; SELECT * FROM t; SELECT * FROM pair"), "1|a|10;1|x|4.0");
    finish();
}

static void
a_direct_write_obeys_the_session(void)
{
    kiln_sql *other;

    start();
    REQUIRE_EQ(kiln_sql_open(db, NULL, &other), KILN_OK);
    RUN("INSERT INTO t VALUES (1, 'a', 1); BEGIN; SELECT 1 FROM t WHERE id = 2");
    CHECK_STR(ask(other, "UPDATE t SET n = 2"), "");
    CHECK_HAS(ask(sql, "UPDATE t SET n = 3 WHERE id = 1"), "another writer has committed");
    RUN("ROLLBACK; BEGIN; UPDATE t SET n = 3 WHERE id = 1");
    sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LENGTH, 100);
    kiln_sql_statement *statement;
    const char text[] = "UPDATE t SET name = ? WHERE id = 1", name[101] = "";
    REQUIRE_EQ(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement), KILN_OK);
    kiln_sql_start(statement, &(kiln_datum){.type = KILN_TEXT, .size = 101, .data = name}, 1);
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_TOOBIG);
    CHECK_HAS(ask(sql, "PRAGMA query_only = ON; DELETE FROM t WHERE id = 1"), "readonly");
    CHECK_STR(ask(sql, "COMMIT; SELECT * FROM t"), "1|a|3");
    kiln_sql_close(other);
    finish();
}

static void
a_prepared_write_sees_another_sessions_schema(void)
{
    const char text[] = "INSERT INTO t(n) VALUES (7)";
    kiln_sql_statement *statement;
    kiln_sql *other;

    start();
    REQUIRE_EQ(kiln_sql_open(db, NULL, &other), KILN_OK);
    REQUIRE_EQ(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement), KILN_OK);
    RUN("BEGIN");
    CHECK_STR(ask(other, "ALTER TABLE t ADD extra TEXT NOT NULL DEFAULT 'x'"), "");
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_NOTFOUND);
    CHECK_STR(ask(sql, "COMMIT; SELECT * FROM t"), "1|NULL|7|x");
    kiln_sql_close(other);
    finish();
}

static void
a_session_reports_its_wait(void)
{
    kiln_sql_options options = {.size = sizeof(options), .wait_ms = 7000};
    kiln_sql *other;

    start();
    REQUIRE_EQ(kiln_sql_open(db, &options, &other), KILN_OK);
    CHECK_STR(ask(other, "PRAGMA busy_timeout; PRAGMA busy_timeout = 5"), "7000;5");
    kiln_sql_close(other);
    finish();
}

static void
ascending_keys_stay_unique(void)
{
    start();
    RUN("BEGIN; INSERT INTO t(id) VALUES (500);" SERIES(50) "INSERT INTO t(id) SELECT i FROM s");
    CHECK_HAS(ask(sql, "INSERT INTO t(id) VALUES (500)"), "UNIQUE constraint failed: t.id");
    RUN("UPDATE t SET id = 600 WHERE id = 1");
    CHECK_HAS(ask(sql, "INSERT INTO t(id) VALUES (600)"), "UNIQUE constraint failed: t.id");
    RUN("SAVEPOINT s; DELETE FROM t;" SERIES(
        50) "INSERT INTO t(id) SELECT i FROM s; ROLLBACK TO s");
    CHECK_HAS(ask(sql, "INSERT INTO t(id) VALUES (600)"), "UNIQUE constraint failed: t.id");
    RUN("COMMIT; BEGIN;" SERIES(50) "INSERT INTO t(id) SELECT 1000 + i FROM s; COMMIT");
    kiln_sql *other;
    REQUIRE_EQ(kiln_sql_open(db, NULL, &other), KILN_OK);
    CHECK_STR(ask(other, "INSERT INTO t(id) VALUES (2000)"), "");
    CHECK_HAS(ask(sql, "INSERT INTO t(id) VALUES (2000)"), "UNIQUE constraint failed: t.id");
    kiln_sql_close(other);
    finish();
}

static void
deleting_all_rows_visits_none(void)
{
    start();
    RUN("CREATE TABLE big(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b, CONSTRAINT compressed);"
        "INSERT INTO big(a, b) VALUES (zeroblob(50000), zeroblob(50000)), (1, 2);" SERIES(
            3000) "INSERT INTO t SELECT i, 'n' || i, i % 7 FROM s");
    RUN("BEGIN; INSERT INTO t(name) VALUES ('buffered'); SAVEPOINT s");
    CHECK_EQ(rows_visited("DELETE FROM t"), 0);
    CHECK_STR(ask(sql, "SELECT changes(); SELECT count(*) FROM t WHERE n = 1"), "3001;0");
    CHECK_STR(ask(sql, "INSERT INTO t(name) VALUES ('n5') RETURNING id"), "1");
    CHECK_STR(ask(sql, "ROLLBACK TO s; SELECT count(*) FROM t WHERE n = 1"), "430");
    RUN("DELETE FROM t; ROLLBACK");
    CHECK_STR(ask(sql, "SELECT count(*), max(name) FROM t"), "3000|n999");
    CHECK_EQ(rows_visited("DELETE FROM main.big AS b -- all of them"), 0);
    CHECK_STR(ask(sql, "SELECT changes(); INSERT INTO big(a) VALUES (1) RETURNING id"), "2;3");
    CHECK_EQ(rows_visited("DELETE FROM t; DELETE FROM t"), 0);
    CHECK_STR(ask(sql, "SELECT changes(), count(*) FROM t"), "0|0");
    finish();
}

static void
rows_are_visited_if_something_needs_them(void)
{
    start();
    RUN("PRAGMA foreign_keys = ON; CREATE TABLE c(t REFERENCES t); CREATE TABLE log(id);"
        "INSERT INTO t(id) VALUES (1), (2); INSERT INTO c VALUES (1)");
    CHECK_HAS(ask(sql, "DELETE FROM t"), "FOREIGN KEY constraint failed");
    CHECK_EQ(rows_visited("DELETE FROM c; DELETE FROM t"), 0);
    CHECK_STR(ask(sql, "INSERT INTO t(id) VALUES (3); DELETE FROM t RETURNING id"), "3");
    RUN("CREATE TRIGGER note AFTER DELETE ON t BEGIN INSERT INTO log VALUES (OLD.id); END;"
        "INSERT INTO t(id) VALUES (4), (5); DELETE FROM t");
    CHECK_STR(ask(sql, "SELECT * FROM log"), "4;5");
    finish();
}

/* Two containers with one record each, and an index of both. */
static kiln_txn *
shared_begin(kiln_container containers[2], kiln_field *field_out, kiln_record *record)
{
    kiln_index_part part = {0};
    kiln_index_options options = {
        .size = sizeof(options), .name = "all", .parts = &part, .part_count = 1};
    kiln_index index;
    kiln_txn *txn;

    REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
    REQUIRE_EQ(kiln_field_define(txn, "v", KILN_INT, &part.field), KILN_OK);
    REQUIRE_EQ(kiln_index_define(txn, &options, &index), KILN_OK);
    kiln_record_int(record, *field_out = part.field, 1);
    for (size_t i = 0; i < 2; i++) {
        REQUIRE_EQ(kiln_container_define(txn, i == 0 ? "a" : "b", &containers[i]), KILN_OK);
        REQUIRE_EQ(kiln_record_add(txn, containers[i], record, NULL), KILN_OK);
    }
    return txn;
}

static void
records_keep_a_shared_index_right(void)
{
    kiln_container containers[2];
    kiln_record *old, *record;
    kiln_field field;
    uint64_t number;

    start();
    kiln_record_new(&old);
    kiln_record_new(&record);
    kiln_txn *txn = shared_begin(containers, &field, record);
    CHECK_EQ(kiln_container_clear(txn, containers[0], &number), KILN_UNSUPPORTED);
    CHECK_EQ(kiln_record_find_unique(txn, containers[0], 99, 0, record, &number), KILN_STATE);
    REQUIRE_EQ(kiln_record_get(txn, containers[0], 1, old), KILN_OK);
    for (int64_t value = 2; value <= 3; value++) { /* the second time, `old` is stale */
        kiln_record_clear(record);
        kiln_record_int(record, field, value);
        CHECK_EQ(kiln_record_replace(txn, containers[0], 1, old, record), KILN_OK);
    }
    REQUIRE_EQ(kiln_txn_commit(txn), KILN_OK);
    CHECK_EQ(kiln_check(db, NULL), KILN_OK);
    RUN("INSERT INTO t(id) VALUES (1), (2)");
    CHECK_EQ(rows_visited("DELETE FROM t"), 2);
    kiln_record_free(old);
    kiln_record_free(record);
    finish();
}

TEST_MAIN("sql_direct_writes", TEST(usual_writes_are_direct),
          TEST(a_direct_write_obeys_the_session),
          TEST(a_prepared_write_sees_another_sessions_schema), TEST(a_session_reports_its_wait),
          TEST(ascending_keys_stay_unique), TEST(deleting_all_rows_visits_none),
          TEST(rows_are_visited_if_something_needs_them), TEST(records_keep_a_shared_index_right))
