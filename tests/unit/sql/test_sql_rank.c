/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_rank.c -- kiln_search, compared with bm25() of SQLite's FTS5. */
#include <math.h>

#include "internal/kiln_frontend.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/sql/sql_testing.h"

#define NUMBERS(count) "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " #count ") "
#define FILMS                                                                                      \
    "CREATE TABLE films(title TEXT, plot TEXT, year INT);"                                         \
    "INSERT INTO films VALUES ('Red River', 'A fox crosses', 1948), ('Fox', 'red red red', 1950)," \
    "('Heat', 'A red car', 1995), ('Up', NULL, 2009), ('Ran', 'A king', 1985), ('Her', '', 2013)," \
    "('Jaws', 'A shark', 1975)"

enum { VOCABULARY = 60, DOCUMENTS = 300 };

static kiln_db *db;
static kiln_sql *sql;
static sqlite3 *fts;

static kiln_sql *
session_open(kiln_sql_options options)
{
    kiln_sql *opened;

    options.size = sizeof(options);
    REQUIRE_OK(kiln_sql_open(db, &options, &opened));
    return opened;
}

static void
start(const char *script)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY};

    REQUIRE_OK(kiln_open(NULL, &options, &db));
    sql = session_open((kiln_sql_options){0});
    REQUIRE_STR(ask(sql, script), "");
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

/* ---- against FTS5 ---- */

static void
both_run(char *text)
{
    REQUIRE_STR(ask(sql, text), "");
    REQUIRE_EQ(sqlite3_exec(fts, text, NULL, NULL, NULL), SQLITE_OK);
    sqlite3_free(text);
}

/* Low numbers are frequent. */
static int
word_draw(struct ftk_random *random)
{
    return (int)ftk_random_below(random, 1 + ftk_random_below(random, VOCABULARY));
}

static char *
text_draw(struct ftk_random *random, uint64_t words_max)
{
    static const char *const forms[] = {"w%d ", "W%d, ", "w%d-", "\xc5\xb5%d "};
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint64_t left = ftk_random_below(random, words_max); left > 0; left--)
        sqlite3_str_appendf(text, forms[ftk_random_below(random, 4)], word_draw(random));
    return sqlite3_str_finish(text); /* NULL if it is empty */
}

static void
documents_change(struct ftk_random *random, int first, int count)
{
    for (int id = first; id < first + count; id++) {
        char *title = text_draw(random, 6), *body = text_draw(random, 40);

        both_run(sqlite3_mprintf("INSERT INTO t(rowid, title, body) VALUES (%d, %Q, %Q)", id, title,
                                 body));
        if (id % 7 == 0)
            both_run(sqlite3_mprintf("UPDATE t SET title = %Q WHERE rowid = %d", body, id / 2));
        if (id % 11 == 0)
            both_run(sqlite3_mprintf("DELETE FROM t WHERE rowid = %d", id / 3));
        sqlite3_free(title);
        sqlite3_free(body);
    }
}

/* FTS5 may count the phrases of an alternative that does not match, so an OR has single phrases. */
static char *
pattern_draw(struct ftk_random *random)
{
    static const char *const forms[] = {"w%d", "w%d", "w%d*", "\"w%d w%d\""};
    const char *joint = ftk_random_below(random, 2) == 0 ? " " : " OR ";
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint64_t left = 1 + ftk_random_below(random, 3); left > 0; left--) {
        int first = word_draw(random), second = word_draw(random);

        sqlite3_str_appendf(text, forms[ftk_random_below(random, 4)], first, second);
        sqlite3_str_appendall(text, left > 1 ? joint : "");
    }
    return sqlite3_str_finish(text);
}

/* Where SQLite is compiled with fused multiply-add, equal scores can differ in a bit. */
#ifdef __FP_FAST_FMA
enum { ORDER_IS_EXACT = false };
#else
enum { ORDER_IS_EXACT = true };
#endif

