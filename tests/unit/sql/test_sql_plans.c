/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_plans.c -- what is pushed down gives SQLite's result, at a bounded cost.
 *
 * The progress callback runs once for some thousands of reads, so its calls measure the work.
 */
#include <stdlib.h>

#include "ftk/random.h"
#include "kiln_json.h"
#include "kiln_monitor.h"
#include "kiln_schema.h"
#include "tests/unit/sql/sql_testing.h"

#define NUMBERS(count) "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " #count ") "
#define COUNT(array) (sizeof(array) / sizeof(*(array)))

static kiln_db *db;
static kiln_sql *sql;
static sqlite3 *native;
static int calls;

static int
call_count(void *unused, uint64_t done, uint64_t total)
{
    (void)unused;
    (void)done;
    (void)total;
    calls++;
    return 0;
}

static void
start(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};
    kiln_sql_options session = {.size = sizeof(session), .progress = call_count};

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(db, &session, &sql), KILN_OK);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(sqlite3_close(native), SQLITE_OK);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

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

/* Runs a script on both sides, and compares the rows.  Returns kiln's calls of the callback. */
static int
same(const char *format, ...)
{
    sqlite3_str *wanted = sqlite3_str_new(NULL);
    va_list arguments;

    va_start(arguments, format);
    char *script = sqlite3_vmprintf(format, arguments);
    va_end(arguments);
    REQUIRE_MSG(sqlite3_exec(native, script, row_append, wanted, NULL) == SQLITE_OK, "%s: %s",
                script, sqlite3_errmsg(native));
    calls = 0;
    const char *got = ask(sql, script), *rows = sqlite3_str_value(wanted);
    CHECK_MSG(strcmp(got, rows != NULL ? rows : "") == 0, "%s\n  kiln: %.300s\n  native: %.300s",
              script, got, rows != NULL ? rows : "");
    sqlite3_free(sqlite3_str_finish(wanted));
    sqlite3_free(script);
    return calls;
}

static void
cheap(const char *text)
{
    CHECK_MSG(same("%s", text) == 0, "%s: %d calls", text, calls);
}

/* ---- comparisons ----------------------------------------------------------------------------- */

static const char teams[] =
    "CREATE TABLE users(team INTEGER, name TEXT COLLATE NOCASE, code TEXT, plain TEXT);"
    "CREATE TABLE banned(team INTEGER, name TEXT COLLATE NOCASE, code INTEGER, plain TEXT);"
    "INSERT INTO users VALUES (1, 'Ann', '007', 'x'), (1, 'Bo', '7', 'X'), (2, 'ann', '7.0', 'x');"
    "INSERT INTO banned VALUES (1, 'ann', 7, 'x'), (2, 'BO', 8, 'X')";

static void
a_row_value_compares_each_column_by_its_own_rules(void)
{
    static const char *const names[] = {"team", "name", "code", "plain"};

    start();
    same(teams);
    for (int indexed = 0; indexed < 2; indexed++) {
        for (size_t i = 0; i < 16; i++)
            same("SELECT rowid FROM users WHERE (%s, %s) IN (SELECT %s, %s FROM banned) ORDER BY 1",
                 names[i / 4], names[i % 4], names[i / 4], names[i % 4]);
        same("SELECT count(*) FROM users WHERE (team, name) IN (VALUES (1, 'ANN'), (1, 'bo'))");
        same("SELECT count(*) FROM users u WHERE ((u.team), (u.code)) IN (SELECT 1, code "
             "FROM banned)");
        CHECK_STR(ask(sql, "CREATE INDEX IF NOT EXISTS a ON users(code);"
                           "CREATE INDEX IF NOT EXISTS b ON users(name)"),
                  "");
    }
    finish();
}

/* There xBestIndex does not see the statement. */
static void
the_programs_connection_refuses_a_row_value_that_would_lose_rows(void)
{
    sqlite3_str *rows = sqlite3_str_new(NULL);

    start();
    CHECK_STR(ask(sql, teams), "");
    REQUIRE_OK(kiln_sql_attach(native, db, NULL, NULL));
    CHECK_EQ(sqlite3_exec(native,
                          "SELECT count(*) FROM users WHERE (team, name) IN "
                          "(SELECT team, name FROM banned);"
                          "SELECT count(*) FROM banned b CROSS JOIN users u ON u.code = b.code",
                          row_append, rows, NULL),
             SQLITE_OK);
    CHECK_STR(sqlite3_str_value(rows), "1;3");
    CHECK(sqlite3_exec(native,
                       "SELECT * FROM users WHERE (code, team) IN (SELECT code, team FROM banned)",
                       NULL, NULL, NULL) != SQLITE_OK);
    CHECK_HAS(sqlite3_errmsg(native), "use EXISTS");
    sqlite3_free(sqlite3_str_finish(rows));
    finish();
}

static void
instants_compare_alike_on_both_sides(void)
{
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_txn *txn;
    uint64_t id = 0;

    start();
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "events", &container));
    REQUIRE_OK(kiln_field_define(txn, "at", KILN_DATETIME, &field));
    REQUIRE_OK(kiln_record_new(&record));
    kiln_item item = {.field = field, .type = KILN_DATETIME, .integer = 1704067200000000};
    REQUIRE_OK(kiln_record_append(record, &item, 1));
    REQUIRE_OK(kiln_record_add(txn, container, record, &id));
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    same("CREATE TABLE days(day TEXT, year INTEGER); INSERT INTO days VALUES ('2024-01-01', 2024)");
    CHECK_STR(ask(sql, "SELECT count(*) FROM events, days WHERE at = day"), "1");
    CHECK_STR(ask(sql, "SELECT count(*) FROM events, days WHERE day = at"), "1");
    CHECK_STR(ask(sql, "SELECT count(*) FROM days, events WHERE day < at"), "0");
    CHECK_STR(ask(sql, "SELECT count(at) FROM days LEFT JOIN events ON day = at"), "1");
    CHECK_STR(ask(sql, "SELECT count(*) FROM events WHERE at = 2024 AND at < 2000 + 25"), "1");
    CHECK_STR(ask(sql, "SELECT count(*) FROM events CROSS JOIN days WHERE at = year"), "0");
    CHECK_HAS(ask(sql, "SELECT count(*) FROM days CROSS JOIN events WHERE at = year"), "use CAST");
    CHECK_STR(ask(sql, "SELECT count(*) FROM days, events WHERE at = CAST(year AS TEXT)"), "1");
    finish();
}

