/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_schema.c -- definitions mean what they mean in SQLite, and a session
 * follows a change of the schema by replacing only the tables that it concerns.
 */
#include <stdlib.h>

#include "kiln_json.h"
#include "sql/sql_schema_internal.h"
#include "tests/unit/sql/sql_testing.h"

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static kiln_db *db;
static kiln_sql *sql, *other;
static uint32_t seed;

static kiln_sql *
session_open(void)
{
    kiln_sql *session;

    REQUIRE_EQ(kiln_sql_open(db, NULL, &session), KILN_OK);
    return session;
}

static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    sql = session_open();
    other = session_open();
}

static void
finish(void)
{
    kiln_sql_close(sql);
    kiln_sql_close(other);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static uint32_t
random_below(size_t bound)
{
    seed = seed * 1103515245 + 12345;
    return (uint32_t)((seed >> 8) % bound);
}

#define PICK(array) (array)[random_below(COUNT(array))]

/* ---- definitions ----------------------------------------------------------------------------- */

static const char *const descriptions[] = {
    "SELECT type, name, tbl_name, sql FROM sqlite_master",
    "SELECT p.* FROM sqlite_master m, pragma_table_xinfo(m.name) p WHERE m.type = 'table' AND "
    "m.name <> 'sqlite_sequence'",
    "SELECT p.* FROM sqlite_master m, pragma_table_info(m.name) p WHERE m.type = 'table' AND "
    "m.name <> 'sqlite_sequence'",
    "SELECT p.* FROM sqlite_master m, pragma_foreign_key_list(m.name) p",
    "SELECT p.* FROM sqlite_master m, pragma_index_list(m.name) p",
    "SELECT p.* FROM sqlite_master m, pragma_index_xinfo(m.name) p WHERE m.type = 'index'",
    "SELECT p.* FROM sqlite_master m, pragma_index_info(m.name) p WHERE m.type = 'index'",
    "SELECT * FROM pragma_table_list WHERE type = 'table' AND name NOT LIKE '%schema' ORDER BY 2"};

static int
row_append(void *text, int count, char **values, char **names)
{
    (void)names;
    for (int i = 0; i < count; i++) {
        sqlite3_str_appendall(text, i > 0 ? "|" : sqlite3_str_length(text) > 0 ? ";" : "");
        sqlite3_str_appendall(text, values[i] != NULL ? values[i] : "NULL");
    }
    return 0;
}

/* Returns true if the statement succeeds, which it must on both sides or on neither. */
static bool
same(sqlite3 *native, const char *text)
{
    sqlite3_str *wanted = sqlite3_str_new(NULL);
    bool succeeds = sqlite3_exec(native, text, row_append, wanted, NULL) == SQLITE_OK;
    const char *rows = sqlite3_str_length(wanted) > 0 ? sqlite3_str_value(wanted) : "";
    const char *found = ask(sql, text);

    CHECK_MSG(succeeds ? strcmp(found, rows) == 0 : strstr(found, "INVALID") != NULL,
              "%s\n kiln: %s\n SQLite: %s", text, found, succeeds ? rows : sqlite3_errmsg(native));
    sqlite3_free(sqlite3_str_finish(wanted));
    return succeeds;
}

static char *
random_table(void)
{
    /* clang-format off */
    static const char *const heads[] = {
        "CREATE TABLE t", "create  table \"t\" ", "CREATE TABLE IF NOT EXISTS [t]/**/",
        "CREATE TABLE `T`", "CREATE TABLE main.t"};
    static const char *const names[][3] = {
        {"a", "\"a\"", "A"}, {"b", "[b]", "'b'"}, {"c", "`c`", "c"}, {"\"d \"\"e\"", "key", "a"}};
    static const char *const types[] = {
        "", "INTEGER", "integer", "integer", "Int", "text", "varchar(30)", "DECIMAL ( 10, -2 )",
        "double  precision", "bigint /* x */ unsigned", "integer(5)", "\"INTEGER\"", "any", "Real",
        "[integer]", "'text' big", "generated", "INTEGER GENERATED ALWAYS AS (2)",
        "\"integer\" \"x\""};
    static const char *const constraints[] = {
        "NOT NULL", "NOT NULL", "NULL", "PRIMARY KEY", "PRIMARY KEY AUTOINCREMENT",
        "PRIMARY KEY DESC", "UNIQUE", "CONSTRAINT u UNIQUE", "UNIQUE ON CONFLICT REPLACE",
        "DEFAULT 0", "DEFAULT - 1.5", "DEFAULT 1e3", "DEFAULT 'it''s'", "DEFAULT x'00'",
        "DEFAULT ( 1 + 2 /* c */ )", "DEFAULT current_date", "DEFAULT (a)", "COLLATE nocase",
        "COLLATE \"BINARY\"", "CHECK (a > 0)", "CHECK (z > 0)", "REFERENCES p",
        "REFERENCES p(x, y)", "REFERENCES \"p\" (\"x\") DEFERRABLE INITIALLY DEFERRED",
        "REFERENCES t(a) ON DELETE SET NULL ON UPDATE CASCADE NOT DEFERRABLE",
        "REFERENCES p ON DELETE NO ACTION NOT NULL", "AS (1)", "CONSTRAINT n",
        "GENERATED ALWAYS AS (3) STORED", "DEFAULT word", "DEFAULT +'a'", "DEFAULT .5",
        "DEFAULT NULL",
        "PRIMARY KEY ASC ON CONFLICT REPLACE", "NOT NULL ON CONFLICT IGNORE",
        "UNIQUE ON CONFLICT FAIL",
        "REFERENCES 'p' MATCH simple ON INSERT CASCADE", "DEFERRABLE INITIALLY IMMEDIATE"};
    static const char *const tails[] = {
        "", "", "", ", PRIMARY KEY (a)", ", PRIMARY KEY(b, a)", ", UNIQUE (a)", ", UNIQUE(a, a)",
        ", CONSTRAINT \"k\" UNIQUE (\"b\", \"a\")", ", UNIQUE (b DESC)", ", CHECK (b <> '')",
        ", FOREIGN KEY (B, a) REFERENCES p (y, x) ON UPDATE RESTRICT", ", UNIQUE (z)",
        ", FOREIGN KEY (a) REFERENCES p ON DELETE SET DEFAULT", " -- last\n",
        ", PRIMARY KEY (a DESC)", ", PRIMARY KEY ('a' AUTOINCREMENT)", ", PRIMARY KEY (b, a, b)",
        ", UNIQUE ((a) COLLATE nocase) ON CONFLICT REPLACE", ", UNIQUE (b) UNIQUE (a, b) CHECK (1)",
        ", PRIMARY KEY (b COLLATE nocase, b)", ", CONSTRAINT lone"};
    static const char *const ends[] = {
        ")", ")", ")", ") ", ") /**/", ") WITHOUT ROWID", ") without rowid /**/ ", ") STRICT"};
    /* clang-format on */
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendall(text, PICK(heads));
    for (uint32_t i = 0, count = 2 + random_below(3); i < count; i++) {
        sqlite3_str_appendf(text, "%s%s", i > 0 ? ", " : "(", PICK(names[i]));
        sqlite3_str_appendf(text, " %s", PICK(types));
        for (uint32_t left = random_below(3); left > 0; left--)
            sqlite3_str_appendf(text, " %s", PICK(constraints));
    }
    for (int i = 0; i < 2; i++)
        sqlite3_str_appendall(text, PICK(tails));
    sqlite3_str_appendall(text, PICK(ends));
    return sqlite3_str_finish(text);
}

static void
definitions_mean_what_they_do_in_sqlite(void)
{
    static const char *const indexes[] = {"CREATE INDEX i ON t(a)",
                                          "create unique index \"j\" on \"T\" (b DESC, [a] ASC) ",
                                          "CREATE INDEX IF NOT EXISTS k ON t(b COLLATE NOCASE)",
                                          "CREATE INDEX l ON t(a, a) -- twice",
                                          "CREATE INDEX m ON t(a) WHERE b > 0",
                                          "CREATE INDEX n ON t(z)",
                                          "CREATE INDEX main.o ON t('a', (b) COLLATE nocase DESC)",
                                          "CREATE INDEX p ON t(a || b COLLATE nocase, -a)",
                                          "CREATE INDEX q ON t(a NULLS LAST)",
                                          "CREATE INDEX t ON t(a)",
                                          "CREATE INDEX sqlite_i ON t(a)",
                                          "CREATE INDEX select ON t(a)"};
    int valid_count = 0;

    seed = 1;
    start();
    for (int round = 0; round < 4000; round++) {
        char *text = random_table();
        sqlite3 *native;

        REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
        if (same(native, text)) {
            valid_count++;
            for (int i = 0; i < 2; i++)
                (void)same(native, PICK(indexes));
            for (size_t i = 0; i < COUNT(descriptions); i++)
                (void)same(native, descriptions[i]);
            CHECK_STR(ask(sql, "DROP TABLE t"), "");
        }
        sqlite3_close(native);
        sqlite3_free(text);
    }
    CHECK_MSG(valid_count > 300, "%d are valid", valid_count);
    finish();
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Is the table loaded after the session has seen the newest schema? */
static bool
is_loaded(kiln_sql *session, const char *name)
{
    CHECK_STR(ask(session, "SELECT 1"), "1");
    return sql_table_find(session, name)->loaded;
}

static void
ddl_keeps_the_other_tables_loaded(void)
{
    static const char *const changes[] = {"CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE, b)",
                                          "CREATE INDEX i ON t(b)",
                                          "ALTER TABLE t ADD COLUMN c REFERENCES kept",
                                          "ALTER TABLE t RENAME c TO d",
                                          "ALTER TABLE t DROP COLUMN d",
                                          "CREATE VIEW v AS SELECT 1",
                                          "CREATE TRIGGER r AFTER DELETE ON t BEGIN SELECT 1; END",
                                          "BEGIN; DROP TABLE t; ROLLBACK",
                                          "ALTER TABLE t RENAME TO u",
                                          "DROP INDEX i",
                                          "DROP TABLE u"};

    start();
    CHECK_STR(ask(sql, "CREATE TABLE kept(id INTEGER PRIMARY KEY); SELECT * FROM kept"), "");
    CHECK_STR(ask(other, "SELECT * FROM kept"), "");
    for (size_t i = 0; i < COUNT(changes); i++) {
        CHECK_STR(ask(sql, changes[i]), "");
        CHECK_MSG(is_loaded(sql, "kept") && is_loaded(other, "kept"), "%s", changes[i]);
    }
    finish();
}

/* Nothing in the dictionary shows that the child's declaration has changed. */
static void
a_child_follows_its_renamed_parent(void)
{
    static const char parents[] = "SELECT \"table\" FROM pragma_foreign_key_list('c')";

    start();
    CHECK_STR(ask(sql, "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p)"),
              "");
    CHECK_STR(ask(other, parents), "p");
    CHECK_STR(ask(sql, "ALTER TABLE p RENAME TO q; BEGIN; ALTER TABLE q RENAME TO r"), "");
    CHECK_STR(ask(other, parents), "q");
    CHECK_STR(ask(sql, parents), "r");
    CHECK_STR(ask(sql, "ROLLBACK"), "");
    CHECK_STR(ask(sql, parents), "q");
    finish();
}

static void
random_change(kiln_sql *session)
{
    static const char *const formats[] = {
        "CREATE TABLE t%d(id INTEGER PRIMARY KEY, c0 UNIQUE, c1 REFERENCES t%d(c0))",
        "CREATE TABLE t%d(c%d TEXT PRIMARY KEY, c9) WITHOUT ROWID",
        "DROP TABLE t%d",
        "ALTER TABLE t%d RENAME TO t%d",
        "ALTER TABLE t%d RENAME c%d TO c2",
        "ALTER TABLE t%d ADD COLUMN c%d DEFAULT 5",
        "ALTER TABLE t%d DROP COLUMN c%d",
        "CREATE INDEX i%d ON t%d(c1)",
        "CREATE UNIQUE INDEX i%d ON t%d(c1 + 1)",
        "DROP INDEX i%d",
        "CREATE VIEW v%d AS SELECT * FROM t%d",
        "CREATE VIEW v%d AS SELECT * FROM v%d",
        "CREATE TRIGGER r%d INSTEAD OF DELETE ON v%d BEGIN SELECT 1; END",
        "DROP VIEW v%d",
        "CREATE TRIGGER r%d AFTER INSERT ON t%d BEGIN SELECT 1; END",
        "DROP TRIGGER r%d"};
    int first = (int)random_below(3), second = (int)random_below(3);
    char text[128];

    (void)ask(session, sqlite3_snprintf(sizeof(text), text, PICK(formats), first, second));
}

static void
views_compare(kiln_sql *fresh, const char *text)
{
    char *wanted = sqlite3_mprintf("%s", ask(fresh, text));

    CHECK_STR(ask(sql, text), wanted);
    CHECK_STR(ask(other, text), wanted);
    sqlite3_free(wanted);
}

static void
old_sessions_see_what_a_new_one_does(void)
{
    static const char *const queries[] = {"EXPLAIN QUERY PLAN SELECT c0 FROM t0 WHERE c1 + 1 = 2",
                                          "SELECT count(c2) FROM t1",
                                          "SELECT count(c0) FROM v2",
                                          "PRAGMA foreign_key_check",
                                          "DELETE FROM v0 WHERE 0",
                                          "SELECT count(c2) FROM v1"};

    seed = 2;
    start();
    for (int round = 0; round < 300; round++) {
        kiln_sql *session = random_below(2) != 0 ? sql : other;
        if (round % 10 == 0) /* a view without its table would prevent every RENAME */
            CHECK_STR(ask(session,
                          "DROP VIEW IF EXISTS v0; DROP VIEW IF EXISTS v1; DROP VIEW IF EXISTS v2"),
                      "");
        CHECK_STR(ask(session, "BEGIN"), "");
        for (uint32_t left = 1 + random_below(3); left > 0; left--) {
            CHECK_STR(ask(session, "SAVEPOINT s"), "");
            random_change(session);
            (void)ask(session, descriptions[1]);
            CHECK_STR(ask(session, random_below(5) == 0 ? "ROLLBACK TO s" : "RELEASE s"), "");
        }
        CHECK_STR(ask(session, random_below(5) == 0 ? "ROLLBACK" : "COMMIT"), "");
        kiln_sql *fresh = session_open();
        for (size_t i = 0; i < COUNT(descriptions); i++)
            views_compare(fresh, descriptions[i]);
        for (size_t i = 0; i < COUNT(queries); i++)
            views_compare(fresh, queries[i]);
        kiln_sql_close(fresh);
    }
    finish();
}

/* Each copy that is created raises the version of SQLite's own schema. */
static void
a_new_view_leaves_the_others_alone(void)
{
    char text[64];

    start();
    for (int i = 0; i < 20; i++)
        CHECK_STR(ask(sql, sqlite3_snprintf(sizeof(text), text, "CREATE VIEW v%d AS SELECT 1", i)),
                  "");
    int before = sql_ask(sql, "PRAGMA schema_version");
    CHECK_STR(ask(sql, "CREATE VIEW w AS SELECT * FROM v3; DROP VIEW v4; CREATE TABLE t(a)"), "");
    CHECK(sql_ask(sql, "PRAGMA schema_version") - before <= 6);
    CHECK_STR(ask(sql, "BEGIN; SELECT * FROM w"), "1");
    CHECK(sql->views_state == SQL_VIEWS_CURRENT);
    CHECK_STR(ask(sql, "DROP VIEW w; ROLLBACK; SELECT * FROM w"), "1");
    CHECK_STR(ask(other, "BEGIN; SELECT * FROM w; ROLLBACK; SELECT * FROM w"), "1;1");
    finish();
}

static void
a_view_follows_the_types_behind_another_view(void)
{
    start();
    CHECK_STR(ask(sql, "CREATE TABLE t(a TEXT); CREATE VIEW inner_view AS SELECT a FROM t;"
                       "CREATE VIEW v AS SELECT count(*) FROM inner_view WHERE a = 'true';"
                       "DROP TABLE t; CREATE TABLE t(a BOOLEAN); INSERT INTO t VALUES (1);"
                       "SELECT * FROM v"),
              "1");
    /* A table of WITH that has the inner view's name keeps the query from being flattened. */
    CHECK_STR(ask(sql, "WITH inner_view AS (SELECT 0) SELECT * FROM v"), "1");
    CHECK_STR(ask(other, "DROP TABLE t; CREATE TABLE t(a TEXT); INSERT INTO t VALUES ('true')"),
              "");
    CHECK_STR(ask(sql, "WITH inner_view AS (SELECT 0) SELECT * FROM v"), "1");
    finish();
}

static void
container_change(const char *name, bool defines)
{
    kiln_container container;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, name, &container));
    if (!defines)
        REQUIRE_OK(kiln_container_drop(txn, container));
    REQUIRE_OK(kiln_txn_commit(txn));
}