/* Returns the number of matches. */
static int
search_compare(const char *pattern, double weight)
{
    char *own = sqlite3_mprintf("SELECT record, score FROM kiln_search('t', 'title^%g, body', %Q)",
                                weight, pattern);
    char *theirs = sqlite3_mprintf("SELECT rowid, -bm25(t, %g, 1) AS s FROM t(%Q) "
                                   "ORDER BY s DESC, rowid",
                                   weight, pattern);
    kiln_sql_statement *got;
    sqlite3_stmt *wanted;
    const kiln_datum *row;
    int count = 0;

    REQUIRE_OK(kiln_sql_prepare(sql, own, strlen(own), NULL, &got));
    REQUIRE_EQ(sqlite3_prepare_v2(fts, theirs, -1, &wanted, NULL), SQLITE_OK);
    for (; sqlite3_step(wanted) == SQLITE_ROW; count++) {
        double score = sqlite3_column_double(wanted, 1);

        REQUIRE_MSG(kiln_sql_step(got, &row) == KILN_OK, "%s: %s", own, kiln_sql_error(sql));
        REQUIRE_MSG(fabs(row[1].real - score) <= 1e-12 * score &&
                        (!ORDER_IS_EXACT || row[0].integer == sqlite3_column_int64(wanted, 0)),
                    "%s: row %d is %d with %.17g, not %d with %.17g", own, count,
                    (int)row[0].integer, row[1].real, sqlite3_column_int(wanted, 0), score);
    }
    CHECK_STATUS(kiln_sql_step(got, &row), KILN_NOTFOUND);
    kiln_sql_finalize(got);
    sqlite3_finalize(wanted);
    sqlite3_free(own);
    sqlite3_free(theirs);
    return count;
}

static void
searches_compare(struct ftk_random *random)
{
    int matches = 0;

    for (int i = 0; i < 25; i++) {
        char *pattern = pattern_draw(random);

        matches += search_compare(pattern, (double)ftk_random_below(random, 8) / 2);
        sqlite3_free(pattern);
    }
    CHECK(matches > 0);
}

static void
scores_are_those_of_fts5(void)
{
    static const char *const indexes[] = {
        "CREATE INDEX a ON t(title COLLATE words); CREATE INDEX b ON t(body COLLATE words)",
        "CREATE INDEX a ON t(title COLLATE words); CREATE INDEX b ON t(body COLLATE words)", "",
        "CREATE INDEX b ON t(body COLLATE words)"};
    struct ftk_random random = test_random();

    for (uint64_t round = 0; round < 4; round++) {
        test_layers_choose(round, test_seed());
        start("CREATE TABLE t(title TEXT, body TEXT)");
        REQUIRE_STR(ask(sql, indexes[round]), "");
        REQUIRE_EQ(sqlite3_open(":memory:", &fts), SQLITE_OK);
        REQUIRE_EQ(
            sqlite3_exec(fts, "CREATE VIRTUAL TABLE t USING fts5(title, body)", NULL, NULL, NULL),
            SQLITE_OK);
        documents_change(&random, 1, DOCUMENTS);
        searches_compare(&random);
        both_run(sqlite3_mprintf("BEGIN"));
        for (int i = 0; i < 2; i++) {
            documents_change(&random, DOCUMENTS + 1 + 40 * i, 40);
            searches_compare(&random);
        }
        both_run(sqlite3_mprintf("ROLLBACK"));
        searches_compare(&random);
        documents_change(&random, 2 * DOCUMENTS, 40);
        searches_compare(&random);
        sqlite3_close(fts);
        finish();
    }
    test_layers_reset();
}

/* ---- single cases ---- */

static void
words_may_be_in_different_columns(void)
{
    start(FILMS);
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('films', 'title, plot', 'red fox')"), "2;1");
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('films', 'title, plot', '\"river a\"')"),
              "");
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('FILMS', ' \"Title\" ^ 9 ,plot', 'red')"),
              "1;2;3");
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('films', 'plot', 'red')"), "2;3");
    CHECK_STR(ask(sql, "SELECT count(*) FROM kiln_search('films', 'plot', NULL)"), "0");
    CHECK_STR(ask(sql, "SELECT count(*) FROM kiln_search('films', 'plot', ' - OR ')"), "0");
    CHECK_STR(ask(sql, "SELECT a.score = b.score FROM kiln_search('films', 'plot', 'car') a, "
                       "kiln_search('films', 'plot', 'red zebra OR car') b"),
              "1");
    finish();
}

