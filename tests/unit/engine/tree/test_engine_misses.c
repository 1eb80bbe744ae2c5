/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_misses.c -- how often readers and writers wait for the device
 * at several times the cache, and how much they read.
 */
#include <errno.h>

#include "engine/tree/layers/layers_testing.h"
#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { CACHE = 4 << 20, DATA_BYTES = 6 * CACHE, SCANS = 200, VALUE_MAX = 4096 };

static struct {
    struct simdisk *disk;
    kiln_db *db;
    kiln_coll coll;
    uint64_t keys, seed;
    size_t size; /* of a value */
    struct ftk_random random;
} world;

struct cost {
    uint64_t waits, pages;
};

static uint64_t
draw(uint64_t bound)
{
    return ftk_random_below(&world.random, bound);
}

static struct cost
cost_since(struct cost before)
{
    const kiln_stat stat = engine_stat(world.db);

    return (struct cost){stat.stalls[KILN_STALL_READ].waits - before.waits,
                         stat.cache_misses + stat.cache_ahead - before.pages};
}

static struct cost
cost_now(void)
{
    return cost_since((struct cost){0});
}

/* The value begins and ends with its key. */
static void
key_put(kiln_txn *txn, uint64_t i)
{
    static uint8_t value[VALUE_MAX];

    engine_key(i, value);
    engine_key(i, value + world.size - 8);
    OK(kiln_put(txn, world.coll, value, 8, value, world.size, KILN_PUT_REPLACE));
}

/* The n-th key is n * stride modulo their number. */
static void
keys_put(uint64_t stride, uint64_t per_txn)
{
    for (uint64_t i = 0; i < world.keys;) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        world.coll = engine_coll(txn, "c");
        for (const uint64_t end = i + per_txn; i < end && i < world.keys; i++)
            key_put(txn, i * stride % world.keys);
        OK(kiln_txn_commit(txn));
    }
}

static void
world_begin(size_t size)
{
    kiln_options options = engine_options(KILN_CREATE);

    world.seed = layers_test_seed;
    layers_test_seed = 0;
    world.size = size;
    world.keys = DATA_BYTES / size;
    ftk_random_seed(&world.random, test_seed());
    OK(kiln_cache_limit(CACHE));
    options.durability = KILN_LAZY;
    world.disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(world.disk, &options, &world.db));
}

static void
world_fill(size_t size)
{
    world_begin(size);
    keys_put(1, 200);
    OK(kiln_checkpoint(world.db));
}

static void
world_end(void)
{
    engine_end(world.disk, world.db);
    layers_test_seed = world.seed;
}

enum { BACKWARD = 1, BOUNDED = 2, SPARSE = 4 /* asks for every third value */ };

static void
item_check(kiln_cursor *cursor, uint64_t i)
{
    kiln_slice key, value;

    REQUIRE_OK(kiln_cursor_item(cursor, &key, &value));
    CHECK(ftk_get_be64(key.data) == i && value.size == world.size &&
          ftk_get_be64(value.data) == i &&
          ftk_get_be64((const uint8_t *)value.data + value.size - 8) == i);
}

static void
scan(uint64_t length, unsigned how)
{
    const uint64_t from = draw(world.keys - length);
    kiln_txn *txn = engine_begin(world.db, KILN_READ);
    uint8_t low[8], last[8], high[8];
    kiln_cursor *cursor;

    engine_key(from, low);
    engine_key(from + length - 1, last);
    engine_key(from + length, high);
    OK(kiln_cursor_open(txn, world.coll, 0, &cursor));
    if (how & BOUNDED)
        OK(kiln_cursor_bounds(cursor, (kiln_slice){low, 8}, (kiln_slice){high, 8}));
    OK(how & BACKWARD ? kiln_cursor_seek_before(cursor, last, 8)
                      : kiln_cursor_seek(cursor, low, 8));
    for (uint64_t i = 0; i < length; i++) {
        if (i > 0)
            OK(how & BACKWARD ? kiln_cursor_prev(cursor) : kiln_cursor_next(cursor));
        if (!(how & SPARSE) || i % 3 == 0)
            item_check(cursor, how & BACKWARD ? from + length - 1 - i : from + i);
    }
    kiln_txn_abort(txn);
}