static void
names_that_differ_in_case_are_numbered(void)
{
    start();
    container_change("a", true);
    CHECK_STR(ask(sql, "SELECT name FROM sqlite_master"), "a");
    container_change("A", true);
    CHECK_STR(ask(sql, "SELECT name FROM sqlite_master"), "a;A:2");
    container_change("a", false);
    CHECK_STR(ask(sql, "SELECT name FROM sqlite_master"), "A");
    finish();
}

static void
a_small_table_is_checked_without_its_rules(void)
{
    start();
    CHECK_STR(ask(sql, "CREATE TABLE p(id INTEGER PRIMARY KEY, name TEXT);"
                       "CREATE UNIQUE INDEX names ON p(name);"
                       "CREATE TABLE c(id INTEGER REFERENCES p, name TEXT REFERENCES p(name));"
                       "INSERT INTO p VALUES (1, 'a'), (-2, 'b');"
                       "INSERT INTO c VALUES (1, 'b'), (1, NULL), (-2, 'b')"),
              "");
    CHECK_STR(ask(other, "PRAGMA foreign_key_check"), "");
    CHECK(sql_table_find(other, "c")->rules == NULL);
    CHECK_STR(ask(sql, "PRAGMA foreign_keys = OFF; INSERT INTO c VALUES (3, 'a'), (1, 'B');"
                       "PRAGMA foreign_key_check"),
              "c|5|p|0;c|4|p|1");
    CHECK(strstr(ask(sql, "DELETE FROM c; DROP INDEX names; PRAGMA foreign_key_check"),
                 "foreign key mismatch") != NULL);
    finish();
}

