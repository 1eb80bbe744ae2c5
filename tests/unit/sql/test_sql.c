/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql.c -- the scripts of *.txt, and the calls of kiln_sql.h. */
#include <math.h>
#include <stdlib.h>

#include "internal/kiln_rules.h"
#include "tests/unit/sql/sql_testing.h"

#define NUMBERS(count) "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " #count ") "

static kiln_db *db;
static kiln_sql *sql;

static kiln_sql *
session_open(kiln_sql_options options)
{
    kiln_sql *opened;

    options.size = sizeof(options);
    REQUIRE_EQ(kiln_sql_open(db, &options, &opened), KILN_OK);
    return opened;
}

static void
start(const char *path)
{
    kiln_options options = {.size = sizeof(options),
                            .flags = path != NULL ? KILN_CREATE : KILN_MEMORY};

    REQUIRE_EQ(kiln_open(path, &options, &db), KILN_OK);
    sql = session_open((kiln_sql_options){0});
}

/* kiln_close refuses while a transaction is open. */
static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
json_add(kiln_txn *txn, const char *name, const char *json)
{
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    kiln_record *record;
    uint64_t id = 0;

    REQUIRE_EQ(kiln_record_new(&record), KILN_OK);
    CHECK_EQ(kiln_container_define(txn, name, &reading.container), KILN_OK);
    CHECK_EQ(kiln_record_from_json(txn, json, strlen(json), &reading, record), KILN_OK);
    (void)kiln_txn_exempt(txn, true); /* SQL must also read older rows that break a rule */
    CHECK_EQ(kiln_record_add(txn, reading.container, record, &id), KILN_OK);
    (void)kiln_txn_exempt(txn, false);
    kiln_record_free(record);
}

static void
line_run(char *line, const char *next, kiln_sql *second, kiln_sql *untrusted)
{
    kiln_txn *txn;

    if (strncmp(line, "3.39> ", 6) == 0) {
        if (sqlite3_libversion_number() < 3039000)
            return;
        line += 6;
    }
    if (strncmp(line, "json> ", 6) == 0) {
        char *json = line + 6 + strcspn(line + 6, " ");
        *json++ = '\0';
        REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
        json_add(txn, line + 6, json);
        CHECK_EQ(kiln_txn_commit(txn), KILN_OK);
        return;
    }
    const char *got =
        line[1] != '>' ? ask(sql, line) : ask(line[0] == '2' ? second : untrusted, line + 3);
    const char *wanted = next != NULL && next[0] == ' ' ? next + 4 : "";
    bool part = wanted[0] != '\0' && next[2] == '~';
    CHECK_MSG(part ? strstr(got, wanted) != NULL : strcmp(got, wanted) == 0,
              "%s\n  got    %s\n  wanted %s", line, got, wanted);
}

static void
scripts_run(const char *name, int count_min)
{
    static char text[1 << 16];
    const char *top = getenv("KILN_SRC");
    kiln_sql *second = NULL, *untrusted = NULL;
    char *rest = NULL;
    int count = 0;

    (void)snprintf(text, sizeof(text), "%s/tests/unit/sql/%s", top != NULL ? top : ".", name);
    FILE *file = fopen(text, "r");
    REQUIRE(file != NULL);
    text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
    (void)fclose(file);
    for (char *line = strtok_r(text, "\n", &rest), *next; line != NULL; line = next) {
        next = strtok_r(NULL, "\n", &rest);
        if (line[0] == '=') {
            start(NULL);
            second = session_open((kiln_sql_options){0});
            untrusted = session_open((kiln_sql_options){.flags = KILN_SQL_UNTRUSTED,
                                                        .memory_bytes_max = 1 << 20,
                                                        .result_bytes_max = 10000});
        } else if (line[0] != '#' && line[0] != ' ') {
            line_run(line, next, second, untrusted);
            count++;
        }
        if (second != NULL && (next == NULL || next[0] == '=')) {
            kiln_sql_close(second);
            kiln_sql_close(untrusted);
            finish();
        }
    }
    CHECK(count > count_min);
}

