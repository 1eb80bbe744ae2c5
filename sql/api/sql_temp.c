/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_temp.c -- a SQLite VFS whose temporary files are the engine's (kiln_temp_open).
 *
 * SQLite opens a file without a name for a sort, an intermediate result, a statement journal or the
 * schema temp.  The engine chooses its directory, encrypts it, and bounds its size on a node.
 * An attached database is opened by sql/attach.  Its journal and log are left to the VFS "unix".
 */
#include <pthread.h>

#include "sql/api/sql_connection.h"
#include "sql/api/sql_fork.h"
#include "sql/attach/sql_attached.h"

enum { SECTOR_BYTES = 4096 };

struct temp_file {
    sqlite3_file base;
    kiln_temp *temp;
};
static_assert(sizeof(struct temp_file) <= SQL_ATTACHED_BYTES, "the VFS reserves this much");

static sqlite3_vfs *unix_vfs, temp_vfs, encrypting_vfs;

/* ---- the methods of a file ------------------------------------------------------------------- */

static kiln_temp *
temp_of(sqlite3_file *base)
{
    return ((struct temp_file *)base)->temp;
}

static int
code_of(kiln_status status, int code_otherwise)
{
    switch (status) {
    case KILN_OK: return SQLITE_OK;
    case KILN_NOSPACE: return SQLITE_FULL;
    case KILN_NOMEM: return SQLITE_IOERR_NOMEM;
    default: return code_otherwise;
    }
}

/* SQLite requires zeros for the bytes past the end. */
static int
temp_read(sqlite3_file *base, void *bytes, int size, sqlite3_int64 offset)
{
    const int64_t left = (int64_t)kiln_temp_size(temp_of(base)) - offset;
    size_t present = (size_t)size;

    if (left < size)
        present = left > 0 ? (size_t)left : 0;
    memset((uint8_t *)bytes + present, 0, (size_t)size - present);
    kiln_status status = kiln_temp_read(temp_of(base), bytes, present, (uint64_t)offset);
    if (status == KILN_OK && present < (size_t)size)
        return SQLITE_IOERR_SHORT_READ;
    return code_of(status, SQLITE_IOERR_READ);
}

static int
temp_write(sqlite3_file *base, const void *bytes, int size, sqlite3_int64 offset)
{
    return code_of(kiln_temp_write(temp_of(base), bytes, (size_t)size, (uint64_t)offset),
                   SQLITE_IOERR_WRITE);
}

static int
temp_truncate(sqlite3_file *base, sqlite3_int64 size)
{
    return code_of(kiln_temp_truncate(temp_of(base), (uint64_t)size), SQLITE_IOERR_TRUNCATE);
}

static int
temp_size(sqlite3_file *base, sqlite3_int64 *size_out)
{
    *size_out = (sqlite3_int64)kiln_temp_size(temp_of(base));
    return SQLITE_OK;
}

static int
temp_close(sqlite3_file *base)
{
    kiln_temp_close(temp_of(base));
    return SQLITE_OK;
}

/* The file is private, and does not outlast the process.  So it needs no lock and no sync. */
static int
temp_ignore(sqlite3_file *base, int level)
{
    (void)base;
    (void)level;
    return SQLITE_OK;
}

static int
temp_is_reserved(sqlite3_file *base, int *is_reserved_out)
{
    (void)base;
    *is_reserved_out = 0;
    return SQLITE_OK;
}

static int
temp_control(sqlite3_file *base, int operation, void *argument)
{
    (void)base;
    (void)operation;
    (void)argument;
    return SQLITE_NOTFOUND;
}

static int
temp_sector_size(sqlite3_file *base)
{
    (void)base;
    return SECTOR_BYTES;
}

static int
temp_characteristics(sqlite3_file *base)
{
    (void)base;
    return 0;
}

/* With version 1, SQLite does not map the file into memory. */
static const sqlite3_io_methods temp_methods = {.iVersion = 1,
                                                .xClose = temp_close,
                                                .xRead = temp_read,
                                                .xWrite = temp_write,
                                                .xTruncate = temp_truncate,
                                                .xSync = temp_ignore,
                                                .xFileSize = temp_size,
                                                .xLock = temp_ignore,
                                                .xUnlock = temp_ignore,
                                                .xCheckReservedLock = temp_is_reserved,
                                                .xFileControl = temp_control,
                                                .xSectorSize = temp_sector_size,
                                                .xDeviceCharacteristics = temp_characteristics};

/* ---- the VFS --------------------------------------------------------------------------------- */

static int
temp_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *base, int flags, int *flags_out)
{
    struct temp_file *file = (struct temp_file *)base;

    if (name != NULL && (flags & SQLITE_OPEN_MAIN_DB) != 0)
        return sql_attached_open(name, base, flags, flags_out);
    if (name != NULL)
        return unix_vfs->xOpen(unix_vfs, name, base, flags, flags_out);
    kiln_status status = kiln_temp_open(vfs == &encrypting_vfs, &file->temp);
    base->pMethods = status == KILN_OK ? &temp_methods : NULL;
    if (flags_out != NULL)
        *flags_out = flags;
    return code_of(status, SQLITE_CANTOPEN);
}

/* Several of kiln's libraries may each register a copy.  None of them is ever unloaded. */
static void
vfs_register(void)
{
    unix_vfs = sqlite3_vfs_find("unix");
    if (unix_vfs == NULL) /* then every open fails */
        return;
    temp_vfs = *unix_vfs;
    temp_vfs.zName = "kiln";
    temp_vfs.xOpen = temp_open;
    if (temp_vfs.szOsFile < SQL_ATTACHED_BYTES)
        temp_vfs.szOsFile = SQL_ATTACHED_BYTES;
    encrypting_vfs = temp_vfs;
    encrypting_vfs.zName = "kiln-temp";
    (void)sqlite3_vfs_register(&temp_vfs, 0);
    (void)sqlite3_vfs_register(&encrypting_vfs, 0);
}

int
sql_sqlite_open(const char *path, bool encrypts, sqlite3 **sqlite_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
    int code = sqlite3_initialize();

    *sqlite_out = NULL;
    if (code != SQLITE_OK)
        return code;
    sql_fork_watch();
    (void)pthread_once(&once, vfs_register);
    return sqlite3_open_v2(path, sqlite_out, flags, encrypts ? "kiln-temp" : "kiln");
}
