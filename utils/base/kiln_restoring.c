/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_restoring.c -- see utils/base/kiln_restoring.h. */
#include "utils/base/kiln_restoring.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/new_place.h"
#include "engine/open/open.h"
#include "ftk/rights.h"

/* A restore removes its mark before it releases the lock, so the locked file may have no name. */
static ftk_status
mark_lock(struct utils_restoring *restoring)
{
    struct ftk_dir *dir = restoring->dir;
    struct ftk_identity named;
    ftk_status rc = ftk_file_open_in(dir, RESTORE_MARK_FILE,
                                     FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | FTK_OPEN_LOCKABLE,
                                     &restoring->mark);

    restoring->made_mark = rc == FTK_OK;
    if (rc == FTK_EXISTS)
        rc = ftk_file_open_in(dir, RESTORE_MARK_FILE, FTK_OPEN_LOCKABLE, &restoring->mark);
    if (rc == FTK_OK && (rc = ftk_file_lock(restoring->mark, true)) == FTK_OK &&
        (rc = ftk_dir_identify(dir, RESTORE_MARK_FILE, &named)) == FTK_OK &&
        !ftk_identity_same(&named, &restoring->mark->identity))
        rc = FTK_INUSE;
    if (rc == FTK_OK && ftk_dir_identify(dir, DATA_FILE, &named) == FTK_OK) {
        (void)ftk_dir_remove(dir, RESTORE_MARK_FILE); /* the other restore has just finished */
        rc = FTK_INUSE;
    }
    if (rc != FTK_INUSE && rc != FTK_NOTFOUND)
        return rc;
    restoring->made_dir = restoring->made_mark = false;
    return FTK_FAIL(FTK_INUSE, "another restore is writing to %.200s", dir->path);
}

ftk_status
utils_restoring_begin(const char *path, struct utils_restoring *restoring_out)
{
    struct ftk_identity found;
    struct ftk_dir *dir;
    ftk_status rc;

    *restoring_out = (struct utils_restoring){.made_dir = path != NULL && mkdir(path, 0700) == 0};
    if (path == NULL || ftk_dir_writable(ftk_disk_native(), path) != FTK_OK ||
        ftk_dir_open(ftk_disk_native(), path, &dir) != FTK_OK)
        return FTK_OK;
    if (ftk_dir_identify(dir, DATA_FILE, &found) != FTK_NOTFOUND) {
        ftk_dir_close(dir);
        return FTK_OK;
    }
    restoring_out->dir = dir;
    ftk_dir_withhold(dir, FTK_RIGHTS_SHARED);
    FTK_TRY(mark_lock(restoring_out));
    (void)ftk_dir_remove(dir, RESTORE_ORIGIN_FILE); /* of a restore that was killed */
    rc = ftk_dir_sync(dir);
out:
    return rc;
}

/* The directory is private until the engine has chosen the rights of the data file. */
static void
dir_share(const struct ftk_dir *dir)
{
    char path[PATH_MAX];
    struct stat data, about;

    snprintf(path, sizeof(path), "%s/" DATA_FILE, dir->path);
    if (stat(path, &data) != 0 || stat(dir->path, &about) != 0)
        return;
    const mode_t shared = data.st_mode & FTK_RIGHTS_SHARED;
    const mode_t search = (shared & (S_IRGRP | S_IROTH)) >> 2;

    (void)chmod(dir->path, (about.st_mode & ~(mode_t)S_IFMT) | shared | search);
}

void
utils_restoring_end(struct utils_restoring *restoring, ftk_status status)
{
    const struct ftk_error error = *ftk_error_last();
    struct ftk_dir *dir = restoring->dir;

    if (dir == NULL)
        return;
    if (status != FTK_OK && restoring->made_mark)
        (void)ftk_dir_remove(dir, RESTORE_ORIGIN_FILE);
    if (status == FTK_OK || restoring->made_mark)
        (void)ftk_dir_remove(dir, RESTORE_MARK_FILE);
    ftk_file_close(restoring->mark);
    if (status == FTK_OK && restoring->made_dir)
        dir_share(dir);
    if (status != FTK_OK && restoring->made_dir)
        (void)rmdir(dir->path);
    ftk_dir_close(dir);
    restoring->dir = NULL;
    ftk_error_set(&error);
}
