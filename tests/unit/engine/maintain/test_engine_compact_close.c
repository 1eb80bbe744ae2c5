/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/maintain/test_engine_compact_close.c -- a close after heavy random writes. */
#include "tests/unit/engine/maintain/compact_testing.h"

enum { KEYS = 120000, VALUE_BYTES = 300, BATCH = 1000, DATA_BYTES = KEYS * (8 + VALUE_BYTES) };

static kiln_db *
roomy_open(struct simdisk *disk, uint32_t flags)
{
    kiln_options options = engine_options(flags == KILN_SECONDARY ? flags : flags | KILN_CREATE);
    kiln_db *db = NULL;

    options.cache_bytes = UINT64_C(1) << 30;
    options.rfl_bytes_max = options.dirty_bytes_max = options.cache_bytes / 2;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    return db;
}

static void
keys_put(kiln_db *db, uint64_t count)
{
    uint8_t key[8], value[VALUE_BYTES] = {0};

    for (uint64_t first = 0; first < count; first += BATCH) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");

        for (uint64_t i = first; i < first + BATCH; i++) {
            engine_key(ftk_random_at(1, i), key);
            ftk_put_le64(value, i);
            REQUIRE_OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        }
        REQUIRE_OK(kiln_txn_commit(txn));
    }
}

/* Frees the disk. */
static void
keys_check(struct simdisk *disk)
{
    kiln_db *db = roomy_open(disk, KILN_NO_COMPACT | KILN_REPLAY_FIRST);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const kiln_coll coll = engine_coll(txn, "c");
    kiln_slice value;
    uint8_t key[8];

    for (uint64_t i = 0; i < KEYS; i++) {
        engine_key(ftk_random_at(1, i), key);
        REQUIRE_OK(kiln_get(txn, coll, key, sizeof(key), &value));
        REQUIRE(value.size == VALUE_BYTES && ftk_get_le64(value.data) == i);
    }
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

/* The size of the file, relative to its keys and values. */
static uint64_t
percent_after_close(struct simdisk *disk, kiln_db *db)
{
    OK(kiln_close(db));
    return 100 * data_bytes(disk) / DATA_BYTES;
}

static void
a_close_packs_a_random_load_and_later_updates(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, 0);

    keys_put(db, KEYS);
    CHECK(percent_after_close(disk, db) < 125);
    db = roomy_open(disk, 0);
    keys_put(db, KEYS / 5); /* copies most leaves, but leaves the file more than half full */
    CHECK(percent_after_close(disk, db) < 125);
    keys_check(disk);
}

static void
a_short_open_does_not_pay_for_an_earlier_one(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, KILN_NO_COMPACT);
    uint64_t percent;

    keys_put(db, KEYS);
    OK(kiln_checkpoint(db));
    keys_put(db, KEYS / 5);
    percent = percent_after_close(disk, db);
    CHECK(percent > 230);
    db = roomy_open(disk, 0);
    keys_put(db, BATCH);
    CHECK(percent_after_close(disk, db) >= percent - 5);
    keys_check(disk);
}

static void
filling_a_small_part_does_not_enlarge_the_file(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, 0);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, "ascending"), 0, KEYS / 4, VALUE_BYTES));
    OK(kiln_txn_commit(txn));
    keys_put(db, KEYS / 2);
    OK(kiln_checkpoint(db));
    CHECK(percent_after_close(disk, db) < 95);
    simdisk_free(disk);
}

static uint64_t
percent_with_few_loose_leaves(uint32_t flags)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, flags);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, "ascending"), 0, KEYS, VALUE_BYTES));
    OK(kiln_txn_commit(txn));
    keys_put(db, KEYS / 10);
    OK(kiln_checkpoint(db));

    const uint64_t percent = percent_after_close(disk, db);
    simdisk_free(disk);
    return percent;
}

/* This gap is too small to be closed for its own sake. */
static void
a_small_gap_is_closed_after_a_fill(void)
{
    CHECK(percent_with_few_loose_leaves(0) < percent_with_few_loose_leaves(KILN_NO_COMPACT));
}

static void
a_close_rewrites_nothing_that_a_secondary_holds(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, 0), *secondary;
    uint64_t bytes;

    keys_put(db, KEYS);
    OK(kiln_checkpoint(db));
    secondary = roomy_open(disk, KILN_SECONDARY);
    bytes = data_bytes(disk);
    OK(kiln_close(db));
    CHECK(data_bytes(disk) <= bytes);
    OK(kiln_close(secondary));
    keys_check(disk);
}

struct cuts {
    struct simdisk *disks[6];
    struct ftk_random random;
    uint64_t steps;
};

/* Keeps a uniform sample of the disk's states. */
static void
cut_sample(void *context, struct simdisk *disk, uint64_t step)
{
    struct cuts *cuts = context;

    cuts->steps++;
    for (size_t i = 0; i < sizeof(cuts->disks) / sizeof(cuts->disks[0]); i++) {
        if (ftk_random_below(&cuts->random, cuts->steps) != 0)
            continue;
        simdisk_free(cuts->disks[i]);
        cuts->disks[i] = simdisk_clone(disk, step);
    }
}

static void
a_power_cut_during_that_close_loses_nothing(void)
{
    struct cuts cuts = {.random = test_random()};
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, 0);

    keys_put(db, KEYS * 3 / 4);
    OK(kiln_checkpoint(db));
    keys_put(db, KEYS);
    simdisk_hook(disk, cut_sample, &cuts);
    CHECK(percent_after_close(disk, db) < 125);
    simdisk_free(disk);
    for (size_t i = 0; i < sizeof(cuts.disks) / sizeof(cuts.disks[0]); i++) {
        simdisk_crash(cuts.disks[i], test_seed() + i);
        keys_check(cuts.disks[i]);
    }
}

static void
a_full_disk_does_not_fail_that_close(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = roomy_open(disk, 0);

    keys_put(db, KEYS);
    OK(kiln_checkpoint(db));
    simdisk_capacity(disk, simdisk_used(disk));
    OK(kiln_close(db));
    keys_check(disk);
}

TEST_MAIN("engine_compact_close", TEST(a_close_packs_a_random_load_and_later_updates),
          TEST(a_short_open_does_not_pay_for_an_earlier_one),
          TEST(filling_a_small_part_does_not_enlarge_the_file),
          TEST(a_small_gap_is_closed_after_a_fill),
          TEST(a_close_rewrites_nothing_that_a_secondary_holds),
          TEST(a_power_cut_during_that_close_loses_nothing),
          TEST(a_full_disk_does_not_fail_that_close))
