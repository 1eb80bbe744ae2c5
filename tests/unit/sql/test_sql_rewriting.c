/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_rewriting.c -- rewriting a statement for an index changes no outcome. */
#include "tests/unit/sql/sql_testing.h"

#define RUN(script) REQUIRE_STR(ask(sql, script), "")
#define FILL(table)                                                                                \
    "WITH n(i) AS (SELECT 10 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) INSERT INTO " table     \
    "(k) SELECT i FROM n"

static kiln_db *db;
static kiln_sql *sql;

static kiln_sql *
session_open(void)
{
    kiln_sql_options options = {.size = sizeof(options)};
    kiln_sql *session;

    REQUIRE_OK(kiln_sql_open(db, &options, &session));
    return session;
}

/* In `o`, the flag is a text that is false and differs from 0. */
static void
start(void)
{
    REQUIRE_OK(
        kiln_open(NULL, &(kiln_options){.size = sizeof(kiln_options), .flags = KILN_MEMORY}, &db));
    sql = session_open();
    RUN("CREATE TABLE t(k INT, flag INT, s TEXT); INSERT INTO t VALUES (1, 1, 'A');"
        "CREATE INDEX open ON t(k) WHERE NOT flag; CREATE INDEX folded ON t(lower(s));"
        "CREATE TABLE o(k INT, flag TEXT); INSERT INTO o VALUES (2, 'x')");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

static kiln_sql_statement *
prepared(const char *text)
{
    kiln_sql_statement *statement;

    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    return statement;
}

/* Runs a statement again with the parameters that it has.  -1: it has failed. */
static int
rows_of(kiln_sql_statement *statement)
{
    kiln_status rc;
    int rows = 0;

    REQUIRE_OK(kiln_sql_reset(statement));
    while ((rc = kiln_sql_step(statement, NULL)) == KILN_OK)
        rows++;
    return rc == KILN_NOTFOUND ? rows : -1;
}

static void
a_flag_of_another_table_keeps_its_truth(void)
{
    start();
    if (sqlite3_libversion_number() >= 3039000) {
        CHECK_STR(ask(sql, "SELECT o.k FROM t FULL JOIN o USING (flag) WHERE NOT flag"), "2");
        CHECK_STR(ask(sql, "SELECT t.k FROM t FULL JOIN o USING (flag) WHERE flag"), "1");
    }
    CHECK_STR(ask(sql, "INSERT INTO t(k) SELECT k FROM o WHERE NOT flag RETURNING k"), "2");
    CHECK_STR(ask(sql, "INSERT INTO t(s) SELECT 'x' AS flag FROM (SELECT 1) WHERE flag RETURNING s;"
                       "INSERT INTO t(s) SELECT 'x' AS flag WHERE flag RETURNING s"),
              "");
    RUN("CREATE TEMP TABLE t(flag TEXT); INSERT INTO t VALUES ('x')");
    CHECK_STR(ask(sql, "SELECT flag FROM t WHERE NOT flag"), "x");
    CHECK_STR(ask(sql, "SELECT flag FROM temp.t WHERE t.flag"), "");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT k FROM main.t WHERE NOT flag"), "index open");
    RUN("DROP TABLE temp.t; ATTACH ':memory:' AS far; CREATE TABLE far.t(flag TEXT);"
        "INSERT INTO far.t VALUES ('y')");
    CHECK_STR(ask(sql, "SELECT flag FROM far.t WHERE NOT flag"), "y");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN INSERT INTO t SELECT * FROM t WHERE NOT flag"),
              "index open");
    finish();
}

/* Runs `format`, whose %s is `count` numbered copies of `item`. */
static const char *
ask_long(const char *format, const char *item, int count)
{
    sqlite3_str *list = sqlite3_str_new(NULL);

    for (int i = 0; i < count; i++)
        sqlite3_str_appendf(list, item, i + 2);
    char *text = sqlite3_mprintf(format, sqlite3_str_value(list));
    const char *answer = ask(sql, text);
    sqlite3_free(text);
    sqlite3_free(sqlite3_str_finish(list));
    return answer;
}

static void
long_conditions_stay_within_the_depth_of_an_expression(void)
{
    start();
    CHECK_STR(ask_long("SELECT k FROM t WHERE k NOT IN (0%s)", ",%d", 1500), "1");
    CHECK_STR(ask_long("SELECT k FROM t WHERE NOT (k IN (0%s))", ",%d", 1500), "1");
    CHECK_STR(ask_long("CREATE VIEW a AS SELECT k FROM t WHERE k NOT IN (0%s); SELECT k FROM a",
                       ",%d", 1500),
              "1");
    CHECK_STR(ask_long("CREATE VIEW b AS SELECT k FROM t WHERE k IN (SELECT k FROM t WHERE k IN "
                       "(SELECT k FROM t WHERE lower(s) IN ('a'%s))); SELECT k FROM b",
                       ",'%d'", 450),
              "1");
    CHECK_STR(ask_long("CREATE VIEW c AS SELECT k FROM t WHERE 1%s; SELECT k FROM c",
                       " AND lower(s) > '%d'", 600),
              "1");
    finish();
}

