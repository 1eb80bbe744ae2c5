/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_partition_jobs.c -- see kiln_partition_jobs.h. */
#include "utils/cluster/kiln_partition_jobs.h"

#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/thread.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_terminal.h"

enum {
    REPLY_MS = 5 * 60 * 1000, /* in a stream, without --timeout */
    PATIENCE_MS = 30000,      /* without --timeout */
    RETRY_NS = 50 * 1000 * 1000,
    TICK_NS = 10 * 1000 * 1000,
    STREAMS_BROKEN_MAX = 5, /* of one partition */
    THREADS_MAX = 16,
    THREADS_PER_NODE = 2,
};

void
utils_jobs_open(const struct utils_call *call, const struct utils_route *route,
                struct utils_jobs *jobs_out)
{
    bool timed = utils_given(call, UTILS_TIMEOUT);

    *jobs_out = (struct utils_jobs){
        .call = call, .route = *route, .patience_ms = timed ? call->timeout_ms : PATIENCE_MS};
    (void)utils_url_parse(call->arguments[0], &jobs_out->url);
    if (call->shell == NULL)
        utils_endings_catch();
}

void
utils_jobs_release(struct utils_jobs *jobs)
{
    partition_map_release(&jobs->map);
}

/* ---- requests ---- */

ftk_status
utils_reply_status(const redisReply *reply, const char *address, int type)
{
    bool passes = utils_reply_defers(reply) || utils_reply_is(reply, "NOTLEADER") ||
                  utils_reply_is(reply, "STALEMAP") || utils_reply_is(reply, "UNKNOWN");

    if (utils_reply_is(reply, "ERR unknown"))
        return FTK_FAIL(FTK_STATE, "%s does not support this: upgrade it", address);
    if (reply->type == REDIS_REPLY_ERROR)
        return FTK_FAIL(passes ? FTK_INUSE : FTK_STATE, "%s: %s", address, reply->str);
    return reply->type == type ? FTK_OK
                               : FTK_FAIL(FTK_STATE, "%s has sent an unexpected reply", address);
}

ftk_status
utils_map_ask(const struct utils_jobs *jobs, const char *address, struct partition_map *map_inout)
{
    struct partition_map map;
    redisReply *reply = NULL;
    ftk_status rc;

    FTK_TRY(utils_ask(&jobs->route.access, address, &reply, "KILN.DB MAP %s", jobs->url.database));
    FTK_TRY(utils_reply_status(reply, address, REDIS_REPLY_STRING));
    FTK_TRY(partition_map_decode((struct ftk_span){(uint8_t *)reply->str, reply->len}, &map));
    partition_map_release(map_inout);
    *map_inout = map;
out:
    freeReplyObject(reply);
    return rc;
}

ftk_status
utils_job_connect(struct utils_job *job, const char *address)
{
    redisFree(job->connection);
    job->connection = NULL;
    job->in_flight = 0;
    snprintf(job->address, sizeof(job->address), "%s", address);
    return utils_connect(&job->jobs->route.access, address, &job->connection);
}

void
utils_job_stream(struct utils_job *job)
{
    const struct utils_call *call = job->jobs->call;
    uint64_t ms = utils_given(call, UTILS_TIMEOUT) ? call->timeout_ms : REPLY_MS;

    job->streaming = true;
    redisSetTimeout(job->connection,
                    (struct timeval){(time_t)(ms / 1000), (long)(ms % 1000) * 1000});
}

ftk_status
utils_job_send(struct utils_job *job, const char *format, ...)
{
    va_list arguments;
    int appended;

    va_start(arguments, format);
    appended = redisvAppendCommand(job->connection, format, arguments);
    va_end(arguments);
    if (appended != REDIS_OK)
        return FTK_ANSWER(FTK_NOMEM, "out of memory for a request");
    job->in_flight++;
    for (int done = 0; !done;)
        if (redisBufferWrite(job->connection, &done) != REDIS_OK)
            return net_failure(job->connection, job->address);
    return FTK_OK;
}

