/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/lease_file.c -- the lock domain of a file, and uncached access to its lease records. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/disk_internal.h"
#include "ftk/lease.h"
#include "ftk/lease_internal.h"

/* ---- domains ---- */

/* The kernel has one lock table and one page cache for all mounts of these file systems. */
static bool
is_local(const struct statfs *about)
{
    static const uint32_t magics[] = {
        0xef53,     /* ext2, ext3, ext4 */
        0x58465342, /* XFS */
        0x9123683e, /* Btrfs */
        0x01021994, /* tmpfs */
        0x794c7630, /* OverlayFS */
        0x2fc12fc1, /* ZFS */
        0xf2f52010, /* F2FS */
        0xca451a4e, /* bcachefs */
        0x858458f6, /* ramfs */
        0x3153464a, /* JFS */
        0x3434,     /* NILFS */
        0x24051905, /* UBIFS */
        0x4d44,     /* FAT */
        0x2011bab0, /* exFAT */
        0x7366746e, /* NTFS3 */
        0x52654973, /* ReiserFS */
        0x72b6,     /* JFFS2 */
        0x73717368, /* SquashFS */
        0xe0f5e1e2, /* EROFS */
        0x9660,     /* ISO 9660 */
    };

    for (size_t i = 0; i < sizeof(magics) / sizeof(magics[0]); i++)
        if ((uint32_t)about->f_type == magics[i])
            return true;
    return false;
}

bool
ftk__fd_is_local(int fd)
{
    struct statfs about;

    return fstatfs(fd, &about) == 0 && is_local(&about);
}

/* One inode of one running kernel.  A device number is reused only after its last file is closed,
 * and so after its holder has gone.  gVisor may have no boot id. */
static uint64_t
domain_of(int fd)
{
    struct statfs system = {0};
    struct stat about;
    char boot[64];
    uint64_t hash;
    ssize_t size;
    int boot_fd;

    if (fstatfs(fd, &system) == 0 && is_local(&system))
        return LEASE_DOMAIN_LOCAL;
    boot_fd = ftk__open_at(NULL, "/proc/sys/kernel/random/boot_id", O_RDONLY);
    if (boot_fd < 0)
        return LEASE_DOMAIN_UNKNOWN;
    size = read(boot_fd, boot, sizeof(boot));
    (void)close(boot_fd);
    if (size <= 0 || fstat(fd, &about) != 0)
        return LEASE_DOMAIN_UNKNOWN;
    hash = ftk_checksum(boot, (size_t)size, about.st_dev);
    hash = ftk_checksum(&about.st_ino, sizeof(about.st_ino), hash);
    return ftk_checksum(&system.f_fsid, sizeof(system.f_fsid), hash) | 2;
}

/* Some file systems grant every lock.  There a lock proves nothing about an earlier holder. */
static bool
lock_is_void(const struct ftk_dir *dir, const char *name)
{
    const int fd = ftk__open_at(dir, name, O_RDONLY);
    const bool granted = fd >= 0 && ftk__lock_shared(fd) == 0;

    if (fd >= 0)
        (void)close(fd);
    return granted;
}

/* ---- caches ---- */

