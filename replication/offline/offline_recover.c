/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline_recover.c -- a survivor's data becomes the start of a new cluster. */
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "replication/offline/offline_internal.h"

enum { WALK_DESCRIPTORS = 8 };

struct run {
    const struct offline_recovery *recovery;
    struct offline_node node;
    struct changes_place place;
    const char *draft;         /* the new directory, until it is complete */
    struct ftk_buffer catalog; /* after the log */
};

/* The copy of one group, while the log is applied to it. */
struct replay {
    struct machine *machine;
    struct changes *changes;
    struct changes_cursor cursor;
};

static int
name_remove(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status;
    (void)kind;
    (void)walk;
    return remove(path);
}

static void
tree_remove(const char *path)
{
    (void)nftw(path, name_remove, WALK_DESCRIPTORS, FTW_DEPTH | FTW_PHYS);
}

static ftk_status
dir_make(const char *path)
{
    if (mkdir(path, S_IRWXU) == 0)
        return FTK_OK;
    return FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "cannot create %.150s: %s", path,
                       strerror(errno));
}

/* With `file`, that empty file is created in the directory first. */
static ftk_status
dir_sync(const char *path, const char *file)
{
    struct ftk_file *created = NULL;
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    FTK_TRY(ftk_dir_open(ftk_disk_native(), path, &dir));
    if (file != NULL)
        FTK_TRY(ftk_file_open_in(dir, file, FTK_OPEN_CREATE, &created));
    FTK_TRY(ftk_dir_sync(dir));
    rc = ftk_dir_sync_name(dir);
out:
    ftk_file_close(created);
    ftk_dir_close(dir);
    return rc;
}

/* ---- one group ---- */

static ftk_status
entry_apply(void *context, const struct rfl_entry *entry)
{
    struct machine_entry command = {.shard = 1,
                                    .type = entry->type,
                                    .index = entry->index,
                                    .term = entry->term,
                                    .bytes = entry->bytes};
    struct replay *replay = context;
    ftk_status rc;

    if (replay->machine != NULL)
        return machine_apply(replay->machine, &command, 1);
    if (entry->type > MACHINE_CHANGES)
        return FTK_FAIL(FTK_VERSION, "a log entry has the unknown type %u", entry->type);
    rc = changes_apply(replay->changes, &replay->cursor, entry->term,
                       entry->type == MACHINE_CHANGES ? entry->bytes : (struct ftk_span){0});
    return rc != FTK_OK ? rc : changes_apply_end(replay->changes);
}

static ftk_status
log_apply(const struct run *run, const struct offline_group *group, struct replay *replay,
          struct offline_result *result)
{
    result->index = group->last;
    result->term = group->cursor.term;
    result->replayed = group->unapplied;
    if (group->gap)
        result->warning = "it is older than the start of the log";
    if (group->last == group->index)
        return FTK_OK;
    result->term = rfl_stream_describe(run->node.streams, group->stream, group->last).term;
    return rfl_stream_read(run->node.streams, group->stream, group->index + 1, group->last,
                           entry_apply, replay);
}

static ftk_status
redis_recover(struct run *run, struct offline_result *result)
{
    struct offline_group group = {0};
    struct offline_redis copy = {0};
    struct ftk_buffer note = {0};
    struct machine_position at;
    struct members members;
    char *path = NULL;
    ftk_status rc;

    FTK_TRY(offline__group_find(&run->node, NULL, &group));
    if (group.index == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the node in %.150s has no data: it has not joined a cluster",
                         run->node.dir));
    FTK_TRY(ftk_path_join(run->draft, OFFLINE_REDIS_DIR, &path));
    FTK_TRY(changes_copy(path, &run->place, run->node.redis.db));
    FTK_TRY(offline__redis_open(path, 0, run->place.secret, &copy));
    FTK_TRY(log_apply(run, &group, &(struct replay){.machine = copy.machine}, result));
    FTK_TRY(machine_position(copy.machine, 1, &at, &note));
    FTK_TRY(members_decode(ftk_buffer_span(&note), &members));
    FTK_TRY(machine_catalog(copy.machine, &run->catalog));
    FTK_TRY(catalog_check(ftk_buffer_span(&run->catalog)));
    result->count = at.keys;
    result->voters = members_voters(&members);
