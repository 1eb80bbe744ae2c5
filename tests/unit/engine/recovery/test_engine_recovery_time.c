/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/recovery/test_engine_recovery_time.c -- checkpoints keep a replay short, and a
 * replay waits for no page alone.
 */
#include "engine/db/recovery_time.h"
#include "ftk/clock.h"
#include "rfl/rfl_internal.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static kiln_db *db;

static void
open_with(uint64_t recovery_ms, uint64_t rfl_bytes_max)
{
    kiln_options options = engine_options(KILN_CREATE);

    options.recovery_ms = recovery_ms;
    options.rfl_bytes_max = rfl_bytes_max;
    options.checkpoint_ms = UINT32_MAX;
    options.durability = KILN_OS;
    OK(kiln_cache_limit(256 << 20)); /* also of the later opens */
    disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
}

static void
put(uint64_t from, uint64_t to)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_series(txn, engine_coll(txn, "c"), from, to, 100));
    OK(kiln_txn_commit(txn));
}

static void
the_estimate_stays_below_what_is_asked(void)
{
    open_with(10, 0);
    for (uint64_t at = 0; at < 100000; at += 500) {
        put(at, at + 500);
        CHECK(engine_stat(db).recovery_estimate_ns <= 10000000);
    }
    CHECK(engine_stat(db).checkpoints >= 4 && engine_stat(db).checkpoints <= 20);
    OK(kiln_checkpoint(db));
    CHECK_EQ(engine_stat(db).recovery_estimate_ns, 0);
    engine_end(disk, db);
}

/* Checkpoints that a commit starts when a second's worth of operations has gathered.  There have
 * been `count` so far.  The database is closed then. */
static uint64_t
started_by_a_second(uint64_t count)
{
    CHECK_EQ(engine_stat(db).checkpoints, count);
    db->replay.ops += 10000000;
    put(0, 1);
    count = engine_stat(db).checkpoints - count;
    engine_end(disk, db);
    return count;
}

static uint64_t
started(uint64_t recovery_ms, uint64_t rfl_bytes_max, uint64_t step)
{
    uint64_t count;

    open_with(recovery_ms, rfl_bytes_max);
    put(0, 10000);
    OK(kiln_checkpoint(db));
    count = engine_stat(db).checkpoints;
    for (uint64_t at = 0; at < 10000; at += step)
        put(at, at + 1);
    return started_by_a_second(count);
}

static void
by_default_a_second_starts_one_unless_it_is_dear(void)
{
    CHECK_EQ(started(0, 0, 2), 1);
    CHECK_EQ(started(0, 0, 40), 0); /* a page for each put */
    CHECK_EQ(started(2000, 0, 40), 1);
    CHECK_EQ(started(0, 1 << 30, 2), 0);
    CHECK_EQ(started(UINT64_MAX, 0, 2), 0);
}

/* The same behind a put into each of 5,000 leaves that are not in the cache, `step` keys apart. */
static uint64_t
started_cold(uint64_t step)
{
    enum { KEYS = 200000 };
    uint64_t count;

    open_with(0, 0);
    put(0, KEYS);
    db = engine_reopen(disk, db);
    count = engine_stat(db).checkpoints;
    for (uint64_t i = 0; i < KEYS / 40; i++)
        put(i * step % KEYS, i * step % KEYS + 1);
    return started_by_a_second(count);
}

static void
leaves_that_a_walk_has_passed_are_not_dear(void)
{
    CHECK_EQ(started_cold(40), 1);
    CHECK_EQ(started_cold(40 * 1237), 0);
}

