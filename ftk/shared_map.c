/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/shared_map.c -- see ftk/shared_map.h. */
#include "ftk/shared_map.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "ftk/local_file.h"
#include "ftk/park_internal.h"

static bool
overwrites_in_place(int fd)
{
    return ftk__fd_is_on(fd, EXT4_SUPER_MAGIC) || ftk__fd_is_on(fd, TMPFS_MAGIC);
}

static ftk_status
file_map(struct ftk_file *file, size_t bytes, bool writable, void **memory_out)
{
    const struct native_file *native = ftk__native_file(file);
    const int protection = writable ? PROT_READ | PROT_WRITE : PROT_READ;
    ftk_status rc;

    FTK_TRY(ftk__park_enter(native->park));
    const bool is_safe = !writable || overwrites_in_place(native->fd);
    void *memory = is_safe ? mmap(NULL, bytes, protection, MAP_SHARED, native->fd, 0) : MAP_FAILED;
    const int err = errno;

    ftk__park_leave(native->park);
    if (!is_safe)
        FTK_TRY(FTK_FAIL(FTK_UNSUPPORTED, "cannot map %s: only ext4 and tmpfs overwrite in place",
                         file->path));
    if (memory == MAP_FAILED)
        FTK_TRY(FTK_FAIL_OS(err == ENOMEM ? FTK_NOMEM : FTK_UNSUPPORTED, err, "cannot map %s: %s",
                            file->path, ftk__errno_text(err)));
    (void)madvise(memory, bytes, MADV_RANDOM); /* a fault would read megabytes ahead */
    *memory_out = memory;
out:
    return rc;
}

ftk_status
ftk_shared_map(const struct ftk_dir *dir, const char *name, struct ftk_file *file, size_t bytes,
               bool writable, void **memory_out)
{
    struct ftk_file *again = NULL;
    ftk_status rc;

    FTK_ASSERT(file->disk == ftk_disk_native());
    if (dir == NULL)
        return file_map(file, bytes, writable, memory_out);
    FTK_TRY(ftk_file_open_in(dir, name, writable ? 0 : FTK_OPEN_READ_ONLY, &again));
    if (!ftk_file_is(file, &again->identity))
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "%s was replaced", file->path));
    rc = file_map(again, bytes, writable, memory_out);
out:
    ftk_file_close(again);
    return rc;
}

void
ftk_shared_unmap(void *memory, size_t bytes)
{
    if (memory != NULL)
        (void)munmap(memory, bytes);
}

bool
ftk_file_overwrites_in_place(struct ftk_file *file)
{
    const struct native_file *native = ftk__native_file(file);

    if (file->disk != ftk_disk_native() || ftk__park_enter(native->park) != FTK_OK)
        return false;
    const bool does = overwrites_in_place(native->fd);

    ftk__park_leave(native->park);
    return does;
}

void
ftk_shared_wait(_Atomic uint32_t *word, uint32_t seen, uint32_t mask, uint64_t wait_ns)
{
    struct timespec until;

    (void)clock_gettime(CLOCK_MONOTONIC, &until);
    wait_ns += (uint64_t)until.tv_nsec;
    until.tv_sec += (time_t)(wait_ns / 1000000000);
    until.tv_nsec = (long)(wait_ns % 1000000000);
    (void)syscall(SYS_futex, word, FUTEX_WAIT_BITSET, seen, &until, NULL, mask);
}

void
ftk_shared_wake(_Atomic uint32_t *word, uint32_t mask)
{
    atomic_fetch_add(word, 1);
    (void)syscall(SYS_futex, word, FUTEX_WAKE_BITSET, INT_MAX, NULL, NULL, mask);
}

void
ftk_shared_nudge(_Atomic uint32_t *word)
{
    (void)syscall(SYS_futex, word, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
}

const char *
ftk_dir_network_kind(const struct ftk_dir *dir)
{
    static const struct {
        uint32_t magic;
        const char *name;
    } kinds[] = {{0x6969, "NFS"},        {0x517b, "SMB"},      {0xfe534d42, "SMB"},
                 {0xff534d42, "SMB"},    {0x01021997, "9P"},   {0x00c36400, "Ceph"},
                 {0x5346414f, "AFS"},    {0x6b414653, "AFS"},  {0x73757245, "Coda"},
                 {0x0bd00bd0, "Lustre"}, {0x47504653, "GPFS"}, {0x01161970, "GFS2"},
                 {0x7461636f, "OCFS2"}};
    struct statfs about;

    FTK_ASSERT(dir->disk == ftk_disk_native());
    if (fstatfs(((const struct native_dir *)dir)->fd, &about) != 0)
        return NULL;
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if ((uint32_t)about.f_type == kinds[i].magic)
            return kinds[i].name;
    }
    return NULL;
}

/* NFS shows the option "nolock" as "local_lock=all". */
static bool
mount_has_local_locks(int fd)
{
    struct stat about;
    FILE *mounts = fstat(fd, &about) == 0 ? fopen("/proc/self/mountinfo", "re") : NULL;
    char line[PATH_MAX], device[32];
    bool found = false;

    if (mounts == NULL)
        return false;
    (void)snprintf(device, sizeof(device), " %u:%u /", major(about.st_dev), minor(about.st_dev));
    while (!found && fgets(line, sizeof(line), mounts) != NULL)
        found = strstr(line, device) != NULL;
    fclose(mounts);
    return found && strstr(line, ",local_lock=none") == NULL &&
           (strstr(line, ",local_lock=") != NULL || strstr(line, ",nobrl") != NULL);
}

bool
ftk_dir_is_on(const struct ftk_dir *dir, const char *kind)
{
    const char *found = ftk_dir_network_kind(dir);

    return found != NULL && strcmp(found, kind) == 0 &&
           !mount_has_local_locks(((const struct native_dir *)dir)->fd);
}