/* ---- documents ------------------------------------------------------------------------------- */

/* With id 0 it adds `count` copies. */
static void
document_store(const char *container, uint64_t id, int count, const char *json)
{
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    kiln_record *record;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, container, &reading.container));
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_from_json(txn, json, strlen(json), &reading, record));
    if (id != 0)
        REQUIRE_OK(kiln_record_update(txn, reading.container, id, record));
    for (int i = 0; i < count; i++)
        REQUIRE_OK(kiln_record_add(txn, reading.container, record, &(uint64_t){0}));
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
}

/* Runs a query, and checks that the columns came from the stored list. */
static void
check_listed(const char *text, const char *wanted)
{
    CHECK_STR(ask(sql, text), wanted);
    CHECK_MSG(sql_table_find(sql, "carts")->is_listed, "%s", text);
}

static void
a_new_key_does_not_read_the_table(void)
{
    start();
    document_store("carts", 0, 100, "{\"n\":1,\"items\":{\"a\":1}}");
    CHECK_STR(ask(sql, "SELECT n FROM carts WHERE rowid = 5"), "1");
    document_store("carts", 0, 1, "{\"n\":2,\"items\":{\"b\":7}}");
    check_listed("SELECT * FROM carts WHERE rowid = 5", "1|{\"a\":1}");
    check_listed("SELECT \"items.b\" FROM carts WHERE rowid = 101", "7");
    document_store("carts", 0, 1, "{\"n\":3,\"note\":\"x\"}");
    check_listed("SELECT * FROM carts WHERE rowid = 102", "3|x|NULL");
    CHECK_STR(ask(other, "CREATE TABLE t(a)"), "");
    check_listed("SELECT * FROM carts WHERE rowid = 102", "3|x|NULL");
    document_store("carts", 0, 10000, "{\"n\":1}");
    CHECK_STR(ask(sql, "SELECT n FROM carts WHERE rowid = 5"), "1");
    document_store("users", 0, 1, "{\"name\":\"Ada\"}");
    check_listed("SELECT * FROM carts WHERE rowid = 102", "3|x|NULL");
    document_store("carts", 5000, 0, "{\"n\":4,\"items\":{\"c\":8}}");
    check_listed("SELECT n, count(*) FROM carts WHERE rowid = 5000", "4|1");
    check_listed("SELECT \"items.c\" FROM carts WHERE rowid = 5000", "8");
    finish();
}

