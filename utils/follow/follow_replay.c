/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_replay.c -- the restorer of a directory.  It rebuilds log segments in a
 * temporary folder, and gives them to kiln_restore as the log of a lost database.
 */
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/temp_file.h"
#include "rfl/rfl_tail.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/follow/follow_fetch.h"
#include "utils/follow/follow_notes.h"

struct replay {
    struct follow_restore *restore;
    struct utils_progress progress;
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES]; /* read ahead, to choose the secret */
    size_t manifest_size, manifest_taken;
    char folder[PATH_MAX];
    struct rfl_rebuild log;
};

static kiln_status
base_read(void *context, size_t index, void *buffer, size_t buffer_size, size_t *read_out)
{
    struct replay *replay = context;
    const size_t left = replay->manifest_size - replay->manifest_taken;

    (void)index;
    if (left == 0)
        return follow_fetch_base(replay->restore->fetch, buffer, buffer_size, read_out);
    *read_out = left < buffer_size ? left : buffer_size;
    memcpy(buffer, replay->manifest + replay->manifest_taken, *read_out);
    replay->manifest_taken += *read_out;
    return KILN_OK;
}

static int
replay_progress(void *context, uint64_t done, uint64_t total)
{
    struct replay *replay = context;

    return total > 0 ? utils_progress_show(&replay->progress, done, total) : utils_interrupted();
}

/* Next to the destination, whose disk is the one that must have space; else in $TMPDIR. */
static ftk_status
folder_make(struct replay *replay)
{
    const struct follow_restore *restore = replay->restore;
    char destination[PATH_MAX];
    ftk_status rc = FTK_NOTFOUND;

    if (restore->destination != NULL && !restore->dry_run) {
        snprintf(destination, sizeof(destination), "%s", restore->destination);
        rc = ftk_temp_dir_create(dirname(destination), "log", replay->folder);
    }
    if (rc != FTK_OK)
        rc = ftk_temp_dir_create(NULL, "log", replay->folder);
    return rc == FTK_OK ? ftk_dir_open(ftk_disk_native(), replay->folder, &replay->log.dir) : rc;
}

static ftk_status
segment_remove(void *context, const char *name)
{
    return ftk_dir_remove(context, name);
}

static ftk_status
log_rebuild(struct replay *replay)
{
    struct ftk_span runs;
    ftk_status rc;

    replay->log.lsn = replay->restore->position.order;
    replay->log.salt = (uint32_t)replay->restore->position.detail;
    while ((rc = follow_fetch_log(replay->restore->fetch, &runs)) == FTK_OK && runs.size > 0) {
        if (replay->log.dir == NULL)
            FTK_TRY(folder_make(replay));
        FTK_TRY(rfl_rebuild_add(&replay->log, runs));
    }
out:
    return rc;
}

/* The base must be the one that its name promises, and the secret is asked for before the log is
 * downloaded. */
static ftk_status
manifest_check(struct replay *replay, const kiln_secret **secret_out)
{
    const struct follow_restore *restore = replay->restore;
    kiln_backup_info info = {.size = sizeof(info)};
    ftk_status rc;

    FTK_TRY(follow_fetch_base(restore->fetch, replay->manifest, sizeof(replay->manifest),
                              &replay->manifest_size));
    rc = kiln_backup_info_decode(replay->manifest, replay->manifest_size, &info);
    if (rc == FTK_FOREIGN ||
        (rc == FTK_OK && (memcmp(info.identity, restore->identity, sizeof(info.identity)) != 0 ||
                          info.log_position != restore->position.order)))
        rc = FTK_FAIL(FTK_CORRUPT, "it is not the base that its name describes");
    if (rc == FTK_OK)
        rc = utils_secret_of_backup(restore->call, &info, secret_out);
out:
    return rc;
}

ftk_status
follow_directory_restore(struct follow_restore *restore)
{
    const struct utils_call *call = restore->call;
    struct replay replay = {.restore = restore, .progress = utils_progress_begin(call, "bytes")};
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    ftk_status rc;

    FTK_TRY(manifest_check(&replay, &options.secret));
    FTK_TRY(log_rebuild(&replay));
    restore->origin.end = follow_fetch_reach(restore);
    if (restore->dir != NULL) /* first, so that every complete database has it */
        FTK_TRY(follow_origin_write(restore->dir, restore->identity, &restore->origin));
    options.flags = restore->dry_run ? KILN_RESTORE_DRY_RUN : 0;
    options.paths = &(const char *){NULL};
    options.count = 1;
    options.read = base_read;
    options.progress = replay_progress;
    options.context = &replay;
    options.rfl_dir = call->values[UTILS_RFL_DIR];
    options.lost_rfl_dir = replay.log.number != 0 ? replay.folder : NULL;
    if (options.lost_rfl_dir != NULL || restore->target == KILN_RESTORE_TXN) {
        options.target = restore->target;
        options.target_value = restore->target_value;
    }
    rc = restore->destination != NULL
             ? kiln_restore(restore->destination, &options, &restore->report)
             : kiln_backup_verify(&options, &restore->report);
    utils_progress_end(&replay.progress);
    if (rc == FTK_BAD_SECRET && options.secret != NULL) {
        const struct ftk_error cause = *ftk_error_last();
        char time[FOLLOW_TIME_BYTES];

        rc = FTK_FAIL(rc, "the base needs the secret that the database had at %s: %.120s",
                      follow_time_text(time, restore->base_ns), cause.text);
    }
out:
    if (replay.log.dir != NULL) {
        const struct ftk_error error = *ftk_error_last();

        (void)ftk_dir_list(replay.log.dir, segment_remove, replay.log.dir);
        ftk_dir_close(replay.log.dir);
        (void)rmdir(replay.folder);
        ftk_error_set(&error);
    }
    return rc;
}
