/* SPDX-License-Identifier: Apache-2.0 */
/* SQL through the client gives what kiln_sql.h gives, on every kind of database. */
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "ftk/buffer.h"
#include "kiln_client.h"
#include "kiln_sql.h"
#include "tests/cluster/support/rig.h"

enum { DIRECTORY, REPLICATED, PARTITIONED, TARGETS };
enum { RECORDS = 40, TEXT_BYTES = 1024, VALUES_MAX = 8, PAGE_BYTES = 1 << 20 };

#define MUST(call) RIG_REQUIRE((call) == KILN_OK, "%s: %s", #call, kiln_client_error()->text)
#define COUNT(array) (sizeof(array) / sizeof(*(array)))
#define NUMBER(n) ((kiln_item){.type = KILN_INT, .integer = (n)})
#define REAL(x) ((kiln_item){.type = KILN_DOUBLE, .real = (x)})
#define STRING(kind, s) ((kiln_item){.type = (kind), .data = {(s), sizeof(s) - 1}})

static kiln_client *clients[TARGETS], *attached;
static kiln_db *reference;
static int target_count;

static __attribute__((format(printf, 1, 2))) const char *
text(const char *format, ...)
{
    static char texts[8][TEXT_BYTES];
    static unsigned next;
    char *result = texts[next++ % 8];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(result, TEXT_BYTES, format, arguments);
    va_end(arguments);
    return result;
}

/* The words are separated by tabs. */
static kiln_status
operations_run(kiln_client *client, const char *line)
{
    kiln_client_batch *batch;
    const char *words[64];
    size_t sizes[64], count = 0;
    kiln_status status;

    for (const char *at = line - 1; at != NULL; at = strchr(at + 1, '\t')) {
        words[count] = at + 1;
        sizes[count++] = strcspn(at + 1, "\t");
    }
    MUST(kiln_client_batch_new(&batch));
    MUST(kiln_client_batch_words(batch, count, words, sizes));
    status = kiln_client_transact(client, batch, NULL, NULL);
    kiln_client_batch_free(batch);
    return status;
}

static void
all_change(const char *line)
{
    MUST(operations_run(attached, line));
    for (int i = 0; i < TARGETS; i++)
        MUST(operations_run(clients[i], line));
}

static kiln_client *
client_connect(const char *database)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = RIG_PATIENCE_MS};
    kiln_client *client;

    MUST(kiln_client_open(text("kiln://%s/%s", rig_node(0)->address, database), &options, &client));
    return client;
}

static void
targets_open(void)
{
    kiln_options options = KILN_OPTIONS_INIT;

    rig_open(NULL);
    rig_found(0);
    options.flags = KILN_CREATE;
    REQUIRE_OK(kiln_open(test_path("reference"), &options, &reference));
    MUST(kiln_client_attach(reference, NULL, &attached));
    MUST(kiln_client_open(test_path("directory"), NULL, &clients[DIRECTORY]));
    clients[REPLICATED] = client_connect("replicated");
    clients[PARTITIONED] = client_connect("partitioned");
    for (int i = 0; i < TARGETS; i++)
        MUST(kiln_client_create(clients[i], i == PARTITIONED ? 2 : 0, i == PARTITIONED));
    target_count = TARGETS;
    all_change("CONTAINER\tt\tCONTAINER\tkind\tFIELD\tn\tint\tFIELD\tx\tdouble\tFIELD\ts\ttext\t"
               "FIELD\tkind\tint\tFIELD\tday\tdatetime\tFIELD\traw\tbytes\tFIELD\tflag\tbool");
    for (int n = 1; n <= RECORDS; n++)
        all_change(text("PUT\t%s\t%d\t{\"n\":%d,\"x\":%d.25,\"s\":\"%s\",\"kind\":%d,\"flag\":%s,"
                        "\"day\":{\"$datetime\":\"2024-0%d-01T00:00:00Z\"}%s}",
                        n > 35 ? "kind" : "t", n, n - 5, n % 7,
                        (const char *[]){"", "Ada", "bob", "7"}[n % 4], n % 3,
                        n % 2 ? "true" : "false", 1 + n % 9,
                        n % 5 ? ",\"raw\":{\"$bytes\":\"00ff\"}" : ""));
}

static void
targets_close(void)
{
    for (int i = 0; i < TARGETS; i++)
        kiln_client_close(clients[i]);
    kiln_client_close(attached);
    CHECK_OK(kiln_close(reference));
    rig_close();
}

