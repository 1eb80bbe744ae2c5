/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_backup.c -- kiln backup of a partitioned database.
 *
 * Each partition is a snapshot of its own.  The manifest's schema is read after all of them, so it
 * has every field that they use.  Only changes that need no preparing may happen in between: those
 * cannot invalidate a record.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/descriptor.h"
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_partition_jobs.h"
#include "utils/cluster/kiln_remote_backup.h"

enum { WINDOW = 4, BASE_ATTEMPTS = 3, PAUSE_NS = 20 * 1000 * 1000 };

struct backup {
    struct utils_jobs jobs;
    struct utils_set set, base; /* base.parts NULL: a full backup */
    uint64_t level, rate, begun_ns;
    uint64_t bytes; /* only with a rate, which uses one thread */
    char partial[PATH_MAX];
};

/* ---- one partition ---- */

/* The node that has the copy of this partition; NULL if it has none now. */
static const struct partition_map_node *
copy_find(const struct utils_job *job, uint32_t id, const char *address)
{
    const struct partition_map_copies *copies = &job->map->partitions[job->partition];

    for (uint32_t i = 0; i < copies->count; i++) {
        const struct partition_map_node *node = &job->map->nodes[copies->at[i]];

        if (address != NULL ? strcmp(node->address, address) == 0 : node->id == id)
            return node;
    }
    return NULL;
}

/* Connect to `node`, or if it is NULL to the leader, once it has every acknowledged write. */
static ftk_status
source_connect(struct utils_job *job, const struct partition_map_node *node)
{
    redisReply *reply = NULL;
    ftk_status rc;

    FTK_TRY(utils_job_connect(job, job->leader));
    FTK_TRY(utils_job_send(job, "KILN.TXN %s TOKEN", job->name));
    FTK_TRY(utils_job_reply(job, REDIS_REPLY_ARRAY, &reply));
    if (node == NULL || reply->elements != 1)
        goto out;
    FTK_TRY(utils_job_connect(job, node->address));
    FTK_TRY(utils_job_send(job, "READONLY"));
    FTK_TRY(utils_job_send(job, "KILN.TXN %s AFTER %lld", job->name, reply->element[0]->integer));
    FTK_TRY(utils_job_reply(job, REDIS_REPLY_STATUS, NULL));
    rc = utils_job_reply(job, REDIS_REPLY_ARRAY, NULL);
out:
    freeReplyObject(reply);
    return rc;
}

static ftk_status
stream_begin(struct utils_job *job, const uint8_t *since)
{
    const struct backup *backup = job->jobs->context;
    char format[80];
    ftk_status rc;

    snprintf(format, sizeof(format), "KILN.BACKUP DATABASE %%s LEVEL %d%s%s", (int)backup->level,
             utils_given(job->jobs->call, UTILS_URGENT) ? " URGENT" : "",
             since != NULL ? " SINCE %b" : "");
    FTK_TRY(utils_job_send(job, format, job->name, since, (size_t)KILN_BACKUP_MANIFEST_BYTES));
    FTK_TRY(utils_job_reply(job, REDIS_REPLY_INTEGER, NULL));
    utils_job_stream(job);
out:
    return rc;
}

static void
rate_keep(struct backup *backup, size_t bytes)
{
    double due_ns = (double)(backup->bytes += bytes) * 1e9 / (double)backup->rate;

    while ((double)(ftk_clock_ns() - backup->begun_ns) < due_ns && !backup->jobs.failed)
        ftk_clock_sleep_ns(PAUSE_NS);
}

static ftk_status
stream_receive(struct utils_job *job, int descriptor, struct utils_set_part *part)
{
    struct backup *backup = job->jobs->context;
    redisReply *chunk = NULL;
    ftk_status rc;

    do {
        freeReplyObject(chunk);
        chunk = NULL;
        while (job->in_flight < (backup->rate > 0 ? 1 : WINDOW))
            FTK_TRY(utils_job_send(job, "KILN.BACKUP NEXT"));
        FTK_TRY(utils_job_reply(job, REDIS_REPLY_STRING, &chunk));
        if (part->bytes == 0 && chunk->len < KILN_BACKUP_MANIFEST_BYTES)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "%s has sent a truncated backup", job->address));
        if (part->bytes == 0)
            part->head = ftk_checksum(chunk->str, KILN_BACKUP_MANIFEST_BYTES, 0);
        FTK_TRY(ftk_descriptor_write(descriptor, chunk->str, chunk->len));
        part->bytes += chunk->len;
        if (backup->rate > 0)
            rate_keep(backup, chunk->len);
    } while (chunk->len > 0);
out:
    freeReplyObject(chunk);
    return rc;
}

