/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_dirs.c -- directories and names of the operating system.
 *
 * 1. A directory is a descriptor: what is looked up in it is found wherever it has been moved. 2. A
 * directory that cannot be synced is synced with all of its file system, and if that cannot be
 * done, either, it is an error: names in it would not be durable.  So it is where the file system
 *    has no sync of directories (it says EINVAL: some of shared folders and of old network
 *    protocols), and with a parent that this user may search and not read.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "ftk/disk_cipher.h"
#include "ftk/dir_alias.h"
#include "ftk/disk_internal.h"
#include "ftk/fork.h"
#include "ftk/mem.h"
#include "ftk/random.h"

static const struct native_dir *
native_dir(const struct ftk_dir *dir)
{
    return (const struct native_dir *)dir;
}

static int
dir_fd(const struct ftk_dir *dir)
{
    return dir == NULL ? AT_FDCWD : native_dir(dir)->fd;
}

/* An armed fault as if the system call had failed. */
static int
fault_errno(enum ftk_fault kind)
{
    return ftk_fault_due(kind) ? EIO : 0;
}

/* Before and between in "before/path", for messages without memory. */
static const char *
shown_before(const struct ftk_dir *dir, const char *path)
{
    return dir == NULL || *path == '/' ? "" : dir->path;
}

static const char *
shown_between(const struct ftk_dir *dir, const char *path)
{
    const char *before = shown_before(dir, path);
    size_t size = strlen(before);

    return size == 0 || before[size - 1] == '/' ? "" : "/";
}

ftk_status
ftk__path_shown(const struct ftk_dir *dir, const char *path, char **shown_out)
{
    return ftk_path_join(shown_before(dir, path), path, shown_out);
}

static ftk_status
path_failed(const char *operation, const struct ftk_dir *dir, const char *path, int err)
{
    return FTK_FAIL_OS(ftk_status_of_errno(err), err, "%s of %s%s%s failed: %s", operation,
                       shown_before(dir, path), shown_between(dir, path), path,
                       ftk__errno_text(err));
}

static ftk_status
dir_failed(const char *operation, const struct ftk_dir *dir, int err)
{
    return path_failed(operation, NULL, dir->path, err);
}

/* ---- open ----------------------------------------------------------------------------------- */

void
ftk__fill_standard(void)
{
    struct pollfd standard[] = {{.fd = 0}, {.fd = 1}, {.fd = 2}};

    if (poll(standard, 3, 0) == 0) /* a closed one would report POLLNVAL */
        return;
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0 && errno == EBADF) {
            int filler = open("/dev/null", O_RDONLY);
            if (filler > STDERR_FILENO) /* another thread was faster */
                (void)close(filler);
        }
}

int
ftk__fd_above(int fd)
{
    if (fd < 0 || fd > STDERR_FILENO)
        return fd;
    int above = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    int err = errno;
    (void)close(fd);
    errno = err;
    return above;
}

int
ftk__open_with_mode(const struct ftk_dir *dir, const char *path, int os_flags, unsigned mode)
{
    int fd;

    if (ftk_fault_due(FTK_FAULT_DESCRIPTOR)) {
        errno = EMFILE;
        return -1;
    }
    if (dir != NULL)
        mode &= ~((const struct native_dir *)dir)->scope.withheld;
    ftk__fill_standard();
    do
        fd = openat(dir_fd(dir), path, os_flags | O_CLOEXEC | O_NOCTTY, mode);
    while (fd < 0 && errno == EINTR);
    return ftk__fd_above(fd);
}

int
ftk__open_at(const struct ftk_dir *dir, const char *path, int os_flags)
{
    return ftk__open_with_mode(dir, path, os_flags, 0666);
}

