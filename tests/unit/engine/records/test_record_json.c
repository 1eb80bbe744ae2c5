/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_json.c -- records as JSON and back, by the public calls. */
#include <stdio.h>

#include "tests/support/record_testing.h"

struct world {
    kiln_db *db;
    kiln_txn *txn;
    kiln_record *record;
    kiln_json_reading reading;
    char text[4096];
};

static void
world_open(struct world *w)
{
    kiln_field field;

    w->db = records_open();
    w->txn = records_begin(w->db, KILN_WRITE);
    kiln_json_reading_init(&w->reading);
    w->reading.flags = KILN_JSON_DEFINE;
    OK(kiln_record_new(&w->record));
    OK(kiln_container_define(w->txn, "c", &w->reading.container));
    OK(kiln_field_define(w->txn, "i", KILN_INT, &field));
    OK(kiln_field_define(w->txn, "d", KILN_DOUBLE, &field));
    OK(kiln_field_define(w->txn, "t", KILN_DATETIME, &field));
}

static void
world_close(struct world *w)
{
    kiln_record_free(w->record);
    OK(kiln_txn_commit(w->txn));
    records_close(w->db);
}

static kiln_status
read_json(struct world *w, const char *json)
{
    return kiln_record_from_json(w->txn, json, strlen(json), &w->reading, w->record);
}

static const char *
rewritten(struct world *w, const char *json)
{
    size_t size;

    REQUIRE_MSG(read_json(w, json) == KILN_OK, "%s: %s", json, ftk_error_last()->text);
    OK(kiln_record_to_json(w->txn, w->record, w->reading.id, w->text, sizeof(w->text), &size));
    CHECK(size == strlen(w->text));
    return w->text;
}

static void
canonical_texts_come_back_unchanged(void)
{
    static const char *const texts[] = {
        "{}",
        "{\"$id\":7}",
        "{\"$id\":\"18446744073709551615\",\"s\":\"\\u0000\\\"\\\\\\n\\u001F\xc3\xa9\"}",
        "{\"d\":[1.0,0.1,1e20,1e-7,0.30000000000000004,{\"$double\":\"-0\"}],\"b\":true}",
        "{\"i\":[-9007199254740991,{\"$int\":\"-9223372036854775808\"}]}",
        "{\"y\":{\"$bytes\":\"00ff\"},\"t\":{\"$datetime\":\"1969-12-31T23:59:59.250000Z\"}}",
        "{\"g\":[{},{\"g\":{\"i\":1}}],\"$$id\":1,\"$ref\":2}",
        "{\"$id\":1,\"$items\":[{\"i\":1,\"b\":false},{\"i\":[2,3]}]}",
    };
    struct world w;

    world_open(&w);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        CHECK_STR(rewritten(&w, texts[i]), texts[i]);
    world_close(&w);
}

static void
values_are_converted_when_they_stay_the_same(void)
{
    static const char *const pairs[][2] = {
        {"{\"d\":100000000000000000000}", "{\"d\":100000000000000000000}"},
        {"{\"d\":1.0e20}", "{\"d\":1e20}"},
        {"{\"new\":18446744073709551617}", "{\"new\":18446744073709551617}"},
        {" {\n\"i\" : [ 2.0, -3, null ], \"d\": -0, \"n\": null } ",
         "{\"i\":[2,-3,null],\"d\":0.0,\"n\":null}"},
        {"{\"t\":\"2024-02-29\"}", "{\"t\":{\"$datetime\":\"2024-02-29T00:00:00Z\"}}"},
        {"{\"\\u0073\":\"\\ud83d\\ude00\\/\"}", "{\"s\":\"\xf0\x9f\x98\x80/\"}"},
    };
    struct world w;

    world_open(&w);
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        CHECK_STR(rewritten(&w, pairs[i][0]), pairs[i][1]);
        CHECK_EQ(w.reading.array_nulls, i == 3);
    }
    world_close(&w);
}

