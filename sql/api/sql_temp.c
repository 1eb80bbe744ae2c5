/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_temp.c -- a SQLite VFS that encrypts temporary files.
 *
 * SQLite opens a file without a name for a sort, an intermediate result, a statement journal or the
 * schema temp.  Each such file gets a random key that exists only in memory.  The default VFS
 * stores it, because that of kilnd limits its size.  Files with a name, such as those of ATTACH,
 * are left to SQLite's VFS "unix".
 *
 * A file is stored as *blocks* of BLOCK_BYTES, each followed by its trailer.
 *
 * 1. One block is cached in plain, because SQLite also reads and writes a few bytes at a time.
 * 2. The bytes of a block past the file's size are zeros.
 * 3. SQLite may write past the end.  A block that it has skipped is all zeros, with its trailer.
 */
#include <assert.h>
#include <pthread.h>

#include "sql/api/sql_fork.h"
#include "sql/sql_internal.h"

enum { BLOCK_BYTES = 4096, STORED_BYTES = BLOCK_BYTES + KILN_TEMP_TRAILER_BYTES, NO_BLOCK = -1 };

struct temp_file {
    sqlite3_file base;
    sqlite3_file *inner;
    kiln_temp_key *key;
    int64_t size;   /* as SQLite sees it */
    int64_t cached; /* the number of the block in `plain`, or NO_BLOCK */
    bool is_dirty;
    uint8_t *plain, *stored; /* one allocation */
};

static sqlite3_vfs *unix_vfs, temp_vfs;

/* ---- blocks ---------------------------------------------------------------------------------- */

static bool
is_skipped(const uint8_t *stored)
{
    return stored[0] == 0 && memcmp(stored, stored + 1, STORED_BYTES - 1) == 0;
}

/* After an error the block stays dirty. */
static int
block_flush(struct temp_file *file)
{
    if (!file->is_dirty)
        return SQLITE_OK;
    assert(file->cached != NO_BLOCK && file->cached * BLOCK_BYTES < file->size);
    kiln_temp_encrypt(file->key, (uint64_t)file->cached, (kiln_slice){file->plain, BLOCK_BYTES},
                      file->stored);
    int code = file->inner->pMethods->xWrite(file->inner, file->stored, STORED_BYTES,
                                             file->cached * STORED_BYTES);
    file->is_dirty = code != SQLITE_OK;
    return code;
}

/* Caches a block.  With `replaces`, the caller overwrites all of it. */
static int
block_load(struct temp_file *file, int64_t number, bool replaces)
{
    if (file->cached == number)
        return SQLITE_OK;
    int code = block_flush(file);
    if (code != SQLITE_OK)
        return code;
    file->cached = NO_BLOCK;
    bool is_empty = replaces || number * BLOCK_BYTES >= file->size;
    if (!is_empty) {
        code = file->inner->pMethods->xRead(file->inner, file->stored, STORED_BYTES,
                                            number * STORED_BYTES);
        if (code != SQLITE_OK && code != SQLITE_IOERR_SHORT_READ) /* which fills in zeros */
            return code;
        is_empty = is_skipped(file->stored);
    }
    if (is_empty)
        memset(file->plain, 0, BLOCK_BYTES);
    else if (!kiln_temp_decrypt(file->key, (uint64_t)number,
                                (kiln_slice){file->stored, STORED_BYTES}, file->plain))
        return SQLITE_IOERR_DATA;
    file->cached = number;
    return SQLITE_OK;
}

/* How many of the bytes from `at` to `end` are in the block of `at`. */
static size_t
piece_size(int64_t at, int64_t end)
{
    int64_t rest = BLOCK_BYTES - at % BLOCK_BYTES;

    return (size_t)(end - at < rest ? end - at : rest);
}

/* ---- the methods of a file ------------------------------------------------------------------- */

