/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/compress/test_compress_space.c -- the reported space is that of the real pages.
 */
#include "tests/support/forced_encryption.h"
#include "tests/unit/engine/compress/compress_fixture.h"

enum { DATA_BYTES = 2 << 20, VALUE_BYTES_MAX = 100000 };

/* A third of each value is random.  Returns the pages that the values have added, in bytes. */
static uint64_t
loaded_bytes(const kiln_options *options, uint32_t mode, size_t size, kiln_compression_info *info)
{
    static uint8_t value[VALUE_BYTES_MAX];
    struct simdisk *disk = simdisk_new(NULL);
    struct space_stats space;
    uint64_t pages;
    uint8_t key[8];
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE_OK(engine_try_open(disk, options, &db));
    texts_commit(db, mode, 0, 0);
    OK(kiln_close(db));
    REQUIRE_OK(engine_try_open(disk, options, &db));
    space_stats(db->space, &space);
    pages = space.pages_live;
    txn = engine_begin(db, KILN_WRITE);
    for (uint64_t i = 0; i < DATA_BYTES / size; i++) {
        engine_key(i, key);
        compress_text(i, value, size);
        compress_noise(i, value, size / 3);
        OK(kiln_put(txn, texts_coll(txn), key, sizeof(key), value, size, 0));
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    OK(kiln_compact(db, NULL, NULL));
    space_stats(db->space, &space);
    pages = (space.pages_live - pages) * db->page_bytes;
    *info = texts_info(db, size % 200 == 0 ? KILN_MEASURE_ALL : KILN_MEASURE_SAMPLE);
    engine_end(disk, db);
    return pages;
}

static void
near_expect(uint64_t reported, uint64_t real, size_t size)
{
    CHECK_MSG(reported > real - real / 12 && reported < real + real / 12,
              "values of %zu bytes: %llu bytes are reported, and %llu used", size,
              (unsigned long long)reported, (unsigned long long)real);
}

static void
sizes_compare(const kiln_options *options)
{
    static const size_t sizes[] = {30, 200, 900, 1100, 2100, 3500, 4200, 9000, VALUE_BYTES_MAX};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        kiln_compression_info off, on;
        const uint64_t plain = loaded_bytes(options, KILN_COMPRESS_OFF, sizes[i], &off);
        const uint64_t stored = loaded_bytes(options, KILN_COMPRESS_ON, sizes[i], &on);

        CHECK_EQ(off.stored_space_bytes, off.plain_space_bytes);
        near_expect(off.plain_space_bytes, plain, sizes[i]);
        near_expect(on.plain_space_bytes, plain, sizes[i]);
        near_expect(on.stored_space_bytes, stored, sizes[i]);
    }
}

static void
the_reported_space_is_real_for_every_size(void)
{
    const kiln_options options = engine_options(KILN_CREATE);

    sizes_compare(&options);
}

static void
the_same_with_encryption_and_larger_pages(void)
{
    const kiln_secret secret = TEST_SECRET("space");
    kiln_options options = engine_options(KILN_CREATE);

    options.secret = &secret;
    options.page_bytes = 8192;
    sizes_compare(&options);
}

/* The sample's ranges have equally many leaves, so most of them have only the longer values. */
static void
a_sample_is_right_where_sizes_differ_between_ranges(void)
{
    enum { LONGER = 20000, SHORTER = 60000 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_compression_info all, sampled;

    OK(engine_series(txn, texts_coll(txn), 0, LONGER, 900));
    OK(engine_series(txn, texts_coll(txn), LONGER, LONGER + SHORTER, 20));
    OK(kiln_txn_commit(txn));
    all = texts_info(db, KILN_MEASURE_ALL);
    sampled = texts_info(db, KILN_MEASURE_SAMPLE);
    near_expect(sampled.plain_bytes, all.plain_bytes, 900);
    near_expect(sampled.plain_space_bytes, all.plain_space_bytes, 900);
    engine_end(disk, db);
}

static void
a_caller_with_the_shorter_struct_gets_only_its_fields(void)
{
    kiln_compression_info info = {.size = offsetof(kiln_compression_info, plain_space_bytes),
                                  .plain_space_bytes = 7};
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn;

    texts_commit(db, KILN_COMPRESS_ON, 0, 10);
    txn = engine_begin(db, KILN_READ);
    OK(kiln_coll_compression(txn, texts_coll(txn), KILN_MEASURE_ALL, &info));
    CHECK(info.plain_bytes == UINT64_C(10) * TEXT_BYTES && info.plain_space_bytes == 7);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

TEST_MAIN("compress_space", TEST(the_reported_space_is_real_for_every_size),
          TEST(the_same_with_encryption_and_larger_pages),
          TEST(a_sample_is_right_where_sizes_differ_between_ranges),
          TEST(a_caller_with_the_shorter_struct_gets_only_its_fields))
