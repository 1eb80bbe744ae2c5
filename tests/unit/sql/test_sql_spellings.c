/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_spellings.c -- the spelling of a statement changes nothing. */
#include "internal/kiln_sql_frontend.h"
#include "sql/syntax/sql_tree.h"
#include "tests/unit/sql/sql_testing.h"

#define RUN(script) REQUIRE_STR(ask(sql, script), "")

static kiln_db *db;
static kiln_sql *sql;

static void
start(void)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_OK(kiln_open(NULL, &options, &db));
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

/* ---- equal expressions ----------------------------------------------------------------------- */

static void
expressions_are_compared_as_trees(void)
{
    static const struct {
        const char *a, *b;
        bool are_alike;
    } cases[] = {
        {"CASE WHEN a = 1 THEN b ELSE 0 END", "case when (a == 1) then (t.b) else (0) end", true},
        {"CASE a WHEN 1 THEN b END", "CASE main.t.\"a\" WHEN 1 THEN [b] END", true},
        {"CAST(a + 1 AS varchar(5))", "CAST((a) + 1 AS \"VARCHAR\" ( 5 ))", true},
        {"(SELECT a FROM u WHERE b <> 1)", "(SELECT ALL (a) FROM main.u WHERE b != 1)", true},
        {"EXISTS (SELECT 1 FROM u AS x)", "EXISTS (SELECT 1 FROM \"u\" x)", true},
        {"CASE WHEN a THEN b END", "CASE WHEN a THEN b ELSE 0 END", false},
        {"CASE WHEN a THEN 'b' END", "CASE WHEN a THEN 'B' END", false},
        {"CAST(a AS TEXT)", "CAST(a AS INT)", false},
        {"CAST(a AS DECIMAL(5))", "CAST(a AS DECIMAL(6))", false},
        {"(SELECT a FROM u)", "(SELECT a FROM v)", false},
        {"(SELECT a FROM u)", "(SELECT DISTINCT a FROM u)", false},
        {"(SELECT 1 UNION SELECT 2)", "(SELECT 1 EXCEPT SELECT 2)", false},
        {"(SELECT 1 UNION SELECT 2)", "(SELECT 1 UNION ALL SELECT 2)", false},
        {"(SELECT a FROM u ORDER BY a)", "(SELECT a FROM u ORDER BY a DESC)", false},
        {"sum(a) OVER (ORDER BY a ROWS 1 PRECEDING)", "sum(a) OVER (ORDER BY a ROWS 2 PRECEDING)",
         false},
        {"(SELECT 1 WINDOW v AS ())", "(SELECT 1 WINDOW w AS ())", false}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct sql_tree *a, *b;

        REQUIRE_OK(sql_tree_parse_value(sql_span_of(cases[i].a), &a));
        REQUIRE_OK(sql_tree_parse_value(sql_span_of(cases[i].b), &b));
        CHECK(a->is_whole && b->is_whole);
        CHECK_MSG(sql_values_alike(a->root->first, b->root->first) == cases[i].are_alike, "%s",
                  cases[i].b);
        sql_tree_release(a);
        sql_tree_release(b);
    }
}

static void
a_conflict_target_finds_its_index(void)
{
    start();
    RUN("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(CASE WHEN a > 0 THEN CAST(a AS INT) END);"
        "INSERT INTO t VALUES (1, 1)");
    CHECK_STR(ask(sql, "INSERT INTO t VALUES (1, 2) ON CONFLICT (CASE WHEN (a > 0) THEN "
                       "CAST((t.a) AS INT) END) DO UPDATE SET b = 5; SELECT * FROM t"),
              "1|5");
    CHECK_HAS(ask(sql, "INSERT INTO t VALUES (1, 2) ON CONFLICT (CASE WHEN a > 0 THEN "
                       "CAST(a AS TEXT) END) DO NOTHING"),
              "does not match");
    finish();
}

/* ---- aggregates ------------------------------------------------------------------------------ */

static void
nothing_step(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)context;
    (void)argc;
    (void)argv;
}

static void
seven_final(sqlite3_context *context)
{
    sqlite3_result_int(context, 7);
}

