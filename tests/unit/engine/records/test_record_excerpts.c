/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_excerpts.c -- records and index entries from excerpts. */
#include <stdio.h>

#include "cache/cache_testing.h"
#include "engine/records/search/index_cursor.h"
#include "engine/tree/layers/layers_testing.h"
#include "tests/support/record_testing.h"

enum { PEOPLE = 2000 };

static kiln_db *db;
static struct people people;
static kiln_index by_last;

/* Person i has id i + 1 and the name 2 * i, so odd names are absent. */
static kiln_item
name_of(uint32_t number)
{
    static char name[16];

    snprintf(name, sizeof(name), "%06u", number);
    return text_item(name);
}

static void
begin(void)
{
    kiln_txn *txn;

    cache_test_excerpts_force(true);
    layers_test_seed = 0;
    db = records_open();
    txn = records_begin(db, KILN_WRITE);
    people = people_define(txn);
    by_last = index_on(txn, "by_last", people.container, &people.last, 1, KILN_UNIQUE);
    for (uint32_t i = 0; i < PEOPLE; i++)
        (void)person_add(txn, &people, "Ann", name_of(2 * i).data.data, i);
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
}

static void
end(void)
{
    records_close(db);
    cache_test_excerpts_force(false);
}

static uint64_t
hits(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    OK(kiln_stat_get(db, &stat));
    return stat.cache_excerpt_hits;
}

/* Run it twice for each name.  The second time, nearly all lookups hit an excerpt. */
static void
names_each(void (*check)(kiln_txn *txn, uint32_t number))
{
    kiln_txn *txn = records_begin(db, KILN_READ);
    uint64_t again = 0;

    for (uint32_t number = 0; number <= 2 * PEOPLE; number++) {
        check(txn, number);
        const uint64_t before = hits();

        check(txn, number);
        again += hits() > before;
    }
    CHECK(again > 2 * PEOPLE * 9 / 10);
    kiln_txn_abort(txn);
}

static bool
is_present(uint32_t number)
{
    return number % 2 == 0 && number < 2 * PEOPLE;
}

static void
record_check(kiln_txn *txn, uint32_t number)
{
    kiln_record *record;
    kiln_item age;

    OK(kiln_record_new(&record));
    STATUS(kiln_record_get(txn, people.container, number + 1, record),
           number < PEOPLE ? KILN_OK : KILN_NOTFOUND);
    if (number < PEOPLE) {
        OK(kiln_record_find(record, people.age, 0, &age));
        REQUIRE_EQ(age.integer, number);
    }
    kiln_record_free(record);
}

static void
records_are_got(void)
{
    begin();
    names_each(record_check);
    end();
}

