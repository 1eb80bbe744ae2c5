/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_partition_jobs.c -- see kiln_partition_jobs.h. */
#include "utils/cluster/kiln_partition_jobs.h"

#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/kiln_mirror.h"

enum {
    TICK_NS = 10 * 1000 * 1000,
    THREADS_MAX = 16,
    THREADS_PER_NODE = 2,
};

uint64_t
utils_jobs_patience_ms(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : UTILS_PATIENCE_MS;
}

/* ---- one job ---- */

void
utils_job_stream(struct utils_job *job)
{
    job->is_streaming = true;
    client_channel_wait(&job->channel, utils_stream_reply_ms(job->jobs->call));
}

ftk_status
utils_job_moved(struct utils_stream *stream, struct ftk_span chunk)
{
    struct utils_jobs *jobs = ((struct utils_job *)stream->context)->jobs;

    (void)chunk;
    jobs->replies++;
    return jobs->failed ? FTK_ANSWER(FTK_CANCELED, "another partition has failed") : FTK_OK;
}

void
utils_job_reset(struct utils_job *job)
{
    client_channel_close(&job->channel);
    job->channel.reply_ms = 0;
    job->channel.outcome = ROUTE_RESULT;
    job->is_streaming = false;
    job->begun_ns = ftk_clock_ns();
    job->stream = (struct utils_stream){.call = job->jobs->call,
                                        .channel = &job->channel,
                                        .patience_ms = utils_jobs_patience_ms(job->jobs->call),
                                        .moved = utils_job_moved,
                                        .context = job};
}

/* No other node can take the place of one that has a pin, so only a busy one gets the patience. */
static bool
job_waits(void *context)
{
    const struct utils_job *job = context;

    if (job->jobs->failed)
        return false;
    if (job->stream.pin == 0 || job->channel.outcome == ROUTE_TRYAGAIN)
        return true;
    return ftk_clock_ns() - job->begun_ns < job->channel.wait_ms * 1000000;
}

static ftk_status
job_run(struct utils_job *job)
{
    struct utils_jobs *jobs = job->jobs;

    for (;;) {
        const uint64_t replies = jobs->replies;
        ftk_status rc;

        utils_job_reset(job);
        rc = jobs->attempt(job);
        if (rc == FTK_OK || jobs->failed || !client_channel_may_retry(&job->channel))
            return rc;
        job->broken += job->is_streaming;
        if (job->broken == UTILS_STREAMS_MAX || (!job->is_streaming && jobs->replies == replies))
            return rc;
    }
}

/* ---- all jobs ---- */

static void
jobs_fail(struct utils_jobs *jobs, ftk_status status)
{
    if (!atomic_exchange(&jobs->failed, true))
        ftk_error_copy(&jobs->error, status);
}

static void
worker_run(void *context)
{
    struct utils_jobs *jobs = context;
    struct partition_name name = jobs->remote->name;

    while (!jobs->failed && (name.partition = jobs->next++) < jobs->map->partition_count) {
        struct utils_job job = {
            .jobs = jobs, .partition = name.partition, .channel = utils_channel(jobs->remote)};
        struct ftk_error cause;
        ftk_status rc;

        name.generation = partition_map_generation(jobs->map, name.partition);
        partition_name_format(&name, job.name);
        job.channel.reached = true;
        job.channel.continues = job_waits;
        job.channel.context = &job;
        rc = job_run(&job);
        client_channel_close(&job.channel);
        if (rc != FTK_OK) {
            ftk_error_copy(&cause, rc);
            jobs_fail(jobs,
                      FTK_FAIL(rc, "partition %" PRIu32 ": %.230s", job.partition, cause.text));
        }
        jobs->done += rc == FTK_OK;
        if (jobs->release != NULL)
            jobs->release(&job);
    }
    jobs->running--;
}

ftk_status
utils_jobs_run(struct utils_jobs *jobs, uint32_t threads_max)
{
    struct utils_progress progress = utils_progress_begin(jobs->call, "partitions");
    struct ftk_thread threads[THREADS_MAX] = {0};
    uint32_t count = 0;
    ftk_status rc;

    for (; count < THREADS_MAX && count < threads_max && count < jobs->map->partition_count &&
           count < THREADS_PER_NODE * jobs->map->node_count;
         count++) {
        jobs->running++;
        if ((rc = ftk_thread_start(&threads[count], "kiln-partition", worker_run, jobs)) !=
            FTK_OK) {
            jobs->running--;
            jobs_fail(jobs, rc);
        }
    }
    while (jobs->running > 0) {
        ftk_clock_sleep_ns(TICK_NS);
        (void)utils_progress_show(&progress, jobs->done, jobs->map->partition_count);
        rc = utils_interrupt_status();
        if (rc == FTK_OK && jobs->tick != NULL)
            rc = jobs->tick(jobs);
        if (rc != FTK_OK)
            jobs_fail(jobs, rc);
    }
    while (count > 0)
        ftk_thread_join(&threads[--count]);
    utils_progress_end(&progress);
    if (jobs->failed)
        ftk_error_set(&jobs->error);
    return jobs->error.status;
}
