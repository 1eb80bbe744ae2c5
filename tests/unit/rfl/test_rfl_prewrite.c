/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_rfl_prewrite.c -- raw and pre-written segments: who gets which. */
#include "ftk/thread.h"
#include "rfl/rfl_internal.h"
#include "tests/unit/rfl/rfl_testing.h"

#define RECORD_BYTES 100000u

static struct simdisk *disk;
static struct rfl_options options;
static struct rfl_log *log_;
static uint64_t appended;

static void
begin(void)
{
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    options = testing_options(simdisk_disk(disk), "/log");
    REQUIRE_OK(rfl_open(&options, true, 0, &log_));
    appended = 0;
}

static void
append_many(uint64_t count, enum rfl_durability durability)
{
    for (uint64_t i = 0; i < count; i++) {
        uint64_t lsn_end;
        REQUIRE_OK(testing_append(log_, appended++, RECORD_BYTES, &lsn_end));
        REQUIRE_OK(rfl_commit(log_, lsn_end, durability));
    }
}

static void
end(void)
{
    REQUIRE_OK(rfl_close(log_));
    REQUIRE_OK(rfl_open(&options, false, 0, &log_));
    CHECK_EQ(testing_read(log_, 0, 0), appended);
    CHECK_OK(rfl_close(log_));
    simdisk_free(disk);
}

static void
a_stream_without_syncs_is_never_prewritten(void)
{
    struct rfl_stats stats;

    begin();
    append_many(50, RFL_OS);
    append_many(50, RFL_LAZY);
    rfl_stats(log_, &stats);
    CHECK_EQ(stats.prewrites, 0);
    CHECK(stats.segments_raw >= 4);
    end();
}

static void
a_sync_now_and_then_is_no_reason_to_prewrite(void)
{
    struct rfl_stats stats;

    begin();
    for (int i = 0; i < 10; i++) { /* a sync for each 2 MB */
        append_many(20, RFL_OS);
        REQUIRE_OK(rfl_commit(log_, rfl_lsn_end(log_), RFL_FULL));
        append_many(1, RFL_FULL);
        append_many(10, RFL_OS);
    }
    rfl_stats(log_, &stats);
    CHECK_EQ(stats.prewrites, 0);
    end();
}

static void
large_commits_are_no_reason_either(void)
{
    struct rfl_stats stats;

    begin();
    append_many(60, RFL_FULL);
    rfl_stats(log_, &stats);
    CHECK_EQ(stats.prewrites, 0);
    end();
}

static uint64_t durable;

static void
crash_now_and_then(void *context, struct simdisk *on, uint64_t step)
{
    struct rfl_options there = options;
    struct simdisk *after;
    struct rfl_log *log;

    if (ftk_random_below(context, 12) != 0)
        return;
    after = simdisk_clone(on, step);
    simdisk_crash_as(after, (enum simdisk_policy)(step % SIMDISK_POLICIES), step);
    there.disk = simdisk_disk(after);
    REQUIRE_OK(rfl_open(&there, false, 0, &log));
    CHECK(testing_read(log, 0, 0) >= durable);
    REQUIRE_OK(rfl_close(log));
    simdisk_free(after);
}

static void
small_commits_have_the_open_segment_prewritten_and_lose_nothing(void)
{
    struct ftk_random random = test_random();
    struct rfl_stats stats;

    begin();
    append_many(25, RFL_OS);
    durable = 0;
    simdisk_hook(disk, crash_now_and_then, &random);
    for (unsigned i = 0; i < 300; i++) { /* into the next segment */
        uint64_t lsn_end;
        REQUIRE_OK(testing_append(log_, appended++,
                                  100 + (uint32_t)ftk_random_below(&random, 20000), &lsn_end));
        REQUIRE_OK(rfl_commit(log_, lsn_end, RFL_FULL));
        durable = appended;
        rfl_stats(log_, &stats);
        CHECK(i != 20 || stats.prewrites >= 1);
    }
    simdisk_hook(disk, NULL, NULL);
    CHECK(stats.prewrites >= 8 && stats.prewrites <= 11);
    end();
}

static void
a_few_small_commits_have_little_prewritten(void)
{
    uint64_t lsn_end = 0;

    begin();
    append_many(25, RFL_OS);
    for (unsigned i = 0; i < 40; i++) {
        REQUIRE_OK(testing_append(log_, appended++, 100, &lsn_end));
        REQUIRE_OK(rfl_commit(log_, lsn_end, RFL_FULL));
    }
    CHECK(log_->lsn_prewritten > lsn_end && log_->lsn_prewritten < lsn_end + (32 << 10));
    end();
}

static void
a_raw_segment_comes_back_as_a_prewritten_one(void)
{
    struct rfl_stats before, stats;

    begin();
    REQUIRE_OK(rfl_close(log_));
    options.spare_segments = 2; /* as many as a stream takes at a time */
    REQUIRE_OK(rfl_open(&options, false, 0, &log_));
    append_many(60, RFL_OS);
    for (int i = 0; i < 14; i++) {
        append_many(20, RFL_OS);
        REQUIRE_OK(rfl_commit(log_, rfl_lsn_end(log_), RFL_FULL));
        REQUIRE_OK(rfl_release(log_, rfl_lsn_end(log_)));
        if (i < 4)
            rfl_stats(log_, &before);
    }
    rfl_stats(log_, &stats);
    CHECK_EQ(stats.prewrites, 0);
    CHECK_EQ(stats.segments_raw, before.segments_raw);
    REQUIRE_OK(rfl_close(log_));
    simdisk_free(disk);
}

static ftk_status
count_new(void *context, const char *name)
{
    size_t length = strlen(name);

    *(int *)context += length > 4 && strcmp(name + length - 4, ".new") == 0;
    return FTK_OK;
}

