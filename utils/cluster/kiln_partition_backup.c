/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_backup.c -- kiln backup of a partitioned database.
 *
 * All partitions are read from one snapshot, and the backup begins again if it loses a source.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "client/client_snapshot.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_partition_jobs.h"
#include "utils/cluster/kiln_remote_backup.h"
#include "utils/cluster/kiln_set_seal.h"
#include "utils/mirror/kiln_mirror.h"

enum { BASE_STREAMS = 3 }; /* of a partition that break, before it is saved in full */

struct backup {
    struct utils_jobs jobs;
    struct client_snapshot snapshot;
    struct utils_set set, base; /* base.parts NULL: a full backup */
    uint64_t level, rate;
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

static ftk_status
chunk_note(struct utils_stream *stream, struct ftk_span chunk)
{
    struct utils_job *job = stream->context;
    struct backup *backup = job->jobs->context;
    struct utils_set_part *part = &backup->set.parts[job->partition];

    if (part->bytes == 0 && chunk.size < KILN_BACKUP_MANIFEST_BYTES)
        return FTK_FAIL(FTK_CORRUPT, "%s has sent a truncated backup", job->channel.address);
    if (part->bytes == 0) {
        part->head = ftk_checksum(chunk.bytes, KILN_BACKUP_MANIFEST_BYTES, 0);
        part->marked = set_part_is_marked(chunk.bytes);
    }
    part->bytes += chunk.size;
    return utils_job_moved(stream, chunk);
}

/* Aim the channel at the copy to read.  Only the copy that gave the base can continue it. */
static ftk_status
source_choose(struct utils_job *job, bool continues, struct utils_set_part *part_out)
{
    const struct backup *backup = job->jobs->context;
    const struct partition_map *map = backup->snapshot.map;
    const struct partition_map_node *base = NULL, *node;
    ftk_status rc;

    if (job->partition < backup->base.count && continues)
        base = node_find(map, backup->base.parts[job->partition].node, NULL);
    rc = client_channel_aim(
        &job->channel, client_snapshot_source(&backup->snapshot, job->partition, &job->stream.pin));
    node = node_find(map, 0, job->channel.address);
    *part_out = (struct utils_set_part){.node = node != NULL ? node->id : 0,
                                        .incremental = base != NULL && node == base};
    if (map->slots != NULL)
        part_out->share = partition_map_share(map, job->partition);
    return rc;
}

static ftk_status
part_save(struct utils_job *job, bool continues)
{
    struct backup *backup = job->jobs->context;
    struct utils_set_part *part = &backup->set.parts[job->partition];
    uint8_t since[KILN_BACKUP_MANIFEST_BYTES];
    char path[PATH_MAX];
    int descriptor = -1;
    ftk_status rc;

    FTK_TRY(source_choose(job, continues, part));
    if (part->incremental)
        FTK_TRY(utils_set_head(&backup->base, job->partition, since));
    job->stream.level = backup->level;
    job->stream.rate = backup->rate;
    job->stream.moved = chunk_note;
    job->stream.sealed = true;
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
    return rc;
}

/* After a failure.  Only a new snapshot can replace a source that is lost. */
static bool
is_source_lost(const struct utils_job *job)
{
    if (job->stream.pin == 0 || !client_channel_may_retry(&job->channel))
        return false;
    if (job->is_streaming)
        return job->broken + 1 == UTILS_STREAMS_MAX;
    return job->channel.outcome != ROUTE_TRYAGAIN;
}

static ftk_status
partition_attempt(struct utils_job *job)
{
    const struct backup *backup = job->jobs->context;
    ftk_status rc = part_save(job, job->broken < BASE_STREAMS);
    struct ftk_error cause;

    if (backup->set.parts[job->partition].incremental &&
        utils_reply_is(job->channel.reply, "FOREIGN")) {
        utils_job_reset(job);
        rc = part_save(job, false);
    }
    if (rc == FTK_OK || !is_source_lost(job))
        return rc;
    job->channel.outcome = ROUTE_ERROR;
    ftk_error_copy(&cause, rc);
    return FTK_FAIL(FTK_CONFLICT, "%s", cause.text);
}

/* ---- all partitions ---- */

static uint32_t
base_node(void *context, uint32_t partition)
{
    const struct utils_set *base = &((const struct backup *)context)->base;

    return base->parts != NULL && partition < base->count ? base->parts[partition].node : 0;
}

static ftk_status
pins_renew(struct utils_jobs *jobs)
{
    client_snapshot_renew(&((struct backup *)jobs->context)->snapshot);
    return FTK_OK;
}

static ftk_status
partitions_save(struct backup *backup)
{
    struct client_snapshot *snapshot = &backup->snapshot;
    struct utils_jobs jobs = backup->jobs;
    ftk_status rc;

    FTK_TRY(utils_snapshot_take(jobs.call, snapshot));
    if (snapshot->map->generation != backup->set.generation)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "database %s was dropped meanwhile", backup->set.database));
    backup->set.count = snapshot->map->partition_count;
    jobs.map = snapshot->map;
    jobs.context = backup;
    jobs.attempt = partition_attempt;
    jobs.tick = pins_renew;
    FTK_TRY(utils_jobs_run(&jobs, backup->rate > 0 ? 1 : UINT32_MAX));
    ftk_buffer_add(&backup->set.schema, snapshot->schema.bytes, snapshot->schema.size);
    rc = ftk_buffer_status(&backup->set.schema);