/* ---- outcomes as text ---- */

static void
value_print(struct ftk_buffer *out, const kiln_datum *value)
{
    ftk_buffer_printf(out, " %u:", value->type);
    if (value->type == KILN_INT)
        ftk_buffer_printf(out, "%" PRId64, value->integer);
    else if (value->type == KILN_DOUBLE)
        ftk_buffer_printf(out, "%a", value->real);
    for (size_t i = 0; (value->type == KILN_TEXT || value->type == KILN_BYTES) && i < value->size;
         i++)
        ftk_buffer_printf(out, "%02x", ((const uint8_t *)value->data)[i]);
}

static kiln_datum
datum_of_item(const kiln_item *item)
{
    if (item->type == KILN_TEXT || item->type == KILN_BYTES)
        return (kiln_datum){item->type, (uint32_t)item->data.size, .data = item->data.data};
    return item->type == KILN_DOUBLE ? (kiln_datum){KILN_DOUBLE, .real = item->real}
                                     : (kiln_datum){item->type, .integer = item->integer};
}

static kiln_datum
datum_of_reply(const kiln_reply *value)
{
    if (value->type == KILN_REPLY_BYTES || value->type == KILN_REPLY_BLOB)
        return (kiln_datum){value->type == KILN_REPLY_BLOB ? KILN_BYTES : KILN_TEXT,
                            (uint32_t)value->size, .data = value->data};
    if (value->type == KILN_REPLY_DOUBLE)
        return (kiln_datum){KILN_DOUBLE, .real = value->real};
    return (kiln_datum){value->type == KILN_REPLY_INT ? KILN_INT : 0, .integer = value->integer};
}

static const kiln_reply *
entry(const kiln_reply *page, const char *name)
{
    size_t i = 0;

    while (strcmp(page->elements[i].data, name) != 0)
        REQUIRE((i += 2) < page->count);
    return &page->elements[i + 1];
}

/* With `names`, SQLite's own numbering orders the values. */
static kiln_status
reference_start(kiln_sql_statement *statement, const kiln_item *items, size_t count,
                const char *const *names)
{
    uint32_t total = names != NULL ? kiln_sql_parameter_count(statement) : (uint32_t)count;
    kiln_datum values[VALUES_MAX];

    REQUIRE(total <= VALUES_MAX);
    for (uint32_t i = 0; i < total; i++) {
        size_t at = names != NULL ? 0 : i;

        while (names != NULL && strcmp(names[at], kiln_sql_parameter_name(statement, i) + 1) != 0)
            REQUIRE(++at < count);
        values[i] = datum_of_item(&items[at]);
    }
    return kiln_sql_start(statement, values, total);
}

static void
reference_print(const char *sql_text, const kiln_item *items, size_t count,
                const char *const *names, struct ftk_buffer *out)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    kiln_sql_statement *statement = NULL;
    const kiln_datum *row;
    kiln_status status;
    kiln_sql *sql;

    options.flags = KILN_SQL_UNTRUSTED;
    REQUIRE_OK(kiln_sql_open(reference, &options, &sql));
    status = kiln_sql_prepare(sql, sql_text, strlen(sql_text), NULL, &statement);
    if (status == KILN_OK)
        status = reference_start(statement, items, count, names);
    while (status == KILN_OK && (status = kiln_sql_step(statement, &row)) == KILN_OK)
        for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
            value_print(out, &row[i]);
    if (status == KILN_NOTFOUND) {
        for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
            ftk_buffer_printf(out, " [%s]", kiln_sql_column_name(statement, i));
        ftk_buffer_printf(out, " %" PRIu64 " %" PRId64, kiln_sql_changes(statement),
                          kiln_sql_last_id(sql));
    } else {
        ftk_buffer_clear(out);
        ftk_buffer_printf(out, "%s %s", kiln_status_name(status), kiln_sql_error(sql));
    }
    kiln_sql_close(sql);
}

