/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/ftk/test_pipeline.c -- the order, memory and threads of ftk/pipeline.h. */
#include <stdatomic.h>

#include "ftk/pipeline.h"
#include "tests/support/process_testing.h"

enum { TASKS = 200, WAIT_ROUNDS = 30000 };

struct run {
    struct ftk_task tasks[TASKS];
    uint32_t stages[TASKS];
    _Atomic bool busy[FTK_PIPELINE_THREADS_MAX], wrong;
    _Atomic uint32_t fills;
    uint32_t together; /* a fill waits until so many have begun */
};

static void
stage(void *context, struct ftk_task *task, uint32_t thread)
{
    struct run *run = context;
    const size_t n = (size_t)(task - run->tasks);

    if (atomic_exchange(&run->busy[thread], true))
        run->wrong = true;
    if (run->stages[n]++ == 0) {
        task->items = n;
        task->bytes = 1;
        run->fills++;
    } else if (task->first_item != n * (n - 1) / 2) {
        run->wrong = true;
    }
    for (unsigned i = 0; run->fills < run->together && !run->wrong; i++) {
        ftk_clock_sleep_ns(1000000);
        if (i == WAIT_ROUNDS)
            run->wrong = true;
    }
    run->busy[thread] = false;
}

static void
random_run(struct ftk_random *random, uint32_t threads, uint32_t stages)
{
    struct run run = {0};
    const uint64_t bytes_max = ftk_random_below(random, 20);
    const struct ftk_pipeline_options options = {"kiln-test", stage,   stages == 2 ? stage : NULL,
                                                 &run,        threads, bytes_max};
    const size_t wanted = ftk_random_below(random, TASKS + 1);
    struct ftk_pipeline *pipeline;
    size_t submitted = 0, taken = 0;

    REQUIRE_OK(ftk_pipeline_new(&options, &pipeline));
    while (taken < wanted) {
        if (submitted < TASKS && ftk_random_below(random, 3) > 0) {
            ftk_pipeline_submit(pipeline, &run.tasks[submitted++]);
        } else if (submitted == taken) {
            CHECK(ftk_pipeline_take(pipeline) == NULL);
        } else {
            CHECK(ftk_pipeline_take(pipeline) == &run.tasks[taken]);
            CHECK_EQ(run.stages[taken++], stages);
        }
        if (submitted == TASKS / 2)
            ftk_clock_sleep_ns(1000000); /* the workers run as far ahead as they may */
        CHECK(run.fills <= taken + bytes_max + threads);
    }
    for (const struct ftk_task *left = ftk_pipeline_end(pipeline); left != NULL; left = left->next)
        CHECK(left == &run.tasks[taken++]);
    CHECK(taken == submitted && !run.wrong);
}

static void
tasks_return_in_order_and_within_their_memory(void)
{
    struct ftk_random random = test_random();

    for (uint32_t round = 0; round < test_rounds(120); round++)
        random_run(&random, (uint32_t[]){1, 2, 16}[round % 3], 1 + round % 2);
    EVENTUALLY(process_threads() == 0);
}

static void
threads_may_fail_to_start(void)
{
    struct ftk_random random = test_random();

    for (uint32_t nth = 1; nth <= 6; nth++) {
        ftk_fault_arm(FTK_FAULT_THREAD, nth, UINT64_MAX);
        random_run(&random, 16, 2);
        CHECK(ftk_fault_hits(FTK_FAULT_THREAD) <= 1);
        ftk_fault_disarm();
    }
}

/* The second round needs the workers that have gone to sleep after the first. */
static void
all_threads_work_at_once(void)
{
    struct run run = {0};
    const struct ftk_pipeline_options options = {"kiln-test", stage, NULL, &run, 1000, TASKS};
    struct ftk_pipeline *pipeline;

    REQUIRE_OK(ftk_pipeline_new(&options, &pipeline));
    CHECK_EQ(ftk_pipeline_threads(pipeline), FTK_PIPELINE_THREADS_MAX);
    for (uint32_t round = 0, submitted = 0; round < 2; round++) {
        run.together += FTK_PIPELINE_THREADS_MAX;
        while (submitted < run.together)
            ftk_pipeline_submit(pipeline, &run.tasks[submitted++]);
        for (uint32_t i = 0; i < FTK_PIPELINE_THREADS_MAX; i++)
            CHECK(ftk_pipeline_take(pipeline) != NULL);
    }
    CHECK(ftk_pipeline_end(pipeline) == NULL && !run.wrong);
}

TEST_MAIN("pipeline", TEST(tasks_return_in_order_and_within_their_memory),
          TEST(threads_may_fail_to_start), TEST(all_threads_work_at_once))
