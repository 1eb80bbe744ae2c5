/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/rfl/test_rfl_pace.c -- the next segment is ready before a fast appender needs it. */
#include <stdatomic.h>

#include "ftk/clock.h"
#include "tests/unit/rfl/rfl_testing.h"

#define MS UINT64_C(1000000)
#define MIB (UINT64_C(1) << 20)

enum { RECORD_BYTES = 256 << 10 };

static struct rfl_log *log_;
static uint64_t appended;
static _Atomic uint64_t now_ns = 1; /* only appends advance it */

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
    (void)ns;
    ftk_thread_yield();
}

static struct rfl__segment
open_segment(void)
{
    ftk_mutex_lock(&log_->mutex);

    const struct rfl__segment segment = *log_->buffers[log_->active].segment;
    ftk_mutex_unlock(&log_->mutex);
    return segment;
}

static void
segments_fill(unsigned count, uint64_t record_ns)
{
    const uint64_t until = open_segment().number + count;
    uint64_t lsn;

    while (open_segment().number < until) {
        now_ns += record_ns;
        REQUIRE_OK(testing_append(log_, appended++, RECORD_BYTES, &lsn));
    }
}

static uint64_t
bytes_max(void)
{
    ftk_mutex_lock(&log_->mutex);

    const uint64_t bytes = rfl__bytes_max(log_);
    ftk_mutex_unlock(&log_->mutex);
    return bytes;
}

static void
segments_follow_the_rate_of_appends(void)
{
    static const struct ftk_clock_ops clock = {clock_read, clock_read, clock_sleep};
    struct simdisk *disk = simdisk_new(NULL);
    struct rfl_options options = testing_options(simdisk_disk(disk), "/log");

    options.segment_bytes = RFL_SEGMENT_BYTES_DEFAULT;
    options.proportional = options.background = true;
    ftk_clock_use(&clock, NULL);
    appended = 0;
    REQUIRE_OK(rfl_open(&options, true, 0, &log_));
    segments_fill(2, 10 * MS); /* 25 MiB/s */
    CHECK_EQ(bytes_max(), 4 * MIB);
    segments_fill(1, MS); /* 25 MiB in a tenth of a second */
    CHECK_EQ(bytes_max(), 16 * MIB);
    segments_fill(4, MS);
    CHECK(open_segment().bytes > 4 * MIB);
    REQUIRE(rfl_lsn_end(log_) < UINT64_C(128) * MIB);
    now_ns += 1000 * MS;
    CHECK(bytes_max() < 16 * MIB);
    for (unsigned i = 0; i < 3; i++) { /* fillers do not count */
        uint64_t lsn;

        now_ns += MS;
        REQUIRE_OK(rfl_segment_end(log_, &lsn));
    }
    CHECK(log_->pace_bytes < MIB);
    CHECK_EQ(testing_read(log_, 0, 0), appended);
    CHECK_OK(rfl_close(log_));
    ftk_clock_use(NULL, NULL);
    simdisk_free(disk);
}

/* On the keeper's thread.  During the first call, appends reach the last segment. */
static ftk_status
archive_slowly(void *context, const char *path, uint64_t lsn_begin, uint64_t lsn_end)
{
    _Atomic unsigned *calls = context;

    (void)path;
    (void)lsn_begin;
    (void)lsn_end;
    CHECK(*calls == 0 || open_segment().next != NULL);
    while (*calls == 0 && open_segment().next != NULL)
        segments_fill(1, 0);
    ++*calls;
    return FTK_OK;
}

static void
the_keeper_prepares_between_released_segments(void)
{
    enum { RELEASED = 3 };
    struct simdisk *disk = simdisk_new(NULL);
    struct rfl_options options = testing_options(simdisk_disk(disk), "/log");
    _Atomic unsigned calls = 0;

    options.background = true;
    options.archive = archive_slowly;
    options.archive_context = &calls;
    REQUIRE_OK(rfl_open(&options, true, 0, &log_));
    segments_fill(RELEASED, 0);
    REQUIRE_OK(rfl_commit(log_, rfl_lsn_end(log_), RFL_FULL));
    REQUIRE_OK(rfl_release(log_, rfl_lsn_end(log_)));
    for (unsigned turn = 0; turn < 60000 && calls < RELEASED; turn++)
        ftk_clock_sleep_ns(MS);
    CHECK_EQ(calls, RELEASED);
    CHECK_OK(rfl_close(log_));
    simdisk_free(disk);
}

TEST_MAIN("rfl_pace", TEST(segments_follow_the_rate_of_appends),
          TEST(the_keeper_prepares_between_released_segments))
