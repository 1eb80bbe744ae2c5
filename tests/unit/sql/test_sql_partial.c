/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_partial.c -- which rows an index holds, and which queries it serves. */
#include "internal/kiln_frontend.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/sql/sql_testing.h"

#define NUMBERS(count) "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " #count ") "
#define TABLE "CREATE TABLE t(id INTEGER PRIMARY KEY, k INT, s TEXT, n INT, r REAL, b BOOLEAN, u)"

static kiln_db *db;
static kiln_sql *sql;

static void
start(const char *script)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_OK(kiln_open(NULL, &options, &db));
    REQUIRE_OK(kiln_sql_open(db, &(kiln_sql_options){.size = sizeof(kiln_sql_options)}, &sql));
    REQUIRE_STR(ask(sql, script), "");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_OK(kiln_check(db, NULL));
    CHECK_OK(kiln_close(db));
}

__attribute__((format(printf, 1, 2))) static const char *
askf(const char *format, ...)
{
    char text[2048];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return ask(sql, text);
}

static uint64_t
entries_of(const char *name)
{
    kiln_index index;
    uint64_t count;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_index_find(txn, name, &index));
    REQUIRE_OK(kiln_index_count(txn, index, &count));
    kiln_txn_abort(txn);
    return count;
}

static uint64_t
pages_visited(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat.cache_hits;
}

/* Each selects the same 5 of 20,000 rows. */
static const char *const rare[] = {"s = 'new'",
                                   "'new' == t.s",
                                   "s IS 'new'",
                                   "s IN ('new', 'retry')",
                                   "(s = 'new' OR s = 'retry')",
                                   "s <> 'done'",
                                   "NOT (s = 'done')",
                                   "s NOT IN ('done', 'lost')",
                                   "n IS NULL",
                                   "NOT n IS NOT NULL",
                                   "u IS NOT NULL",
                                   "u = 7",
                                   "u",
                                   "r > 0",
                                   "r >= 0.5",
                                   "r BETWEEN 1 AND 2",
                                   "b",
                                   "b IS TRUE",
                                   "\"b\" = TRUE",
                                   "NOT k < 0 AND s = 'new'",
                                   "s = 'new' AND (r > -1 AND n ISNULL)"};

static void
a_served_query_does_not_visit_the_other_rows(void)
{
    static const char *const queries[] = {
        "SELECT count(*) FROM (SELECT id FROM t WHERE %s ORDER BY k LIMIT 5)",
        "SELECT count(*) FROM t WHERE %s", "SELECT count(r) FROM t WHERE k > 0 AND %s",
        "SELECT count(*) FROM (SELECT id FROM t WHERE %s ORDER BY id LIMIT 9)",
        "SELECT count(*) FROM v /* %s */"};

    start(TABLE
          ";" NUMBERS(19995) "INSERT INTO t SELECT i, i, 'done', 1, 0, 0, NULL FROM n;" NUMBERS(
              5) "INSERT INTO t SELECT 20000 + i, 20000 + i, 'new', NULL, 1.5, 1, 7 FROM n");
    REQUIRE_STR(ask(sql, "ALTER TABLE t ADD pad BLOB; UPDATE t SET pad = zeroblob(300)"), "");
    for (size_t i = 0; i < sizeof(rare) / sizeof(*rare); i++) {
        REQUIRE_STR(askf("CREATE VIEW v AS SELECT k FROM t WHERE %s;"
                         "CREATE %s INDEX p ON t(k) WHERE %s",
                         rare[i], i % 7 == 1 ? "UNIQUE" : "", rare[i]),
                    "");
        REQUIRE_OK(kiln_tasks_wait(db, 60000));
        CHECK_MSG(entries_of("p") == 5, "%s", rare[i]);
        for (size_t q = 0; q < sizeof(queries) / sizeof(*queries); q++) {
            char *text = sqlite3_mprintf(queries[q], rare[i]);
            CHECK_STR(ask(sql, text), "5");
            uint64_t before = pages_visited();
            CHECK_STR(ask(sql, text), "5");
            CHECK_MSG(pages_visited() - before < 300, "%s: %d pages", text,
                      (int)(pages_visited() - before));
            sqlite3_free(text);
        }
        CHECK_STR(ask(sql, "SELECT count(*) FROM t WHERE k > 19990; DROP INDEX p; DROP VIEW v"),
                  "10");
    }
    finish();
}

