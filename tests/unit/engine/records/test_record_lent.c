/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_record_lent.c -- records are searched and defined by what the
 * transaction has just lent, while changes that were gathered take the cache from under it; a
 * record's own text is put into it once more.
 */
#include "tests/unit/engine/engine_testing.h"

enum { PEOPLE = 40000, CHANGES = 15000, NAME_BYTES = 100, INDEXES = 5, ROUNDS = 5 };

static kiln_field name_field;
static kiln_container people;
static kiln_index by_name;
static kiln_coll names;
static kiln_record *record;
static kiln_db *db;

static void
person_put(kiln_txn *txn, uint64_t id, char first, uint64_t number)
{
    char name[NAME_BYTES + 1];

    snprintf(name, sizeof name, "%c%0*llu", first, NAME_BYTES - 1, (unsigned long long)number);
    kiln_record_clear(record);
    OK(kiln_record_text(record, name_field, name, NAME_BYTES));
    if (first == '0')
        OK(kiln_record_add(txn, people, record, &id));
    else
        OK(kiln_record_update(txn, people, id, record));
}

static void
index_make(kiln_txn *txn, const char *name, kiln_index *index_out)
{
    kiln_index_part part = {.field = name_field};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;

    options.name = name;
    options.container = people;
    options.parts = &part;
    options.part_count = 1;
    OK(kiln_index_define(txn, &options, index_out));
}

/* People with several indexes, and a collection with the names of some, and of what is defined. */
static void
begin(void)
{
    kiln_options options = engine_options(KILN_CREATE);
    char text[NAME_BYTES + 1], key[24];
    kiln_txn *txn;

    OK(kiln_record_new(&record));
    options.cache_bytes = 4 << 20;
    options.durability = KILN_LAZY;
    OK(kiln_open(test_path("db"), &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "name", KILN_TEXT, &name_field));
    OK(kiln_container_define(txn, "people", &people));
    for (int i = 0; i < INDEXES; i++) {
        snprintf(key, sizeof key, "index %d", i);
        index_make(txn, key, &by_name);
    }
    names = engine_coll(txn, "names");
    for (uint64_t i = 1; i <= PEOPLE; i++)
        person_put(txn, 0, '0', i);
    for (int i = 1; i <= ROUNDS; i++) {
        snprintf(text, sizeof text, "%0*d", NAME_BYTES, i);
        snprintf(key, sizeof key, "person %d", i);
        OK(engine_put(txn, names, key, text));
        snprintf(text, sizeof text, "defined %0*d", NAME_BYTES - 10, i);
        snprintf(key, sizeof key, "schema %d", i);
        OK(kiln_put(txn, names, key, strlen(key), text, strlen(text) + 1, 0));
    }
    OK(kiln_txn_commit(txn));
}

static void
end(void)
{
    kiln_record_free(record);
    engine_check(db);
    OK(kiln_close(db));
}

/* Changes that wait for the index to be read, and then a value is lent. */
static kiln_slice
lent_behind_changes(kiln_txn *txn, const char *what, int i)
{
    struct ftk_random random = test_random();
    kiln_slice lent;
    char key[16];

    for (int n = 0; n < CHANGES; n++)
        person_put(txn, ROUNDS + 1 + ftk_random_below(&random, PEOPLE - ROUNDS), 'x',
                   ftk_random_below(&random, 1000000));
    snprintf(key, sizeof key, "%s %d", what, i);
    OK(kiln_get(txn, names, key, strlen(key), &lent));
    return lent;
}

static void
a_value_that_was_lent_is_searched_for(void)
{
    begin();
    for (int i = 1; i <= ROUNDS; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_item wanted = {.type = KILN_TEXT};
        kiln_index_cursor *cursor = NULL;
        uint64_t id = 0;

        wanted.data = lent_behind_changes(txn, "person", i);
        OK(kiln_index_cursor_open(txn, by_name, &wanted, 1, &cursor));
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
        CHECK_EQ(id, (uint64_t)i);
        kiln_index_cursor_close(cursor);
        OK(kiln_txn_commit(txn));
    }
    end();
}