/* Without O_TMPFILE, the file has a name for a moment, and a kill can leave it behind. */
int
ftk__open_nameless(const struct ftk_dir *dir, const char *path)
{
    int fd = ftk__open_with_mode(dir, path, O_TMPFILE | O_RDWR | O_EXCL, 0600);
    unsigned long long random;
    char name[PATH_MAX + 32];

    if (fd >= 0 || errno == EMFILE)
        return fd;
    ftk_random_system(&random, sizeof(random));
    (void)snprintf(name, sizeof(name), "%s/kiln-spill-%016llx", path, random);
    if ((fd = ftk__open_with_mode(dir, name, O_CREAT | O_RDWR | O_EXCL, 0600)) >= 0)
        (void)unlinkat(dir_fd(dir), name, 0);
    return fd;
}

ftk_status
ftk__open_failed(const struct ftk_dir *dir, const char *path, int err)
{
    if (err == EMFILE || err == ENFILE)
        return FTK_FAIL_OS(FTK_NOMEM, err, "open of %s%s%s failed: no file descriptor is free (%s)",
                           shown_before(dir, path), shown_between(dir, path), path,
                           err == EMFILE ? "the process is at its limit; see ulimit -n"
                                         : "the system is at its limit");
    return path_failed("open", dir, path, err);
}

ftk_status
ftk__native_dir_open(struct ftk_disk *disk, const struct ftk_dir *in, const char *path,
                     struct ftk_dir **dir_out)
{
    struct native_dir *dir = NULL;
    ftk_status rc = FTK_OK;
    int err = fault_errno(FTK_FAULT_READ);

    *dir_out = NULL;
    FTK_TRY(FTK_NEW(&dir));
    dir->base.disk = disk;
    dir->forks = ftk_forks();
    dir->fd = -1;
    FTK_TRY(ftk__path_shown(in, path, &dir->base.path));
    if (err == 0) {
        dir->fd = ftk__open_at(in, path, O_RDONLY | O_DIRECTORY);
        err = dir->fd < 0 ? errno : 0;
    }
    if (err != 0) {
        rc = ftk__open_failed(in, path, err);
        goto out;
    }
    ftk__scope_find(in, path, &dir->scope);
    *dir_out = &dir->base;
    dir = NULL;
out:
    if (dir != NULL) {
        ftk_free(dir->base.path);
        ftk_free(dir);
    }
    return rc;
}

ftk_status
ftk_dir_alias_open(const struct ftk_dir *dir, struct ftk_dir **alias_out)
{
    struct native_dir *alias = NULL;
    ftk_status rc;

    *alias_out = NULL;
    FTK_ASSERT(dir->disk == ftk_disk_native() && native_dir(dir)->park == NULL);
    FTK_TRY(FTK_NEW(&alias));
    FTK_TRY(ftk_strdup(dir->path, &alias->base.path));
    alias->base.disk = dir->disk;
    alias->forks = ftk_forks();
    alias->fd = native_dir(dir)->fd;
    alias->borrows_fd = true;
    ftk__scope_find(dir, ".", &alias->scope);
    *alias_out = &alias->base;
    alias = NULL;
out:
    ftk_free(alias);
    return rc;
}

void
ftk__native_dir_close(struct ftk_dir *dir)
{
    if (native_dir(dir)->fd >= 0 && !native_dir(dir)->borrows_fd)
        (void)close(native_dir(dir)->fd);
    ftk__lease_unuse(native_dir(dir)->scope.lease);
    ftk_free(dir->path);
    ftk_free(dir);
}

/* ---- directories ---------------------------------------------------------------------------- */

static ftk_status
sync_result(const struct ftk_dir *dir, int err)
{
    if (err == 0)
        return FTK_OK;
    return FTK_FAIL_OS(FTK_IO, err, "sync of directory %s failed: %s", dir->path,
                       ftk__errno_text(err));
}

ftk_status
ftk__native_dir_sync_all(struct ftk_dir *dir)
{
    int err = fault_errno(FTK_FAULT_SYNC);

    if (err == 0 && syncfs(native_dir(dir)->fd) != 0)
        err = errno;
    return sync_result(dir, err);
}