static void
a_false_flag_selects_rows_with_either_kind_of_types(void)
{
    for (int flexible = 0; flexible < 2; flexible++) {
        start(flexible ? "PRAGMA flexible_types = ON" : "");
        REQUIRE_STR(
            ask(sql,
                "CREATE TABLE t(k INT, done bool); CREATE INDEX p ON t(k) WHERE NOT done;" NUMBERS(
                    2000) "INSERT INTO t SELECT i, i <> 7 FROM n"),
            "");
        CHECK_EQ(entries_of("p"), 1);
        CHECK_HAS(ask(sql, "EXPLAIN QUERY PLAN SELECT k FROM t WHERE NOT \"t\".\"done\""),
                  "index p");
        CHECK_STR(ask(sql, "UPDATE t SET done = 1 WHERE NOT done RETURNING k"), "7");
        CHECK_EQ(entries_of("p"), 0);
        finish();
    }
}

/* ---- against SQLite ---- */

static const char *
value_draw(struct ftk_random *random, char column)
{
    static const char *const texts[] = {"NULL", "''", "'a'", "'b'", "'B'", "'1'"};
    static const char *const reals[] = {"NULL", "-1.5", "-0.0", "0", "1", "2.5"};
    static const char *const integers[] = {"NULL", "-1", "0", "1", "2", "3"};
    const uint64_t at = ftk_random_below(random, 6);

    if (column == 'b')
        return at == 0 ? "NULL" : integers[2 + at % 2];
    if (column == 'u')
        column = "srn"[ftk_random_below(random, 3)];
    return (column == 's' ? texts : column == 'r' ? reals : integers)[at];
}

static void
term_draw(struct ftk_random *random, char column, sqlite3_str *text)
{
    static const char *const forms[] = {"@ = ?",
                                        "@ <> ?",
                                        "@ < ?",
                                        "@ <= ?",
                                        "@ > ?",
                                        "@ >= ?",
                                        "? < @",
                                        "@ IS NULL",
                                        "@ NOTNULL",
                                        "@ IS ?",
                                        "@ IS NOT ?",
                                        "@",
                                        "NOT @",
                                        "@ IS FALSE",
                                        "NOT @ IS TRUE",
                                        "NOT @ > ?",
                                        "@ IN (?, ?)",
                                        "NOT @ IN (?)",
                                        "NOT (@ != ?)",
                                        "@ NOT IN (?, ?)",
                                        "@ + 0 = ?",
                                        "@ = ? + 1",
                                        "@ = ? IS NULL",
                                        "@ = ? COLLATE NOCASE",
                                        "@ BETWEEN ? AND ?",
                                        "@ NOT BETWEEN ? AND ?",
                                        "n BETWEEN 0 AND @"};
    const char *form = forms[ftk_random_below(random, sizeof(forms) / sizeof(*forms))];
    const char kind = column != 'b' && ftk_random_below(random, 4) == 0 ? 'u' : column;

    for (; *form != '\0'; form++) {
        if (*form == '?')
            sqlite3_str_appendall(text, value_draw(random, kind));
        else
            sqlite3_str_appendchar(text, 1, *form == '@' ? column : *form);
    }
}

static char *
condition_draw(struct ftk_random *random, const char *columns)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint64_t left = 1 + ftk_random_below(random, 5) / 2; left > 0; left--) {
        term_draw(random, columns[ftk_random_below(random, 2)], text);
        sqlite3_str_appendall(text, left == 1                     ? ""
                                    : ftk_random_below(random, 3) ? " AND "
                                                                  : " OR ");
    }
    return sqlite3_str_finish(text);
}