out:
    FTK_KEEP_FIRST(offline__redis_close(&copy));
    ftk_buffer_release(&note);
    ftk_free(group.path);
    ftk_free(path);
    return rc;
}

static void
nothing_to_do(void *context)
{
    (void)context;
}

static ftk_status
database_copy(const struct run *run, const struct offline_group *group, const char *path,
              struct offline_result *result)
{
    struct changes_options options = {.place = run->place,
                                      .database = KILN_OPTIONS_INIT,
                                      .wake = nothing_to_do,
                                      .release = nothing_to_do};
    struct replay replay = {.cursor = group->cursor};
    kiln_options reading = KILN_OPTIONS_INIT;
    kiln_db *source = NULL;
    struct ftk_error error;
    ftk_status rc;

    reading.flags = KILN_OPEN_READONLY | KILN_EXTERNAL_LOG | KILN_NO_WARM | KILN_NO_MONITOR;
    reading.secret = run->place.secret;
    options.database.flags = KILN_NO_WARM | KILN_NO_COMPACT | KILN_NO_MONITOR;
    FTK_TRY(kiln_open(group->path, &reading, &source));
    FTK_TRY(secret_held_name_check(source, strrchr(group->path, '/') + 1));
    FTK_TRY(changes_copy(path, &run->place, source));
    FTK_TRY(changes_open(path, &options, &replay.changes));
    FTK_TRY(log_apply(run, group, &replay, result));
    result->count = changes_published(replay.changes);
    FTK_TRY(dir_sync(path, CHANGES_REPLICA_FILE));
out:
    error = *ftk_error_last();
    (void)kiln_close(source); /* it has written nothing */
    if (rc == FTK_OK)
        return changes_close(replay.changes, true);
    (void)changes_close(replay.changes, false);
    ftk_error_set(&error);
    return rc;
}

/* A damaged database does not keep the others from being recovered. */
static ftk_status
database_recover(const struct run *run, const char *dir, const struct catalog_database *entry)
{
    struct offline_result result = {.name = entry->name, .is_copy = entry->partitions != 0};
    struct offline_group group = {0};
    struct catalog_database later;
    struct ftk_error error;
    char *path = NULL;
    ftk_status rc;

    FTK_TRY(offline__group_find(&run->node, entry, &group));
    FTK_TRY(ftk_path_join(dir, entry->name, &path));
    result.dropped =
        !result.is_copy && (!catalog_find(ftk_buffer_span(&run->catalog), entry->name, &later) ||
                            later.id != entry->id);
    if (group.index == 0)
        result.lost = "this node has no replica of it";
    else
        rc = database_copy(run, &group, path, &result);
    if (rc == FTK_CORRUPT || rc == FTK_NOTFOUND) {
        ftk_error_copy(&error, rc);
        result.lost = error.text;
        tree_remove(path);
        rc = FTK_OK;
    }
    if (rc == FTK_OK)
        run->recovery->report(run->recovery->context, &result);
out:
    ftk_free(group.path);
    ftk_free(path);
    return rc;
}

/* One node has only some partitions, so its copies cannot become a database of the new cluster. */
static ftk_status
copies_recover(const struct run *run, const char *dir, const struct layout_database *database)
{
    struct offline_result whole = {.name = database->name};
    struct catalog_database copy;
    char lost[FTK_ERROR_TEXT_MAX];
    uint32_t count = 0;

    for (uint32_t n = 0; n < database->partition_count; n++) {
        bool hosted = offline__copy_find(&run->node, database, n, &copy);
        ftk_status rc = hosted ? database_recover(run, dir, &copy) : FTK_OK;

        if (rc != FTK_OK)
            return rc;
        count += hosted;
    }
    snprintf(lost, sizeof(lost),
             "it is partitioned, and this node has %u of its %u partitions; restore a backup, or "
             "load the copies from the survivors into a new database",
             count, database->partition_count);
    whole.lost = lost;
    run->recovery->report(run->recovery->context, &whole);
    return FTK_OK;
}