static void
scripts_give_their_results(void)
{
    scripts_run("scripts.txt", 100);
    scripts_run("edge_cases.txt", 15);
    scripts_run("dialects.txt", 20);
    scripts_run("own_types.txt", 30);
    scripts_run("own_database.txt", 25);
    scripts_run("schemas.txt", 70);
    scripts_run("writes.txt", 40);
    scripts_run("versions.txt", 20);
    scripts_run("object_names.txt", 15);
}

static kiln_sql_statement *
prepare(kiln_sql *session, const char *text)
{
    kiln_sql_statement *statement;

    REQUIRE_MSG(kiln_sql_prepare(session, text, strlen(text), NULL, &statement) == KILN_OK, "%s",
                kiln_sql_error(session));
    return statement;
}

static void
parameters_and_batches(void)
{
    kiln_datum values[] = {{.type = KILN_TEXT, .size = 7, .data = "'); --x"},
                           {.type = KILN_DATETIME, .integer = 86400000000}};
    kiln_sql_statement *statement;
    kiln_rows rows;

    start(NULL);
    CHECK_EQ(kiln_sql_exec(sql, "CREATE TABLE t(s TEXT, d INSTANT); ; -- end"), KILN_OK);
    statement = prepare(sql, NUMBERS(5) "INSERT INTO t SELECT :s || i, ? FROM n; ");
    CHECK(kiln_sql_writes(statement));
    CHECK_STR(kiln_sql_parameter_name(statement, 0), ":s");
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_INVALID);
    CHECK_EQ(kiln_sql_start(statement, values, 1), KILN_INVALID);
    CHECK_EQ(kiln_sql_start(statement, values, 2), KILN_OK);
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_NOTFOUND);
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_NOTFOUND);
    CHECK_EQ(kiln_sql_changes(statement), 5);
    CHECK_EQ(kiln_sql_last_id(sql), 5);
    statement = prepare(sql, "SELECT * FROM t");
    CHECK_STR(ask(sql, "ALTER TABLE t ADD n INT DEFAULT 3"), "");
    REQUIRE_EQ(kiln_sql_next(statement, 3, &rows), KILN_OK);
    CHECK_EQ(kiln_sql_column_count(statement), 3);
    CHECK_STR(kiln_sql_column_type(statement, 1), "DATETIME TEXT");
    CHECK_MEM(rows.values[3].data, "'); --x2", 8);
    CHECK_MEM(rows.values[7].data, "1970-01-02 00:00:00", 19);
    CHECK_EQ(kiln_sql_next(statement, 3, &rows), KILN_OK);
    CHECK(rows.count == 2 && rows.last != 0);
    CHECK_EQ(kiln_sql_prepare(sql, "SELECT 1; SELECT 2", 18, NULL, &statement), KILN_INVALID);
    CHECK_EQ(kiln_sql_prepare(sql, "SELECT 1\0x", 10, NULL, &statement), KILN_INVALID);
    finish();
}

static void
select_stays_open_across_commits(void)
{
    const kiln_datum *row;
    int64_t sum = 0;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT); CREATE TABLE u(a INT); BEGIN;" NUMBERS(
                           3000) "INSERT INTO t SELECT i FROM n"),
              "");
    kiln_sql_statement *select = prepare(sql, "SELECT a FROM t");
    while (kiln_sql_step(select, &row) == KILN_OK) {
        sum += row[0].integer;
        if (row[0].integer == 5)
            CHECK_STR(ask(sql, "COMMIT"), "");
        if (row[0].integer % 500 == 0)
            CHECK_STR(ask(sql, "INSERT INTO u VALUES (1); CREATE TABLE IF NOT EXISTS v(a INT)"),
                      "");
    }
    CHECK_EQ(sum, 3000 * 3001 / 2);
    CHECK_STR(ask(sql, "SELECT count(*) FROM u"), "6");
    finish();
}

