/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_large_values.c -- a query does not read the large values that it does not
 * need. */
#include "internal/kiln_frontend.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/sql/sql_testing.h"

#define NUMBERS "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 8) "

enum { VALUE_BYTES = 1 << 20 };

static kiln_db *db;
static kiln_sql *sql;

static void
session_open(const char *name, bool encrypts)
{
    static uint8_t key[KILN_SECRET_KEY_BYTES] = {1};
    const kiln_secret secret = {sizeof(secret), .callback = kiln_secret_key_copy, .context = key};
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_NO_WARM,
                                  .secret = encrypts ? &secret : NULL};

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    REQUIRE_OK(kiln_sql_open(db, &(kiln_sql_options){.size = sizeof(kiln_sql_options)}, &sql));
}

static void
session_close(void)
{
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

static uint64_t
bytes_read(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat.io_read_bytes;
}

/* A document with a null has marks, so its record is not split. */
static void
queries_try(const char *name, bool encrypts, const char *constraint, const char *document)
{
    static const char *const cases[][2] = {
        {"SELECT count(*) FROM t", "8"},
        {"SELECT group_concat(name, ''), sum(last) FROM t", "12345678|36"},
        {"SELECT count(*) FROM t WHERE last > 2 AND name <> '8'", "5"},
        {"SELECT last FROM t WHERE name IN ('2', '3', '5') ORDER BY last DESC", "5;3;2"},
        {"SELECT name FROM t WHERE id = 4", "4"},
        {"SELECT count(*) FROM t WHERE more IS NULL", "0"},
        {"SELECT length(more) FROM t WHERE more IS NOT NULL AND last = 2", "1048576"},
        {"SELECT sum(meta ->> 'size') FROM t", "36"},
        {"SELECT sum(\"meta.size\") FROM t", "36"},
        {"SELECT sum(value) FROM kiln_each('t', 'meta.size')", "36"},
        {"SELECT count(more) AS sizes FROM t WHERE name <> 'sizes'", "8"},
        {"SELECT length(content), name FROM t WHERE last = 7", "1048576|7"},
        {"SELECT sum(length(content)), count(more), min(typeof((more))) FROM t", "8388608|8|blob"},
        {"SELECT sum(more IS NULL), max(length(more)) FROM (SELECT * FROM t)", "0|1048576"}};
    char *script = sqlite3_mprintf(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, content BLOB, name TEXT UNIQUE, meta DOCUMENT, "
        "more BLOB, last INT %s);" NUMBERS "INSERT INTO t SELECT i, randomblob(%d), i, "
        "json_set(%Q, '$.size', i), randomblob(%d), i FROM n",
        constraint, VALUE_BYTES, document, VALUE_BYTES);

    session_open(name, encrypts);
    REQUIRE_STR(ask(sql, script), "");
    sqlite3_free(script);
    REQUIRE_STR(ask(sql, "CREATE VIEW sizes AS SELECT 1"), ""); /* an alias is not this view */
    session_close();
    session_open(name, encrypts);
    const uint64_t before = bytes_read();
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        if (constraint[0] != '\0' && i + 2 == sizeof(cases) / sizeof(*cases))
            break; /* the header of a compressed value cannot be read alone */
        CHECK_STR(ask(sql, cases[i][0]), cases[i][1]);
        CHECK_MSG(bytes_read() - before < UINT64_C(4) * VALUE_BYTES, "%s, %s: %d bytes", name,
                  cases[i][0], (int)(bytes_read() - before));
    }
    const uint64_t filtered = bytes_read();

    CHECK_STR(ask(sql, "SELECT length(hex(content)) FROM t WHERE last = 5"), "2097152");
    CHECK_MSG(bytes_read() - filtered < UINT64_C(2) * VALUE_BYTES, "%s", name);
    CHECK_STR(ask(sql, "SELECT json_remove(meta, '$.size') FROM t WHERE id = 3"), document);
    CHECK_STR(ask(sql, "SELECT sum(length(content) + length(more)) FROM t WHERE content <> more"),
              "16777216");
    CHECK(bytes_read() - before > UINT64_C(15) * VALUE_BYTES);
    session_close();
}

static void
other_columns_cost_few_pages(void)
{
    queries_try("split", false, "", "{\"a\":1}");
    queries_try("whole", false, "", "{\"a\":null,\"b\":[1]}");
    queries_try("encrypted", true, "", "{\"a\":null}");
    queries_try("compressed", false, ", CONSTRAINT compressed", "{\"a\":null}");
    test_layers_choose(1, test_seed());
    queries_try("layers", false, "", "{\"a\":null}");
    test_layers_reset();
}

static void
middle_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    const uint8_t *bytes = sqlite3_value_blob(argv[0]);

    sqlite3_result_int(context, bytes != NULL ? bytes[sqlite3_value_bytes(argv[0]) / 2] : 0);
}