static void
a_result_without_an_alias_keeps_its_name(void)
{
#define LOOKUP "(SELECT k FROM t WHERE lower(s) = 'a')"
    static const char *const texts[] = {"SELECT " LOOKUP, "DELETE FROM o RETURNING " LOOKUP,
                                        "SELECT * FROM copy"};

    start();
    RUN(FILL("t") "; CREATE TABLE copy AS SELECT " LOOKUP);
    for (size_t i = 0; i < sizeof(texts) / sizeof(*texts); i++) {
        kiln_sql_statement *statement = prepared(texts[i]);
        CHECK_STR(kiln_sql_column_name(statement, 0), LOOKUP);
        kiln_sql_finalize(statement);
    }
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT " LOOKUP), "index folded");
    finish();
}

static void
a_corrected_query_has_the_names_of_a_new_temporary_table(void)
{
    start();
    RUN("CREATE TEMP TABLE n(first); INSERT INTO n VALUES (1)");
    kiln_sql_statement *statement = prepared("SELECT n.* FROM n, t WHERE lower(s) = 'a'");

    CHECK_EQ(rows_of(statement), 1);
    RUN("DROP TABLE n; CREATE TEMP TABLE n(second); INSERT INTO n VALUES (1)");
    CHECK_EQ(rows_of(statement), 1);
    CHECK_STR(kiln_sql_column_name(statement, 0), "second");
    kiln_sql_finalize(statement);
    finish();
}

/* Each query has no row with the first definition of `x`, and one with the second. */
static const struct {
    const char *query, *before, *after, *value;
} redefined[] = {
    {"SELECT 1 FROM x WHERE NOT v AND ? = 7", "INT", "TEXT", "'x'"},
    {"SELECT 1 FROM x CROSS JOIN t WHERE lower(s) = v AND ? = 7", "TEXT", "TEXT COLLATE NOCASE",
     "'A'"},
};

static void
a_prepared_query_follows_a_new_definition(void)
{
    enum { OWN, OTHER_SESSION, TEMPORARY, WAYS };

    for (size_t i = 0; i < WAYS * sizeof(redefined) / sizeof(*redefined); i++) {
        start();
        kiln_sql *other = session_open(), *definer = i % WAYS == OTHER_SESSION ? other : sql;
        CHECK_STR(ask_long("CREATE TABLE x(v %s)", redefined[i / WAYS].before, 1), "");
        kiln_sql_statement *statement = prepared(redefined[i / WAYS].query);
        REQUIRE_OK(kiln_sql_start(statement, &(kiln_datum){KILN_INT, .integer = 7}, 1));
        CHECK_EQ(rows_of(statement), 0);
        if (i % WAYS != TEMPORARY)
            CHECK_STR(ask(definer, "DROP TABLE x"), "");
        if (i % WAYS == OWN)
            CHECK_EQ(rows_of(statement), -1);
        char *script = sqlite3_mprintf("CREATE %s TABLE x(v %s); INSERT INTO x VALUES (%s)",
                                       i % WAYS == TEMPORARY ? "TEMP" : "",
                                       redefined[i / WAYS].after, redefined[i / WAYS].value);
        CHECK_STR(ask(definer, script), "");
        CHECK_MSG(rows_of(statement) == 1, "%s", script);
        sqlite3_free(script);
        kiln_sql_finalize(statement);
        kiln_sql_close(other);
        finish();
    }
}

static void
a_prepared_query_uses_a_new_index(void)
{
    const kiln_datum *row;

    start();
    kiln_sql_statement *plan = prepared("EXPLAIN QUERY PLAN SELECT k FROM o WHERE abs(k) = 2");
    RUN(FILL("o") "; CREATE INDEX by_size ON o(abs(k))");
    REQUIRE_OK(kiln_sql_step(plan, &row));
    CHECK_HAS(row[3].data, "index by_size");
    kiln_sql_finalize(plan);
    finish();
}

static void
a_prepared_write_follows_a_temporary_table(void)
{
    start();
    kiln_sql_statement *statement = prepared("INSERT INTO o(k) VALUES (3) RETURNING k");
    CHECK_EQ(rows_of(statement), 1);
    RUN("CREATE TEMP TABLE o(k)");
    CHECK_EQ(rows_of(statement), 1);
    CHECK_STR(ask(sql, "SELECT changes(), count(*) FROM temp.o"), "1|1");
    kiln_sql_finalize(statement);
    finish();
}

static void
a_delete_may_end_inside_a_comment(void)
{
    start();
    CHECK_STR(ask(sql, "DELETE FROM o /* all *"), "");
    CHECK_STR(ask(sql, "SELECT count(*) FROM o"), "0");
    finish();
}

TEST_MAIN("sql_rewriting", TEST(a_flag_of_another_table_keeps_its_truth),
          TEST(long_conditions_stay_within_the_depth_of_an_expression),
          TEST(a_result_without_an_alias_keeps_its_name),
          TEST(a_corrected_query_has_the_names_of_a_new_temporary_table),
          TEST(a_prepared_query_follows_a_new_definition), TEST(a_prepared_query_uses_a_new_index),
          TEST(a_prepared_write_follows_a_temporary_table), TEST(a_delete_may_end_inside_a_comment))
