/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/socket_poll.c -- kiln-poll: one thread waits for the sockets of all jobs of the process.
 *
 * 1. The thread and its two descriptors exist while any socket is watched.
 * 2. An event names its socket by the descriptor, which is looked up under the mutex.  So an event
 *    that arrives after its socket's close wakes no job, or needlessly wakes another.
 * 3. The mutex is taken before that of the jobs, and before that of the lockable files.
 */
#include <errno.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>

#include "ftk/fork.h"
#include "ftk/job.h"
#include "ftk/mem.h"
#include "ftk/socket_internal.h"

enum { EVENTS_MAX = 16 };

struct poller {
    struct ftk_socket *epoll, *end; /* `end` becomes readable when the thread is to end */
    struct ftk_thread thread;
    struct ftk_socket *watched;
};

static struct ftk_mutex mutex = FTK_MUTEX_INIT;
static struct poller *current;

static void
poller_forget(void)
{
    ftk_mutex_init(&mutex);
    current = NULL;
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(poller_forget);
}

static void
event_deliver(struct poller *poller, int fd)
{
    ftk_mutex_lock(&mutex);
    for (struct ftk_socket *socket = poller->watched; socket != NULL; socket = socket->next) {
        if (socket->file.fd == fd) {
            socket->armed = 0;
            (void)ftk_job_wake(socket->job);
            break;
        }
    }
    ftk_mutex_unlock(&mutex);
}

static void
poller_run(void *context)
{
    struct poller *poller = context;
    struct epoll_event events[EVENTS_MAX];

    for (;;) {
        const int count = epoll_wait(poller->epoll->file.fd, events, EVENTS_MAX, -1);

        if (count < 0 && errno != EINTR) /* a system call filter: only deadlines run the jobs */
            return;
        for (int i = 0; i < count; i++) {
            if (events[i].data.fd == poller->end->file.fd)
                return;
            event_deliver(poller, events[i].data.fd);
        }
    }
}

static bool
arm(const struct poller *poller, const struct ftk_socket *socket, int operation, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.fd = socket->file.fd};

    return epoll_ctl(poller->epoll->file.fd, operation, socket->file.fd, &event) == 0;
}

static int
epoll_make(void *context)
{
    (void)context;
    return epoll_create1(EPOLL_CLOEXEC);
}

static int
end_make(void *context)
{
    (void)context;
    return eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
}

/* Without the mutex, if the thread runs.  NULL is fine. */
static void
poller_free(struct poller *poller)
{
    if (poller == NULL)
        return;
    FTK_ASSERT(poller->watched == NULL);
    if (poller->thread.running)
        (void)eventfd_write(poller->end->file.fd, 1);
    ftk_thread_join(&poller->thread);
    ftk_socket_close(poller->end);
    ftk_socket_close(poller->epoll);
    ftk_free(poller);
}

/* Returns NULL after a shortage. */
static struct poller *
poller_new(void)
{
    const struct ftk_error before = *ftk_error_last();
    struct poller *poller = NULL;

    if (FTK_NEW(&poller) == FTK_OK && ftk__socket_new(epoll_make, NULL, &poller->epoll) == FTK_OK &&
        ftk__socket_new(end_make, NULL, &poller->end) == FTK_OK &&
        arm(poller, poller->end, EPOLL_CTL_ADD, EPOLLIN) &&
        ftk_thread_start(&poller->thread, "kiln-poll", poller_run, poller) == FTK_OK)
        return poller;
    poller_free(poller);
    ftk_error_set(&before);
    return NULL;
}

/* Rule 1.  It releases the mutex. */
static void
poller_leave(void)
{
    struct poller *unused = current != NULL && current->watched == NULL ? current : NULL;

    if (unused != NULL)
        current = NULL;
    ftk_mutex_unlock(&mutex);
    poller_free(unused);
}

bool
ftk_socket_notify(struct ftk_socket *socket, unsigned wanted, struct ftk_job *job)
{
    const uint32_t events = EPOLLONESHOT | (wanted & FTK_SOCKET_READ ? EPOLLIN : 0u) |
                            (wanted & FTK_SOCKET_WRITE ? EPOLLOUT : 0u);
    bool armed;

    FTK_ASSERT(socket->job == NULL || socket->job == job);
    ftk_mutex_lock(&mutex);
    if (current == NULL)
        current = poller_new();
    armed = socket->armed == events ||
            (current != NULL &&
             arm(current, socket, socket->job != NULL ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, events));
    if (armed && socket->job == NULL) {
        socket->job = job;
        socket->next = current->watched;
        current->watched = socket;
    }
    socket->armed = armed ? events : 0;
    poller_leave();
    return armed;
}

void
ftk__socket_unwatch(struct ftk_socket *socket)
{
    struct ftk_socket **link;

    if (socket->job == NULL || socket->file.fd < 0) /* a fork has closed it */
        return;
    ftk_mutex_lock(&mutex);
    (void)arm(current, socket, EPOLL_CTL_DEL, 0);
    for (link = &current->watched; *link != socket; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = socket->next;
    socket->job = NULL;
    poller_leave();
}
