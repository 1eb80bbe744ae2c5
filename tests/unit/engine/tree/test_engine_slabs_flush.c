/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_slabs_flush.c -- updates that fill the cache write their
 * values early, and their leaves seldom (cache/checkpointer.h).
 */
#include <errno.h>

#include "tests/support/forced_encryption.h"
#include "tests/unit/engine/tree/slab_testing.h"

enum { CACHE_BYTES = 4 << 20, UPDATES_MAX = 10 * SHELF_KEYS };

static struct simdisk *disk;
static kiln_options options;
static kiln_db *db;
static struct shelf shelf;
static struct ftk_random draws;

/* Half of the values lie in leaves, and most others in slabs. */
static kiln_status
put_commit(uint32_t key)
{
    static const uint32_t sizes[] = {300, 500, 700, 950, 1200, 1800, 2600, 7900};
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    REQUIRE_OK(shelf_try_put(&shelf, txn, key, sizes[ftk_random_below(&draws, 8)]));
    return kiln_txn_commit(txn);
}

static kiln_status
update(void)
{
    return put_commit((uint32_t)ftk_random_below(&draws, SHELF_KEYS));
}

static void
load(void)
{
    shelf = (struct shelf){0};
    draws = test_random();
    for (uint32_t key = 0; key < SHELF_KEYS; key++)
        REQUIRE_OK(put_commit(key));
    OK(kiln_checkpoint(db));
}

static void
begin(kiln_durability durability, uint64_t dirty_bytes_max)
{
    OK(kiln_cache_limit(CACHE_BYTES));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    options = engine_options(KILN_CREATE | KILN_NO_WARM);
    options.durability = durability;
    options.dirty_bytes_max = dirty_bytes_max;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    load();
}

static void
end(void)
{
    shelf_check(&shelf, db);
    engine_end(disk, db);
}

static struct checkpointer_stats
written(void)
{
    struct checkpointer_stats stats;

    checkpointer_stats(db->checkpointer, &stats);
    return stats;
}

/* Returns whether the first pages that were written belong to no checkpoint. */
static bool
update_until_written(void)
{
    const struct checkpointer_stats before = written();

    for (uint32_t i = 0; i < UPDATES_MAX && written().bytes == before.bytes; i++)
        REQUIRE_OK(update());
    REQUIRE(written().bytes > before.bytes);
    return written().checkpoints == before.checkpoints;
}

static void
checkpoints_wait_until_the_values_have_paid(void)
{
    begin(KILN_OS, 0);
    for (uint32_t round = 0; round < 3; round++) {
        uint32_t flushes = 0;

        while (flushes < 20 && update_until_written())
            flushes++;
        CHECK_MSG(flushes >= 2 && flushes < 8, "%u flushes", flushes);
    }
    end();
}

static void
updates_may_dirty_more_than_half_of_the_cache(void)
{
    begin(KILN_OS, 0);

    const uint64_t before = written().bytes;

    while (cache_dirty_bytes(db->cache) < (uint64_t)CACHE_BYTES / 16 * 9 &&
           written().bytes == before)
        REQUIRE_OK(update());
    CHECK_EQ(written().bytes, before);
    end();
}

static void
an_explicit_limit_of_dirty_bytes_starts_checkpoints(void)
{
    begin(KILN_OS, CACHE_BYTES / 2);
    CHECK(!update_until_written());
    end();
}

/* The flushed pages are evicted, read again, replaced and reused before any header names them. */
static void
a_power_cut_after_a_flush_loses_nothing(void)
{
    for (uint32_t encrypted = 0; encrypted < 2; encrypted++) {
        (void)test_encryption_set(encrypted != 0);
        begin(KILN_FULL, 0);
        for (uint32_t flush = 0; flush < 2; flush++) {
            kiln_db *survivor;

            REQUIRE(update_until_written());
            shelf_check(&shelf, db);

            struct simdisk *copy = simdisk_clone(disk, flush);

            simdisk_crash(copy, ftk_random_next(&draws));
            OK(kiln_cache_limit(UINT64_C(16) * CACHE_BYTES));
            REQUIRE_OK(engine_try_open(copy, &options, &survivor));
            shelf_check(&shelf, survivor);
            engine_end(copy, survivor);
            OK(kiln_cache_limit(CACHE_BYTES));
        }
        end();
    }
    (void)test_encryption_set(false);
}

