/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn: a large transaction of random puts writes its data a few times at most. */
#include "tests/unit/engine/engine_testing.h"

enum { CACHE_BYTES = 16 << 20, VALUE_BYTES = 112, PAIR_BYTES = 8 + VALUE_BYTES };

struct cost {
    uint64_t before_commit, total; /* bytes of pages that were written */
    uint64_t dirty_max;
};

static struct cost
random_puts_cost(uint64_t bytes, bool reads)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = engine_options(KILN_CREATE);
    uint8_t key[8], value[VALUE_BYTES] = {0};
    struct cost cost = {0};
    kiln_slice found;
    kiln_db *db;

    options.cache_bytes = CACHE_BYTES;
    OK(engine_try_open(disk, &options, &db));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "c");
    const uint64_t first = engine_stat(db).io_write_bytes;

    for (uint64_t i = 0; i < bytes / PAIR_BYTES; i++) {
        ftk_put_be64(key, ftk_random_at(1, i));
        if (reads)
            CHECK_EQ(kiln_get(txn, coll, key, sizeof(key), &found), KILN_NOTFOUND);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        if (i % 256 == 0 && engine_stat(db).cache_dirty_bytes > cost.dirty_max)
            cost.dirty_max = engine_stat(db).cache_dirty_bytes;
    }
    cost.before_commit = engine_stat(db).io_write_bytes - first;
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    cost.total = engine_stat(db).io_write_bytes - first;
    engine_end(disk, db);
    return cost;
}

static void
pages_within_half_of_the_cache_are_written_once(void)
{
    const uint64_t bytes = CACHE_BYTES / 4; /* its leaves take three eighths */
    const struct cost cost = random_puts_cost(bytes, false);

    CHECK_EQ(cost.before_commit, 0);
    CHECK(cost.total < 2 * bytes);
}

/* A collection that is read often, and misses no page, would otherwise get none. */
static void
spilling_starts_layers(void)
{
    const uint64_t bytes = CACHE_BYTES / 2;
    const struct cost cost = random_puts_cost(bytes, true);

    CHECK(cost.before_commit > 0);
    CHECK_MSG(cost.total < 4 * bytes, "%llu bytes", (unsigned long long)cost.total);
}

/* Merges free dirty pages, which delays a spill.  Readers still keep their part of the cache. */
static void
dirty_pages_stay_near_the_share(void)
{
    const uint64_t bytes = (uint64_t)2 * CACHE_BYTES;
    const struct cost cost = random_puts_cost(bytes, false);

    CHECK_MSG(cost.dirty_max < (uint64_t)CACHE_BYTES / 8 * 5, "%llu",
              (unsigned long long)cost.dirty_max);
    CHECK_MSG(cost.total < 4 * bytes, "%llu bytes", (unsigned long long)cost.total);
    CHECK(random_puts_cost(CACHE_BYTES, true).dirty_max < (uint64_t)CACHE_BYTES / 8 * 5);
}

TEST_MAIN("engine_spill_bytes", TEST(pages_within_half_of_the_cache_are_written_once),
          TEST(spilling_starts_layers), TEST(dirty_pages_stay_near_the_share))
