/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/maintain/test_engine_warm.c -- pages come into a cache that has room: those
 * that were there before, behind an open, and all of them by kiln_warm; and the file that says
 * which were there harms nobody, whatever it says.
 */
#include <stdlib.h>

#include "cache/cache_internal.h"
#include "engine/maintain/warm.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/random.h"
#include "tests/unit/engine/engine_testing.h"

#define MIB (UINT64_C(1) << 20)

enum { KEYS = 40000, HOT = 12000, VALUE_BYTES = 200 }; /* 10 MiB; the first 3 of them */

static kiln_stat
stat_of(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof stat};

    OK(kiln_stat_get(db, &stat));
    return stat;
}

static void
load(kiln_db *db, const char *name, uint64_t keys)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, name), 0, keys, VALUE_BYTES));
    OK(kiln_txn_commit(txn));
}

/* Each key has its number; the pages that had to be read for it. */
static uint64_t
read_keys(kiln_db *db, uint64_t from, uint64_t to)
{
    uint64_t misses = stat_of(db).cache_misses;
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_slice value;
    kiln_coll coll;
    uint8_t key[8];

    OK(kiln_coll_open(txn, "c", 0, &coll));
    for (uint64_t i = from; i < to; i += 7) {
        engine_key(i, key);
        OK(kiln_get(txn, coll, key, sizeof key, &value));
        CHECK_EQ(ftk_get_be64(value.data), i);
    }
    kiln_txn_abort(txn);
    return stat_of(db).cache_misses - misses;
}

/* A database that was closed with its first keys in the cache. */
static struct simdisk *
made(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db;

    REQUIRE_OK(cache_limit_set(64 * MIB));
    db = engine_open(disk, KILN_CREATE);
    load(db, "c", KEYS);
    OK(kiln_close(db));
    db = engine_open(disk, 0);
    read_keys(db, 0, HOT);
    OK(kiln_close(db));
    return disk;
}

/* ---- kiln_warm ------------------------------------------------------------------------------- */

struct told {
    uint64_t calls, done, total, cancel_at;
};

static int
tell(void *context, uint64_t done, uint64_t total)
{
    struct told *told = context;

    CHECK(done <= total && done >= told->done);
    told->done = done;
    told->total = total;
    return ++told->calls == told->cancel_at;
}

static void
all_of_it_is_read_at_once(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, 0);
    struct told told = {0};

    OK(kiln_warm(db, 0, tell, &told));
    CHECK(told.calls > 5);
    CHECK_EQ(told.done, told.total);
    CHECK(told.total >= KEYS * VALUE_BYTES);
    CHECK_EQ(read_keys(db, 0, KEYS), 0);
    OK(kiln_warm(db, 0, NULL, NULL)); /* there is nothing left to do */
    engine_end(disk, db);
}

static void
it_can_be_canceled(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, 0);
    struct told told = {.cancel_at = 2};

    STATUS(kiln_warm(db, 0, tell, &told), KILN_CANCELED);
    CHECK_EQ(told.calls, 2);
    CHECK(stat_of(db).cache_used_bytes < 4 * MIB);
    engine_end(disk, db);
}

static void
what_was_there_before_comes_first(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, 0);

    OK(kiln_warm(db, 4 * MIB, NULL, NULL));
    CHECK(stat_of(db).cache_used_bytes <= 5 * MIB);
    CHECK_EQ(read_keys(db, 0, HOT), 0);
    CHECK(read_keys(db, HOT, KEYS) > 0);
    engine_end(disk, db);
}

static void
nothing_is_evicted_for_it(void)
{
    struct simdisk *disk = made();
    struct told told = {0};
    kiln_db *db;

    REQUIRE_OK(cache_limit_set(6 * MIB));
    db = engine_open(disk, 0);
    OK(kiln_warm(db, 0, tell, &told));
    CHECK(told.done < told.total);
    CHECK_EQ(stat_of(db).cache_evictions, 0);
    CHECK(stat_of(db).cache_process_bytes > 4 * MIB);
    CHECK(stat_of(db).cache_process_bytes <= 6 * MIB / 8 * 7 + MIB / 4);
    engine_end(disk, db);
}