static void
a_name_that_was_lent_is_defined(void)
{
    begin();
    for (int i = 1; i <= ROUNDS; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_slice lent = lent_behind_changes(txn, "schema", i);
        kiln_container container = 0;
        kiln_field field = 0;
        kiln_index index = 0;
        char name[NAME_BYTES + 1];

        if (i % 3 == 0)
            OK(kiln_container_define(txn, lent.data, &container));
        else if (i % 3 == 1)
            OK(kiln_field_define(txn, lent.data, KILN_INT, &field));
        else
            index_make(txn, lent.data, &index);
        snprintf(name, sizeof name, "defined %0*d", NAME_BYTES - 10, i);
        if (i % 3 == 0)
            OK(kiln_container_find(txn, name, &container));
        else if (i % 3 == 1)
            OK(kiln_field_find(txn, name, &field, NULL));
        else
            OK(kiln_index_find(txn, name, &index));
        OK(kiln_txn_commit(txn));
    }
    end();
}

/* Records and what they are defined by are read many times, large ones too. */
static void
records_of_all_kinds(kiln_txn *txn, uint64_t large_from)
{
    uint64_t count = 0, id = 0;
    kiln_index_cursor *cursor = NULL;
    kiln_container found = 0;
    kiln_field field = 0;

    for (uint64_t i = 1; i <= PEOPLE; i += 7)
        OK(kiln_record_get(txn, people, i, record));
    for (uint64_t i = large_from; i < large_from + 100; i++)
        OK(kiln_record_get(txn, people, i, record));
    OK(kiln_container_find(txn, "people", &found));
    OK(kiln_field_find(txn, "name", &field, NULL));
    OK(kiln_container_count(txn, people, &count));
    CHECK_EQ(count, PEOPLE + 100);
    OK(kiln_index_count(txn, by_name, &count));
    OK(kiln_index_cursor_open(txn, by_name, NULL, 0, &cursor));
    for (int i = 0; i < 1000; i++)
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    kiln_index_cursor_close(cursor);
}

/* The last small value and the last large one that a program got stay, whatever it asks of
 * records: those are no values of its own. */
static void
a_reader_keeps_its_values_beside_records(void)
{
    static char bytes[20000];
    kiln_slice small, large;
    uint64_t large_from = 0;
    kiln_txn *txn;

    begin();
    txn = engine_begin(db, KILN_WRITE);
    memset(bytes, 'l', sizeof bytes);
    OK(kiln_put(txn, names, "large", 5, bytes, 10000, 0));
    for (uint64_t i = 0, id; i < 100; i++) {
        kiln_record_clear(record);
        OK(kiln_record_text(record, name_field, "large", 5));
        OK(kiln_record_text(record, name_field, bytes, sizeof bytes));
        OK(kiln_record_add(txn, people, record, (id = 0, &id)));
        large_from = i == 0 ? id : large_from;
    }
    OK(kiln_txn_commit(txn));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_get(txn, names, "person 1", 8, &small));
    OK(kiln_get(txn, names, "large", 5, &large));
    records_of_all_kinds(txn, large_from);
    OK(kiln_hold(txn, small.data, small.size)); /* KILN_INVALID: it is not lent any more */
    OK(kiln_hold(txn, large.data, large.size));
    CHECK_MEM(large.data, bytes, large.size);
    kiln_txn_abort(txn);
    end();
}

static void
a_text_of_a_record_is_put_into_it_again(void)
{
    static char text[6000];

    memset(text, 'k', sizeof text);
    for (size_t size = 1; size < sizeof text; size += 41) {
        kiln_record *records[2]; /* they grow in turn, and so move */
        kiln_item item;

        for (int r = 0; r < 2; r++) {
            OK(kiln_record_new(&records[r]));
            OK(kiln_record_text(records[r], 3, text, size));
        }
        for (uint32_t i = 0; i < 24; i++) {
            kiln_record *one = records[i % 2];
            OK(kiln_record_find(one, 3, i / 2, &item));
            OK(kiln_record_text(one, 3, item.data.data, item.data.size));
            OK(kiln_record_find(one, 3, i / 2 + 1, &item));
            REQUIRE_EQ(item.data.size, size);
            CHECK_MEM(item.data.data, text, size);
        }
        for (int r = 0; r < 2; r++)
            kiln_record_free(records[r]);
    }
}

TEST_MAIN("record_lent", TEST(a_value_that_was_lent_is_searched_for),
          TEST(a_name_that_was_lent_is_defined), TEST(a_reader_keeps_its_values_beside_records),
          TEST(a_text_of_a_record_is_put_into_it_again))
