/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/cpus.c -- see ftk/cpus.h. */
#include "ftk/cpus.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* The file has a quota and a period, or "max" and a period.  0: there is no quota. */
static uint64_t
quota_cpus(void)
{
    FILE *file = fopen("/sys/fs/cgroup/cpu.max", "re");
    uint64_t quota = 0, period = 0;
    char line[64], *end;

    if (file == NULL)
        return 0;
    if (fgets(line, sizeof(line), file) != NULL) {
        quota = strtoull(line, &end, 10);
        period = strtoull(end, NULL, 10);
    }
    (void)fclose(file);
    return period == 0 ? 0 : (quota + period - 1) / period;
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
    return quota != 0 && quota < (uint64_t)cpus ? (uint32_t)quota : (uint32_t)cpus;
}