static void
statements_run_in_the_programs_transaction(void)
{
    kiln_txn *txn;

    start(NULL);
    REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
    CHECK_EQ(kiln_sql_use(sql, txn), KILN_OK);
    CHECK_STR(ask(sql, "CREATE TABLE t(id INTEGER PRIMARY KEY); INSERT INTO t VALUES (NULL)"), "");
    json_add(txn, "t", "{\"id\":7}");
    CHECK_HAS(ask(sql, "INSERT INTO t VALUES (2), (7)"), "EXISTS");
    CHECK_HAS(ask(sql, "INSERT OR ROLLBACK INTO t VALUES (3), (7)"), "EXISTS");
    CHECK_HAS(ask(sql, "COMMIT"), "STATE");
    CHECK_STR(ask(sql, "SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; INSERT INTO t VALUES (NULL)"),
              "");
    CHECK_EQ(kiln_sql_use(sql, NULL), KILN_OK);
    CHECK_HAS(ask(sql, "SELECT * FROM t"), "no such table");
    CHECK_EQ(kiln_txn_commit(txn), KILN_OK);
    CHECK_STR(ask(sql, "SELECT * FROM t"), "1;7;8");
    REQUIRE_EQ(kiln_txn_begin(db, KILN_READ, &txn), KILN_OK);
    CHECK_STR(ask(sql, "DELETE FROM t; BEGIN"), "");
    CHECK_EQ(kiln_sql_use(sql, txn), KILN_STATE);
    CHECK_STR(ask(sql, "COMMIT"), "");
    CHECK_EQ(kiln_sql_use(sql, txn), KILN_OK);
    CHECK_STR(ask(sql, "SELECT count(*) FROM t"), "3");
    CHECK_HAS(ask(sql, "DELETE FROM t"), "READONLY");
    CHECK_EQ(kiln_sql_use(sql, NULL), KILN_OK);
    kiln_txn_abort(txn);
    finish();
}

static void
background_tasks_cause_no_conflict(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY | KILN_MANUAL_TASKS};
    uint32_t steps = 0;

    REQUIRE_EQ(kiln_open(NULL, &options, &db), KILN_OK);
    sql = session_open((kiln_sql_options){0});
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT, b INT); INSERT INTO t VALUES (1, 2), (3, 4);"
                       "ALTER TABLE t DROP b; BEGIN; SELECT * FROM t"),
              "1;3");
    for (bool more = true; more && steps < 100; steps++)
        CHECK_EQ(kiln_tasks_step(db, 1, &more), KILN_OK);
    CHECK(steps > 2);
    CHECK_STR(ask(sql, "DELETE FROM t WHERE a = 1; COMMIT; SELECT * FROM t"), "3");
    finish();
}

static void
secondary_and_read_only_sessions(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_SECONDARY};
    kiln_db *secondary;
    kiln_sql *reader;

    start(test_path("db"));
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT); INSERT INTO t VALUES (1)"), "");
    CHECK_EQ(kiln_checkpoint(db), KILN_OK);
    REQUIRE_EQ(kiln_open(test_path("db"), &options, &secondary), KILN_OK);
    REQUIRE_EQ(kiln_sql_open(secondary, NULL, &reader), KILN_OK);
    CHECK_STR(ask(reader, "SELECT * FROM t"), "1");
    CHECK_HAS(ask(reader, "DELETE FROM t"), "READONLY");
    CHECK_STR(ask(sql, "ALTER TABLE t ADD b INT DEFAULT 2"), "");
    CHECK_EQ(kiln_checkpoint(db), KILN_OK);
    CHECK_STR(ask(reader, "SELECT kiln_refresh(); SELECT * FROM t"), "1;1|2");
    kiln_sql_close(reader);
    CHECK_EQ(kiln_close(secondary), KILN_OK);
    reader = session_open((kiln_sql_options){.flags = KILN_SQL_READONLY});
    CHECK_HAS(ask(reader, "DROP TABLE t"), "READONLY");
    CHECK_HAS(ask(reader, "UPDATE t SET a = 2"), "READONLY");
    CHECK_HAS(ask(reader, "BEGIN IMMEDIATE"), "READONLY");
    CHECK_STR(ask(reader, "BEGIN; SELECT a FROM t"), "1");
    kiln_sql_close(reader);
    finish();
}

