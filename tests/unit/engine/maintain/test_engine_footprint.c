/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/maintain/test_engine_footprint.c -- files in proportion to the data. */
#include <errno.h>

#include "engine/db/footprint.h"
#include "engine/maintain/idle.h"
#include "engine/open/durable_pin.h"
#include "ftk/clock.h"
#include "kiln_compression.h"
#include "tests/unit/engine/maintain/compact_testing.h"

enum { KEY_BYTES = 16, VALUE_BYTES = 100, KEYS = 45000, FEW_KEYS = 5000, BATCH = 1000 };

/* Only commits advance the clock. */
static uint64_t now_ns = 1, commit_ns = 100000000;

static uint64_t
clock_read(void *context)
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

static kiln_db *
open_with(struct simdisk *disk, kiln_options options)
{
    static const struct ftk_clock_ops clock = {clock_read, clock_read, clock_sleep};
    kiln_db *db = NULL;

    ftk_clock_use(&clock, NULL);
    options.flags |= options.flags & KILN_SECONDARY ? 0 : KILN_CREATE | KILN_REPLAY_FIRST;
    options.cache_bytes = UINT64_C(256) * MIB;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    return db;
}

static kiln_db *
open_plain(struct simdisk *disk)
{
    return open_with(disk, (kiln_options)KILN_OPTIONS_INIT);
}

/* Keys [from, to) in random order.  value_bytes 0: they are deleted. */
static void
change(kiln_db *db, uint64_t from, uint64_t to, uint64_t batch, size_t value_bytes)
{
    uint8_t key[KEY_BYTES] = {0}, value[2048] = {0};

    for (uint64_t first = from; first < to; first += batch) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");

        for (uint64_t i = first; i < first + batch && i < to; i++) {
            engine_key(ftk_random_at(1, i), key);
            ftk_put_le64(value, i);
            OK(value_bytes > 0 ? kiln_put(txn, coll, key, sizeof(key), value, value_bytes, 0)
                               : kiln_delete(txn, coll, key, sizeof(key)));
        }
        now_ns += commit_ns / BATCH * batch;
        OK(kiln_txn_commit(txn));
    }
}

static void
keys_check(kiln_db *db, uint64_t count)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const kiln_coll coll = engine_coll(txn, "c");
    uint8_t key[KEY_BYTES] = {0};
    kiln_slice value;
    uint64_t found;

    for (uint64_t i = 0; i < count; i++) {
        engine_key(ftk_random_at(1, i), key);
        OK(kiln_get(txn, coll, key, sizeof(key), &value));
        REQUIRE(ftk_get_le64(value.data) == i);
    }
    OK(kiln_coll_count(txn, coll, &found));
    CHECK_EQ(found, count);
    kiln_txn_abort(txn);
}

#define CHECK_USED(disk, most)                                                                     \
    CHECK_MSG(simdisk_used(disk) <= (most), "%llu bytes, above %llu",                              \
              (unsigned long long)simdisk_used(disk), (unsigned long long)(most))

static uint64_t
idle_bound(uint64_t keys)
{
    return keys * (KEY_BYTES + VALUE_BYTES) * 3 / 2 + UINT64_C(4) * MIB;
}

/* Each look stands for ten seconds. */
static void
idle_for_a_minute(kiln_db *db)
{
    for (unsigned looks = 0; looks < 5 && idle_look(db) != 0; looks++)
        continue;
}

static uint64_t
calls_of(struct simdisk *disk)
{
    return simdisk_steps(disk) + simdisk_count(disk, SIMDISK_READ);
}

/* Its leaves are sparse, its file has a gap, and its log is long. */
static kiln_db *
wasteful(struct simdisk *disk, uint64_t keys)
{
    kiln_db *db = open_plain(disk);

    change(db, 0, 2 * keys, BATCH, VALUE_BYTES);
    OK(kiln_checkpoint(db));
    change(db, keys, 2 * keys, BATCH, 0);
    REQUIRE(simdisk_used(disk) > idle_bound(keys));
    return db;
}