/* Checkpoints that one more commit starts, with a log of so many MiB behind it. */
static uint64_t
started_behind(uint64_t log_mib, uint32_t flags, bool records)
{
    kiln_container container;
    kiln_txn *txn;
    uint64_t count;

    open_with(0, 0);
    put(0, 1);
    db->options.flags |= flags;
    txn = engine_begin(db, KILN_WRITE);
    if (records)
        STATUS(kiln_container_find(txn, "none", &container), KILN_NOTFOUND);
    OK(engine_series(txn, 1, 0, 1, 100));
    OK(kiln_txn_commit(txn));
    db->newest.lsn += log_mib << 20;
    recovery_time_add(db, NULL);
    db->newest.lsn -= log_mib << 20;
    count = engine_stat(db).checkpoints;
    put(0, 1);
    count = engine_stat(db).checkpoints - count;
    engine_end(disk, db);
    return count;
}

static void
it_is_put_off_while_gets_would_be_served_in_time(void)
{
    CHECK_EQ(started_behind(800, 0, false), 0);
    CHECK_EQ(started_behind(1000, 0, false), 1);
    CHECK_EQ(started_behind(800, KILN_REPLAY_FIRST, false), 1);
    CHECK_EQ(started_behind(800, 0, true), 1);
}

static void
replayed_deletes_have_their_leaves_read_together(void)
{
    enum { KEYS = 60000, DELETES = 2000 };
    uint8_t key[8];
    kiln_txn *txn;

    open_with(UINT64_MAX, 0);
    put(0, KEYS);
    OK(kiln_checkpoint(db));
    for (uint64_t i = 0; i < DELETES; i++) {
        uint64_t n = i * 7919 % KEYS;
        txn = engine_begin(db, KILN_WRITE);
        engine_key(n, key);
        OK(kiln_delete(txn, engine_coll(txn, "c"), key, sizeof(key)));
        OK(kiln_txn_commit(txn));
        if (i % 2 == 0)
            put(n, n + 1);
    }
    db_abandon(db);
    db = engine_open(disk, 0);
    CHECK(engine_stat(db).cache_misses > DELETES / 2);
    CHECK(engine_stat(db).stalls[KILN_STALL_READ].waits < DELETES / 20);
    txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < DELETES; i++) {
        kiln_slice value;
        engine_key(i * 7919 % KEYS, key);
        STATUS(kiln_get(txn, 1, key, sizeof(key), &value), i % 2 == 0 ? KILN_OK : KILN_NOTFOUND);
    }
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

/* Each key gets a large value; of three, the first keeps it, the second has it rolled back, and the
 * third has it replaced. */
static void
so_have_large_values_between_savepoints(void)
{
    enum { KEYS = 60000, PUTS = 2000 };
    static const uint32_t sizes[] = {2000, 50, 7};
    uint8_t key[8];
    kiln_txn *txn;

    open_with(UINT64_MAX, 0);
    put(0, KEYS);
    OK(kiln_checkpoint(db));
    for (uint64_t i = 0; i < PUTS; i++) {
        uint64_t n = i * 7919 % KEYS;
        txn = engine_begin(db, KILN_WRITE);
        OK(engine_series(txn, 1, n, n + 1, sizes[1]));
        OK(kiln_savepoint(txn));
        OK(engine_series(txn, 1, n, n + 1, sizes[0]));
        OK(i % 3 == 1 ? kiln_savepoint_rollback(txn) : kiln_savepoint_release(txn));
        if (i % 3 == 2)
            OK(engine_series(txn, 1, n, n + 1, sizes[2]));
        OK(kiln_txn_commit(txn));
    }
    db_abandon(db);
    db = engine_open(disk, 0);
    CHECK(engine_stat(db).stalls[KILN_STALL_READ].waits < PUTS / 20);
    txn = engine_begin(db, KILN_READ);
    for (uint64_t i = 0; i < PUTS; i++) {
        kiln_slice value;
        engine_key(i * 7919 % KEYS, key);
        REQUIRE_OK(kiln_get(txn, 1, key, sizeof(key), &value));
        CHECK_EQ(value.size, sizes[i % 3]);
    }
    kiln_txn_abort(txn);
    engine_check(db);
    engine_end(disk, db);
}