/* Scans of up to so many keys stay within these waits and pages, for each ten scans. */
static void
scans_cost(uint64_t length_max, unsigned how, struct cost most)
{
    const struct cost before = cost_now();
    struct cost cost;

    for (unsigned i = 0; i < SCANS; i++)
        scan(1 + draw(length_max), how);
    cost = cost_since(before);
    CHECK_MSG(cost.waits * 10 <= most.waits * SCANS && cost.pages * 10 <= most.pages * SCANS,
              "scans of up to %u keys, form %u: %.1f waits and %.1f pages each",
              (unsigned)length_max, how, (double)cost.waits / SCANS, (double)cost.pages / SCANS);
}

/* A scan has 13 leaves on average. */
static void
short_scans_read_their_leaves_together(void)
{
    world_fill(900);
    scans_cost(100, 0, (struct cost){30, 180});
    scans_cost(100, BACKWARD, (struct cost){30, 180});
    world_end();
}

static void
seeks_read_one_leaf_after_the_scans_have_ended(void)
{
    world_fill(900);
    scans_cost(100, 0, (struct cost){30, 180});
    scans_cost(1, 0, (struct cost){12, 17});
    scans_cost(1, 0, (struct cost){12, 12});
    world_end();
}

static void
no_leaf_beyond_the_bounds_is_read(void)
{
    world_fill(900);
    for (unsigned round = 0; round < 20; round++) {
        struct cost before;

        for (unsigned i = 0; i < 8; i++)
            scan(100, 0);
        before = cost_now();
        scan(4, BOUNDED | (round % 2 == 0 ? BACKWARD : 0));
        CHECK(cost_since(before).pages <= 4); /* two leaves, and pages above them */
    }
    world_end();
}

static void
a_long_scan_reads_more_and_more(void)
{
    struct cost before;

    world_fill(900);
    before = cost_now();
    scan(world.keys - 1, 0);
    CHECK(cost_since(before).waits * 20 < cost_since(before).pages);
    world_end();
}

static void
short_scans_read_large_values_together(void)
{
    world_fill(4000);
    scans_cost(100, 0, (struct cost){70, 700});
    scans_cost(100, BACKWARD, (struct cost){70, 700});
    scans_cost(100, SPARSE, (struct cost){200, 220});
    world_end();
}

/* The needed leaf is then read alone. */
static void
a_failed_read_of_several_leaves_is_no_error(void)
{
    world_fill(900);
    scans_cost(100, 0, (struct cost){30, 180});
    for (unsigned failed = 0, tries = 0; failed < 5; tries++) {
        kiln_txn *txn = engine_begin(world.db, KILN_READ);
        const uint64_t i = draw(world.keys), ahead = engine_stat(world.db).cache_ahead;
        kiln_cursor *cursor;
        kiln_status rc;
        uint8_t key[8];

        REQUIRE(tries < 100);
        engine_key(i, key);
        OK(kiln_cursor_open(txn, world.coll, 0, &cursor));
        simdisk_fail(world.disk, SIMDISK_READ, 1, 1, EIO);
        rc = kiln_cursor_seek(cursor, key, 8);
        simdisk_fail_clear(world.disk);
        if (engine_stat(world.db).cache_ahead > ahead) {
            OK(rc);
            item_check(cursor, i);
            failed++;
        }
        kiln_txn_abort(txn);
        scan(100, 0);
    }
    world_end();
}

static void
key_get(kiln_txn *txn, uint64_t i)
{
    uint8_t key[8], byte;
    size_t size;

    engine_key(i, key);
    OK(kiln_value_read(txn, world.coll, key, 8, 0, &byte, 1, &size));
}