static void
a_page_that_cannot_be_read_is_told(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, 0);

    simdisk_fail(disk, SIMDISK_READ, 20, 1, EIO);
    STATUS(kiln_warm(db, 0, NULL, NULL), KILN_IO);
    simdisk_fail_clear(disk);
    OK(kiln_warm(db, 0, NULL, NULL));
    CHECK_EQ(read_keys(db, 0, KEYS), 0);
    engine_end(disk, db);
}

/* ---- the file -------------------------------------------------------------------------------- */

static bool
is_there(struct simdisk *disk)
{
    uint64_t size;

    return simdisk_size(disk, "/db/" WARM_FILE, &size);
}

/* Whatever it says the database is what it was. */
static void
judge(struct simdisk *disk)
{
    kiln_db *db = engine_open(disk, 0);

    OK(kiln_warm(db, 0, NULL, NULL));
    CHECK_EQ(read_keys(db, 0, KEYS), 0);
    engine_check(db);
    db_abandon(db); /* it writes no other */
}

static void
a_damaged_file_harms_nothing(void)
{
    struct simdisk *disk = made();
    struct ftk_random random = test_random();
    uint64_t size = 0;

    REQUIRE(simdisk_size(disk, "/db/" WARM_FILE, &size) && size > WARM_RUNS);
    for (unsigned round = 0; round < 20; round++) {
        for (unsigned i = 0; i <= round % 4; i++)
            REQUIRE(simdisk_flip(disk, "/db/" WARM_FILE, ftk_random_below(&random, size),
                                 (uint8_t)(1 + ftk_random_below(&random, 255))));
        judge(disk);
    }
    simdisk_free(disk);
}

/* With a checksum that is right. */
static void
a_forged_file_harms_nothing(void)
{
    struct simdisk *disk = made();
    struct ftk_random random = test_random();
    uint8_t bytes[512];
    uint64_t salt;
    kiln_db *db = engine_open(disk, 0);

    salt = db->salt;
    db_abandon(db);
    for (unsigned round = 0; round < 20; round++) {
        struct ftk_file *file;
        size_t size = WARM_RUNS + 1 + (size_t)ftk_random_below(&random, sizeof bytes - WARM_RUNS);
        uint64_t small = round % 2 == 0 ? 256 : 128; /* long numbers, or many */
        for (size_t i = 0; i < size; i++)
            bytes[i] = (uint8_t)ftk_random_below(&random, small);
        memcpy(bytes, WARM_MAGIC, WARM_CHECKSUM);
        ftk_put_le64(bytes + WARM_CHECKSUM,
                     ftk_checksum(bytes + WARM_RUNS, size - WARM_RUNS, salt));
        REQUIRE_OK(ftk_file_open(simdisk_disk(disk), "/db/" WARM_FILE, 0, &file));
        REQUIRE_OK(ftk_file_truncate(file, 0));
        REQUIRE_OK(ftk_file_write(file, bytes, size, 0));
        ftk_file_close(file);
        judge(disk);
    }
    simdisk_free(disk);
}

/* Pages that it names are free, or of large values by now. */
static void
a_stale_file_harms_nothing(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, KILN_NO_WARM);
    static char large[20 * 4096];
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll = engine_coll(txn, "c");

    OK(kiln_coll_clear(txn, coll));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    txn = engine_begin(db, KILN_WRITE);
    for (uint8_t i = 0; i < 100; i++)
        OK(kiln_put(txn, engine_coll(txn, "large"), &i, 1, large, sizeof large, 0));
    OK(kiln_txn_commit(txn));
    load(db, "c", KEYS);
    OK(kiln_close(db));
    CHECK(is_there(disk));
    judge(disk);
    simdisk_free(disk);
}

static void
it_is_removed_with_the_database(void)
{
    struct simdisk *disk = made();
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(0);

    CHECK(is_there(disk));
    REQUIRE_OK(db_remove("/db", &options, &environment));
    CHECK(!is_there(disk));
    simdisk_free(disk);
}