static int
row_print(void *text, int count, char **values, char **names)
{
    (void)count, (void)names;
    sqlite3_str_appendf(text, "%s%s", sqlite3_str_length(text) > 0 ? ";" : "",
                        values[0] != NULL ? values[0] : "NULL");
    return 0;
}

static void
both_ask(sqlite3 *peer, char *text, const char *index)
{
    sqlite3_str *rows = sqlite3_str_new(NULL);
    const int code = sqlite3_exec(peer, text, row_print, rows, NULL);
    const char *got = ask(sql, text), *wanted = sqlite3_str_value(rows);

    REQUIRE_MSG(code == SQLITE_OK ? strcmp(got, wanted != NULL ? wanted : "") == 0
                                  : code == SQLITE_CONSTRAINT && strcasestr(got, "UNIQUE") != NULL,
                "%s\nwith an index WHERE %s\ngives %s\nnot %s (%d)", text, index, got, wanted,
                code);
    sqlite3_free(sqlite3_str_finish(rows));
    sqlite3_free(text);
}

static void
rows_change(struct ftk_random *random, sqlite3 *peer, int count, const char *index)
{
    for (; count > 0; count--) {
        const int id = 1 + (int)ftk_random_below(random, 80);
        const char *values[6];

        for (int i = 0; i < 6; i++)
            values[i] = value_draw(random, "nsnrbu"[i]);
        both_ask(peer,
                 sqlite3_mprintf("INSERT INTO t VALUES (%d, %s * %d, %s, %s, %s, %s, %s) "
                                 "ON CONFLICT (id) DO UPDATE SET (s, n, r, b, u) = (excluded.s, "
                                 "excluded.n, excluded.r, excluded.b, excluded.u)",
                                 id, values[0], id, values[1], values[2], values[3], values[4],
                                 values[5]),
                 index);
        if (count % 8 == 0)
            both_ask(peer, sqlite3_mprintf("DELETE FROM t WHERE id = %d", id / 2), index);
    }
}

static void
round_run(struct ftk_random *random, uint64_t round)
{
    static const char *const pairs[] = {"ss", "nn", "rr", "bb", "uu", "sn", "rb", "us", "kn"};
    static const char *const queries[] = {"SELECT id FROM t WHERE %s ORDER BY id",
                                          "SELECT k FROM t WHERE %s ORDER BY k",
                                          "SELECT count(*) FROM t WHERE %s",
                                          "SELECT min(k) FROM t WHERE %s",
                                          "SELECT k FROM t WHERE %s ORDER BY k DESC LIMIT 3",
                                          "SELECT id FROM t WHERE k IS NULL AND (%s) ORDER BY id"};
    const char *columns = pairs[round % (sizeof(pairs) / sizeof(*pairs))];
    char *index = condition_draw(random, columns);
    sqlite3 *peer;

    start(round % 5 == 0 ? "PRAGMA flexible_types = ON" : "");
    REQUIRE_EQ(sqlite3_open(":memory:", &peer), SQLITE_OK);
    both_ask(peer, sqlite3_mprintf(TABLE), index);
    rows_change(random, peer, 40, index);
    both_ask(peer,
             sqlite3_mprintf("CREATE %s INDEX p ON t(k %s) %s %s", round % 4 == 3 ? "UNIQUE" : "",
                             round % 2 == 0 ? "DESC" : "", round % 11 == 0 ? "--" : "WHERE", index),
             index);
    rows_change(random, peer, 40, index);
    for (int i = 0; i < 48; i++) {
        char *other = condition_draw(random, columns);
        char *where = sqlite3_mprintf(i < 6    ? "%s"
                                      : i < 18 ? "(%s) AND (%s)"
                                               : "%.0s%s",
                                      index, other);

        both_ask(peer, sqlite3_mprintf(queries[i % 6], where), index);
        sqlite3_free(other);
        sqlite3_free(where);
    }
    sqlite3_free(index);
    sqlite3_close(peer);
    finish();
}

