/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_excerpts.c -- gets that excerpts answer.
 * KILN_TEST_EXCERPTS=1 makes every other test program use them too.
 */
#include "cache/cache_testing.h"
#include "engine/tree/layers/layers_testing.h"
#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

enum { LIMIT_BYTES = 4 << 20, SMALL = 100, IN_SLABS = 1100 };

static struct simdisk *disk;
static kiln_db *db;
static kiln_coll coll;

static void
begin(bool forced, uint64_t keys, uint32_t size)
{
    kiln_txn *txn;

    cache_test_excerpts_force(forced);
    layers_test_seed = 0;
    OK(kiln_cache_limit(LIMIT_BYTES));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .logs_apart = true});
    db = engine_open(disk, KILN_CREATE | KILN_NO_COMPACT);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    OK(engine_series(txn, coll, 0, keys, size));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
}

static void
end(void)
{
    engine_end(disk, db);
    cache_test_excerpts_force(false);
}

static kiln_slice
value_of(kiln_txn *txn, uint64_t i)
{
    kiln_slice value;
    uint8_t key[8];

    engine_key(i, key);
    OK(kiln_get(txn, coll, key, sizeof(key), &value));
    return value;
}

static uint64_t
number_of(kiln_txn *txn, uint64_t i)
{
    return ftk_get_be64(value_of(txn, i).data);
}

static void
number_put(kiln_txn *txn, uint64_t i, uint64_t number, uint32_t size)
{
    uint8_t key[8], value[IN_SLABS] = {0};

    engine_key(i, key);
    ftk_put_be64(value, number);
    OK(kiln_put(txn, coll, key, sizeof(key), value, size, 0));
}

static uint64_t
hits(void)
{
    return engine_stat(db).cache_excerpt_hits;
}

/* Random gets of every `stride`-th key.  Returns the pages that they read. */
static uint64_t
gets_run(uint64_t count, uint64_t keys, uint64_t stride)
{
    static uint64_t draws;
    const uint64_t misses = engine_stat(db).cache_misses;
    kiln_txn *txn = engine_begin(db, KILN_READ);

    for (uint64_t n = 0; n < count; n++) {
        const uint64_t i = ftk_random_at(test_seed(), draws++) % (keys / stride) * stride;

        REQUIRE_EQ(number_of(txn, i), i);
    }
    kiln_txn_abort(txn);
    return engine_stat(db).cache_misses - misses;
}

/* Each hot key has its own page, and these are twice the cache. */
static void
hot_keys_stay(uint64_t keys, uint32_t size, uint64_t stride)
{
    begin(false, keys, size);
    (void)gets_run(30000, keys, stride);
    CHECK(gets_run(5000, keys, stride) < 1000);
    CHECK(hits() > 10000 && engine_stat(db).cache_excerpt_bytes > 0);
    CHECK(engine_stat(db).cache_used_bytes <= LIMIT_BYTES);
    OK(kiln_erase(db, NULL, NULL));
    CHECK_EQ(engine_stat(db).cache_excerpt_bytes, 0);
    end();
}

static void
hot_small_values_outlast_their_leaves_until_an_erase(void)
{
    hot_keys_stay(80000, SMALL, 40);
}

static void
hot_large_values_outlast_their_slabs_until_an_erase(void)
{
    hot_keys_stay(8000, IN_SLABS, 4);
}

static void
borrowed_values_stay(uint32_t size, uint64_t count)
{
    kiln_slice values[KILN_LENT_MAX], held;
    kiln_txn *txn;

    begin(true, 1000, size);
    txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < 1000; i += 5)
        (void)value_of(txn, i);
    const uint64_t before = hits();

    held = value_of(txn, 995);
    OK(kiln_hold(txn, held.data, held.size));
    for (uint64_t i = 0; i < 1000; i += 5)
        values[i / 5 % count] = value_of(txn, i);
    CHECK(hits() - before > 150);
    OK(kiln_cache_limit(64 << 20));
    OK(kiln_cache_limit(LIMIT_BYTES));
    for (uint64_t i = 1000 - 5 * count; i < 1000; i += 5)
        CHECK_EQ(ftk_get_be64(values[i / 5 % count].data), i);
    CHECK(held.size == size && ftk_get_be64(held.data) == 995);
    OK(kiln_release(txn, held.data, held.size));
    kiln_txn_abort(txn);
    end();
}

static void
values_are_borrowed_as_from_pages(void)
{
    borrowed_values_stay(SMALL, KILN_LENT_MAX);
    borrowed_values_stay(IN_SLABS, KILN_LENT_LARGE_MAX);
}