static void
replaced_large_values_do_not_fill_the_cache_of_a_read_only_open(void)
{
    static uint8_t value[3000];
    uint64_t limit = cache_limit();

    open_with(UINT64_MAX, 0);
    for (unsigned i = 0; i < 3000; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        OK(kiln_put(txn, engine_coll(txn, "one"), "key", 3, value, sizeof(value), 0));
        OK(kiln_txn_commit(txn));
    }
    db_abandon(db);
    OK(kiln_cache_limit(4 << 20));
    db = engine_open(disk, KILN_OPEN_READONLY);
    CHECK(engine_stat(db).recovered_ops >= 3000);
    engine_end(disk, db);
    OK(kiln_cache_limit(limit));
}

/* ---- the log of a bulk load ------------------------------------------------------------------ */

static _Atomic uint64_t now_ns;

static uint64_t
clock_now(void *context)
{
    (void)context;
    return now_ns;
}

static void
clock_sleep(void *context, uint64_t ns)
{
    (void)context;
    now_ns += ns;
}

static bool
is_deferred_after(uint64_t ns)
{
    bool deferred;

    now_ns += ns;
    ftk_mutex_lock(&db->log->mutex);
    deferred = rfl__is_deferred(db->log);
    ftk_mutex_unlock(&db->log->mutex);
    return deferred;
}

static void
unlogged_commit(void)
{
    kiln_txn *txn;

    REQUIRE_OK(txn_begin_unlogged(db, 1000, &txn));
    db->upkeep = true;
    OK(kiln_put(txn, engine_coll(txn, "unlogged"), "key", 3, "", 0, 0));
    OK(kiln_txn_commit(txn));
}

static void
a_slow_checkpoint_still_covers_a_bulk_load(void)
{
    static const struct ftk_clock_ops clock = {clock_now, clock_now, clock_sleep};
    kiln_options options = engine_options(KILN_CREATE);
    struct checkpointer_hooks *hooks;
    uint64_t limit;
    bool due;

    now_ns = ftk_clock_ns();
    ftk_clock_use(&clock, NULL);
    options.checkpoint_ms = UINT32_MAX;
    options.durability = KILN_OS;
    options.cache_bytes = 256 << 20;
    disk = simdisk_new(NULL);
    REQUIRE_OK(db_open("/db", &options, &(struct db_environment){.disk = simdisk_disk(disk)}, &db));
    for (uint64_t at = 0; at < 50000; at += 1000)
        put(at, at + 1000);
    CHECK(is_deferred_after(0));
    unlogged_commit(); /* as that of a merge, it asks for no sync */
    CHECK(is_deferred_after(0) && db->appends_many);
    hooks = &db->hooks;
    REQUIRE_OK(hooks->begin(db, false, &limit, &due));
    CHECK(due && is_deferred_after(2 * (uint64_t)RFL_DEFER_NS));
    hooks->end(db, FTK_FAIL(FTK_NOMEM, "a shortage that passes"));
    CHECK(is_deferred_after(0)); /* the next one may follow at once */
    CHECK(!is_deferred_after(RFL_DEFER_GRACE_NS));
    REQUIRE_OK(hooks->begin(db, false, &limit, &due));
    CHECK(!is_deferred_after(RFL_DEFER_HOLD_NS)); /* they may fail for ever */
    hooks->end(db, FTK_FAIL(FTK_NOMEM, "a shortage that lasts"));
    OK(kiln_checkpoint(db));
    engine_end(disk, db);
    ftk_clock_use(NULL, NULL);
}

TEST_MAIN("engine_recovery_time", TEST(a_slow_checkpoint_still_covers_a_bulk_load),
          TEST(the_estimate_stays_below_what_is_asked),
          TEST(by_default_a_second_starts_one_unless_it_is_dear),
          TEST(leaves_that_a_walk_has_passed_are_not_dear),
          TEST(it_is_put_off_while_gets_would_be_served_in_time),
          TEST(replayed_deletes_have_their_leaves_read_together),
          TEST(so_have_large_values_between_savepoints),
          TEST(replaced_large_values_do_not_fill_the_cache_of_a_read_only_open))