static const char *
trigger_try(const char *value)
{
    char text[200];

    (void)snprintf(text, sizeof(text),
                   "DROP TRIGGER IF EXISTS r; CREATE TEMP TRIGGER r AFTER INSERT ON e "
                   "BEGIN UPDATE t SET b = %s FROM u; END",
                   value);
    return ask(sql, text);
}

/* With one argument `own` is an aggregate, and with two it is scalar. */
static void
a_temporary_trigger_knows_every_aggregate(void)
{
    static const char *const refused[] = {"own(v) + a", "\"OWN\"(v) + a", "count(*) + a",
                                          "min(v) FILTER (WHERE v > 0) + a",
                                          "registered_later(v) + a"};
    static const char *const accepted[] = {"own(v + a)", "own(v, 1) + a", "min(v, 1) + a",
                                           "registered_later(v + a)"};

    start();
    sqlite3 *sqlite = kiln_sql_sqlite(sql);

    REQUIRE(sqlite3_create_function(sqlite, "own", 1, SQLITE_UTF8, NULL, NULL, nothing_step,
                                    seven_final) == SQLITE_OK);
    REQUIRE(sqlite3_create_function(sqlite, "own", 2, SQLITE_UTF8, NULL, nothing_step, NULL,
                                    NULL) == SQLITE_OK);
    RUN("CREATE TABLE t(a, b); CREATE TABLE u(v); CREATE TEMP TABLE e(n)");
    for (size_t i = 0; i < sizeof(refused) / sizeof(*refused); i++)
        CHECK_HAS(trigger_try(refused[i]), "an aggregate in the SET");
    for (size_t i = 0; i < sizeof(accepted) / sizeof(*accepted); i++)
        CHECK_STR(trigger_try(accepted[i]), "");
    finish();
}

/* ---- the expressions of a table -------------------------------------------------------------- */

static void
a_type_or_a_collation_is_no_column(void)
{
    start();
    RUN("CREATE TABLE t(a, text AS (b || 'x'), nocase AS (b || 'y'), "
        "b AS (CAST(a AS text) COLLATE nocase))");
    CHECK_STR(ask(sql, "INSERT INTO t(a) VALUES (1); SELECT * FROM t"), "1|1x|1y|1");
    finish();
}

static void
a_json_function_may_have_quotes(void)
{
    start();
    RUN("CREATE TABLE t(id INTEGER PRIMARY KEY, a, g AS (\"json_array\"(a)) STORED);"
        "INSERT INTO t(a) VALUES (0)");
    CHECK_STR(ask(sql, "UPDATE t SET a = json('[1]'), id = 2; SELECT g FROM t"), "[[1]]");
    finish();
}

/* ---- heads ----------------------------------------------------------------------------------- */

static void
the_name_of_a_transaction_is_no_mode(void)
{
    static const char text[] = "BEGIN DEFERRED TRANSACTION exclusive";
    kiln_sql_statement *statement;

    start();
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    CHECK(!kiln_sql_writes(statement));
    kiln_sql_finalize(statement);
    finish();
}

static void
only_a_schema_makes_an_object_temporary(void)
{
    CHECK_EQ(kiln_sql_verb_of("CREATE VIEW v AS SELECT temp.a FROM t AS temp"), KILN_VERB_DEFINE);
    CHECK_EQ(kiln_sql_verb_of("CREATE VIEW IF NOT EXISTS \"temp\".v AS SELECT 1"),
             KILN_VERB_CREATE_TEMP);
    CHECK_EQ(
        kiln_sql_verb_of("CREATE TRIGGER g AFTER UPDATE OF a, b ON temp.t BEGIN SELECT 1; END"),
        KILN_VERB_CREATE_TEMP);
}

TEST_MAIN("sql_spellings", TEST(expressions_are_compared_as_trees),
          TEST(a_conflict_target_finds_its_index), TEST(a_temporary_trigger_knows_every_aggregate),
          TEST(a_type_or_a_collation_is_no_column), TEST(a_json_function_may_have_quotes),
          TEST(the_name_of_a_transaction_is_no_mode), TEST(only_a_schema_makes_an_object_temporary))
