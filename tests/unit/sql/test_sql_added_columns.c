/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_added_columns.c -- ADD COLUMN with a default rewrites no row. */
#include "tests/unit/sql/sql_comparing.h"

#define NUMBERS(count) "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " #count ") "

enum { IDS = 60, ADDED_MAX = 10, STEPS = 300 };

static kiln_db *db;
static kiln_sql *sql;

static void
session_open(const char *name)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    REQUIRE_OK(kiln_sql_open(db, &(kiln_sql_options){.size = sizeof(kiln_sql_options)}, &sql));
}

static void
session_close(void)
{
    CHECK_OK(kiln_check(db, NULL));
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

static uint64_t
log_bytes(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat.rfl_bytes;
}

static void
a_default_is_stored_once(void)
{
    session_open("once");
    CHECK_STR(ask(sql, "CREATE TABLE t(id INTEGER PRIMARY KEY, x INT);" NUMBERS(
                           20000) "INSERT INTO t SELECT i, i FROM n"),
              "");
    const uint64_t before = log_bytes();

    CHECK_STR(ask(sql, "ALTER TABLE t ADD a TEXT NOT NULL DEFAULT 'new'"), "");
    CHECK(log_bytes() - before < 2000);
    CHECK_STR(ask(sql, "ALTER TABLE t ADD b TEXT DEFAULT (CAST(1 AS TEXT) || ' (new)')"), "");
    CHECK(log_bytes() - before < 4000);
    session_close();
    session_open("once");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE b = '1 (new)'"), "20000");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE a = 'new'"), "20000");
    session_close();
}

static void
programs_read_and_remove_the_default(void)
{
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_item item;
    kiln_txn *txn;

    session_open("programs");
    CHECK_STR(ask(sql, "CREATE TABLE t(x INT); INSERT INTO t VALUES (1), (2), (3), (NULL);"
                       "ALTER TABLE t ADD a INT DEFAULT 7"),
              "");
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_find(txn, "t", &container));
    REQUIRE_OK(kiln_container_field_find(txn, container, "a", &field, NULL));
    const kiln_step step = {field, 0};
    const kiln_edit removal = {.kind = KILN_EDIT_REMOVE, .path = &step, .path_count = 1};

    for (uint64_t id = 1; id <= 4; id++) {
        REQUIRE_OK(kiln_record_get(txn, container, id, record));
        REQUIRE_OK(kiln_record_find(record, field, 0, &item));
        CHECK_EQ(item.integer, 7);
        CHECK_STATUS(kiln_record_find(record, field, 1, &item), KILN_NOTFOUND);
    }
    REQUIRE_OK(kiln_record_patch(txn, container, 2, &removal, 1, NULL));
    REQUIRE_OK(kiln_container_keep_versions(txn, container, 0));
    REQUIRE_OK(kiln_record_patch(txn, container, 3, &removal, 1, NULL));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STR(ask(sql, "SELECT a FROM t"), "7;NULL;NULL;7");
    CHECK_STR(ask(sql, "ALTER TABLE t ADD b INT DEFAULT 8; SELECT a, b FROM t"),
              "7|8;NULL|8;NULL|8;7|8");
    kiln_record_free(record);
    session_close();
}

/* A split record has no mark for fills, and needs one once a patch has emptied it. */
static void
an_emptied_record_stays_empty(void)
{
    kiln_container container;
    kiln_step steps[3];
    kiln_edit removals[3];
    kiln_txn *txn;

    session_open("emptied");
    CHECK_STR(ask(sql, "CREATE TABLE t(x BLOB, y BLOB); INSERT INTO t VALUES (NULL, NULL);"
                       "ALTER TABLE t ADD a INT DEFAULT 7;"
                       "UPDATE t SET x = zeroblob(300000), y = zeroblob(300000)"),
              "");
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_find(txn, "t", &container));
    for (int i = 0; i < 3; i++) {
        steps[i].nth = 0;
        REQUIRE_OK(kiln_container_field_find(txn, container, (char[]){"xya"[i], 0}, &steps[i].field,
                                             NULL));
        removals[i] = (kiln_edit){.kind = KILN_EDIT_REMOVE, .path = &steps[i], .path_count = 1};
    }
    REQUIRE_OK(kiln_record_patch(txn, container, 1, removals, 3, NULL));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STR(ask(sql, "SELECT * FROM t"), "NULL|NULL|NULL");
    session_close();
}

