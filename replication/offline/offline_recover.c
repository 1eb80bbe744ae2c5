/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline_recover.c -- the survivors' data becomes a new cluster's start. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "replication/offline/offline_internal.h"

static ftk_status
dir_make(const char *path)
{
    if (mkdir(path, S_IRWXU) == 0)
        return FTK_OK;
    return FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "cannot create %.150s: %s", path,
                       strerror(errno));
}

/* ---- databases ---- */

static ftk_status
database_recover(struct offline_run *run, const struct catalog_database *entry, bool is_dropped)
{
    struct offline_outcome outcome;
    char *path = NULL;
    ftk_status rc;

    FTK_TRY(ftk_path_join(run->databases, entry->name, &path));
    FTK_TRY(offline__replica_recover(run, entry->id, path, &outcome));
    if (outcome.result.lost == NULL) {
        FTK_TRY(offline__dir_sync(path, CHANGES_REPLICA_FILE));
        run->replicas++;
    }
    outcome.result.kind = OFFLINE_DATABASE;
    outcome.result.name = entry->name;
    outcome.result.dropped = is_dropped;
    run->recovery->report(run->recovery->context, &outcome.result);
out:
    ftk_free(path);
    return rc;
}

/* `newest` is the layout of run->catalog. */
static ftk_status
listed_recover(struct offline_run *run, const struct layout *newest)
{
    struct ftk_reader reader = catalog_begin(ftk_buffer_span(&run->catalog));
    struct catalog_database entry;
    ftk_status rc = FTK_OK;

    while (catalog_next(&reader, &entry))
        FTK_TRY(database_recover(run, &entry, false));
    for (uint32_t i = 0; i < newest->database_count; i++) {
        struct layout_database *database = &newest->databases[i];

        FTK_TRY(offline__partitions_recover(
            run, database, layout_find_id(&run->base->layout, database->id), false));
    }
out:
    return rc;
}

static bool
is_recovered(const struct offline_run *run, const char *name)
{
    struct stat status;
    char *path = NULL;
    bool exists = ftk_path_join(run->databases, name, &path) == FTK_OK && stat(path, &status) == 0;

    ftk_free(path);
    return exists || layout_find(&run->layout, name) != NULL;
}

/* A drop in the log may not be committed, so the database is kept unless its name is taken. */
static ftk_status
dropped_recover(struct offline_run *run, const struct layout *newest)
{
    struct ftk_reader reader = catalog_begin(ftk_buffer_span(&run->base->catalog));
    struct catalog_database entry, later;
    ftk_status rc = FTK_OK;

    while (catalog_next(&reader, &entry)) {
        bool is_listed = catalog_find(ftk_buffer_span(&run->catalog), entry.name, &later) &&
                         later.id == entry.id;

        if (!is_listed && !is_recovered(run, entry.name))
            FTK_TRY(database_recover(run, &entry, true));
    }
    for (uint32_t i = 0; i < run->base->layout.database_count; i++) {
        struct layout_database *database = &run->base->layout.databases[i];

        if (layout_find_id(newest, database->id) == NULL && !is_recovered(run, database->name))
            FTK_TRY(offline__partitions_recover(run, database, NULL, true));
    }
out:
    return rc;
}

/* ---- the catalog ---- */

static ftk_status
streams_check(const struct offline_run *run)
{
    const uint32_t groups = run->replicas + layout_load(&run->layout, 1).hosted;

    if (groups <= CATALOG_STREAM_END - CATALOG_STREAM_FIRST)
        return FTK_OK;
    return FTK_FAIL(FTK_TOOBIG,
                    "there are %u databases and partitions, and one node hosts up to %u", groups,
                    CATALOG_STREAM_END - CATALOG_STREAM_FIRST);
}

/* The founder takes the users and the layout from this catalog (node/group_found.c). */
static ftk_status
catalog_store(struct offline_run *run)
{
    const uint32_t id = offline__node_id(run->base);
    struct layout_node founder = layout_node_get(&run->base->layout, id);
    struct machine_entry entry = {.shard = 1, .type = MACHINE_CATALOG};
    struct ftk_buffer users = {0}, catalog = {0};
    struct machine_position at;
    ftk_status rc;

    founder.id = 1;
    founder.draining = founder.embedded = false;
    FTK_TRY(layout_node_set(&run->layout, &founder));
    FTK_TRY(catalog_empty(ftk_buffer_span(&run->catalog), &users));
    FTK_TRY(catalog_set_layout(ftk_buffer_span(&users), &run->layout, &catalog));
    FTK_TRY(catalog_check(ftk_buffer_span(&catalog)));
    FTK_TRY(machine_position(run->redis.machine, 1, &at, NULL));
    entry.index = at.index + 1;
    entry.term = at.term;
    entry.bytes = ftk_buffer_span(&catalog);
    rc = machine_apply(run->redis.machine, &entry, 1);
out:
    ftk_buffer_release(&users);
    ftk_buffer_release(&catalog);
    return rc;
}

/* ---- the directory ---- */

