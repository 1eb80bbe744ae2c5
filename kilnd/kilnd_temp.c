/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kilnd/kilnd_temp.c -- see kilnd_temp.h.
 *
 * SQLite writes its temporary files through its default VFS.  This file replaces that VFS with one
 * that claims the space before each write.
 */
#include "kilnd/kilnd_temp.h"

#include <sqlite3.h>
#include <stdalign.h>
#include <string.h>

#include "ftk/temp_space.h"

enum {
    DISK_RESERVE_BYTES = 384 << 20, /* as for the node's own data */
    ACCOUNTS = 1021,                /* users whose hashes collide share one */
};

static const char *home;
static atomic_uint_least64_t accounts[ACCOUNTS];
static sqlite3_vfs *native, bounded;

void
kilnd_temp_charge(struct server_owner owner)
{
    ftk_temp_quota_set(
        (struct ftk_temp_quota){home != NULL ? &accounts[owner.user % ACCOUNTS] : NULL, home,
                                DISK_RESERVE_BYTES, owner.writes});
}

/* It follows the native VFS's own state of a temporary file. */
struct temp_file {
    sqlite3_io_methods methods; /* the native ones, except for xWrite and xClose */
    const sqlite3_io_methods *native;
    struct ftk_temp_claim claim;
    char *dir; /* for sqlite3_free */
};

static size_t
temp_offset(void)
{
    size_t alignment = alignof(struct temp_file);

    return ((size_t)native->szOsFile + alignment - 1) / alignment * alignment;
}

static struct temp_file *
temp_of(sqlite3_file *file)
{
    return (struct temp_file *)(void *)((char *)file + temp_offset());
}

static int
temp_write(sqlite3_file *file, const void *bytes, int size, sqlite3_int64 offset)
{
    struct temp_file *temp = temp_of(file);

    if (ftk_temp_claim(&temp->claim, temp->dir, (uint64_t)offset + (uint64_t)size) != FTK_OK)
        return SQLITE_FULL;
    return temp->native->xWrite(file, bytes, size, offset);
}

static int
temp_close(sqlite3_file *file)
{
    struct temp_file *temp = temp_of(file);

    ftk_temp_release(&temp->claim);
    sqlite3_free(temp->dir);
    file->pMethods = temp->native;
    return file->pMethods->xClose(file);
}

/* SQLite closes a file that has methods, even if this fails. */
static int
temp_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *flags_out)
{
    struct temp_file *temp = temp_of(file);
    int code = native->xOpen(native, name, file, flags, flags_out);
    char *slash;

    (void)vfs;
    if (code != SQLITE_OK || (flags & SQLITE_OPEN_DELETEONCLOSE) == 0)
        return code;
    *temp = (struct temp_file){.methods = *file->pMethods, .native = file->pMethods};
    temp->methods.iVersion = 1; /* later versions can write through a memory map */
    temp->methods.xWrite = temp_write;
    temp->methods.xClose = temp_close;
    file->pMethods = &temp->methods;
    code = temp->native->xFileControl(file, SQLITE_FCNTL_TEMPFILENAME, (void *)&temp->dir);
    if (code != SQLITE_OK || temp->dir == NULL)
        return code != SQLITE_OK ? code : SQLITE_NOMEM;
    if ((slash = strrchr(temp->dir, '/')) != NULL)
        slash[1] = 0;
    return SQLITE_OK;
}

ftk_status
kilnd_temp_init(const char *dir)
{
    FTK_ASSERT(home == NULL);
    home = dir;
    if ((native = sqlite3_vfs_find(NULL)) != NULL) {
        bounded = *native;
        bounded.zName = "kilnd";
        bounded.szOsFile = (int)(temp_offset() + sizeof(struct temp_file));
        bounded.xOpen = temp_open;
        if (sqlite3_vfs_register(&bounded, 1) == SQLITE_OK)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_NOMEM, "out of memory for SQLite");
}