static void
client_print(kiln_client *client, const char *sql_text, const kiln_item *items, size_t count,
             const char *const *names, struct ftk_buffer *out)
{
    kiln_client_call call = {.size = sizeof(call), .flags = KILN_CLIENT_WRITE, .names = names};
    kiln_client_cursor *cursor;
    kiln_reply *page;
    kiln_status status = kiln_client_sql_open(client, sql_text, items, count, &call, &cursor);

    ftk_buffer_clear(out);
    if (status != KILN_OK) {
        ftk_buffer_printf(out, "%s %s", kiln_status_name(status), kiln_client_error()->text);
        return;
    }
    MUST(kiln_client_sql_next(cursor, &page));
    CHECK_EQ(entry(page, "more")->integer, 0);
    for (size_t n = 0; n < entry(page, "rows")->count; n++)
        for (size_t i = 0; i < entry(page, "rows")->elements[n].count; i++) {
            kiln_datum value = datum_of_reply(&entry(page, "rows")->elements[n].elements[i]);

            value_print(out, &value);
        }
    for (size_t i = 0; i < entry(page, "columns")->count; i++)
        ftk_buffer_printf(out, " [%s]", entry(page, "columns")->elements[i].data);
    ftk_buffer_printf(out, " %" PRId64 " %" PRId64, entry(page, "changes")->integer,
                      entry(page, "last_id")->integer);
    kiln_client_reply_free(page);
    kiln_client_sql_close(cursor);
}

/* `wanted` is the outcome on every target.  NULL: that of kiln_sql.h. */
static void
outcome_check(const char *sql_text, const kiln_item *items, size_t count, const char *const *names,
              const char *wanted)
{
    struct ftk_buffer expected = {0}, got = {0};

    if (wanted == NULL)
        reference_print(sql_text, items, count, names, &expected);
    wanted = wanted != NULL ? wanted : (const char *)expected.bytes;
    for (int i = 0; i < target_count; i++) {
        client_print(clients[i], sql_text, items, count, names, &got);
        CHECK_MSG(strcmp((const char *)got.bytes, wanted) == 0, "target %d: %s\n%.300s\n%.300s", i,
                  sql_text, got.bytes, wanted);
    }
    ftk_buffer_release(&expected);
    ftk_buffer_release(&got);
}

static void
same_check(const char *sql_text)
{
    outcome_check(sql_text, NULL, 0, NULL, NULL);
}

/* ---- reads ---- */

static void
expressions_check(void)
{
    static const char *const expressions[] = {"n",
                                              "x",
                                              "s",
                                              "kind",
                                              "day",
                                              "raw",
                                              "flag",
                                              "rowid",
                                              "t.n",
                                              "main.t.S",
                                              "\"s\"",
                                              "n / 0",
                                              "-x * 0",
                                              "x * 1e308 * 9",
                                              "s || char(0) || 'z'",
                                              "CAST(raw AS TEXT)",
                                              "CAST(s AS BLOB)",
                                              "date(day, '+1 day')",
                                              "json_object('a', n)",
                                              "typeof(raw)",
                                              "s COLLATE NOCASE",
                                              "nn",
                                              "\"nothing like it\"",
                                              "t.dya",
                                              "u.n",
                                              "nofunction(n)",
                                              "abs(n, 1)",
                                              "json(s)",
                                              "abs(-9223372036854775807 - 1 + 0 * n)",
                                              "n +",
                                              "'open",
                                              "s COLLATE none",
                                              "load_extension(s)",
                                              "(SELECT max(n) FROM kind)",
                                              "(SELECT n FROM knid)"};

    for (size_t i = 0; i < COUNT(expressions); i++) {
        const char *e = expressions[i];

        same_check(text("SELECT %s FROM t", e));
        same_check(text("select count(*), max(%s) AS m from T where kind = 1", e));
        same_check(text("SELECT n FROM t WHERE %s > 2 ORDER BY n DESC LIMIT 3", e));
        same_check(text("SELECT %s, count(*) FROM t GROUP BY 1 ORDER BY 1;", e));
        same_check(text("WITH w(v) AS (SELECT %s FROM t) SELECT count(DISTINCT v) FROM w", e));
    }
}