static ftk_status
draft_fill(struct offline_run *run)
{
    struct offline_result redis;
    struct layout newest = {0};
    ftk_status rc;

    FTK_TRY(offline__redis_recover(run, &redis));
    run->recovery->report(run->recovery->context, &redis);
    FTK_TRY(machine_catalog(run->redis.machine, &run->catalog));
    FTK_TRY(catalog_check(ftk_buffer_span(&run->catalog)));
    FTK_TRY(catalog_layout(ftk_buffer_span(&run->catalog), &newest));
    FTK_TRY(ftk_path_join(run->draft, OFFLINE_DATABASES_DIR, &run->databases));
    FTK_TRY(dir_make(run->databases));
    FTK_TRY(listed_recover(run, &newest));
    FTK_TRY(dropped_recover(run, &newest));
    FTK_TRY(streams_check(run));
    if (run->layout.database_count > 0)
        FTK_TRY(catalog_store(run));
    rc = offline__dir_sync(run->databases, NULL);
out:
    FTK_KEEP_FIRST(offline__redis_close(&run->redis));
    layout_release(&newest);
    return rc;
}

static ftk_status
draft_build(struct offline_run *run)
{
    const char *new_dir = run->recovery->new_dir;
    ftk_status rc = draft_fill(run);

    if (rc == FTK_OK)
        rc = offline__rename(run->draft, new_dir);
    if (rc == FTK_OK)
        return offline__dir_sync(new_dir, NULL);
    offline__tree_remove(run->draft);
    return rc;
}

/* ---- the survivors ---- */

static ftk_status
log_require(struct offline_node *node)
{
    ftk_status rc = offline__log_open(node);
    struct ftk_error cause = *ftk_error_last();

    if (rc != FTK_CORRUPT && rc != FTK_NOTFOUND && rc != FTK_BAD_SECRET)
        return rc;
    return FTK_FAIL(rc == FTK_BAD_SECRET ? rc : FTK_CORRUPT,
                    "the log cannot be read (%.130s); --without-log recovers the last checkpoints",
                    cause.text);
}

static ftk_status
cluster_read(const struct offline_node *node, uint8_t cluster_out[MEMBERS_UUID_BYTES])
{
    struct machine_position at;
    struct members members;
    ftk_status rc;

    FTK_TRY(machine_position(node->redis.machine, 1, &at, NULL));
    if (at.index == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the node in %.150s has no data: it has not joined a cluster",
                         node->dir));
    FTK_TRY(offline__members_read(&node->redis, &members));
    memcpy(cluster_out, members.cluster, MEMBERS_UUID_BYTES);
out:
    return rc;
}

static ftk_status
survivor_open(struct offline_run *run, size_t n)
{
    const struct offline_recovery *recovery = run->recovery;
    uint8_t first[MEMBERS_UUID_BYTES], own[MEMBERS_UUID_BYTES];
    struct offline_node *node = &run->nodes[n];
    ftk_status rc;

    FTK_TRY(offline__node_open(recovery->dirs[n], recovery->secret, node));
    if (node->secret == NULL && secret_default_variable(SECRET_UNKNOWN) != NULL)
        FTK_TRY(FTK_FAIL(FTK_BAD_SECRET,
                         "the node is not encrypted, and %s forbids a plain copy; unset it",
                         secret_default_variable(SECRET_UNKNOWN)));
    FTK_TRY(cluster_read(run->nodes, first));
    FTK_TRY(cluster_read(node, own));
    if (memcmp(first, own, sizeof(own)) != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%.100s and %.100s belong to different clusters",
                         run->nodes->dir, node->dir));
    if (!recovery->without_log)
        rc = log_require(node);
out:
    return rc;
}

ftk_status
offline_recover(const struct offline_recovery *recovery)
{
    struct offline_run run = {
        .recovery = recovery, .place = {.disk = ftk_disk_native()}, .id_next = CATALOG_ID_FIRST};
    size_t size = strlen(recovery->new_dir), opened = 0;
    struct ftk_buffer draft = {0};
    struct stat status;
    ftk_status rc;

    FTK_ASSERT(recovery->count > 0);
    while (size > 1 && recovery->new_dir[size - 1] == '/')
        size--;
    ftk_buffer_add(&draft, recovery->new_dir, size);
    ftk_buffer_add(&draft, ".partial", sizeof(".partial"));
    run.draft = (const char *)draft.bytes;
    FTK_TRY(ftk_buffer_status(&draft));
    if (lstat(recovery->new_dir, &status) == 0)
        FTK_TRY(FTK_FAIL(FTK_EXISTS, "%.150s already exists", recovery->new_dir));
    FTK_TRY(FTK_NEW_ARRAY(&run.nodes, recovery->count));
    while (opened < recovery->count)
        FTK_TRY(survivor_open(&run, opened++));
    run.place.secret = run.nodes->secret;
    FTK_TRY(dir_make(run.draft));
    rc = draft_build(&run);
out:
    while (opened > 0)
        offline__node_close(&run.nodes[--opened]);
    ftk_free(run.nodes);
    ftk_free(run.databases);
    layout_release(&run.layout);
    ftk_buffer_release(&run.catalog);
    ftk_buffer_release(&draft);
    return rc;
}