static void
any_join_order_gives_the_same_scores(void)
{
    char wanted[200];

    start(FILMS);
    (void)snprintf(wanted, sizeof(wanted), "%s",
                   ask(sql, "SELECT title, score FROM kiln_search('films', 'title, plot', 'red') "
                            "CROSS JOIN films ON films.rowid = record ORDER BY score DESC"));
    CHECK_HAS(wanted, "Heat|0.");
    CHECK_STR(ask(sql, "SELECT title, score FROM films CROSS JOIN kiln_search('films', "
                       "'title, plot', 'red') ON films.rowid = record ORDER BY score DESC"),
              wanted);
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('films', 'plot', 'red') ORDER BY score"),
              "3;2");
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('films', 'plot', 'red') "
                       "WHERE record IN (0, 1, '2', 3.0, 3.5, 99) OR record = 2 ORDER BY 1"),
              "2;3");
    CHECK_STR(ask(sql, "SELECT value, record FROM json_each('[\"king\", \"shark\"]'), "
                       "kiln_search('films', 'plot', value)"),
              "king|5;shark|7");
    CHECK_STR(ask(sql, "INSERT INTO films(plot) SELECT 'red' FROM kiln_search('films', 'plot', "
                       "'red'); SELECT count(*) FROM films"),
              "9");
    CHECK_STR(ask(sql, "CREATE TABLE k(id INTEGER PRIMARY KEY, a TEXT);"
                       "INSERT INTO k VALUES (5, 'x'), (0, 'x y'), (-3, 'x y z'), (1, 'y');"
                       "SELECT id FROM kiln_search('k', 'a', 'x') CROSS JOIN k ON k.rowid = record;"
                       "SELECT id FROM k CROSS JOIN kiln_search('k', 'a', 'x') ON k.rowid = record "
                       "ORDER BY score DESC"),
              "5;0;-3;5;0;-3");
    finish();
}

static void
nested_and_repeated_fields_are_searched(void)
{
    static const char *const records[] = {
        "{\"tags\": [\"red\", \"fox\", \"red\"], \"cast\": {\"name\": \"Ada\"}}",
        "{\"tags\": [\"red fox\", \"東京の東京\"], \"cast\": {\"name\": \"Ada Red\"}}"};
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    kiln_record *record;
    kiln_txn *txn;

    start("");
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "t", &reading.container));
    for (uint64_t i = 0, id = 0; i < 2; i++, id = 0) {
        REQUIRE_OK(kiln_record_from_json(txn, records[i], strlen(records[i]), &reading, record));
        REQUIRE_OK(kiln_record_add(txn, reading.container, record, &id));
    }
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('t', 'tags, cast.name', 'fox red ada')"),
              "1;2");
    CHECK_STR(ask(sql, "SELECT record FROM kiln_search('t', 'tags', 'red-fox 東京')"), "2");
    kiln_record_free(record);
    finish();
}

static void
bad_arguments_are_refused(void)
{
    static const char *const cases[][2] = {
        {"'film', 'plot', 'a'", "no such table: film"},
        {"'films', 'plott', 'a'", "has no column \"plott\""},
        {"'films', '', 'a'", "has no column"},
        {"'films', 'plot,', 'a'", "has no column"},
        {"'films', 'year', 'a'", "not of type TEXT"},
        {"'films', 'plot^-1', 'a'", "with weights from 0"},
        {"'films', 'plot^NaN', 'a'", "with weights from 0"},
        {"'films', 'plot^', 'a'", "with weights from 0"},
        {"'films', '\"plot\" title', 'a'", "in the form"},
        {"'films', replace(hex(zeroblob(65)), '00', 'plot,'), 'a'", "at most 64 columns"},
        {"'films', 'plot', replace(hex(zeroblob(257)), '00', 'a ')", "limit of 256 words"},
        {"'films', 'plot'", "needs a table, columns and a pattern"}};

    start(FILMS);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char *text = sqlite3_mprintf("SELECT * FROM kiln_search(%s)", cases[i][0]);

        CHECK_HAS(ask(sql, text), cases[i][1]);
        sqlite3_free(text);
    }
    finish();
}

static int
cancels(void *armed, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return *(int *)armed > 0 && --*(int *)armed == 0;
}

/* The smallest memory limit holds 4,096 hits. */
static void
more_matches_than_fit_come_in_order(void)
{
    static const char all[] =
        "SELECT count(*), sum(record), sum(record * n) FROM (SELECT record, row_number() OVER () n "
        "FROM kiln_search('t', 'a', 'x'))";
    int armed = 0;
    char wanted[100];

    start("CREATE TABLE t(a TEXT);" NUMBERS(10000) "INSERT INTO t SELECT 'x' || "
                                                   "substr(' y x z y y x', 1, i * 7 % 13) FROM n");
    kiln_sql *small = session_open((kiln_sql_options){.flags = KILN_SQL_UNTRUSTED,
                                                      .memory_bytes_max = 1 << 20,
                                                      .progress = cancels,
                                                      .progress_context = &armed});
    (void)snprintf(wanted, sizeof(wanted), "%s", ask(sql, all));
    CHECK_HAS(wanted, "10000|50005000|");
    CHECK_STR(ask(small, all), wanted);
    armed = 2;
    CHECK_HAS(ask(small, all), "interrupted");
    CHECK_STR(ask(small, all), wanted);
    kiln_sql_close(small);
    finish();
}

