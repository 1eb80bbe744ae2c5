/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_file.c -- a file is written under another name, synced, and renamed
 * (README.md, rule 5).  Who has that other name locked is the only one who writes or renames it.
 */
#include <stdio.h>
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "ftk/mem.h"
#include "ftk/rights.h"

#define PARTIAL_SUFFIX ".partial"
enum { HINT_BYTES = 8 << 20 }; /* written out at a time, and dropped from the page cache */

static ftk_status
names_make(struct ftk_disk *disk, const char *path, struct backup_file *file)
{
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    size_t size = strlen(name) + sizeof(PARTIAL_SUFFIX);
    char *dir = NULL;
    ftk_status rc;

    if (*name == 0)
        return FTK_FAIL(FTK_INVALID, "\"%.200s\" is not a file name", path);
    FTK_TRY(ftk_strdup(name, &file->name));
    FTK_TRY(ftk_alloc(size, (void **)&file->partial));
    snprintf(file->partial, size, "%s" PARTIAL_SUFFIX, name);
    FTK_TRY(ftk_strdup(slash != NULL ? path : ".", &dir));
    if (slash != NULL)
        dir[slash == path ? 1 : slash - path] = 0;
    rc = ftk_dir_open(disk, dir, &file->dir);
out:
    ftk_free(dir);
    return rc;
}

static ftk_status
partial_claim(struct backup_file *file)
{
    struct ftk_file *opened = NULL;
    struct ftk_identity named;
    ftk_status rc;

    FTK_TRY(
        ftk_file_open_in(file->dir, file->partial, FTK_OPEN_CREATE | FTK_OPEN_LOCKABLE, &opened));
    FTK_TRY(ftk_file_lock(opened, true));
    rc = ftk_dir_identify(file->dir, file->partial, &named);
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !ftk_identity_same(&named, &opened->identity)))
        rc = FTK_FAIL(FTK_INUSE, "%s was created concurrently by another writer", opened->path);
    if (rc != FTK_OK)
        goto out;
    file->file = opened;
    opened = NULL;
out:
    ftk_file_close(opened);
    return rc;
}

ftk_status
backup__file_begin(struct ftk_disk *disk, const char *path, const struct ftk_file *source,
                   uint64_t bytes_min, struct backup_file *file_out)
{
    struct backup_file *file = file_out;
    uint64_t free_bytes, total_bytes;
    struct ftk_identity there;
    ftk_status rc;

    *file = (struct backup_file){0};
    FTK_TRY(names_make(disk, path, file));
    rc = ftk_dir_identify(file->dir, file->name, &there);
    if (rc == FTK_OK)
        rc = FTK_FAIL(FTK_EXISTS, "%.200s already exists and will not be overwritten", path);
    if (rc != FTK_NOTFOUND)
        goto out;
    ftk_dir_withhold(file->dir, ftk_file_rights_withheld(source, path));
    FTK_TRY(partial_claim(file));
    FTK_TRY(ftk_dir_sync(file->dir)); /* no crash gives the file the name that it may have had */
    FTK_TRY(ftk_file_truncate(file->file, 0));
    FTK_TRY(ftk_dir_space(file->dir, &free_bytes, &total_bytes));
    if (free_bytes < bytes_min && total_bytes > 0) /* some file systems keep no account */
        rc = FTK_FAIL(FTK_NOSPACE, "%.150s needs %llu bytes, but only %llu are free", path,
                      (unsigned long long)bytes_min, (unsigned long long)free_bytes);
out:
    return rc;
}

ftk_status
backup__file_write(struct backup_file *file, const void *bytes, size_t size)
{
    ftk_status rc = ftk_file_write(file->file, bytes, size, file->bytes);

    if (rc != FTK_OK)
        return rc;
    file->bytes += size;
    for (; file->bytes - file->bytes_hinted >= HINT_BYTES; file->bytes_hinted += HINT_BYTES) {
        ftk_file_hint(file->file, FTK_HINT_WRITEBACK, file->bytes_hinted, HINT_BYTES);
        if (file->bytes_hinted >= UINT64_C(8) * HINT_BYTES)
            ftk_file_hint(file->file, FTK_HINT_DONTNEED,
                          file->bytes_hinted - UINT64_C(8) * HINT_BYTES, HINT_BYTES);
    }
    return FTK_OK;
}

ftk_status
backup__file_end(struct backup_file *file)
{
    char *partial = file->partial;
    ftk_status rc;

    FTK_TRY(ftk_file_sync(file->file));
    FTK_TRY(ftk_dir_rename(file->dir, partial, file->name));
    file->partial = file->name; /* what a release removes */
    file->name = partial;
    FTK_TRY(ftk_dir_sync(file->dir));
    ftk_file_close(file->file);
    file->file = NULL;
out:
    return rc;
}

void
backup__file_release(struct backup_file *file)
{
    struct ftk_error why = *ftk_error_last();

    if (file->file != NULL)
        (void)ftk_dir_remove(file->dir, file->partial);
    ftk_file_close(file->file);
    ftk_dir_close(file->dir);
    ftk_free(file->partial);
    ftk_free(file->name);
    *file = (struct backup_file){0};
    ftk_error_set(&why);
}