/* ---- open and busy --------------------------------------------------------------------------- */

static void
an_open_database_of_a_few_rows_is_small(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);

    change(db, 0, 100, 1, VALUE_BYTES);
    CHECK_USED(disk, 3 * MIB / 2);

    const uint64_t calls = calls_of(disk);
    idle_for_a_minute(db);
    CHECK_EQ(calls_of(disk), calls);
    engine_end(disk, db);
}

/* Two copies of the pages, a log as long as they are and 16 MiB, and its spare segments. */
static void
sustained_updates_keep_the_files_in_proportion(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);

    for (unsigned round = 0; round < 12; round++) {
        change(db, 0, KEYS, BATCH, VALUE_BYTES);
        CHECK_USED(disk, 5 * KEYS * (KEY_BYTES + VALUE_BYTES) + 40 * MIB);
    }
    engine_end(disk, db);
}

static void
a_checkpoint_for_space_writes_less_than_the_log_that_it_releases(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    struct checkpointer_stats written;
    const uint64_t checkpoints = engine_stat(db).checkpoints;

    for (unsigned round = 0; round < 2; round++)
        change(db, 0, KEYS, BATCH, 500);
    CHECK_EQ(engine_stat(db).checkpoints, checkpoints);
    change(db, 0, KEYS, BATCH, 500);
    CHECK_EQ(engine_stat(db).checkpoints, checkpoints + 1);
    checkpointer_stats(db->checkpointer, &written);
    CHECK(written.bytes < db->replay.lsn);
    engine_end(disk, db);
}

static void
the_log_of_the_fastest_writer_is_bounded(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    const uint64_t usual_ns = commit_ns;

    commit_ns = 0;
    for (unsigned round = 0; round < 65; round++)
        change(db, 0, BATCH, BATCH, 900);
    commit_ns = usual_ns;
    CHECK(db->newest.lsn - db->replay.lsn < UINT64_C(20) * MIB);
    engine_end(disk, db);
}

static void
a_load_starts_no_checkpoint_for_space(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    const uint64_t checkpoints = engine_stat(db).checkpoints;

    change(db, 0, KEYS, BATCH, 500);
    CHECK_EQ(engine_stat(db).checkpoints, checkpoints);
    engine_end(disk, db);
}

static void
explicit_options_keep_their_meaning(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = KILN_OPTIONS_INIT;

    options.rfl_bytes_max = UINT64_C(1) << 30;
    options.rfl_segment_bytes = 16 * MIB;
    options.checkpoint_ms = UINT32_MAX;

    kiln_db *db = open_with(disk, options);
    const uint64_t checkpoints = engine_stat(db).checkpoints;
    uint64_t bytes = 0;

    for (unsigned round = 0; round < 12; round++)
        change(db, 0, 5000, BATCH, 500);
    idle_for_a_minute(db);
    CHECK_EQ(engine_stat(db).checkpoints, checkpoints);
    REQUIRE(simdisk_size(disk, "/db/rfl/0000000000000004.rfl", &bytes));
    CHECK_EQ(bytes, 16 * MIB);
    engine_end(disk, db);
}

/* ---- closed ---------------------------------------------------------------------------------- */

static void
a_close_and_a_compaction_pack_a_small_database(void)
{
    enum { DATA_BYTES = 5000000 };

    for (size_t value_bytes = 100; value_bytes <= 300; value_bytes += 200) {
        const uint64_t keys = DATA_BYTES / (KEY_BYTES + value_bytes);
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = open_plain(disk);

        change(db, 0, keys, value_bytes == 100 ? BATCH : 1, value_bytes);
        OK(kiln_close(db));
        CHECK_USED(disk, DATA_BYTES / 2 * UINT64_C(3));
        db = open_plain(disk);
        change(db, 0, keys, BATCH, value_bytes);
        OK(kiln_compact(db, NULL, NULL));
        CHECK_USED(disk, DATA_BYTES / 4 * UINT64_C(5));
        keys_check(db, keys);
        engine_end(disk, db);
    }
}

