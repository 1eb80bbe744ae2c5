/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/objects/objects_folder.c -- a folder as an object store.
 *
 * An object is a file that only its owner can read.  A writer fills a temporary file at the top of
 * the folder, holds its lock, syncs it, and renames it.  Every call resolves the folder's path
 * again, and only the open creates the folder.  So a backup disk that was unmounted gives errors.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "ftk/disk.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "utils/objects/objects_internal.h"

#define TEMPORARY ".unfinished-"

enum { NO_REPLACE = 1 /* RENAME_NOREPLACE */, ATTEMPTS_MAX = 8, WRITEBACK_BYTES = 8 << 20 };

struct folder_writer {
    struct objects_writer base;
    int top, file;
    uint64_t size;
    char temporary[32];
};

struct folder_reader {
    struct objects_reader base;
    int file;
};

static ftk_status
os_fail(const struct objects *store, const char *operation, const char *name)
{
    int cause = errno;
    ftk_status rc = ftk_status_of_errno(cause);

    return FTK_FAIL_OS(rc == FTK_NOSPACE || rc == FTK_NOMEM ? rc : FTK_IO, cause,
                       "cannot %s %s/%s: %s", operation, store->target, name, strerror(cause));
}

static void
descriptor_close(int descriptor)
{
    if (descriptor >= 0)
        close(descriptor);
}

