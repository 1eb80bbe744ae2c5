/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/open/test_engine_small.c -- what a close leaves on the disk is in proportion.
 */
#include <errno.h>

#include "tests/support/world.h"

enum { VALUE_BYTES = 100 };

static kiln_db *
opened(struct simdisk *disk)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE;
    OK(db_open("/db", &options, &environment, &db));
    return db;
}

/* Keys [from, to) in one transaction; value_size 0: they are deleted. */
static void
change(kiln_db *db, uint32_t from, uint32_t to, size_t value_size)
{
    static const uint8_t value[1 << 20];
    kiln_coll coll;
    kiln_txn *txn;

    OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    OK(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
    for (uint32_t i = from; i < to; i++) {
        uint32_t key = __builtin_bswap32(i);
        OK(value_size > 0 ? kiln_put(txn, coll, &key, sizeof(key), value, value_size, 0)
                          : kiln_delete(txn, coll, &key, sizeof(key)));
    }
    OK(kiln_txn_commit(txn));
}

static uint64_t
keys_of(kiln_db *db)
{
    uint64_t count;
    kiln_coll coll;
    kiln_txn *txn;

    OK(kiln_check(db, NULL));
    OK(kiln_txn_begin(db, KILN_READ, &txn));
    OK(kiln_coll_open(txn, "c", 0, &coll));
    OK(kiln_coll_count(txn, coll, &count));
    kiln_txn_abort(txn);
    return count;
}

static void
a_small_database_stays_small_over_many_opens(void)
{
    struct simdisk *disk = simdisk_new(NULL);

    OK(kiln_close(opened(disk)));
    CHECK_MSG(simdisk_used(disk) < 220 << 10, "%llu", (unsigned long long)simdisk_used(disk));
    for (uint32_t i = 0; i < 150; i++) {
        kiln_db *db = opened(disk);
        change(db, 0, 4, VALUE_BYTES);
        OK(kiln_close(db));
        REQUIRE(simdisk_used(disk) < 300 << 10);
    }
    simdisk_free(disk);
}

static void
the_log_of_64_mib_is_not_kept(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = opened(disk);
    uint64_t data = 0;

    for (uint32_t i = 0; i < 64; i++)
        change(db, i, i + 1, 1 << 20);
    OK(kiln_close(db));
    REQUIRE(simdisk_size(disk, "/db/data.kdb", &data));
    CHECK(simdisk_used(disk) - data < 13 << 20);
    db = opened(disk);
    CHECK_EQ(keys_of(db), 64);
    OK(kiln_close(db));
    simdisk_free(disk);
}

static void
a_record_that_is_longer_than_the_short_segment_is_replayed(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db;

    OK(kiln_close(opened(disk)));
    db = opened(disk);
    change(db, 0, 3, 900000);
    simdisk_crash_as(disk, SIMDISK_NONE, 1);
    db_abandon(db);
    db = opened(disk);
    CHECK_EQ(keys_of(db), 3);
    OK(kiln_close(db));
    simdisk_free(disk);
}

static void
all_can_be_deleted_on_a_disk_that_has_filled_up_since(void)
{
    for (uint32_t keys = 1; keys < 100000; keys *= 3) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = opened(disk);

        change(db, 0, keys, VALUE_BYTES);
        OK(kiln_close(db));
        simdisk_capacity(disk, simdisk_used(disk));
        db = opened(disk);
        for (uint32_t i = 0; i < keys; i += 50)
            change(db, i, i + 50 < keys ? i + 50 : keys, 0);
        OK(kiln_close(db));
        db = opened(disk);
        CHECK_EQ(keys_of(db), 0);
        OK(kiln_close(db));
        simdisk_free(disk);
    }
}

/* Neither can be replaced by a larger one, as it would be on a disk with room. */
static void
the_two_segments_that_a_close_leaves_take_turns_on_a_full_disk(void)
{
    enum { LONG_KEYS = 10000, BATCH = 20 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = opened(disk);
    uint32_t key[250] = {0};
    kiln_coll coll;
    kiln_txn *txn;

    for (unsigned deletes = 0; deletes < 2; deletes++) {
        for (uint32_t i = 0; i < LONG_KEYS; i++) {
            key[0] = __builtin_bswap32(i);
            if (i % BATCH == 0)
                OK(kiln_txn_begin(db, KILN_WRITE, &txn));
            OK(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
            OK(deletes ? kiln_delete(txn, coll, key, sizeof(key))
                       : kiln_put(txn, coll, key, sizeof(key), "", 0, 0));
            if (i % BATCH == BATCH - 1)
                REQUIRE_OK(kiln_txn_commit(txn));
        }
        OK(kiln_close(db));
        simdisk_capacity(disk, simdisk_used(disk));
        db = opened(disk);
    }
    CHECK_EQ(keys_of(db), 0);
    OK(kiln_close(db));
    simdisk_free(disk);
}

enum { KEYS = 30 };

static void
survivor_verify(struct simdisk *disk)
{
    kiln_db *db = opened(disk);

    CHECK_EQ(keys_of(db), KEYS);
    change(db, KEYS, KEYS + 1, VALUE_BYTES);
    OK(kiln_close(db));
    db = opened(disk);
    CHECK_EQ(keys_of(db), KEYS + 1);
    OK(kiln_close(db));
    CHECK(simdisk_used(disk) < 400 << 10);
    simdisk_free(disk);
}

static void
crash_here(void *context, struct simdisk *disk, uint64_t step)
{
    for (unsigned policy = 0; policy < SIMDISK_POLICIES; policy++) {
        struct simdisk *clone = simdisk_clone(disk, step);
        simdisk_crash_as(clone, (enum simdisk_policy)policy, ftk_random_next(context));
        survivor_verify(clone);
    }
}

static void
the_power_may_fail_at_each_step_of_the_close(void)
{
    struct ftk_random random = test_random();
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = opened(disk);

    change(db, 0, KEYS, VALUE_BYTES);
    simdisk_hook(disk, crash_here, &random);
    OK(kiln_close(db));
    simdisk_hook(disk, NULL, NULL);
    survivor_verify(disk);
}

static void
each_call_of_the_close_may_fail(void)
{
    bool hit = true;

    for (uint64_t nth = 1; hit; nth++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = opened(disk);

        change(db, 0, KEYS, VALUE_BYTES);
        simdisk_fail(disk, SIMDISK_ANY, (nth + 1) / 2, 1, nth % 2 ? EIO : ENOSPC);
        (void)kiln_close(db);
        hit = simdisk_failed(disk) > 0;
        simdisk_fail_clear(disk);
        survivor_verify(disk);
    }
}

TEST_MAIN("engine_small", TEST(a_small_database_stays_small_over_many_opens),
          TEST(the_log_of_64_mib_is_not_kept),
          TEST(a_record_that_is_longer_than_the_short_segment_is_replayed),
          TEST(all_can_be_deleted_on_a_disk_that_has_filled_up_since),
          TEST(the_two_segments_that_a_close_leaves_take_turns_on_a_full_disk),
          TEST(the_power_may_fail_at_each_step_of_the_close), TEST(each_call_of_the_close_may_fail))