static void
statements_check(void)
{
    static const char *const statements[] = {
        "SELECT * FROM t",
        "SELECT * FROM t WHERE 0",
        "; SELECT 1 -- one",
        "VALUES (1, 'a'), (2.0, x'')",
        "SELECT a.n, b.n FROM t a JOIN kind b ON a.kind = b.kind ORDER BY 1, 2",
        "SELECT n FROM t JOIN kind USING (kind)",
        "SELECT 1 FROM t JOIN kind USING (none)",
        "SELECT * FROM tt",
        "SELECT * FROM main.tt",
        "SELECT * FROM other.t",
        "SELECT * FROM 't' LIMIT 1",
        "SELECT n, sum(x) OVER (ORDER BY n) FROM t",
        "SELECT n FROM t UNION SELECT n, x FROM kind",
        "SELECT n FROM t ORDER BY 9",
        "SELECT n FROM t LIMIT 'a'",
        "SELECT sum(9223372036854775807) FROM t",
        "SELECT name FROM kiln_schema ORDER BY 1",
        "SELECT value FROM kiln_each('t', 'n') ORDER BY 1",
        "SELECT * FROM kiln_each('tt', 'n')",
        "SELECT * FROM kiln_each('t', 'nn')",
        "SELECT * FROM kiln_each",
        "SELECT value FROM json_each('[1, null]')",
        "PRAGMA table_info(t)",
        "PRAGMA table_info(none)",
        "SELECT name FROM pragma_table_info('kind')",
        "PRAGMA integrity_check",
        "PRAGMA page_size",
        "ATTACH ':memory:' AS a",
        "CREATE TEMP TABLE a(b)",
        "SELEC 1",
        "SELECT",
        "SELECT ?0",
        "SELECT s FROM t WHERE s MATCH 'ada'",
        "SELECT count(*) FROM t WHERE s LIKE 'a%'",
        "SELECT * FROM sqlite_master",
        "SELECT * FROM dbstat",
        "SELECT 9e999, -9e999, -0.0, 5e-324, 0.1, 1e22, -9223372036854775807 - 1"};

    for (size_t i = 0; i < COUNT(statements); i++)
        same_check(statements[i]);
}

static void
values_check(void)
{
    const kiln_item values[] = {
        {0},
        NUMBER(INT64_MIN),
        NUMBER(INT64_MAX),
        NUMBER(2),
        REAL(NAN),
        REAL(-NAN),
        REAL(INFINITY),
        REAL(-INFINITY),
        REAL(-0.0),
        REAL(2.0),
        REAL(2.25),
        REAL(5e-324),
        REAL(-1.7976931348623157e308),
        {.type = KILN_TEXT},
        {.type = KILN_BYTES},
        STRING(KILN_TEXT, "7"),
        STRING(KILN_TEXT, "Ada\0b"),
        STRING(KILN_TEXT, "\xff\r\n\xc3"),
        STRING(KILN_BYTES, "\0\xff"),
        {.type = KILN_BOOL, .integer = 5},
        {.type = KILN_DATETIME, .integer = INT64_C(1709251200000000)}, /* 2024-03-01 */
        {.type = KILN_DATETIME, .integer = -1},
        {.type = KILN_DATETIME, .integer = INT64_MAX}};
    static const char *const columns[] = {"n", "x", "s", "day", "raw", "flag"};

    for (size_t i = 0; i < COUNT(values); i++) {
        outcome_check("SELECT ?1, typeof(?1), hex(?1)", &values[i], 1, NULL, NULL);
        for (size_t n = 0; n < COUNT(columns); n++)
            outcome_check(
                text("SELECT count(*) FROM t WHERE %s %s ?", columns[n], (i + n) % 2 ? "=" : ">="),
                &values[i], 1, NULL, NULL);
    }
}

