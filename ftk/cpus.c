/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/cpus.c -- see ftk/cpus.h. */
#include "ftk/cpus.h"

#include <sched.h>
#include <stdatomic.h>
#include <unistd.h>

#include "ftk/cgroup.h"

/* The search reads the mount table, which is too slow for each call. */
static uint64_t
quota_cpus(void)
{
    static _Atomic uint64_t known; /* 0: not yet */

    if (atomic_load(&known) == 0)
        atomic_store(&known, ftk_cgroup_cpus(""));
    return atomic_load(&known);
}

uint32_t
ftk_cpus(void)
{
    const uint64_t quota = quota_cpus();
    cpu_set_t set;
    const long cpus = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set)
                                                                   : sysconf(_SC_NPROCESSORS_ONLN);

    if (cpus < 1)
        return 1;
    return quota < (uint64_t)cpus ? (uint32_t)quota : (uint32_t)cpus;
}
