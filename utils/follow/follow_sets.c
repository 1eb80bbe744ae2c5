/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_sets.c -- a backup set as one stream.
 *
 * The stream is its version (4 bytes) and the number of partitions (4), then the manifest and each
 * partition's backup, each after its size (8).  The files have checksums of their own.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/descriptor.h"
#include "ftk/temp_file.h"
#include "utils/cluster/kiln_backup_set.h"
#include "utils/cluster/kiln_local.h"
#include "utils/cluster/kiln_remote_backup.h"
#include "utils/follow/follow_cluster.h"

enum { VERSION = 1, CHUNK_BYTES = 64 << 10 };

/* File 0 is the manifest. */
static ftk_status
file_open(const struct utils_set *set, uint32_t file, int flags, int *descriptor_out)
{
    char path[PATH_MAX];
    ftk_status rc = utils_set_path(set, file == 0 ? PARTITION_NONE : file - 1, path);

    if (rc == FTK_OK && (*descriptor_out = open(path, flags | O_CLOEXEC, 0600)) < 0)
        return utils_file_fail(path);
    return rc;
}

/* ---- backup ---- */

static ftk_status
file_pack(const struct utils_set *set, uint32_t file, struct follow_base *base)
{
    uint8_t bytes[CHUNK_BYTES];
    size_t size = sizeof(uint64_t);
    int descriptor = -1;
    struct stat status;
    ftk_status rc;

    FTK_TRY(file_open(set, file, O_RDONLY, &descriptor));
    FTK_TRY(fstat(descriptor, &status) == 0 ? FTK_OK : utils_file_fail(set->path));
    ftk_put_le64(bytes, (uint64_t)status.st_size);
    while (size > 0) {
        FTK_TRY(follow_base_write(base, bytes, size));
        FTK_TRY(ftk_descriptor_read(descriptor, bytes, sizeof(bytes), &size));
    }
out:
    if (descriptor >= 0)
        close(descriptor);
    return rc;
}

static ftk_status
set_pack(const char *path, struct follow_base *base)
{
    kiln_backup_info info = {.size = sizeof(info)};
    uint8_t head[KILN_BACKUP_MANIFEST_BYTES];
    struct utils_set set;
    uint64_t time_ns, bytes = 0;
    ftk_status rc;

    FTK_TRY(utils_set_read(path, &set));
    time_ns = set.begun_ns;
    for (uint32_t n = 0; n < set.count; n++) {
        FTK_TRY(utils_set_head(&set, n, head));
        FTK_TRY(kiln_backup_info_decode(head, sizeof(head), &info));
        if (info.checkpoint_ns > info.begun_ns) /* the node's clock was once ahead */
            info.checkpoint_ns = info.begun_ns;
        time_ns = info.checkpoint_ns > time_ns ? info.checkpoint_ns : time_ns;
        bytes += info.database_bytes;
    }
    FTK_TRY(follow_base_begin(base, (struct follow_position){0}, time_ns, bytes));
    ftk_put_le32(head, VERSION);
    ftk_put_le32(head + 4, set.count);
    FTK_TRY(follow_base_write(base, head, 8));
    for (uint32_t file = 0; file <= set.count; file++)
        FTK_TRY(file_pack(&set, file, base));
out:
    utils_set_release(&set);
    return rc;
}

/* Its name is fixed, so that the next run removes what a killed one has left. */
static ftk_status
spool_lock(const char *dir, int *descriptor_out)
{
    struct stat status;

    if ((mkdir(dir, 0700) != 0 && errno != EEXIST) ||
        (*descriptor_out = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW)) < 0 ||
        fstat(*descriptor_out, &status) != 0)
        return utils_file_fail(dir);
    if (status.st_uid != geteuid() || (status.st_mode & (S_IWGRP | S_IWOTH)) != 0)
        return FTK_FAIL(FTK_INUSE, "other users may write to %.200s; set TMPDIR", dir);
    if (flock(*descriptor_out, LOCK_EX | LOCK_NB) != 0)
        return FTK_FAIL(FTK_INUSE, "another backup is writing %.200s", dir);
    return FTK_OK;
}

ftk_status
follow_set_save(struct utils_remote *remote, const struct utils_stream *stream, uint64_t backup,
                struct follow_base *base)
{
    char dir[PATH_MAX], path[PATH_MAX + sizeof("/set")];
    struct partition_map map = {0};
    struct ftk_error cause;
    int descriptor = -1;
    ftk_status rc;

    snprintf(dir, sizeof(dir), "%s/kiln-set-%u-%" PRIx64, ftk_temp_dir(), geteuid(), backup);
    snprintf(path, sizeof(path), "%s/set", dir);
    FTK_TRY(utils_map_ask(remote, remote->channel.address, &map));
    FTK_TRY(spool_lock(dir, &descriptor));
    (void)ftk_tree_remove(path);
    rc = utils_partitions_save(remote, &map, stream, path);
    if (rc == FTK_OK)
        rc = set_pack(path, base);
    cause = *ftk_error_last();
    (void)ftk_tree_remove(dir);
    ftk_error_set(&cause);
out:
    if (descriptor >= 0)
        close(descriptor);
    partition_map_release(&map);
    return rc;
}

/* ---- restore ---- */

static ftk_status
bytes_fetch(struct follow_fetch *fetch, uint8_t *bytes_out, size_t size)
{
    size_t fetched;
    const ftk_status rc = follow_fetch_base(fetch, bytes_out, size, &fetched);

    if (rc == FTK_OK && fetched < size)
        return FTK_FAIL(FTK_CORRUPT, "the backup set is truncated");
    return rc;
}

static ftk_status
file_unpack(struct follow_fetch *fetch, const struct utils_set *set, uint32_t file)
{
    uint8_t bytes[CHUNK_BYTES];
    int descriptor = -1;
    ftk_status rc;

    FTK_TRY(bytes_fetch(fetch, bytes, sizeof(uint64_t)));
    FTK_TRY(file_open(set, file, O_WRONLY | O_CREAT | O_EXCL, &descriptor));
    for (uint64_t left = ftk_get_le64(bytes), size; left > 0; left -= size) {
        size = left < sizeof(bytes) ? left : sizeof(bytes);
        FTK_TRY(bytes_fetch(fetch, bytes, (size_t)size));
        FTK_TRY(ftk_descriptor_write(descriptor, bytes, (size_t)size));
    }
out:
    if (descriptor >= 0)
        close(descriptor);
    return rc;
}

ftk_status
follow_set_unpack(struct follow_fetch *fetch, const char *dir)
{
    const struct utils_set set = {.path = dir};
    uint8_t head[8];
    ftk_status rc;

    FTK_TRY(bytes_fetch(fetch, head, sizeof(head)));
    if (ftk_get_le32(head) != VERSION)
        FTK_TRY(FTK_FAIL(FTK_VERSION, "the backup set is damaged, or has a later format"));
    if (ftk_get_le32(head + 4) > PARTITIONS_MAX)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the backup set has too many partitions"));
    for (uint32_t file = 0; file <= ftk_get_le32(head + 4); file++)
        FTK_TRY(file_unpack(fetch, &set, file));
out:
    return rc;
}
