/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/mem_limit.c -- how much memory this process may use. */
#include "ftk/mem_limit.h"

#include <stdatomic.h>
#include <sys/resource.h>

#include "ftk/cgroup.h"
#include "ftk/mem.h"

enum {
    BUFFER_PART = 12,
    SPARE_BYTES = 64 << 20, /* a cache stops growing when so little address space is left */
};

static _Atomic uint64_t usable_known; /* 0: not yet */

uint64_t
ftk_machine_mappable_bytes(void)
{
    uint64_t bytes = UINT64_MAX;
    struct rlimit limit;

    if (getrlimit(RLIMIT_AS, &limit) == 0)
        bytes = limit.rlim_cur;
    if (getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur < bytes)
        bytes = limit.rlim_cur;
    return bytes;
}

uint64_t
ftk_machine_usable_bytes(void)
{
    uint64_t bytes = ftk_cgroup_memory_bytes(""), physical = ftk_machine_bytes();
    uint64_t mappable = ftk_machine_mappable_bytes();

    if (physical != 0 && physical < bytes)
        bytes = physical;
    if (mappable < bytes)
        bytes = mappable;
    atomic_store_explicit(&usable_known, bytes, memory_order_relaxed);
    return bytes;
}

size_t
ftk_machine_buffer_bytes(size_t wanted, uint64_t cache_bytes)
{
    uint64_t usable = atomic_load_explicit(&usable_known, memory_order_relaxed), left, bytes;

    if (usable == 0)
        usable = ftk_machine_usable_bytes();
    left = cache_bytes < usable ? usable - cache_bytes : 0;
    if (left < SPARE_BYTES)
        left = usable / 2 < SPARE_BYTES ? usable / 2 : SPARE_BYTES;
    bytes = left / BUFFER_PART > FTK_BUFFER_BYTES_MIN ? left / BUFFER_PART : FTK_BUFFER_BYTES_MIN;
    return wanted < bytes ? wanted : (size_t)bytes;
}
