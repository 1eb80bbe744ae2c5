/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/tree/test_engine_range_count.c -- kiln_range_count: exact, and by leaves. */
#include <errno.h>

#include "ftk/bytes.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 40000 };

static struct simdisk *disk;
static kiln_db *db;
static kiln_coll coll;
static bool present[KEYS];

static void
key_toggle(kiln_txn *txn, uint32_t number)
{
    static const char value[100];
    uint8_t key[4];

    ftk_put_be32(key, number);
    present[number] = !present[number];
    if (present[number])
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
    else
        OK(kiln_delete(txn, coll, key, sizeof(key)));
}

static void
collection_fill(uint32_t keys)
{
    kiln_txn *txn;

    memset(present, 0, sizeof(present));
    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
    for (uint32_t number = 0; number < keys; number++)
        key_toggle(txn, number);
    OK(kiln_txn_commit(txn));
}

/* A low of 0 and a high of KEYS are given as open ends. */
static kiln_status
count_try(kiln_txn *txn, uint32_t low, uint32_t high)
{
    uint8_t keys[2][4];
    const kiln_slice from = {keys[0], 4}, to = {keys[1], 4};
    uint64_t count, wanted = 0;
    kiln_status rc;

    ftk_put_be32(keys[0], low);
    ftk_put_be32(keys[1], high);
    for (uint32_t number = low; number < high; number++)
        wanted += present[number];
    rc = kiln_range_count(txn, coll, low == 0 ? NULL : &from, high == KEYS ? NULL : &to, &count);
    REQUIRE_MSG(count == (rc == KILN_OK ? wanted : 0), "[%u, %u): %llu", low, high,
                (unsigned long long)count);
    return rc;
}

static void
counts_check(kiln_txn *txn, struct ftk_random *random)
{
    for (unsigned i = 0; i < 10; i++) {
        uint32_t low = (uint32_t)ftk_random_below(random, KEYS);
        uint32_t near = low + (uint32_t)ftk_random_below(random, 100);
        OK(count_try(txn, low, (uint32_t)ftk_random_below(random, KEYS)));
        OK(count_try(txn, low, near < KEYS ? near : KEYS));
        OK(count_try(txn, 0, low));
        OK(count_try(txn, low, KEYS));
    }
    OK(count_try(txn, 0, KEYS));
}

static void
counts_agree_with_a_model_in_writers_and_readers_beside_them(void)
{
    struct ftk_random random = test_random();
    static bool before[KEYS], after[KEYS];

    collection_fill(0);
    for (uint64_t round = 0; round < test_rounds(30); round++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE), *reader;
        uint32_t first = (uint32_t)ftk_random_below(&random, KEYS);
        uint32_t step = 1 + (uint32_t)ftk_random_below(&random, round % 2 ? 3 : 300);
        memcpy(before, present, sizeof(present));
        for (uint32_t i = 0; i < 8000 && first + i * step < KEYS; i++)
            key_toggle(txn, first + i * step);
        reader = engine_begin(db, KILN_READ); /* leaves may have been changed in place */
        memcpy(after, present, sizeof(present));
        memcpy(present, before, sizeof(present));
        counts_check(reader, &random);
        kiln_txn_abort(reader);
        memcpy(present, after, sizeof(present));
        counts_check(txn, &random);
        OK(kiln_txn_commit(txn));
    }
    engine_end(disk, db);
}

static uint64_t
pages_looked_at(uint32_t low, uint32_t high)
{
    kiln_stat before = engine_stat(db), after;
    kiln_txn *txn = engine_begin(db, KILN_READ);

    OK(count_try(txn, low, high));
    kiln_txn_abort(txn);
    after = engine_stat(db);
    return after.cache_hits + after.cache_misses - before.cache_hits - before.cache_misses;
}

static void
of_most_keys_the_rest_is_counted(void)
{
    uint64_t third;

    collection_fill(KEYS);
    third = pages_looked_at(KEYS / 3, 2 * KEYS / 3);
    CHECK(third > 300 && third < 500); /* a leaf has about 36 */
    CHECK(pages_looked_at(100, KEYS - 100) < 60);
    CHECK(pages_looked_at(0, KEYS) < 60);
    engine_end(disk, db);
}

static void
a_count_that_fails_may_be_made_again(void)
{
    static const uint8_t long_key[KILN_KEY_MAX + 1];
    unsigned failures = 0;
    kiln_status rc = KILN_IO;
    kiln_txn *txn;
    uint64_t count;

    collection_fill(KEYS / 4);
    OK(kiln_close(db));
    db = engine_open(disk, KILN_NO_WARM);
    txn = engine_begin(db, KILN_READ_NOWAIT);
    STATUS(count_try(txn, 1000, 9000), FTK_WOULDBLOCK);
    kiln_txn_abort(txn);
    txn = engine_begin(db, KILN_READ);
    for (uint64_t nth = 1; rc == KILN_IO; nth++, failures += rc == KILN_IO) {
        simdisk_fail(disk, SIMDISK_READ, nth, UINT64_MAX, EIO);
        rc = count_try(txn, 1000, 9000);
        simdisk_fail_clear(disk);
    }
    CHECK(rc == KILN_OK && failures > 0);
    ftk_fault_arm(FTK_FAULT_ALLOC, 1, 1);
    STATUS(count_try(txn, 1000, 9000), FTK_NOMEM);
    ftk_fault_disarm();
    OK(count_try(txn, 1000, 9000));
    STATUS(kiln_range_count(txn, coll, NULL, &(kiln_slice){long_key, sizeof(long_key)}, &count),
           FTK_INVALID);
    STATUS(kiln_range_count(txn, coll + 1, NULL, NULL, &count), FTK_NOTFOUND);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

TEST_MAIN("engine_range_count", TEST(counts_agree_with_a_model_in_writers_and_readers_beside_them),
          TEST(of_most_keys_the_rest_is_counted), TEST(a_count_that_fails_may_be_made_again))
