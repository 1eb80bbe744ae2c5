/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/socket.c -- see ftk/socket.h. */
#include "ftk/socket.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/socket_internal.h"

enum { BACKLOG = 128, POLL_PAUSE_NS = 10000000 };

static int
dir_fd(const struct ftk_dir *dir)
{
    FTK_ASSERT(dir->disk == ftk_disk_native());
    return ((const struct native_dir *)dir)->fd;
}

static ftk_status
failed(const char *operation, int err)
{
    const char *why = ftk__errno_text(err);

    if (err == EMFILE || err == ENFILE || err == ENOBUFS)
        return FTK_FAIL_OS(FTK_NOMEM, err, "%s failed: %s", operation, why);
    if (err == EAGAIN)
        return FTK_FAIL_OS(FTK_WOULDBLOCK, err, "%s would block", operation);
    if (err == EADDRINUSE)
        return FTK_FAIL_OS(FTK_EXISTS, err, "%s failed: the address is in use", operation);
    if (err == ECONNREFUSED || err == ECONNRESET || err == EPIPE)
        return FTK_FAIL_OS(FTK_NOTFOUND, err, "%s failed: no peer is connected or listening",
                           operation);
    return FTK_FAIL_OS(ftk_status_of_errno(err), err, "%s failed: %s", operation, why);
}

static ftk_status
name_failed(const char *operation, const struct ftk_dir *dir, const char *name, int err)
{
    char words[FTK_ERROR_TEXT_MAX];

    snprintf(words, sizeof(words), "%s %.150s/%s", operation, dir->path, name);
    return failed(words, err);
}

/* ---- descriptors ----------------------------------------------------------------------------- */

