/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/boot_clock.c -- see ftk/boot_clock.h. */
#include "ftk/boot_clock.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/disk_internal.h"

static struct ftk_boot_time (*test_read)(void);

/* A sandbox may hide the kernel's id. */
static uint64_t
id_find(void)
{
    const int fd = ftk__open_at(NULL, "/proc/sys/kernel/random/boot_id", O_RDONLY);
    char text[64];
    const ssize_t size = fd >= 0 ? read(fd, text, sizeof(text)) : 0;
    const uint64_t now_ns = ftk_clock_wall_ns();

    if (fd >= 0)
        (void)close(fd);
    if (size > 0)
        return ftk_checksum(text, (size_t)size, 0) | 1;
    return ftk_checksum(&now_ns, sizeof(now_ns), (uint64_t)getpid()) | 1;
}

/* Libraries that shift a process's time also shift CLOCK_BOOTTIME, but not sysinfo. */
struct ftk_boot_time
ftk_boot_time(void)
{
    static _Atomic uint64_t id;
    struct sysinfo about;
    uint64_t none = 0;

    if (test_read != NULL)
        return test_read();
    if (atomic_load(&id) == 0)
        (void)atomic_compare_exchange_strong(&id, &none, id_find());
    if (sysinfo(&about) != 0)
        return (struct ftk_boot_time){atomic_load(&id) ^ 2, ftk_clock_ns() / 1000000000};
    return (struct ftk_boot_time){atomic_load(&id), (uint64_t)about.uptime};
}

void ftk_boot_clock_use(struct ftk_boot_time (*read_time)(void))
{
    test_read = read_time;
}
