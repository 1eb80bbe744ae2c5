/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/cgroup.h -- the limits of this process's control group.
 *
 * Each function returns the smallest limit of the group and of its ancestors, in cgroup v1 and v2,
 * or UINT64_MAX if there is none.  `root` is prepended to every path that is read; it is "" except
 * in tests.
 */
#ifndef FTK_CGROUP_H
#define FTK_CGROUP_H

#include <stdint.h>

/* memory.limit_in_bytes in v1; memory.max and memory.high in v2. */
uint64_t ftk_cgroup_memory_bytes(const char *root);
/* The quota of processor time divided by its period, rounded up. */
uint64_t ftk_cgroup_cpus(const char *root);

#endif