static void
a_close_merges_the_layers_of_a_small_compressed_database(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);

    OK(kiln_cache_limit(4 << 20));
    change(db, 0, KEYS / 2, BATCH, 400);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_coll_compress(txn, engine_coll(txn, "c"), KILN_COMPRESS_ON));
    OK(kiln_txn_commit(txn));
    change(db, 0, KEYS / 8, BATCH, 400);
    REQUIRE(engine_stat(db).layers > 0);
    OK(kiln_close(db));
    const uint64_t closed_bytes = data_bytes(disk);

    db = open_plain(disk);
    OK(kiln_compact(db, NULL, NULL));
    CHECK(closed_bytes < data_bytes(disk) * 9 / 8);
    keys_check(db, KEYS / 2);
    engine_end(disk, db);
}

static void
an_erasure_leaves_as_little_as_a_compaction(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, FEW_KEYS);

    OK(kiln_compact(db, NULL, NULL));

    const uint64_t bytes = simdisk_used(disk);
    OK(kiln_erase(db, NULL, NULL));
    CHECK_USED(disk, bytes + MIB / 4);
    simdisk_crash(disk, test_seed());
    db_abandon(db);
    db = open_plain(disk);
    keys_check(db, FEW_KEYS);
    engine_end(disk, db);
}

/* A new segment has its name, but the log does not know it. */
static void
a_log_that_has_failed_does_not_shrink(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    uint64_t lsn;

    change(db, 0, FEW_KEYS, BATCH, VALUE_BYTES);
    simdisk_fail(disk, SIMDISK_SYNC_DIR, 1, 1, EIO);
    CHECK_STATUS(rfl_segment_end(db->log, &lsn), FTK_IO);

    const uint64_t calls = calls_of(disk);
    CHECK_STATUS(rfl_shrink(db->log, 0, &lsn), FTK_FAILED);
    CHECK_EQ(calls_of(disk), calls);
    db_abandon(db);
    db = open_plain(disk);
    keys_check(db, FEW_KEYS);
    engine_end(disk, db);
}

static void
a_close_repacks_the_slabs_that_updates_have_left_sparse(void)
{
    enum { COUNT = 6000, BYTES = 1100 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    struct ftk_random random = test_random();

    change(db, 0, COUNT, BATCH, BYTES);
    for (unsigned updates = 0; updates < 2 * COUNT; updates++) {
        const uint64_t i = ftk_random_below(&random, COUNT);

        change(db, i, i + 1, 1, BYTES);
    }
    OK(kiln_close(db));
    CHECK_USED(disk, COUNT * (KEY_BYTES + BYTES) / 2 * UINT64_C(3));
    db = open_plain(disk);
    keys_check(db, COUNT);
    engine_end(disk, db);
}

/* ---- idle ------------------------------------------------------------------------------------ */

static void
an_idle_database_returns_space_and_then_does_nothing(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, KEYS);
    uint64_t calls = calls_of(disk);

    CHECK(idle_look(db) != 0); /* there have been commits since the last look */
    CHECK_EQ(calls_of(disk), calls);
    idle_for_a_minute(db);
    CHECK_USED(disk, idle_bound(KEYS));
    calls = calls_of(disk);
    CHECK_EQ(idle_look(db), 0);
    CHECK_EQ(calls_of(disk), calls);

    change(db, 0, 10, 1, VALUE_BYTES);
    calls = calls_of(disk);
    idle_for_a_minute(db);
    CHECK_EQ(calls_of(disk), calls);
    CHECK_USED(disk, idle_bound(KEYS));
    keys_check(db, KEYS);
    engine_end(disk, db);
}

static void
busy_readers_and_the_flag_postpone_it(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, KEYS);
    const uint64_t bytes = simdisk_used(disk);

    for (unsigned looks = 0; looks < 3; looks++) {
        for (unsigned round = 0; round < 3; round++)
            keys_check(db, KEYS);
        CHECK(idle_look(db) != 0);
    }
    db->options.flags |= KILN_NO_COMPACT;
    idle_for_a_minute(db);
    CHECK_EQ(simdisk_used(disk), bytes);
    engine_end(disk, db);
}