/* The lengths grow with the id, so a sample of one region would be far from the mean of 4. */
static void
a_large_table_samples_its_mean_length(void)
{
    start("CREATE TABLE t(a TEXT);" NUMBERS(
        100000) "INSERT INTO t SELECT iif(i <= 50000, 'a b', 'a b c d e f') FROM n;"
                "INSERT INTO t VALUES ('x b c d')");
    CHECK_STR(ask(sql, "SELECT round(score, 1) FROM kiln_search('t', 'a', 'x')"), "11.1");
    finish();
}

static uint64_t
pages_visited(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat.cache_hits;
}

/* A census belongs to one list of columns.  So with one more column,
 * which is always null, the mean is measured from the start. */
static void
a_commit_does_not_make_the_search_read_the_table(void)
{
    static const char search[] = "SELECT score FROM kiln_search('t', 'a', 'x')";
    static const char *const changes[] = {
        "INSERT INTO other VALUES (1)",
        "CREATE TABLE third(a)",
        "UPDATE t SET a = 'b c d e f g' WHERE rowid = 9000",
        "UPDATE t SET a = 'b-c-d-e-fgh' WHERE rowid = 9000",
        "INSERT INTO t(a) VALUES ('b c d')",
        "DELETE FROM t WHERE rowid BETWEEN 300 AND 400",
        "UPDATE t SET a = 'b c', pad = zeroblob(50000) WHERE rowid = 5",
        "BEGIN; UPDATE t SET a = 'b c d e' WHERE rowid = 12000",
        "UPDATE t SET a = 'b c def' WHERE rowid = 12000",
        "ROLLBACK"};
    char got[64];

    for (uint64_t round = 0; round < 2; round++) {
        const bool layers = test_layers_choose(round, test_seed());

        start("CREATE TABLE other(a); CREATE TABLE t(a TEXT, pad BLOB, n0 TEXT, n1 TEXT, n2 TEXT, "
              "n3 TEXT, n4 TEXT, n5 TEXT, n6 TEXT, n7 TEXT, n8 TEXT, n9 TEXT);"
              "CREATE INDEX words ON t(a COLLATE words);" NUMBERS(
                  20000) "INSERT INTO t(a, pad) SELECT iif(i = 1, 'x', 'a'), zeroblob(400) FROM n");
        uint64_t before = pages_visited();
        CHECK_HAS(ask(sql, search), "9.");
        const uint64_t table_pages = pages_visited() - before;
        for (int i = 0; i < (int)(sizeof(changes) / sizeof(*changes)); i++) {
            char *fresh = sqlite3_mprintf("SELECT score FROM kiln_search('t', 'a, n%d', 'x')", i);

            REQUIRE_STR(ask(sql, changes[i]), "");
            before = pages_visited();
            (void)snprintf(got, sizeof(got), "%s", ask(sql, search));
            CHECK_MSG(layers || pages_visited() - before < table_pages / 5, "%s: %d of %d pages",
                      changes[i], (int)(pages_visited() - before), (int)table_pages);
            CHECK_STR(got, ask(sql, fresh));
            sqlite3_free(fresh);
        }
        finish();
    }
    test_layers_reset();
}

static void
phrases_are_listed_and_counted(void)
{
    static const char pattern[] = "OR fo* \"a a\" OR ! café", text[] = "Fox, a a a: CAFE afo fo";
    kiln_phrase phrases[KILN_QUERY_WORDS_MAX];
    uint32_t count;
    uint64_t words;

    REQUIRE_OK(kiln_text_phrases((kiln_slice){pattern, strlen(pattern)},
                                 (kiln_slice){text, strlen(text)}, phrases, &count, &words));
    REQUIRE_EQ(count, 3);
    CHECK_EQ(words, 7);
    CHECK(phrases[0].occurrences == 2 && phrases[1].occurrences == 2 &&
          phrases[2].occurrences == 1);
    CHECK(phrases[1].alternative == 0 && phrases[2].alternative == 1);
    CHECK(phrases[1].pattern.data == pattern + 7 && phrases[1].pattern.size == 5);
    CHECK_STATUS(kiln_text_phrases((kiln_slice){0}, (kiln_slice){0}, NULL, &count, &words),
                 KILN_INVALID);
}

TEST_MAIN("sql_rank", TEST(scores_are_those_of_fts5), TEST(words_may_be_in_different_columns),
          TEST(any_join_order_gives_the_same_scores), TEST(nested_and_repeated_fields_are_searched),
          TEST(bad_arguments_are_refused), TEST(more_matches_than_fit_come_in_order),
          TEST(a_large_table_samples_its_mean_length),
          TEST(a_commit_does_not_make_the_search_read_the_table),
          TEST(phrases_are_listed_and_counted))
