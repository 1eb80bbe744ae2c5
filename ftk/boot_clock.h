/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/boot_clock.h -- a clock that nobody can set, and that all processes of a machine share. */
#ifndef FTK_BOOT_CLOCK_H
#define FTK_BOOT_CLOCK_H

#include <stdint.h>

/* Two readings can be compared only if their ids are equal. */
struct ftk_boot_time {
    uint64_t id;      /* of this run of the kernel, or else of this process; never 0 */
    uint64_t seconds; /* since the boot, including any time that the machine was suspended */
};

struct ftk_boot_time ftk_boot_time(void);
/* Tests only, before any database is open; NULL puts the system's clock back. */
void ftk_boot_clock_use(struct ftk_boot_time (*read_time)(void));

#endif