static void
a_key_from_an_update_becomes_a_column(void)
{
    kiln_sql_statement *all;
    const kiln_datum *row;

    start();
    document_store("carts", 0, 100, "{\"n\":1}");
    CHECK_STR(ask(sql, "CREATE TABLE t(b); INSERT INTO t VALUES (0); SELECT max(n) FROM carts"),
              "1");
    document_store("carts", 1, 0, "{\"n\":1,\"a\":2}");
    CHECK_STR(ask(sql, "SELECT * FROM carts WHERE rowid = 1"), "1|2");
    document_store("carts", 1, 0, "{\"n\":1,\"a\":2,\"b\":3}");
    CHECK_STR(ask(sql, "SELECT (SELECT b FROM carts WHERE rowid = 1) FROM t"), "3");
    REQUIRE_EQ(kiln_sql_prepare(sql, "SELECT * FROM carts", 19, NULL, &all), KILN_OK);
    document_store("carts", 1, 0, "{\"n\":1,\"a\":2,\"b\":3,\"c\":4}");
    CHECK_EQ(kiln_sql_step(all, &row), KILN_OK);
    CHECK_EQ(kiln_sql_column_count(all), 4);
    kiln_sql_finalize(all);
    CHECK_STR(ask(sql, "CREATE VIEW v AS SELECT * FROM carts WHERE rowid = 1; SELECT n FROM v"),
              "1");
    document_store("carts", 1, 0, "{\"n\":1,\"a\":2,\"b\":3,\"c\":4,\"d\":5}");
    CHECK_STR(ask(sql, "SELECT d FROM v"), "5");
    CHECK_STR(ask(other, "ALTER TABLE carts DROP COLUMN a"), "");
    CHECK_STR(ask(sql, "SELECT * FROM carts WHERE rowid = 1"), "1|3|4|5");
    finish();
}