static void
results_are_those_of_sqlite(void)
{
    struct ftk_random random = test_random();

    for (uint64_t round = 0; round < test_rounds(150); round++) {
        test_layers_choose(round, test_seed());
        round_run(&random, round);
    }
    test_layers_reset();
}

/* ---- single cases ---- */

static void
each_run_decides_by_its_parameters(void)
{
    static const char text[] = "SELECT count(n) FROM t WHERE s = ? AND k = 1";
    static const char *const states[] = {"new", "old", "any"};
    kiln_sql_statement *statement;
    const kiln_datum *row;

    start(
        TABLE
        "; CREATE INDEX p ON t(k) WHERE s = 'new'; CREATE INDEX q ON t(k) WHERE s = 'old';" NUMBERS(
            600) "INSERT INTO t(k, s, n) SELECT i % 100, iif(i <= 100, 'new', "
                 "iif(i <= 300, 'old', 'any')), 0 FROM n");
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    for (int run = 0; run < 18; run++) {
        const int which = run / 3 % 3;

        REQUIRE_OK(
            kiln_sql_start(statement, &(kiln_datum){KILN_TEXT, 3, .data = states[which]}, 1));
        REQUIRE_OK(kiln_sql_step(statement, &row));
        CHECK_EQ(row[0].integer, which + 1);
        CHECK_STATUS(kiln_sql_step(statement, &row), KILN_NOTFOUND);
    }
    kiln_sql_finalize(statement);
    finish();
}

static void
records_of_a_program_enter_and_leave(void)
{
    static const char large[100000];
    kiln_field k, s, u;
    kiln_container table;
    kiln_record *record;
    kiln_txn *txn;

    start(TABLE "; CREATE INDEX p ON t(k) WHERE s = 'new'");
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_find(txn, "t", &table));
    REQUIRE_OK(kiln_container_field_find(txn, table, "k", &k, NULL));
    REQUIRE_OK(kiln_container_field_find(txn, table, "s", &s, NULL));
    REQUIRE_OK(kiln_container_field_find(txn, table, "u", &u, NULL));
    for (uint64_t id = 1; id <= 6; id++) { /* the last three have s and k in different parts */
        kiln_record_clear(record);
        REQUIRE_OK(kiln_record_int(record, k, (int64_t)id));
        REQUIRE_OK(kiln_record_bytes(record, u, large, id > 3 ? sizeof(large) : 1));
        REQUIRE_OK(kiln_record_text(record, s, id % 3 == 1 ? "old" : "new", 3));
        REQUIRE_OK(kiln_record_add(txn, table, record, &(uint64_t){id}));
    }
    for (uint64_t id = 1; id <= 6; id++) {
        const kiln_item items[] = {{.type = KILN_INT, .integer = 10 * (int64_t)id},
                                   {.type = KILN_TEXT, .data = {"new", 3}},
                                   {.type = KILN_TEXT, .data = {"old", 3}}};
        const kiln_edit edit = {KILN_EDIT_SET, 1, &(kiln_step){id % 3 == 0 ? k : s, 0},
                                .items = &items[id % 3], .item_count = 1};

        REQUIRE_OK(kiln_record_patch(txn, table, id, &edit, 1, NULL));
    }
    CHECK_STATUS(kiln_field_drop(txn, s), KILN_STATE);
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    CHECK_EQ(entries_of("p"), 4);
    CHECK_STR(ask(sql, "SELECT k FROM t WHERE s = 'new' ORDER BY k"), "1;4;30;60");
    finish();
}