/* If the copy cannot continue the base, as after a move, the leader gives a full backup. */
static ftk_status
partition_attempt(struct utils_job *job)
{
    struct backup *backup = job->jobs->context;
    struct utils_set_part *part = &backup->set.parts[job->partition];
    const struct partition_map_node *node = NULL;
    uint8_t since[KILN_BACKUP_MANIFEST_BYTES];
    char path[PATH_MAX];
    int descriptor = -1;
    ftk_status rc;

    if (backup->base.parts != NULL && job->failures < BASE_ATTEMPTS)
        node = copy_find(job, backup->base.parts[job->partition].node, NULL);
    *part = (struct utils_set_part){.incremental = node != NULL};
    if (part->incremental)
        FTK_TRY(utils_set_head(&backup->base, job->partition, since));
    FTK_TRY(source_connect(job, node));
    node = copy_find(job, 0, job->address);
    part->node = node != NULL ? node->id : 0;
    FTK_TRY(stream_begin(job, part->incremental ? since : NULL));
    FTK_TRY(utils_set_path(&backup->set, job->partition, path));
    descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    FTK_TRY(descriptor >= 0 ? stream_receive(job, descriptor, part) : utils_file_fail(path));
    if (fsync(descriptor) != 0)
        rc = utils_file_fail(path);
out:
    if (descriptor >= 0)
        close(descriptor);
    if (rc == FTK_STATE && part->incremental &&
        strstr(ftk_error_last()->text, ": FOREIGN") != NULL) {
        job->failures = BASE_ATTEMPTS;
        rc = FTK_ANSWER(FTK_INUSE, "the copy does not descend from the base");
    }
    return rc;
}

/* ---- the schema ---- */

static ftk_status
state_of(const struct partition_map *map, struct partition_schema_state *state_out)
{
    return partition_schema_state_decode(ftk_buffer_span(&map->schema), state_out);
}

static bool
node_has_served(const struct backup *backup, uint32_t id)
{
    for (uint32_t n = 0; n < backup->set.count; n++)
        if (backup->set.parts[n].node == id)
            return true;
    return false;
}

/* Any node's catalog may lag, so take the newest of the cluster's leader and of the sources. */
static ftk_status
schema_take(struct backup *backup, const struct partition_schema_state *before)
{
    struct utils_jobs *jobs = &backup->jobs;
    struct partition_schema_state state;
    struct partition_map map = {0};
    struct utils_view leader;
    uint64_t newest = 0;
    ftk_status rc = FTK_OK;
    bool led = utils_route_leader(&jobs->route, &leader) == FTK_OK, taken = false;

    for (uint32_t i = 0; i < jobs->map.node_count; i++) {
        const struct partition_map_node *node = &jobs->map.nodes[i];

        if ((!node_has_served(backup, node->id) && !(led && node->id == leader.id)) ||
            utils_map_ask(jobs, node->address, &map) != FTK_OK ||
            map.generation != jobs->map.generation)
            continue;
        FTK_TRY(state_of(&map, &state));
        if (state.prepared > before->prepared)
            FTK_TRY(FTK_FAIL(FTK_CONFLICT,
                             "an index was defined, a container was dropped, or a partition key "
                             "was set during the backup; run it again"));
        if (state.revision < newest || state.revision < before->revision)
            continue;
        newest = state.revision;
        taken = true;
        ftk_buffer_clear(&backup->set.schema);
        ftk_buffer_add(&backup->set.schema, map.schema.bytes, map.schema.size);
    }
    rc = taken ? ftk_buffer_status(&backup->set.schema)
               : FTK_FAIL(FTK_IO, "no node has returned the schema of %s", jobs->url.database);
out:
    partition_map_release(&map);
    return rc;
}

/* ---- the directory ---- */

/* It removes only the names that a backup writes. */
static void
partial_empty(const struct backup *backup)
{
    char path[PATH_MAX];

    for (uint32_t n = 0; n <= PARTITIONS_MAX; n++)
        if (utils_set_path(&backup->set, n < PARTITIONS_MAX ? n : PARTITION_NONE, path) == FTK_OK)
            unlink(path);
}

static ftk_status
contents_write(struct backup *backup)
{
    struct partition_schema_state before;
    ftk_status rc;

    FTK_TRY(state_of(&backup->jobs.map, &before));
    if (before.pending.size > 0 || before.restoring)
        FTK_TRY(FTK_FAIL(FTK_INUSE, "a %s of %s is in progress; run the backup when it has ended",
                         before.restoring ? "restore" : "schema change", backup->set.database));
    FTK_TRY(FTK_NEW_ARRAY(&backup->set.parts, backup->set.count));
    backup->jobs.context = backup;
    backup->jobs.attempt = partition_attempt;
    FTK_TRY(utils_jobs_run(&backup->jobs, backup->rate > 0 ? 1 : UINT32_MAX));
    FTK_TRY(schema_take(backup, &before));
    rc = utils_set_write(&backup->set);
out:
    return rc;
}

