/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/test_engine_values_ahead.c -- waits for large values, in the smallest cache. */
#include "tests/support/record_testing.h"
#include "tests/unit/engine_testing.h"

enum { COUNT = 1200, ONE_PAGE = 1100, THREE_PAGES = 8192 /* the third has checksums alone */ };

static struct simdisk *disk;
static kiln_db *db;
static kiln_coll coll;
static uint8_t key_bytes[COUNT][8], bytes[COUNT + THREE_PAGES]; /* value i begins at byte i */
static kiln_slice keys[COUNT];
static size_t value_size;

static void
cold(void)
{
    OK(kiln_close(db));
    db = engine_open(disk, KILN_NO_WARM);
}

static void
values_put(size_t size)
{
    struct ftk_random random = test_random();
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    value_size = size;
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)ftk_random_below(&random, 256);
    coll = engine_coll(txn, "c");
    for (size_t i = 0; i < COUNT; i++) {
        engine_key(i, key_bytes[i]);
        keys[i] = (kiln_slice){key_bytes[i], 8};
        OK(kiln_put(txn, coll, key_bytes[i], 8, bytes + i, size, KILN_PUT_REPLACE));
    }
    OK(kiln_txn_commit(txn));
}

static void
begin(size_t size)
{
    OK(kiln_cache_limit(4 << 20));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    db = engine_open(disk, KILN_CREATE);
    values_put(size);
    cold();
}

static kiln_stat
stat_now(void)
{
    kiln_stat stat;

    kiln_stat_init(&stat);
    OK(kiln_stat_get(db, &stat));
    return stat;
}

static unsigned
waits(void)
{
    return (unsigned)stat_now().stalls[KILN_STALL_READ].waits;
}

static void
a_wait_for_several_pages_is_counted(void)
{
    kiln_slice value;
    kiln_txn *txn;

    begin(THREE_PAGES);
    txn = engine_begin(db, KILN_READ);
    for (size_t i = 0; i < 100; i++)
        OK(kiln_get(txn, coll, key_bytes[i], 8, &value));
    kiln_txn_abort(txn);
    CHECK_MSG(waits() >= 100 && waits() < 120, "%u waits", waits());
    engine_end(disk, db);
}

static int
stop_half_way(void *context, uint64_t done, uint64_t total)
{
    ++*(unsigned *)context;
    return done > total / 2;
}

static void
a_check_is_canceled_among_values(void)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    unsigned calls = 0;

    begin(THREE_PAGES);
    options.progress = stop_half_way;
    options.progress_context = &calls;
    STATUS(kiln_check(db, &options), KILN_CANCELED);
    CHECK(calls > 5);
    engine_end(disk, db);
}

TEST_MAIN("engine_values_ahead", TEST(a_wait_for_several_pages_is_counted),
          TEST(a_check_is_canceled_among_values))