static void
names_check(void)
{
    static const char *const names[] = {"unused", "b",    "ab",   "a",       "1",
                                        "2",      "a::b", "a(x)", "\xc3\xa9"};
    static const char *const statements[] = {
        "SELECT :a, :b, :a, :ab",
        "SELECT @a, $a, :a, #a",
        "SELECT :b,:a",
        "SELECT ?2, ?1, :a, ?3",
        "SELECT :a, ?1, ?2",
        "SELECT ':a?', 1 AS \":b\", 2 AS [@a], 3 AS a$b, :ab -- :a ?\n, /* ? */ :b",
        "SELECT $a::b, $a(x), :\xc3\xa9",
        "SELECT ?1a",
        "SELECT 1",
        "SELECT n + :b, sum(x + :a) FROM t WHERE n < :ab GROUP BY n ORDER BY 1 LIMIT :a",
        "SELECT :ab, n FROM t WHERE n > :a AND kind <> :b ORDER BY n * :ab LIMIT :b OFFSET :a"};
    kiln_item values[COUNT(names)];

    for (size_t i = 0; i < COUNT(names); i++)
        values[i] = NUMBER((int64_t)i + 1);
    for (size_t i = 0; i < COUNT(statements); i++)
        outcome_check(statements[i], values, COUNT(names), names, NULL);
    outcome_check("SELECT ?, ?4, ?, :a, ?2, :a", values, 6, NULL, NULL);
    outcome_check("SELECT :a, :a", values, 2, NULL, NULL);
    outcome_check("SELECT :a", NULL, 0, names, "INVALID the parameter :a has no value");
    outcome_check("SELECT :A", values, 3, names, "INVALID the parameter :A has no value");
    outcome_check("SELECT :b, ?", values, 3, names,
                  "INVALID the parameter ? has no value: parameter 2 has no name, but the values "
                  "are given by name");
    outcome_check(
        "SELECT ?, ?", values, 1, NULL,
        "INVALID the statement has 2 parameters, but 1 were given; parameter 2 has no value");
    outcome_check("SELECT ?99999999999999999999", values, 1, NULL,
                  "TOOBIG the text has more than 65536 parameters");
    outcome_check("SELECT ?; SELECT 2", values, 1, NULL,
                  "INVALID a text with parameters must be one statement");
    outcome_check("SELECT * FROM t; SELECT 2", NULL, 0, NULL, " 2:2 [2] 0 0");
    outcome_check("SELECT json('a'); SELECT 2", NULL, 0, NULL, "INVALID malformed JSON");
    outcome_check(" ; -- none", NULL, 0, NULL, "INVALID the text contains no SQL statement");
    outcome_check(
        "SELECT 1; COMMIT", NULL, 0, NULL,
        "STATE BEGIN, COMMIT and ROLLBACK are not available, because no transaction spans calls");
}

/* ---- writes ---- */

static void
writes_check(void)
{
    static const char *const statements[] = {
        "CREATE TABLE w(id INTEGER PRIMARY KEY, a TEXT NOT NULL UNIQUE, b REAL CHECK (b > 0))",
        "CREATE TABLE w(a INT)",
        "CREATE TABLE v(a)",
        "INSERT INTO w(a, b) VALUES ('x', 1), ('y', 2)",
        "INSERT INTO w VALUES (70, 'z', 3) RETURNING a, b * 2",
        "INSERT INTO w(a) VALUES ('q'), ('x')",
        "INSERT INTO w(a) VALUES (NULL)",
        "INSERT INTO w(a, b) VALUES ('r', 0)",
        "INSERT INTO w(a, b) VALUES ('r', 'text')",
        "INSERT INTO w(aa) VALUES (1)",
        "INSERT OR IGNORE INTO w(a) VALUES ('x'), ('s')",
        "UPDATE w SET b = b + 1 WHERE id < 70",
        "UPDATE w SET bb = 1",
        "DELETE FROM w WHERE a = 'y'",
        "DELETE FROM w WHERE 0",
        "CREATE INDEX by_b ON w(b)",
        "CREATE INDEX high ON w(a) WHERE b > 2",
        "UPDATE w SET b = 5 - b WHERE b < 5",
        "SELECT a FROM w WHERE b > 2 ORDER BY a",
        "SELECT a FROM w WHERE a > '' ORDER BY a",
        "ALTER TABLE w ADD COLUMN c INT",
        "DROP TABLE none",
        "SELECT * FROM w"};
    const kiln_client_call writes = {.size = sizeof(writes), .flags = KILN_CLIENT_WRITE};
    const kiln_item value = STRING(KILN_TEXT, "named");
    kiln_client_cursor *cursor;
    kiln_reply *page;

    for (int i = 0; i < TARGETS; i++) {
        CHECK_STATUS(kiln_client_sql_open(clients[i], "DELETE FROM t", NULL, 0, NULL, &cursor),
                     KILN_READONLY);
        CHECK(strstr(kiln_client_error()->text, "partitioned") == NULL);
    }
    target_count = PARTITIONED; /* its rowids differ; see test_partition_sql.py */
    for (size_t i = 0; i < COUNT(statements); i++)
        same_check(statements[i]);
    outcome_check("INSERT INTO w(a) VALUES (:a)", &value, 1, (const char *[]){"a"}, NULL);
    outcome_check("DELETE FROM w; SELECT json('a')", NULL, 0, NULL, "INVALID malformed JSON");
    outcome_check("INSERT OR IGNORE INTO w(a) SELECT iif(n = -4, 'x', json('a')) FROM t", NULL, 0,
                  NULL, "INVALID malformed JSON");
    same_check("SELECT * FROM w");
    outcome_check("DELETE FROM w; SELECT count(*) AS n FROM w", NULL, 0, NULL, " 2:0 [n] 0 0");
    for (int i = 0; i < target_count; i++) { /* a node cannot keep so large a reply for a retry */
        MUST(kiln_client_sql_open(clients[i],
                                  "INSERT INTO w(a) SELECT n FROM t RETURNING zeroblob(9000)", NULL,
                                  0, &writes, &cursor));
        MUST(kiln_client_sql_next(cursor, &page));
        CHECK(entry(page, "rows")->count == 35 && entry(page, "changes")->integer == 35);
        kiln_client_reply_free(page);
        kiln_client_sql_close(cursor);
    }
}