static int
row_print(void *text, int count, char **values, char **names)
{
    (void)names;
    for (int i = 0; i < count; i++)
        sqlite3_str_appendf(text, "%s%s",
                            i > 0                          ? "|"
                            : sqlite3_str_length(text) > 0 ? ";"
                                                           : "",
                            values[i] != NULL ? values[i] : "NULL");
    return 0;
}

/* Rows of 1 byte to 90 KB lie in a leaf, outside it, and in parts. */
static void
results_equal_those_of_native_tables(void)
{
    /* NOLINTBEGIN(bugprone-suspicious-missing-comma): the scripts span lines */
    static const char *const scripts[] = {
        "CREATE TABLE t(id INTEGER PRIMARY KEY, b BLOB, x, s TEXT, n INT);"
        "CREATE VIEW v AS SELECT id, b FROM t;"
        "WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 1500), m(i, v) AS "
        "(SELECT i, printf('%.*c', iif(i < 20, i * i * 250, 1), char(200 + i)) FROM n) "
        "INSERT INTO t SELECT i + 1, iif(i % 4, CAST(v AS BLOB), iif(i % 8, x'', NULL)), "
        "CASE i % 3 WHEN 0 THEN v WHEN 1 THEN CAST(v AS BLOB) ELSE i END, iif(i % 5, NULL, v), i "
        "FROM m",
        "SELECT length(b), length(x), typeof(b), typeof(x), s IS NULL FROM t WHERE id < 30",
        "SELECT count(b), count(x), count(s), count(DISTINCT b), sum(length(s)) FROM t",
        "SELECT id FROM t WHERE b IS NULL AND s IS NOT NULL AND id < 99",
        "SELECT length(b), hex(substr(b, 9, 2)) FROM t WHERE id < 30",
        "SELECT length(t.b), hex(substr(o.b, 9, 2)) FROM t JOIN t o USING (id) WHERE id < 30",
        "SELECT count(*), sum(length(b)) FROM (SELECT DISTINCT * FROM (SELECT b FROM t))",
        "SELECT count(*), max(length(t.b)) FROM t NATURAL JOIN v WHERE n < 30",
        "SELECT length(b) FROM (SELECT * FROM t ORDER BY 2 DESC LIMIT 3) WHERE id < 30",
        "WITH w(i, c, d, e, f) AS (SELECT * FROM t WHERE b IS NOT NULL) "
        "SELECT hex(substr(c, 9, 2)) FROM w WHERE i < 30",
        "UPDATE t SET n = n + length(b) WHERE id % 2 = 0",
        "UPDATE t SET b = CAST(substr(b, 1, length(b) - 1) || 'z' AS BLOB) WHERE id % 3 = 0",
        "UPDATE t SET x = NULL WHERE id % 5 = 0",
        "ALTER TABLE t ADD a TEXT NOT NULL DEFAULT 'a'; ALTER TABLE t ADD c DEFAULT 1.5",
        "SELECT count(a), sum(c), sum(n), count(DISTINCT b), sum(length(x)) FROM t",
        "SELECT hex(substr(b, -2)), length(b), a FROM t WHERE id < 30",
        NULL,
        "SELECT length(b), length(x) FROM t WHERE id < 30"};
    /* NOLINTEND(bugprone-suspicious-missing-comma) */
    sqlite3 *native;

    session_open("native", false);
    REQUIRE_EQ(sqlite3_open(":memory:", &native), SQLITE_OK);
    for (size_t i = 0; i < sizeof(scripts) / sizeof(*scripts); i++) {
        for (int side = 0; scripts[i] == NULL && side < 2; side++)
            sqlite3_create_function(side == 0 ? native : kiln_sql_sqlite(sql), "length", 1,
                                    SQLITE_UTF8 | SQLITE_DETERMINISTIC, NULL, middle_function, NULL,
                                    NULL);
        if (scripts[i] == NULL)
            continue;
        sqlite3_str *text = sqlite3_str_new(NULL);

        REQUIRE_EQ(sqlite3_exec(native, scripts[i], row_print, text, NULL), SQLITE_OK);
        CHECK_STR(ask(sql, scripts[i]),
                  sqlite3_str_length(text) > 0 ? sqlite3_str_value(text) : "");
        sqlite3_free(sqlite3_str_finish(text));
    }
    sqlite3_close(native);
    CHECK_OK(kiln_check(db, NULL));
    session_close();
}

