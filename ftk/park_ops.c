/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/park_ops.c -- the native disk's table of operations.  Each one that uses a descriptor keeps
 * its file or directory from being parked meanwhile (ftk/park.h), and leaves the work to
 * ftk__native_ops.
 */
#include <string.h>

#include "ftk/park_internal.h"

static struct ftk__park *
of_file(struct ftk_file *file)
{
    return ftk__native_file(file)->park;
}

static struct ftk__park *
of_dir(const struct ftk_dir *dir)
{
    return dir != NULL ? ((const struct native_dir *)dir)->park : NULL;
}

static ftk_status
left(struct ftk__park *park, ftk_status status)
{
    ftk__park_leave(park);
    return status;
}

/* The body of an operation that returns a status. */
#define RETURN_ENTERED(park, call)                                                                 \
    const ftk_status rc = ftk__park_enter(park);                                                   \
    return rc != FTK_OK ? rc : left(park, ftk__native_ops.call)

/* ---- directories ---- */

static ftk_status
parking_dir_open(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path,
                 struct ftk_dir **dir_out)
{
    *dir_out = NULL;
    RETURN_ENTERED(of_dir(dir), dir_open(disk, dir, path, dir_out));
}

static ftk_status
parking_dir_sync(struct ftk_dir *dir)
{
    RETURN_ENTERED(of_dir(dir), dir_sync(dir));
}

static ftk_status
parking_dir_sync_all(struct ftk_dir *dir)
{
    RETURN_ENTERED(of_dir(dir), dir_sync_all(dir));
}

static ftk_status
parking_dir_list(struct ftk_dir *dir, ftk_status (*each)(void *context, const char *name),
                 void *context)
{
    RETURN_ENTERED(of_dir(dir), dir_list(dir, each, context));
}

static ftk_status
parking_dir_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    *free_out = *total_out = 0;
    RETURN_ENTERED(of_dir(dir), dir_space(dir, free_out, total_out));
}

static ftk_status
parking_dir_locate(struct ftk_dir *dir, char **path_out)
{
    *path_out = NULL;
    RETURN_ENTERED(of_dir(dir), dir_locate(dir, path_out));
}

static ftk_status
parking_dir_holds(struct ftk_dir *dir, const char *path, bool *holds_out)
{
    *holds_out = false;
    RETURN_ENTERED(of_dir(dir), dir_holds(dir, path, holds_out));
}

static ftk_status
parking_rename(struct ftk_disk *disk, const struct ftk_dir *dir, const char *from, const char *to)
{
    RETURN_ENTERED(of_dir(dir), rename(disk, dir, from, to));
}

static ftk_status
parking_remove(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path)
{
    RETURN_ENTERED(of_dir(dir), remove(disk, dir, path));
}

static ftk_status
parking_mkdir(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path)
{
    RETURN_ENTERED(of_dir(dir), mkdir(disk, dir, path));
}

static ftk_status
parking_identify(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path,
                 struct ftk_identity *identity_out)
{
    *identity_out = (struct ftk_identity){0};
    RETURN_ENTERED(of_dir(dir), identify(disk, dir, path, identity_out));
}

static ftk_status
parking_is_link(const struct ftk_dir *dir, const char *path, bool *link_out)
{
    RETURN_ENTERED(of_dir(dir), is_link(dir, path, link_out));
}

static void
parking_dir_close(struct ftk_dir *dir)
{
    ftk__park_end(of_dir(dir));
    ftk__native_ops.dir_close(dir);
}

/* ---- files ---- */

static ftk_status
parking_open(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path, unsigned flags,
             struct ftk_file **file_out)
{
    ftk_status rc = ftk__park_enter(of_dir(dir));

    *file_out = NULL;
    if (rc == FTK_OK)
        rc = left(of_dir(dir), ftk__native_ops.open(disk, dir, path, flags, file_out));
    if (rc == FTK_OK && dir != NULL && ((const struct native_dir *)dir)->parks_files &&
        strchr(path, '/') == NULL)
        ftk_file_allow_parking(*file_out, dir);
    return rc;
}

ftk_status
ftk_file_unpark(struct ftk_file *file)
{
    ftk_status rc;

    if (file == NULL || file->disk != ftk_disk_native() || ftk__park_touch(of_file(file)))
        return FTK_OK;
    rc = ftk__park_enter(of_file(file));
    return rc != FTK_OK ? rc : left(of_file(file), rc);
}

static void
parking_close(struct ftk_file *file)
{
    ftk__park_end(of_file(file));
    ftk__native_ops.close(file);
}

