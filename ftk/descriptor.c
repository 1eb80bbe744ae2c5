/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/descriptor.c -- see ftk/descriptor.h. */
#include "ftk/descriptor.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ftk/mem.h"

/* Behind a call that failed with errno: 0 if it is to be made again, else the error. */
static int
again_or_error(int descriptor, short events)
{
    struct pollfd wanted = {.fd = descriptor, .events = events};

    if (errno == EAGAIN && poll(&wanted, 1, -1) >= 0)
        return 0;
    return errno == EINTR ? 0 : errno;
}

static ftk_status
failed(const char *what, int descriptor, int error)
{
    return FTK_FAIL_OS(ftk_status_of_errno(error), error, "%s descriptor %d: %s", what, descriptor,
                       strerror(error));
}

ftk_status
ftk_descriptor_write(int descriptor, const void *memory, size_t size)
{
    int error = ftk_fault_due(FTK_FAULT_WRITE) ? EIO : 0;
    sigset_t broken, before, pending;
    const char *at = memory;

    sigemptyset(&broken);
    sigaddset(&broken, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &broken, &before);
    sigpending(&pending);
    while (size > 0 && error == 0) {
        ssize_t done = write(descriptor, at, size);
        if (done < 0) {
            error = again_or_error(descriptor, POLLOUT);
            continue;
        }
        at += done;
        size -= (size_t)done;
    }
    if (error == EPIPE && !sigismember(&pending, SIGPIPE)) /* the signal of this write is taken */
        while (sigtimedwait(&broken, NULL, &(struct timespec){0}) < 0 && errno == EINTR)
            continue;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error == 0 ? FTK_OK : failed("write to", descriptor, error);
}

ftk_status
ftk_descriptor_read(int descriptor, void *memory, size_t size, size_t *read_out)
{
    int error = ftk_fault_due(FTK_FAULT_READ) ? EIO : 0;

    *read_out = 0;
    while (error == 0) {
        ssize_t done = read(descriptor, memory, size);
        if (done >= 0) {
            *read_out = (size_t)done;
            return FTK_OK;
        }
        error = again_or_error(descriptor, POLLIN);
    }
    return failed("read from", descriptor, error);
}
