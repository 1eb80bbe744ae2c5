/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/test_sql_named.c -- tables whose container has no list of columns yet. */
#include <stdlib.h>

#include "engine/records/store/records_state.h"
#include "kiln_json.h"
#include "sql/catalog/sql_catalog.h"
#include "tests/unit/sql/sql_testing.h"

enum { RECORDS = 3000 };

static kiln_db *db;
static kiln_sql *sql;

/* Flips a byte in the page that has this text. */
static void
damage(const char *text)
{
    enum { BYTES_MAX = 1 << 24 };
    static char bytes[BYTES_MAX];
    FILE *file = fopen(test_path("db/data.kdb"), "r+b");

    REQUIRE(file != NULL);
    const char *found = memmem(bytes, fread(bytes, 1, BYTES_MAX, file), text, strlen(text));
    REQUIRE(found != NULL);
    CHECK(fseek(file, found - bytes, SEEK_SET) == 0 && fputc('X', file) == 'X');
    CHECK(fclose(file) == 0);
}

/* Only the last record has `late`, and only the one before it an array. */
static void
start(const char *damaged)
{
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_MANUAL_TASKS};
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    struct records_txn *state;
    kiln_record *record;
    kiln_txn *txn;
    char json[100];

    REQUIRE_OK(kiln_open(test_path("db"), &options, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "t", &reading.container));
    REQUIRE_OK(kiln_record_new(&record));
    for (int n = 1; n <= RECORDS; n++) {
        if (n == RECORDS - 1)
            snprintf(json, sizeof(json), "{\"n\":[7]}");
        else
            snprintf(json, sizeof(json), "{\"n\":%d,\"s\":\"row-%d-end\"%s}", n, n,
                     n == RECORDS ? ",\"late\":1" : "");
        kiln_record_clear(record);
        REQUIRE_OK(kiln_record_from_json(txn, json, strlen(json), &reading, record));
        REQUIRE_OK(kiln_record_add(txn, reading.container, record, &(uint64_t){0}));
    }
    kiln_record_free(record);
    REQUIRE_OK(records_enter(txn, &state));
    REQUIRE_OK(extension_delete(txn, state->dict_coll, (kiln_slice){"L\0\0\0\1", 5}));
    REQUIRE_OK(kiln_txn_commit(txn));
    REQUIRE_OK(kiln_close(db));
    if (damaged != NULL)
        damage(damaged);
    REQUIRE_OK(kiln_open(test_path("db"), &options, &db));
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
}

static void
finish(void)
{
    kiln_sql_close(sql);
    CHECK_EQ(kiln_close(db), KILN_OK);
}

static void
named_columns_need_no_scan(void)
{
    start(NULL);
    CHECK_STR(ask(sql, "SELECT S, late FROM t WHERE rowid = 5"), "row-5-end|NULL");
    CHECK_STR(ask(sql, "SELECT t.n FROM t WHERE rowid = 2999"), "[7]");
    CHECK_STR(ask(sql, "SELECT rowid FROM t WHERE n = 7"), "7");
    CHECK_STR(ask(sql, "INSERT INTO t(n, late) VALUES (0, 2) RETURNING late"), "2");
    CHECK_HAS(ask(sql, "SELECT missing FROM t"), "no such column");
    CHECK(sql_table_find(sql, "t")->is_partial);
    CHECK_STR(ask(sql, "SELECT * FROM t WHERE rowid = 3000"), "3000|row-3000-end|1");
    CHECK(!sql_table_find(sql, "t")->is_partial);
    finish();
}

static void
no_spelling_causes_a_scan(void)
{
    start(NULL);
    CHECK_STR(ask(sql, "SELECT s AS kiln_text FROM t WHERE rowid = 5"), "row-5-end");
    CHECK_STR(ask(sql, "REPLACE INTO main.t(n, late) VALUES (0, 2) RETURNING late"), "2");
    CHECK(sql_table_find(sql, "t")->is_partial);
    finish();
}

static void
an_alias_hides_no_column(void)
{
    start(NULL);
    CHECK_STR(ask(sql, "SELECT count(*) FROM (SELECT 1 AS late FROM t WHERE late = 1)"), "1");
    finish();
}

static void
a_field_of_another_table_is_no_column(void)
{
    kiln_field field;
    kiln_txn *txn;

    start(NULL);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_field_define(txn, "other", KILN_INT, &field));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_HAS(ask(sql, "SELECT other FROM t WHERE rowid = 1"), "no such column");
    CHECK_HAS(ask(sql, "DELETE FROM t WHERE other IS NULL"), "no such column");
    CHECK_STR(ask(sql, "SELECT late FROM t WHERE rowid = 3000"), "1");
    finish();
}

static void
a_listing_has_all_columns(void)
{
    start(NULL);
    CHECK_STR(ask(sql, "SELECT n FROM t WHERE rowid = 1"), "1");
    CHECK_STR(ask(sql, "SELECT name FROM pragma_table_info('t')"), "n;s;late");
    finish();
}

static void
a_bad_page_fails_only_its_readers(void)
{
    start("row-1500-end");
    CHECK_STR(ask(sql, "SELECT s FROM t WHERE rowid = 5"), "row-5-end");
    CHECK_STR(ask(sql, "SELECT * FROM t WHERE rowid = 3000"), "3000|row-3000-end|1");
    CHECK_HAS(ask(sql, "SELECT s FROM t WHERE rowid = 1500"), "CORRUPT");
    finish();
}

TEST_MAIN("sql_named", TEST(named_columns_need_no_scan), TEST(no_spelling_causes_a_scan),
          TEST(an_alias_hides_no_column), TEST(a_field_of_another_table_is_no_column),
          TEST(a_listing_has_all_columns), TEST(a_bad_page_fails_only_its_readers))