/* Operands of every affinity meet columns of every affinity, by scan, hash table and index. */
static void
columns_of_any_type_compare_as_in_sqlite(void)
{
    static const char *const names[] = {"d", "u", "t", "i"};
    static const char *const ops[] = {"=", "<", ">=", "IS"};
    static const char *const operands[] = {"5",  "'5'",   "5.0",   "'2024-01-05'", "CAST(5 AS INT)",
                                           "''", "x'35'", "'abc'", "NULL",         "(SELECT 2.5)"};

    start();
    same("CREATE TABLE m(d DATE, u, t TEXT, i INT);"
         "WITH v(x) AS (VALUES (5), (5.0), ('5'), (' 5'), ('05.0'), (2.5), (-1), ('2024-01-05'),"
         " ('2023-12-31'), ('abc'), (''), (x'35'), (NULL), (30), ('30'), (9007199254740993))"
         "INSERT INTO m SELECT x, x, iif(typeof(x) = 'blob', NULL, x), CAST(x AS INT) FROM v");
    for (int indexed = 0; indexed < 2; indexed++) {
        for (size_t c = 0; c < 3; c++) {
            const char *name = names[c];
            for (size_t i = 0; i < COUNT(ops) * COUNT(operands); i++)
                same("SELECT count(*) FROM m WHERE %s %s %s", name, ops[i % 4], operands[i / 4]);
            for (size_t i = 0; i < COUNT(ops) * COUNT(names); i++)
                same("SELECT count(*), sum(a.rowid * b.rowid) FROM m a CROSS JOIN m b ON "
                     "b.%s %s a.%s",
                     name, ops[i % 4], names[i / 4]);
            for (size_t i = 0; i < COUNT(names); i++)
                same(
                    "SELECT sum(rowid) FROM m WHERE %s IN (SELECT %s FROM m WHERE rowid IN (1, 8))",
                    name, names[i]);
            same("SELECT sum(rowid) FROM m WHERE %s IN (5, '30', 'abc')", name);
            same("SELECT rowid FROM m ORDER BY %s DESC, rowid LIMIT 14", name);
            same("SELECT count(*), sum(typeof(%s) = 'real') FROM m GROUP BY %s", name, name);
            same("SELECT min(%s) FROM m", name);
        }
        CHECK_STR(ask(sql, "CREATE INDEX IF NOT EXISTS by_d ON m(d);"
                           "CREATE INDEX IF NOT EXISTS by_u ON m(u);"
                           "CREATE INDEX IF NOT EXISTS by_t ON m(t)"),
                  "");
    }
    finish();
}

static void
an_inferred_column_compares_as_it_is_shown(void)
{
    static const char *const documents[] = {"{\"v\":7}", "{\"v\":true}", "{\"v\":\"x\"}",
                                            "{\"v\":{\"a\":2}}", "{\"v\":1}"};
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    kiln_record *record;
    kiln_txn *txn;

    start();
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "docs", &reading.container));
    REQUIRE_OK(kiln_field_define(txn, "v", KILN_ANY, &(kiln_field){0}));
    REQUIRE_OK(kiln_record_new(&record));
    for (size_t i = 0; i < COUNT(documents); i++) {
        uint64_t id = 0;
        REQUIRE_OK(
            kiln_record_from_json(txn, documents[i], strlen(documents[i]), &reading, record));
        REQUIRE_OK(kiln_record_add(txn, reading.container, record, &id));
    }
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    CHECK_STR(ask(sql, "SELECT v FROM docs ORDER BY v LIMIT 9"), "1;1;7;x;{\"a\":2}");
    CHECK_STR(ask(sql, "SELECT rowid FROM docs WHERE v = 1"), "2;5");
    CHECK_STR(ask(sql, "SELECT rowid FROM docs WHERE v IN ('x', 7)"), "1;3");
    CHECK_STR(ask(sql, "SELECT count(*) FROM docs, docs a CROSS JOIN docs b ON b.v = a.v"), "35");
    finish();
}

/* ---- orders ---------------------------------------------------------------------------------- */

/* The first page has no OFFSET, so it may be a direct run. */
static void
pages_check(const char *rest)
{
    enum { ROWS = 12000, PAGE = 150 };
    char seen[ROWS + 1] = {0}, text[256];

    (void)snprintf(text, sizeof(text), "SELECT count(*) FROM items %s", rest);
    long total = strtol(ask(sql, text), NULL, 10), found = 0;
    for (int offset = 0; offset < total; offset += PAGE) {
        (void)snprintf(text, sizeof(text),
                       offset > 0 ? "SELECT id, about FROM items %s LIMIT %d OFFSET %d"
                                  : "SELECT id, about FROM items %s LIMIT %d",
                       rest, PAGE, offset);
        for (const char *at = ask(sql, text); at != NULL; at = strchr(at + 1, ';'))
            found += seen[strtol(at + (*at == ';'), NULL, 10)]++ == 0;
    }
    CHECK_MSG(total > 2L * PAGE && found == total, "%s: %ld of %ld rows", rest, found, total);
}

static void
pages_neither_repeat_nor_skip_rows(void)
{
    static const char *const indexes[] = {"stars", "stars DESC", "stars, price"};

    start();
    same("CREATE TABLE items(id INTEGER PRIMARY KEY, stars INT, price INT, about TEXT);"
         "CREATE INDEX by_price ON items(price);"
         "%s INSERT INTO items SELECT i, i * i %% 9973 %% 20, i * 7919 %% 10007, 'x' FROM n",
         NUMBERS(12000));
    for (size_t i = 0; i < COUNT(indexes); i++) {
        same("DROP INDEX IF EXISTS other; CREATE INDEX other ON items(%s)", indexes[i]);
        pages_check("WHERE price < 2000 ORDER BY stars DESC");
        pages_check("WHERE price < 2000 AND about LIKE 'x' ORDER BY stars");
        pages_check("WHERE stars IN (7, 3)");
        pages_check("WHERE price < 3000");
    }
    same("DROP INDEX other");
    CHECK_STR(ask(sql, "SELECT id FROM items WHERE id > 11990 ORDER BY about DESC LIMIT 3"),
              "12000;11999;11998");
    finish();
}

static void
posts_create(void)
{
    start();
    same("CREATE TABLE posts(id INTEGER PRIMARY KEY, at INT, kind INT, title TEXT);"
         "CREATE INDEX by_at ON posts(at);"
         "%s INSERT INTO posts SELECT i, i * 7919 %% 10007, i %% 7, 'post ' || i FROM n",
         NUMBERS(30000));
}

