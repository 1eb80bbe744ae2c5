/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_system.c -- what kilnd asks of the operating system beside sockets. */
#include "utils/kilnd/kilnd_system.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <uv.h>

/* A signal handler has no context. */
static atomic_int stop_signal;
static atomic_bool hangup;
static int bell;

/* Not through the loop: the second signal must work while the loop opens or closes the database. */
static void
on_signal(int number)
{
    int errno_before = errno;

    if (atomic_exchange(&stop_signal, number) != 0)
        _exit(EXIT_FAILURE);
    eventfd_write(bell, 1);
    errno = errno_before;
}

static void
on_hangup(int number)
{
    int errno_before = errno;

    (void)number;
    atomic_store(&hangup, true);
    eventfd_write(bell, 1);
    errno = errno_before;
}

bool
kilnd_system_take_hangup(void)
{
    return atomic_load_explicit(&hangup, memory_order_relaxed) && atomic_exchange(&hangup, false);
}

ftk_status
kilnd_system_begin(int *bell_out)
{
    struct sigaction ignore = {.sa_handler = SIG_IGN};
    struct sigaction stop = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    struct sigaction reload = {.sa_handler = on_hangup, .sa_flags = SA_RESTART};
    sigset_t stops;

    /* Else a socket could become stderr, and get the log lines. */
    for (int descriptor = 0; descriptor <= STDERR_FILENO; descriptor++) {
        if (fcntl(descriptor, F_GETFD) < 0 && open("/dev/null", O_RDWR) < 0)
            return FTK_FAIL_OS(FTK_IO, errno, "cannot open /dev/null: %s", strerror(errno));
    }
    *bell_out = bell = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (bell < 0)
        return FTK_FAIL_OS(FTK_NOMEM, errno, "cannot create an eventfd: %s", strerror(errno));
    umask(S_IRWXG | S_IRWXO);
    sigaction(SIGHUP, &reload, NULL);
    sigaction(SIGPIPE, &ignore, NULL);
    sigaction(SIGXFSZ, &ignore, NULL);
    sigaction(SIGTERM, &stop, NULL);
    sigaction(SIGINT, &stop, NULL);
    sigemptyset(&stops);
    sigaddset(&stops, SIGTERM);
    sigaddset(&stops, SIGINT);
    sigaddset(&stops, SIGHUP);
    pthread_sigmask(SIG_UNBLOCK, &stops, NULL);
    return FTK_OK;
}

const char *
kilnd_system_stop_signal(void)
{
    int number = atomic_load(&stop_signal);

    return number == 0 ? NULL : number == SIGINT ? "SIGINT" : "SIGTERM";
}

uint64_t
kilnd_system_descriptors(void)
{
    struct rlimit limit = {0};

    getrlimit(RLIMIT_NOFILE, &limit);
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max}) == 0)
        return limit.rlim_max;
    return limit.rlim_cur;
}

void
kilnd_system_notify(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int descriptor;

    if (path == NULL || (path[0] != '/' && path[0] != '@') || strlen(path) > sizeof(name.sun_path))
        return;
    memcpy(name.sun_path, path, strlen(path));
    if (path[0] == '@') /* the abstract namespace */
        name.sun_path[0] = '\0';
    descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (descriptor < 0)
        return;
    sendto(descriptor, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&name,
           (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path)));
    close(descriptor);
}

uint64_t
kilnd_system_resident_bytes(void)
{
    size_t bytes;

    return uv_resident_set_memory(&bytes) == 0 ? bytes : 0;
}