static void
the_keys_of_a_map_displace_no_earlier_column(void)
{
    start();
    for (int nested = 0; nested < 2; nested++) {
        sqlite3_str *json = sqlite3_str_new(NULL);

        sqlite3_str_appendall(json, nested ? "{\"map\":{" : "{");
        for (int i = 0; i < 2010; i++)
            sqlite3_str_appendf(json, "\"k%d\":1,", i);
        sqlite3_str_appendall(json, nested ? "\"late\":1}}" : "\"late\":1}");
        document_store(nested ? "n" : "t", 0, 1, "{\"id\":7,\"home\":{\"zip\":8}}");
        document_store(nested ? "n" : "t", 0, 1, sqlite3_str_value(json));
        sqlite3_free(sqlite3_str_finish(json));
    }
    CHECK_STR(ask(sql, "SELECT max(id), max(home ->> 'zip') FROM t"), "7|8");
    CHECK_HAS(ask(sql, "SELECT * FROM t"), "TOOBIG");
    CHECK_STR(ask(sql, "SELECT late FROM t"), "NULL;1");
    CHECK_HAS(ask(sql, "SELECT later FROM t"), "no such column");
    CHECK_STR(ask(sql, "SELECT max(\"home.zip\"), max(map ->> 'late') FROM n"), "8|1");
    finish();
}

