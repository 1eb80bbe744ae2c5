/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/mem_limit.h -- how much memory this process may use. */
#ifndef FTK_MEM_LIMIT_H
#define FTK_MEM_LIMIT_H

#include <stddef.h>
#include <stdint.h>

/* The smaller of RLIMIT_AS and RLIMIT_DATA.  Returns UINT64_MAX if neither is set. */
uint64_t ftk_machine_mappable_bytes(void);

/* The smallest of physical memory, the control group's limit, RLIMIT_AS and RLIMIT_DATA.  Returns
 * UINT64_MAX if none of them is known. */
uint64_t ftk_machine_usable_bytes(void);

enum { FTK_BUFFER_BYTES_MIN = 1 << 20 };

/*
 * The size for a buffer that works better the larger it is: `wanted`, or 1/12 of the usable memory
 * that a cache of `cache_bytes` leaves.  Several such buffers may be in use at once, and each may
 * have allocated twice its size.  No size is lowered below FTK_BUFFER_BYTES_MIN.
 *
 * It uses the last result of ftk_machine_usable_bytes, so only the first call makes system calls.
 */
size_t ftk_machine_buffer_bytes(size_t wanted, uint64_t cache_bytes);

#endif