static void
the_number_of_defaults_has_no_limit(void)
{
    char text[64];

    session_open("many");
    CHECK_STR(ask(sql, "CREATE TABLE t(x INT); INSERT INTO t VALUES (1), (2)"), "");
    for (int i = 0; i < 140; i++) {
        sqlite3_snprintf(sizeof(text), text, "ALTER TABLE t ADD c%d INT DEFAULT %d", i, i);
        REQUIRE_STR(ask(sql, text), "");
    }
    CHECK_STR(ask(sql, "SELECT c0, c126, c127, c139 FROM t"), "0|126|127|139;0|126|127|139");
    session_close();
}

/* ---- random changes, compared with a native table ---- */

static char *
change_draw(uint32_t *added_inout)
{
    const char *value = ONE_OF("NULL", "NULL", "1", "2", "3");
    const uint32_t id = 1 + below(IDS), column = below(*added_inout);

    switch (below(16)) {
    case 0:
        if (*added_inout == ADDED_MAX)
            return sqlite3_mprintf("VACUUM");
        return sqlite3_mprintf("ALTER TABLE t ADD c%u %s DEFAULT %s", (*added_inout)++,
                               ONE_OF("INT", "TEXT", ""), value);
    case 1: return sqlite3_mprintf("DELETE FROM t WHERE id %s %u", ONE_OF("=", "=", ">"), id);
    case 2: return sqlite3_mprintf("INSERT INTO t(c%u) VALUES (%s)", column, value);
    case 3:
        return sqlite3_mprintf("UPDATE t SET big = zeroblob(%s) WHERE id = %u",
                               ONE_OF("1", "1", "9000", "20000", "20000", "90000"), id);
    case 4: return sqlite3_mprintf("CREATE INDEX i ON t(c%u)", column);
    case 5: return sqlite3_mprintf("DROP INDEX i");
    case 6: return sqlite3_mprintf("%s", ONE_OF("SAVEPOINT s", "RELEASE s", "ROLLBACK TO s"));
    case 7: return sqlite3_mprintf("UPDATE t SET id = %u WHERE id = %u", id, 1 + below(IDS));
    case 8: return sqlite3_mprintf("ALTER TABLE t DROP c%u", 1 + below(8 * ADDED_MAX));
    case 9:
    case 10: return sqlite3_mprintf("INSERT INTO t(id, c%u) VALUES (%u, %s)", column, id, value);
    default: return sqlite3_mprintf("UPDATE t SET c%u = %s WHERE id = %u", column, value, id);
    }
}

static char *
query_draw(uint32_t added)
{
    const uint32_t column = below(added);

    switch (below(4)) {
    case 0: return sqlite3_mprintf("SELECT * FROM t WHERE id = %u", 1 + below(IDS));
    case 1: return sqlite3_mprintf("SELECT c%u, count(*) FROM t GROUP BY 1", column);
    case 2: return sqlite3_mprintf("SELECT id, c%u FROM t WHERE c0 > 1", column);
    default:
        return sqlite3_mprintf("SELECT id FROM t WHERE c%u %s", column,
                               ONE_OF("= 1", "= 2", "> 2", "IS NULL"));
    }
}

static void
both_run(sqlite3 *native, char *text)
{
    const struct outcome expected = native_run(native, text, NULL, false);
    const struct outcome got = kiln_run(sql, text, NULL, false);

    if (got.failed != expected.failed || got.digest != expected.digest)
        REQUIRE_STR(text, "a statement with SQLite's result");
    sqlite3_free(text);
}

static void
changes_equal_those_of_a_native_table(void)
{
    generator = test_random();
    for (uint64_t round = 0; round < test_rounds(30); round++) {
        uint32_t added = 1;
        sqlite3 *native;
        char name[32];

        session_open(sqlite3_snprintf(sizeof(name), name, "random%llu", (unsigned long long)round));
        REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
        both_run(native, sqlite3_mprintf("CREATE TABLE t(id INTEGER PRIMARY KEY, big, c0 INT)"));
        both_run(native,
                 sqlite3_mprintf("%s", NUMBERS(40) "INSERT INTO t SELECT i, 0, i % 4 FROM n"));
        if (round % 3 == 0)
            CHECK_STR(ask(sql, "ALTER TABLE t ADD CONSTRAINT compressed"), "");
        for (int step = 0; step < STEPS; step++) {
            both_run(native, change_draw(&added));
            both_run(native, query_draw(added));
        }
        both_run(native, sqlite3_mprintf("SELECT * FROM t"));
        sqlite3_close(native);
        session_close();
    }
}

TEST_MAIN("sql_added_columns", TEST(a_default_is_stored_once),
          TEST(programs_read_and_remove_the_default), TEST(an_emptied_record_stays_empty),
          TEST(the_number_of_defaults_has_no_limit), TEST(changes_equal_those_of_a_native_table))
