/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/ftk/test_ftk_job.c -- jobs on real threads.  world_job.c has the races. */
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/job.h"
#include "ftk/process.h"
#include "tests/support/process_testing.h"

#define MS UINT64_C(1000000)
#define HOUR (3600000 * MS)

struct probe {
    struct ftk_job job;
    _Atomic unsigned begun, ended;
    _Atomic bool blocks;
    _Atomic uint64_t period_ns;
    _Atomic uint32_t thread;
    _Atomic size_t stack_bytes;
};

static uint64_t
probe_run(void *context)
{
    struct probe *probe = context;
    pthread_attr_t attributes;
    size_t bytes = 0;

    if (pthread_getattr_np(pthread_self(), &attributes) == 0) {
        (void)pthread_attr_getstacksize(&attributes, &bytes);
        pthread_attr_destroy(&attributes);
    }
    probe->stack_bytes = bytes;
    probe->thread = ftk_thread_id();
    probe->begun++;
    while (probe->blocks)
        ftk_clock_sleep_ns(MS);
    probe->ended++;
    return probe->period_ns != 0 ? ftk_job_next_tick(probe->period_ns) : 0;
}

static void
probe_open(struct probe *probe, enum ftk_job_kind kind)
{
    *probe = (struct probe){0};
    REQUIRE_OK(ftk_job_open(&probe->job, "kiln-probe", kind, probe_run, probe));
}

static void
a_thread_starts_at_a_wake_up_and_ends_when_idle(void)
{
    struct probe probe;

    ftk_job_linger_set(20 * MS);
    probe_open(&probe, FTK_JOB_OPTIONAL);
    for (unsigned round = 1; round <= 3; round++) {
        EVENTUALLY(process_threads() == 0);
        CHECK(ftk_job_wake(&probe.job));
        EVENTUALLY(probe.ended == round);
    }
    ftk_job_close(&probe.job);
    CHECK(!ftk_job_wake(&probe.job));
    ftk_job_linger_set(0);
}

static void
the_last_close_ends_every_thread(void)
{
    struct probe probe;

    ftk_job_linger_set(HOUR);
    probe_open(&probe, FTK_JOB_ESSENTIAL);
    CHECK(ftk_job_wake(&probe.job));
    EVENTUALLY(probe.ended == 1 && process_threads() == 2);
    ftk_job_wake_at(&probe.job, ftk_clock_ns() + HOUR);
    ftk_job_close(&probe.job);
    EVENTUALLY(process_threads() == 0);
    ftk_job_linger_set(0);
}

static void
wake_ups_during_a_run_share_another(void)
{
    struct probe probe;

    probe_open(&probe, FTK_JOB_OPTIONAL);
    probe.blocks = true;
    CHECK(ftk_job_wake(&probe.job));
    EVENTUALLY(probe.begun == 1);
    CHECK(ftk_job_wake(&probe.job) && ftk_job_wake(&probe.job));
    probe.blocks = false;
    EVENTUALLY(probe.ended >= 2);
    ftk_job_close(&probe.job);
    CHECK_EQ(probe.ended, 2);
}

static void
the_earliest_deadline_holds(void)
{
    struct probe late, early;
    uint64_t due_ns;

    probe_open(&late, FTK_JOB_DELAYABLE);
    probe_open(&early, FTK_JOB_DELAYABLE);
    ftk_job_wake_at(&late.job, ftk_clock_ns() + HOUR);
    ftk_job_wake_at(&early.job, ftk_clock_ns() + 2 * HOUR);
    ftk_clock_sleep_ns(20 * MS); /* the timer thread goes to sleep */
    early.blocks = true;
    due_ns = ftk_clock_ns() + 20 * MS;
    ftk_job_wake_at(&early.job, due_ns);
    EVENTUALLY(early.begun == 1);
    CHECK(ftk_clock_ns() >= due_ns);
    ftk_job_wake_at(&early.job, ftk_clock_ns() + MS); /* during the run */
    ftk_job_wake_at(&early.job, ftk_clock_ns() + HOUR);
    early.blocks = false;
    EVENTUALLY(early.ended == 2);
    ftk_job_close(&early.job);
    ftk_job_close(&late.job);
    CHECK_EQ(late.begun, 0);
}

static void
a_stopped_job_ignores_wake_ups(void)
{
    struct probe probe;

    probe_open(&probe, FTK_JOB_ESSENTIAL);
    ftk_job_stop(&probe.job);
    CHECK(!ftk_job_wake(&probe.job));
    ftk_job_wake_at(&probe.job, 1);
    ftk_job_resume(&probe.job);
    CHECK(ftk_job_wake(&probe.job));
    EVENTUALLY(probe.ended > 0);
    ftk_job_close(&probe.job);
    CHECK_EQ(probe.ended, 1);
}