static void
ordered_reads_end_early(void)
{
    posts_create();
    cheap("SELECT * FROM posts WHERE (at, id) > (100, 301) ORDER BY at, id LIMIT 10");
    cheap("SELECT * FROM posts WHERE at > 900 OR (at = 900 AND id > 9) ORDER BY at, id LIMIT 10");
    cheap("SELECT * FROM posts WHERE kind + 0 = 3 ORDER BY at DESC, title LIMIT 10");
    cheap("SELECT min(at) FROM posts");
    cheap("SELECT min(posts.id) AS least FROM posts WHERE posts.kind = 3");
    cheap("SELECT min(at) FROM posts WHERE at > 99999");
    cheap("SELECT max(at) FROM posts");
    same("SELECT id FROM posts WHERE id %% 9 = 0 ORDER BY at, title DESC"); /* in portions */
    finish();
}

static void
a_sort_in_portions_survives_deletes(void)
{
    static const char text[] = "SELECT id FROM posts ORDER BY at, title";
    kiln_sql_statement *statement;
    const kiln_datum *row;
    char delete[64];
    int count = 0;

    posts_create();
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    for (; kiln_sql_step(statement, &row) == KILN_OK; count++) {
        (void)snprintf(delete, sizeof(delete), "DELETE FROM posts WHERE id = %d",
                       (int)row->integer);
        if (count < 200)
            CHECK_STR(ask(sql, delete), "");
    }
    CHECK_EQ(count, 30000);
    kiln_sql_finalize(statement);
    finish();
}

static void
nulls_check(void)
{
    static const char *const orders[] = {"at, id", "at DESC, id DESC", "at, kind DESC, id",
                                         "at DESC, title"};

    for (size_t i = 0; i < COUNT(orders); i++) {
        same("SELECT id, at FROM posts ORDER BY %s LIMIT 20", orders[i]);
        same("SELECT id FROM posts WHERE id %% 997 = 0 OR at IS NULL AND id %% 3 = 0 ORDER BY %s",
             orders[i]);
    }
    same("SELECT count(*), sum(at IS NULL) FROM (SELECT at FROM posts ORDER BY at LIMIT 99999)");
    same("SELECT count(*), sum(id) FROM posts WHERE at IS NULL");
}

static void
nulls_do_not_turn_an_order_into_a_scan(void)
{
    posts_create();
    same("INSERT INTO posts(title) VALUES ('a draft')");
    cheap("SELECT at FROM posts ORDER BY at DESC LIMIT 10");
    cheap("SELECT max(at) FROM posts");
    cheap("SELECT * FROM posts WHERE at IS NULL");
    same("UPDATE posts SET at = NULL WHERE id IN (3, 15000, 20001)");
    same("SELECT id FROM posts WHERE at IS NULL ORDER BY 1");
    cheap("SELECT id FROM posts WHERE at IS NULL ORDER BY 1");
    cheap("SELECT at FROM posts ORDER BY at LIMIT 10");
    cheap("SELECT min(at) FROM posts");
    same("UPDATE posts SET at = iif(at IS NULL, 5, NULL) WHERE id IN (15000, 15003)");
    nulls_check();
    same("DROP INDEX by_at; CREATE INDEX by_at ON posts(at DESC, kind)");
    nulls_check();
    same("UPDATE posts SET at = NULL WHERE id %% 5 = 0"); /* too many for a list */
    nulls_check();
    same("DROP INDEX by_at; CREATE INDEX by_at ON posts(at DESC)");
    nulls_check();
    cheap("SELECT at FROM posts ORDER BY at LIMIT 10");
    finish();
}

/* Unlike an index of SQL, this one has no entry for a record without the field. */
static void
an_order_includes_the_records_that_its_index_lacks(void)
{
    kiln_index_part part = {0};
    kiln_index_options options = {
        .size = sizeof(options), .name = "sparse", .parts = &part, .part_count = 1};
    kiln_index index;
    kiln_type type;
    kiln_txn *txn;

    posts_create();
    same("DROP INDEX by_at; UPDATE posts SET at = NULL WHERE id IN (3, 15000, 20001)");
    REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
    REQUIRE_EQ(kiln_container_find(txn, "posts", &options.container), KILN_OK);
    REQUIRE_EQ(kiln_container_field_find(txn, options.container, "at", &part.field, &type),
               KILN_OK);
    REQUIRE_EQ(kiln_index_define(txn, &options, &index), KILN_OK);
    REQUIRE_EQ(kiln_txn_commit(txn), KILN_OK);
    nulls_check();
    same("UPDATE posts SET at = NULL WHERE id %% 5 = 0"); /* too many for a list */
    nulls_check();
    cheap("SELECT at FROM posts ORDER BY at LIMIT 10");
    finish();
}

/* Even the first search reads only the entries that it needs. */
static void
is_null_uses_an_index(void)
{
    start();
    same("CREATE TABLE t(id INTEGER PRIMARY KEY, a INT, b TEXT, c REAL, u INT UNIQUE);"
         "CREATE INDEX by_a ON t(a); CREATE INDEX by_b_c ON t(b DESC, c);"
         "%s INSERT INTO t SELECT i, iif(i %% 2, i, NULL), iif(i %% 2, NULL, 'b'),"
         " iif(i %% 5000 < 2, NULL, i), iif(i %% 3000, i, NULL) FROM n",
         NUMBERS(30000));
    cheap("SELECT count(*) FROM t WHERE a IS NULL AND id > 29990");
    cheap("SELECT id FROM t WHERE b IS NULL AND c = 77");
    cheap("SELECT id FROM t WHERE b IS NULL AND c IS NULL ORDER BY id");
    cheap("SELECT id FROM t WHERE b = 'b' AND c IS NULL ORDER BY id");
    cheap("SELECT c FROM t WHERE b IS NULL ORDER BY c DESC LIMIT 3");
    cheap("SELECT id, a FROM t WHERE u IS NULL ORDER BY id");
    cheap("SELECT id, a FROM t WHERE u IS (SELECT NULL) ORDER BY id");
    cheap("SELECT id FROM t WHERE u IS NULL OR u = 5 ORDER BY id");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT count(*) FROM t WHERE a IS NULL"), "by_a (a =)");
    same("UPDATE t SET a = id WHERE id NOT IN (4, 15000)");
    cheap("SELECT * FROM t WHERE a IS NULL ORDER BY id");
    finish();
}

