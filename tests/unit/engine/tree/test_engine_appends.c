/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_appends.c -- the paths of a bulk load: ascending batches, and
 * the layers of an index.
 */
#include "engine/tree/layers/layers_testing.h"
#include "ftk/bytes_short.h"
#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 6000, KEY_BYTES = 300, VALUE_BYTES = 200, BATCH_MAX = 700 };

static uint8_t key_bytes[KEYS][KEY_BYTES], value_bytes[KEYS + VALUE_BYTES];
static kiln_slice keys[KEYS], values[KEYS];

static void
short_copies_and_comparisons_match_the_library(void)
{
    uint8_t a[48], b[48];

    for (size_t size = 0; size <= 40; size++) {
        for (size_t i = 0; i < sizeof(a); i++)
            a[i] = (uint8_t)(i + 1);
        memset(b, 0, sizeof(b));
        CHECK(ftk_short_copy(b, a, size) == b + size && memcmp(a, b, size) == 0 && b[size] == 0);
        CHECK(!ftk_short_below(a, size, b, size));
        CHECK(ftk_short_below(a, size, b, size + 1) && !ftk_short_below(b, size + 1, a, size));
        for (size_t at = 0; at < size; at++) {
            b[at] += 128;
            CHECK(ftk_short_below(a, size + 1, b, size) && !ftk_short_below(b, size, a, size + 1));
            b[at] -= 128;
        }
    }
}

/* Ascending keys whose shared prefix and lengths change, on both sides of each length encoding. */
static void
entries_make(struct ftk_random *random, uint32_t key_max, uint32_t value_max)
{
    for (size_t i = 0; i < sizeof(value_bytes); i++)
        value_bytes[i] = (uint8_t)ftk_random_below(random, 256);
    for (uint32_t i = 0; i < KEYS; i++) {
        const uint32_t shared = i / 500 % 4 * 3;

        memset(key_bytes[i], 'k', KEY_BYTES);
        key_bytes[i][0] = (uint8_t)(i / 500);
        key_bytes[i][1 + shared] = (uint8_t)(i % 500 / 100);
        key_bytes[i][2 + shared] = (uint8_t)(i % 100);
        keys[i] = (kiln_slice){key_bytes[i], 3 + shared + ftk_random_below(random, key_max)};
        values[i] = (kiln_slice){value_bytes + i, ftk_random_below(random, value_max)};
    }
}

static void
entries_check(kiln_db *db, kiln_coll coll)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_slice value;
    uint64_t count;

    OK(kiln_coll_count(txn, coll, &count));
    CHECK_EQ(count, KEYS);
    for (uint32_t i = 0; i < KEYS; i++) {
        REQUIRE_OK(kiln_get(txn, coll, keys[i].data, keys[i].size, &value));
        REQUIRE(value.size == values[i].size);
        REQUIRE(value.size == 0 || memcmp(value.data, values[i].data, value.size) == 0);
    }
    kiln_txn_abort(txn);
    engine_check(db);
}

static void
ascending_batches_are_stored_and_replayed(void)
{
    static const uint32_t sizes[][2] = {{1, 1}, {8, 40}, {280, 3}, {3, VALUE_BYTES}};
    struct ftk_random random;

    ftk_random_seed(&random, test_seed());
    for (size_t round = 0; round < sizeof(sizes) / sizeof(*sizes); round++) {
        struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
        kiln_db *db = engine_open(disk, KILN_CREATE);
        kiln_coll coll = 0;

        entries_make(&random, sizes[round][0], sizes[round][1]);
        for (size_t at = 0, count, done; at < KEYS; at += count) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);

            coll = engine_coll(txn, "c");
            count = 1 + ftk_random_below(&random, KEYS - at < BATCH_MAX ? KEYS - at : BATCH_MAX);
            OK(kiln_put_many(txn, coll, keys + at, values + at, count, KILN_PUT_INSERT, &done));
            CHECK_EQ(done, count);
            OK(kiln_txn_commit(txn));
        }
        entries_check(db, coll);
        db_abandon(db);
        db = engine_open(disk, 0);
        entries_check(db, coll);
        engine_end(disk, db);
    }
}

static void
a_repeated_key_is_not_appended_twice(void)
{
    static const kiln_slice repeated[] = {{"a", 1}, {"b", 1}, {"c", 1}, {"c", 1}, {"d", 1}};
    static const kiln_slice numbers[] = {{"1", 1}, {"2", 1}, {"3", 1}, {"4", 1}, {"5", 1}};
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "c");
    uint64_t count;

    OK(kiln_put_many(txn, coll, repeated, numbers, 5, KILN_PUT_REPLACE, NULL));
    OK(kiln_coll_count(txn, coll, &count));
    CHECK_EQ(count, 4);
    CHECK(engine_value_is(txn, coll, "c", "4"));
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

