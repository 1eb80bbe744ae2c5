/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_rfl_watermark.c -- damage at the end of a log is not taken for a crash. */
#include <errno.h>

#include "ftk/clock.h"
#include "rfl/rfl_salvage.h"
#include "rfl/rfl_view.h"
#include "tests/unit/rfl/rfl_testing.h"

#define SEGMENT "/log/0000000000000001.rfl"
#define LOCK "/log/" RFL_LOCK_NAME

enum { RECORDS = 20, BODY_BYTES = 40 }; /* all in the first block */

static struct simdisk *disk;
static struct rfl_options options;
static uint64_t ends[RECORDS];

static struct rfl_log *
log_create(bool background)
{
    struct rfl_log *log;

    disk = simdisk_new(NULL);
    options = testing_options(simdisk_disk(disk), "/log");
    options.background = background;
    REQUIRE_OK(rfl_open(&options, true, 0, &log));
    return log;
}

static void
commit_all(struct rfl_log *log, enum rfl_durability durability)
{
    for (uint64_t i = 0; i < RECORDS; i++) {
        REQUIRE_OK(testing_append(log, i, BODY_BYTES, &ends[i]));
        REQUIRE_OK(rfl_commit(log, ends[i], durability));
    }
}

static void
process_kill(struct rfl_log *log)
{
    simdisk_kill(disk, 1);
    (void)rfl_abandon(log);
}

static void
killed_log_make(void)
{
    struct rfl_log *log = log_create(false);

    commit_all(log, RFL_FULL);
    process_kill(log);
}

static void
last_record_damage(void)
{
    REQUIRE(simdisk_flip(disk, SEGMENT, RFL_BLOCK + ends[RECORDS - 1] - 10, 1));
}

static void
open_has(size_t records)
{
    struct rfl_log *log;

    REQUIRE_OK(rfl_open(&options, false, 0, &log));
    CHECK_EQ(testing_read(log, 0, 0), records);
    CHECK_OK(rfl_close(log));
}

static void
open_is_refused(void)
{
    struct rfl_log *log;

    REQUIRE_STATUS(rfl_open(&options, false, 0, &log), FTK_CORRUPT);
    CHECK_HAS(ftk_error_last()->text, "the end of the log is damaged");
}

static void
damaged_end_is_refused_until_the_loss_is_accepted(void)
{
    static const uint8_t zeros[RFL_BLOCK];

    for (int whole_block = 0; whole_block < 2; whole_block++) {
        size_t left = whole_block ? 0 : RECORDS - 1;

        killed_log_make();
        simdisk_crash_as(disk, SIMDISK_ALL, 0);
        last_record_damage();
        if (whole_block)
            REQUIRE(simdisk_poke(disk, SEGMENT, RFL_BLOCK, zeros, sizeof(zeros)));
        open_is_refused();
        options.read_only = true;
        open_is_refused();
        options.accept_loss = true;
        open_has(left);
        options.read_only = options.accept_loss = false;
        open_is_refused(); /* the reader changed nothing */
        options.accept_loss = true;
        open_has(left);
        options.accept_loss = false;
        simdisk_crash_as(disk, SIMDISK_NONE, 0);
        open_has(left);
        simdisk_free(disk);
    }
}

static void
commit_costs_one_sync(void)
{
    struct rfl_log *log = log_create(false);
    uint64_t before = simdisk_count(disk, SIMDISK_SYNC);

    commit_all(log, RFL_FULL);
    CHECK_EQ(simdisk_count(disk, SIMDISK_SYNC) - before, RECORDS);
    CHECK_OK(rfl_close(log));
    simdisk_free(disk);
}