static void
a_field_of_one_record_is_a_column(void)
{
    kiln_txn *txn;

    start(NULL);
    REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
    for (int i = 1; i <= 20000; i++)
        json_add(txn, "t", i == 300 ? "{\"a\":[2,3],\"rare\":5}" : "{\"a\":1}");
    CHECK_EQ(kiln_txn_commit(txn), KILN_OK);
    CHECK_STR(ask(sql, "SELECT * FROM t WHERE rowid = 300"), "[2,3]|5");
    CHECK_STR(ask(sql, "SELECT * FROM t WHERE rare = 5"), "[2,3]|5");
    finish();
}

static int
count_or_interrupt(void *calls, uint64_t done, uint64_t total)
{
    CHECK(done <= total);
    if (++*(int *)calls == 0)
        kiln_sql_interrupt(sql);
    return 0;
}

/* Progress is reported in proportion to the work, so it shows a quadratic join without a clock. */
static void
joins_without_an_index_are_not_quadratic(void)
{
    static const char *const joins[] = {
        "SELECT count(*) FROM a JOIN b ON a.n = b.n",
        "SELECT count(b.n) FROM a LEFT JOIN b USING (s)",
        "SELECT count(*) FROM a CROSS JOIN b ON b.s = a.n",
        "SELECT count(*) FROM a JOIN b ON b.s = a.s COLLATE NOCASE",
        "SELECT count(*) FROM a CROSS JOIN b ON b.n = a.n AND b.one = 1",
        "SELECT count(*) FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.n IS a.n)",
        "SELECT count(*) FROM a, b, a c WHERE a.n = b.n AND b.s = c.s"};
    int calls = 0;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE a(n INT, s TEXT, one INT);" NUMBERS(
                           10000) "INSERT INTO a SELECT i, i, 1 FROM n;"
                                  "CREATE TABLE b AS SELECT * FROM a; CREATE INDEX i ON b(one)"),
              "");
    kiln_sql *counted = session_open(
        (kiln_sql_options){.progress = count_or_interrupt, .progress_context = &calls});
    for (size_t i = 0; i < sizeof(joins) / sizeof(*joins); i++) {
        calls = 0;
        CHECK_STR(ask(counted, joins[i]), "10000");
        CHECK_MSG(calls > 0 && calls < 300, "%s: %d calls", joins[i], calls);
    }
    kiln_sql_close(counted);
    finish();
}

static void
an_index_gives_the_first_rows_of_an_order(void)
{
    int calls = 0;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE a(n INT, m INT); CREATE INDEX i ON a(n);" NUMBERS(
                           20000) "INSERT INTO a SELECT -i, i FROM n"),
              "");
    kiln_sql *counted = session_open(
        (kiln_sql_options){.progress = count_or_interrupt, .progress_context = &calls});
    CHECK_STR(ask(counted, "SELECT m FROM a WHERE n < 0 ORDER BY n LIMIT 2"), "20000;19999");
    CHECK_STR(ask(counted, "SELECT b.n FROM a JOIN a b ON b.rowid = a.m ORDER BY a.n LIMIT 1"),
              "-20000");
    CHECK_EQ(calls, 0);
    CHECK_STR(ask(counted, "SELECT n FROM a WHERE m LIKE '%7' ORDER BY m LIMIT 2"), "-7;-17");
    CHECK(calls > 0);
    kiln_sql_close(counted);
    finish();
}