/* The threaded checkpointer may flush at any time.  Here a writer has appended to the tail. */
static void
a_flush_may_meet_an_open_transaction(void)
{
    begin(KILN_OS, 0);
    for (uint32_t round = 0; round < 40; round++) {
        struct cache_write_stats flushed;
        struct shelf changed;

        REQUIRE_OK(update());
        changed = shelf;

        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        for (uint32_t key = round; key < round + 4; key++) {
            OK(shelf_try_put(&changed, txn, key, 1100 + key));
            OK(db->hooks.write_values(db, &flushed));
        }
        if (round % 2 == 0) {
            OK(kiln_txn_commit(txn));
            shelf = changed;
        } else {
            kiln_txn_abort(txn);
        }
    }
    OK(kiln_checkpoint(db));
    OK(kiln_close(db));
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    end();
}

/* Returns whether pages were written since the last call, but no checkpoint. */
static bool
thread_has_flushed(struct checkpointer_stats *seen_inout)
{
    const struct checkpointer_stats now = written();
    const bool flushed =
        now.bytes > seen_inout->bytes && now.checkpoints == seen_inout->checkpoints;

    *seen_inout = now;
    return flushed;
}

/* Each copy of the disk has its power cut while the checkpointer's thread is at work. */
static void
a_power_cut_beside_the_thread_loses_nothing(void)
{
    enum { CUTS = 4 };
    static struct shelf expected[CUTS];
    struct simdisk *copies[CUTS];
    uint32_t cuts = 0;
    bool flushed = false;

    OK(kiln_cache_limit(CACHE_BYTES));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .device = true});
    options = engine_options(KILN_CREATE | KILN_NO_WARM);
    REQUIRE_OK(db_open("/db", &options, &(struct db_environment){.disk = simdisk_disk(disk)}, &db));
    load();

    struct checkpointer_stats seen = written();

    for (uint32_t i = 0; i < UPDATES_MAX && (cuts < CUTS || !flushed); i++) {
        REQUIRE_OK(update());
        flushed |= thread_has_flushed(&seen);
        if (cuts < CUTS && i > cuts * SHELF_KEYS / 2 && seen.state == CHECKPOINTER_WRITING) {
            expected[cuts] = shelf;
            copies[cuts] = simdisk_clone(disk, cuts);
            cuts++;
        }
    }
    CHECK(flushed && cuts > 0);
    end();
    while (cuts-- > 0) {
        disk = copies[cuts];
        shelf = expected[cuts];
        simdisk_crash(disk, ftk_random_next(&draws));
        REQUIRE_OK(engine_try_open(disk, &options, &db));
        end();
    }
}

static void
a_failed_flush_fails_the_database(void)
{
    struct cache_write_stats flushed;
    kiln_txn *txn;

    begin(KILN_FULL, 0);
    for (uint32_t i = 0; i < 100; i++)
        REQUIRE_OK(update());
    simdisk_fail(disk, SIMDISK_WRITE, 1, 1, EIO);
    CHECK(db->hooks.write_values(db, &flushed) != FTK_OK);
    STATUS(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_FAILED);
    (void)kiln_close(db);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    end();
}

TEST_MAIN("engine_slabs_flush", TEST(checkpoints_wait_until_the_values_have_paid),
          TEST(updates_may_dirty_more_than_half_of_the_cache),
          TEST(an_explicit_limit_of_dirty_bytes_starts_checkpoints),
          TEST(a_power_cut_after_a_flush_loses_nothing), TEST(a_flush_may_meet_an_open_transaction),
          TEST(a_power_cut_beside_the_thread_loses_nothing),
          TEST(a_failed_flush_fails_the_database))