static int
temp_read(sqlite3_file *base, void *bytes, int size, sqlite3_int64 offset)
{
    struct temp_file *file = (struct temp_file *)base;

    for (int64_t at = offset, end = offset + size; at < end;) {
        size_t piece = piece_size(at, end);
        int code = block_load(file, at / BLOCK_BYTES, false);
        if (code != SQLITE_OK)
            return code;
        memcpy((uint8_t *)bytes + (at - offset), file->plain + at % BLOCK_BYTES, piece);
        at += (int64_t)piece;
    }
    return offset + size <= file->size ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int
temp_write(sqlite3_file *base, const void *bytes, int size, sqlite3_int64 offset)
{
    struct temp_file *file = (struct temp_file *)base;

    for (int64_t at = offset, end = offset + size; at < end;) {
        size_t piece = piece_size(at, end);
        int code = block_load(file, at / BLOCK_BYTES, piece == BLOCK_BYTES);
        if (code != SQLITE_OK)
            return code;
        memcpy(file->plain + at % BLOCK_BYTES, (const uint8_t *)bytes + (at - offset), piece);
        file->is_dirty = true;
        at += (int64_t)piece;
        file->size = at > file->size ? at : file->size;
    }
    return SQLITE_OK;
}

static int
temp_truncate(sqlite3_file *base, sqlite3_int64 size)
{
    struct temp_file *file = (struct temp_file *)base;
    int64_t block_count = (size + BLOCK_BYTES - 1) / BLOCK_BYTES;
    size_t tail = (size_t)(size % BLOCK_BYTES);
    bool clears_tail = tail != 0 && size < file->size;
    int code = clears_tail ? block_load(file, block_count - 1, false) : SQLITE_OK;

    if (code == SQLITE_OK)
        code = file->inner->pMethods->xTruncate(file->inner, block_count * STORED_BYTES);
    if (code != SQLITE_OK)
        return code;
    if (clears_tail) {
        memset(file->plain + tail, 0, BLOCK_BYTES - tail);
        file->is_dirty = true;
    } else if (file->cached >= block_count) {
        file->cached = NO_BLOCK;
        file->is_dirty = false;
    }
    file->size = size;
    return SQLITE_OK;
}

static int
temp_size(sqlite3_file *base, sqlite3_int64 *size_out)
{
    *size_out = ((struct temp_file *)base)->size;
    return SQLITE_OK;
}

static int
temp_close(sqlite3_file *base)
{
    struct temp_file *file = (struct temp_file *)base;
    bool is_open = file->inner != NULL && file->inner->pMethods != NULL;
    int code = is_open ? file->inner->pMethods->xClose(file->inner) : SQLITE_OK;

    kiln_temp_key_free(file->key);
    sqlite3_free(file->inner);
    sqlite3_free(file->plain);
    return code;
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
    return BLOCK_BYTES;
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
    int code = SQLITE_NOMEM;

    (void)vfs;
    if (name != NULL)
        return unix_vfs->xOpen(unix_vfs, name, base, flags, flags_out);
    /* SQLite makes any VFS the default when the previous default is unregistered. */
    sqlite3_vfs *store = sqlite3_vfs_find(NULL);
    store = strcmp(store->zName, SQL_TEMP_VFS) != 0 ? store : unix_vfs;
    *file = (struct temp_file){.inner = sql_alloc((size_t)store->szOsFile),
                               .cached = NO_BLOCK,
                               .plain = sql_alloc(BLOCK_BYTES + STORED_BYTES)};
    if (file->inner != NULL && file->plain != NULL) {
        kiln_status rc = kiln_temp_key_new(&file->key);
        file->stored = file->plain + BLOCK_BYTES;
        if (rc == KILN_OK)
            code = store->xOpen(store, NULL, file->inner, flags, flags_out);
        else if (rc != KILN_NOMEM)
            code = SQLITE_CANTOPEN;
    }
    if (code == SQLITE_OK)
        base->pMethods = &temp_methods;
    else
        (void)temp_close(base);
    return code;
}

/* Several of kiln's libraries may each register a copy.  None of them is ever unloaded. */
static void
vfs_register(void)
{
    unix_vfs = sqlite3_vfs_find("unix");
    if (unix_vfs == NULL) /* then every open fails */
        return;
    temp_vfs = *unix_vfs;
    temp_vfs.zName = SQL_TEMP_VFS;
    temp_vfs.xOpen = temp_open;
    if (temp_vfs.szOsFile < (int)sizeof(struct temp_file))
        temp_vfs.szOsFile = (int)sizeof(struct temp_file);
    (void)sqlite3_vfs_register(&temp_vfs, 0);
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
    if (encrypts)
        (void)pthread_once(&once, vfs_register);
    return sqlite3_open_v2(path, sqlite_out, flags, encrypts ? SQL_TEMP_VFS : NULL);
}