/* The first statement exceeds one reply, so a replicated database serves the second in pages. */
static void
declarations_check(void)
{
    static const char *const statements[] = {
        "SELECT * FROM d",
        "SELECT min(s), max(s), count(DISTINCT s) FROM d",
        "SELECT id FROM d WHERE s = 'ADA' ORDER BY id",
        "SELECT a.id, b.id FROM d a JOIN d b ON a.s > b.s COLLATE BINARY ORDER BY 1, 2",
        "SELECT id FROM d WHERE \"j.k\" = 1 AND day > '2024' ORDER BY s DESC, id LIMIT 2",
        "SELECT * FROM kiln_schema ORDER BY name",
        "SELECT nevr FROM d"};
    struct ftk_buffer wanted = {0};

    same_check("CREATE TABLE d(never INT, s TEXT COLLATE NOCASE, id INTEGER PRIMARY KEY, j JSON, "
               "day DATE, tags TEXT ARRAY)");
    same_check("INSERT INTO d(id, s, j, day, tags) VALUES "
               "(9, 'ada', '{\"k\":1}', '2024-02-01', '[\"a\"]'), (3, 'Bob', NULL, NULL, NULL), "
               "(5, 'Ada', '{\"k\":1}', '2025-01-01', NULL), (6, 'Zed', NULL, NULL, NULL)");
    for (size_t i = 0; i < COUNT(statements); i++) {
        ftk_buffer_clear(&wanted);
        reference_print(statements[i], NULL, 0, NULL, &wanted);
        outcome_check(text("SELECT zeroblob(3000000) FROM t LIMIT 3; %s", statements[i]), NULL, 0,
                      NULL, (const char *)wanted.bytes);
    }
    ftk_buffer_release(&wanted);
}

static void
every_target_equals_an_embedded_session(void)
{
    targets_open();
    expressions_check();
    statements_check();
    values_check();
    names_check();
    writes_check();
    declarations_check();
    targets_close();
}

/* ---- long results ---- */

/* Read all pages.  `change` runs after the open.  Rows must ascend. */
static kiln_status
pages_read(kiln_client *client, const char *sql_text, const char *change, int64_t *rows_out)
{
    kiln_client_cursor *cursor;
    kiln_status status = KILN_OK;
    int64_t last = INT64_MIN;
    kiln_reply *page;

    *rows_out = 0;
    MUST(kiln_client_sql_open(client, sql_text, NULL, 0, NULL, &cursor));
    if (change != NULL)
        MUST(operations_run(client, change));
    for (bool more = true; more && (status = kiln_client_sql_next(cursor, &page)) == KILN_OK;) {
        const kiln_reply *rows = entry(page, "rows");
        bool is_whole = client == clients[REPLICATED] && entry(page, "requests")->integer == 0;

        for (size_t i = 0; i < rows->count; i++, ++*rows_out) {
            CHECK(rows->elements[i].elements[0].integer > last);
            CHECK(is_whole || i * rows->elements[i].elements[1].size <= PAGE_BYTES);
            last = rows->elements[i].elements[0].integer;
        }
        more = entry(page, "more")->integer != 0;
        kiln_client_reply_free(page);
    }
    kiln_client_sql_close(cursor);
    return status;
}

static int
interrupt_now(void *context)
{
    (void)context;
    return 1;
}