static void
the_condition_survives_changes_of_the_schema(void)
{
    start(TABLE "; INSERT INTO t(k, s) VALUES (1, 'new'), (2, 'old');"
                "CREATE INDEX p ON t(k) WHERE s = 'new' AND length(s) > 0;"
                "ALTER TABLE t RENAME s TO state; ALTER TABLE t RENAME TO jobs;"
                "BEGIN; DROP INDEX p; CREATE INDEX p ON jobs(k) WHERE k > 0; ROLLBACK;"
                "INSERT INTO jobs(k, state) VALUES (3, 'new'), (4, 'old'); REINDEX");
    CHECK_EQ(entries_of("p"), 2);
    CHECK_HAS(ask(sql, "CREATE UNIQUE INDEX q ON jobs(state)"),
              "UNIQUE constraint failed: jobs.state");
    CHECK_HAS(ask(sql, "CREATE UNIQUE INDEX q ON jobs(state) WHERE k > 1"), "UNIQUE constraint");
    CHECK_HAS(ask(sql, "ALTER TABLE jobs DROP state"), "index p");
    CHECK_STR(ask(sql, "SELECT k FROM jobs WHERE state = 'new' ORDER BY k; DROP TABLE jobs"),
              "1;3");
    finish();
}

static void
respelling_keeps_names_and_meanings(void)
{
    start(TABLE "; CREATE INDEX p ON t(k) WHERE NOT b; INSERT INTO t(k, s, b) VALUES (1, 'x', 0);"
                "CREATE VIEW v AS SELECT k FROM t WHERE NOT b");
    CHECK_STR(ask(sql, "SELECT \"(SELECT k FROM t WHERE NOT b)\" FROM "
                       "(SELECT (SELECT k FROM t WHERE NOT b))"),
              "1");
    CHECK_STR(ask(sql, "SELECT k FROM t WHERE EXISTS (SELECT 'x' AS b WHERE NOT b)"), "1");
    CHECK_STR(ask(sql, "SELECT k FROM t WHERE k IN (SELECT 1 FROM (SELECT 'x' b) WHERE NOT b)"),
              "1");
    CHECK_STR(ask(sql, "SELECT k FROM v; DROP TABLE t; CREATE TABLE t(k INT, b TEXT);"
                       "INSERT INTO t VALUES (2, 'x'); SELECT k FROM v"),
              "1;2");
    finish();
}

static void
programs_do_not_see_the_entries_of_null_keys(void)
{
    kiln_index_cursor *cursor;
    uint64_t id, count;
    kiln_index index;
    kiln_txn *txn;

    start(TABLE
          "; CREATE INDEX a ON t(k); CREATE INDEX d ON t(k DESC); CREATE INDEX m ON t(k DESC, n);"
          "INSERT INTO t(k) VALUES (NULL), (5), (NULL)");
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (const char *name = "a\0d\0m\0"; *name != '\0'; name += 2) {
        REQUIRE_OK(kiln_index_find(txn, name, &index));
        for (int backward = 0; backward < 2; backward++) {
            kiln_status (*move)(kiln_index_cursor *, uint64_t *, kiln_container *, kiln_item *,
                                uint32_t) =
                backward ? kiln_index_cursor_prev : kiln_index_cursor_next;

            REQUIRE_OK(kiln_index_cursor_open(txn, index, NULL, 0, &cursor));
            CHECK(move(cursor, &id, NULL, NULL, 0) == KILN_OK && id == 2);
            CHECK_STATUS(move(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
            kiln_index_cursor_close(cursor);
        }
        CHECK(kiln_index_count(txn, index, &count) == KILN_OK && count == 1);
        CHECK(kiln_index_range_count(txn, index, NULL, &count) == KILN_OK && count == 1);
    }
    kiln_txn_abort(txn);
    CHECK_STR(ask(sql, "SELECT k FROM t ORDER BY k; SELECT count(*) FROM t WHERE k IS NULL"),
              "NULL;NULL;5;2");
    finish();
}

TEST_MAIN("sql_partial", TEST(a_served_query_does_not_visit_the_other_rows),
          TEST(a_false_flag_selects_rows_with_either_kind_of_types),
          TEST(results_are_those_of_sqlite), TEST(each_run_decides_by_its_parameters),
          TEST(records_of_a_program_enter_and_leave),
          TEST(the_condition_survives_changes_of_the_schema),
          TEST(respelling_keeps_names_and_meanings),
          TEST(programs_do_not_see_the_entries_of_null_keys))
