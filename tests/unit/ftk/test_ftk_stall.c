/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/stall.h: what is a stall, whose, and where it is told. */
#include <string.h>

#include "ftk/stall.h"
#include "ftk/thread.h"
#include "tests/support/test.h"

static char told[256];
static unsigned told_count;

static void
tell(void *context, enum ftk_log_level level, const char *text)
{
    (void)context;
    CHECK_EQ(level, FTK_LOG_DEBUG);
    snprintf(told, sizeof(told), "%s", text);
    told_count++;
}

static void
long_waits_are_stalls(void)
{
    struct ftk_stalls stalls = {0};
    const struct ftk_stall_counts *growth = &stalls.causes[FTK_STALL_GROWTH];

    ftk_stall_add(&stalls, FTK_STALL_GROWTH, 999999);
    CHECK_EQ(growth->stalls, 0);
    ftk_stall_add(&stalls, FTK_STALL_GROWTH, 3000000);
    ftk_stall_add(&stalls, FTK_STALL_GROWTH, 1000000);
    CHECK_EQ(growth->waits, 3);
    CHECK_EQ(growth->wait_ns, 4999999);
    CHECK_EQ(growth->stalls, 2);
    CHECK_EQ(growth->stall_ns, 4000000);
    CHECK_EQ(growth->stall_max, 3000000);
    CHECK_EQ(stalls.causes[FTK_STALL_READ].waits, 0);
    ftk_stall_add(NULL, FTK_STALL_READ, 1000000);
}

static void
the_longest_are_told_with_their_cause(void)
{
    struct ftk_log log = {.write = tell, .level_max = FTK_LOG_DEBUG};
    struct ftk_stalls stalls = {.log = &log};

    told_count = 0;
    ftk_stall_add(&stalls, FTK_STALL_WRITER, FTK_STALL_LOG_NS - 1);
    CHECK_EQ(told_count, 0);
    ftk_stall_add(&stalls, FTK_STALL_WRITER, 12300000);
    CHECK_EQ(told_count, 1);
    CHECK_HAS(told, "12.3 ms");
    CHECK_HAS(told, ftk_stall_text(FTK_STALL_WRITER));
}

static uint64_t now_ns;

static uint64_t
now(void *context)
{
    (void)context;
    return now_ns;
}

static void
coarse_clock_counts_no_short_waits(void)
{
    static const struct ftk_clock_ops ops = {.monotonic_ns = now, .wall_ns = now};
    struct ftk_stalls stalls = {0};
    const struct ftk_stall_counts *commit = &stalls.causes[FTK_STALL_COMMIT];
    uint64_t step_ns = ftk_clock_coarse_step_ns(), since_ns = ftk_clock_coarse_ns();

    CHECK(step_ns >= 1 && step_ns <= 10000000);
    ftk_stall_end_coarse(&stalls, FTK_STALL_COMMIT, since_ns - step_ns); /* a tick: of any length */
    CHECK(commit->waits == 0 || ftk_clock_coarse_ns() > since_ns);
    ftk_stall_end_coarse(&stalls, FTK_STALL_COMMIT, since_ns - 20000000);
    CHECK(commit->stall_max >= 20000000);
    ftk_clock_use(&ops, NULL);
    now_ns = 5000000;
    stalls = (struct ftk_stalls){0};
    ftk_stall_end_coarse(&stalls, FTK_STALL_COMMIT, 5000000);
    CHECK_EQ(commit->waits, 0);
    ftk_stall_end_coarse(&stalls, FTK_STALL_COMMIT, 3000000);
    CHECK_EQ(commit->stall_ns, 2000000);
    ftk_clock_use(NULL, NULL);
}

static void
wait_long(void *context)
{
    ftk_stall_add(context, FTK_STALL_READ, 5000000);
}

static void
threads_of_kiln_keep_nobody(void)
{
    struct ftk_stalls stalls = {0};
    struct ftk_thread thread;

    REQUIRE_OK(ftk_thread_start(&thread, "own", wait_long, &stalls));
    ftk_thread_join(&thread);
    CHECK_EQ(stalls.causes[FTK_STALL_READ].waits, 0);
    wait_long(&stalls);
    CHECK_EQ(stalls.causes[FTK_STALL_READ].stalls, 1);
}

static void
causes_have_names_and_texts(void)
{
    for (unsigned i = 0; i < FTK_STALL_COUNT; i++)
        CHECK(ftk_stall_name(i) != NULL && ftk_stall_text(i) != NULL);
    CHECK_STR(ftk_stall_name(FTK_STALL_READ), "READ");
    CHECK(ftk_stall_name(FTK_STALL_COUNT) == NULL && ftk_stall_text(FTK_STALL_COUNT) == NULL);
}

TEST_MAIN("ftk_stall", TEST(long_waits_are_stalls), TEST(the_longest_are_told_with_their_cause),
          TEST(coarse_clock_counts_no_short_waits), TEST(threads_of_kiln_keep_nobody),
          TEST(causes_have_names_and_texts))