static void
limits_and_interrupts(void)
{
    static const char endless[] = NUMBERS(1e18) "INSERT INTO t SELECT i FROM n WHERE i < 9";
    kiln_sql_statement *statement;
    int calls = -3;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT)"), "");
    kiln_sql_close(sql);
    sql = session_open(
        (kiln_sql_options){.progress = count_or_interrupt, .progress_context = &calls});
    CHECK_STR(ask(sql, endless), "CANCELED: the statement was interrupted");
    kiln_sql *timed =
        session_open((kiln_sql_options){.flags = KILN_SQL_UNTRUSTED, .time_ms_max = 20});
    CHECK_STR(ask(timed, endless), "TIMEOUT: the statement exceeded the time limit of 20 ms");
    CHECK_STR(ask(sql, "SELECT count(*) FROM t"), "0");
    static char text[2 << 20] = "SELECT ";
    memset(text + 7, '(', sizeof(text) - 7);
    CHECK_EQ(kiln_sql_prepare(timed, text, sizeof(text), NULL, &statement), KILN_TOOBIG);
    CHECK_HAS(kiln_sql_error(timed), "limit of 1048576 bytes");
    CHECK_EQ(kiln_sql_prepare(timed, text, 100000, NULL, &statement), KILN_TOOBIG);
    kiln_sql_heap_limit(8 << 20);
    CHECK_HAS(ask(sql, "SELECT randomblob(20e6)"), "NOMEM");
    kiln_sql_heap_limit(0);
    kiln_sql_close(timed);
    CHECK_EQ(kiln_sql_open(db, &(kiln_sql_options){0}, &timed), KILN_INVALID);
    CHECK_HAS(kiln_sql_error(NULL), "size is not set");
    finish();
}

static void
a_write_through_the_sessions_connection_is_refused(void)
{
    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT); INSERT INTO t VALUES (4)"), "");
    CHECK_EQ(sqlite3_exec(kiln_sql_sqlite(sql), "DELETE FROM t", NULL, NULL, NULL), SQLITE_ERROR);
    CHECK_HAS(sqlite3_errmsg(kiln_sql_sqlite(sql)), "use kiln_sql_prepare");
    CHECK_STR(ask(sql, "SELECT * FROM t"), "4");
    finish();
}

/* Runs the statement twice, and checks the last column of its first row. */
static void
last_column_check(kiln_sql_statement *statement, uint32_t width, const char *wanted)
{
    const kiln_datum *row;

    for (int run = 0; run < 2; run++) {
        CHECK_EQ(kiln_sql_reset(statement), KILN_OK);
        REQUIRE_EQ(kiln_sql_step(statement, &row), KILN_OK);
        REQUIRE_EQ(kiln_sql_column_count(statement), width);
        REQUIRE_EQ(row[width - 1].type, KILN_TEXT);
        CHECK_STR(row[width - 1].data, wanted);
    }
    CHECK_EQ(kiln_sql_reset(statement), KILN_OK);
}

static void
a_direct_select_follows_its_table(void)
{
    static const char text[] = "SELECT * FROM t WHERE a = ?";
    kiln_sql_statement *statement;

    start(NULL);
    kiln_sql *other = session_open((kiln_sql_options){0});
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT, b TEXT); INSERT INTO t VALUES (1, 'x'), (2, 'y')"),
              "");
    REQUIRE_EQ(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement), KILN_OK);
    CHECK_EQ(kiln_sql_start(statement, &(kiln_datum){.type = KILN_INT, .integer = 2}, 1), KILN_OK);
    last_column_check(statement, 2, "y");
    CHECK_STR(ask(other, "ALTER TABLE t ADD c DATETIME DEFAULT '2024-05-06 07:08:09'"), "");
    last_column_check(statement, 3, "2024-05-06 07:08:09");
    CHECK_STR(ask(sql, "BEGIN; ALTER TABLE t DROP c"), "");
    last_column_check(statement, 2, "y");
    CHECK_STR(ask(sql, "ROLLBACK"), "");
    last_column_check(statement, 3, "2024-05-06 07:08:09");
    CHECK_STR(ask(sql, "CREATE TEMP VIEW t AS SELECT 2 AS a, 'p' AS b, 'q' AS c"), "");
    CHECK_STR(ask(sql, "SELECT * FROM t WHERE a = 2"), "2|p|q");
    kiln_sql_close(other);
    finish();
}

