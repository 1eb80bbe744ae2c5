/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline_replay.c -- copies one group from a survivor, and applies its log. */
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>

#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "replication/offline/offline_internal.h"

enum { WALK_DESCRIPTORS = 8 };

/* The copy of one group, while the log is applied to it. */
struct replay {
    struct machine *machine;
    struct changes *changes;
    struct changes_cursor cursor;
};

/* ---- directories ---- */

static int
name_remove(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status;
    (void)kind;
    (void)walk;
    return remove(path);
}

void
offline__tree_remove(const char *path)
{
    (void)nftw(path, name_remove, WALK_DESCRIPTORS, FTW_DEPTH | FTW_PHYS);
}

ftk_status
offline__rename(const char *from, const char *to)
{
    if (rename(from, to) == 0)
        return FTK_OK;
    return FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "cannot create %.150s: %s", to,
                       strerror(errno));
}

ftk_status
offline__dir_sync(const char *path, const char *file)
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

/* ---- the log ---- */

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
log_apply(const struct offline_node *node, const struct offline_group *group, struct replay *replay,
          struct offline_result *result)
{
    result->dir = node->dir;
    result->index = group->last;
    result->term = group->last_term;
    result->replayed = group->unapplied;
    if (group->gap)
        result->warning = "it is older than the start of the log";
    if (group->last == group->index)
        return FTK_OK;
    return rfl_stream_read(node->streams, group->stream, group->index + 1, group->last, entry_apply,
                           replay);
}

/* Raft's rule for votes: a log that is further has every committed entry of the other. */
static bool
is_further(const struct offline_group *group, const struct offline_group *other)
{
    if (group->last_term != other->last_term)
        return group->last_term > other->last_term;
    return group->last > other->last;
}

/* groups[i] is that of survivor i.  Returns the best, whose index is 0 if none has a state. */
static size_t
best_find(const struct offline_run *run, const struct offline_group *groups)
{
    size_t best = 0;

    for (size_t i = 1; i < run->recovery->count; i++) {
        if (is_further(&groups[i], &groups[best]))
            best = i;
    }
    return best;
}

static void
groups_free(const struct offline_run *run, struct offline_group *groups)
{
    for (size_t i = 0; groups != NULL && i < run->recovery->count; i++)
        ftk_free(groups[i].path);
    ftk_free(groups);
}

/* ---- the Redis data ---- */

ftk_status
offline__redis_recover(struct offline_run *run, struct offline_result *result)
{
    struct offline_group *groups = NULL;
    struct machine_position at;
    struct members members;
    char *path = NULL;
    size_t best;
    ftk_status rc;

    *result = (struct offline_result){.kind = OFFLINE_REDIS};
    FTK_TRY(FTK_NEW_ARRAY(&groups, run->recovery->count));
    for (size_t i = 0; i < run->recovery->count; i++)
        FTK_TRY(offline__group_find(&run->nodes[i], NULL, &groups[i]));
    best = best_find(run, groups);
    run->base = &run->nodes[best];
    FTK_TRY(ftk_path_join(run->draft, OFFLINE_REDIS_DIR, &path));
    FTK_TRY(changes_copy(path, &run->place, run->base->redis.db));
    FTK_TRY(offline__redis_open(path, 0, run->place.secret, &run->redis));
    FTK_TRY(log_apply(run->base, &groups[best], &(struct replay){.machine = run->redis.machine},
                      result));
    FTK_TRY(machine_position(run->redis.machine, 1, &at, NULL));
    FTK_TRY(offline__members_read(&run->redis, &members));
    result->count = at.keys;
    result->voters = members_voters(&members);
out:
    groups_free(run, groups);
    ftk_free(path);
    return rc;
}

/* ---- a database or a partition ---- */

static void
nothing_to_do(void *context)
{
    (void)context;
}

static ftk_status
database_copy(const struct offline_run *run, const struct offline_node *node,
              const struct offline_group *group, const char *path, struct offline_result *result)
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
    FTK_TRY(log_apply(node, group, &replay, result));
    result->count = changes_published(replay.changes);
out:
    error = *ftk_error_last();
    (void)kiln_close(source); /* it has written nothing */
    if (rc == FTK_OK)
        return changes_close(replay.changes, true);
    (void)changes_close(replay.changes, false);
    ftk_error_set(&error);
    return rc;
}

/* A damaged replica gives way to the next best one. */
static ftk_status
best_copy(const struct offline_run *run, struct offline_group *groups, const char *path,
          struct offline_outcome *outcome)
{
    struct offline_result *result = &outcome->result;

    result->lost = "no survivor has a copy of it";
    for (size_t best; groups[best = best_find(run, groups)].index != 0;) {
        ftk_status rc = database_copy(run, &run->nodes[best], &groups[best], path, result);

        if (rc == FTK_OK)
            result->lost = NULL;
        if (rc != FTK_CORRUPT && rc != FTK_NOTFOUND)
            return rc;
        ftk_error_copy(&outcome->damage, rc);
        *result = (struct offline_result){.lost = outcome->damage.text,
                                          .warning = "the copy that was furthest is damaged"};
        offline__tree_remove(path);
        groups[best] = (struct offline_group){.path = groups[best].path};
    }
    return FTK_OK;
}

ftk_status
offline__replica_recover(const struct offline_run *run, uint32_t group, const char *path,
                         struct offline_outcome *outcome)
{
    struct offline_group *groups = NULL;
    struct catalog_database entry;
    ftk_status rc;

    *outcome = (struct offline_outcome){0};
    FTK_TRY(FTK_NEW_ARRAY(&groups, run->recovery->count));
    for (size_t i = 0; i < run->recovery->count; i++) {
        if (offline__entry_find(&run->nodes[i], group, &entry))
            FTK_TRY(offline__group_find(&run->nodes[i], &entry, &groups[i]));
    }
    rc = best_copy(run, groups, path, outcome);
out:
    groups_free(run, groups);
    return rc;
}