static void
an_open_select_outlasts_new_paths(void)
{
    const char *const text = "SELECT n, (SELECT count(*) FROM t u WHERE u.n = t.n) FROM t";
    kiln_sql_statement *select;
    char update[100];
    int rows = 0;
    kiln_status status;

    start();
    document_store("t", 0, 5, "{\"n\":1,\"doc\":{\"a\":1}}");
    CHECK_STR(ask(sql, "BEGIN"), "");
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &select));
    while ((status = kiln_sql_step(select, NULL)) == KILN_OK && rows++ < 5) {
        snprintf(update, sizeof(update), "UPDATE t SET doc = '{\"k%d\":2}'", rows);
        CHECK_STR(ask(sql, update), "");
    }
    CHECK_MSG(status == KILN_NOTFOUND && rows == 5, "%s", kiln_sql_error(sql));
    kiln_sql_finalize(select);
    CHECK_STR(ask(sql, "SELECT sum(\"doc.k5\") FROM t"), "10");
    CHECK_HAS(ask(sql, "ROLLBACK; SELECT t.\"doc.k5\" FROM t"), "no such column");
    finish();
}

static void
an_altered_column_has_its_own_type(void)
{
    start();
    document_store("t", 0, 1, "{\"a\":1}");
    document_store("u", 0, 1, "{\"b\":1}");
    CHECK_STR(ask(sql, "ALTER TABLE t RENAME a TO b"), "");
    document_store("u", 0, 1, "{\"b\":\"x\"}");
    document_store("t", 0, 1, "{\"b\":\"07\"}");
    CHECK_STR(ask(sql, "SELECT * FROM t"), "1;07");
    document_store("v", 0, 1, "{\"a\":1}");
    CHECK_STR(ask(sql, "ALTER TABLE v ADD b; UPDATE v SET b = 'x'; SELECT * FROM v"), "1|x");
    finish();
}

TEST_MAIN("sql_schema", TEST(the_keys_of_a_map_displace_no_earlier_column),
          TEST(an_open_select_outlasts_new_paths), TEST(an_altered_column_has_its_own_type),
          TEST(definitions_mean_what_they_do_in_sqlite), TEST(ddl_keeps_the_other_tables_loaded),
          TEST(a_child_follows_its_renamed_parent), TEST(old_sessions_see_what_a_new_one_does),
          TEST(a_new_view_leaves_the_others_alone),
          TEST(a_view_follows_the_types_behind_another_view),
          TEST(names_that_differ_in_case_are_numbered),
          TEST(a_small_table_is_checked_without_its_rules), TEST(a_new_key_does_not_read_the_table),
          TEST(a_key_from_an_update_becomes_a_column))
