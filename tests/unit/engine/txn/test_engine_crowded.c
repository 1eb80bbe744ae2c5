/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/txn/test_engine_crowded.c -- a cache nearly full of what readers keep: every
 * call goes on, or says KILN_NOMEM; none pushes out its own pages for ever.
 */
#include <stdlib.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "tests/unit/engine/engine_testing.h"

enum { KEYS = 60000, VALUE = 300, READERS_MAX = 3000 };

static struct simdisk *disk;
static kiln_db *db;
static kiln_coll coll;

/* KEYS small values, and four large ones of an eighth of the cache. */
static void
begin(uint32_t page_bytes, uint64_t cache_bytes)
{
    kiln_options options = engine_options(KILN_CREATE);
    uint8_t *large = calloc(1, cache_bytes / 8);
    kiln_txn *txn;

    disk = simdisk_new(NULL);
    options.page_bytes = page_bytes;
    options.cache_bytes = cache_bytes;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    OK(engine_series(txn, coll, 0, KEYS, VALUE));
    for (char name = 'a'; name <= 'd'; name++)
        OK(kiln_put(txn, coll, &name, 1, large, cache_bytes / 8, 0));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    free(large);
}

static void
end(void)
{
    engine_end(disk, db);
    OK((ftk_status)kiln_cache_limit(64u << 20));
}

static const struct {
    uint32_t page_bytes;
    uint64_t cache_bytes;
} sizes[] = {{4096, 4 << 20}, {16384, 4 << 20}, {65536, 8 << 20}};
enum { SIZES = sizeof sizes / sizeof sizes[0] };

/* The n-th of keys that lie far from each other. */
static void
far_key(unsigned n, uint8_t key[8])
{
    engine_key((uint64_t)n * 7919 % KEYS, key);
}

static void
many_readers_of_one_leaf_each(unsigned size)
{
    static kiln_txn *readers[READERS_MAX];
    kiln_status rc = KILN_OK;
    kiln_slice value;
    unsigned count = 0;
    uint8_t key[8];

    begin(sizes[size].page_bytes, sizes[size].cache_bytes);
    while (rc == KILN_OK && count < READERS_MAX) {
        readers[count] = engine_begin(db, KILN_READ);
        far_key(count, key);
        rc = kiln_get(readers[count++], coll, key, 8, &value);
    }
    CHECK_EQ(rc, KILN_NOMEM);
    CHECK_MSG(count > sizes[size].cache_bytes / sizes[size].page_bytes / 2, "%u readers", count);
    for (unsigned i = 0; i < 20; i++) /* room again */
        kiln_txn_abort(readers[--count]);
    for (unsigned i = 0; i < 100; i++) {
        kiln_txn *txn = engine_begin(db, KILN_READ);
        far_key(i * 13, key);
        OK(kiln_get(txn, coll, key, 8, &value));
        kiln_txn_abort(txn);
    }
    while (count > 0)
        kiln_txn_abort(readers[--count]);
    end();
}

static void
gets_go_on_or_say_that_there_is_no_memory(void)
{
    for (unsigned size = 0; size < SIZES; size++)
        many_readers_of_one_leaf_each(size);
}

static void
cursors_go_on_or_say_that_there_is_no_memory(void)
{
    static kiln_cursor *cursors[READERS_MAX];
    kiln_status rc = KILN_OK;
    unsigned count = 0;
    kiln_txn *txn;
    uint8_t key[8];

    begin(4096, 4 << 20);
    txn = engine_begin(db, KILN_READ);
    while (rc == KILN_OK && count < READERS_MAX) {
        OK(kiln_cursor_open(txn, coll, 0, &cursors[count]));
        far_key(count, key);
        rc = kiln_cursor_seek(cursors[count++], key, 8);
    }
    CHECK_EQ(rc, KILN_NOMEM);
    CHECK_MSG(count > 500, "%u cursors", count);
    for (unsigned i = 0; i < count; i++)
        kiln_cursor_close(cursors[i]);
    kiln_txn_abort(txn);
    end();
}

static int
count_it(void *context, size_t index, kiln_slice value)
{
    (void)index;
    *(unsigned *)context += value.size == VALUE;
    return 0;
}

/* Six or seven eighths of the cache are pinned. */
static void
batches_go_on_beside_large_values(void)
{
    enum { BATCH = 200 };
    kiln_txn *readers[7], *txn;
    static uint8_t bytes[BATCH][8];
    kiln_slice keys[BATCH], value;

    for (unsigned size = 0; size < SIZES; size++)
        for (unsigned count = 5; count <= 6; count++) {
            unsigned got = 0;
            begin(sizes[size].page_bytes, sizes[size].cache_bytes);
            for (unsigned i = 0; i < count; i++) {
                char name = (char)('a' + i % 4);
                readers[i] = engine_begin(db, KILN_READ);
                OK(kiln_get(readers[i], coll, &name, 1, &value));
            }
            for (unsigned i = 0; i < BATCH; i++) {
                far_key(i, bytes[i]);
                keys[i] = (kiln_slice){bytes[i], 8};
            }
            txn = engine_begin(db, KILN_READ);
            OK(kiln_get_many(txn, coll, keys, BATCH, count_it, &got));
            CHECK_EQ(got, BATCH);
            kiln_txn_abort(txn);
            for (unsigned i = 0; i < count; i++)
                kiln_txn_abort(readers[i]);
            end();
        }
}

/* ---- threads --------------------------------------------------------------------------------- */

enum { THREADS = 16, GETS = 12 };

static _Atomic unsigned failed;

static void
read_large(void *context)
{
    unsigned number = *(const unsigned *)context;

    for (unsigned i = 0; i < GETS; i++) {
        char name = (char)('a' + (number + i) % 4);
        kiln_txn *txn = NULL;
        kiln_slice value;
        if (kiln_txn_begin(db, KILN_READ, &txn) != KILN_OK ||
            kiln_get(txn, coll, &name, 1, &value) != KILN_OK)
            atomic_fetch_add(&failed, 1);
        kiln_txn_abort(txn);
    }
}

/* Twice as much as there is room for is wanted at a time: one after the other has it. */
static void
readers_of_large_values_wait_for_each_other(void)
{
    struct ftk_thread threads[THREADS];
    unsigned numbers[THREADS];

    begin(4096, 16 << 20);
    atomic_store(&failed, 0);
    for (unsigned i = 0; i < THREADS; i++) {
        numbers[i] = i;
        threads[i] = (struct ftk_thread){0};
        REQUIRE_OK(ftk_thread_start(&threads[i], "reader", read_large, &numbers[i]));
    }
    for (unsigned i = 0; i < THREADS; i++)
        ftk_thread_join(&threads[i]);
    CHECK_EQ(atomic_load(&failed), 0);
    end();
}

TEST_MAIN("engine_crowded", TEST(gets_go_on_or_say_that_there_is_no_memory),
          TEST(cursors_go_on_or_say_that_there_is_no_memory),
          TEST(batches_go_on_beside_large_values),
          TEST(readers_of_large_values_wait_for_each_other))