ftk_status
ftk__native_dir_sync(struct ftk_dir *dir)
{
    int err = fault_errno(FTK_FAULT_SYNC);

    while (err == 0 && fsync(native_dir(dir)->fd) != 0) {
        if (errno != EINTR)
            err = errno;
    }
    return err == EINVAL ? ftk__native_dir_sync_all(dir) : sync_result(dir, err);
}

ftk_status
ftk_dir_sync_name(struct ftk_dir *dir)
{
    struct ftk_dir *parent = NULL;
    ftk_status rc = ftk_dir_open_in(dir, "..", &parent);

    if (rc == FTK_OK)
        rc = ftk_dir_sync(parent);
    else if (ftk_error_last()->os_errno == EACCES && dir->disk->ops->dir_sync_all != NULL)
        rc = dir->disk->ops->dir_sync_all(dir);
    ftk_dir_close(parent);
    return rc;
}

ftk_status
ftk__native_dir_list(struct ftk_dir *dir, ftk_status (*each)(void *context, const char *name),
                     void *context)
{
    ftk_status rc = FTK_OK;
    int err = fault_errno(FTK_FAULT_READ);
    /* A descriptor of its own: the stream moves its position, and closes it. */
    int fd = err == 0 ? ftk__open_at(dir, ".", O_RDONLY | O_DIRECTORY) : -1;

    if (fd < 0)
        return err != 0 ? dir_failed("list", dir, err) : ftk__open_failed(NULL, dir->path, errno);
    DIR *stream = fdopendir(fd);
    if (stream == NULL) {
        rc = dir_failed("list", dir, errno);
        (void)close(fd);
        return rc;
    }
    while (rc == FTK_OK) {
        errno = 0;
        struct dirent *entry = readdir(stream);
        if (entry == NULL) {
            if (errno != 0)
                rc = dir_failed("list", dir, errno);
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            rc = each(context, entry->d_name);
    }
    closedir(stream);
    return rc;
}

ftk_status
ftk__native_dir_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    struct statvfs about;
    int err = fault_errno(FTK_FAULT_READ);

    *free_out = 0;
    *total_out = 0;
    while (err == 0 && fstatvfs(native_dir(dir)->fd, &about) != 0) {
        if (errno != EINTR)
            err = errno;
    }
    if (err != 0)
        return dir_failed("space", dir, err);
    *free_out = (uint64_t)about.f_bavail * about.f_frsize;
    *total_out = (uint64_t)about.f_blocks * about.f_frsize;
    return FTK_OK;
}

ftk_status
ftk__native_dir_locate(struct ftk_dir *dir, char **path_out)
{
    char link[64];
    char path[PATH_MAX];
    struct stat there, here;

    *path_out = NULL;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", native_dir(dir)->fd);
    ssize_t size = readlink(link, path, sizeof(path) - 1);
    if (size <= 0)
        return dir_failed("path", dir, size < 0 ? errno : ENOENT);
    path[size] = '\0';
    /* Of a directory that was removed the kernel says "path (deleted)". */
    if (fstat(native_dir(dir)->fd, &here) != 0 || stat(path, &there) != 0)
        return dir_failed("path", dir, errno);
    if (here.st_dev != there.st_dev || here.st_ino != there.st_ino)
        return dir_failed("path", dir, ENOENT);
    return ftk_strdup(path, path_out);
}

/* The same from the paths: a directory that is mounted in two places is taken for its own. */
static ftk_status
holds_by_name(struct ftk_dir *dir, const char *path, bool *holds_out)
{
    struct ftk_dir *inner = NULL;
    char *at = NULL, *own = NULL;
    size_t size;
    ftk_status rc;

    FTK_TRY(ftk__native_dir_open(dir->disk, dir, path, &inner));
    FTK_TRY(ftk__native_dir_locate(inner, &at));
    FTK_TRY(ftk__native_dir_locate(dir, &own));
    size = strlen(own);
    *holds_out = strncmp(at, own, size) == 0 && (at[size] == '/' || at[size] == '\0');
out:
    ftk_free(own);
    ftk_free(at);
    if (inner != NULL)
        ftk__native_dir_close(inner);
    return rc;
}