/* SQLite reports all columns after the 63rd as one. */
static void
late_columns_are_read_one_by_one(void)
{
    sqlite3_str *create = sqlite3_str_new(NULL);

    sqlite3_str_appendall(create, "CREATE TABLE t(");
    for (int i = 0; i < 140; i++)
        sqlite3_str_appendf(create, "c%d INT DEFAULT %d, ", i, i);
    sqlite3_str_appendall(create, "content BLOB); CREATE VIEW v AS SELECT c99 AS n FROM t;" NUMBERS
                                  "INSERT INTO t(c70, content) SELECT i, zeroblob(1 << 20) FROM n");
    session_open("late", false);
    CHECK_STR(ask(sql, sqlite3_str_value(create)), "");
    session_close();
    session_open("late", false);
    const uint64_t before = bytes_read();

    CHECK_STR(ask(sql, "SELECT sum(c70), max(c139), min(c1) FROM t WHERE c63 > 0"), "36|139|1");
    CHECK_STR(ask(sql, "SELECT sum(a.c100) FROM t a JOIN t b ON a.c70 = b.c70 + 1"), "700");
    CHECK(bytes_read() - before < VALUE_BYTES);
    CHECK_STR(ask(sql, "SELECT sum(n) FROM v; SELECT c120 FROM (SELECT * FROM t) LIMIT 1"),
              "792;120");
    sqlite3_free(sqlite3_str_finish(create));
    session_close();
}

/* SQL samples the records of a container without a declaration, to find its columns. */
static void
columns_are_inferred_without_the_values(void)
{
    static const char value[VALUE_BYTES];
    kiln_field content, name;
    kiln_container files;
    kiln_record *record;
    kiln_txn *txn;

    session_open("inferred", false);
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "files", &files));
    REQUIRE_OK(kiln_field_define(txn, "content", KILN_BYTES, &content));
    REQUIRE_OK(kiln_field_define(txn, "name", KILN_TEXT, &name));
    for (int i = 0; i < 8; i++) { /* a single item is not split */
        kiln_record_clear(record);
        REQUIRE_OK(kiln_record_bytes(record, content, value, sizeof(value)));
        if (i % 2 == 0)
            REQUIRE_OK(kiln_record_text(record, name, "x", 1));
        REQUIRE_OK(kiln_record_add(txn, files, record, &(uint64_t){0}));
    }
    REQUIRE_OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    session_close();
    session_open("inferred", false);
    const uint64_t before = bytes_read();
    CHECK_STR(ask(sql, "SELECT count(name) FROM files"), "4");
    CHECK_STR(ask(sql, "SELECT name FROM pragma_table_info('files')"), "content;name");
    CHECK(bytes_read() - before < VALUE_BYTES);
    session_close();
}

/* Items of all sizes cross the edges of the window that reads a record which is not split. */
static void
selected_fields_equal_those_of_the_whole(void)
{
    struct ftk_random random = test_random();
    static char value[40000];
    kiln_record *record, *part;
    kiln_container container;
    kiln_field fields[20];
    kiln_txn *txn;

    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = (char)ftk_random_below(&random, 256);
    session_open("random", false);
    REQUIRE(kiln_record_new(&record) == KILN_OK && kiln_record_new(&part) == KILN_OK);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "c", &container));
    for (int i = 0; i < 20; i++)
        REQUIRE_OK(kiln_field_define(txn, (char[]){(char)('a' + i), 0}, KILN_BYTES, &fields[i]));
    for (uint64_t id = 1; id <= test_rounds(100); id++) {
        const kiln_field wanted = fields[ftk_random_below(&random, 20)];
        kiln_item expected, got;
        uint32_t nth = 0;

        kiln_record_clear(record);
        if (id == 50)
            REQUIRE_OK(kiln_container_keep_versions(txn, container, 0));
        if (id % 2 == 0)
            REQUIRE_OK(kiln_record_append(
                record, &(kiln_item){fields[0], KILN_MARK, .integer = KILN_MARK_NULL}, 1));
        for (uint64_t left = ftk_random_below(&random, 200); left > 0; left--) {
            size_t size = ftk_random_below(&random, sizeof(value)) >> ftk_random_below(&random, 16);
            REQUIRE_OK(
                kiln_record_bytes(record, fields[ftk_random_below(&random, 20)], value, size));
        }
        REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){id}));
        REQUIRE_OK(id % 3 == 0 ? KILN_OK : kiln_records_flush(txn));
        REQUIRE_OK(kiln_record_get_fields(txn, container, id, &wanted, 1, part));
        for (; kiln_record_find(record, wanted, nth, &expected) == KILN_OK; nth++) {
            REQUIRE_OK(kiln_record_find(part, wanted, nth, &got));
            REQUIRE_EQ(got.data.size, expected.data.size);
            REQUIRE_MEM(got.data.data, value, got.data.size);
        }
        CHECK_STATUS(kiln_record_find(part, wanted, nth, &got), KILN_NOTFOUND);
    }
    CHECK_STATUS(kiln_record_get_fields(txn, container, UINT64_MAX, fields, 1, part),
                 KILN_NOTFOUND);
    kiln_txn_abort(txn);
    kiln_record_free(record);
    kiln_record_free(part);
    session_close();
}

TEST_MAIN("sql_large_values", TEST(other_columns_cost_few_pages),
          TEST(results_equal_those_of_native_tables), TEST(late_columns_are_read_one_by_one),
          TEST(columns_are_inferred_without_the_values),
          TEST(selected_fields_equal_those_of_the_whole))