out:
    return rc;
}

/* A node marks a part if it is encrypted, and can then seal the set. */
static ftk_status
manifest_seal(struct backup *backup)
{
    const struct partition_map_node *node;
    struct utils_set *set = &backup->set;
    uint32_t n = 0;

    while (n < set->count && !set->parts[n].marked)
        n++;
    set->sealed = n < set->count;
    if (!set->sealed && backup->base.sealed)
        return FTK_FAIL(FTK_FOREIGN,
                        "%.150s is encrypted, and the cluster is not; take a full backup",
                        backup->base.path);
    if (!set->sealed)
        return FTK_OK;
    memcpy(set->base_digest, backup->base.digest, SET_DIGEST_BYTES);
    node = node_find(backup->snapshot.map, set->parts[n].node, NULL);
    return utils_set_seal(backup->jobs.call, backup->jobs.remote,
                          node != NULL ? node->address : NULL, set);
}

/* ---- the directory ---- */

static void
contents_remove(const char *dir)
{
    const struct utils_set set = {.path = dir};
    char path[PATH_MAX];

    for (uint32_t n = 0; n <= PARTITIONS_MAX; n++)
        if (utils_set_path(&set, n < PARTITIONS_MAX ? n : PARTITION_NONE, path) == FTK_OK)
            unlink(path);
}

static ftk_status
contents_write(void *context, const char *dir)
{
    struct backup *backup = context;
    ftk_status rc;

    backup->set.path = dir;
    backup->snapshot = (struct client_snapshot){.client = backup->jobs.remote->channel.client,
                                                .use = CLIENT_SNAPSHOT_BACKUP,
                                                .preferred = base_node,
                                                .context = backup};
    FTK_TRY(FTK_NEW_ARRAY(&backup->set.parts, PARTITIONS_MAX));
    for (uint32_t count = 1; (rc = partitions_save(backup)) == FTK_CONFLICT; count++) {
        if (count == UTILS_SNAPSHOTS_MAX || !client_snapshot_is_pinned(&backup->snapshot))
            break;
        fprintf(stderr, "note: the backup begins again: %s\n", ftk_error_last()->text);
    }
    FTK_TRY(rc);
    FTK_TRY(manifest_seal(backup));
    rc = utils_set_write(&backup->set);
out:
    return rc;
}

/* ---- the command ---- */

static ftk_status
backup_run(struct backup *backup, const char *path)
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
        if (backup->base.generation != set->generation || backup->base.count > set->count)
            FTK_TRY(FTK_FAIL(FTK_FOREIGN, "%.150s is a backup of another database; take a full one",
                             backup->base.path));
        set->since = backup->base.id;
    }
    FTK_TRY(utils_directory_create(
        path, &(struct utils_contents){contents_write, contents_remove, backup}));
    set->path = path;
    if (!set->sealed)
        utils_set_unsealed_warn(call, set);
out:
    return rc;
}

ftk_status
utils_partitions_save(struct utils_remote *remote, const struct partition_map *map,
                      const struct utils_stream *stream, const char *path)
{
    struct backup backup = {.jobs = {.call = stream->call, .remote = remote, .map = map},
                            .level = stream->level,
                            .rate = stream->rate};
    const ftk_status rc = backup_run(&backup, path);
    const struct ftk_error cause = *ftk_error_last();

    client_snapshot_release(&backup.snapshot);
    utils_set_release(&backup.set);
    utils_set_release(&backup.base);
    ftk_error_set(&cause);
    return rc;
}
