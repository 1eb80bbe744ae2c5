/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_casts.c -- a CAST keeps its affinity, which xBestIndex is not told. */
#include "tests/unit/sql/sql_testing.h"

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static kiln_db *db;
static kiln_sql *sql;

static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_sql_options session = {.size = sizeof(session)};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, &session, &sql), KILN_OK);
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

/* A number is compared with the instant's text, unless a CAST gives it an affinity. */
static void
the_programs_connection_compares_instants_with_a_cast(void)
{
    static const struct {
        const char *condition;
        int count;
    } cases[] = {{"at < 3", 1},
                 {"at < ?", 1},
                 {"at <= CAST(3 AS INTEGER)", 0},
                 {"at > CAST(3 AS NUMERIC)", 1},
                 {"at BETWEEN 1 AND CAST(3 AS INT)", 0},
                 {"at < CAST(? AS INTEGER)", 0},
                 {"at > CAST(? AS REAL)", 1},
                 {"(CAST(? AS REAL)) < at", 1},
                 {"at BETWEEN 1 AND CAST(coalesce(?, 1) AS INT)", 0},
                 {"at < (SELECT CAST(? AS INT))", 0},
                 {"EXISTS (SELECT 1 FROM seen WHERE moment < CAST(? AS INT))", 0},
                 {"at < ?1 AND n = CAST(?1 AS INTEGER)", 1},
                 {"at < ? AND CAST(n AS TEXT) = '3'", 1},
                 {"at < ? AND at > CAST((2017 + n) || '-01-01' AS TEXT)", 1},
                 {"at < ? AND at > CAST('2020-01-01' AS TEXT)", 1}};
    sqlite3 *native;

    start();
    CHECK_STR(ask(sql, "CREATE TABLE visits(at INSTANT, n INTEGER);"
                       "INSERT INTO visits VALUES ('2024-03-01', 3)"),
              "");
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(native, db, NULL, NULL));
    REQUIRE_EQ(sqlite3_exec(native, "CREATE VIEW seen AS SELECT at AS moment FROM visits", NULL,
                            NULL, NULL),
               SQLITE_OK);
    for (size_t i = 0; i < 2 * COUNT(cases); i++) {
        const char *condition = cases[i % COUNT(cases)].condition;
        char *text = sqlite3_mprintf("SELECT count(*) FROM visits WHERE %s", condition);
        sqlite3_stmt *statement;

        if (i == COUNT(cases))
            CHECK_STR(ask(sql, "CREATE INDEX by_at ON visits(at)"), "");
        REQUIRE_EQ(sqlite3_prepare_v2(native, text, -1, &statement, NULL), SQLITE_OK);
        (void)sqlite3_bind_int(statement, 1, 3);
        int count = sqlite3_step(statement) == SQLITE_ROW ? sqlite3_column_int(statement, 0) : -1;
        CHECK_MSG(count == cases[i % COUNT(cases)].count, "%s: %d", condition, count);
        sqlite3_finalize(statement);
        sqlite3_free(text);
    }
    CHECK_EQ(sqlite3_close(native), SQLITE_OK);
    finish();
}

static void
a_constant_in_a_cast_makes_numbers_of_texts(void)
{
    start();
    CHECK_STR(ask(sql, "CREATE TABLE t(s TEXT, u); INSERT INTO t VALUES ('01', '01'), ('1', 1),"
                       "('10', '10'), ('x', 'x')"),
              "");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE s = CAST(1 AS INTEGER)"), "2");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE s < CAST(2 AS INTEGER)"), "2");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE u > CAST(20 AS INTEGER)"), "1");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE s < x'00'"), "4");
    finish();
}

/* Growth expires the statements of actions and triggers, which have OLD.id in a CAST. */
static void
inner_statements_are_compiled_again_with_their_own_text(void)
{
    start();
    CHECK_STR(ask(sql, "PRAGMA foreign_keys = ON; CREATE TABLE p(id INTEGER PRIMARY KEY);"
                       "CREATE TABLE nulled(pid REFERENCES p ON DELETE SET NULL);"
                       "CREATE TABLE deleted(pid); CREATE TRIGGER t AFTER DELETE ON p "
                       "BEGIN DELETE FROM deleted WHERE pid = OLD.id; END"),
              "");
    for (int round = 1; round <= 8; round++) {
        CHECK_STR(ask(sql, "INSERT INTO p VALUES (7)"), "");
        for (int i = 0; i < 1 << round; i++)
            CHECK_STR(
                ask(sql, "INSERT INTO nulled VALUES ('7'); INSERT INTO deleted VALUES ('7'), (0)"),
                "");
        CHECK_STR(ask(sql, "DELETE FROM p WHERE id = 7"), "");
        CHECK_STR(ask(sql, "SELECT count(pid), (SELECT max(pid) FROM deleted) FROM nulled"), "0|0");
    }
    finish();
}

TEST_MAIN("sql_casts", TEST(the_programs_connection_compares_instants_with_a_cast),
          TEST(a_constant_in_a_cast_makes_numbers_of_texts),
          TEST(inner_statements_are_compiled_again_with_their_own_text))