ftk_status
utils_job_reply(struct utils_job *job, int type, redisReply **reply_out)
{
    redisReply *reply = NULL;
    ftk_status rc;

    if (job->jobs->failed)
        return FTK_ANSWER(FTK_CANCELED, "another partition has failed");
    job->in_flight--;
    if (redisGetReply(job->connection, (void **)&reply) != REDIS_OK || reply == NULL)
        return net_failure(job->connection, job->address);
    rc = utils_reply_status(reply, job->address, type);
    job->jobs->replies += job->streaming;
    job->busy = utils_reply_is(reply, "TRYAGAIN The node already runs");
    job->redirected = utils_reply_is(reply, "NOTLEADER") && reply->len > strlen("NOTLEADER ");
    if (job->redirected)
        snprintf(job->leader, sizeof(job->leader), "%s", reply->str + strlen("NOTLEADER "));
    if (rc == FTK_OK && reply_out != NULL)
        *reply_out = reply;
    else
        freeReplyObject(reply);
    return rc;
}

/* ---- one job ---- */

static void
leader_guess(struct utils_job *job)
{
    const struct partition_map_copies *copies = &job->map->partitions[job->partition];

    /* Every other guess is the map's leader. */
    uint32_t nth = job->failures % 2 == 0 ? 0 : (1 + job->failures / 2) % copies->count;

    snprintf(job->leader, sizeof(job->leader), "%s", job->map->nodes[copies->at[nth]].address);
}

/* Each call asks another node.  A map of another generation has other partitions. */
static void
map_renew(struct utils_job *job)
{
    const struct partition_map *first = &job->jobs->map;
    const char *address =
        first->nodes[(job->partition + job->failures) % first->node_count].address;
    struct partition_map map = {0};

    if (utils_map_ask(job->jobs, address, &map) == FTK_OK && map.generation == first->generation &&
        map.partition_count == first->partition_count && map.epoch >= job->map->epoch) {
        partition_map_release(&job->own_map);
        job->own_map = map;
        job->map = &job->own_map;
    } else {
        partition_map_release(&map);
    }
}

/* Waiting for a node that is busy with other partitions does not count against the patience. */
static ftk_status
job_run(struct utils_job *job)
{
    struct utils_jobs *jobs = job->jobs;
    uint64_t since_ns = ftk_clock_ns(), replies = jobs->replies;
    uint32_t broken = 0;

    for (leader_guess(job);; ftk_clock_sleep_ns(RETRY_NS)) {
        ftk_status rc;

        job->streaming = job->busy = job->redirected = false;
        rc = jobs->attempt(job);
        redisFree(job->connection);
        job->connection = NULL;
        if ((rc != FTK_INUSE && rc != FTK_IO) || jobs->failed)
            return rc;
        if (job->streaming ? ++broken < STREAMS_BROKEN_MAX : job->busy && replies != jobs->replies)
            since_ns = ftk_clock_ns();
        replies = jobs->replies;
        if (ftk_clock_ns() - since_ns >= jobs->patience_ms * 1000000 ||
            broken == STREAMS_BROKEN_MAX)
            return rc;
        job->failures += !job->busy;
        if (!job->busy && !job->redirected) {
            map_renew(job);
            leader_guess(job);
        }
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
    struct partition_name name = {.generation = jobs->map.generation};

    memcpy(name.database, jobs->url.database, strnlen(jobs->url.database, PARTITION_DATABASE_MAX));
    while (!jobs->failed && (name.partition = jobs->next++) < jobs->map.partition_count) {
        struct utils_job job = {.jobs = jobs, .partition = name.partition, .map = &jobs->map};
        struct ftk_error cause;
        ftk_status rc;

        partition_name_format(&name, job.name);
        if ((rc = job_run(&job)) != FTK_OK) {
            ftk_error_copy(&cause, rc);
            jobs_fail(jobs,
                      FTK_FAIL(rc, "partition %" PRIu32 ": %.230s", job.partition, cause.text));
        }
        jobs->done += rc == FTK_OK;
        if (jobs->release != NULL)
            jobs->release(&job);
        partition_map_release(&job.own_map);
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

    for (; count < THREADS_MAX && count < threads_max && count < jobs->map.partition_count &&
           count < THREADS_PER_NODE * jobs->map.node_count;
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
        (void)utils_progress_show(&progress, jobs->done, jobs->map.partition_count);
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
