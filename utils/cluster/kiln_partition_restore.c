/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_restore.c -- kiln restore of a partitioned database.
 *
 * The cluster creates the database, but refuses clients until KILN.RESTORE COMMIT.  It drops the
 * database if this command aborts the restore, or stops renewing it.
 */
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/descriptor.h"
#include "ftk/mem.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_partition_jobs.h"
#include "utils/cluster/kiln_remote_backup.h"

enum {
    WINDOW = 32,
    CHUNK_BYTES = 96 << 10,
    RETRY_NS = 50 * 1000 * 1000,
    RENEW_MS = 2000,
    ANSWER_MS = 10000, /* COMMIT replies within five seconds */
    CHAIN_THREADS = 4, /* each needs the space of a partition */
};

struct restore {
    struct utils_jobs jobs;
    struct utils_chain chain;
    const struct utils_set *last;
    uint64_t copies;
    uint32_t generation; /* 0: the database is not created yet */
    uint64_t renew_ns;
    bool committing;
    char leader[UTILS_ADDRESS_MAX]; /* of the cluster, at the last request */
};

/* ---- one partition ---- */

struct sender {
    struct utils_job *job;
    struct ftk_error error; /* the engine does not pass on a callback's message */
};

static kiln_status
bytes_send(void *context, const void *bytes, size_t size)
{
    struct ftk_reader reader = {.left = {bytes, size}};
    struct sender *sender = context;
    ftk_status rc = FTK_OK;

    while (reader.left.size > 0) {
        struct ftk_span chunk = ftk_reader_span(
            &reader, reader.left.size < CHUNK_BYTES ? reader.left.size : CHUNK_BYTES);

        if (sender->job->in_flight == WINDOW)
            FTK_TRY(utils_job_reply(sender->job, REDIS_REPLY_STATUS, NULL));
        FTK_TRY(utils_job_send(sender->job, "KILN.RESTORE DATA %b", chunk.bytes, chunk.size));
    }
out:
    if (rc != FTK_OK)
        ftk_error_copy(&sender->error, rc);
    return rc;
}

static ftk_status
file_send(struct utils_job *job, const struct utils_set *set)
{
    struct sender sender = {.job = job};
    uint8_t bytes[CHUNK_BYTES];
    char path[PATH_MAX];
    int descriptor = -1;
    size_t size = 1;
    ftk_status rc;

    FTK_TRY(utils_set_path(set, job->partition, path));
    if ((descriptor = open(path, O_RDONLY | O_CLOEXEC)) < 0)
        FTK_TRY(utils_file_fail(path));
    while (size > 0) {
        FTK_TRY(ftk_descriptor_read(descriptor, bytes, sizeof(bytes), &size));
        FTK_TRY(bytes_send(&sender, bytes, size));
    }
out:
    if (descriptor >= 0)
        close(descriptor);
    return rc;
}

static ftk_status
database_send(struct utils_job *job, kiln_db *db)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct sender sender = {.job = job};
    ftk_status rc;

    options.flags = KILN_BACKUP_URGENT;
    options.write = bytes_send;
    options.context = &sender;
    rc = kiln_backup(db, &options, NULL);
    if (sender.error.status != FTK_OK)
        ftk_error_set(&sender.error);
    return rc;
}

/* Send `db`, or if it is NULL the last set's file.  The node then copies it in steps. */
static ftk_status
stream_run(struct utils_job *job, kiln_db *db)
{
    const struct restore *restore = job->jobs->context;
    redisReply *reply = NULL;
    ftk_status rc;

    FTK_TRY(utils_job_connect(job, job->leader));
    FTK_TRY(utils_job_send(job, "KILN.RESTORE BEGIN %s", job->name));
    FTK_TRY(utils_job_reply(job, REDIS_REPLY_STATUS, NULL));
    utils_job_stream(job);
    FTK_TRY(db != NULL ? database_send(job, db) : file_send(job, restore->last));
    while (job->in_flight > 0)
        FTK_TRY(utils_job_reply(job, REDIS_REPLY_STATUS, NULL));
    do {
        freeReplyObject(reply);
        reply = NULL;
        FTK_TRY(utils_job_send(job, "KILN.RESTORE END"));
        FTK_TRY(utils_job_reply(job, REDIS_REPLY_STATUS, &reply));
    } while (strcmp(reply->str, "OK") != 0);
out:
    freeReplyObject(reply);
    return rc;
}

