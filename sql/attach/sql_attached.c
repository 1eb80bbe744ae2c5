/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/attach/sql_attached.c -- see sql/attach/sql_attached.h.
 *
 * The locked bytes are part of SQLite's file format.  In the database file:
 *
 *   level      PENDING_BYTE        RESERVED_BYTE  the SHARED_BYTES from SHARED_FIRST
 *   shared     read, while taken                  read
 *   reserved                       write          read
 *   pending    write               either         read
 *   exclusive  write               either         write
 *
 * In WAL mode the *index* is the mapped file NAME-shm.  It has a byte for each lock of the log.
 * Every user also holds a read lock on USERS_BYTE, so the first one knows that the index is stale.
 */
#include "sql/attach/sql_attached.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "sql/attach/sql_descriptors.h"

enum {
    PENDING_BYTE = 1 << 30,
    RESERVED_BYTE = PENDING_BYTE + 1,
    SHARED_FIRST = PENDING_BYTE + 2,
    SHARED_BYTES = 510,
    INDEX_LOCKS_FIRST = 120,
    USERS_BYTE = INDEX_LOCKS_FIRST + SQLITE_SHM_NLOCK,
    SECTOR_BYTES = 4096,
    NEW_FILE_MODE = 0644,
};

struct attached {
    sqlite3_file base;
    const char *path; /* SQLite keeps it until the close */
    struct sql_descriptor *data;
    int level; /* SQLITE_LOCK_* */
    char *index_path;
    struct sql_descriptor *index; /* NULL: it is not open */
    bool uses_index;              /* it holds its lock on USERS_BYTE */
};
static_assert(sizeof(struct attached) <= SQL_ATTACHED_BYTES, "a VFS reserves this much");

static int
fd_of(const sqlite3_file *base)
{
    return ((const struct attached *)base)->data->fd;
}

/* ---- contents -------------------------------------------------------------------------------- */

/* SQLite requires zeros for the bytes past the end. */
static int
attached_read(sqlite3_file *base, void *bytes, int size, sqlite3_int64 offset)
{
    for (ssize_t done = 0; done < size;) {
        char *to = (char *)bytes + done;
        const ssize_t count = pread(fd_of(base), to, (size_t)(size - done), offset + done);

        if (count < 0 && errno != EINTR)
            return SQLITE_IOERR_READ;
        if (count == 0) {
            memset(to, 0, (size_t)(size - done));
            return SQLITE_IOERR_SHORT_READ;
        }
        if (count > 0)
            done += count;
    }
    return SQLITE_OK;
}

static int
attached_write(sqlite3_file *base, const void *bytes, int size, sqlite3_int64 offset)
{
    for (ssize_t done = 0; done < size;) {
        const ssize_t count =
            pwrite(fd_of(base), (const char *)bytes + done, (size_t)(size - done), offset + done);

        if (count > 0)
            done += count;
        else if (count == 0 || errno == ENOSPC || errno == EDQUOT)
            return SQLITE_FULL;
        else if (errno != EINTR)
            return SQLITE_IOERR_WRITE;
    }
    return SQLITE_OK;
}

static int
attached_truncate(sqlite3_file *base, sqlite3_int64 size)
{
    return ftruncate(fd_of(base), size) == 0 ? SQLITE_OK : SQLITE_IOERR_TRUNCATE;
}

static int
attached_sync(sqlite3_file *base, int flags)
{
    (void)flags;
    return fsync(fd_of(base)) == 0 ? SQLITE_OK : SQLITE_IOERR_FSYNC;
}

static int
attached_size(sqlite3_file *base, sqlite3_int64 *size_out)
{
    struct stat info;

    if (fstat(fd_of(base), &info) != 0)
        return SQLITE_IOERR_FSTAT;
    *size_out = info.st_size;
    return SQLITE_OK;
}

/* ---- the locks of the database file ---------------------------------------------------------- */

static int
bytes_lock(const struct sql_descriptor *descriptor, int type, off_t offset, off_t size)
{
    switch (sql_descriptor_lock(descriptor, type, offset, size)) {
    case 0: return SQLITE_OK;
    case EAGAIN: return SQLITE_BUSY;
    default: return SQLITE_IOERR_LOCK;
    }
}

/* A writer that waits for the readers keeps new ones out by its lock on PENDING_BYTE. */
static int
shared_take(const struct sql_descriptor *data)
{
    int code = bytes_lock(data, F_RDLCK, PENDING_BYTE, 1);

    if (code != SQLITE_OK)
        return code;
    code = bytes_lock(data, F_RDLCK, SHARED_FIRST, SHARED_BYTES);
    const int released = bytes_lock(data, F_UNLCK, PENDING_BYTE, 1);

    return code != SQLITE_OK ? code : released;
}