static void
pages_are_not_moved_while_a_reader_or_secondary_holds_them(void)
{
    for (unsigned remote = 0; remote < 2; remote++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = wasteful(disk, FEW_KEYS), *secondary = NULL;
        kiln_options options = KILN_OPTIONS_INIT;
        kiln_txn *reader = NULL;
        const uint64_t bytes = data_bytes(disk);

        options.flags = KILN_SECONDARY;
        if (remote)
            secondary = open_with(disk, options);
        else
            reader = engine_begin(db, KILN_READ);
        idle_for_a_minute(db);
        CHECK_EQ(data_bytes(disk), bytes);

        const uint64_t calls = calls_of(disk);
        CHECK(idle_look(db) != 0);
        CHECK_EQ(calls_of(disk), calls);
        if (remote)
            OK(kiln_close(secondary));
        else
            kiln_txn_abort(reader);
        idle_for_a_minute(db);
        CHECK_USED(disk, idle_bound(FEW_KEYS));
        engine_end(disk, db);
    }
}

/* A backup that begins in an idle period holds the newest checkpoint. */
static void
the_file_does_not_grow_while_the_newest_checkpoint_is_held(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, KEYS);
    struct durable_pin pin;

    OK(kiln_compact(db, NULL, NULL));
    change(db, KEYS / 2, KEYS, BATCH, 0);
    OK(kiln_checkpoint(db));
    OK(durable_pin_take(db, &pin));

    const uint64_t bytes = data_bytes(disk), commits = atomic_load(&db->commits);
    idle_for_a_minute(db);
    CHECK_EQ(data_bytes(disk), bytes);
    CHECK(atomic_load(&db->commits) <= commits + 1);
    durable_pin_release(&pin);
    idle_for_a_minute(db);
    CHECK_USED(disk, idle_bound(KEYS / 2));
    CHECK(data_bytes(disk) < bytes / 2);
    engine_end(disk, db);
}

/* Values share slabs in the order of their puts, so one operation can leave all of them sparse. */
static void
the_slabs_are_repacked_after_a_range_delete(void)
{
    enum { COUNT = 12000, BYTES = 1100 };
    static const uint8_t from[] = {0x50};

    for (unsigned closes = 0; closes < 2; closes++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = open_plain(disk);
        uint64_t left;

        change(db, 0, COUNT, BATCH, BYTES);
        OK(kiln_close(db));
        db = open_plain(disk);

        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");
        OK(kiln_delete_range(txn, coll, &(kiln_slice){from, sizeof(from)}, NULL, NULL));
        OK(kiln_coll_count(txn, coll, &left));
        OK(kiln_txn_commit(txn));
        REQUIRE(left > COUNT / 4 && left < COUNT / 2);
        if (closes) {
            OK(kiln_close(db));
            db = open_plain(disk);
        } else {
            idle_for_a_minute(db);
        }
        CHECK_MSG(data_bytes(disk) < left * BYTES / 4 * 5 + UINT64_C(3) * MIB, "%llu bytes",
                  (unsigned long long)data_bytes(disk));
        engine_end(disk, db);
    }
}

/* Another collection, whose leaves are two thirds full. */
static void
cold_fill(kiln_db *db, uint64_t keys)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "cold");
    uint8_t key[KEY_BYTES] = {0}, value[VALUE_BYTES] = {0};

    for (uint64_t i = 0; i < keys; i++) {
        engine_key(ftk_random_at(2, i), key);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
    }
    OK(kiln_txn_commit(txn));
}

static uint64_t
pages_read(kiln_db *db)
{
    return engine_stat(db).cache_misses + engine_stat(db).cache_ahead;
}

static uint64_t
bytes_checkpointed(kiln_db *db)
{
    struct checkpointer_stats written;

    checkpointer_stats(db->checkpointer, &written);
    return written.bytes;
}