/* A stored NaN and a bound one are NULL, whether or not the run is direct. */
static void
nan_is_null(void)
{
    const kiln_datum nan = {.type = KILN_DOUBLE, .real = NAN};
    kiln_sql_statement *statement;
    kiln_container container;
    kiln_record *record;
    kiln_field field;
    kiln_txn *txn;

    start(NULL);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "t", &container));
    REQUIRE_OK(kiln_field_define(txn, "x", KILN_DOUBLE, &field));
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_record_double(record, field, NAN));
    REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    kiln_record_free(record);
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STR(ask(sql, "INSERT INTO t VALUES (1.5); SELECT (x) FROM t"), "NULL;1.5");
    CHECK_STR(ask(sql, "SELECT x FROM t"), "NULL;1.5");
    statement = prepare(sql, "SELECT x FROM t WHERE x < ?");
    CHECK_EQ(kiln_sql_start(statement, &nan, 1), KILN_OK);
    CHECK_EQ(kiln_sql_step(statement, NULL), KILN_NOTFOUND);
    finish();
}

/* The open SELECT keeps the hash table of the join alive between the other statements. */
static void
a_hash_join_sees_the_sessions_writes(void)
{
    static const char join[] = "SELECT count(*) FROM a CROSS JOIN b ON b.n = a.n";

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE a(n INT);" NUMBERS(
                           200) "INSERT INTO a SELECT i FROM n; CREATE TABLE b AS SELECT * FROM a;"
                                "BEGIN; DELETE FROM b WHERE n = 200"),
              "");
    REQUIRE_EQ(kiln_sql_step(prepare(sql, "SELECT n + 1 FROM a"), NULL), KILN_OK);
    CHECK_STR(ask(sql, join), "199");
    CHECK_STR(ask(sql, "INSERT INTO b VALUES (200)"), "");
    CHECK_STR(ask(sql, join), "200");
    finish();
}

static void
a_prepared_statement_follows_another_sessions_alter(void)
{
    sqlite3_stmt *statement;
    sqlite3 *sqlite;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(a INT); INSERT INTO t VALUES (1)"), "");
    REQUIRE_EQ(sqlite3_open(":memory:", &sqlite), SQLITE_OK);
    REQUIRE_OK(kiln_sql_attach(sqlite, db, NULL, NULL));
    REQUIRE_EQ(sqlite3_prepare_v2(sqlite, "SELECT * FROM t", -1, &statement, NULL), SQLITE_OK);
    CHECK_STR(ask(sql, "ALTER TABLE t ADD b INT DEFAULT 2"), "");
    CHECK_EQ(sqlite3_step(statement), SQLITE_ROW);
    CHECK_EQ(sqlite3_column_count(statement), 2);
    CHECK_EQ(sqlite3_column_int(statement, 1), 2);
    CHECK_EQ(sqlite3_finalize(statement), SQLITE_OK);
    CHECK_EQ(sqlite3_close(sqlite), SQLITE_OK);
    finish();
}

static void
a_parameter_may_be_named_like_a_keyword(void)
{
    static const char text[] = "UPDATE t SET a = :from, b = @limit RETURNING :returning + b";
    const kiln_datum values[] = {{.type = KILN_INT, .integer = 5},
                                 {.type = KILN_INT, .integer = 6},
                                 {.type = KILN_INT, .integer = 10}};
    kiln_sql_statement *statement;
    const kiln_datum *row;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(a, b); INSERT INTO t VALUES (0, 0)"), "");
    REQUIRE_OK(kiln_sql_prepare(sql, text, strlen(text), NULL, &statement));
    REQUIRE_OK(kiln_sql_start(statement, values, 3));
    REQUIRE_OK(kiln_sql_step(statement, &row));
    CHECK_EQ(row[0].integer, 16);
    kiln_sql_finalize(statement);
    CHECK_STR(ask(sql, "SELECT * FROM t"), "5|6");
    finish();
}