static ftk_status
top_open(const struct objects *store, int *top_out)
{
    *top_out = open(store->target, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return *top_out >= 0 ? FTK_OK : os_fail(store, "open", "");
}

static ftk_status
folder_open(struct objects *store)
{
    struct ftk_dir *dir = NULL;
    bool created = store->options.create && mkdir(store->target, 0700) == 0;
    ftk_status rc;

    if (store->options.create && !created && errno != EEXIST)
        return os_fail(store, "create", "");
    FTK_TRY(ftk_dir_open(ftk_disk_native(), store->target, &dir));
    if (created)
        rc = ftk_dir_sync_name(dir);
out:
    ftk_dir_close(dir);
    return rc;
}

static void
folder_close(struct objects *store)
{
    (void)store;
}

/* Truncate the path to its parent.  Returns false if that is the top. */
static bool
path_up(char *path)
{
    char *slash = strrchr(path, '/');

    if (slash != NULL)
        *slash = '\0';
    return slash != NULL;
}

/* Sync each directory above the name that still exists. */
static ftk_status
parents_sync(const struct objects *store, int top, const char *name)
{
    char path[OBJECTS_NAME_BYTES_MAX + 1];
    ftk_status rc = FTK_OK;

    snprintf(path, sizeof(path), "%s", name);
    for (bool nested = true; nested && rc == FTK_OK;) {
        int dir;

        nested = path_up(path);
        dir = openat(top, nested ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (dir < 0 ? errno != ENOENT : fsync(dir) != 0 && errno != EINVAL)
            rc = os_fail(store, "sync the folder of", name);
        descriptor_close(dir);
    }
    return rc;
}

static ftk_status
folder_remove(struct objects *store, const char *name)
{
    char path[OBJECTS_NAME_BYTES_MAX + 1];
    int top;
    ftk_status rc;

    FTK_TRY(top_open(store, &top));
    if (unlinkat(top, name, 0) != 0 && errno != ENOENT)
        FTK_TRY(os_fail(store, "delete", name));
    snprintf(path, sizeof(path), "%s", name);
    while (path_up(path) && unlinkat(top, path, AT_REMOVEDIR) == 0)
        continue;
    rc = parents_sync(store, top, name);
out:
    descriptor_close(top);
    return rc;
}

/* ---- listing --------------------------------------------------------------------------------- */

/* Collect the paths in a directory, each with a final zero.  The path of a directory ends with '/',
 * so that it sorts as the names in it do.  `path` is such a path, or empty. */
static ftk_status
entries_read(struct objects *store, int top, const char *path, struct ftk_buffer *paths_out,
             size_t *count_out)
{
    int descriptor = openat(top, path[0] != '\0' ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = descriptor >= 0 ? fdopendir(descriptor) : NULL;
    ftk_status rc;

    *count_out = 0;
    if (dir == NULL) {
        rc = errno == ENOENT ? FTK_OK : os_fail(store, "list", path);
        descriptor_close(descriptor);
        return rc;
    }
    for (const struct dirent *entry; errno = 0, (entry = readdir(dir)) != NULL;) {
        const char *name = entry->d_name;
        struct stat about;
        bool nested = entry->d_type == DT_DIR;

        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, "lost+found") == 0 ||
            strncmp(name, TEMPORARY, strlen(TEMPORARY)) == 0)
            continue;
        if (entry->d_type == DT_UNKNOWN || entry->d_type == DT_LNK)
            nested = fstatat(descriptor, name, &about, 0) == 0 && S_ISDIR(about.st_mode);
        ftk_buffer_printf(paths_out, "%s%s%s", path, name, nested ? "/" : "");
        ftk_buffer_u8(paths_out, 0);
        ++*count_out;
    }
    rc = errno != 0 ? os_fail(store, "list", path) : ftk_buffer_status(paths_out);
    closedir(dir);
    return rc;
}

static ftk_status
directory_list(struct objects *store, int top, const char *path,
               const struct objects_listing *listing)
{
    struct ftk_buffer paths = {0};
    size_t count, prefix_size = strlen(listing->prefix);
    char **sorted = NULL;
    ftk_status rc;

    FTK_TRY(objects__check_canceled(store));
    FTK_TRY(entries_read(store, top, path, &paths, &count));
    FTK_TRY(objects__names_sort(&paths, count, 0, &sorted));
    for (size_t i = 0; i < count && rc == FTK_OK; i++) {
        const char *name = sorted[i];
        size_t size = strlen(name);
        struct stat about;

        if (name[size - 1] != '/') {
            if (strncmp(name, listing->prefix, prefix_size) != 0 ||
                strcmp(name, listing->after) <= 0)
                continue;
            if (fstatat(top, name, &about, 0) == 0)
                rc = listing->each(listing->context, name, (uint64_t)about.st_size);
            else if (errno != ENOENT)
                rc = os_fail(store, "list", name);
        } else if (strncmp(name, listing->prefix, size < prefix_size ? size : prefix_size) == 0 &&
                   strncmp(name, listing->after, size) >= 0) {
            rc = directory_list(store, top, name, listing);
        }
    }
out:
    ftk_free(sorted);
    ftk_buffer_release(&paths);
    return rc;
}

static ftk_status
folder_list(struct objects *store, const struct objects_listing *listing)
{
    int top;
    ftk_status rc = top_open(store, &top);

    if (rc == FTK_OK)
        rc = directory_list(store, top, "", listing);
    descriptor_close(top);
    return rc;
}

/* A temporary file that is not locked has lost its writer, whatever its name was to be. */
static ftk_status
folder_discard_unfinished(struct objects *store, const char *prefix)
{
    DIR *dir = opendir(store->target);
    ftk_status rc = FTK_OK;

    (void)prefix;
    if (dir == NULL)
        return os_fail(store, "list", "");
    for (const struct dirent *entry; rc == FTK_OK && (entry = readdir(dir)) != NULL;) {
        int file = -1;

        if (strncmp(entry->d_name, TEMPORARY, strlen(TEMPORARY)) == 0)
            file = openat(dirfd(dir), entry->d_name, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
        if (file >= 0 && flock(file, LOCK_EX | LOCK_NB) == 0 &&
            unlinkat(dirfd(dir), entry->d_name, 0) != 0 && errno != ENOENT)
            rc = os_fail(store, "delete", entry->d_name);
        descriptor_close(file);
    }
    closedir(dir);
    return rc;
}

/* ---- writing --------------------------------------------------------------------------------- */

static ftk_status
folder_writer_open(struct objects_writer *base)
{
    struct folder_writer *writer = (struct folder_writer *)base;
    struct stat about = {0};
    ftk_status rc;

    writer->file = -1;
    FTK_TRY(top_open(base->store, &writer->top));
    /* A concurrent discard can delete the file before it is locked. */
    for (int attempt = 0; attempt < ATTEMPTS_MAX && about.st_nlink == 0; attempt++) {
        unsigned long long random;

        descriptor_close(writer->file);
        ftk_random_system(&random, sizeof(random));
        snprintf(writer->temporary, sizeof(writer->temporary), TEMPORARY "%016llx", random);
        writer->file =
            openat(writer->top, writer->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (writer->file < 0)
            FTK_TRY(os_fail(base->store, "create", base->name));
        flock(writer->file, LOCK_EX);
        if (fstat(writer->file, &about) != 0)
            break;
    }
out:
    return rc;
}

static ftk_status
folder_write(struct objects_writer *base, struct ftk_span bytes)
{
    struct folder_writer *writer = (struct folder_writer *)base;
    uint64_t before = writer->size;

    for (size_t done = 0; done < bytes.size;) {
        ssize_t size = write(writer->file, bytes.bytes + done, bytes.size - done);

        if (size < 0 && errno != EINTR)
            return os_fail(base->store, "write", base->name);
        done += size > 0 ? (size_t)size : 0;
    }
    writer->size += bytes.size;
    /* One large sync at the end would delay the commits of a database on the same disk. */
    if (before / WRITEBACK_BYTES != writer->size / WRITEBACK_BYTES)
        sync_file_range(writer->file, 0, 0, SYNC_FILE_RANGE_WRITE);
    return FTK_OK;
}

/* Create the parents and give the file its name.  Returns 0, or -1 with errno. */
static int
temporary_rename(const struct folder_writer *writer)
{
    const char *name = writer->base.name;
    char path[OBJECTS_NAME_BYTES_MAX + 1];
    int top = writer->top;

    for (const char *slash = name; (slash = strchr(slash + 1, '/')) != NULL;) {
        snprintf(path, sizeof(path), "%.*s", (int)(slash - name), name);
        if (mkdirat(top, path, 0700) != 0 && errno != EEXIST)
            return -1;
    }
    if (!writer->base.only_new)
        return renameat(top, writer->temporary, top, name);
    if (syscall(SYS_renameat2, top, writer->temporary, top, name, NO_REPLACE) == 0)
        return 0;
    return errno == EINVAL || errno == ENOSYS ? linkat(top, writer->temporary, top, name, 0) : -1;
}

static ftk_status
folder_finish(struct objects_writer *base, struct ftk_span last)
{
    struct folder_writer *writer = (struct folder_writer *)base;
    int result = -1;
    ftk_status rc;

    FTK_TRY(folder_write(base, last));
    if (fdatasync(writer->file) != 0)
        FTK_TRY(os_fail(base->store, "sync", base->name));
    /* A concurrent delete removes a parent that is empty. */
    errno = ENOENT;
    for (int attempt = 0; attempt < ATTEMPTS_MAX && result != 0 && errno == ENOENT; attempt++)
        result = temporary_rename(writer);
    if (result != 0 && (errno != EEXIST || !base->only_new))
        FTK_TRY(os_fail(base->store, "create", base->name));
    /* An existing name may come from a process that was killed before this sync. */
    FTK_TRY(parents_sync(base->store, writer->top, base->name));
    if (result != 0)
        rc = FTK_FAIL(FTK_EXISTS, "%s already exists", base->name);
out:
    return rc;
}

static void
folder_writer_close(struct objects_writer *base)
{
    const struct folder_writer *writer = (struct folder_writer *)base;

    if (writer->file >= 0)
        unlinkat(writer->top, writer->temporary, 0);
    descriptor_close(writer->file);
    descriptor_close(writer->top);
}

/* ---- reading --------------------------------------------------------------------------------- */

static ftk_status
folder_reader_open(struct objects_reader *base)
{
    struct folder_reader *reader = (struct folder_reader *)base;
    struct stat about;
    int top;
    ftk_status rc;

    reader->file = -1;
    FTK_TRY(top_open(base->store, &top));
    reader->file = openat(top, base->name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (reader->file < 0 ? errno != ENOENT && errno != ENOTDIR : fstat(reader->file, &about) != 0)
        rc = os_fail(base->store, "open", base->name);
    else if (reader->file < 0 || !S_ISREG(about.st_mode))
        rc = FTK_FAIL(FTK_NOTFOUND, "%s/%s does not exist", base->store->target, base->name);
    else
        base->size = (uint64_t)about.st_size;
out:
    descriptor_close(top);
    return rc;
}

static ftk_status
folder_read(struct objects_reader *base, void *bytes_out, size_t capacity, size_t *size_out)
{
    ssize_t size;

    *size_out = 0;
    do
        size =
            pread(((struct folder_reader *)base)->file, bytes_out, capacity, (off_t)base->offset);
    while (size < 0 && errno == EINTR);
    if (size < 0)
        return os_fail(base->store, "read", base->name);
    if (size == 0)
        return FTK_FAIL(FTK_CONFLICT, "%s/%s was truncated while it was being read",
                        base->store->target, base->name);
    *size_out = (size_t)size;
    return FTK_OK;
}

static void
folder_reader_close(struct objects_reader *base)
{
    descriptor_close(((struct folder_reader *)base)->file);
}

const struct objects_kind objects__folder = {
    .store_bytes = sizeof(struct objects),
    .writer_bytes = sizeof(struct folder_writer),
    .reader_bytes = sizeof(struct folder_reader),
    .open = folder_open,
    .close = folder_close,
    .remove = folder_remove,
    .list = folder_list,
    .discard_unfinished = folder_discard_unfinished,
    .writer_open = folder_writer_open,
    .write = folder_write,
    .finish = folder_finish,
    .writer_close = folder_writer_close,
    .reader_open = folder_reader_open,
    .read = folder_read,
    .reader_close = folder_reader_close,
};
