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
#include "ftk/mem.h"
#include "protocol/partitions/partition_schema.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_partition_jobs.h"
#include "utils/cluster/kiln_remote_backup.h"

enum { BASE_ATTEMPTS = 3 };

struct backup {
    struct utils_jobs jobs;
    struct utils_set set, base; /* base.parts NULL: a full backup */
    uint64_t level, rate;
    char partial[PATH_MAX];
};

/* ---- one partition ---- */

/* The node with this address, or if it is NULL with this id; or NULL. */
static const struct partition_map_node *
node_find(const struct partition_map *map, uint32_t id, const char *address)
{
    for (const struct partition_map_node *node = map->nodes; node < map->nodes + map->node_count;
         node++)
        if (address != NULL ? strcmp(node->address, address) == 0 : node->id == id)
            return node;
    return NULL;
}

/* Turn to `node`, or if it is NULL stay with the leader, once it has every acknowledged write. */
static ftk_status
source_await(struct utils_job *job, const struct partition_map_node *node)
{
    struct client_channel *channel = &job->channel;
    uint64_t token;
    ftk_status rc;

    FTK_TRY(client_channel_call(channel, CLIENT_WORDS("KILN.TXN", job->name, "TOKEN"),
                                KILN_REPLY_ARRAY));
    if (node == NULL || channel->reply->count != 1)
        goto out;
    token = (uint64_t)channel->reply->elements[0].integer;
    FTK_TRY(client_channel_aim(channel, node->address));
    channel->stale = true;
    rc = client_channel_call(
        channel, CLIENT_WORDS("KILN.TXN", job->name, "AFTER", UTILS_WORD(token)), KILN_REPLY_ARRAY);
    channel->stale = false;
out:
    return rc;
}

static ftk_status
chunk_note(struct utils_stream *stream, struct ftk_span chunk)
{
    struct utils_job *job = stream->context;
    struct backup *backup = job->jobs->context;
    struct utils_set_part *part = &backup->set.parts[job->partition];

    if (part->bytes == 0 && chunk.size < KILN_BACKUP_MANIFEST_BYTES)
        return FTK_FAIL(FTK_CORRUPT, "%s has sent a truncated backup", job->channel.address);
    if (part->bytes == 0)
        part->head = ftk_checksum(chunk.bytes, KILN_BACKUP_MANIFEST_BYTES, 0);
    part->bytes += chunk.size;
    return utils_job_moved(stream, chunk);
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
        node = node_find(job->jobs->map, backup->base.parts[job->partition].node, NULL);
    *part = (struct utils_set_part){.incremental = node != NULL};
    if (part->incremental)
        FTK_TRY(utils_set_head(&backup->base, job->partition, since));
    FTK_TRY(source_await(job, node));
    node = node_find(job->jobs->map, 0, job->channel.address);
    part->node = node != NULL ? node->id : 0;
    job->stream.level = backup->level;
    job->stream.rate = backup->rate;
    job->stream.moved = chunk_note;
    FTK_TRY(utils_stream_backup_begin(
        &job->stream, job->name,
        (struct ftk_span){part->incremental ? since : NULL, sizeof(since)}));
    utils_job_stream(job);
    FTK_TRY(utils_set_path(&backup->set, job->partition, path));
    descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    FTK_TRY(descriptor >= 0 ? utils_stream_receive(&job->stream, descriptor)
                            : utils_file_fail(path));
    if (fsync(descriptor) != 0)
        rc = utils_file_fail(path);
out:
    if (descriptor >= 0)
        close(descriptor);
    if (part->incremental && utils_reply_is(job->channel.reply, "FOREIGN")) {
        job->failures = BASE_ATTEMPTS;
        job->channel.outcome = ROUTE_TRYAGAIN;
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
    bool led = utils_leader_view(jobs->remote, &leader) == FTK_OK, taken = false;

    for (uint32_t i = 0; i < jobs->map->node_count; i++) {
        const struct partition_map_node *node = &jobs->map->nodes[i];

        if ((!node_has_served(backup, node->id) && !(led && node->id == leader.id)) ||
            utils_map_ask(jobs->remote, node->address, &map) != FTK_OK ||
            map.generation != jobs->map->generation)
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
               : FTK_FAIL(FTK_IO, "no node has returned the schema of %s", backup->set.database);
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

    FTK_TRY(state_of(backup->jobs.map, &before));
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
    const struct partition_map *map = backup->jobs.map;
    struct utils_set *set = &backup->set;
    ftk_status rc;

    *set = (struct utils_set){.generation = map->generation,
                              .count = map->partition_count,
                              .copies = PARTITION_COPIES_MAX,
                              .begun_ns = ftk_clock_wall_ns()};
    snprintf(set->database, sizeof(set->database), "%.63s", backup->jobs.remote->name.database);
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
    rc = set_create(backup, call->arguments[1]);
out:
    return rc;
}

int
utils_partitions_backup(struct utils_remote *remote, const struct partition_map *map,
                        const struct utils_stream *stream)
{
    const struct utils_call *call = stream->call;
    struct backup backup = {.jobs = {.call = call, .remote = remote, .map = map},
                            .level = stream->level,
                            .rate = stream->rate};
    int result;

    if (strcmp(call->arguments[1], "-") == 0)
        return utils_usage_fault(call, "the backup of a partitioned database is a directory, and "
                                       "cannot go to standard output");
    result = backup_run(&backup) == FTK_OK ? utils_set_show(call, &backup.set)
                                           : utils_complain(call, "%s", ftk_error_last()->text);
    utils_set_release(&backup.set);
    utils_set_release(&backup.base);
    return result;
}