/* The directory is called PATH.partial until it is complete and durable. */
static ftk_status
set_create(struct backup *backup, const char *path)
{
    size_t size = strlen(path);
    struct ftk_error cause;
    int descriptor;
    ftk_status rc;

    while (size > 1 && path[size - 1] == '/')
        size--;
    if (access(path, F_OK) == 0)
        return FTK_FAIL(FTK_EXISTS, "%.200s already exists and will not be overwritten", path);
    if (snprintf(backup->partial, PATH_MAX, "%.*s.partial", (int)size, path) >= PATH_MAX)
        return FTK_ANSWER(FTK_INVALID, "the path of the backup is too long");
    backup->set.path = backup->partial;
    if ((mkdir(backup->partial, 0700) != 0 && errno != EEXIST) ||
        (descriptor = open(backup->partial, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW)) < 0)
        return utils_file_fail(backup->partial);
    if (flock(descriptor, LOCK_EX | LOCK_NB) != 0) {
        close(descriptor);
        return FTK_FAIL(FTK_INUSE, "another backup is writing %.200s", backup->partial);
    }
    partial_empty(backup);
    rc = contents_write(backup);
    if (rc == FTK_OK && (fsync(descriptor) != 0 || rename(backup->partial, path) != 0))
        rc = utils_file_fail(path);
    if (rc != FTK_OK) {
        ftk_error_copy(&cause, rc);
        partial_empty(backup);
        rmdir(backup->partial);
        ftk_error_set(&cause);
    }
    close(descriptor);
    backup->set.path = path;
    return rc != FTK_OK ? rc : utils_name_sync(backup->partial);
}

/* ---- the command ---- */

static ftk_status
backup_run(struct backup *backup)
{
    const struct utils_call *call = backup->jobs.call;
    const struct partition_map *map = &backup->jobs.map;
    struct utils_set *set = &backup->set;
    ftk_status rc;

    *set = (struct utils_set){.generation = map->generation,
                              .count = map->partition_count,
                              .copies = PARTITION_COPIES_MAX,
                              .begun_ns = ftk_clock_wall_ns()};
    snprintf(set->database, sizeof(set->database), "%.63s", backup->jobs.url.database);
    for (uint32_t n = 0; n < set->count; n++) /* a partition that is moving has one more */
        set->copies =
            map->partitions[n].count < set->copies ? map->partitions[n].count : set->copies;
    if (utils_given(call, UTILS_SINCE)) {
        FTK_TRY(utils_set_read(call->values[UTILS_SINCE], &backup->base));
        if (backup->base.generation != set->generation || backup->base.count != set->count)
            FTK_TRY(FTK_FAIL(FTK_FOREIGN, "%.150s is a backup of another database; take a full one",
                             backup->base.path));
        set->since = backup->base.id;
    }
    backup->begun_ns = ftk_clock_ns();
    rc = set_create(backup, call->arguments[1]);
out:
    return rc;
}

/* Only the cluster's leader knows that a name does not exist. */
static bool
is_partitioned(struct utils_jobs *jobs)
{
    struct utils_view leader;
    ftk_status rc = FTK_IO;

    if (jobs->url.database[0] == 0)
        return false;
    for (size_t i = 0; i < jobs->url.count && rc == FTK_IO; i++)
        rc = utils_map_ask(jobs, jobs->url.nodes[i], &jobs->map);
    if ((rc == FTK_INUSE || (rc == FTK_OK && jobs->map.partitioned)) &&
        utils_route_leader(&jobs->route, &leader) == FTK_OK)
        (void)utils_map_ask(jobs, leader.address, &jobs->map);
    return jobs->map.partitioned;
}

bool
utils_partitions_backup(const struct utils_call *call, const struct utils_route *route,
                        uint64_t level, uint64_t rate, int *result_out)
{
    struct backup backup = {.level = level, .rate = rate};
    bool handled;

    utils_jobs_open(call, route, &backup.jobs);
    if ((handled = is_partitioned(&backup.jobs))) {
        if (strcmp(call->arguments[1], "-") == 0)
            *result_out = utils_usage_fault(call, "the backup of a partitioned database is a "
                                                  "directory, and cannot go to standard output");
        else if (backup_run(&backup) != FTK_OK)
            *result_out = utils_complain(call, "%s", ftk_error_last()->text);
        else
            *result_out = utils_set_show(call, &backup.set);
    }
    utils_set_release(&backup.set);
    utils_set_release(&backup.base);
    utils_jobs_release(&backup.jobs);
    return handled;
}