static void
a_pass_leaves_unchanged_data_alone(void)
{
    enum { CHANGED_KEYS = 30000 }; /* enough for a pass beside either collection */
    uint64_t written[2], visited[2];

    for (unsigned large = 0; large < 2; large++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_options options = KILN_OPTIONS_INIT;

        options.flags = KILN_NO_COMPACT;
        kiln_db *db = open_with(disk, options);

        cold_fill(db, large ? 100000 : 10000);
        OK(kiln_close(db));
        db = wasteful(disk, CHANGED_KEYS);
        OK(kiln_checkpoint(db));

        const uint64_t visits = pages_read(db) + engine_stat(db).cache_hits;
        const uint64_t before = bytes_checkpointed(db);

        idle_for_a_minute(db);
        written[large] = bytes_checkpointed(db) - before;
        CHECK(written[large] > 0);
        visited[large] = pages_read(db) + engine_stat(db).cache_hits - visits;
        keys_check(db, CHANGED_KEYS);
        engine_end(disk, db);
    }
    CHECK(visited[1] < visited[0] * 3 / 2);
    CHECK_MSG(written[1] < written[0] * 3 / 2, "%llu bytes against %llu",
              (unsigned long long)written[1], (unsigned long long)written[0]);
}

/* There are enough operations to loosen every leaf, but they all change the same few. */
static void
updates_of_a_small_collection_start_no_fill(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);

    cold_fill(db, 100000);
    change(db, 0, FEW_KEYS, BATCH, VALUE_BYTES);
    OK(kiln_close(db));
    db = open_plain(disk);
    for (unsigned round = 0; round < 10; round++)
        change(db, 0, FEW_KEYS, BATCH, VALUE_BYTES + round % 2 * 20);
    OK(kiln_checkpoint(db));

    const uint64_t live = footprint_pages_live(db), used = simdisk_used(disk);

    idle_for_a_minute(db);
    CHECK(simdisk_used(disk) < used); /* the log is trimmed */
    CHECK_EQ(footprint_pages_live(db), live);
    engine_end(disk, db);
}

/* Each burst needs the space again.  But deletes have their space returned at once. */
static void
the_pauses_of_a_writer_share_few_passes(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    unsigned passes = 0;

    change(db, 0, KEYS, BATCH, VALUE_BYTES);
    for (unsigned burst = 0; burst < 10; burst++) {
        const uint64_t checkpoints = engine_stat(db).checkpoints;

        idle_for_a_minute(db);
        passes += engine_stat(db).checkpoints > checkpoints;
        change(db, 0, KEYS / 10, BATCH, VALUE_BYTES);
    }
    CHECK_EQ(passes, 1);
    change(db, KEYS / 2, KEYS, BATCH, 0);
    idle_for_a_minute(db);
    CHECK_USED(disk, idle_bound(KEYS / 2));
    engine_end(disk, db);
}

/* The first pass leaves a debt that the log of the staged data does not repay. */
static void
data_that_came_and_went_since_the_last_pass_is_returned(void)
{
    static const uint8_t value[MIB];
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);
    uint8_t key[8];

    change(db, 0, KEYS, BATCH, VALUE_BYTES);
    idle_for_a_minute(db);

    const uint64_t staged = 2 * data_bytes(disk) / MIB;

    for (uint64_t i = 0; i < 2 * staged; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "staged");

        engine_key(i < staged ? i : i - staged, key);
        OK(i < staged ? kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0)
                      : kiln_delete(txn, coll, key, sizeof(key)));
        OK(kiln_txn_commit(txn));
    }
    idle_for_a_minute(db);
    CHECK_USED(disk, idle_bound(KEYS));
    engine_end(disk, db);
}

struct peak {
    kiln_db *db;
    uint64_t pages;
};

static void
peak_note(void *context, struct simdisk *disk, uint64_t step)
{
    struct peak *peak = context;
    const uint64_t pages = data_bytes(disk) / peak->db->page_bytes;

    (void)step;
    peak->pages = pages > peak->pages ? pages : peak->pages;
}