/* A node takes one full backup, so a chain is first merged in a temporary directory. */
struct merged {
    char dir[PATH_MAX];
    kiln_db *db;
};

static int
entry_remove(const char *path, const struct stat *status, int kind, struct FTW *place)
{
    (void)status, (void)kind, (void)place;
    return remove(path);
}

static void
merged_remove(struct utils_job *job)
{
    struct merged *merged = job->kept;

    if (merged == NULL)
        return;
    (void)kiln_close(merged->db); /* it has written nothing */
    if (merged->dir[0] != 0)
        (void)nftw(merged->dir, entry_remove, 4, FTW_DEPTH | FTW_PHYS);
    ftk_free(merged);
    job->kept = NULL;
}

static ftk_status
merged_create(struct utils_job *job)
{
    const struct restore *restore = job->jobs->context;
    const char *parent = getenv("TMPDIR");
    kiln_options options = KILN_OPTIONS_INIT;
    struct merged *merged;
    char dir[PATH_MAX];
    ftk_status rc;

    merged_remove(job);
    FTK_TRY(FTK_NEW(&merged));
    job->kept = merged;
    snprintf(dir, sizeof(dir), "%s/kiln-restore-XXXXXX",
             parent != NULL && parent[0] != 0 ? parent : "/var/tmp");
    if (mkdtemp(dir) == NULL)
        FTK_TRY(utils_file_fail(dir));
    memcpy(merged->dir, dir, sizeof(dir));
    options.flags = KILN_OPEN_READONLY | KILN_NO_WARM;
    FTK_TRY(utils_chain_restore(&restore->chain, job->partition, dir));
    rc = kiln_open(dir, &options, &merged->db);
out:
    return rc;
}

static ftk_status
partition_attempt(struct utils_job *job)
{
    const struct restore *restore = job->jobs->context;
    const struct merged *merged = job->kept;
    ftk_status rc = FTK_OK;

    if (!restore->last->parts[job->partition].incremental)
        return stream_run(job, NULL);
    if (merged == NULL || merged->db == NULL)
        rc = merged_create(job);
    merged = job->kept;
    return rc != FTK_OK ? rc : stream_run(job, merged->db);
}

/* ---- the cluster's leader ---- */

enum request { CREATE, RENEW, COMMIT, ABORT };

static ftk_status
request_once(struct restore *restore, enum request request, redisReply **reply_out)
{
    struct utils_jobs *jobs = &restore->jobs;
    const struct ftk_buffer *schema = &restore->last->schema;
    const void *bytes = schema->size > 0 ? (const void *)schema->bytes : "";
    const char *name = jobs->url.database, *address = restore->leader;
    struct utils_view leader;
    ftk_status rc = utils_route_leader(&jobs->route, &leader);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_ANSWER(FTK_INUSE, "the cluster has no leader") : rc;
    memcpy(restore->leader, leader.address, sizeof(restore->leader));
    if (request == CREATE)
        rc = utils_ask(&jobs->route.access, address, reply_out, "KILN.RESTORE CREATE %s %u %u %b",
                       name, restore->last->count, (unsigned)restore->copies, bytes, schema->size);
    else if (request == COMMIT)
        rc = utils_ask(&jobs->route.access, address, reply_out, "KILN.RESTORE COMMIT %s %u %b",
                       name, restore->generation, bytes, schema->size);
    else
        rc = utils_ask(&jobs->route.access, address, reply_out, "KILN.RESTORE %s %s %u",
                       request == RENEW ? "RENEW" : "ABORT", name, restore->generation);
    return rc != FTK_OK
               ? rc
               : utils_reply_status(*reply_out, address,
                                    request == CREATE ? REDIS_REPLY_INTEGER : REDIS_REPLY_STATUS);
}

