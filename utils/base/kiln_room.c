/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_room.c -- see kiln_room.h. */
#include "utils/base/kiln_room.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

/* Where data.kdb or the log is. */
struct place {
    const char *dir;
    dev_t device;
    uint64_t free_bytes;  /* of the file system */
    uint64_t spare_bytes; /* that the files have already, and can use */
};

/* With the blocks that are reserved, for some users may take those too.  UINT64_MAX: not known. */
static uint64_t
free_bytes_of(DIR *dir)
{
    struct statvfs space;

    return fstatvfs(dirfd(dir), &space) == 0 && space.f_blocks > 0
               ? (uint64_t)space.f_bfree * space.f_frsize
               : UINT64_MAX;
}

/*
 * Threads of the database make files longer and remove them meanwhile, before its statistics tell.
 * So the files themselves are measured, between two looks at what is free, of which the larger
 * counts: a block that changes sides is counted twice rather than not at all.
 * false: the file system does not tell.
 */
static bool
place_look(const char *path, uint64_t used_bytes, struct place *place_out)
{
    DIR *dir = path != NULL ? opendir(path) : NULL;
    uint64_t bytes = 0, before, after;
    const struct dirent *entry;
    struct stat info;
    bool known;

    if (dir == NULL)
        return false;
    before = free_bytes_of(dir);
    while ((entry = readdir(dir)) != NULL)
        if (strcmp(entry->d_name, "data.kdb.ring") != 0 && /* its space is never reused */
            fstatat(dirfd(dir), entry->d_name, &info, 0) == 0 && S_ISREG(info.st_mode))
            bytes += (uint64_t)info.st_blocks * 512;
    after = free_bytes_of(dir);
    known = before != UINT64_MAX && after != UINT64_MAX && fstat(dirfd(dir), &info) == 0;
    closedir(dir);
    if (known)
        *place_out = (struct place){path, info.st_dev, before > after ? before : after,
                                    bytes > used_bytes ? bytes - used_bytes : 0};
    return known;
}

/* The place that cannot hold so many bytes, or NULL.  *copies_out: how often it must hold them. */
static const struct place *
place_short(const struct place places[2], bool batches, uint64_t bytes, uint64_t *room_bytes_out,
            uint64_t *copies_out)
{
    const struct place *data = &places[0], *log = &places[1];
    bool together = data->device == log->device;

    *copies_out = together && !batches ? 2 : 1;
    *room_bytes_out = data->free_bytes + data->spare_bytes;
    if (together)
        *room_bytes_out +=
            log->spare_bytes +
            (log->free_bytes > data->free_bytes ? log->free_bytes - data->free_bytes : 0);
    if (bytes > *room_bytes_out / *copies_out)
        return data;
    *room_bytes_out = log->free_bytes + log->spare_bytes;
    return !together && !batches && bytes > *room_bytes_out ? log : NULL;
}

static bool
places_look(const struct utils_call *call, kiln_db *db, bool replaces, struct place places_out[2])
{
    kiln_stat stat = {.size = sizeof(stat)};
    uint64_t used_bytes = 0;

    if ((call->shell != NULL && utils_given(call->shell->call, UTILS_MEMORY)) ||
        kiln_stat_get(db, &stat) != KILN_OK)
        return false;
    /* A shell may have dropped something in its transaction, whose pages are not counted yet. */
    if (!replaces && call->shell == NULL)
        used_bytes =
            stat.file_bytes - (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    return place_look(call->arguments[0], used_bytes, &places_out[0]) &&
           place_look(kiln_rfl_dir(db), 0, &places_out[1]);
}

ftk_status
utils_room_check(const struct utils_call *call, kiln_db *db, struct utils_need need)
{
    char needed[FTK_NUMBER_TEXT_MAX], there[FTK_NUMBER_TEXT_MAX];
    off_t start = ftello(stdin);
    const struct place *lacking;
    struct place places[2];
    uint64_t bytes, room_bytes, copies;
    struct stat input;

    if (start < 0 || fstat(fileno(stdin), &input) != 0 || !S_ISREG(input.st_mode) ||
        !places_look(call, db, need.replaces, places) ||
        place_short(places, need.batches, (uint64_t)input.st_size, &room_bytes, &copies) == NULL)
        return FTK_OK;
    bytes = need.measure(stdin);
    clearerr(stdin);
    if (fseeko(stdin, start, SEEK_SET) != 0)
        return FTK_FAIL(FTK_IO, "the input cannot be read again: %s", strerror(errno));
    lacking = place_short(places, need.batches, bytes, &room_bytes, &copies);
    if (lacking == NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_NOSPACE, "%.120s needs at least %s%s, but has space for at most %s",
                    lacking->dir, ftk_bytes_text(needed, bytes * copies),
                    copies > 1 ? ", half of it for the log" : "",
                    ftk_bytes_text(there, room_bytes));
}