static void
a_stopped_statement_keeps_the_earlier_ones_and_their_deferred_keys(void)
{
    kiln_txn *txn;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE p(id INTEGER PRIMARY KEY);"
                       "CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)"),
              "");
    kiln_sql *timed = session_open((kiln_sql_options){.time_ms_max = 1000});
    CHECK_STR(ask(timed, "PRAGMA foreign_keys = ON"), "");
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_sql_use(timed, txn));
    CHECK_STR(ask(timed, "INSERT INTO c VALUES (1)"), "");
    CHECK_HAS(ask(timed, "INSERT INTO p " NUMBERS(1e18) "SELECT i FROM n"), "time limit");
    CHECK_STR(ask(timed, "SELECT (SELECT count(*) FROM p), count(*) FROM c"), "0|1");
    CHECK_EQ(kiln_sql_use(timed, NULL), KILN_CONSTRAINT);
    kiln_txn_abort(txn);
    kiln_sql_close(timed);
    finish();
}

static void
a_chain_of_common_tables_is_bounded_in_untrusted_sql(void)
{
    start(NULL);
    kiln_sql *untrusted = session_open((kiln_sql_options){.flags = KILN_SQL_UNTRUSTED});
    for (int count = 300; count <= 30000; count *= 100) {
        sqlite3_str *chain = sqlite3_str_new(NULL);
        sqlite3_str_appendall(chain, "WITH c0 AS (SELECT 7)");
        for (int i = 1; i <= count; i++)
            sqlite3_str_appendf(chain, ",c%d AS(SELECT*FROM c%d)", i, i - 1);
        sqlite3_str_appendf(chain, " SELECT * FROM c%d", count);
        CHECK_HAS(ask(untrusted, sqlite3_str_value(chain)), count == 300 ? "7" : "at most 2000");
        sqlite3_free(sqlite3_str_finish(chain));
    }
    kiln_sql_close(untrusted);
    finish();
}

static void
a_session_without_options_has_the_types_of_every_other(void)
{
    kiln_sql *plain, *flagged;

    start(NULL);
    REQUIRE_EQ(kiln_sql_open(db, NULL, &plain), KILN_OK);
    flagged = session_open((kiln_sql_options){.flags = KILN_SQL_SQLITE_TYPES});
    for (int i = 0; i < 2; i++) {
        kiln_sql *session = i == 0 ? plain : flagged;

        CHECK_STR(ask(session, "CREATE TABLE t(n NUMERIC, day DATE); ALTER TABLE t ADD j JSON;"
                               "INSERT INTO t VALUES (7, '2024-03-01', '{\"a\": 1}');"
                               "SELECT n / 2, day, j FROM t"),
                  "3|2024-03-01|{\"a\": 1}");
        CHECK_STR(ask(session, "DROP TABLE t"), "");
    }
    kiln_sql_close(plain);
    kiln_sql_close(flagged);
    finish();
}

static void
nested_keys_hide_no_column(void)
{
    char json[64];
    kiln_txn *txn;

    start(NULL);
    REQUIRE_EQ(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_OK);
    for (int i = 0; i < 8100; i++)
        json_add(txn, "carts", sqlite3_snprintf(sizeof(json), json, "{\"items\":{\"p%d\":1}}", i));
    json_add(txn, "carts", "{\"coupon\":\"SPRING\"}");
    REQUIRE_EQ(kiln_txn_commit(txn), KILN_OK);
    CHECK_STR(ask(sql, "SELECT * FROM carts WHERE items IS NULL"), "SPRING|NULL");
    CHECK_STR(ask(sql, "SELECT sum(\"items.p8099\") FROM carts"), "1");
    finish();
}

