/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/interrupt.c -- see ftk/interrupt.h. */
#include "ftk/interrupt.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/disk_internal.h"

static thread_local struct {
    int (*interrupted)(void *context);
    void *context;
    uint64_t due_ns;
    bool running;
} hook;

struct ftk_interrupt
ftk_interrupt_set(int (*interrupted)(void *context), void *context)
{
    struct ftk_interrupt previous = {hook.interrupted, hook.context};

    hook.interrupted = interrupted;
    hook.context = context;
    hook.due_ns = 0;
    return previous;
}

bool
ftk_interrupt_is_set(void)
{
    return hook.interrupted != NULL && !hook.running;
}

ftk_status
ftk_interrupt_check(void)
{
    int interrupted;

    if (!ftk_interrupt_is_set() || ftk_clock_ns() < hook.due_ns)
        return FTK_OK;
    hook.running = true;
    interrupted = hook.interrupted(hook.context);
    hook.running = false;
    if (interrupted != 0)
        return FTK_FAIL(FTK_CANCELED, "the call was interrupted");
    hook.due_ns = ftk_clock_ns() + FTK_INTERRUPT_POLL_NS / 2;
    return FTK_OK;
}

ftk_status
ftk_cancel_open(int *polled_out, int *program_out)
{
    int pair[2] = {-1, -1};

    *polled_out = *program_out = -1;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0) {
        pair[0] = ftk__fd_above(pair[0]);
        pair[1] = ftk__fd_above(pair[1]);
    }
    if (pair[0] < 0 || pair[1] < 0) {
        int err = errno;

        ftk_cancel_close(pair[0]);
        ftk_cancel_close(pair[1]);
        return FTK_FAIL_OS(FTK_NOMEM, err, "cannot create a cancel socket: %s",
                           ftk__errno_text(err));
    }
    *polled_out = pair[0];
    *program_out = pair[1];
    return FTK_OK;
}

ftk_status
ftk_cancel_check(int polled)
{
    struct pollfd event = {.fd = polled, .events = POLLIN};

    if (poll(&event, 1, 0) <= 0)
        return FTK_OK;
    return FTK_FAIL(FTK_CANCELED, "the call was canceled: the database's thread is exiting");
}

void
ftk_cancel_now(int polled)
{
    (void)shutdown(polled, SHUT_RDWR);
}

void
ftk_cancel_reply(int polled, uint32_t tag, uint32_t status)
{
    const uint32_t words[2] = {tag, status};

    while (send(polled, words, sizeof(words), MSG_NOSIGNAL) < 0 && errno == EINTR)
        continue;
}

bool
ftk_cancel_notify(int polled)
{
    return send(polled, "", 1, MSG_NOSIGNAL | MSG_DONTWAIT) >= 0 ||
           (errno != EPIPE && errno != ECONNRESET);
}

void
ftk_cancel_close(int descriptor)
{
    if (descriptor >= 0)
        (void)close(descriptor);
}
