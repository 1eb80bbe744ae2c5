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
    STREAMS_BROKEN_MAX = 5, /* of one partition */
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

/* Neither a broken stream, nor a node that is busy with other partitions, uses up the patience. */
static ftk_status
job_attempt(void *context)
{
    struct utils_job *job = context;
    struct client_channel *channel = &job->channel;
    bool has_streamed, is_busy;
    ftk_status rc;

    client_channel_wait(channel, 0);
    job->stream = (struct utils_stream){
        .call = job->jobs->call, .channel = channel, .moved = utils_job_moved, .context = job};
    rc = job->jobs->attempt(job);
    has_streamed = channel->reply_ms != 0;
    is_busy = !has_streamed && channel->outcome == ROUTE_TRYAGAIN;
    if (has_streamed || (is_busy && job->replies != job->jobs->replies))
        channel->waited_ms = 0;
    job->replies = job->jobs->replies;
    job->broken += has_streamed;
    job->failures += !is_busy;
    return rc;
}

static bool
job_continues(void *context)
{
    const struct utils_job *job = context;

    return !job->jobs->failed && job->broken < STREAMS_BROKEN_MAX;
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
        job.channel.continues = job_continues;
        job.channel.context = &job;
        rc = client_channel_run(&job.channel, job.partition, utils_jobs_patience_ms(jobs->call),
                                job_attempt);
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