/* ---- joins ----------------------------------------------------------------------------------- */

static void
a_key_need_not_be_the_records_id(void)
{
    start();
    same("CREATE TABLE t(k INT UNIQUE, v INT);"
         "INSERT INTO t VALUES (1, 10), (3, 20), (2, 30), (0, 40), (-1, 50), (NULL, 60), (7, 70)");
    for (int key = -2; key < 9; key++) {
        same("SELECT v FROM t WHERE k = %d", key);
        same("SELECT v FROM t WHERE k = %d AND v > 25", key);
    }
    finish();
}

static void
a_hash_join_follows_a_condition_that_changes(void)
{
    start();
    same("CREATE TABLE a(k INT, low INT); CREATE TABLE b(k INT, v INT); CREATE INDEX i ON b(k);"
         "%s INSERT INTO a SELECT i %% 50, iif(i < 2000, 150, i %% 200) FROM n;"
         "%s INSERT INTO b SELECT i %% 60, i FROM n",
         NUMBERS(3000), NUMBERS(200));
    for (int indexed = 1; indexed >= 0; indexed--) {
        same("SELECT count(*), sum(v) FROM a CROSS JOIN b ON b.k = a.k AND v > low AND v < 190");
        same("SELECT count(*) FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.k = a.k AND v > low)");
        same("DROP INDEX IF EXISTS i");
    }
    finish();
}

static void
joins_use_equalities_that_follow_from_others(void)
{
    static const char *const conditions[] = {
        "a.k = b.k AND b.k = c.k",
        "a.k = b.k AND b.k = c.k OR a.n = 1",
        "a.k = b.k AND b.k = c.k + 1",
        "a.k = b.k AND a.n BETWEEN 0 AND b.k = c.k",
        "NOT a.k = b.k AND b.k = c.k",
        "a.k = b.k AND CASE WHEN 1 AND b.k = c.k AND 1 THEN 0 ELSE 1 END"};

    start();
    same("CREATE TABLE t(k INT, n INT); CREATE INDEX by_k ON t(k);" NUMBERS(
        30) "INSERT INTO t SELECT nullif(i %% 7, 3), i FROM n");
    for (size_t i = 0; i < COUNT(conditions); i++)
        same("SELECT count(*), sum(a.n * c.n) FROM t a, t b, t c WHERE %s", conditions[i]);
    same(NUMBERS(3000) "INSERT INTO t SELECT i + 9, i FROM n");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT 1 FROM t a CROSS JOIN t c CROSS JOIN t b "
                       "WHERE a.k = b.k AND b.k = c.k AND b.n > 0"),
              "index by_k (k =), index only");
    finish();
}

static void
branches_of_an_or_do_not_share_their_literals(void)
{
    start();
    same("CREATE TABLE a(k INT, n INT); CREATE TABLE b(k INTEGER PRIMARY KEY, kind INT);"
         "%s INSERT INTO a SELECT i %% 50, i FROM n; %s INSERT INTO b SELECT i, i %% 3 FROM n",
         NUMBERS(3000), NUMBERS(50));
    same("SELECT count(*) FROM a CROSS JOIN b WHERE (b.k = a.k AND kind = 1 AND n > 2000) OR"
         " (b.k = a.k AND kind = 2 AND n > 2500)");
    same("SELECT sum((SELECT count(*) FROM b WHERE b.k = a.k AND kind = 1 AND n < 2000) +"
         " (SELECT count(*) FROM b WHERE b.k = a.k AND kind = 2 AND n > 2000)) FROM a");
    finish();
}

/* The table of EXPLAIN QUERY PLAN's first loop. */
static void
begins_with(const char *table, const char *query)
{
    char text[512], wanted[64];

    (void)snprintf(text, sizeof(text), "EXPLAIN QUERY PLAN %s", query);
    (void)snprintf(wanted, sizeof(wanted), "SCAN %s ", table);
    const char *plan = ask(sql, text), *first = strstr(plan, "SCAN ");
    CHECK_MSG(first != NULL && strncmp(first, wanted, strlen(wanted)) == 0, "%s: %s", query, plan);
    same("%s", query);
}

/* Both filters look alike, so only the rows show which one is rare. */
static void
a_join_begins_with_its_rarest_filter(void)
{
    static const char join[] = "SELECT count(*) FROM a, b, ab WHERE ab.a = a.id AND ab.b = b.id";
    char text[256];

    start();
    same("CREATE TABLE a(id INTEGER PRIMARY KEY, tag TEXT);"
         "CREATE TABLE b(id INTEGER PRIMARY KEY, tag TEXT); CREATE TABLE ab(a INT, b INT);"
         "%s INSERT INTO a SELECT i, iif(i %% 499 = 0, 'north', 'south') FROM n;"
         "INSERT INTO b SELECT id, iif(tag = 'north', 'south', 'north') FROM a;"
         "%s INSERT INTO ab SELECT 1 + i %% 2000, 1 + i * 7 %% 2000 FROM n;"
         "CREATE INDEX by_a ON ab(a); CREATE INDEX by_b ON ab(b)",
         NUMBERS(2000), NUMBERS(20000));
    for (int i = 0; i < 4; i++) {
        const char *tag = i % 2 == 0 ? "north" : "south", *op = i < 2 ? "=" : "LIKE";
        (void)snprintf(text, sizeof(text), "%s AND a.tag %s '%s' AND b.tag %s '%s'", join, op, tag,
                       op, tag);
        begins_with(i % 2 == 0 ? "a" : "b", text);
    }
    begins_with("a", "SELECT b.tag, count(*) FROM a, b, ab WHERE ab.a = a.id AND ab.b = b.id AND "
                     "a.tag = 'north' GROUP BY b.tag");
    finish();
}

static void
a_sample_shows_that_an_order_ends_early(void)
{
    posts_create();
    same("ALTER TABLE posts ADD a INT DEFAULT 1; ALTER TABLE posts ADD b INT DEFAULT 2;"
         "ALTER TABLE posts ADD c INT DEFAULT 3");
    cheap("SELECT at FROM posts WHERE a = 1 AND b = 2 AND c = 3 ORDER BY at LIMIT 50");
    finish();
}