static void
who_only_reads_does_not_write_it(void)
{
    struct simdisk *disk = made();
    kiln_options options = engine_options(KILN_OPEN_READONLY);
    uint64_t steps;
    kiln_db *db;

    REQUIRE_OK(engine_try_open(disk, &options, &db));
    steps = simdisk_steps(disk);
    OK(kiln_warm(db, 0, NULL, NULL));
    CHECK_EQ(read_keys(db, 0, KEYS), 0);
    OK(kiln_close(db));
    CHECK_EQ(simdisk_steps(disk), steps);
    simdisk_free(disk);
}

static void
a_full_disk_closes_without_it(void)
{
    struct simdisk *disk = made();
    kiln_db *db = engine_open(disk, 0);

    read_keys(db, 0, KEYS);
    simdisk_capacity(disk, simdisk_used(disk) + 4096);
    OK(kiln_close(db));
    CHECK(!is_there(disk)); /* its space is of more use */
    simdisk_capacity(disk, 0);
    judge(disk);
    simdisk_free(disk);
}

/* Every write and every name fails in turn, behind the last checkpoint. */
static void
a_close_does_not_fail_for_it(void)
{
    struct simdisk *disk = made();

    for (unsigned ops = SIMDISK_WRITE; ops <= SIMDISK_NAMES; ops *= 2) {
        struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
        kiln_options options = engine_options(0);
        kiln_db *db;
        REQUIRE_OK(db_open("/db", &options, &environment, &db));
        read_keys(db, 0, KEYS);
        simdisk_fail(disk, ops, 1, UINT64_MAX, EIO);
        warm_file_write(db);
        simdisk_fail_clear(disk);
        OK(kiln_close(db));
        judge(disk);
    }
    simdisk_free(disk);
}

/* ---- behind an open, with threads ------------------------------------------------------------ */