ftk_status
ftk__native_dir_holds(struct ftk_dir *dir, const char *path, bool *holds_out)
{
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int err = fault_errno(FTK_FAULT_READ);
    long fd;

    *holds_out = false;
    if (err != 0)
        return path_failed("open", dir, path, err);
    do
        fd = syscall(SYS_openat2, native_dir(dir)->fd, path, &how, sizeof(how));
    while (fd < 0 && errno == EINTR);
    if (fd >= 0) {
        *holds_out = true;
        (void)close((int)fd);
        return FTK_OK;
    }
    if (errno == ENOENT || errno == EMFILE || errno == ENFILE || errno == ENOMEM)
        return ftk__open_failed(dir, path, errno);
    /* A link or a mount; or a kernel or a container that does not have the call. */
    return errno == ENOSYS || errno == EPERM ? holds_by_name(dir, path, holds_out) : FTK_OK;
}

/* ---- names ---------------------------------------------------------------------------------- */

/* May this process change names in the directory?  An errno, or 0. */
static int
names_errno(const struct ftk_dir *dir)
{
    if (dir != NULL && native_dir(dir)->forks != ftk_forks())
        return EPERM; /* it is the parent's: fork.h */
    return fault_errno(FTK_FAULT_WRITE);
}

/* A kernel or a container that does not have the call says nothing about the directory. */
ftk_status
ftk__native_dir_writable(struct ftk_disk *disk, const char *path)
{
    (void)disk;
    if (faccessat(AT_FDCWD, path, W_OK | X_OK, AT_EACCESS) == 0 || errno == ENOSYS ||
        errno == EPERM)
        return FTK_OK;
    return path_failed("write check", NULL, path, errno);
}

/* musl 1.2.3 has no renameat2. */
static int
rename_exclusive(int directory, const char *from, const char *to)
{
#ifdef RENAME_NOREPLACE
    return renameat2(directory, from, directory, to, RENAME_NOREPLACE);
#else
    return (int)syscall(SYS_renameat2, directory, from, directory, to, 1 /* RENAME_NOREPLACE */);
#endif
}

/* An errno, or 0. */
static int
rename_errno(const struct ftk_dir *dir, const char *from, const char *to)
{
    struct stat there;
    int err;

    if (rename_exclusive(dir_fd(dir), from, to) == 0)
        return 0;
    err = errno;
    if (err != EINVAL && err != ENOSYS)
        return err;
    /* The file system cannot do both in one step. */
    if (fstatat(dir_fd(dir), to, &there, AT_SYMLINK_NOFOLLOW) == 0)
        return EEXIST;
    return renameat(dir_fd(dir), from, dir_fd(dir), to) == 0 ? 0 : errno;
}

ftk_status
ftk__native_rename(struct ftk_disk *disk, const struct ftk_dir *dir, const char *from,
                   const char *to)
{
    (void)disk;
    ftk_status rc = ftk__name_guard(dir, from, "rename");
    if (rc != FTK_OK)
        return rc;
    int err = names_errno(dir);
    if (err == 0)
        err = rename_errno(dir, from, to);
    if (err != 0)
        return FTK_FAIL_OS(ftk_status_of_errno(err), err, "rename of %s%s%s to %s failed: %s",
                           shown_before(dir, from), shown_between(dir, from), from, to,
                           ftk__errno_text(err));
    return FTK_OK;
}

