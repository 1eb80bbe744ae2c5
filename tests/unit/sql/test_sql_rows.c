/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_rows.c -- xBestIndex is not told the COLLATE in a row value's IN. */
#include "tests/unit/sql/sql_testing.h"

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static const char tables[] =
    "PRAGMA flexible_types = ON;"
    "CREATE TABLE t(k INTEGER PRIMARY KEY, y TEXT, s TEXT, n NUMERIC, i INT, u);"
    "INSERT INTO t VALUES (1, 'p', 'a', 'a', 'a', 'a'), (2, 'p', 'A', 'A', 'A', 'A'),"
    "(3, 'p', 3, 3, 3, 3)";
static const char *const columns[] = {"s", "n", "i", "u"};
static const char *const queries[] = {
    "SELECT count(*) FROM t WHERE (y, %s) IN (SELECT y, %s COLLATE NOCASE FROM t WHERE k != 2)",
    "SELECT count(*) FROM t WHERE (%s, y) IN (SELECT %s COLLATE NOCASE, y FROM t WHERE k != 2)"};

static kiln_db *db;
static kiln_sql *sql;

static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_sql_options session = {.size = sizeof(session)};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, &session, &sql), KILN_OK);
    CHECK_STR(ask(sql, tables), "");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static char *
query_of(size_t number)
{
    const char *column = columns[number % COUNT(columns)];

    return sqlite3_mprintf(queries[number / COUNT(columns)], column, column);
}

static void
the_collation_of_the_subquery_applies(void)
{
    start();
    for (size_t i = 0; i < COUNT(columns) * COUNT(queries); i++) {
        char *query = query_of(i), *view = sqlite3_mprintf("CREATE VIEW v AS %s", query);

        CHECK_MSG(strcmp(ask(sql, query), "3") == 0, "%s", query);
        CHECK_STR(ask(sql, view), "");
        CHECK_MSG(strcmp(ask(sql, "SELECT * FROM v"), "3") == 0, "%s", view);
        CHECK_STR(ask(sql, "DROP VIEW v"), "");
        sqlite3_free(view);
        sqlite3_free(query);
    }
    finish();
}

static void
the_programs_connection_is_right_or_refuses(void)
{
    sqlite3 *native;

    start();
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(native, db, NULL, NULL));
    for (size_t i = 0; i < COUNT(columns) * COUNT(queries); i++) {
        char *query = query_of(i);
        sqlite3_stmt *statement;

        REQUIRE_EQ(sqlite3_prepare_v2(native, query, -1, &statement, NULL), SQLITE_OK);
        if (sqlite3_step(statement) == SQLITE_ROW)
            CHECK_MSG(sqlite3_column_int(statement, 0) == 3, "%s", query);
        else
            CHECK_HAS(sqlite3_errmsg(native), "use EXISTS");
        sqlite3_finalize(statement);
        sqlite3_free(query);
    }
    CHECK_EQ(sqlite3_exec(native,
                          "SELECT * FROM t WHERE (y, s) IN (SELECT y, s FROM t) "
                          "ORDER BY s COLLATE NOCASE",
                          NULL, NULL, NULL),
             SQLITE_OK);
    CHECK_EQ(sqlite3_close(native), SQLITE_OK);
    finish();
}

/* The first column of the first row, or the error. */
static const char *
native_ask(sqlite3 *native, const char *query)
{
    static char answer[200];
    sqlite3_stmt *statement = NULL;
    const bool has_row = sqlite3_prepare_v2(native, query, -1, &statement, NULL) == SQLITE_OK &&
                         sqlite3_step(statement) == SQLITE_ROW;

    sqlite3_snprintf(sizeof(answer), answer, "%s",
                     has_row ? (const char *)sqlite3_column_text(statement, 0)
                             : sqlite3_errmsg(native));
    sqlite3_finalize(statement);
    return answer;
}

static void
views_try(bool are_native, bool has_index)
{
    static const char views[] =
        "CREATE VIEW folded AS SELECT k FROM t "
        "  WHERE (y, s) IN (SELECT y, s COLLATE NOCASE FROM t WHERE k != 2);"
        "CREATE VIEW above AS SELECT * FROM folded;"
        "CREATE VIEW a_top AS SELECT * FROM above;"
        "CREATE VIEW paired AS SELECT k FROM t WHERE (y, s) IN (SELECT y, s FROM t);"
        "CREATE VIEW plain AS SELECT k, s FROM t";
    sqlite3 *native;

    start();
    CHECK_STR(ask(sql, has_index ? "CREATE INDEX by_s ON t(s)" : ""), "");
    CHECK_STR(ask(sql, are_native ? "" : views), "");
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(native, db, NULL, NULL));
    CHECK_EQ(sqlite3_exec(native, are_native ? views : "", NULL, NULL, NULL), SQLITE_OK);
    CHECK_HAS(native_ask(native, "SELECT count(*) FROM folded"), "use EXISTS");
    CHECK_HAS(native_ask(native, "SELECT count(*) FROM a_top"), "use EXISTS");
    CHECK_STR(native_ask(native, "SELECT count(*) FROM paired"), "3");
    CHECK_STR(native_ask(native, "SELECT count(*) FROM plain JOIN t USING (s)"), "3");
    CHECK_EQ(sqlite3_exec(native,
                          "CREATE TEMP TABLE log(n); CREATE TEMP TRIGGER noted AFTER INSERT ON log "
                          "BEGIN SELECT count(*) FROM folded; END",
                          NULL, NULL, NULL),
             SQLITE_OK);
    CHECK_HAS(native_ask(native, "INSERT INTO log VALUES (1)"), "use EXISTS");
    CHECK_STR(native_ask(native, "SELECT count(*) FROM plain JOIN t USING (s) LEFT JOIN log"), "3");
    CHECK_EQ(sqlite3_close(native), SQLITE_OK);
    finish();
}

static void
only_a_statement_that_reaches_the_view_is_refused(void)
{
    for (unsigned i = 0; i < 4; i++)
        views_try(i & 1, i & 2);
}

static int
schema_hide(void *context, int action, const char *table, const char *column, const char *schema,
            const char *view)
{
    (void)context, (void)column, (void)schema, (void)view;
    return action == SQLITE_READ && strncmp(table, "sqlite_", 7) == 0 ? SQLITE_DENY : SQLITE_OK;
}

static void
a_join_runs_if_an_authorizer_hides_the_schema(void)
{
    static const char join[] = "SELECT count(*) FROM t JOIN t AS other USING (s)";
    sqlite3 *native;

    start();
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(native, db, NULL, NULL));
    CHECK_STR(native_ask(native, join), "3");
    sqlite3_set_authorizer(native, schema_hide, NULL);
    CHECK_STR(native_ask(native, join), "3");
    CHECK_EQ(sqlite3_close(native), SQLITE_OK);
    finish();
}

TEST_MAIN("sql_rows", TEST(the_collation_of_the_subquery_applies),
          TEST(the_programs_connection_is_right_or_refuses),
          TEST(only_a_statement_that_reaches_the_view_is_refused),
          TEST(a_join_runs_if_an_authorizer_hides_the_schema))