static void
a_result_may_have_any_size(void)
{
    const char *endless =
        "WITH RECURSIVE r(k) AS (SELECT 1 UNION ALL SELECT k FROM r) SELECT count(*) FROM r";
    const kiln_client_call brief = {.size = sizeof(brief), .timeout_ms = 100};
    static char json[TEXT_BYTES + 300000];
    kiln_client_cursor *cursor;
    kiln_reply *page;
    int64_t rows;

    targets_open();
    /* A replicated database returns up to 8 MiB as one page. */
    MUST(kiln_client_sql_open(clients[REPLICATED], "SELECT zeroblob(100000) FROM t", NULL, 0, NULL,
                              &cursor));
    MUST(kiln_client_sql_next(cursor, &page));
    CHECK(entry(page, "rows")->count == 35 && entry(page, "more")->integer == 0);
    kiln_client_reply_free(page);
    kiln_client_sql_close(cursor);
    for (int i = 0; i < TARGETS; i++) {
        MUST(pages_read(clients[i], "SELECT n, zeroblob(100000) FROM t", NULL, &rows));
        CHECK_EQ(rows, 35);
        MUST(pages_read(clients[i], "SELECT -n, zeroblob(300000) FROM t WHERE n <> 3 ORDER BY 1",
                        NULL, &rows));
        CHECK_EQ(rows, 34);
        for (int n = 1; n <= 35; n++) {
            (void)snprintf(json, sizeof(json), "PUT\tt\t%d\t{\"n\":%d,\"s\":\"%0300000d\"}", n, n,
                           0);
            MUST(operations_run(clients[i], json));
        }
        MUST(pages_read(clients[i], "SELECT n, s FROM t", "DELETE\tt\t35", &rows));
        CHECK_EQ(rows, 35);
        CHECK_STATUS(
            pages_read(clients[i], "SELECT n, s FROM t", "DROPCONTAINER\tt\tCONTAINER\tt", &rows),
            KILN_OK);
        CHECK_STATUS(kiln_client_sql_open(clients[i], endless, NULL, 0, &brief, &cursor),
                     KILN_TIMEOUT);
        kiln_interrupt_set(interrupt_now, NULL);
        CHECK_STATUS(kiln_client_sql_open(clients[i], endless, NULL, 0, NULL, &cursor),
                     KILN_CANCELED);
        kiln_interrupt_set(NULL, NULL);
    }
    targets_close();
}

/* ---- old maps ---- */

static void
database_replace(kiln_client *admin, uint32_t partitions, const char *schema)
{
    (void)kiln_client_drop(admin);
    MUST(kiln_client_create(admin, partitions, partitions > 0));
    MUST(operations_run(admin, schema));
}

static void
an_old_map_refuses_nothing(void)
{
    const char *orders =
        "ADD\tt\t{\"a\":1,\"b\":7}\tADD\tt\t{\"a\":2,\"b\":7}\tADD\tt\t{\"a\":3,\"b\":7}\t"
        "ADD\tt\t{\"a\":4,\"b\":7}\tADD\tt\t{\"a\":5,\"b\":7}\tTOKEN";
    const char *keyed = "CONTAINER\tt\tFIELD\ta\tint\tFIELD\tb\tint\tPARTITIONKEY\tt\ta";
    kiln_client *admin, *client;
    int64_t rows;

    rig_open(NULL);
    rig_found(0);
    admin = client_connect("shop");
    client = client_connect("shop");
    database_replace(admin, 2, keyed);
    CHECK_STATUS(operations_run(client, orders), KILN_INVALID);
    MUST(operations_run(admin, "DROPCONTAINER\tt\tCONTAINER\tt\tPARTITIONKEY\tt\tb"));
    MUST(operations_run(client, orders));
    MUST(operations_run(admin, "CONTAINER\tu"));
    MUST(pages_read(client, "SELECT 1, count(*) FROM u", NULL, &rows));
    for (int n = 0; n < 4; n++) { /* only a database without partitions takes these */
        database_replace(admin, 2, keyed);
        MUST(kiln_client_partitions(client, &(uint32_t){0}));
        database_replace(admin, 0, "CONTAINER\tt");
        MUST(n == 0 ? kiln_client_sql(client, "DELETE FROM t", NULL, 0, NULL, NULL)
                    : operations_run(client,
                                     (const char *[]){"CONTAINER\tv\tADD\tv\t{}", "CONTAINER\tv",
                                                      "COUNT\tt\tADD\tt\t{}"}[n - 1]));
    }
    kiln_client_close(admin);
    kiln_client_close(client);
    rig_close();
}

TEST_MAIN("cluster_sql", TEST(every_target_equals_an_embedded_session),
          TEST(a_result_may_have_any_size), TEST(an_old_map_refuses_nothing))