static void
the_kind_decides_when_no_thread_can_start(void)
{
    struct probe optional, delayable, essential;

    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    essential.job = (struct ftk_job){0};
    CHECK_STATUS(ftk_job_open(&essential.job, "kiln-probe", FTK_JOB_ESSENTIAL, probe_run, NULL),
                 FTK_NOMEM);
    ftk_fault_disarm();
    probe_open(&optional, FTK_JOB_OPTIONAL);
    probe_open(&delayable, FTK_JOB_DELAYABLE);
    probe_open(&essential, FTK_JOB_ESSENTIAL);
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    (void)FTK_FAIL(FTK_IO, "the caller's own");
    CHECK(!ftk_job_wake(&optional.job) && !ftk_job_wake(&delayable.job));
    CHECK(!ftk_job_wake(&essential.job));
    CHECK_STR(ftk_error_last()->text, "the caller's own");
    EVENTUALLY(essential.ended == 1);
    ftk_job_wake_at(&essential.job, ftk_clock_ns() + MS);
    EVENTUALLY(essential.ended == 2);
    CHECK_EQ(delayable.begun, 0);
    ftk_fault_disarm();
    EVENTUALLY(delayable.ended == 1);
    ftk_job_close(&essential.job);
    ftk_job_close(&delayable.job);
    ftk_job_close(&optional.job);
    CHECK_EQ(optional.begun, 0);
}

static void
periodic_jobs_share_a_worker_unless_one_blocks(void)
{
    enum { COUNT = 300 };
    static struct probe probes[COUNT];
    const uint64_t due_ns = ftk_clock_ns() + 50 * MS;

    for (unsigned i = 0; i < COUNT; i++) {
        probe_open(&probes[i], FTK_JOB_PERIODIC);
        probes[i].period_ns = 100 * MS;
        probes[i].blocks = i < 2;
        ftk_job_wake_at(&probes[i].job, due_ns);
    }
    for (unsigned i = 2; i < COUNT; i++)
        EVENTUALLY(probes[i].ended >= 3);
    CHECK(probes[0].begun == 1 && probes[1].begun == 1);
    CHECK_MSG(process_threads() < COUNT / 5, "%u threads", process_threads());
    for (unsigned i = 0; i < COUNT; i++) {
        probes[i].blocks = false;
        ftk_job_close(&probes[i].job);
    }
}

/* Exits with 0 if the inherited job is dead, and a new one runs. */
[[maybe_unused]] static void
child_run(struct probe *inherited)
{
    static struct probe own;

    if (ftk_job_wake(&inherited->job))
        _exit(1);
    ftk_job_close(&inherited->job);
    if (ftk_job_open(&own.job, "kiln-probe", FTK_JOB_ESSENTIAL, probe_run, &own) != FTK_OK)
        _exit(2);
    ftk_job_wake_at(&own.job, ftk_clock_ns() + MS);
    for (unsigned i = 0; i < 30000 && own.ended == 0; i++)
        ftk_clock_sleep_ns(MS);
    ftk_job_close(&own.job);
    _exit(own.ended == 1 ? 0 : 3);
}

static void
a_forked_child_has_its_own_threads(void)
{
#ifndef __SANITIZE_THREAD__ /* it refuses threads after a fork */
    struct probe busy, idle;
    int status;
    pid_t child;

    probe_open(&busy, FTK_JOB_ESSENTIAL);
    probe_open(&idle, FTK_JOB_ESSENTIAL);
    busy.blocks = true;
    CHECK(ftk_job_wake(&busy.job) && ftk_job_wake(&idle.job));
    EVENTUALLY(busy.begun == 1 && idle.ended == 1);
    child = fork();
    if (child == 0)
        child_run(&busy);
    REQUIRE(waitpid(child, &status, 0) == child);
    CHECK_EQ(status, 0);
    busy.blocks = false;
    ftk_job_close(&busy.job);
    ftk_job_close(&idle.job);
#endif
}

static uint32_t
thread_of_run(struct probe *probe)
{
    const unsigned before = probe->ended;

    (void)ftk_job_wake(&probe->job);
    EVENTUALLY(probe->ended > before);
    ftk_job_stop(&probe->job); /* waits for the end of the run */
    ftk_job_resume(&probe->job);
    return probe->thread;
}

/* The last case, because it changes the process for good. */
static void
callbacks_never_get_a_worker_with_a_small_stack(void)
{
    struct probe early, late;
    uint32_t small_worker, small_timer;

    ftk_job_linger_set(HOUR);
    probe_open(&early, FTK_JOB_ESSENTIAL);
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    small_timer = thread_of_run(&early);
    ftk_fault_disarm();
    small_worker = thread_of_run(&early);
    CHECK(small_worker != small_timer);

    ftk_thread_expect_callbacks();
    probe_open(&late, FTK_JOB_ESSENTIAL);
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    CHECK(thread_of_run(&late) != small_timer && late.thread != small_worker);
    ftk_fault_disarm();
    CHECK(thread_of_run(&late) != small_worker && late.stack_bytes >= FTK_STACK_BYTES);
    ftk_job_close(&early.job);
    ftk_job_close(&late.job);
    EVENTUALLY(process_threads() == 0);
    ftk_job_linger_set(0);
}

TEST_MAIN("ftk_job", TEST(a_thread_starts_at_a_wake_up_and_ends_when_idle),
          TEST(the_last_close_ends_every_thread), TEST(wake_ups_during_a_run_share_another),
          TEST(the_earliest_deadline_holds), TEST(a_stopped_job_ignores_wake_ups),
          TEST(the_kind_decides_when_no_thread_can_start),
          TEST(periodic_jobs_share_a_worker_unless_one_blocks),
          TEST(a_forked_child_has_its_own_threads),
          TEST(callbacks_never_get_a_worker_with_a_small_stack))
