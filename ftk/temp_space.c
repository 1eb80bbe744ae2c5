/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/temp_space.c -- see ftk/temp_space.h. */
#include "ftk/temp_space.h"

#include <inttypes.h>
#include <sys/statvfs.h>

enum {
    STEP_BYTES = 256 << 10, /* that are claimed at a time */
    WRITER_PART = 16,
};

static thread_local struct ftk_temp_quota thread_quota;

void
ftk_temp_quota_set(struct ftk_temp_quota quota)
{
    thread_quota = quota;
}

static uint64_t
total_bytes(const struct statvfs *disk)
{
    return (uint64_t)disk->f_blocks * disk->f_frsize;
}

/* Disks are compared by size.  Volumes and overlays of one disk have different device numbers. */
static uint64_t
allowed_bytes(const struct ftk_temp_quota *quota, const char *dir)
{
    uint64_t free_bytes, reserve = 0, spare;
    struct statvfs disk, home;

    if (statvfs(dir, &disk) != 0 || disk.f_blocks == 0)
        return UINT64_MAX;
    free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    if (statvfs(quota->home, &home) != 0 || total_bytes(&home) == total_bytes(&disk))
        reserve = total_bytes(&disk) / 2;
    reserve = reserve < quota->reserve_bytes ? reserve : quota->reserve_bytes;
    spare = free_bytes > reserve ? free_bytes - reserve : 0;
    return quota->writes && spare < free_bytes / WRITER_PART ? free_bytes / WRITER_PART : spare;
}

ftk_status
ftk_temp_claim(struct ftk_temp_claim *claim, const char *dir, uint64_t size)
{
    const struct ftk_temp_quota *quota = &thread_quota;
    uint64_t more, held;

    if (quota->account == NULL || size <= claim->bytes)
        return FTK_OK;
    if (claim->account == NULL)
        claim->account = quota->account;
    more = (size - claim->bytes + STEP_BYTES - 1) / STEP_BYTES * STEP_BYTES;
    held = atomic_fetch_add(claim->account, more);
    if (held + more > allowed_bytes(quota, dir)) {
        atomic_fetch_sub(claim->account, more);
        return FTK_FAIL(FTK_NOSPACE,
                        "the disk is too full for more than %" PRIu64 " MiB of temporary files: "
                        "a user may take half of the free space above the node's reserve",
                        held >> 20);
    }
    claim->bytes += more;
    return FTK_OK;
}

void
ftk_temp_release(struct ftk_temp_claim *claim)
{
    if (claim->account != NULL) {
        uint64_t held = atomic_fetch_sub(claim->account, claim->bytes);

        FTK_ASSERT(held >= claim->bytes);
    }
    *claim = (struct ftk_temp_claim){0};
}
