/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_heap.c -- memory that records and indexes take is bounded,
 * all of it: also where keys are tiny, where there are many containers, and behind the end of a
 * transaction. */
#include <stdlib.h>

#include "cache/cache.h"
#include "ftk/mem.h"
#include "tests/support/record_testing.h"

enum { MIB = 1 << 20 };

/* Bytes more than at the start of the case. */
static uint64_t
heap_since(uint64_t start)
{
    uint64_t now = ftk_mem_bytes();

    return now > start ? now - start : 0;
}

/* So many numbers, each an entry of an index. */
static kiln_record *
numbers_record(kiln_field field, int64_t count)
{
    kiln_record *record;

    OK(kiln_record_new(&record));
    for (int64_t i = 0; i < count; i++)
        OK(kiln_record_int(record, field, i));
    return record;
}

/* Half a gigabyte for these, when only the bytes of keys were counted. */
static void
an_index_is_built_in_bounded_memory(void)
{
    enum { RECORDS = 30, VALUES = 50000 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_record *record = numbers_record(people.age, VALUES);
    uint64_t start, count;
    kiln_index index;

    for (unsigned i = 0; i < RECORDS; i++)
        OK(kiln_record_add(txn, people.container, record, NULL));
    OK(kiln_records_flush(txn));
    start = ftk_mem_bytes();
    index = index_on(txn, "ages", people.container, &people.age, 1, 0);
    CHECK(heap_since(start) < 100 * MIB);
    OK(kiln_index_count(txn, index, &count));
    CHECK_EQ(count, RECORDS * VALUES);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    records_close(db);
}

static void
changes_gather_in_bounded_memory(void)
{
    enum { RECORDS = 30, VALUES = 50000 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_record *record = numbers_record(people.age, VALUES);
    uint64_t start = ftk_mem_bytes();

    (void)index_on(txn, "ages", people.container, &people.age, 1, 0);
    for (unsigned i = 0; i < RECORDS; i++) {
        OK(kiln_record_add(txn, people.container, record, NULL));
        REQUIRE(heap_since(start) < 100 * MIB);
    }
    OK(kiln_records_flush(txn));
    CHECK(heap_since(start) < 100 * MIB);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    records_close(db);
}

/* Each of these buffers may take 16 MiB, in arrays that double. */
static void
buffers_follow_a_small_cache(void)
{
    enum { RECORDS = 250, VALUES = 2000, CACHE = 8 * MIB, HEAP = 28 * MIB };
    const uint64_t limit = cache_limit();
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_record *record = numbers_record(people.age, VALUES);
    uint64_t start = ftk_mem_bytes();

    OK(kiln_cache_limit(CACHE));
    (void)index_on(txn, "loaded", people.container, &people.age, 1, 0);
    for (unsigned i = 0; i < RECORDS; i++) {
        OK(kiln_record_add(txn, people.container, record, NULL));
        REQUIRE(heap_since(start) < HEAP);
    }
    (void)index_on(txn, "built", people.container, &people.age, 1, 0);
    CHECK(heap_since(start) < HEAP);
    kiln_record_free(record);
    kiln_txn_abort(txn);
    records_close(db);
    OK(kiln_cache_limit(limit));
}

/* Each kept the buffers of its fullest time until the transaction ended. */
static void
containers_one_after_the_other_share_memory(void)
{
    enum { CONTAINERS = 6, RECORDS = 600, BYTES = 60000 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    char *text = calloc(1, BYTES);
    char name[] = "container 0";
    kiln_container container;
    kiln_record *record;
    uint64_t start = ftk_mem_bytes();

    REQUIRE(text != NULL);
    OK(kiln_record_new(&record));
    OK(kiln_record_text(record, people.first, text, BYTES));
    for (unsigned c = 0; c < CONTAINERS; c++) {
        name[sizeof name - 2]++;
        OK(kiln_container_define(txn, name, &container));
        for (unsigned i = 0; i < RECORDS; i++)
            OK(kiln_record_add(txn, container, record, NULL));
        REQUIRE(heap_since(start) < 150 * MIB);
    }
    kiln_record_free(record);
    free(text);
    kiln_txn_abort(txn);
    records_close(db);
}

/* The items of an old record, and its values by place, were not counted. */
static void
a_large_record_leaves_little_behind(void)
{
    enum { VALUES = 300000 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_record *record = numbers_record(people.age, VALUES);
    uint64_t start, id = 0;

    OK(kiln_record_add(txn, people.container, record, &id));
    OK(kiln_txn_commit(txn));
    kiln_record_free(record);
    start = ftk_mem_bytes();
    txn = records_begin(db, KILN_WRITE);
    OK(kiln_record_delete(txn, people.container, id));
    CHECK(heap_since(start) > RECORDS_SPARE_BYTES_MAX);
    OK(kiln_txn_commit(txn));
    CHECK(heap_since(start) <= RECORDS_SPARE_BYTES_MAX);
    records_close(db);
}

TEST_MAIN("record_heap", TEST(an_index_is_built_in_bounded_memory),
          TEST(changes_gather_in_bounded_memory), TEST(containers_one_after_the_other_share_memory),
          TEST(buffers_follow_a_small_cache), TEST(a_large_record_leaves_little_behind))
