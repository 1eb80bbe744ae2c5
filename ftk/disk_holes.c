/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_holes.c -- reserve space for the holes of a file, and for nothing else.
 *
 * XFS, ZFS and Btrfs refuse an fallocate whose range is longer than the free space, even if the
 * file already owns every block of it.  So a range inside a file is never passed to fallocate as a
 * whole: the extent map (FIEMAP) says where the holes are.  SEEK_HOLE cannot, because it also
 * reports blocks that are allocated and not yet written.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include "ftk/disk_internal.h"

enum { EXTENTS_MAX = 64, STAT_BLOCK_BYTES = 512, ZFS_MAGIC = 0x2fc12fc1 };

/* The kernel's FIEMAP interface, declared here because not every C library ships its header. */
struct map_request {
    uint64_t offset, size;
    uint32_t flags, count, capacity, reserved;
};
struct map_extent {
    uint64_t offset, physical, size, reserved[4];
};
static_assert(sizeof(struct map_request) == 32 && sizeof(struct map_extent) == 56, "FIEMAP");
#define MAP_IOCTL _IOWR('f', 11, struct map_request)

int
ftk__fallocate(int fd, uint64_t from, uint64_t to)
{
    while (from < to && fallocate(fd, 0, (off_t)from, (off_t)(to - from)) != 0)
        if (errno != EINTR)
            return errno;
    return 0;
}

/* Without an extent map.  ZFS reserves nothing: its fallocate only checks the free space. */
static int
unmapped_allocate(int fd, uint64_t from, uint64_t to)
{
    struct statfs system;
    struct stat about;

    if (fstat(fd, &about) == 0 && about.st_blocks * STAT_BLOCK_BYTES >= about.st_size)
        return 0;
    if (fstatfs(fd, &system) == 0 && system.f_type == ZFS_MAGIC)
        return 0;
    return ftk__fallocate(fd, from, to);
}

int
ftk__holes_allocate(int fd, uint64_t from, uint64_t to)
{
    int err = 0;

    while (from < to && err == 0) {
        struct {
            struct map_request request;
            struct map_extent extents[EXTENTS_MAX];
        } map = {.request = {.offset = from, .size = to - from, .capacity = EXTENTS_MAX}};

        if (ioctl(fd, MAP_IOCTL, &map) != 0)
            return unmapped_allocate(fd, from, to);
        if (map.request.count == 0)
            return ftk__fallocate(fd, from, to);
        for (uint32_t i = 0; i < map.request.count && err == 0; i++) {
            err = ftk__fallocate(fd, from, map.extents[i].offset);
            from = map.extents[i].offset + map.extents[i].size;
        }
    }
    return err;
}
