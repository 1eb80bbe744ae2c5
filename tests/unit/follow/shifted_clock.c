/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/follow/shifted_clock.c -- preloaded to shift the wall clock.  The size of the file
 * $CLOCK_SHIFT, less 1,000, is the shift in hours.
 */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int
clock_gettime(clockid_t clock, struct timespec *time) /* NOLINT(readability-inconsistent-*) */
{
    const int result = (int)syscall(SYS_clock_gettime, clock, time);
    const char *path = getenv("CLOCK_SHIFT");
    struct stat shift;

    if (clock == CLOCK_REALTIME && path != NULL && stat(path, &shift) == 0)
        time->tv_sec += (shift.st_size - 1000) * 3600;
    return result;
}