static int
raw_files(struct simdisk *on)
{
    struct ftk_disk *base = simdisk_disk(on);
    int count = 0;

    REQUIRE_OK(test_dir_list(base, "/log", count_new, &count));
    return count;
}

static void
raw_spares_do_not_outlive_the_log(void)
{
    struct rfl_stats stats;
    struct simdisk *after;
    struct rfl_log *log;

    begin();
    REQUIRE_OK(rfl_close(log_));
    options.background = true;
    options.spare_segments = 6;
    REQUIRE_OK(rfl_open(&options, false, 0, &log_));
    append_many(30, RFL_OS);
    do { /* the keeper makes them */
        ftk_thread_yield();
        rfl_stats(log_, &stats);
    } while (stats.segments_spare < 3);
    CHECK(raw_files(disk) > 0);
    after = simdisk_clone(disk, 1);
    simdisk_kill(after, 1);
    CHECK(raw_files(after) > 0);
    options.disk = simdisk_disk(after);
    REQUIRE_OK(rfl_open(&options, false, 0, &log));
    CHECK_EQ(raw_files(after), 0);
    CHECK_EQ(testing_read(log, 0, 0), appended);
    REQUIRE_OK(rfl_close(log));
    simdisk_free(after);

    options.disk = simdisk_disk(disk);
    REQUIRE_OK(rfl_close(log_));
    CHECK_EQ(raw_files(disk), 0);
    REQUIRE_OK(rfl_open(&options, false, 0, &log_));
    end();
}

/* What was committed RFL_FULL into a raw segment is there after any power cut. */
static void
full_commits_in_a_raw_segment_survive(void)
{
    struct rfl_stats stats;

    begin();
    append_many(30, RFL_OS);
    append_many(2, RFL_FULL);
    rfl_stats(log_, &stats);
    REQUIRE(stats.segments_raw > 0 && stats.lsn_durable > 2 * (RFL_SEGMENT_BYTES_MIN - 4096u) / 2);
    for (uint64_t seed = 0; seed < 60; seed++) {
        struct simdisk *after = simdisk_clone(disk, seed);
        struct rfl_log *log;

        simdisk_crash_as(after, (enum simdisk_policy)(seed % SIMDISK_POLICIES), seed);
        options.disk = simdisk_disk(after);
        REQUIRE_OK(rfl_open(&options, false, 0, &log));
        CHECK_EQ(testing_read(log, 0, 0), appended);
        REQUIRE_OK(rfl_close(log));
        simdisk_free(after);
    }
    options.disk = simdisk_disk(disk);
    end();
}

/* The first commit in each 64 KiB writes all of it, and the others write only their records.  For
 * 256 KiB after a sync, each commit writes one or two blocks. */
static void
short_writes_without_syncs_pad_each_chunk_once_and_lose_nothing(void)
{
    enum { SHORT_BYTES = 2000, COMMITS = 2500 };
    struct ftk_random random = test_random();
    struct rfl_stats stats;

    begin();
    durable = 0;
    for (unsigned i = 0; i < COMMITS; i++) { /* into the third segment */
        uint64_t lsn_end;

        simdisk_hook(disk, i % 50 == 0 ? crash_now_and_then : NULL, &random);
        REQUIRE_OK(testing_append(log_, appended++, SHORT_BYTES, &lsn_end));
        REQUIRE_OK(rfl_commit(log_, lsn_end, i % 1000 == 999 ? RFL_FULL : RFL_OS));
        durable = i % 1000 == 999 ? appended : durable;
    }
    simdisk_hook(disk, NULL, NULL);
    rfl_stats(log_, &stats);
    CHECK(stats.flush_bytes > stats.append_bytes * 2);
    CHECK(stats.flush_bytes < stats.append_bytes * 5 / 2);
    end();
}

/* Invariant 4, also where a sync follows writes that had no padding. */
static void
zeros_follow_the_end_after_every_commit(void)
{
    static const uint8_t zeros[RFL_BLOCK];
    struct ftk_random random = test_random();

    begin();
    for (unsigned i = 1; i <= 2000; i++) {
        const uint32_t bytes = 100 + (uint32_t)ftk_random_below(&random, 20000);
        const struct rfl__segment *segment;
        uint8_t tail[RFL_BLOCK];
        uint64_t lsn_end;
        size_t size;

        REQUIRE_OK(testing_append(log_, appended++, bytes, &lsn_end));
        REQUIRE_OK(rfl_commit(log_, lsn_end, i % 40 == 0 ? RFL_FULL : RFL_OS));
        segment = log_->buffers[log_->active].segment;
        if (lsn_end <= segment->lsn_begin || lsn_end == segment->lsn_end)
            continue;
        size = RFL_BLOCK - lsn_end % RFL_BLOCK;
        REQUIRE_OK(ftk_file_read(segment->file, tail, size, rfl__offset(segment, lsn_end)));
        REQUIRE(memcmp(tail, zeros, size) == 0);
    }
    end();
}

TEST_MAIN("rfl_prewrite", TEST(a_stream_without_syncs_is_never_prewritten),
          TEST(a_sync_now_and_then_is_no_reason_to_prewrite),
          TEST(large_commits_are_no_reason_either),
          TEST(small_commits_have_the_open_segment_prewritten_and_lose_nothing),
          TEST(short_writes_without_syncs_pad_each_chunk_once_and_lose_nothing),
          TEST(zeros_follow_the_end_after_every_commit),
          TEST(a_few_small_commits_have_little_prewritten),
          TEST(a_raw_segment_comes_back_as_a_prewritten_one),
          TEST(raw_spares_do_not_outlive_the_log), TEST(full_commits_in_a_raw_segment_survive))