/* A commit may end the pass at any step.  The file has no free pages to begin with. */
static void
the_file_hardly_grows_during_a_pass(void)
{
    static const uint8_t from[] = {0x88};

    for (unsigned slabs = 0; slabs < 2; slabs++) {
        struct simdisk *disk = simdisk_new(NULL);
        struct peak peak = {.db = open_plain(disk)};
        kiln_db *db = peak.db;

        change(db, 0, slabs ? 40000 : 250000, BATCH, slabs ? 1100 : VALUE_BYTES);
        if (slabs) {
            OK(kiln_close(db));
            peak.db = db = open_plain(disk);

            kiln_txn *txn = engine_begin(db, KILN_WRITE);
            OK(kiln_delete_range(txn, engine_coll(txn, "c"), &(kiln_slice){from, 1}, NULL, NULL));
            OK(kiln_txn_commit(txn));
        }
        OK(kiln_checkpoint(db));

        const uint64_t before = data_bytes(disk);

        simdisk_hook(disk, peak_note, &peak);
        idle_for_a_minute(db);
        simdisk_hook(disk, NULL, NULL);
        CHECK_MSG(peak.pages * db->page_bytes <= before + UINT64_C(4) * MIB,
                  "%llu pages from %llu bytes", (unsigned long long)peak.pages,
                  (unsigned long long)before);
        CHECK(data_bytes(disk) < before * 7 / 8);
        engine_end(disk, db);
    }
}

struct arrival {
    kiln_db *db;
    uint64_t steps_left, commits;
};

/* What a commit of the program shows to a pass. */
static void
writer_arrive(void *context, struct simdisk *disk, uint64_t step)
{
    struct arrival *arrival = context;

    (void)disk;
    (void)step;
    if (--arrival->steps_left != 0)
        return;
    atomic_fetch_add(&arrival->db->changed_id, 1);
    arrival->commits = atomic_load(&arrival->db->commits);
}

static void
a_pass_yields_to_a_writer_and_continues_later(void)
{
    bool arrived = true;

    for (uint64_t steps = 1; arrived; steps += 5) {
        struct simdisk *disk = simdisk_new(NULL);
        struct arrival arrival = {wasteful(disk, FEW_KEYS), steps, 0};
        kiln_db *db = arrival.db;

        (void)idle_look(db);
        simdisk_hook(disk, writer_arrive, &arrival);
        (void)idle_look(db);
        simdisk_hook(disk, NULL, NULL);
        arrived = arrival.commits != 0;
        CHECK(!arrived || atomic_load(&db->commits) <= arrival.commits + 1);
        change(db, FEW_KEYS, FEW_KEYS + (arrived ? 10 : 0), 1, VALUE_BYTES);
        idle_for_a_minute(db);
        CHECK_USED(disk, idle_bound(FEW_KEYS));
        keys_check(db, FEW_KEYS + (arrived ? 10 : 0));
        engine_end(disk, db);
    }
}

/* The commit may have deleted everything, so a pass that it overlaps is never the last one. */
static void
a_commit_at_any_step_of_a_pass_leads_to_another(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, FEW_KEYS);

    (void)idle_look(db);

    const uint64_t before = simdisk_steps(disk);
    (void)idle_look(db);

    const uint64_t steps = simdisk_steps(disk) - before;
    engine_end(disk, db);
    disk = simdisk_new(NULL);

    struct arrival arrival = {wasteful(disk, FEW_KEYS), steps, 0};
    db = arrival.db;
    (void)idle_look(db);
    simdisk_hook(disk, writer_arrive, &arrival);
    (void)idle_look(db);
    simdisk_hook(disk, NULL, NULL);
    REQUIRE(arrival.commits != 0);
    CHECK(db->footprint->commits_done != db->footprint->commits);
    engine_end(disk, db);
}