static void
parts_and_absent_keys_are_answered(void)
{
    uint8_t key[8], part[4];
    kiln_slice value;
    kiln_txn *txn;
    size_t size;

    begin(true, 1000, IN_SLABS);
    txn = engine_begin(db, KILN_READ);
    for (int round = 0; round < 2; round++) {
        const uint64_t before = hits();

        engine_key(777, key);
        OK(kiln_value_read(txn, coll, key, sizeof(key), 4, part, sizeof(part), &size));
        CHECK(size == sizeof(part) && ftk_get_be32(part) == 777);
        STATUS(kiln_get(txn, coll, key, sizeof(key) - 1, &value), KILN_NOTFOUND);
        if (round == 1)
            CHECK(hits() - before >= 3); /* the reference, the value, and the absence */
    }
    kiln_txn_abort(txn);
    end();
}

struct batch {
    kiln_txn *txn;
    kiln_slice values[20];
};

static int
value_hold(void *context, size_t index, kiln_slice value)
{
    struct batch *batch = context;

    batch->values[index] = value;
    return value.data != NULL && kiln_hold(batch->txn, value.data, value.size) != KILN_OK;
}

/* Its last key is absent. */
static void
batch_get(uint32_t size)
{
    enum { COUNT = 20, STRIDE = 200 };
    uint8_t bytes[COUNT][8];
    kiln_slice keys[COUNT];
    struct batch batch;

    begin(true, (uint64_t)(COUNT - 1) * STRIDE, size);
    for (uint64_t i = 0; i < COUNT; i++) {
        engine_key(i * STRIDE, bytes[i]);
        keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
    }
    for (int round = 0; round < 2; round++) {
        batch.txn = engine_begin(db, KILN_READ);
        const uint64_t before = hits();

        OK(kiln_get_many(batch.txn, coll, keys, COUNT, value_hold, &batch));
        CHECK(round == 0 || hits() - before >= COUNT);
        for (uint64_t i = 0; i < COUNT - 1; i++)
            CHECK(batch.values[i].size == size && ftk_get_be64(batch.values[i].data) == i * STRIDE);
        CHECK(batch.values[COUNT - 1].data == NULL);
        kiln_txn_abort(batch.txn);
    }
    end();
}

static void
a_batch_of_gets_is_answered(void)
{
    batch_get(SMALL);
    batch_get(IN_SLABS);
}

/* Its leaves are written early, get excerpts, and then change in place. */
static void
a_large_transaction_reads_its_own_changes(void)
{
    enum { KEYS = 40000 };
    kiln_txn *txn;

    begin(true, 1, SMALL);
    txn = engine_begin(db, KILN_WRITE);
    for (uint64_t round = 0; round < 3; round++) {
        for (uint64_t i = 0; i < KEYS; i++)
            number_put(txn, i, i + round, SMALL);
        for (uint64_t i = 0; i < (uint64_t)2 * KEYS; i += 100)
            REQUIRE_EQ(number_of(txn, i % KEYS), i % KEYS + round);
    }
    CHECK(hits() > 300);
    OK(kiln_txn_commit(txn));
    end();
}

/* The few pages of the collection take turns in the same ids. */
static void
reused_ids_show_their_new_contents(void)
{
    kiln_db *secondary;

    begin(true, 20, SMALL);
    secondary = engine_open(disk, KILN_SECONDARY);
    for (uint64_t round = 1; round < 40; round++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        number_put(txn, 7, round, round / 10 % 2 == 0 ? SMALL : IN_SLABS);
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
        OK(kiln_refresh(secondary));
        for (int i = 0; i < 4; i++) {
            txn = engine_begin(i % 2 == 0 ? db : secondary, KILN_READ);
            REQUIRE_EQ(number_of(txn, 7), round);
            kiln_txn_abort(txn);
        }
    }
    CHECK(hits() > 30 && engine_stat(secondary).cache_excerpt_hits > 30);
    OK(kiln_close(secondary));
    end();
}

TEST_MAIN("engine_excerpts", TEST(hot_small_values_outlast_their_leaves_until_an_erase),
          TEST(hot_large_values_outlast_their_slabs_until_an_erase),
          TEST(values_are_borrowed_as_from_pages), TEST(parts_and_absent_keys_are_answered),
          TEST(a_batch_of_gets_is_answered), TEST(a_large_transaction_reads_its_own_changes),
          TEST(reused_ids_show_their_new_contents))