static ftk_status
parking_read(struct ftk_file *file, void *memory, size_t size, uint64_t offset)
{
    RETURN_ENTERED(of_file(file), read(file, memory, size, offset));
}

static ftk_status
parking_write(struct ftk_file *file, const void *memory, size_t size, uint64_t offset)
{
    RETURN_ENTERED(of_file(file), write(file, memory, size, offset));
}

static ftk_status
parking_sync(struct ftk_file *file)
{
    RETURN_ENTERED(of_file(file), sync(file));
}

static ftk_status
parking_size(struct ftk_file *file, uint64_t *size_out)
{
    *size_out = 0;
    RETURN_ENTERED(of_file(file), size(file, size_out));
}

static ftk_status
parking_truncate(struct ftk_file *file, uint64_t size)
{
    RETURN_ENTERED(of_file(file), truncate(file, size));
}

static ftk_status
parking_allocate(struct ftk_file *file, uint64_t offset, uint64_t size)
{
    RETURN_ENTERED(of_file(file), allocate(file, offset, size));
}

static ftk_status
parking_lock(struct ftk_file *file, bool exclusive)
{
    ftk_status rc = ftk__park_enter(of_file(file));

    if (rc != FTK_OK)
        return rc;
    rc = ftk__native_ops.lock(file, exclusive);
    if (rc == FTK_OK)
        ftk__park_locked(of_file(file));
    return left(of_file(file), rc);
}

static ftk_status
parking_mark(struct ftk_file *file, uint64_t number, bool set)
{
    ftk_status rc = ftk__park_enter(of_file(file));

    if (rc != FTK_OK)
        return rc;
    rc = ftk__native_ops.mark(file, number, set);
    if (rc == FTK_OK)
        ftk__park_marked(of_file(file), number, set);
    return left(of_file(file), rc);
}

/* For operations that return no error, and so leave the thread's last one unchanged. */
static bool
enters(struct ftk_file *file)
{
    struct ftk_error before;

    if (of_file(file) == NULL)
        return true;
    before = *ftk_error_last();
    if (ftk__park_enter(of_file(file)) == FTK_OK)
        return true;
    ftk_error_set(&before);
    return false;
}

static bool
parking_is_marked(struct ftk_file *file, uint64_t low, uint64_t high)
{
    bool marked = true;

    if (enters(file)) {
        marked = ftk__native_ops.is_marked(file, low, high);
        ftk__park_leave(of_file(file));
    }
    return marked;
}

static void
parking_hint(struct ftk_file *file, enum ftk_hint hint, uint64_t offset, uint64_t size)
{
    if (enters(file)) {
        ftk__native_ops.hint(file, hint, offset, size);
        ftk__park_leave(of_file(file));
    }
}

static uint64_t
parking_written_end(struct ftk_file *file)
{
    uint64_t end = UINT64_MAX;

    if (enters(file)) {
        end = ftk__native_ops.written_end(file);
        ftk__park_leave(of_file(file));
    }
    return end;
}

static void
parking_rights_take(struct ftk_file *file, struct ftk_file *model)
{
    FTK_ASSERT(of_file(model) == NULL);
    if (enters(file)) {
        ftk__native_ops.rights_take(file, model);
        ftk__park_leave(of_file(file));
    }
}

struct ftk_disk *
ftk_disk_native(void)
{
    static const struct ftk_disk_ops ops = {
        .dir_open = parking_dir_open,
        .dir_sync = parking_dir_sync,
        .dir_sync_all = parking_dir_sync_all,
        .dir_list = parking_dir_list,
        .dir_space = parking_dir_space,
        .dir_locate = parking_dir_locate,
        .dir_holds = parking_dir_holds,
        .rename = parking_rename,
        .remove = parking_remove,
        .mkdir = parking_mkdir,
        .identify = parking_identify,
        .is_link = parking_is_link,
        .read = parking_read,
        .write = parking_write,
        .sync = parking_sync,
        .size = parking_size,
        .truncate = parking_truncate,
        .allocate = parking_allocate,
        .dir_close = parking_dir_close,
        .open = parking_open,
        .close = parking_close,
        .lock = parking_lock,
        .mark = parking_mark,
        .is_marked = parking_is_marked,
        .hint = parking_hint,
        .written_end = parking_written_end,
        .rights_take = parking_rights_take,
        .dir_writable = ftk__native_dir_writable,
        .aio_open = ftk__native_aio_open,
        .aio_close = ftk__native_aio_close,
        .aio_submit = ftk__native_aio_submit,
        .aio_poll = ftk__native_aio_poll,
    };
    static struct ftk_disk disk = {.ops = &ops};

    return &disk;
}