static void
groups_are_hashed_in_any_order_of_their_keys(void)
{
    static const char *const keys[] = {"i / 4", "i / 4 % 700", "iif(i = 2900, 3, i / 4)", "-i / 3",
                                       "nullif(i / 9, 5)"};

    start();
    for (size_t i = 0; i < COUNT(keys); i++) {
        same("DROP TABLE IF EXISTS t; CREATE TABLE t(k INT, s TEXT, n INT);"
             "%s INSERT INTO t SELECT %s, 's' || (i %% 3), i FROM n",
             NUMBERS(3000), keys[i]);
        same("SELECT k, count(*), sum(n) FROM t GROUP BY k ORDER BY k");
        same("SELECT k, s, min(n) FROM t GROUP BY k, s ORDER BY k DESC, s");
        same("SELECT count(*), sum(a.n * b.n) FROM t a JOIN t b ON a.k = b.k");
    }
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT s, sum(n) FROM t GROUP BY s ORDER BY s"),
              "hash groups");
    finish();
}

/* ---- expression indexes ---------------------------------------------------------------------- */

static void
people_create(void)
{
    start();
    same("CREATE TABLE people(id INTEGER PRIMARY KEY, mail TEXT, nick TEXT, a INT, b INT);"
         "CREATE TABLE notes(id INTEGER PRIMARY KEY, mail TEXT, loose TEXT COLLATE NOCASE, n INT);"
         "%s INSERT INTO people SELECT i, iif(i = 9, NULL, 'M' || i), 'N' || i, i, i %% 5 FROM n;"
         "INSERT INTO notes VALUES (1, 'm7', 'M7', 7), (2, '10', 'm8', 10), (3, NULL, NULL, NULL);"
         "CREATE VIEW everyone AS SELECT * FROM people WHERE id > 0;"
         "CREATE VIEW folded AS SELECT id, lower(mail) AS address, lower(nick) FROM people;"
         "CREATE VIEW written AS SELECT p.id FROM notes n JOIN people p ON lower(p.mail) = n.mail;"
         "CREATE INDEX by_mail ON people(lower(mail)); CREATE INDEX by_sum ON people(a + b);"
         "CREATE INDEX by_nick ON people(coalesce(nick, 'none'))",
         NUMBERS(20000));
}

static const char *const served[] = {
    "SELECT id FROM people WHERE 'm7' = LOWER(\"mail\")",
    "SELECT id FROM people WHERE lower(mail) = lower('M7') OR a + b = 10 ORDER BY 1",
    "SELECT id FROM people WHERE lower(mail) IN ('m7', 'M8', 'm10') ORDER BY 1",
    "SELECT id FROM people WHERE a + b BETWEEN 10 AND 14 AND 12 < (a + b) ORDER BY 1",
    "SELECT p.id FROM notes n JOIN people p ON lower(p.mail) = n.mail",
    "SELECT p.id FROM people p, notes n WHERE p.a + p.b = n.n ORDER BY 1",
    "SELECT n.id, p.id FROM notes n LEFT JOIN people p ON lower(p.mail) = lower(n.loose)",
    "SELECT (SELECT id FROM people WHERE lower(mail) = notes.mail) FROM notes",
    "SELECT id FROM everyone WHERE lower(mail) = 'm7'",
    "SELECT * FROM (SELECT id, mail AS other FROM everyone) WHERE lower(other) = 'm7'",
    "SELECT * FROM folded WHERE address = 'm7'",
    "SELECT f.id FROM notes n JOIN folded f ON f.address = n.mail",
    "SELECT * FROM written",
    "UPDATE people SET nick = 'seven' WHERE lower(mail) = 'm7'"};

static void
expression_indexes_serve_joins_and_views(void)
{
    people_create();
    for (size_t i = 0; i < COUNT(served); i++)
        cheap(served[i]);
    same("DROP INDEX by_mail; DROP INDEX by_sum; CREATE INDEX other ON people(upper(nick))");
    for (size_t i = 0; i < COUNT(served); i++)
        same("%s", served[i]);
    finish();
}

static void
an_expression_index_changes_no_result(void)
{
    static const char *const queries[] = {
        "SELECT p.id FROM notes n JOIN people p ON lower(p.mail) = n.loose",
        "SELECT p.id FROM notes n JOIN people p ON p.a + p.b = n.mail",
        "SELECT p.id FROM notes n JOIN people p ON p.a + p.b = CAST(n.n AS TEXT)",
        "SELECT p.id FROM notes n JOIN people p ON p.a + n.n = 14 OR a + n.id = 3",
        "SELECT count(*) FROM people p, people q WHERE p.id < 9 AND q.id < 9 AND p.a + q.b = 7",
        "SELECT id FROM people WHERE lower(mail) = 'M7' COLLATE NOCASE",
        "SELECT id FROM people WHERE lower(nick) = 'n7'",
        "SELECT count(*) FROM people WHERE NOT lower(mail) = 'm7'",
        "SELECT count(*) FROM people WHERE NOT (lower(mail) = 'm7')",
        "SELECT count(*) FROM people WHERE lower(mail) = 'm7' IS NOT 1",
        "SELECT count(*) FROM people WHERE lower(mail) NOT IN ('m7') AND a + b NOT BETWEEN 1 AND 9",
        "SELECT count(*) FROM people WHERE 0 BETWEEN 0 AND a + b < 5",
        "SELECT count(*) FROM people WHERE lower(mail) IS NOT 'm7' AND lower(mail) <> 'm8'",
        "SELECT id FROM people WHERE lower(mail) IS NULL",
        "SELECT count(*), count(n.id) FROM people p LEFT JOIN notes n ON lower(p.mail) = 'm7'",
        "SELECT count(*) FROM people p LEFT JOIN notes n ON likely(lower(p.mail) = 'm7')",
        "SELECT n FROM notes LEFT JOIN people p ON p.id = n WHERE coalesce(nick, 'none') = 'none'",
        "SELECT f.id FROM notes n JOIN folded f ON n.loose = f.address",
        "SELECT f.id FROM notes n JOIN folded f ON f.address = n.loose"};

    people_create();
    for (size_t i = 0; i < COUNT(queries); i++)
        same("%s ORDER BY 1", queries[i]);
    finish();
}