/* Between two uses of the 100 favourites, other gets read more pages than the cache has. */
static void
pages_that_are_used_often_outlast_those_used_once(void)
{
    struct cost before;
    kiln_txn *txn;

    world_fill(900);
    txn = engine_begin(world.db, KILN_READ);
    for (unsigned i = 0; i < 12000; i++)
        key_get(txn, i % 3 == 0 ? (uint64_t)(i / 3 % 100) * 200 : draw(world.keys));
    for (unsigned i = 0; i < 4000; i++)
        key_get(txn, draw(world.keys));
    before = cost_now();
    for (unsigned i = 0; i < 100; i++)
        key_get(txn, (uint64_t)i * 200);
    CHECK_MSG(cost_since(before).pages < 10, "%u misses", (unsigned)cost_since(before).pages);
    kiln_txn_abort(txn);

    txn = engine_begin(world.db, KILN_WRITE); /* the copies of their leaves are hot too */
    for (unsigned i = 0; i < 100; i++)
        key_put(txn, (uint64_t)i * 200);
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(world.db));
    txn = engine_begin(world.db, KILN_READ);
    for (unsigned i = 0; i < 4000; i++)
        key_get(txn, draw(world.keys));
    before = cost_now();
    for (unsigned i = 0; i < 100; i++)
        key_get(txn, (uint64_t)i * 200);
    CHECK_MSG(cost_since(before).pages < 10, "%u misses", (unsigned)cost_since(before).pages);
    kiln_txn_abort(txn);
    world_end();
}

/* One commit for each put, so that no batch overlaps the reads. */
static void
scattered_puts_of_any_size_stop_reading_their_leaves(void)
{
    static const size_t sizes[] = {1000, 1024};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct cost before = {0};

        world_fill(sizes[i]);
        for (unsigned put = 0; put < 8000; put++) {
            kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

            key_put(txn, draw(world.keys));
            OK(kiln_txn_commit(txn));
            before = put == 4000 ? cost_now() : before;
        }
        CHECK_MSG(cost_since(before).waits < 1000, "values of %zu bytes: %u waits in 4,000 puts",
                  sizes[i], (unsigned)cost_since(before).waits);
        world_end();
    }
}

static void
everything_check(void)
{
    scan(world.keys - 1, 0);
    engine_check(world.db);
}

/* A scan of 50 values reads about 18 pages.  In the order of the puts, it would read about 55. */
static void
merges_put_values_in_key_order(void)
{
    world_begin(1100);
    keys_put(7919, 50);
    everything_check();
    OK(kiln_settle(world.db, NULL, NULL));
    scans_cost(100, 0, (struct cost){50, 220});
    everything_check();
    keys_put(7901, 50); /* so that merges meet hidden values too */
    OK(kiln_settle(world.db, NULL, NULL));
    world.db = engine_reopen(world.disk, world.db);
    everything_check();
    world_end();
}

/* Nearly every scan waits for one read of the base, and the layers add little to that. */
static void
scans_that_wait_anyway_keep_the_layers(void)
{
    uint64_t without = 0;

    world_fill(100);
    for (unsigned put = 0; put < 3500; put++) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        key_put(txn, draw(world.keys));
        OK(kiln_txn_commit(txn));
        for (unsigned i = 0; i < 60 && put >= 3000; i++)
            scan(1 + draw(20), 0);
        without += put >= 3000 && (engine_stat(world.db).layers == 0 ||
                                   world.db->merger.usage[world.coll % USAGE_SLOTS].draining);
    }
    CHECK_EQ(without, 0);
    world_end();
}

TEST_MAIN("engine_misses", TEST(short_scans_read_their_leaves_together),
          TEST(seeks_read_one_leaf_after_the_scans_have_ended),
          TEST(no_leaf_beyond_the_bounds_is_read), TEST(a_long_scan_reads_more_and_more),
          TEST(short_scans_read_large_values_together),
          TEST(a_failed_read_of_several_leaves_is_no_error), TEST(merges_put_values_in_key_order),
          TEST(scans_that_wait_anyway_keep_the_layers),
          TEST(pages_that_are_used_often_outlast_those_used_once),
          TEST(scattered_puts_of_any_size_stop_reading_their_leaves))
