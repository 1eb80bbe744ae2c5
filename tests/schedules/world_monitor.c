/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_monitor.c -- a database is closed beside the work for other processes.
 *
 * One thread stands for the monitor's, without its sockets, and starts a get, a checkpoint and a
 * compaction.  The program tries to close while it has the writer's turn, which is refused and must
 * not hang; it commits, and closes, which must not be refused.  All that was committed is there.
 */
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "tests/schedules/schedule_world.h"

enum { JOBS = 3, STAND_STEPS = 100 };

struct scene {
    struct bank bank;
    struct monitor_jobs jobs;
    struct monitor_job job[JOBS];
    struct ftk_random monitor_random, program_random;
};

static void
jobs_start(void *context)
{
    struct scene *scene = context;
    uint32_t first = (uint32_t)ftk_random_below(&scene->monitor_random, JOBS);

    for (unsigned i = 0; i < JOBS; i++) {
        struct monitor_job *job = &scene->job[i];
        ftk_status rc;

        job->request = (struct monitor_request){
            .code = CONTROL_CHECKPOINT + (first + i) % JOBS, .collection = "none", .key = {"k", 1}};
        schedule_stand(&scene->monitor_random, STAND_STEPS);
        rc = monitor__job_start(&scene->jobs, job);
        MUST(rc == FTK_OK || rc == FTK_WOULDBLOCK, "start: %s", ftk_status_name(rc));
    }
}

/* As kiln_close does it with a monitor. */
static kiln_status
close_try(struct scene *scene)
{
    kiln_status status;

    schedule_stand(&scene->program_random, STAND_STEPS);
    monitor__jobs_pause(&scene->jobs);
    status = kiln_close(scene->bank.db);
    if (status == KILN_STATE)
        monitor__jobs_resume(&scene->jobs);
    return status;
}

static void
write_and_close(void *context)
{
    struct scene *scene = context;
    kiln_txn *txn = bank_writer_begin(&scene->bank, KILN_LAZY);

    MUST(close_try(scene) == KILN_STATE, "closed under an open transaction");
    bank_write_in(&scene->bank, txn, &scene->program_random, 2, KILN_LAZY, true);
    MUST_OK(close_try(scene));
}

static void
job_end(struct monitor_job *job)
{
    uint32_t code;
    size_t size;

    if (!job->thread.running)
        return;
    ftk_thread_join(&job->thread);
    MUST_OK(monitor__head_decode(job->answer.bytes, CONTROL_ANSWER_MAX, &code, &size));
    if (job->request.code == CONTROL_GET)
        MUST(code == FTK_NOTFOUND, "a get in no collection: %u", code);
    else
        MUST(code == FTK_OK || (code == FTK_CANCELED && job->request.code == CONTROL_COMPACT),
             "request %u: %u", job->request.code, code);
    ftk_buffer_release(&job->answer);
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    static struct scene scene;
    struct ftk_thread monitor, program;
    kiln_txn *txn;

    memset(&scene, 0, sizeof(scene));
    bank_init(&scene.bank, disk);
    monitor__jobs_init(&scene.jobs, scene.bank.db, NULL);
    ftk_random_seed(&scene.monitor_random, ftk_random_next(random));
    ftk_random_seed(&scene.program_random, ftk_random_next(random));

    ftk_schedule_explore(true);
    MUST_OK(ftk_thread_start(&monitor, "monitor", jobs_start, &scene));
    MUST_OK(ftk_thread_start(&program, "program", write_and_close, &scene));
    ftk_thread_join(&monitor);
    ftk_thread_join(&program);
    for (unsigned i = 0; i < JOBS; i++)
        job_end(&scene.job[i]);
    ftk_schedule_explore(false);
    monitor__jobs_release(&scene.jobs);

    scene.bank.db = NULL;
    bank_open(&scene.bank, disk);
    MUST_OK(kiln_txn_begin(scene.bank.db, KILN_READ, &txn));
    MUST(bank_read(&scene.bank, txn, scene.bank.newest) == scene.bank.newest, "a commit has gone");
    kiln_txn_abort(txn);
    bank_close(&scene.bank);
}

SCHEDULE_WORLD(.name = "monitor", .prepare = bank_prepare, .scenario = scenario)
