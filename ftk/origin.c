/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/origin.c -- see ftk/origin.h. */
#include "ftk/origin.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>

#include "ftk/checksum.h"
#include "ftk/park_internal.h"

ftk_status
ftk_origin_find(struct ftk_dir *dir, char **origin_out)
{
    const struct ftk_error before = *ftk_error_last();

    *origin_out = NULL;
    if (dir->disk != ftk_disk_native())
        return FTK_OK;
    const ftk_status rc = ftk_dir_locate(dir, origin_out);

    if (rc == FTK_NOMEM)
        return rc;
    ftk_error_set(&before);
    return FTK_OK;
}

/* Returns 0 or an errno. */
static int
name_stat(const struct ftk_dir *dir, const char *name, struct stat *about_out)
{
    const struct native_dir *native = (const struct native_dir *)dir;

    if (dir->disk != ftk_disk_native())
        return ENOTSUP;
    if (native->park == NULL)
        return fstatat(native->fd, name, about_out, 0) == 0 ? 0 : errno;
    const struct ftk_error before = *ftk_error_last();
    int err;

    if (ftk__park_enter(native->park) == FTK_OK) {
        err = fstatat(native->fd, name, about_out, 0) == 0 ? 0 : errno;
        ftk__park_leave(native->park);
    } else {
        err = ftk_error_last()->os_errno == ENOENT ? ENOENT : EAGAIN;
        ftk_error_set(&before);
    }
    return err;
}

static bool
is_same(const struct stat *about, const struct ftk_identity *identity)
{
    return about->st_dev == identity->device && about->st_ino == identity->inode;
}

/* It runs on the path of commits, where snprintf would cost a sixth of a small one. */
static bool
path_stat(const char *origin, const char *name, struct stat *about_out)
{
    char path[PATH_MAX];

    if (strlen(origin) + strlen("/") + strlen(name) >= sizeof(path))
        return false;
    (void)stpcpy(stpcpy(stpcpy(path, origin), "/"), name);
    return stat(path, about_out) == 0;
}

bool
ftk_file_is_lost(const struct ftk_dir *dir, const char *origin, const char *name,
                 const struct ftk_identity *identity)
{
    struct stat about;

    if (origin != NULL && path_stat(origin, name, &about))
        return !is_same(&about, identity);
    const int err = name_stat(dir, name, &about);

    if (err != 0)
        return err == ENOENT || err == ESTALE;
    return !is_same(&about, identity);
}

uint64_t
ftk_name_stamp(const struct ftk_dir *dir, const char *name)
{
    struct stat about;

    if (name_stat(dir, name, &about) != 0)
        return 0;
    const uint64_t facts[] = {about.st_ino, (uint64_t)about.st_size, (uint64_t)about.st_ctim.tv_sec,
                              (uint64_t)about.st_ctim.tv_nsec};

    return ftk_checksum(facts, sizeof(facts), 0);
}