static int
exclusive_take(struct attached *file)
{
    const int code = bytes_lock(file->data, F_WRLCK, PENDING_BYTE, 1);

    if (code != SQLITE_OK)
        return code;
    file->level = SQLITE_LOCK_PENDING;
    return bytes_lock(file->data, F_WRLCK, SHARED_FIRST, SHARED_BYTES);
}

static int
attached_lock(sqlite3_file *base, int level)
{
    struct attached *file = (struct attached *)base;
    int code;

    if (level <= file->level)
        return SQLITE_OK;
    if (level == SQLITE_LOCK_SHARED)
        code = shared_take(file->data);
    else if (level == SQLITE_LOCK_RESERVED)
        code = bytes_lock(file->data, F_WRLCK, RESERVED_BYTE, 1);
    else
        code = exclusive_take(file);
    if (code == SQLITE_OK)
        file->level = level;
    return code;
}

static int
attached_unlock(sqlite3_file *base, int level)
{
    struct attached *file = (struct attached *)base;
    const bool stays_shared = level == SQLITE_LOCK_SHARED;

    if (level >= file->level)
        return SQLITE_OK;
    if (stays_shared && bytes_lock(file->data, F_RDLCK, SHARED_FIRST, SHARED_BYTES) != SQLITE_OK)
        return SQLITE_IOERR_RDLOCK;
    const off_t end = stays_shared ? SHARED_FIRST : SHARED_FIRST + SHARED_BYTES;

    if (bytes_lock(file->data, F_UNLCK, PENDING_BYTE, end - PENDING_BYTE) != SQLITE_OK)
        return SQLITE_IOERR_UNLOCK;
    file->level = level;
    return SQLITE_OK;
}

static int
attached_is_reserved(sqlite3_file *base, int *is_reserved_out)
{
    const struct attached *file = (struct attached *)base;
    const int other = sql_descriptor_other_lock(file->data, RESERVED_BYTE, 1);

    *is_reserved_out = file->level > SQLITE_LOCK_SHARED || other == F_WRLCK;
    return other >= 0 ? SQLITE_OK : SQLITE_IOERR_CHECKRESERVEDLOCK;
}

/* ---- the index ------------------------------------------------------------------------------- */

/* Every user of the database must be able to use a new index, whatever this one's umask is. */
static int
index_open(struct attached *file)
{
    const struct stat *data = &file->data->opened;
    const mode_t mode = data->st_mode & (S_IRWXU | S_IRWXG | S_IRWXO);

    if (file->index_path == NULL)
        file->index_path = sqlite3_mprintf("%s-shm", file->path);
    if (file->index_path == NULL)
        return SQLITE_NOMEM;
    file->index = sql_descriptor_open(file->index_path, mode);
    if (file->index == NULL)
        return SQLITE_CANTOPEN;
    if (file->index->opened.st_size > 0)
        return SQLITE_OK;
    (void)fchmod(file->index->fd, mode);
    if (geteuid() == 0 && fchown(file->index->fd, data->st_uid, data->st_gid) != 0)
        errno = 0; /* some file systems have no owners */
    return SQLITE_OK;
}

/* The first user empties the index, under a write lock.  Another one must not wait for that lock
 * and then join, because the first may die before it has done so. */
static int
index_join(struct attached *file)
{
    const int other = sql_descriptor_other_lock(file->index, USERS_BYTE, 1);
    int code = SQLITE_OK;

    if (other < 0)
        return SQLITE_IOERR_LOCK;
    if (other == F_WRLCK)
        return SQLITE_BUSY;
    if (other == F_UNLCK && !file->index->is_writable)
        return SQLITE_READONLY_CANTINIT;
    if (other == F_UNLCK)
        code = bytes_lock(file->index, F_WRLCK, USERS_BYTE, 1);
    if (code != SQLITE_OK)
        return code;
    if (other == F_UNLCK && ftruncate(file->index->fd, 0) != 0) {
        (void)bytes_lock(file->index, F_UNLCK, USERS_BYTE, 1);
        return SQLITE_IOERR_SHMOPEN;
    }
    code = bytes_lock(file->index, F_RDLCK, USERS_BYTE, 1);
    file->uses_index = code == SQLITE_OK;
    return code;
}

