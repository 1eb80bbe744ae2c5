/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_table_rules.c -- the rules of a table in a program without the SQL
 * library.  The test stores the statements itself, as every release has.
 */
#include "internal/kiln_frontend.h"
#include "kiln_ingest.h"
#include "kiln_json.h"
#include "tests/support/test.h"

#define FLEXIBLE "\n;VALUES('flexible types')"

static kiln_db *db;
static kiln_txn *txn;
static kiln_container table;
static kiln_record *record;

static void
row_put(const char *collection, const char *key, const char *value, size_t size)
{
    kiln_coll coll;

    REQUIRE_OK(kiln_coll_open(txn, collection, KILN_COLL_CREATE, &coll));
    REQUIRE_OK(kiln_put(txn, coll, key, strlen(key), value, size, 0));
}

/* The table t has the integer fields a and b, and the text field c. */
static void
table_open(const char *declaration)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    static int count;
    kiln_field field;
    char name[16];

    (void)snprintf(name, sizeof(name), "db%d", count++);
    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "t", &table));
    REQUIRE_OK(kiln_container_field_define(txn, table, "a", KILN_INT, 0, &field));
    REQUIRE_OK(kiln_container_field_define(txn, table, "b", KILN_INT, 0, &field));
    REQUIRE_OK(kiln_container_field_define(txn, table, "c", KILN_TEXT, 0, &field));
    REQUIRE_OK(kiln_field_define(txn, "stray", KILN_INT, &field));
    row_put("kiln.sql", "t", declaration, strlen(declaration));
    row_put("kiln.schema", "table/t", "1\0t\0t", sizeof("1\0t\0t"));
}

static void
table_close(void)
{
    kiln_txn_abort(txn);
    kiln_record_free(record);
    REQUIRE_OK(kiln_close(db));
}

static const kiln_record *
parsed(const char *json)
{
    kiln_json_reading reading = {.size = sizeof(reading), .container = table};

    REQUIRE_OK(kiln_record_from_json(txn, json, strlen(json), &reading, record));
    return record;
}

static kiln_status
add(const char *json, uint64_t id)
{
    return kiln_record_add(txn, table, parsed(json), &id);
}

static bool
is_refused(kiln_status status, const char *words)
{
    return status == KILN_CONSTRAINT && strstr(kiln_error_last()->text, words) != NULL;
}

static const char *
stored(uint64_t id)
{
    static char json[256];
    size_t size;

    REQUIRE_OK(kiln_record_get(txn, table, id, record));
    REQUIRE_OK(kiln_record_to_json(txn, record, 0, json, sizeof(json), &size));
    return json;
}

/* It covers a and c. */
static void
unique_index_define(void)
{
    kiln_index_part parts[2] = {{0}};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_index index;

    REQUIRE_OK(kiln_container_field_define(txn, table, "a", KILN_INT, 0, &parts[0].field));
    REQUIRE_OK(kiln_container_field_define(txn, table, "c", KILN_TEXT, 0, &parts[1].field));
    options.name = "key";
    options.container = table;
    options.parts = parts;
    options.part_count = 2;
    options.flags = KILN_UNIQUE;
    REQUIRE_OK(kiln_index_define(txn, &options, &index));
}