/* Repeat a request until the leader has completed or refused it. */
static ftk_status
request_run(struct restore *restore, enum request request)
{
    for (uint64_t since_ns = ftk_clock_ns();; ftk_clock_sleep_ns(RETRY_NS)) {
        redisReply *reply = NULL;
        ftk_status rc = request_once(restore, request, &reply);
        bool more = rc == FTK_OK && request == COMMIT && strcmp(reply->str, "OK") != 0;

        if (rc == FTK_OK && request == CREATE)
            restore->generation = (uint32_t)reply->integer;
        freeReplyObject(reply);
        if (more)
            since_ns = ftk_clock_ns();
        else if ((rc != FTK_INUSE && rc != FTK_IO) ||
                 ftk_clock_ns() - since_ns >= restore->jobs.patience_ms * 1000000)
            return rc;
        if (request != ABORT && utils_interrupted())
            return utils_interrupt_status();
    }
}

static ftk_status
lease_renew(struct utils_jobs *jobs)
{
    struct restore *restore = jobs->context;
    redisReply *reply = NULL;
    ftk_status rc;

    if (ftk_clock_ns() < restore->renew_ns)
        return FTK_OK;
    restore->renew_ns = ftk_clock_ns() + UINT64_C(1000000) * RENEW_MS;
    rc = request_once(restore, RENEW, &reply);
    freeReplyObject(reply);
    return rc == FTK_STATE ? rc : FTK_OK;
}

/* ---- the command ---- */

static ftk_status
restore_run(struct restore *restore)
{
    struct utils_jobs *jobs = &restore->jobs;
    const struct utils_call *call = jobs->call;
    ftk_status rc;

    if (jobs->url.database[0] == 0 || strchr(jobs->url.database, '.') != NULL)
        return FTK_ANSWER(FTK_INVALID, "the address must end with /DATABASE");
    FTK_TRY(
        utils_chain_read(call->arguments + 1, (size_t)call->argument_count - 1, &restore->chain));
    if (restore->chain.sets[0].since != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%.150s is incremental; list its full backup first",
                         call->arguments[1]));
    restore->last = &restore->chain.sets[restore->chain.count - 1];
    restore->copies = restore->copies != 0 ? restore->copies : restore->last->copies;
    FTK_TRY(request_run(restore, CREATE));
    FTK_TRY(utils_map_ask(jobs, restore->leader, &jobs->map));
    if (jobs->map.generation != restore->generation ||
        jobs->map.partition_count != restore->last->count)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "database %s was dropped meanwhile", jobs->url.database));
    jobs->context = restore;
    jobs->attempt = partition_attempt;
    jobs->release = merged_remove;
    jobs->tick = lease_renew;
    FTK_TRY(utils_jobs_run(jobs, restore->chain.count > 1 ? CHAIN_THREADS : UINT32_MAX));
    restore->committing = true;
    rc = request_run(restore, COMMIT);
out:
    return rc;
}

static int
failure_report(struct restore *restore)
{
    const struct utils_call *call = restore->jobs.call;
    bool lacks_zones = restore->generation == 0 && strstr(ftk_error_last()->text, " zone") != NULL;
    int result = utils_complain(call, "%s%s", ftk_error_last()->text,
                                lacks_zones ? "; --copies restores with fewer copies" : "");

    if (restore->generation == 0 || request_run(restore, ABORT) == FTK_OK)
        return result;
    utils_complain(call, restore->committing
                             ? "the database may still be created whole: see kiln cluster list"
                             : "the cluster will remove the incomplete database by itself");
    return restore->committing ? UTILS_UNFINISHED : result;
}

int
utils_partitions_restore(const struct utils_call *call, const struct utils_route *route)
{
    static const struct ftk_number_rule copies = {FTK_NUMBER_COUNT, 1, PARTITION_COPIES_MAX};
    struct restore restore = {0};
    int result = UTILS_OK;

    if (!utils_number(call, UTILS_COPIES, copies, &restore.copies))
        return UTILS_USAGE;
    utils_jobs_open(call, route, &restore.jobs);
    restore.jobs.route.access.wait_ms = ANSWER_MS;
    if (restore_run(&restore) != FTK_OK)
        result = failure_report(&restore);
    else
        printf("database %s is created, with %" PRIu32 " partitions of %" PRIu64 " %s\n",
               restore.jobs.url.database, restore.last->count, restore.copies,
               restore.copies == 1 ? "copy" : "copies");
    utils_chain_release(&restore.chain);
    utils_jobs_release(&restore.jobs);
    return result;
}