static ftk_status
partitions_recover(const struct run *run)
{
    const struct layout *layout = &run->node.layout;
    char *dir = NULL;
    ftk_status rc;

    if (layout->database_count == 0)
        return FTK_OK;
    FTK_TRY(ftk_path_join(run->draft, OFFLINE_PARTITIONS_DIR, &dir));
    FTK_TRY(dir_make(dir));
    for (uint32_t i = 0; i < layout->database_count; i++)
        FTK_TRY(copies_recover(run, dir, &layout->databases[i]));
    rc = dir_sync(dir, NULL);
out:
    ftk_free(dir);
    return rc;
}

/* ---- the directory ---- */

static ftk_status
draft_fill(struct run *run)
{
    const struct offline_recovery *recovery = run->recovery;
    struct ftk_span known = ftk_buffer_span(&run->node.catalog);
    struct offline_result redis = {0};
    struct catalog_database entry;
    struct ftk_reader reader;
    char *databases = NULL;
    ftk_status rc;

    FTK_TRY(redis_recover(run, &redis));
    recovery->report(recovery->context, &redis);
    FTK_TRY(ftk_path_join(run->draft, OFFLINE_DATABASES_DIR, &databases));
    FTK_TRY(dir_make(databases));
    for (reader = catalog_begin(known); catalog_next(&reader, &entry);)
        FTK_TRY(database_recover(run, databases, &entry));
    for (reader = catalog_begin(ftk_buffer_span(&run->catalog)); catalog_next(&reader, &entry);) {
        struct offline_result late = {.name = entry.name,
                                      .lost = "it was created just before this node stopped"};

        if (entry.id >= catalog_id_next(known))
            recovery->report(recovery->context, &late);
    }
    FTK_TRY(partitions_recover(run));
    rc = dir_sync(databases, NULL);
out:
    ftk_free(databases);
    return rc;
}

static ftk_status
draft_build(struct run *run)
{
    const char *new_dir = run->recovery->new_dir;
    ftk_status rc = draft_fill(run);

    if (rc == FTK_OK && rename(run->draft, new_dir) != 0)
        rc = FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "cannot create %.150s: %s", new_dir,
                         strerror(errno));
    if (rc == FTK_OK)
        return dir_sync(new_dir, NULL);
    tree_remove(run->draft);
    return rc;
}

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

ftk_status
offline_recover(const struct offline_recovery *recovery)
{
    struct run run = {.recovery = recovery, .place = {.disk = ftk_disk_native()}};
    size_t size = strlen(recovery->new_dir);
    struct ftk_buffer draft = {0};
    struct stat status;
    ftk_status rc;

    while (size > 1 && recovery->new_dir[size - 1] == '/')
        size--;
    ftk_buffer_add(&draft, recovery->new_dir, size);
    ftk_buffer_add(&draft, ".partial", sizeof(".partial"));
    run.draft = (const char *)draft.bytes;
    FTK_TRY(ftk_buffer_status(&draft));
    if (lstat(recovery->new_dir, &status) == 0)
        FTK_TRY(FTK_FAIL(FTK_EXISTS, "%.150s already exists", recovery->new_dir));
    FTK_TRY(offline__node_open(recovery->dir, recovery->secret, &run.node));
    run.place.secret = run.node.secret;
    if (run.place.secret == NULL && secret_default_variable(SECRET_UNKNOWN) != NULL)
        FTK_TRY(FTK_FAIL(FTK_BAD_SECRET,
                         "the node is not encrypted, and %s forbids a plain copy; unset it",
                         secret_default_variable(SECRET_UNKNOWN)));
    if (!recovery->without_log)
        FTK_TRY(log_require(&run.node));
    FTK_TRY(dir_make(run.draft));
    rc = draft_build(&run);
out:
    offline__node_close(&run.node);
    ftk_buffer_release(&run.catalog);
    ftk_buffer_release(&draft);
    return rc;
}