static void
errors_name_their_cause_and_column(void)
{
    static const struct {
        const char *json, *words;
        uint64_t column;
    } cases[] = {
        {"", "not JSON", 1},
        {"[1]", "a JSON object", 1},
        {"{\"i\":1} x", "nothing after", 9},
        {"{\"i\":01}", "not JSON", 7},
        {"{\"i\":1,}", "a key", 8},
        {"{\"s\":\"\xc3\xa9\xff\"}", "not UTF-8", 8},
        {"{\"s\":\"\\ud800\"}", "surrogate", 7},
        {"{\"n\":null,\"n\":1}", "duplicate object key", 11},
        {"{\"g\":{\"$id\":1,\"$$id\":2}}", "duplicate object key", 15},
        {"{\"d\":1e400}", "up to 1.8e308", 2},
        {"{\"i\":\"7\"}", "cannot hold this text", 2},
        {"{\"d\":\"1.10\"}", "cannot hold this text", 2},
        {"{\"b\":\"true\"}", "cannot hold this text", 2},
        {"{\"y\":\"cafe\"}", "cannot hold this text", 2},
        {"{\"i\":1.5}", "cannot hold this double", 2},
        {"{\"i\":1.0000000000000000001}", "cannot hold this double", 2},
        {"{\"i\":9223372036854775808}", "64-bit integer", 2},
        {"{\"d\":9007199254740993}", "unchanged", 2},
        {"{\"d\":1e999}", "not a number", 2},
        {"{\"t\":1709211900}", "not a date-time", 2},
        {"{\"i\":{}}", "cannot hold this group", 2},
        {"{\"y\":{\"$bytes\":null}}", "cannot hold", 2},
        {"{\"g\":{\"$int\":\"1\",\"i\":1}}", "$int is not allowed here", 7},
        {"{\"$id\":0}", "from 1", 2},
        {"{\"$items\":[1]}", "array of objects", 2},
    };
    struct world w;
    kiln_field field;

    world_open(&w);
    OK(kiln_field_define(w.txn, "b", KILN_BOOL, &field));
    OK(kiln_field_define(w.txn, "y", KILN_BYTES, &field));
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        STATUS(read_json(&w, cases[i].json), KILN_INVALID);
        CHECK_HAS(ftk_error_last()->text, cases[i].words);
        CHECK_MSG(w.reading.column == cases[i].column, "%s", cases[i].json);
    }
    w.reading.flags = 0;
    STATUS(read_json(&w, "{\n \"unknown\":1}"), KILN_NOTFOUND);
    CHECK(w.reading.line == 2 && w.reading.column == 2);
    world_close(&w);
}

static void
deep_and_wide_objects_are_handled(void)
{
    struct ftk_buffer json = {0};
    struct world w;

    world_open(&w);
    for (int i = 0; i < 100000; i++)
        ftk_buffer_printf(&json, "{\"$items\":[{\"g\":");
    STATUS(read_json(&w, (const char *)json.bytes), KILN_TOOBIG);
    ftk_buffer_clear(&json);
    for (int i = 0; i < 200; i++)
        ftk_buffer_printf(&json, "%c\"f%03d\":1", i == 0 ? '{' : ',', i);
    ftk_buffer_printf(&json, "}");
    CHECK_STR(rewritten(&w, (const char *)json.bytes), (const char *)json.bytes);
    memcpy(json.bytes + 2, "f123", 4);
    STATUS(read_json(&w, (const char *)json.bytes), KILN_INVALID);
    ftk_buffer_release(&json);
    world_close(&w);
}

static void
a_second_container_learns_its_own_type(void)
{
    struct world w;
    uint64_t id = 0;

    world_open(&w);
    OK(kiln_field_define(w.txn, "id", KILN_INT, &(kiln_field){0}));
    OK(read_json(&w, "{\"id\":1}"));
    OK(kiln_record_add(w.txn, w.reading.container, w.record, &id));
    STATUS(read_json(&w, "{\"id\":\"a\"}"), KILN_INVALID);
    OK(kiln_container_define(w.txn, "other", &w.reading.container));
    OK(kiln_savepoint(w.txn));
    CHECK_STR(rewritten(&w, "{\"id\":[1,\"a\"]}"), "{\"id\":[1,\"a\"]}");
    OK(kiln_record_add(w.txn, w.reading.container, w.record, NULL));
    OK(kiln_savepoint_rollback(w.txn));
    CHECK_STR(rewritten(&w, "{\"id\":\"007\"}"), "{\"id\":\"007\"}");
    OK(kiln_record_add(w.txn, w.reading.container, w.record, &id));
    world_close(&w);
}

static void
a_short_buffer_reports_the_size(void)
{
    struct world w;
    size_t size;

    world_open(&w);
    OK(read_json(&w, "{\"i\":12}"));
    STATUS(kiln_record_to_json(w.txn, w.record, 0, NULL, 0, &size), KILN_TRUNCATED);
    CHECK_EQ(size, 8);
    memset(w.text, 'x', 10);
    STATUS(kiln_record_to_json(w.txn, w.record, 0, w.text, 8, &size), KILN_TRUNCATED);
    CHECK(w.text[0] == 0 && w.text[8] == 'x');
    OK(kiln_record_to_json(w.txn, w.record, 0, w.text, 9, &size));
    CHECK_STR(w.text, "{\"i\":12}");
    world_close(&w);
}

TEST_MAIN("record_json", TEST(canonical_texts_come_back_unchanged),
          TEST(values_are_converted_when_they_stay_the_same),
          TEST(errors_name_their_cause_and_column), TEST(deep_and_wide_objects_are_handled),
          TEST(a_second_container_learns_its_own_type), TEST(a_short_buffer_reports_the_size))
