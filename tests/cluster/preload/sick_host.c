/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/preload/sick_host.c -- preloaded to give kilnd a wrong clock or a slow disk.
 *
 * Each fault lasts while a file of its name exists in the working directory.
 */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { YEAR_S = 365 * 86400, SYNC_NS = 900000000 };

int
clock_gettime(clockid_t clock, struct timespec *time) /* NOLINT(readability-inconsistent-*) */
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);

    if ((clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) &&
        access("clock-ahead", F_OK) == 0)
        time->tv_sec += YEAR_S;
    return result;
}

int
fdatasync(int fd) /* NOLINT(readability-inconsistent-*) */
{
    if (access("disk-slow", F_OK) == 0)
        nanosleep(&(struct timespec){.tv_nsec = SYNC_NS}, NULL);
    return (int)syscall(SYS_fdatasync, fd);
}