static int
stream_make(void *context)
{
    (void)context;
    return socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static int
accepted_make(void *context)
{
    const struct ftk_socket *listener = context;

    return accept4(listener->file.fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

ftk_status
ftk__socket_new(int (*make)(void *context), void *context, struct ftk_socket **socket_out)
{
    struct ftk_socket *made = NULL;
    ftk_status rc;

    *socket_out = NULL;
    if (ftk_fault_due(FTK_FAULT_DESCRIPTOR))
        return failed("creating a socket", EMFILE);
    rc = FTK_NEW(&made);
    if (rc != FTK_OK)
        return rc;
    ftk__fill_standard();
    ftk__lockable_make(&made->file, make, context);
    if (made->file.fd >= 0) {
        *socket_out = made;
        return FTK_OK;
    }
    rc = failed("creating a socket", errno);
    ftk_free(made);
    return rc;
}

void
ftk_socket_close(struct ftk_socket *socket)
{
    if (socket == NULL)
        return;
    ftk__socket_unwatch(socket);
    if (socket->file.fd >= 0) /* a child that is being forked now may keep a copy */
        (void)shutdown(socket->file.fd, SHUT_RDWR);
    ftk__lockable_end(&socket->file);
    if (socket->file.fd >= 0)
        (void)close(socket->file.fd);
    ftk_free(socket);
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Rule 2.  An errno, or 0. */
static int
address_make(const struct ftk_dir *dir, const char *name, struct sockaddr_un *address)
{
    char link[32];
    int size;

    *address = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(link, sizeof(link), "/proc/self/fd/%d", dir_fd(dir));
    size = snprintf(address->sun_path, sizeof(address->sun_path), "%s/%s",
                    access(link, F_OK) == 0 ? link : dir->path, name);
    return (size_t)size < sizeof(address->sun_path) ? 0 : ENAMETOOLONG;
}

/*
 * The name was made for its owner alone.  It gets the owner and the group of the model as far as
 * this process may give them, and of the group and the others those get `given` who have all of
 * `needed` in the model.  Whatever fails leaves fewer rights.
 */
static void
rights_copy(const struct ftk_dir *dir, const char *name, struct ftk_file *model, mode_t needed,
            mode_t given)
{
    const int at = dir_fd(dir), flags = AT_SYMLINK_NOFOLLOW;
    mode_t mode = S_IRUSR | S_IWUSR;
    struct stat wanted, now;

    if (fstat(ftk__native_file(model)->fd, &wanted) != 0 || fstatat(at, name, &now, flags) != 0)
        return;
    if (now.st_gid != wanted.st_gid && fchownat(at, name, (uid_t)-1, wanted.st_gid, flags) == 0)
        now.st_gid = wanted.st_gid;
    if (now.st_gid == wanted.st_gid && (ftk__rights_group_mode(at, model) >> 3 & needed) == needed)
        mode |= given << 3;
    if ((wanted.st_mode & needed) == needed)
        mode |= given;
    (void)!fchmodat(at, name, mode, flags);
    if (now.st_uid != wanted.st_uid && geteuid() == 0)
        (void)!fchownat(at, name, wanted.st_uid, (gid_t)-1, flags);
}

ftk_status
ftk_file_make_like(const struct ftk_dir *dir, const char *name, struct ftk_file *model)
{
    int fd;

    ftk__fill_standard();
    fd = openat(dir_fd(dir), name, O_RDONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0)
        return name_failed("making", dir, name, errno);
    (void)close(fd);
    rights_copy(dir, name, model, S_IROTH, S_IROTH);
    return FTK_OK;
}

/* An errno, or 0.  Nobody can connect before the rights are set, for nobody listens until then. */
static int
listen_errno(const struct ftk_dir *dir, const char *name, struct ftk_file *model, int fd)
{
    struct sockaddr_un address;
    int err = address_make(dir, name, &address);

    if (err != 0)
        return err;
    if (fchmod(fd, S_IRUSR | S_IWUSR) != 0 ||
        bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0)
        return errno;
    if (model != NULL)
        rights_copy(dir, name, model, S_IROTH | S_IWOTH, S_IROTH | S_IWOTH);
    if (listen(fd, BACKLOG) == 0)
        return 0;
    err = errno;
    (void)unlinkat(dir_fd(dir), name, 0);
    return err;
}

ftk_status
ftk_socket_listen(const struct ftk_dir *dir, const char *name, struct ftk_file *model,
                  struct ftk_socket **socket_out)
{
    ftk_status rc = ftk__socket_new(stream_make, NULL, socket_out);
    int err;

    if (rc != FTK_OK)
        return rc;
    err = listen_errno(dir, name, model, (*socket_out)->file.fd);
    if (err == 0)
        return FTK_OK;
    ftk_socket_close(*socket_out);
    *socket_out = NULL;
    return name_failed("listening at", dir, name, err);
}

ftk_status
ftk_socket_accept(struct ftk_socket *listener, struct ftk_socket **socket_out)
{
    return ftk__socket_new(accepted_make, listener, socket_out);
}

ftk_status
ftk_socket_connect(const struct ftk_dir *dir, const char *name, struct ftk_socket **socket_out)
{
    ftk_status rc = ftk__socket_new(stream_make, NULL, socket_out);
    struct sockaddr_un address;
    int err;

    if (rc != FTK_OK)
        return rc;
    err = address_make(dir, name, &address);
    if (err == 0 && connect((*socket_out)->file.fd, (struct sockaddr *)&address, sizeof(address)))
        err = errno;
    if (err == 0)
        return FTK_OK;
    ftk_socket_close(*socket_out);
    *socket_out = NULL;
    return name_failed("connecting to", dir, name, err);
}

static ftk_status
abstract_open(const char *name, bool listens, struct ftk_socket **socket_out)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const size_t name_size = strlen(name);
    const socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + name_size);
    ftk_status rc = ftk__socket_new(stream_make, NULL, socket_out);
    int fd;

    FTK_ASSERT(name_size < sizeof(address.sun_path));
    if (rc != FTK_OK)
        return rc;
    fd = (*socket_out)->file.fd;
    memcpy(address.sun_path + 1, name, name_size);
    if (listens ? bind(fd, (struct sockaddr *)&address, size) == 0 && listen(fd, BACKLOG) == 0
                : connect(fd, (struct sockaddr *)&address, size) == 0)
        return FTK_OK;
    rc = failed(listens ? "listening at an abstract socket" : "connecting to an abstract socket",
                errno);
    ftk_socket_close(*socket_out);
    *socket_out = NULL;
    return rc;
}

ftk_status
ftk_socket_listen_abstract(const char *name, struct ftk_socket **socket_out)
{
    return abstract_open(name, true, socket_out);
}

ftk_status
ftk_socket_connect_abstract(const char *name, struct ftk_socket **socket_out)
{
    return abstract_open(name, false, socket_out);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static ftk_status
transferred(const char *operation, ssize_t count, size_t *count_out)
{
    *count_out = count > 0 ? (size_t)count : 0;
    if (count > 0 || (count < 0 && (errno == EAGAIN || errno == EINTR)))
        return FTK_OK;
    return failed(operation, count == 0 ? ECONNRESET : errno);
}

ftk_status
ftk_socket_send(struct ftk_socket *socket, const void *bytes, size_t size, size_t *sent_out)
{
    FTK_ASSERT(size > 0);
    return transferred("sending", send(socket->file.fd, bytes, size, MSG_NOSIGNAL), sent_out);
}

ftk_status
ftk_socket_receive(struct ftk_socket *socket, void *bytes, size_t size, size_t *received_out)
{
    FTK_ASSERT(size > 0);
    return transferred("receiving", recv(socket->file.fd, bytes, size, 0), received_out);
}

void
ftk_socket_wait(struct ftk_socket_watch *watches, size_t count, uint64_t wait_ns)
{
    struct pollfd polls[FTK_SOCKET_WATCHES_MAX];
    uint64_t wait_ms = wait_ns / 1000000 + (wait_ns % 1000000 != 0);
    nfds_t used = 0; /* poll(2) refuses more entries than the process may have descriptors */

    FTK_ASSERT(count <= FTK_SOCKET_WATCHES_MAX);
    for (size_t i = 0; i < count; i++) {
        unsigned wanted = watches[i].wanted;
        int events =
            (wanted & FTK_SOCKET_READ ? POLLIN : 0) | (wanted & FTK_SOCKET_WRITE ? POLLOUT : 0);

        if (watches[i].socket != NULL)
            polls[used++] = (struct pollfd){watches[i].socket->file.fd, (short)events, 0};
    }
    if (poll(polls, used, wait_ms < INT_MAX ? (int)wait_ms : INT_MAX) < 0 && errno != EINTR)
        ftk_clock_sleep_ns(
            POLL_PAUSE_NS); /* a shortage; the caller comes again and must not spin */
    used = 0;
    for (size_t i = 0; i < count; i++) {
        int events = watches[i].socket != NULL ? polls[used++].revents : 0;

        watches[i].ready = (events & POLLIN ? FTK_SOCKET_READ : 0u) |
                           (events & POLLOUT ? FTK_SOCKET_WRITE : 0u) |
                           (events & (POLLHUP | POLLERR | POLLNVAL) ? FTK_SOCKET_CLOSED : 0u);
    }
}