static void
cursor_check(kiln_txn *txn, uint32_t number)
{
    const kiln_item name = name_of(number);
    const kiln_status expected = is_present(number) ? KILN_OK : KILN_NOTFOUND;
    kiln_index_cursor *cursor;
    uint64_t forward = 0, backward = 0, id;

    OK(kiln_index_cursor_open(txn, by_last, &name, 1, &cursor));
    REQUIRE_EQ(kiln_index_cursor_next(cursor, &forward, NULL, NULL, 0), expected);
    REQUIRE_EQ(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    REQUIRE_EQ(kiln_index_cursor_prev(cursor, &backward, NULL, NULL, 0), expected);
    REQUIRE_EQ(kiln_index_cursor_prev(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    REQUIRE_EQ(kiln_index_cursor_last(cursor, &id, NULL, NULL, 0), expected);
    if (is_present(number))
        REQUIRE(forward == number / 2 + 1 && backward == forward && id == forward);
    kiln_index_cursor_close(cursor);
}

static void
a_cursor_finds_the_entry_of_a_unique_index(void)
{
    begin();
    names_each(cursor_check);
    end();
}

static void
query_check(kiln_txn *txn, uint32_t number)
{
    const kiln_term equal = {.op = KILN_OP_EQ, .path = {&people.last, 1, 0}};
    const kiln_item name = name_of(number);
    const kiln_datum value = {
        .type = KILN_TEXT, .size = (uint32_t)name.data.size, .data = name.data.data};
    const kiln_query_args args = {.size = sizeof(args), .values = &value, .value_count = 1};
    const kiln_query_options options = {.size = sizeof(options),
                                        .container = people.container,
                                        .where = &equal,
                                        .where_count = 1,
                                        .index = by_last};
    kiln_query *query;
    kiln_rows rows;

    OK(kiln_query_new(txn, &options, &query));
    OK(kiln_query_start(query, txn, &args));
    if (is_present(number)) {
        OK(kiln_query_next(query, txn, number % 4, &rows));
        REQUIRE(rows.count == 1 && rows.ids[0] == number / 2 + 1);
    }
    REQUIRE_EQ(kiln_query_next(query, txn, 0, &rows), KILN_NOTFOUND);
    kiln_query_free(query);
}

static void
a_query_finds_the_entry_of_a_unique_index(void)
{
    begin();
    names_each(query_check);
    end();
}

/* ---- an index that is not unique ---- */

enum { AGES = 600, CROWD = 70 };

static kiln_index by_age;
static uint64_t ids[AGES][CROWD];

/* A crowd is too large for an excerpt.  The keys of the ages 255 and 511 end with 0xff. */
static uint32_t
people_of_age(uint32_t age)
{
    return age % 50 == 7 ? CROWD : age % 6;
}

static void
ages_begin(void)
{
    kiln_txn *txn;

    cache_test_excerpts_force(true);
    layers_test_seed = 0;
    db = records_open();
    txn = records_begin(db, KILN_WRITE);
    people = people_define(txn);
    by_age = index_on(txn, "by_age", people.container, &people.age, 1, 0);
    for (uint32_t i = 0; i < CROWD; i++)
        for (uint32_t age = 0; age < AGES; age++)
            if (i < people_of_age(age))
                ids[age][i] = person_add(txn, &people, "Ann", "Lee", age);
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
}

/* Run it twice for each age.  The checks read no record, so a hit is one in the index. */
static void
ages_each(void (*check)(kiln_txn *txn, uint32_t age))
{
    uint64_t again = 0;

    ages_begin();
    kiln_txn *txn = records_begin(db, KILN_READ);

    for (uint32_t age = 0; age < AGES; age++) {
        check(txn, age);
        const uint64_t before = hits();

        check(txn, age);
        again += hits() > before;
        if (age % 256 == 255)
            CHECK(hits() > before);
    }
    CHECK(again > AGES * 9 / 10);
    kiln_txn_abort(txn);
    end();
}

static void
age_cursor_check(kiln_txn *txn, uint32_t age)
{
    const kiln_item item = {.type = KILN_INT, .integer = age};
    const uint32_t count = people_of_age(age);
    kiln_index_cursor *cursor;
    uint64_t id;

    OK(kiln_index_cursor_open(txn, by_age, &item, 1, &cursor));
    for (uint32_t i = 0; i < count; i++) {
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
        REQUIRE_EQ(id, ids[age][i]);
    }
    REQUIRE_EQ(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    for (uint32_t i = count; i > 0; i--) {
        OK(kiln_index_cursor_prev(cursor, &id, NULL, NULL, 0));
        REQUIRE_EQ(id, ids[age][i - 1]);
    }
    REQUIRE_EQ(kiln_index_cursor_prev(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    kiln_index_cursor_close(cursor);
}

static void
a_cursor_finds_a_few_equal_entries(void)
{
    ages_each(age_cursor_check);
}

static void
a_cursor_turns_and_is_renewed_among_equal_entries(void)
{
    const kiln_item item = {.type = KILN_INT, .integer = 5};
    kiln_index_cursor *cursor;
    uint64_t id;

    ages_begin();
    kiln_txn *reader = records_begin(db, KILN_READ), *writer = records_begin(db, KILN_WRITE);

    OK(kiln_record_delete(writer, people.container, ids[5][2]));
    OK(kiln_txn_commit(writer));
    OK(kiln_index_cursor_open(reader, by_age, &item, 1, &cursor));
    OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    OK(kiln_index_cursor_prev(cursor, &id, NULL, NULL, 0));
    CHECK_EQ(id, ids[5][0]);
    OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    OK(kiln_txn_renew(reader));
    OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    CHECK_EQ(id, ids[5][3]);
    kiln_index_cursor_close(cursor);
    kiln_txn_abort(reader);
    end();
}

/* In both directions, and in batches that end among the equal entries. */
static void
age_query_check(kiln_txn *txn, uint32_t age)
{
    const bool backward = age / 6 % 2 != 0;
    const kiln_term equal = {.op = KILN_OP_EQ, .path = {&people.age, 1, 0}};
    const kiln_column by_id = {.flags = backward ? KILN_DESCENDING : 0};
    const kiln_datum value = {.type = KILN_INT, .integer = age};
    const kiln_query_args args = {.size = sizeof(args), .values = &value, .value_count = 1};
    const kiln_query_options options = {.size = sizeof(options),
                                        .container = people.container,
                                        .where = &equal,
                                        .where_count = 1,
                                        .order = &by_id,
                                        .order_count = 1,
                                        .index = by_age};
    const uint32_t count = people_of_age(age);
    kiln_query *query;
    kiln_rows rows;

    OK(kiln_query_new(txn, &options, &query));
    OK(kiln_query_start(query, txn, &args));
    for (uint32_t done = 0; done < count;) {
        OK(kiln_query_next(query, txn, age / 12 % 4, &rows));
        REQUIRE(done + rows.count <= count);
        for (uint32_t i = 0; i < rows.count; i++, done++)
            REQUIRE_EQ(rows.ids[i], ids[age][backward ? count - 1 - done : done]);
    }
    REQUIRE_EQ(kiln_query_next(query, txn, 0, &rows), KILN_NOTFOUND);
    kiln_query_free(query);
}

static void
a_query_finds_a_few_equal_entries(void)
{
    ages_each(age_query_check);
}

/* The key of a long name ends with its checksum.  The test imitates two names with the same one, by
 * changing the cursor's copy of the name after its key is made. */
static void
a_long_name_collides_with_the_only_entry(void)
{
    char name[2 * KILN_KEY_MAX] = {0};
    kiln_index_cursor *cursor, *resolved;
    kiln_txn *txn;
    uint64_t id;

    begin();
    memset(name, '0', sizeof(name) - 1);
    txn = records_begin(db, KILN_WRITE);
    (void)person_add(txn, &people, "Ann", name, 0);
    OK(kiln_txn_commit(txn));

    const kiln_item item = text_item(name);

    txn = records_begin(db, KILN_READ);
    OK(kiln_index_cursor_open(txn, by_last, &item, 1, &cursor));
    OK(kiln_index_cursor_first(cursor, &id, NULL, NULL, 0));
    resolved = cursor;
    OK(index_cursor_resolve(&resolved));
    resolved->range->text_long[item.data.size - 1] = '1';
    STATUS(kiln_index_cursor_first(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    STATUS(kiln_index_cursor_last(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
    kiln_index_cursor_close(cursor);
    kiln_txn_abort(txn);
    end();
}

TEST_MAIN("record_excerpts", TEST(records_are_got),
          TEST(a_cursor_finds_the_entry_of_a_unique_index),
          TEST(a_query_finds_the_entry_of_a_unique_index), TEST(a_cursor_finds_a_few_equal_entries),
          TEST(a_query_finds_a_few_equal_entries),
          TEST(a_cursor_turns_and_is_renewed_among_equal_entries),
          TEST(a_long_name_collides_with_the_only_entry))