static kiln_db *
open_native(uint32_t flags)
{
    kiln_options options = engine_options(flags);
    kiln_db *db = NULL;

    options.durability = KILN_OS;
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
make_native(void)
{
    kiln_db *db;

    REQUIRE_OK(cache_limit_set(64 * MIB));
    db = open_native(KILN_CREATE);
    load(db, "c", KEYS);
    OK(kiln_close(db));
}

static void
the_cache_is_filled_behind_an_open(void)
{
    uint64_t deadline = ftk_clock_ns() + UINT64_C(60) * 1000000000;
    kiln_db *db;

    make_native();
    for (unsigned i = 0; i < 5; i++) /* sessions so short that they end it: they forget nothing */
        OK(kiln_close(open_native(i % 2 == 0 ? 0 : KILN_OPEN_READONLY)));
    db = open_native(0);
    while (!atomic_load(&db->warm.whole) && ftk_clock_ns() < deadline)
        ftk_clock_sleep_ns(1000000);
    CHECK_EQ(read_keys(db, 0, KEYS), 0);
    OK(kiln_close(db));

    db = open_native(KILN_NO_WARM);
    CHECK(stat_of(db).cache_used_bytes < MIB);
    CHECK(read_keys(db, 0, KEYS) > 0);
    OK(kiln_close(db));
}

/* Leaves lie anywhere in the file.  A tenth of the keys is looked at, one after the other: then all
 * are as good as there. */
static void
a_long_scan_reads_far_ahead(void)
{
    uint64_t deadline = ftk_clock_ns() + UINT64_C(60) * 1000000000;
    kiln_cursor *cursor;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_db *db;

    REQUIRE_OK(cache_limit_set(64 * MIB));
    db = open_native(KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    for (uint64_t i = 0; i < KEYS; i++)
        OK(engine_series(txn, coll, i * 12347 % KEYS, i * 12347 % KEYS + 1, VALUE_BYTES));
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    db = open_native(KILN_NO_WARM);
    txn = engine_begin(db, KILN_READ);
    OK(kiln_coll_open(txn, "c", 0, &coll));
    OK(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
    OK(kiln_cursor_first(cursor));
    for (unsigned i = 0; i < KEYS / 10; i++)
        OK(kiln_cursor_next(cursor));
    while (stat_of(db).cache_used_bytes < KEYS * VALUE_BYTES / 10 * 9 && ftk_clock_ns() < deadline)
        ftk_clock_sleep_ns(1000000);
    CHECK(stat_of(db).cache_used_bytes >= KEYS * VALUE_BYTES / 10 * 9);
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

/* A reader's last request goes on behind its transaction; in_use holds the thread there until the
 * space map is gone, or long enough for a close that does not wait. */
static struct {
    kiln_db *db;
    _Atomic bool asked, gone;
} held;

static uint64_t
in_use_held(void *context, uint64_t first)
{
    uint64_t deadline = ftk_clock_ns() + 200000000;

    (void)context;
    (void)first;
    atomic_store(&held.asked, true);
    while (held.db->space != NULL && ftk_clock_ns() < deadline)
        ftk_clock_sleep_ns(1000000);
    if (held.db->space == NULL)
        atomic_store(&held.gone, true);
    return 0;
}

static void
a_close_waits_for_what_a_scan_asked_for(void)
{
    uint64_t absent;

    make_native();
    held.db = open_native(KILN_NO_WARM | KILN_OPEN_READONLY);
    absent = held.db->fast->pages_max - 1;
    held.db->cache->in_use = in_use_held;
    cache_scan_ahead(held.db->cache, &absent, 1);
    while (!atomic_load(&held.asked))
        ftk_clock_sleep_ns(100000);
    OK(kiln_close(held.db));
    CHECK(!atomic_load(&held.gone));
}

struct writing {
    kiln_db *db;
    _Atomic bool end;
};

static void
write_on(void *context)
{
    struct writing *writing = context;

    for (uint64_t i = 0; !atomic_load(&writing->end); i++) {
        kiln_txn *txn = engine_begin(writing->db, KILN_WRITE);
        uint64_t at = i * 977 % KEYS;
        OK(engine_series(txn, engine_coll(txn, "c"), at, at + 50 < KEYS ? at + 50 : KEYS,
                         VALUE_BYTES));
        OK(kiln_txn_commit(txn));
        if (i % 50 == 0)
            OK(kiln_checkpoint(writing->db));
    }
}

/* In a cache that is too small for all, and is emptied again and again. */
static void
others_read_and_write_meanwhile(void)
{
    struct writing writing = {0};
    struct ftk_thread thread;

    make_native();
    writing.db = open_native(0);
    REQUIRE_OK(ftk_thread_start(&thread, "writer", write_on, &writing));
    for (unsigned i = 0; i < 6; i++) {
        REQUIRE_OK(cache_limit_set((i % 2 == 0 ? 6 : 32) * MIB));
        OK(kiln_warm(writing.db, 0, NULL, NULL));
        read_keys(writing.db, 0, KEYS);
    }
    atomic_store(&writing.end, true);
    ftk_thread_join(&thread);
    REQUIRE_OK(cache_limit_set(64 * MIB));
    engine_check(writing.db);
    OK(kiln_close(writing.db));
}

TEST_MAIN("engine_warm", TEST(all_of_it_is_read_at_once), TEST(it_can_be_canceled),
          TEST(what_was_there_before_comes_first), TEST(nothing_is_evicted_for_it),
          TEST(a_page_that_cannot_be_read_is_told), TEST(a_damaged_file_harms_nothing),
          TEST(a_forged_file_harms_nothing), TEST(a_stale_file_harms_nothing),
          TEST(it_is_removed_with_the_database), TEST(who_only_reads_does_not_write_it),
          TEST(a_full_disk_closes_without_it), TEST(a_close_does_not_fail_for_it),
          TEST(the_cache_is_filled_behind_an_open), TEST(a_long_scan_reads_far_ahead),
          TEST(a_close_waits_for_what_a_scan_asked_for), TEST(others_read_and_write_meanwhile))