static void
a_statement_outlives_its_expression_index(void)
{
    static const char text[] = "SELECT id FROM everyone WHERE id > ? AND lower(mail) IN (?, ?)";
    const kiln_datum values[] = {
        {.type = KILN_INT}, {KILN_TEXT, 2, {.data = "M1"}}, {KILN_TEXT, 2, {.data = "m7"}}};
    kiln_sql_statement *statement;
    const kiln_datum *row;

    people_create();
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    CHECK(kiln_sql_parameter_name(statement, 2) == NULL);
    for (int dropped = 0; dropped < 2; dropped++) {
        calls = 0;
        REQUIRE_OK(kiln_sql_start(statement, values, 3));
        REQUIRE_OK(kiln_sql_step(statement, &row));
        CHECK_EQ(row->integer, 7);
        CHECK_EQ(kiln_sql_step(statement, &row), KILN_NOTFOUND);
        CHECK_EQ(calls > 0, dropped);
        same("DROP INDEX by_mail; CREATE INDEX by_mail ON people(upper(mail))");
    }
    kiln_sql_finalize(statement);
    finish();
}

/* ---- others ---------------------------------------------------------------------------------- */

static void
a_page_begins_at_its_key(void)
{
    static const char *const conditions[] = {
        "a > 2 OR (a = 2 AND b > 19000)", "a > 2 OR (a = 1 AND b > 19990)",
        "a > 2 OR (a = NULL AND b > 1)",  "a > 2 OR (b < 20 AND a = '2')",
        "(a, b) >= (2, 19998)",           "(a, b) > (2.5, 'x')",
        "(a, b, k) > (2, NULL, 1)"};

    start();
    same("CREATE TABLE t(k INTEGER PRIMARY KEY, a INT, b INT); CREATE INDEX i ON t(a, b);" NUMBERS(
        20000) "INSERT INTO t SELECT i, i %% 4, i FROM n");
    CHECK_EQ(same("SELECT k FROM t WHERE %s ORDER BY a, b LIMIT 9", conditions[0]), 0);
    for (size_t i = 0; i < COUNT(conditions); i++)
        same("SELECT k FROM t WHERE %s ORDER BY a, b LIMIT 9;"
             "SELECT k FROM t WHERE %s ORDER BY a DESC, b LIMIT 9",
             conditions[i], conditions[i]);
    finish();
}

static struct ftk_random generator;

#define PICK(...)                                                                                  \
    ((const char *const[]){                                                                        \
        __VA_ARGS__})[ftk_random_below(&generator, COUNT(((const char *const[]){__VA_ARGS__})))]

/* Few values, of several types and with nulls, so that most rows tie. */
static void
ties_create(void)
{
    start();
    ftk_random_seed(&generator, test_seed());
    same("CREATE TABLE t(k INTEGER PRIMARY KEY, a INT, b, c TEXT, d DATE);"
         "CREATE INDEX i ON t(a, b, c, d); CREATE INDEX j ON t(d, a); CREATE INDEX l ON t(c);"
         "CREATE TABLE u(k INTEGER PRIMARY KEY, t INT, v INT); CREATE INDEX m ON u(t);"
         "%s INSERT INTO t SELECT i, nullif(i %% 4, 3), iif(i %% 7, nullif(i %% 3, 2), 'x'),"
         " nullif(i %% 5, 4), iif(i %% 11, i %% 2, 'x') FROM n;"
         "%s INSERT INTO u SELECT i, i * i %% 401, i %% 3 FROM n",
         NUMBERS(400), NUMBERS(500));
}

/* Appends the condition for a page after a key.  Now and then, a part is unlike an ORM's. */
static void
page_write(sqlite3_str *text, const char *const *keys, const char *const *ops, uint32_t count)
{
    const bool nests = ftk_random_below(&generator, 2) == 0;
    const char *values[4];

    for (uint32_t i = 0; i < count; i++) {
        values[i] = PICK("0", "1", "1", "'1'", "'0'", "1.0", "0.5", "'x'", "NULL");
        sqlite3_str_appendall(text, i == 0 ? "(" : " OR (");
        for (uint32_t k = nests && i > 0 ? i - 1 : 0; k <= i; k++) {
            const char *op = k < i ? "=" : ops[k], *value = values[k];
            const uint64_t change = ftk_random_below(&generator, 24);

            sqlite3_str_appendf(text, "%s %s %s%s", change == 0 ? PICK("a", "b", "c") : keys[k],
                                change == 1 ? PICK("=", "<", ">=", "<=", "<>", "IS") : op,
                                change == 2 ? PICK("0", "1", "'1'") : value,
                                k == i  ? ""
                                : nests ? " AND ("
                                        : " AND ");
        }
        sqlite3_str_appendall(text, nests && i > 0 ? "" : ")");
    }
    sqlite3_str_appendchar(text, nests ? 2 * ((int)count - 1) : 0, ')');
}

static void
random_pages_are_those_of_native_tables(void)
{
    static const char *const orders[][4] = {{"a", "b", "c", "d"}, {"d", "a", "k", "b"}};

    ties_create();
    for (uint64_t round = 0; round < test_rounds(900); round++) {
        const char *const *keys = orders[round % 2], *ops[4];
        const uint32_t count = 2 + (uint32_t)ftk_random_below(&generator, 3);
        sqlite3_str *text = sqlite3_str_new(NULL);

        for (uint32_t i = 0; i < 4; i++)
            ops[i] = i == 0 || ftk_random_below(&generator, 4) == 0 ? PICK("<", ">") : ops[0];
        if (round % 3 == 0)
            sqlite3_str_appendf(text, "(%s, %s, %s) %s%s (%s, %s, %s)", keys[0], keys[1], keys[2],
                                ops[0], PICK("", "="), PICK("0", "1", "'1'"),
                                PICK("0", "1", "NULL"), PICK("'1'", "2", "200"));
        else
            page_write(text, keys, ops, count);
        sqlite3_str_appendall(text, " ORDER BY ");
        for (uint32_t i = 0; i < 4; i++)
            sqlite3_str_appendf(text, "%s %s %s, ", keys[i], *ops[i] == '<' ? "DESC" : "",
                                PICK("", "", "", "NULLS FIRST", "NULLS LAST"));
        same("SELECT k FROM t WHERE %z k LIMIT %s", sqlite3_str_finish(text), PICK("3", "400"));
    }
    finish();
}

