/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/rfl/test_rfl_anchor.c -- what the owner has need not be written (rfl/README.md,
 * invariant 14), and all else is kept as it was promised.
 */
#include "ftk/clock.h"
#include "rfl/rfl_internal.h"
#include "tests/support/simdisk.h"
#include "tests/unit/rfl/rfl_testing.h"

enum { RECORD_BYTES = 300000, SEGMENT_RECORDS = 7 };

struct place {
    uint64_t lsn, number; /* of the next record */
};

struct life {
    struct simdisk *disk;
    struct rfl_log *log;
    struct place end, start; /* start: where the owner would open the log */
    uint64_t promised;       /* records before this one are */
    struct ftk_random random;
};

static void
life_begin(struct life *life, bool archiving)
{
    *life = (struct life){.disk = simdisk_new(NULL), .random = test_random()};
    struct rfl_options options = testing_options(simdisk_disk(life->disk), "/log");
    options.archiving = archiving;
    REQUIRE_OK(rfl_open(&options, true, 0, &life->log));
}

static void
life_end(struct life *life)
{
    simdisk_hook(life->disk, NULL, NULL);
    CHECK_OK(rfl_close(life->log));
    simdisk_free(life->disk);
}

static void
append(struct life *life, uint64_t count)
{
    while (count-- > 0) {
        REQUIRE_OK(testing_append(life->log, life->end.number++, RECORD_BYTES, &life->end.lsn));
        REQUIRE_OK(rfl_commit(life->log, life->end.lsn, RFL_OS));
    }
}

static void
cut_as(struct life *life, enum simdisk_policy policy)
{
    uint64_t seed = ftk_random_below(&life->random, UINT32_MAX);
    struct simdisk *after = simdisk_clone(life->disk, seed);
    struct rfl_options options = testing_options(simdisk_disk(after), "/log");
    struct rfl_log *log;

    simdisk_crash_as(after, policy, seed);
    options.read_only = true;
    REQUIRE_OK(rfl_open(&options, false, life->start.lsn, &log));
    size_t count = testing_read(log, life->start.lsn, life->start.number);
    CHECK(count != SIZE_MAX && life->start.number + count >= life->promised);
    CHECK_OK(rfl_close(log));
    simdisk_free(after);
}

static void
cut(void *context, struct simdisk *disk, uint64_t step)
{
    (void)disk;
    cut_as(context, simdisk_policy_of(step + test_seed()));
}

static void
commit(struct life *life, struct place place)
{
    REQUIRE_OK(rfl_commit(life->log, place.lsn, RFL_FULL));
    life->promised = place.number;
    cut_as(life, SIMDISK_NONE);
}

/* Appends go on between the steps of a checkpoint, and so do commits that want a sync. */
static void
a_power_cut_at_any_step_keeps_all_promises(void)
{
    struct life life;

    life_begin(&life, false);
    simdisk_hook(life.disk, cut, &life);
    for (int round = 0; round < 6; round++) {
        append(&life, SEGMENT_RECORDS + ftk_random_below(&life.random, SEGMENT_RECORDS));
        struct place checkpoint = life.end;
        append(&life, ftk_random_below(&life.random, SEGMENT_RECORDS));
        REQUIRE_OK(rfl_anchor(life.log, checkpoint.lsn));
        if (round % 3 == 2) /* of the checkpoint before, once more */
            REQUIRE_OK(rfl_release(life.log, life.start.lsn));
        append(&life, 1);
        if (round % 3 != 0)
            commit(&life, checkpoint);
        life.start = checkpoint;
        cut_as(&life, SIMDISK_NONE);
        REQUIRE_OK(rfl_release(life.log, checkpoint.lsn));
        if (round % 2 == 0)
            commit(&life, life.end);
    }
    life_end(&life);
}

/* Syncs from the anchor of four segments to a commit behind their release. */
static uint64_t
syncs_of(bool archiving)
{
    struct life life;
    uint64_t syncs;

    life_begin(&life, archiving);
    append(&life, 3 * SEGMENT_RECORDS);
    syncs = simdisk_count(life.disk, SIMDISK_SYNC);
    REQUIRE_OK(rfl_anchor(life.log, life.end.lsn));
    REQUIRE_OK(rfl_release(life.log, life.end.lsn));
    REQUIRE_OK(rfl_commit(life.log, life.end.lsn, RFL_FULL));
    syncs = simdisk_count(life.disk, SIMDISK_SYNC) - syncs;
    life_end(&life);
    return syncs;
}

static void
covered_segments_are_never_synced_but_for_an_archive(void)
{
    CHECK_EQ(syncs_of(false), 1);
    CHECK_EQ(syncs_of(true), 4);
}

/* Small commits wake nobody, and the flusher sleeps until the time is over. */
static void
no_more_segments_are_deferred_than_is_said(void)
{
    struct life life = {.disk = simdisk_new(NULL)};
    struct rfl_options options = testing_options(simdisk_disk(life.disk), "/log");
    uint64_t deadline;

    options.background = true;
    REQUIRE_OK(rfl_open(&options, true, 0, &life.log));
    append(&life, 1);
    rfl_defer(life.log);
    rfl_defer_hold(life.log, true);
    while (life.end.lsn < (RFL_DEFER_SEGMENTS + 1) * life.log->segment_bytes) {
        REQUIRE_OK(testing_append(life.log, life.end.number++, 20000, &life.end.lsn));
        REQUIRE_OK(rfl_commit(life.log, life.end.lsn, RFL_OS));
    }
    deadline = ftk_clock_ns() + RFL_DEFER_HOLD_NS;
    while (life.log->lsn_durable == 0 && ftk_clock_ns() < deadline)
        ftk_clock_sleep_ns(1000000);
    CHECK(life.log->lsn_durable > 0);
    life_end(&life);
}

TEST_MAIN("rfl_anchor", TEST(a_power_cut_at_any_step_keeps_all_promises),
          TEST(no_more_segments_are_deferred_than_is_said),
          TEST(covered_segments_are_never_synced_but_for_an_archive))
