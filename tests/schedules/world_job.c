/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_job.c -- jobs against the start and the end of their threads.
 *
 * Each user opens a job, gives it work by wake-ups and deadlines, waits for the work, and closes
 * the job with a wake-up pending.  Workers end almost at once, thread starts fail by chance, and
 * one user's open meets the close that ends the pool.  A lost wake-up is a deadlock.
 */
#include "ftk/clock.h"
#include "ftk/job.h"
#include "ftk/mem.h"
#include "tests/schedules/schedule_world.h"

enum { USERS = 2, ROUNDS = 2, REQUESTS = 3, SOON_NS = 2000 };

struct user {
    struct ftk_random random;
    struct ftk_job job;
    struct ftk_mutex mutex;
    struct ftk_cond served_more;
    unsigned asked, served;
    bool runs, stopped;
};

static uint64_t
serve(void *context)
{
    struct user *user = context;

    MUST(!user->runs && !user->stopped, "a job runs twice at once, or after its stop");
    user->runs = true;
    ftk_mutex_lock(&user->mutex);
    user->served = user->asked;
    ftk_cond_signal(&user->served_more);
    ftk_mutex_unlock(&user->mutex);
    MUST(!user->stopped, "a stop has returned during a run");
    user->runs = false;
    return 0;
}

static void
request(struct user *user, enum ftk_job_kind kind)
{
    bool waits = true;

    schedule_stand(&user->random, 12);
    ftk_mutex_lock(&user->mutex);
    user->asked++;
    if (kind != FTK_JOB_OPTIONAL && ftk_random_below(&user->random, 2) == 0)
        ftk_job_wake_at(&user->job, ftk_clock_ns() + 1 + ftk_random_below(&user->random, SOON_NS));
    else
        waits = ftk_job_wake(&user->job) || kind != FTK_JOB_OPTIONAL;
    while (waits && user->served < user->asked)
        ftk_cond_wait(&user->served_more, &user->mutex);
    ftk_mutex_unlock(&user->mutex);
}

static void
use(void *context)
{
    struct user *user = context;

    for (unsigned round = 0; round < ROUNDS; round++) {
        const enum ftk_job_kind kind =
            (enum ftk_job_kind)ftk_random_below(&user->random, FTK_JOB_POLLING + 1);

        schedule_stand(&user->random, 100);
        if (ftk_job_open(&user->job, "job", kind, serve, user) != FTK_OK)
            continue;
        user->stopped = false;
        for (unsigned i = 0; i < REQUESTS; i++)
            request(user, kind);
        (void)ftk_job_wake(&user->job);
        schedule_stand(&user->random, 8);
        ftk_job_stop(&user->job);
        user->stopped = true;
        MUST(!ftk_job_wake(&user->job), "a stopped job has got a thread");
        ftk_job_close(&user->job);
    }
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    struct user users[USERS] = {0};
    struct ftk_thread threads[USERS];

    (void)disk;
    ftk_job_linger_set(1 + ftk_random_below(random, SOON_NS));
    if (ftk_random_below(random, 2) == 0)
        ftk_fault_arm_chance(FTK_FAULT_THREAD, 2, ftk_random_next(random));
    for (unsigned i = 0; i < USERS; i++)
        ftk_random_seed(&users[i].random, ftk_random_next(random));
    ftk_schedule_explore(true);
    for (unsigned i = 0; i < USERS; i++)
        MUST_OK(ftk_thread_start(&threads[i], "user", use, &users[i]));
    for (unsigned i = 0; i < USERS; i++)
        ftk_thread_join(&threads[i]);
    ftk_schedule_explore(false);
    ftk_fault_disarm();
    ftk_job_linger_set(0);
}

SCHEDULE_WORLD(.name = "job", .scenario = scenario)