ftk_status
ftk__native_remove(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path)
{
    (void)disk;
    ftk_status rc = ftk__name_guard(dir, path, "removal");
    if (rc != FTK_OK)
        return rc;
    int err = names_errno(dir);
    if (err == 0 && unlinkat(dir_fd(dir), path, 0) != 0)
        err = errno;
    if (err == EISDIR) /* a directory goes when it is empty */
        err = unlinkat(dir_fd(dir), path, AT_REMOVEDIR) != 0 ? errno : 0;
    return err == 0 ? FTK_OK : path_failed("remove", dir, path, err);
}

ftk_status
ftk__mkdir(const struct ftk_dir *dir, const char *path, uint32_t withheld)
{
    struct ftk__scope scope;
    int err = names_errno(dir);

    ftk__scope_find(dir, path, &scope);
    if (err == 0 && mkdirat(dir_fd(dir), path, 0777 & ~(withheld | scope.withheld)) != 0)
        err = errno;
    if (err == 0)
        ftk__rights_give_dir(dir, path, &scope.rights);
    ftk__lease_unuse(scope.lease);
    return err == 0 ? FTK_OK : path_failed("mkdir", dir, path, err);
}

ftk_status
ftk__native_mkdir(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path)
{
    (void)disk;
    return ftk__mkdir(dir, path, 0);
}

ftk_status
ftk__native_identify(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path,
                     struct ftk_identity *identity_out)
{
    (void)disk;
    struct stat about;
    int err = fault_errno(FTK_FAULT_READ);

    *identity_out = (struct ftk_identity){0};
    if (err == 0 && fstatat(dir_fd(dir), path, &about, 0) != 0)
        err = errno;
    if (err != 0)
        return path_failed("stat", dir, path, err);
    *identity_out = (struct ftk_identity){about.st_dev, about.st_ino, about.st_nlink};
    return FTK_OK;
}

ftk_status
ftk__native_is_link(const struct ftk_dir *dir, const char *path, bool *link_out)
{
    struct stat about;

    *link_out = false;
    if (fstatat(dir_fd(dir), path, &about, AT_SYMLINK_NOFOLLOW) != 0)
        return path_failed("stat", dir, path, errno);
    *link_out = S_ISLNK(about.st_mode);
    return FTK_OK;
}

ftk_status
ftk_path_join(const char *dir, const char *name, char **path_out)
{
    size_t dir_size = strlen(dir);
    size_t size = dir_size + 1 + strlen(name) + 1;
    void *path;
    ftk_status rc = ftk_alloc(size, &path);

    *path_out = path;
    if (rc != FTK_OK)
        return rc;
    const char *between = dir_size == 0 || dir[dir_size - 1] == '/' ? "" : "/";
    snprintf(path, size, "%s%s%s", dir, between, name);
    return FTK_OK;
}

static bool
stored_read_around(struct ftk_file *file, void *memory, size_t size, uint64_t offset)
{
    enum { BLOCK = 4096, SECTOR = 512 };
    size_t part = size > BLOCK ? BLOCK : SECTOR;
    uint64_t end = UINT64_MAX;
    bool whole = true;

    if (file->disk->ops->read(file, memory, size, offset) == FTK_OK)
        return true;
    memset(memory, 0, size);
    if (size <= SECTOR)
        return false;
    if (ftk_file_size(file, &end) != FTK_OK)
        end = UINT64_MAX;
    for (size_t at = 0; at < size && offset + at < end; at += part) {
        uint64_t left = size - at < end - offset - at ? size - at : end - offset - at;
        whole &= stored_read_around(file, (uint8_t *)memory + at, left < part ? (size_t)left : part,
                                    offset + at);
    }
    return whole && offset + size <= end;
}

bool
ftk_file_read_around(struct ftk_file *file, void *memory, size_t size, uint64_t offset)
{
    const bool whole = stored_read_around(file, memory, size, offset);

    ftk_pages_decrypt(file, &(struct iovec){memory, size}, 1, offset);
    return whole;
}
