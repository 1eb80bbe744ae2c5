/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/new_place.c -- see engine/open/new_place.h. */
#include "engine/open/new_place.h"

#include <errno.h>
#include <string.h>

#include "engine/open/open.h"
#include "ftk/mem.h"

/* The last name of a path, without the slashes behind it. */
static kiln_slice
name_of(const char *path)
{
    size_t end = strlen(path), begin;

    while (end > 1 && path[end - 1] == '/')
        end--;
    for (begin = end; begin > 0 && path[begin - 1] != '/';)
        begin--;
    return (kiln_slice){path + begin, end - begin};
}

static ftk_status
parent_of(const char *path, char **parent_out)
{
    size_t size = (size_t)((const char *)name_of(path).data - path);
    ftk_status rc = ftk_strdup(size > 0 ? path : ".", parent_out);

    if (rc == FTK_OK)
        (*parent_out)[size > 1 ? size - 1 : 1] = 0;
    return rc;
}

/* The directory, or the one where it is going to be made; NULL: that one may only be written. */
static ftk_status
place_open(struct ftk_disk *disk, const char *path, struct ftk_dir **dir_out, bool *there_out)
{
    ftk_status rc = ftk_dir_open(disk, path, dir_out);
    char *parent = NULL;

    *there_out = rc == FTK_OK;
    if (rc != FTK_NOTFOUND)
        return rc == FTK_OK ? ftk_dir_writable(disk, path) : rc;
    FTK_TRY(parent_of(path, &parent));
    FTK_TRY(ftk_dir_writable(disk, parent));
    rc = ftk_dir_open(disk, parent, dir_out);
    if (rc == FTK_IO && ftk_error_last()->os_errno == EACCES)
        rc = FTK_OK;
out:
    ftk_free(parent);
    return rc;
}

/* The directory above the log's is missing.  It may be the database's, which is made first. */
static ftk_status
log_parent_judge(const char *path, const char *log_path)
{
    char *parent;
    ftk_status rc = parent_of(log_path, &parent);

    if (rc != FTK_OK)
        return rc;
    kiln_slice ours = name_of(path), above = name_of(parent);
    if (ftk_bytes_compare(ours.data, ours.size, above.data, above.size) != 0)
        rc = FTK_FAIL(FTK_NOTFOUND, "the log directory %.200s does not exist", parent);
    ftk_free(parent);
    return rc;
}

/* taken_over: a log that is there is that of an interrupted creation. */
static ftk_status
log_check(struct ftk_disk *disk, const char *log_path, bool taken_over)
{
    struct ftk_dir *log = NULL;
    bool there, used = false;
    ftk_status rc;

    FTK_TRY(place_open(disk, log_path, &log, &there));
    if (there && !taken_over)
        FTK_TRY(rfl_is_in(log, &used));
    if (used)
        rc = FTK_FAIL(FTK_FOREIGN,
                      "%.120s already has a log, and a new database needs its own: move that "
                      "log away, or choose another directory",
                      log->path);
out:
    ftk_dir_close(log);
    return rc;
}

/* *left_out: NULL, or the file of an interrupted creation. */
static ftk_status
dir_check(const struct ftk_dir *dir, struct ftk_file **left_out)
{
    struct ftk_identity data;
    ftk_status rc = ftk_dir_identify(dir, DATA_FILE, &data);

    if (rc == FTK_OK)
        return FTK_FAIL(FTK_EXISTS, "a database already exists in %.200s", dir->path);
    if (rc == FTK_NOTFOUND)
        rc = ftk_file_open_in(dir, DATA_FILE_NEW, FTK_OPEN_READ_ONLY, left_out);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
new_place_check(struct ftk_disk *disk, const char *path, const char *log_path, uint64_t *room_out)
{
    uint64_t free_bytes = 0, total_bytes = 0, left_bytes = 0;
    struct ftk_file *left = NULL;
    struct ftk_dir *dir = NULL;
    char *inner = NULL;
    bool there;
    ftk_status rc;

    *room_out = UINT64_MAX;
    FTK_TRY(place_open(disk, path, &dir, &there));
    if (there)
        FTK_TRY(dir_check(dir, &left));
    if (left != NULL)
        FTK_TRY(ftk_file_size(left, &left_bytes));
    if (log_path != NULL) {
        rc = log_check(disk, log_path, left != NULL);
        FTK_TRY(rc == FTK_NOTFOUND ? log_parent_judge(path, log_path) : rc);
    } else if (there) {
        FTK_TRY(ftk_path_join(path, "rfl", &inner));
        FTK_TRY(log_check(disk, inner, left != NULL));
    }
    if (dir != NULL)
        FTK_TRY(ftk_dir_space(dir, &free_bytes, &total_bytes));
    if (total_bytes > 0) /* some file systems keep no account, and say 0 */
        *room_out = free_bytes + left_bytes;
out:
    ftk_free(inner);
    ftk_file_close(left);
    ftk_dir_close(dir);
    return rc;
}