void
ftk__caches_drop(int fd)
{
#ifdef SYS_statx
    enum { FORCE_SYNC = 0x2000, BASIC_STATS = 0x7ff, STATX_WORDS = 32 };
    uint64_t about[STATX_WORDS];

    (void)syscall(SYS_statx, fd, "", AT_EMPTY_PATH | FORCE_SYNC, BASIC_STATS, about); /* the size */
#endif
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

void
ftk_file_refresh(struct ftk_file *file)
{
    struct native_file *native = ftk__native_file(file);

    if (file->disk != ftk_disk_native() || native->is_local)
        return;
    native->is_local = ftk__fd_is_local(native->fd);
    if (!native->is_local)
        ftk__caches_drop(native->fd);
}

/* ---- records ---- */

void
ftk__lease_file_open(const struct ftk_dir *dir, const char *name, int fd, bool locked,
                     struct lease_file *file_out)
{
    *file_out = (struct lease_file){.fd = fd, .direct_fd = -1, .domain = domain_of(fd)};
    if (file_out->domain == LEASE_DOMAIN_LOCAL)
        return;
    if (locked && lock_is_void(dir, name))
        file_out->domain = LEASE_DOMAIN_UNKNOWN;
    file_out->direct_fd = ftk__open_at(dir, name, (fcntl(fd, F_GETFL) & O_ACCMODE) | O_DIRECT);
}

void
ftk__lease_file_close(struct lease_file *file)
{
    if (file->direct_fd >= 0)
        (void)close(file->direct_fd);
    file->direct_fd = -1;
}

static struct lease_record
record_decode(const uint8_t *block, enum lease_sector sector)
{
    const uint8_t *bytes = block + LEASE_AT + (size_t)sector * LEASE_SECTOR_BYTES;
    struct lease_record record = {.sum = ftk_checksum(bytes, LEASE_RECORD_BYTES, 0)};

    if (memcmp(bytes + LEASE_MAGIC_AT, LEASE_MAGIC, sizeof(LEASE_MAGIC) - 1) == 0 &&
        ftk_get_le64(bytes + LEASE_CHECKSUM) == ftk_checksum(bytes, LEASE_CHECKSUM, 0)) {
        record.kind = ftk_get_le64(bytes + LEASE_KIND);
        record.token = ftk_get_le64(bytes + LEASE_TOKEN);
        record.domain = ftk_get_le64(bytes + LEASE_DOMAIN);
        record.predecessor = ftk_get_le64(bytes + LEASE_PREDECESSOR);
    }
    return record;
}

/* The direct descriptor can fail where the plain one works: its sectors may be larger, or the lock
 * may be mandatory (SMB). */
int
ftk__lease_read(const struct lease_file *file, struct lease_records *records_out)
{
    alignas(LEASE_BLOCK_BYTES) uint8_t block[LEASE_BLOCK_BYTES];
    ssize_t size = file->direct_fd >= 0 ? pread(file->direct_fd, block, sizeof(block), 0) : -1;

    *records_out = (struct lease_records){0};
    if (size < 0 && file->domain != LEASE_DOMAIN_LOCAL)
        ftk__caches_drop(file->fd);
    while (size < 0) {
        size = pread(file->fd, block, sizeof(block), 0);
        if (size < 0 && errno != EINTR)
            return errno;
    }
    memset(block + size, 0, sizeof(block) - (size_t)size);
    records_out->holder = record_decode(block, LEASE_HOLDER);
    records_out->answer = record_decode(block, LEASE_ANSWER);
    records_out->request = record_decode(block, LEASE_REQUEST);
    if (records_out->holder.kind == LEASE_CLAIMED && records_out->request.kind == LEASE_CLAIMED &&
        records_out->holder.token == records_out->request.token) /* rule 6 */
        records_out->holder.domain = records_out->request.domain;
    return 0;
}

/* A record need not survive a power cut, because its writer does not.  The sync only pushes a
 * cached write through to the other domains. */
int
ftk__lease_write(const struct lease_file *file, enum lease_sector sector,
                 const struct lease_record *record)
{
    alignas(LEASE_BLOCK_BYTES) uint8_t bytes[LEASE_SECTOR_BYTES] = {0};
    const off_t at = LEASE_AT + (off_t)sector * LEASE_SECTOR_BYTES;
    ssize_t size;

    FTK_ASSERT(sector < LEASE_SECTORS);
    FTK_ASSERT(sector != LEASE_HOLDER || record->kind != LEASE_CLAIMED ||
               record->domain == LEASE_DOMAIN_UNKNOWN);
    if (record->kind != LEASE_NONE) {
        memcpy(bytes + LEASE_MAGIC_AT, LEASE_MAGIC, sizeof(LEASE_MAGIC) - 1);
        ftk_put_le64(bytes + LEASE_KIND, record->kind);
        ftk_put_le64(bytes + LEASE_TOKEN, record->token);
        ftk_put_le64(bytes + LEASE_DOMAIN, record->domain);
        ftk_put_le64(bytes + LEASE_PREDECESSOR, record->predecessor);
        ftk_put_le64(bytes + LEASE_CHECKSUM, ftk_checksum(bytes, LEASE_CHECKSUM, 0));
    }
    if (file->direct_fd >= 0 && pwrite(file->direct_fd, bytes, sizeof(bytes), at) == sizeof(bytes))
        return 0;
    do
        size = pwrite(file->fd, bytes, sizeof(bytes), at);
    while (size < 0 && errno == EINTR);
    if (size != sizeof(bytes))
        return size < 0 ? errno : EIO;
    return file->domain == LEASE_DOMAIN_LOCAL || fdatasync(file->fd) == 0 ? 0 : errno;
}
