/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/mem_limit.h -- how much memory this process may use. */
#ifndef FTK_MEM_LIMIT_H
#define FTK_MEM_LIMIT_H

#include <stdint.h>

/*
 * The smallest memory limit of this process's control group and of its ancestors, in cgroup v1
 * (memory.limit_in_bytes) and v2 (memory.max, memory.high).  Returns UINT64_MAX if there is none.
 * `root` is prepended to every path that is read; it is "" except in tests.
 */
uint64_t ftk_machine_cgroup_bytes(const char *root);

/* The smaller of RLIMIT_AS and RLIMIT_DATA.  Returns UINT64_MAX if neither is set. */
uint64_t ftk_machine_mappable_bytes(void);

/* The smallest of physical memory, the control group's limit, RLIMIT_AS and RLIMIT_DATA.  Returns
 * UINT64_MAX if none of them is known. */
uint64_t ftk_machine_usable_bytes(void);

#endif