static void
an_order_by_two_tables_reads_only_its_first_rows(void)
{
    posts_create();
    cheap("SELECT p.id, q.id FROM posts p JOIN posts q ON q.at = p.id ORDER BY p.at, q.id, p.id "
          "LIMIT 9 OFFSET 5");
    cheap("SELECT id FROM posts ORDER BY at DESC, lower(title) LIMIT 9");
    finish();
    ties_create();
    for (uint64_t round = 0; round < test_rounds(900); round++)
        same("SELECT %s FROM t %s JOIN u ON u.t = t.k %s ORDER BY %s %s %s, u.v, u.k, t.k LIMIT %s",
             PICK("t.k, u.k", "*", "c AS z, u.k", "max(u.k), count(*)", "t.k, count(*) OVER ()"),
             PICK("", "LEFT"), PICK("", "WHERE b = 1 OR d = 'x'", "WHERE u.v IS NULL", "WHERE a"),
             PICK("t.k", "a", "b", "c", "d", "1"), PICK("", "DESC"),
             PICK("", "NULLS FIRST", "NULLS LAST"),
             PICK("1", "7", "0", "-1", "5 OFFSET 150", "150, 5", "3 OFFSET -9", "'4'", "900",
                  "9223372036854775807 OFFSET 1"));
    same("SELECT t.k, u.k, -t.k AS z FROM t JOIN u ON u.t = t.k WHERE z < -9 ORDER BY t.k, u.k "
         "LIMIT 5");
    same("SELECT (SELECT k FROM t ORDER BY c DESC, -k LIMIT 0.5 OFFSET 1)");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT k FROM t ORDER BY c, -k LIMIT 1"), "SUBQUERY");
    CHECK(strstr(
              ask(sql, "EXPLAIN QUERY PLAN SELECT k FROM t WHERE c ->> '$' ORDER BY c, -k LIMIT 1"),
              "SUBQUERY") == NULL); /* a program may replace that operator */
    finish();
}

/* A search for each row suits small tables.  For a large outer one, a copy is better. */
static void
a_kept_query_gets_other_corrections_when_its_table_grows(void)
{
    static const char text[] =
        "EXPLAIN QUERY PLAN SELECT * FROM t WHERE a NOT IN (SELECT k FROM u)";
    kiln_sql_statement *statement;
    const kiln_datum *row;

    start();
    same("CREATE TABLE t(a INTEGER); CREATE TABLE u(k INTEGER UNIQUE)");
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    for (int is_large = 0; is_large < 2; is_large++) {
        bool copies = false;

        REQUIRE_OK(kiln_sql_start(statement, NULL, 0));
        while (kiln_sql_step(statement, &row) == KILN_OK)
            copies |= strstr(row[3].data, "LIST SUBQUERY") != NULL;
        CHECK_EQ(copies, is_large);
        same("%s INSERT INTO t SELECT i FROM n; SELECT sum(a + 1) FROM t", NUMBERS(5000));
    }
    kiln_sql_finalize(statement);
    finish();
}

/* The copy in a bound repeats parameters, which must keep their numbers and names. */
static void
a_bound_keeps_the_parameters(void)
{
    static const char text[] = "SELECT t.k + ?, u.k FROM t JOIN u ON u.t = t.k WHERE t.k > ? "
                               "ORDER BY t.k, u.k LIMIT ? OFFSET :skip";
    const kiln_datum values[] = {{KILN_INT, .integer = 1000},
                                 {KILN_INT, .integer = 3},
                                 {KILN_INT, .integer = 1},
                                 {KILN_INT, .integer = 3}};
    kiln_sql_statement *statement;
    const kiln_datum *row;

    ties_create();
    CHECK_STR(ask(sql, "SELECT t, k FROM u WHERE t > 3 ORDER BY t, k LIMIT 1 OFFSET 3"), "5|178");
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    CHECK_EQ(kiln_sql_parameter_count(statement), 4);
    CHECK(kiln_sql_parameter_name(statement, 2) == NULL);
    REQUIRE_OK(kiln_sql_start(statement, values, 4));
    REQUIRE_OK(kiln_sql_step(statement, &row));
    CHECK(row[0].integer == 1005 && row[1].integer == 178);
    CHECK_EQ(kiln_sql_step(statement, &row), KILN_NOTFOUND);
    kiln_sql_finalize(statement);
    finish();
}

/* The first such query replaces the table, here under an open statement and a transaction. */
static void
nulls_last_survives_changes_of_the_table(void)
{
    static const char all[] = "SELECT k FROM t",
                      last[] = "SELECT k FROM t ORDER BY b NULLS LAST, k LIMIT 1";
    static const char *const changes[] = {
        "UPDATE t SET b = 0 WHERE k = 9; INSERT INTO t VALUES (NULL, 1, 1), (NULL, 2, NULL)",
        "ROLLBACK",
        "ALTER TABLE t DROP a",
        "ALTER TABLE t ADD c INT DEFAULT 1",
        "DROP INDEX by_b",
        "DROP TABLE t; CREATE TABLE t(k INT, b INT); INSERT INTO t VALUES (1, NULL), (7, 5)"};
    kiln_sql_statement *open, *kept;
    const kiln_datum *row;
    int count = 1;

    start();
    same("CREATE TABLE t(k INTEGER PRIMARY KEY, a INT, b INT); CREATE INDEX by_b ON t(b);" NUMBERS(
        20000) "INSERT INTO t SELECT i, i, iif(i %% 4, 30000 - i, NULL) FROM n; BEGIN");
    REQUIRE_OK(kiln_sql_prepare(sql, all, strlen(all), NULL, &open));
    REQUIRE_OK(kiln_sql_step(open, &row));
    CHECK_EQ(same("%s", last), 0);
    while (kiln_sql_step(open, &row) == KILN_OK)
        count++;
    CHECK_EQ(count, 20000);
    kiln_sql_finalize(open);
    CHECK_EQ(same("SELECT b AS a, k FROM t ORDER BY a DESC NULLS FIRST, 2 LIMIT 0"), 0);
    same("SELECT a AS b FROM t ORDER BY b NULLS LAST LIMIT 3");
    same("SELECT u.* FROM t JOIN t u ON u.k = t.a + 1 ORDER BY b NULLS LAST LIMIT 1");
    same("SELECT u.*, t.* FROM t JOIN t u ON u.k = t.a + 1 ORDER BY b NULLS LAST LIMIT 1");
    same("SELECT u.* FROM t JOIN t u ON u.k = t.a + 3 AND u.k < 9 ORDER BY b NULLS LAST LIMIT 5");
    same("SELECT k FROM t WHERE k = 4 OR b = 29999 OR b = 29998 ORDER BY b NULLS LAST LIMIT 2");
    REQUIRE_OK(kiln_sql_prepare(sql, last, strlen(last), NULL, &kept));
    for (size_t i = 0; i < COUNT(changes); i++) {
        same("%s", changes[i]);
        same("SELECT * FROM t ORDER BY b NULLS LAST, k LIMIT 3");
        REQUIRE_OK(kiln_sql_start(kept, NULL, 0));
        REQUIRE_OK(kiln_sql_step(kept, &row));
        CHECK_EQ(row[0].integer, i == 0 ? 9 : i < 5 ? 19999 : 7);
        REQUIRE_OK(kiln_sql_reset(kept));
    }
    kiln_sql_finalize(kept);
    finish();
}