static void
watermark_reaches_the_device_in_the_background(void)
{
    struct rfl_log *log = log_create(true);
    uint8_t lsn[8] = {0};

    for (int i = 0; i < 50; i++) /* more than the leaders' budget of writes */
        commit_all(log, RFL_FULL);
    for (int i = 0; i < 2000 && ftk_get_le64(lsn) != ends[RECORDS - 1]; i++) {
        struct simdisk *after = simdisk_clone(disk, 1);

        simdisk_crash_as(after, SIMDISK_NONE, 0);
        (void)simdisk_peek(after, LOCK, RFL_WATERMARK_AT, lsn, sizeof(lsn));
        simdisk_free(after);
        ftk_clock_sleep_ns(50000000);
    }
    CHECK_EQ(ftk_get_le64(lsn), ends[RECORDS - 1]);
    CHECK_OK(rfl_close(log));
    simdisk_free(disk);
}

static void
records_that_an_open_synced_are_covered(void)
{
    struct rfl_log *log = log_create(false);

    commit_all(log, RFL_OS);
    process_kill(log);
    open_has(RECORDS);
    last_record_damage();
    open_is_refused();
    simdisk_free(disk);
}

static void
damaged_close_record_or_watermark_is_harmless(void)
{
    struct rfl_log *log = log_create(false);

    commit_all(log, RFL_FULL);
    CHECK_OK(rfl_close(log));
    REQUIRE(simdisk_flip(disk, SEGMENT, RFL_BLOCK + ends[RECORDS - 1], 1));
    open_has(RECORDS);
    REQUIRE(simdisk_flip(disk, LOCK, RFL_WATERMARK_AT + 4, 1));
    open_has(RECORDS);
    simdisk_free(disk);
}

static void
new_log_does_not_inherit_the_watermark(void)
{
    struct rfl_log *log;

    killed_log_make();
    REQUIRE_OK(options.disk->ops->remove(options.disk, NULL, SEGMENT));
    REQUIRE_OK(rfl_open(&options, true, 0, &log));
    CHECK_OK(rfl_close(log));
    open_has(0);
    simdisk_free(disk);
}

static void
no_space_for_the_watermark_fails_no_commit(void)
{
    struct rfl_log *log = log_create(false);

    simdisk_fail(disk, SIMDISK_WRITE, 2, 1, ENOSPC);
    commit_all(log, RFL_FULL);
    CHECK_EQ(simdisk_failed(disk), 1);
    CHECK_OK(rfl_close(log));
    simdisk_free(disk);
}

static ftk_status
record_ignore(void *context, const struct rfl_record *record)
{
    (void)context;
    (void)record;
    return FTK_OK;
}

static void
restore_and_salvage_see_the_damage(void)
{
    static const uint8_t zeros[RFL_BLOCK];
    struct rfl_view_options view_options = {.log_dir = "/log"};
    struct rfl_salvage *salvage;
    struct rfl_record record;
    struct rfl_view *view;
    struct ftk_dir *dir;

    killed_log_make();
    REQUIRE(simdisk_poke(disk, SEGMENT, RFL_BLOCK, zeros, sizeof(zeros)));
    view_options.disk = options.disk;
    memcpy(view_options.identity, testing_identity, sizeof(testing_identity));
    REQUIRE_OK(rfl_view_open(&view_options, &view));
    CHECK_STATUS(rfl_view_follow(view, record_ignore, NULL), FTK_CORRUPT);
    rfl_view_close(view);

    REQUIRE_OK(ftk_dir_open(options.disk, "/log", &dir));
    REQUIRE_OK(rfl_salvage_open(dir, testing_identity, 0, &salvage));
    CHECK_STATUS(rfl_salvage_next(salvage, &record), FTK_NOTFOUND);
    CHECK(rfl_salvage_break(salvage)->damaged);
    rfl_salvage_close(salvage);
    ftk_dir_close(dir);
    simdisk_free(disk);
}

TEST_MAIN("rfl_watermark", TEST(damaged_end_is_refused_until_the_loss_is_accepted),
          TEST(commit_costs_one_sync), TEST(watermark_reaches_the_device_in_the_background),
          TEST(records_that_an_open_synced_are_covered),
          TEST(damaged_close_record_or_watermark_is_harmless),
          TEST(new_log_does_not_inherit_the_watermark),
          TEST(no_space_for_the_watermark_fails_no_commit),
          TEST(restore_and_salvage_see_the_damage))
