/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/preload/rejects_killer.c -- preloaded to kill a load while it lists refused rows.
 *
 * A *step* is a write or a sync of a file whose name has ".part".  The process ends in step
 * $KILL_STEP: after half of that write, or after that sync.  With $KILL_FULL, the disk is full
 * from that step on instead.
 */
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long steps;

static bool
is_fatal(int fd)
{
    const char *step = getenv("KILL_STEP");
    char link[64], path[PATH_MAX] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (step == NULL || readlink(link, path, sizeof(path) - 1) < 0)
        return false;
    const char *name = strrchr(path, '/');

    return name != NULL && strstr(name, ".part") != NULL && ++steps >= strtol(step, NULL, 10);
}

static int
step_fail(void)
{
    if (getenv("KILL_FULL") == NULL)
        kill(getpid(), SIGKILL);
    errno = ENOSPC;
    return -1;
}

__attribute__((visibility("default"))) ssize_t
pwrite(int fd, const void *bytes, size_t size, off_t offset)
{
    const bool fails = is_fatal(fd);
    const ssize_t done = syscall(SYS_pwrite64, fd, bytes, fails ? size / 2 : size, offset);

    return fails ? step_fail() : done;
}

__attribute__((visibility("default"))) int
fdatasync(int fd)
{
    const int result = (int)syscall(SYS_fdatasync, fd);

    return is_fatal(fd) ? step_fail() : result;
}