/* Another database may need the last free bytes of the disk at any moment. */
static void
writes_that_fit_before_a_pass_fit_after_any_part_of_it(void)
{
    bool arrived = true;

    for (uint64_t steps = 1; arrived; steps += 3) {
        struct simdisk *disk = simdisk_new(NULL);
        struct arrival arrival = {wasteful(disk, FEW_KEYS), steps, 0};
        kiln_db *db = arrival.db;

        simdisk_capacity(disk, simdisk_used(disk));
        (void)idle_look(db);
        simdisk_hook(disk, writer_arrive, &arrival);
        (void)idle_look(db);
        simdisk_hook(disk, NULL, NULL);
        arrived = arrival.commits != 0;
        change(db, 0, FEW_KEYS, 100, VALUE_BYTES);
        keys_check(db, FEW_KEYS);
        engine_end(disk, db);
    }
}

struct looker {
    kiln_db *db;
    _Atomic bool ending;
};

static void
looker_run(void *context)
{
    struct looker *looker = context;

    while (!atomic_load(&looker->ending)) {
        (void)idle_look(looker->db);
        ftk_clock_sleep_ns(200000);
    }
}

/* Each call meets a pass at a random step.  None may fail, not even without a wait for the lock. */
static void
writers_compactions_and_a_close_may_meet_a_pass(void)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.device = true});
    struct db_environment environment = {.disk = simdisk_disk(disk)};
    struct ftk_random random = test_random();
    kiln_options options = KILN_OPTIONS_INIT;
    struct looker looker = {0};
    struct ftk_thread thread = {0};

    ftk_clock_use(NULL, NULL);
    options.flags = KILN_CREATE;
    options.txn_timeout_ms = 1;
    OK(db_open("/db", &options, &environment, &looker.db));
    OK(ftk_thread_start(&thread, "looker", looker_run, &looker));
    for (unsigned round = 0; round < 12; round++) {
        change(looker.db, 0, UINT64_C(2) * FEW_KEYS, BATCH, VALUE_BYTES);
        change(looker.db, FEW_KEYS, UINT64_C(2) * FEW_KEYS, BATCH, 0);
        ftk_clock_sleep_ns(ftk_random_below(&random, 20000000));
        if (round % 3 == 1)
            OK(kiln_compact(looker.db, NULL, NULL));
        if (round % 3 != 2)
            continue;

        kiln_txn *txn = engine_begin(looker.db, KILN_WRITE);
        STATUS(kiln_close(looker.db), KILN_STATE);
        kiln_txn_abort(txn);
    }
    atomic_store(&looker.ending, true);
    ftk_thread_join(&thread);
    keys_check(looker.db, FEW_KEYS);
    engine_end(disk, looker.db);
}

static void
all_can_be_deleted_on_a_disk_that_fills_after_a_pass(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, KEYS);

    idle_for_a_minute(db);
    simdisk_capacity(disk, simdisk_used(disk));
    change(db, 0, KEYS, 200, 0);
    simdisk_kill(disk, test_seed());
    db_abandon(db);
    db = open_plain(disk);
    keys_check(db, 0);
    engine_end(disk, db);
}

static void
all_can_be_deleted_on_a_disk_that_fills_after_a_close(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, KEYS / 2);

    OK(kiln_close(db));
    simdisk_capacity(disk, simdisk_used(disk));
    db = open_plain(disk);
    change(db, 0, KEYS / 2, 20, 0);
    keys_check(db, 0);
    engine_end(disk, db);
}

static void
survivor_check(struct simdisk *disk)
{
    kiln_db *db = open_plain(disk);

    keys_check(db, FEW_KEYS);
    change(db, FEW_KEYS, FEW_KEYS + 1, 1, VALUE_BYTES);
    simdisk_crash(disk, test_seed());
    db_abandon(db);
    db = open_plain(disk);
    keys_check(db, FEW_KEYS + 1);
    engine_end(disk, db);
}

static void
crash_here(void *context, struct simdisk *disk, uint64_t step)
{
    struct simdisk *clone = simdisk_clone(disk, step);

    simdisk_crash(clone, ftk_random_next(context));
    survivor_check(clone);
}

static void
the_power_may_fail_at_each_step_of_a_pass(void)
{
    struct ftk_random random = test_random();
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = wasteful(disk, FEW_KEYS);

    simdisk_hook(disk, crash_here, &random);
    idle_for_a_minute(db);
    simdisk_hook(disk, NULL, NULL);
    CHECK_USED(disk, idle_bound(FEW_KEYS));
    simdisk_crash(disk, test_seed());
    db_abandon(db);
    survivor_check(disk);
}