static void
a_later_run_may_bind_a_word_for_a_boolean(void)
{
    static const char *const texts[] = {"SELECT id FROM t WHERE NOT keep <> ?",
                                        "UPDATE t SET id = id WHERE keep = ? RETURNING id"};
    const kiln_datum values[] = {{.type = KILN_INT, .integer = 0},
                                 {.type = KILN_TEXT, .size = 4, .data = "true"},
                                 {.type = KILN_INT, .integer = 0}};
    const kiln_datum *row;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(id INTEGER PRIMARY KEY, keep BOOLEAN);"
                       "INSERT INTO t VALUES (1, 'false'), (2, 'true')"),
              "");
    for (size_t t = 0; t < 2; t++) {
        kiln_sql_statement *statement = prepare(sql, texts[t]);
        for (int64_t run = 0; run < 3; run++) {
            REQUIRE_EQ(kiln_sql_start(statement, &values[run], 1), KILN_OK);
            REQUIRE_EQ(kiln_sql_step(statement, &row), KILN_OK);
            CHECK_EQ(row[0].integer, 1 + run % 2);
        }
        kiln_sql_finalize(statement);
    }
    finish();
}

static int
first_keep(void *number, int count, char **values, char **names)
{
    (void)count, (void)names;
    *(long *)number = strtol(values[0], NULL, 10);
    return 0;
}

static void
the_programs_own_connection_keeps_misdescribed_conditions(void)
{
    sqlite3 *sqlite;
    long count = 0;

    start(NULL);
    CHECK_STR(ask(sql, "CREATE TABLE t(s TEXT, n INT); INSERT INTO t VALUES ('A', 0), ('b', 1)"),
              "");
    REQUIRE_EQ(sqlite3_open(":memory:", &sqlite), SQLITE_OK);
    REQUIRE_EQ(kiln_sql_attach(sqlite, db, NULL, NULL), KILN_OK);
    CHECK_EQ(sqlite3_exec(sqlite, "SELECT count(*) FROM t WHERE s IN (SELECT 'a' COLLATE NOCASE)",
                          first_keep, &count, NULL),
             SQLITE_OK);
    CHECK_EQ(count, 1);
    CHECK_EQ(sqlite3_exec(sqlite,
                          "SELECT count(*) FROM t a LEFT JOIN t b ON b.s = a.s AND a.n <> 0",
                          first_keep, &count, NULL),
             SQLITE_OK);
    CHECK_EQ(count, 2);
    CHECK_EQ(sqlite3_close(sqlite), SQLITE_OK);
    finish();
}

TEST_MAIN("sql", TEST(the_programs_own_connection_keeps_misdescribed_conditions),
          TEST(a_later_run_may_bind_a_word_for_a_boolean), TEST(nested_keys_hide_no_column),
          TEST(a_session_without_options_has_the_types_of_every_other),
          TEST(a_chain_of_common_tables_is_bounded_in_untrusted_sql),
          TEST(a_stopped_statement_keeps_the_earlier_ones_and_their_deferred_keys),
          TEST(a_parameter_may_be_named_like_a_keyword),
          TEST(a_prepared_statement_follows_another_sessions_alter), TEST(nan_is_null),
          TEST(a_hash_join_sees_the_sessions_writes), TEST(scripts_give_their_results),
          TEST(a_direct_select_follows_its_table), TEST(parameters_and_batches),
          TEST(select_stays_open_across_commits), TEST(statements_run_in_the_programs_transaction),
          TEST(background_tasks_cause_no_conflict), TEST(secondary_and_read_only_sessions),
          TEST(a_field_of_one_record_is_a_column), TEST(joins_without_an_index_are_not_quadratic),
          TEST(an_index_gives_the_first_rows_of_an_order), TEST(limits_and_interrupts),
          TEST(a_write_through_the_sessions_connection_is_refused))
