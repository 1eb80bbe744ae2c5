/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/recovery/test_engine_replay_numbers.c -- a replay that fills the cache leaves
 * no checkpoint whose number is above a commit that it lacks, wherever it is interrupted.
 */
#include "tests/unit/engine/rescue/rescue_testing.h"

enum { COMMITS = 5, KEYS = 500, VALUE_BYTES = 1200 }; /* each commit has a fragment in the log */

static uint64_t ids[COMMITS];
static struct rescued rescued;
static unsigned crashes;

static struct simdisk *
crashed_database(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_options options = engine_options(KILN_CREATE);
    kiln_db *db;

    options.recovery_ms = UINT64_MAX;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    for (uint64_t i = 0; i < COMMITS; i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(engine_series(txn, engine_coll(txn, "c"), i * KEYS, (i + 1) * KEYS, VALUE_BYTES));
        OK(kiln_txn_commit(txn));
        ids[i] = db->newest.id;
        if (i == 0)
            OK(kiln_checkpoint(db));
    }
    db_abandon(db);
    return disk;
}

static uint64_t
checkpoint_check(struct simdisk *disk)
{
    kiln_db *db = engine_open(disk, KILN_SECONDARY);
    uint64_t commits = engine_coll_stat(db, "c").keys / KEYS;

    CHECK(commits == COMMITS || db->newest.id < ids[commits]);
    OK(kiln_close(db));
    return commits;
}

static void
crash_and_check(void *context, struct simdisk *disk, uint64_t step)
{
    struct simdisk *after;

    (void)context;
    if (step % 4 != 0)
        return;
    after = simdisk_clone(disk, step);
    simdisk_crash_as(after, SIMDISK_ALL, step);
    (void)checkpoint_check(after);
    simdisk_free(after);
    crashes++;
}

static void
no_checkpoint_is_numbered_above_a_commit_that_it_lacks(void)
{
    static const uint8_t zeros[HEADER_REGION_BYTES];
    struct simdisk *disk = crashed_database();
    kiln_options options = engine_options(KILN_REPLAY_FIRST);
    kiln_db *db;

    options.dirty_bytes_max = 1 << 20;
    simdisk_hook(disk, crash_and_check, NULL);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    simdisk_hook(disk, NULL, NULL);
    CHECK(engine_stat(db).checkpoints > 0 && crashes > 0);
    engine_check(db);
    db_abandon(db);
    (void)checkpoint_check(disk);

    REQUIRE(simdisk_poke(disk, DATA_PATH, 0, zeros, sizeof(zeros)));
    REQUIRE_OK(rescued_try(disk, &rescued));
    new_read(disk, &rescued.listing);
    CHECK_EQ(rescued.listing.count, COMMITS * KEYS);
    listing_release(&rescued.listing);
    simdisk_free(disk);
}

TEST_MAIN("engine_replay_numbers", TEST(no_checkpoint_is_numbered_above_a_commit_that_it_lacks))