static void
the_calls_of_a_pass_may_fail(void)
{
    bool hit = true;

    for (uint64_t nth = 1 + test_seed() % 7; hit; nth += 7) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db = wasteful(disk, FEW_KEYS);

        simdisk_fail(disk, SIMDISK_ANY, nth, 1, nth % 2 ? EIO : ENOSPC);
        idle_for_a_minute(db);
        hit = simdisk_failed(disk) > 0;
        simdisk_fail_clear(disk);
        keys_check(db, FEW_KEYS);
        (void)kiln_close(db);
        survivor_check(disk);
    }
}

static void
blobs_change(kiln_db *db, uint64_t count, bool deletes)
{
    static const uint8_t value[200000];
    uint8_t key[8];

    for (uint64_t i = 0; i < count; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "c");

        engine_key(i, key);
        OK(deletes ? kiln_delete(txn, coll, key, sizeof(key))
                   : kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        OK(kiln_txn_commit(txn));
    }
    OK(kiln_checkpoint(db));
}

static void
a_gap_stays_for_the_next_updates_but_not_after_deletes(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = open_plain(disk);

    blobs_change(db, 240, false);
    OK(kiln_close(db));
    db = open_plain(disk);
    blobs_change(db, 70, false);

    const uint64_t written = engine_stat(db).checkpoint_bytes, size = data_bytes(disk);

    idle_for_a_minute(db);
    CHECK(engine_stat(db).checkpoint_bytes < written + MIB);
    blobs_change(db, 40, true);
    idle_for_a_minute(db);
    CHECK(data_bytes(disk) < size - size / 4);
    engine_end(disk, db);
}

TEST_MAIN(
    "engine_footprint", TEST(an_open_database_of_a_few_rows_is_small),
    TEST(sustained_updates_keep_the_files_in_proportion),
    TEST(a_checkpoint_for_space_writes_less_than_the_log_that_it_releases),
    TEST(the_log_of_the_fastest_writer_is_bounded), TEST(a_load_starts_no_checkpoint_for_space),
    TEST(explicit_options_keep_their_meaning), TEST(a_close_and_a_compaction_pack_a_small_database),
    TEST(a_close_merges_the_layers_of_a_small_compressed_database),
    TEST(an_erasure_leaves_as_little_as_a_compaction), TEST(a_log_that_has_failed_does_not_shrink),
    TEST(a_close_repacks_the_slabs_that_updates_have_left_sparse),
    TEST(an_idle_database_returns_space_and_then_does_nothing),
    TEST(a_gap_stays_for_the_next_updates_but_not_after_deletes),
    TEST(busy_readers_and_the_flag_postpone_it),
    TEST(pages_are_not_moved_while_a_reader_or_secondary_holds_them),
    TEST(the_file_does_not_grow_while_the_newest_checkpoint_is_held),
    TEST(the_slabs_are_repacked_after_a_range_delete), TEST(a_pass_leaves_unchanged_data_alone),
    TEST(updates_of_a_small_collection_start_no_fill),
    TEST(the_pauses_of_a_writer_share_few_passes),
    TEST(data_that_came_and_went_since_the_last_pass_is_returned),
    TEST(the_file_hardly_grows_during_a_pass), TEST(a_pass_yields_to_a_writer_and_continues_later),
    TEST(a_commit_at_any_step_of_a_pass_leads_to_another),
    TEST(writes_that_fit_before_a_pass_fit_after_any_part_of_it),
    TEST(writers_compactions_and_a_close_may_meet_a_pass),
    TEST(all_can_be_deleted_on_a_disk_that_fills_after_a_pass),
    TEST(all_can_be_deleted_on_a_disk_that_fills_after_a_close),
    TEST(the_power_may_fail_at_each_step_of_a_pass), TEST(the_calls_of_a_pass_may_fail))