/* The blocks are allocated, because a store into a hole would be a SIGBUS on a full disk. */
static int
index_map(sqlite3_file *base, int region, int region_bytes, int extends, volatile void **start_out)
{
    struct attached *file = (struct attached *)base;
    const off_t offset = (off_t)region * region_bytes, end = offset + region_bytes;
    struct stat info;
    int code = file->index != NULL ? SQLITE_OK : index_open(file);

    *start_out = NULL;
    if (code == SQLITE_OK && !file->uses_index)
        code = index_join(file);
    if (code != SQLITE_OK)
        return code;
    if (fstat(file->index->fd, &info) != 0)
        return SQLITE_IOERR_SHMSIZE;
    const bool is_short = info.st_size < end;

    if (is_short && extends &&
        posix_fallocate(file->index->fd, info.st_size, end - info.st_size) != 0)
        return SQLITE_IOERR_SHMSIZE;
    if (!is_short || extends) {
        *start_out = sql_descriptor_map(file->index, offset, (size_t)region_bytes);
        if (*start_out == NULL)
            return SQLITE_IOERR_SHMMAP;
    }
    return file->index->is_writable ? SQLITE_OK : SQLITE_READONLY;
}

static int
index_lock(sqlite3_file *base, int first, int count, int flags)
{
    const struct attached *file = (struct attached *)base;
    int type = F_WRLCK;

    if (file->index == NULL)
        return SQLITE_IOERR_SHMLOCK;
    if ((flags & SQLITE_SHM_UNLOCK) != 0)
        type = F_UNLCK;
    else if ((flags & SQLITE_SHM_SHARED) != 0)
        type = F_RDLCK;
    return bytes_lock(file->index, type, INDEX_LOCKS_FIRST + first, count);
}

static void
index_barrier(sqlite3_file *base)
{
    (void)base;
    __sync_synchronize();
}

static int
index_close(sqlite3_file *base, int deletes)
{
    struct attached *file = (struct attached *)base;

    if (deletes && file->index != NULL)
        (void)unlink(file->index_path);
    sql_descriptor_release(file->index);
    file->index = NULL;
    file->uses_index = false;
    return SQLITE_OK;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int
attached_close(sqlite3_file *base)
{
    struct attached *file = (struct attached *)base;

    (void)index_close(base, false);
    sql_descriptor_release(file->data);
    sqlite3_free(file->index_path);
    return SQLITE_OK;
}

static int
attached_control(sqlite3_file *base, int operation, void *argument)
{
    const struct attached *file = (struct attached *)base;

    if (operation != SQLITE_FCNTL_HAS_MOVED)
        return SQLITE_NOTFOUND;
    *(int *)argument = !sql_descriptor_is_at(file->data, file->path);
    return SQLITE_OK;
}

static int
attached_sector_size(sqlite3_file *base)
{
    (void)base;
    return SECTOR_BYTES;
}

static int
attached_characteristics(sqlite3_file *base)
{
    (void)base;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

/* With version 2, SQLite does not map the database file into memory. */
static const sqlite3_io_methods methods = {.iVersion = 2,
                                           .xClose = attached_close,
                                           .xRead = attached_read,
                                           .xWrite = attached_write,
                                           .xTruncate = attached_truncate,
                                           .xSync = attached_sync,
                                           .xFileSize = attached_size,
                                           .xLock = attached_lock,
                                           .xUnlock = attached_unlock,
                                           .xCheckReservedLock = attached_is_reserved,
                                           .xFileControl = attached_control,
                                           .xSectorSize = attached_sector_size,
                                           .xDeviceCharacteristics = attached_characteristics,
                                           .xShmMap = index_map,
                                           .xShmLock = index_lock,
                                           .xShmBarrier = index_barrier,
                                           .xShmUnmap = index_close};

int
sql_attached_open(const char *path, sqlite3_file *base, int flags, int *flags_out)
{
    struct attached *file = (struct attached *)base;
    const mode_t mode = (flags & SQLITE_OPEN_CREATE) != 0 ? NEW_FILE_MODE : 0;

    SQL_ASSERT(path != NULL && (flags & SQLITE_OPEN_MAIN_DB) != 0);
    *file = (struct attached){.path = path, .data = sql_descriptor_open(path, mode)};
    if (file->data == NULL)
        return SQLITE_CANTOPEN;
    if (!file->data->is_writable)
        flags = (flags & ~(SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE)) | SQLITE_OPEN_READONLY;
    if (flags_out != NULL)
        *flags_out = flags;
    base->pMethods = &methods;
    return SQLITE_OK;
}