static void
exists_reads_no_column(void)
{
    start();
    same("CREATE TABLE t(k INT, n INT); CREATE INDEX by_k ON t(k);" NUMBERS(
        3000) "INSERT INTO t SELECT i, i FROM n");
    CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT EXISTS (SELECT * FROM t WHERE k = 5)"),
              "index only");
    same("SELECT EXISTS (SELECT * FROM t EXCEPT SELECT * FROM t WHERE k > 1),"
         "EXISTS (SELECT * FROM t GROUP BY 1 HAVING count(*) > 1), EXISTS (SELECT*FROM t)");
    finish();
}

static void
ascending_keys_are_still_checked_for_duplicates(void)
{
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_txn *txn;

    start();
    same("CREATE TABLE t(k INT UNIQUE); INSERT INTO t VALUES (100)");
    REQUIRE_OK(kiln_record_new(&record));
    for (int64_t twice = 100; twice <= 140; twice += 20) {
        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        REQUIRE_OK(kiln_container_find(txn, "t", &container));
        REQUIRE_OK(kiln_container_field_find(txn, container, "k", &field, NULL));
        for (int64_t k = 101; k <= 141; k++) {
            kiln_record_clear(record);
            CHECK_OK(kiln_record_int(record, field, k <= 140 ? k : twice));
            CHECK_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
        }
        CHECK_EQ(kiln_txn_commit(txn), KILN_EXISTS);
    }
    kiln_record_free(record);
    finish();
}

static void
a_large_insert_leaves_its_index_as_one_tree(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_stat stats = {.size = sizeof(stats)};

    REQUIRE_OK(kiln_cache_limit(48 << 20));
    REQUIRE_OK(kiln_open("large", &options, &db));
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    CHECK_STR(ask(sql, "CREATE TABLE t(s TEXT); CREATE INDEX by_s ON t(s)"), "");
    CHECK_STR(ask(sql, "BEGIN"), "");
    for (int i = 0; i < 40; i++) /* each savepoint flushes the entries */
        CHECK_STR(ask(sql, NUMBERS(6000) "INSERT INTO t SELECT printf('%08x%018d', (i + "
                                         "(SELECT count(*) FROM t)) * 2654435761 % 4294967296, i) "
                                         "FROM n"),
                  "");
    CHECK_STR(ask(sql, "COMMIT"), "");
    REQUIRE_OK(kiln_stat_get(db, &stats));
    CHECK(stats.merged_bytes > 0);
    CHECK_EQ(stats.layers, 0);
    CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE s >= ''"), "240000");
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

/* A scan of the parents for each child would make at least one call for each child. */
static void
a_foreign_key_check_does_not_scan_the_parents_for_each_child(void)
{
    static const char *const types[] = {"TEXT", "TEXT COLLATE NOCASE", "", "COLLATE NOCASE",
                                        "NUMERIC COLLATE NOCASE"};

    for (size_t i = 0; i < COUNT(types); i++) {
        start();
        same("PRAGMA foreign_keys = OFF");
        same("CREATE TABLE p(k %s UNIQUE); CREATE TABLE c(k REFERENCES p(k))", types[i]);
        same(NUMBERS(9000) "INSERT INTO p SELECT i FROM n");
        same("INSERT INTO p VALUES ('Ann'), (2.5), ('09500'), (1e20), (''), (NULL)");
        same(NUMBERS(200) "INSERT INTO c SELECT 8810 + i FROM n");
        same("INSERT INTO c VALUES ('ANN'), ('Ann '), (2.5), ('2.50'), (9500), ('09500'), (7.0), "
             "('7'), (' 7'), (x'37'), (1e20), (''), (NULL)");
        same("PRAGMA foreign_key_check");
        CHECK_MSG(calls < 50, "%s: %d calls", types[i], calls);
        same("SELECT c.rowid, p.rowid FROM c LEFT JOIN p ON p.k = c.k ORDER BY 1, 2");
        same("PRAGMA foreign_keys = ON");
        if (strncmp(types[i], "TEXT", 4) == 0)
            cheap("INSERT INTO c VALUES (9000)");
        finish();
    }
}

TEST_MAIN("sql_plans", TEST(joins_use_equalities_that_follow_from_others),
          TEST(branches_of_an_or_do_not_share_their_literals),
          TEST(a_join_begins_with_its_rarest_filter), TEST(a_sample_shows_that_an_order_ends_early),
          TEST(groups_are_hashed_in_any_order_of_their_keys),
          TEST(expression_indexes_serve_joins_and_views),
          TEST(an_expression_index_changes_no_result),
          TEST(a_statement_outlives_its_expression_index),
          TEST(an_order_includes_the_records_that_its_index_lacks), TEST(is_null_uses_an_index),
          TEST(nulls_last_survives_changes_of_the_table), TEST(a_page_begins_at_its_key),
          TEST(random_pages_are_those_of_native_tables),
          TEST(an_order_by_two_tables_reads_only_its_first_rows),
          TEST(a_bound_keeps_the_parameters),
          TEST(a_kept_query_gets_other_corrections_when_its_table_grows),
          TEST(exists_reads_no_column), TEST(ascending_keys_are_still_checked_for_duplicates),
          TEST(a_row_value_compares_each_column_by_its_own_rules),
          TEST(the_programs_connection_refuses_a_row_value_that_would_lose_rows),
          TEST(columns_of_any_type_compare_as_in_sqlite),
          TEST(an_inferred_column_compares_as_it_is_shown),
          TEST(instants_compare_alike_on_both_sides), TEST(pages_neither_repeat_nor_skip_rows),
          TEST(ordered_reads_end_early), TEST(a_sort_in_portions_survives_deletes),
          TEST(nulls_do_not_turn_an_order_into_a_scan), TEST(a_key_need_not_be_the_records_id),
          TEST(a_hash_join_follows_a_condition_that_changes),
          TEST(a_foreign_key_check_does_not_scan_the_parents_for_each_child),
          TEST(a_large_insert_leaves_its_index_as_one_tree))
