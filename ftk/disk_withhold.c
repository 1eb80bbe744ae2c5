/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/disk_withhold.c -- a copy is no more accessible than its source: see ftk/rights.h. */
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/disk_internal.h"
#include "ftk/rights.h"

/* Where a copy goes. */
struct place {
    char folder[PATH_MAX]; /* resolved */
    gid_t group;           /* that the copy has, or will get */
};

static bool
place_find(const char *destination, struct place *place_out)
{
    char path[PATH_MAX];
    struct stat about;

    if (realpath(destination, path) == NULL) {
        (void)snprintf(path, sizeof(path), "%s", destination);
    } else if (stat(path, &about) == 0 && !S_ISDIR(about.st_mode)) {
        place_out->group = about.st_gid;
        return realpath(dirname(path), place_out->folder) != NULL;
    } else if (strlen(path) + sizeof("/x") <= sizeof(path)) {
        memcpy(path + strlen(path), "/x", sizeof("/x"));
    }
    if (realpath(dirname(path), place_out->folder) == NULL || stat(place_out->folder, &about) != 0)
        return false;
    place_out->group = (about.st_mode & S_ISGID) != 0 ? about.st_gid : getegid();
    return true;
}

static bool
is_within(const char *path, const char *folder)
{
    const size_t size = strlen(folder);

    return size == 1 ||
           (strncmp(path, folder, size) == 0 && (path[size] == 0 || path[size] == '/'));
}

/* What the copy's group and others may do with this file or folder, as the bits of a mode. */
static mode_t
granted(const char *path, const struct stat *about, const struct place *place)
{
    const mode_t others = about->st_mode & S_IRWXO;

    if (about->st_gid != place->group)
        return others | others << 3;
    return others | ftk__rights_own_group_mode(path, about->st_mode);
}

/* All rights of each class that lacks this right, which is given as the bit of others. */
static uint32_t
classes_without(mode_t rights, mode_t needed)
{
    return (rights & needed ? 0 : S_IRWXO) | (rights & needed << 3 ? 0 : S_IRWXG);
}

uint32_t
ftk_rights_withheld(const char *source, const char *destination)
{
    char resolved[PATH_MAX], *path = resolved;
    struct place place;
    struct stat about;
    uint32_t withheld;
    mode_t rights;

    if (source == NULL || realpath(source, path) == NULL || stat(path, &about) != 0)
        return FTK_RIGHTS_SHARED;
    if (!S_ISREG(about.st_mode) || !place_find(destination, &place))
        return FTK_RIGHTS_SHARED;
    rights = granted(path, &about, &place);
    withheld = classes_without(rights, S_IROTH) | (~rights & (S_IWGRP | S_IWOTH));
    for (path = dirname(path); !is_within(place.folder, path); path = dirname(path)) {
        if (stat(path, &about) != 0)
            return FTK_RIGHTS_SHARED;
        withheld |= classes_without(granted(path, &about, &place), S_IXOTH);
    }
    return withheld;
}

/* The file may be in memory, or the working directory may have changed since its open. */
uint32_t
ftk_file_rights_withheld(const struct ftk_file *source, const char *destination)
{
    struct stat named;

    if (source == NULL || stat(source->path, &named) != 0 ||
        named.st_dev != source->identity.device || named.st_ino != source->identity.inode)
        return FTK_RIGHTS_SHARED;
    return ftk_rights_withheld(source->path, destination);
}

void
ftk_dir_withhold(struct ftk_dir *dir, uint32_t withheld)
{
    FTK_ASSERT((withheld & ~(uint32_t)FTK_RIGHTS_SHARED) == 0);
    if (dir->disk == ftk_disk_native())
        ftk__native_dir(dir)->scope.withheld = withheld;
}

ftk_status
ftk_dir_make_withholding(struct ftk_disk *disk, const char *path, uint32_t withheld)
{
    if (disk != ftk_disk_native())
        return disk->ops->mkdir(disk, NULL, path);
    return ftk__mkdir(NULL, path, withheld);
}

void
ftk__withhold(int descriptor, uint32_t withheld)
{
    struct stat about;

    if (fstat(descriptor, &about) == 0 && (about.st_mode & withheld) != 0)
        (void)fchmod(descriptor, about.st_mode & ~(mode_t)(S_IFMT | withheld));
}

void
ftk_output_withhold(int descriptor, const char *source)
{
    char path[32];
    struct stat about;

    if (fstat(descriptor, &about) != 0 || !S_ISREG(about.st_mode) || about.st_size > 0)
        return;
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", descriptor);
    ftk__withhold(descriptor, ftk_rights_withheld(source, path));
}
