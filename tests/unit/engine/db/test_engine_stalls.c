/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/* What the calls of a program waited for, as kiln_stat has it; and what read-ahead was good for. */
#include "ftk/clock.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static kiln_db *db;

static void
fill(uint32_t count, size_t value_size)
{
    static char value[4000];
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll = engine_coll(txn, "c");
    char key[16];

    REQUIRE(value_size <= sizeof value);
    for (uint32_t i = 0; i < count; i++) {
        int size = snprintf(key, sizeof key, "%08u", i);
        OK(kiln_put(txn, coll, key, (size_t)size, value, value_size, KILN_PUT_REPLACE));
    }
    OK(kiln_txn_commit(txn));
}

/* Two milliseconds pass from one look to the next: whatever is timed is a stall. */
static uint64_t now_ns;

static uint64_t
slow_now(void *context)
{
    (void)context;
    return now_ns += 2000000;
}

static void
slow_sleep(void *context, uint64_t ns)
{
    (void)context;
    now_ns += ns;
}

static const struct ftk_clock_ops slow_clock = {slow_now, slow_now, slow_sleep};

static void
slow_calls_are_counted_by_cause(void)
{
    kiln_stat stat;
    kiln_txn *txn;
    kiln_slice value;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    ftk_clock_use(&slow_clock, NULL);
    fill(20000, 100);
    stat = engine_stat(db);
    CHECK(stat.stalls[KILN_STALL_COMMIT].stalls == 1);
    CHECK(stat.stalls[KILN_STALL_COMMIT].stall_max_ns >= 2000000);
    CHECK(stat.stalls[KILN_STALL_GROWTH].stalls > 0);
    CHECK_EQ(stat.stalls[KILN_STALL_READ].waits, 0);
    CHECK_EQ(stat.stalls[KILN_STALL_MEMORY].waits, 0);
    CHECK_EQ(stat.stalls[KILN_STALL_WRITER].waits, 0);

    db = engine_reopen(disk, db);
    stat = engine_stat(db);
    uint64_t before = stat.stalls[KILN_STALL_READ].stalls;
    txn = engine_begin(db, KILN_READ);
    OK(kiln_get(txn, engine_coll(txn, "c"), "00010000", 8, &value));
    OK(kiln_get(txn, engine_coll(txn, "c"), "00010000", 8, &value)); /* in the cache */
    kiln_txn_abort(txn);
    stat = engine_stat(db);
    CHECK(stat.stalls[KILN_STALL_READ].stalls > before);
    CHECK(stat.stalls[KILN_STALL_READ].stalls <= stat.cache_misses);
    CHECK_EQ(stat.stalls[KILN_STALL_COMMIT].waits, 0);
    ftk_clock_use(NULL, NULL);
    engine_end(disk, db);
}

static void
a_transaction_larger_than_the_cache_waits_for_its_pages(void)
{
    uint64_t limit;
    kiln_stat stat;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    limit = engine_stat(db).cache_limit_bytes;
    OK(kiln_cache_limit(4u << 20));
    fill(20000, 900);
    stat = engine_stat(db);
    CHECK(stat.stalls[KILN_STALL_SPILL].waits > 0);
    CHECK(stat.stalls[KILN_STALL_MEMORY].waits > 0);
    CHECK(stat.stalls[KILN_STALL_SPILL].wait_ns > 0);
    OK(kiln_cache_limit(limit));
    engine_end(disk, db);
}

static char told[256];

static void
tell(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    if (level == KILN_LOG_DEBUG)
        snprintf(told, sizeof told, "%s", text);
}

static void
the_wait_for_another_writer_is_counted_and_told(void)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_options open = engine_options(KILN_CREATE);
    kiln_txn *first, *second;
    kiln_stat stat;

    open.log = tell;
    open.log_level = KILN_LOG_DEBUG;
    disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(disk, &open, &db));
    first = engine_begin(db, KILN_WRITE);
    options.kind = KILN_WRITE;
    options.timeout_ms = 20;
    STATUS(kiln_txn_begin_with(db, &options, &second), KILN_TIMEOUT);
    kiln_txn_abort(first);
    stat = engine_stat(db);
    CHECK_EQ(stat.stalls[KILN_STALL_WRITER].stalls, 1);
    CHECK(stat.stalls[KILN_STALL_WRITER].stall_max_ns >= 20000000);
    CHECK_HAS(told, kiln_stall_text(KILN_STALL_WRITER));
    engine_end(disk, db);
}

/* Reads `count` keys from the first on. */
static void
scan(uint32_t count)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_cursor *cursor;

    OK(kiln_cursor_open(txn, engine_coll(txn, "c"), KILN_CURSOR_SCAN, &cursor));
    for (uint32_t i = 0; i < count; i++)
        OK(kiln_cursor_next(cursor));
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
}

static void
pages_read_ahead_are_known_to_be_used(void)
{
    kiln_stat stat;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    fill(40000, 100);
    db = engine_reopen(disk, db);
    scan(10000);
    stat = engine_stat(db);
    CHECK_MSG(stat.cache_ahead_used > 100 && stat.cache_ahead_used < stat.cache_ahead,
              "%llu of %llu used", (unsigned long long)stat.cache_ahead_used,
              (unsigned long long)stat.cache_ahead);
    scan(40000);
    scan(40000); /* no page is counted twice */
    stat = engine_stat(db);
    CHECK_EQ(stat.cache_ahead_used, stat.cache_ahead);
    engine_end(disk, db);
}

static void
what_was_missed_is_a_hit_the_next_time(void)
{
    kiln_stat stat[3];

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    fill(40000, 100);
    db = engine_reopen(disk, db);
    for (int i = 0; i < 3; i++) {
        stat[i] = engine_stat(db);
        scan(1);
    }
    CHECK(stat[1].cache_misses > stat[0].cache_misses);
    CHECK_EQ(stat[2].cache_misses, stat[1].cache_misses);
    /* The second reader has the tree from the first, and skips the catalog's page. */
    CHECK_EQ(stat[2].cache_hits - stat[1].cache_hits + 1,
             stat[1].cache_hits - stat[0].cache_hits + stat[1].cache_misses - stat[0].cache_misses);
    engine_end(disk, db);
}

TEST_MAIN("engine_stalls", TEST(what_was_missed_is_a_hit_the_next_time),
          TEST(slow_calls_are_counted_by_cause),
          TEST(a_transaction_larger_than_the_cache_waits_for_its_pages),
          TEST(the_wait_for_another_writer_is_counted_and_told),
          TEST(pages_read_ahead_are_known_to_be_used))