static void
statements_are_read_as_sqlite_does(void)
{
    static const struct {
        const char *columns, *json, *refusal;
    } cases[] = {
        {"(a, b, c)", "{}", NULL},
        {"(a, b, c)", "{\"stray\":1}", "no column named stray"},
        {"(a, b, c)", "{\"a\":[1,2]}", "not a list"},
        {"(a, b, c)", "{\"a\":[1]}", "not a list"},
        {"(a INT ARRAY, b INT[], c)", "{\"a\":[1],\"b\":[1,2]}", NULL},
        {"(a, \"b\" INT /* , */ NOT NULL, c)", "{\"a\":1}", "NOT NULL constraint failed: t.b"},
        {"(a, b NOT NULL, c)", "{\"b\":null}", "NOT NULL constraint failed: t.b"},
        {"(a NULL, b NOT DEFERRABLE, c DEFAULT NULL) -- NOT NULL", "{}", NULL},
        {"(a, b, c DEFAULT 'NOT NULL')", "{\"c\":null}", NULL},
        {"(a, b, c DEFAULT ('x'))", "{}", "t.c has a DEFAULT, which needs the SQL library"},
        {"(a, b, c, PRIMARY KEY(a, C)) WITHOUT ROWID", "{\"a\":1}", "failed: t.c"},
        {"(a, b, c TEXT PRIMARY KEY) STRICT", "{}", "failed: t.c"},
        {"(a, b, c TEXT PRIMARY KEY)", "{}", NULL},
        {"(a CHECK (a > 0), b, c)", "{\"a\":1}", "a CHECK constraint"},
        {"(a, b, c, CONSTRAINT x CHECK (a))", "{\"a\":1}", "a CHECK constraint"},
        {"(a REFERENCES p ON DELETE SET DEFAULT, b, c)", "{\"a\":1}", "a foreign key"},
        {"(a INTEGER PRIMARY KEY AUTOINCREMENT, b, c)", "{\"a\":1}", "AUTOINCREMENT"},
        {"(a NOT NULL, renamed, c)", "{\"stray\":1}", "does not fit"},
        {"(a, b, c, UNIQUE(a, c), FOREIGN KEY(b) REFERENCES p)", "{}", "a foreign key"},
        {"(a, b UNIQUE, c)", "{}", "does not fit"},
        {"(a, b, c, PRIMARY KEY(a, b))", "{}", "does not fit"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        char declaration[128];
        uint64_t count;

        (void)snprintf(declaration, sizeof(declaration), "CREATE TABLE t%s", cases[i].columns);
        table_open(declaration);
        unique_index_define();
        const kiln_status status = add(cases[i].json, 0);

        if (cases[i].refusal == NULL ? status != KILN_OK : !is_refused(status, cases[i].refusal))
            CHECK_STR(kiln_error_last()->text, declaration);
        REQUIRE_OK(kiln_container_count(txn, table, &count));
        CHECK_EQ(count, cases[i].refusal == NULL);
        table_close();
    }
}

static void
a_value_that_sql_would_convert_is_refused(void)
{
    static const struct {
        const char *type, *options, *value;
        bool is_stored;
    } cases[] = {
        {"DECIMAL(9, 2)", "", "\"9.99\"", false},
        {"DECIMAL(9, 2)", "", "7.0", true},
        {"DATE", "", "\" -.5e+3 \"", false},
        {"DATE", "", "\"2024-01-05\"", true},
        {"INET", "", "\"10.0.0.1\"", true},
        {"JSON", "", "\"1e\"", true},
        {"JSON", "", "\"\"", true},
        {"", "", "\"7\"", true},
        {"ANY", "", "\"7\"", false},
        {"ANY", "STRICT", "\"7\"", true},
        {"blob", "", "\"7\"", true},
        {"VARYING character(9)", FLEXIBLE, "7", false},
        {"TEXT", FLEXIBLE, "2.5", false},
        {"TEXT", FLEXIBLE, "\"7\"", true},
        {"TEXT POINT", FLEXIBLE, "7", true},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        char declaration[128], json[64];
        kiln_field field;

        (void)snprintf(declaration, sizeof(declaration), "CREATE TABLE t(a, b, c, d %s) %s",
                       cases[i].type, cases[i].options);
        (void)snprintf(json, sizeof(json), "{\"d\":%s}", cases[i].value);
        table_open(declaration);
        REQUIRE_OK(kiln_container_field_define(txn, table, "d", KILN_ANY, 0, &field));
        const kiln_status status = add(json, 0);

        if (cases[i].is_stored ? status != KILN_OK : !is_refused(status, "t.d converts"))
            CHECK_STR(json, declaration);
        table_close();
    }
}

static void
the_key_is_the_id(void)
{
    table_open("CREATE TABLE t(a INTEGER, b, c, PRIMARY KEY(a))");
    for (int i = 0; i < 5; i++) /* the later ones are in a run */
        REQUIRE_OK(add("{\"b\":1}", 0));
    REQUIRE_OK(add("{\"a\":9}", 0));
    REQUIRE_OK(add("{\"a\":7}", 0));
    CHECK_STR(stored(5), "{\"b\":1,\"a\":5}");
    CHECK_STR(stored(7), "{\"a\":7}");
    CHECK_EQ(add("{\"a\":9}", 0), KILN_EXISTS);
    CHECK(is_refused(add("{\"a\":11}", 12), "must equal"));
    CHECK(is_refused(kiln_record_update(txn, table, 7, parsed("{\"a\":8}")), "must equal"));
    REQUIRE_OK(kiln_record_update(txn, table, 7, parsed("{\"b\":2}")));
    CHECK_STR(stored(7), "{\"b\":2,\"a\":7}");
    table_close();
}

static void
a_run_of_adds_skips_no_rule(void)
{
    table_open("CREATE TABLE t(a NOT NULL, b, c)");
    for (int i = 0; i < 5; i++)
        REQUIRE_OK(add("{\"a\":1,\"b\":1}", 0));
    CHECK(is_refused(add("{\"b\":1}", 0), "NOT NULL"));
    table_close();

    table_open("CREATE TABLE t(a, b, c)");
    (void)kiln_txn_exempt(txn, true);
    for (int i = 0; i < 5; i++)
        REQUIRE_OK(add("{\"stray\":1}", 0));
    (void)kiln_txn_exempt(txn, false);
    CHECK(is_refused(add("{\"stray\":1}", 0), "no column"));
    /* An update need not repair an older row, but cannot add a flaw. */
    REQUIRE_OK(kiln_record_update(txn, table, 1, parsed("{\"stray\":2,\"a\":1}")));
    REQUIRE_OK(kiln_record_update(txn, table, 1, parsed("{\"a\":1}")));
    CHECK(is_refused(kiln_record_update(txn, table, 1, parsed("{\"stray\":2}")), "no column"));
    table_close();
}

static void
a_patch_of_a_large_record_obeys(void)
{
    static char json[200000] = "{\"a\":1,\"b\":1,\"c\":\"";
    kiln_step path = {0, KILN_EVERY};
    const kiln_edit edit = {.kind = KILN_EDIT_REMOVE, .path_count = 1, .path = &path};

    table_open("CREATE TABLE t(a NOT NULL, b, c)");
    memcpy((char *)memset(json + strlen(json), 'x', 190000) + 190000, "\"}", 3);
    REQUIRE_OK(add(json, 1));
    REQUIRE_OK(kiln_container_field_find(txn, table, "a", &path.field, NULL));
    CHECK(is_refused(kiln_record_patch(txn, table, 1, &edit, 1, NULL), "NOT NULL"));
    REQUIRE_OK(kiln_container_field_find(txn, table, "b", &path.field, NULL));
    REQUIRE_OK(kiln_record_patch(txn, table, 1, &edit, 1, NULL));
    table_close();
}

static void
commit(void)
{
    REQUIRE_OK(kiln_txn_commit(txn));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
}

static void
other_objects_bind_the_table(void)
{
    static const char trigger[] =
        "2\0x\0T\0CREATE TRIGGER x AFTER INSERT ON T BEGIN DELETE FROM u; END";
    static const char child[] = "CREATE TABLE u(p REFERENCES [T])";
    kiln_container other;
    uint64_t count;

    table_open("CREATE TABLE t(a, b, c)");
    REQUIRE_OK(add("{}", 1));
    commit();
    REQUIRE_OK(add("{}", 2));
    REQUIRE_OK(kiln_container_define(txn, "u", &other));
    row_put("kiln.schema", "trigger/x", trigger, sizeof(trigger) - 1);
    commit();
    CHECK(is_refused(add("{}", 3), "a trigger"));
    REQUIRE_OK(kiln_record_delete(txn, table, 2));
    REQUIRE_OK(kiln_container_define(txn, "v", &other));
    row_put("kiln.sql", "u", child, strlen(child));
    CHECK(is_refused(kiln_record_delete(txn, table, 1), "refers to it"));
    CHECK(is_refused(kiln_record_upsert(txn, table, 1, parsed("{}"), NULL), "refers to it"));
    CHECK_EQ(kiln_container_clear(txn, table, &count), KILN_UNSUPPORTED);
    table_close();
}

/* The last of its records has the other field. */
static kiln_status
batch_fill(void *context, kiln_ingest_batch *batch)
{
    const kiln_field *fields = context;
    kiln_status rc = KILN_OK;

    batch->is_last = true;
    for (int i = 0; i < 100 && rc == KILN_OK; i++) {
        kiln_record_clear(batch->record);
        rc = kiln_record_int(batch->record, fields[i == 99], i);
        if (rc == KILN_OK)
            rc = kiln_ingest_add(batch, batch->record, 0);
    }
    return rc;
}

static void
an_ingest_obeys(void)
{
    static const char *const cases[][3] = {{"CREATE TABLE t(a, b, c)", "stray", "no column"},
                                           {"CREATE TABLE t(a NOT NULL, b, c)", "b", "NOT NULL"}};

    for (size_t i = 0; i < 2; i++) {
        kiln_field fields[2];
        const kiln_ingest_options options = {sizeof(options), batch_fill, .context = fields};

        table_open(cases[i][0]);
        REQUIRE_OK(kiln_container_field_find(txn, table, "a", &fields[0], NULL));
        REQUIRE_OK(kiln_container_field_find(txn, table, cases[i][1], &fields[1], NULL));
        (void)kiln_txn_exempt(txn, true); /* so the list of columns has these fields */
        REQUIRE_OK(add("{\"a\":1,\"b\":1,\"stray\":1}", 0));
        REQUIRE_OK(kiln_txn_commit(txn));
        txn = NULL;
        CHECK(is_refused(kiln_ingest(db, table, &options), cases[i][2]));
        table_close();
    }
}

/* A search would miss them, and only the SQL library converts them. */
static void
an_untyped_column_takes_no_boolean_or_object(void)
{
    static const char marked[] = "CREATE TABLE t(a, b, c, d /* any */)";
    kiln_field field;

    table_open("CREATE TABLE t(a, b, c, d)");
    REQUIRE_OK(kiln_container_field_define(txn, table, "d", KILN_ANY, 0, &field));
    REQUIRE_OK(add("{\"d\":1}", 0));
    CHECK(is_refused(add("{\"d\":true}", 0), "t.d cannot hold a boolean"));
    CHECK(is_refused(add("{\"d\":{\"a\":1}}", 0), "t.d cannot hold a boolean"));
    row_put("kiln.sql", "t", marked, strlen(marked));
    commit();
    REQUIRE_OK(add("{\"d\":true}", 0));
    table_close();
}

TEST_MAIN("table_rules", TEST(statements_are_read_as_sqlite_does),
          TEST(a_value_that_sql_would_convert_is_refused), TEST(the_key_is_the_id),
          TEST(a_run_of_adds_skips_no_rule), TEST(a_patch_of_a_large_record_obeys),
          TEST(other_objects_bind_the_table), TEST(an_ingest_obeys),
          TEST(an_untyped_column_takes_no_boolean_or_object))
