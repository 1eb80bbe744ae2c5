/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_records_ahead.c -- records that are not in the cache are read
 * together.  A read that is alone does not go through the buffer manager (io_reads).
 */
#include "tests/support/record_testing.h"

enum { PEOPLE = 60000, CACHE_BYTES = 4 << 20, WALK = 3000 };

static kiln_db *db;
static struct people people;

/* The order by last name is not that of the ids. */
static uint64_t
name_of(uint64_t id)
{
    return id * 7919 % 100003;
}

/* More records than the cache holds, and none of them in it. */
static void
crowd_open(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    char first[120], last[16];
    kiln_txn *txn;

    OK(kiln_cache_limit(CACHE_BYTES));
    db = records_open();
    txn = records_begin(db, KILN_WRITE);
    people = people_define(txn);
    memset(first, 'a', sizeof first);
    first[sizeof first - 1] = 0;
    for (uint64_t id = 1; id <= PEOPLE; id++) {
        snprintf(last, sizeof last, "%06u", (unsigned)name_of(id));
        REQUIRE_EQ(person_add(txn, &people, first, last, (int64_t)id), id);
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    options.flags = KILN_NO_DIRECT_IO | KILN_NO_WARM;
    OK(kiln_open(test_path("db"), &options, &db));
}

static kiln_stat
stat_now(void)
{
    kiln_stat stat;

    kiln_stat_init(&stat);
    OK(kiln_stat_get(db, &stat));
    return stat;
}

/* The record is that of the entry. */
static void
record_expect(kiln_txn *txn, uint64_t id, kiln_record *record)
{
    kiln_item age;

    OK(kiln_record_get(txn, people.container, id, record));
    OK(kiln_record_find(record, people.age, 0, &age));
    REQUIRE_EQ(age.integer, (int64_t)id);
}

static void
walk(kiln_txn *txn, bool changes)
{
    kiln_index_cursor *cursor;
    kiln_record *record;
    uint64_t id, before = 0;

    OK(kiln_record_new(&record));
    OK(kiln_index_cursor_open(txn, people.index, NULL, 0, &cursor));
    for (unsigned i = 0; i < WALK; i++) {
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
        REQUIRE(name_of(id) > before);
        before = name_of(id);
        record_expect(txn, id, record);
        if (changes && i % 3 == 0)
            OK(kiln_record_update(txn, people.container, id, record));
    }
    kiln_index_cursor_close(cursor);
    kiln_record_free(record);
}

static void
records_of_a_walk_over_an_index_are_read_together(void)
{
    kiln_txn *reader, *writer;
    kiln_stat before;

    crowd_open();
    reader = records_begin(db, KILN_READ);
    before = stat_now();
    walk(reader, false);
    CHECK_MSG(stat_now().io_reads - before.io_reads > WALK / 2, "%u reads of %u",
              (unsigned)(stat_now().io_reads - before.io_reads),
              (unsigned)(stat_now().cache_misses - before.cache_misses));
    writer = records_begin(db, KILN_WRITE);
    walk(writer, true);
    for (uint64_t id = 1; id <= PEOPLE; id += 2)
        OK(kiln_record_delete(writer, people.container, id));
    OK(kiln_txn_commit(writer));
    walk(reader, false); /* its snapshot has them all */
    kiln_txn_abort(reader);
    records_close(db);
}

static void
a_walk_that_passes_most_records_by_reads_few(void)
{
    kiln_index_cursor *cursor;
    kiln_record *record;
    kiln_txn *txn;
    uint64_t id, misses;

    crowd_open();
    txn = records_begin(db, KILN_READ);
    OK(kiln_record_new(&record));
    OK(kiln_index_cursor_open(txn, people.index, NULL, 0, &cursor));
    misses = stat_now().cache_misses;
    for (unsigned i = 0; i < WALK; i++) {
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
        if (i % 12 < 2)
            record_expect(txn, id, record);
    }
    misses = stat_now().cache_misses - misses;
    CHECK_MSG(misses < WALK / 5, "%u pages for %u records", (unsigned)misses, WALK / 6);
    kiln_index_cursor_close(cursor);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

static void
a_search_for_one_record_reads_one(void)
{
    kiln_index_cursor *cursor;
    kiln_record *record;
    kiln_stat before;
    kiln_item search;
    kiln_txn *txn;
    char last[16];
    uint64_t id;

    crowd_open();
    txn = records_begin(db, KILN_READ);
    OK(kiln_record_new(&record));
    before = stat_now();
    for (uint64_t i = 1; i <= 200; i++) {
        snprintf(last, sizeof last, "%06u", (unsigned)name_of(i * 251));
        search = text_item(last);
        OK(kiln_index_cursor_open(txn, people.index, &search, 1, &cursor));
        OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
        REQUIRE_EQ(id, i * 251);
        record_expect(txn, id, record);
        STATUS(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0), KILN_NOTFOUND);
        kiln_index_cursor_close(cursor);
    }
    CHECK_EQ(stat_now().io_reads, before.io_reads);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

static void
records_that_were_named_are_there(void)
{
    uint64_t ids[40], misses;
    kiln_record *record;
    kiln_txn *txn;

    crowd_open();
    OK(kiln_record_new(&record));
    for (uint32_t kind = KILN_READ; kind <= KILN_WRITE; kind++) {
        txn = records_begin(db, kind);
        for (uint64_t i = 0; i < 40; i++)
            ids[i] = (i * 31 + kind) % 40 * 1400 + 1;
        OK(kiln_record_prefetch(txn, people.container, ids, 40));
        misses = stat_now().cache_misses;
        for (uint64_t i = 0; i < 40; i++)
            record_expect(txn, ids[i], record);
        CHECK_EQ(stat_now().cache_misses, misses);
        ids[0] = 0;
        ids[1] = UINT64_MAX;
        OK(kiln_record_prefetch(txn, people.container, ids, 2));
        OK(kiln_record_prefetch(txn, people.container, NULL, 0));
        STATUS(kiln_record_prefetch(txn, people.container, NULL, 1), KILN_INVALID);
        STATUS(kiln_record_prefetch(txn, people.container + 1, ids, 1), KILN_NOTFOUND);
        kiln_txn_abort(txn);
    }
    kiln_record_free(record);
    OK(kiln_close(db));
}

TEST_MAIN("records_ahead", TEST(records_of_a_walk_over_an_index_are_read_together),
          TEST(a_walk_that_passes_most_records_by_reads_few),
          TEST(a_search_for_one_record_reads_one), TEST(records_that_were_named_are_there))