/* Load an index that fits the cache, and return its layers. */
static uint64_t
index_load(uint64_t multiplier, bool reads)
{
    enum { RECORDS = 70000, PER_TXN = 100 };
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_index_part part = {0};
    kiln_record *record;
    kiln_index index;
    uint64_t layers;

    OK(kiln_field_define(txn, "n", KILN_BYTES, &part.field));
    OK(kiln_container_define(txn, "c", &options.container));
    options.name = "i";
    options.parts = &part;
    options.part_count = 1;
    OK(kiln_index_define(txn, &options, &index));
    REQUIRE_OK(kiln_record_new(&record));
    for (uint64_t i = 1; i <= RECORDS; i++) {
        uint8_t bytes[32] = {0};

        ftk_put_be64(bytes, i * multiplier);
        kiln_record_clear(record);
        OK(kiln_record_bytes(record, part.field, bytes, sizeof(bytes)));
        OK(kiln_record_add(txn, options.container, record, NULL));
        if (i % PER_TXN != 0)
            continue;
        OK(kiln_txn_commit(txn));
        txn = engine_begin(db, KILN_WRITE);
        if (reads) {
            kiln_index_cursor *cursor;
            uint64_t id;

            REQUIRE_OK(kiln_index_cursor_open(txn, index, NULL, 0, &cursor));
            OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
            kiln_index_cursor_close(cursor);
        }
    }
    kiln_txn_abort(txn);
    kiln_record_free(record);
    layers = engine_stat(db).layers;
    engine_end(disk, db);
    return layers;
}

/* Put keys between those of a collection, each after so many gets.  Returns its layers. */
static uint64_t
scattered_load(kiln_db *db, uint64_t count, uint64_t gets, size_t size)
{
    static const uint8_t value[1000];
    static uint64_t draws;
    kiln_slice found;
    uint8_t key[9] = {0};

    for (unsigned commits = 0; commits < 40; commits++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");

        for (uint64_t i = 0; i < 100 * (gets + 1); i++) {
            engine_key(ftk_random_at(test_seed(), draws++) % count, key);
            if (i % (gets + 1) < gets)
                OK(kiln_get(txn, coll, key, 8, &found));
            else
                OK(kiln_put(txn, coll, key, sizeof(key), value, size, 0));
        }
        OK(kiln_txn_commit(txn));
    }
    return engine_stat(db).layers;
}

static void
only_a_large_unread_collection_gets_layers_in_the_cache(void)
{
    const uint64_t step = 1 << 17; /* keys, in 128 MiB of leaves */
    const uint64_t limit = cache_limit(), before = layers_test_seed;
    struct simdisk *disk = simdisk_new(NULL);

    OK(kiln_cache_limit(UINT64_C(4) << 30));
    layers_test_seed = 0;

    kiln_db *db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);

    for (uint64_t count = 0; count < 4 * step; count += step) {
        if (count == 3 * step)
            CHECK_EQ(scattered_load(db, count, 0, 700), 0);

        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(engine_series(txn, engine_coll(txn, "c"), count, count + step, 900));
        OK(kiln_txn_commit(txn));
    }
    CHECK_EQ(scattered_load(db, 4 * step, 3, 700), 0);
    CHECK(scattered_load(db, 4 * step, 0, 700) > 0);
    db_abandon(db);
    simdisk_free(disk);
    layers_test_seed = before;
    OK(kiln_cache_limit(limit));
}

static void
pairs_that_leave_leaves_sparse_get_layers_sooner(void)
{
    const uint64_t count = 1 << 17; /* keys, in 128 MiB of leaves */
    const uint64_t limit = cache_limit(), before = layers_test_seed;
    struct simdisk *disk = simdisk_new(NULL);

    OK(kiln_cache_limit(UINT64_C(4) << 30));
    layers_test_seed = 0;

    kiln_db *db = engine_open(disk, KILN_CREATE | KILN_EXTERNAL_LOG);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, "c"), 0, count, 900));
    OK(kiln_txn_commit(txn));
    CHECK_EQ(scattered_load(db, count, 0, 700), 0);
    CHECK(scattered_load(db, count, 0, 1000) > 0);
    db_abandon(db);
    simdisk_free(disk);
    layers_test_seed = before;
    OK(kiln_cache_limit(limit));
}

static void
only_an_unread_index_with_scattered_keys_gets_layers_early(void)
{
    const uint64_t limit = cache_limit(), before = layers_test_seed;
    const uint64_t scattered = UINT64_C(0x9e3779b97f4a7c15);

    OK(kiln_cache_limit(24 << 20));
    layers_test_seed = 0;
    CHECK(index_load(scattered, false) > 0);
    CHECK_EQ(index_load(scattered, true), 0);
    CHECK_EQ(index_load(1, false), 0);
    layers_test_seed = before;
    OK(kiln_cache_limit(limit));
}

TEST_MAIN("engine_appends", TEST(short_copies_and_comparisons_match_the_library),
          TEST(ascending_batches_are_stored_and_replayed),
          TEST(a_repeated_key_is_not_appended_twice),
          TEST(only_a_large_unread_collection_gets_layers_in_the_cache),
          TEST(pairs_that_leave_leaves_sparse_get_layers_sooner),
          TEST(only_an_unread_index_with_scattered_keys_gets_layers_early))
