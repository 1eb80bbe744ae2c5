/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/socket.h -- stream sockets that have a name in a directory of the native disk.
 *
 * 1. No call blocks but ftk_socket_wait.  What cannot be done now is FTK_WOULDBLOCK.
 * 2. A name is looked up in the directory that was opened, however long its path is and wherever it
 *    has been moved.  (Where /proc is not mounted the path is used, which must be short then.)
 * 3. No signal is raised, no program that is executed inherits a socket, and a forked child has its
 *    copies closed: the other end sees this process die, whatever children live on.
 */
#ifndef FTK_SOCKET_H
#define FTK_SOCKET_H

#include "ftk/disk.h"

struct ftk_job;
struct ftk_socket;

/*
 * Listen under a name that is free.  Those may connect who may read and write the file `model`, by
 * its owner, group and mode; without a model only this user.  The name stays after the close.
 * errors: FTK_EXISTS, FTK_NOMEM (also descriptors), FTK_NOSPACE, FTK_IO.
 */
ftk_status ftk_socket_listen(const struct ftk_dir *dir, const char *name, struct ftk_file *model,
                             struct ftk_socket **socket_out);
/* errors: FTK_WOULDBLOCK (nobody is waiting), FTK_NOMEM, FTK_IO. */
ftk_status ftk_socket_accept(struct ftk_socket *listener, struct ftk_socket **socket_out);
/* errors: FTK_NOTFOUND (nobody listens), FTK_WOULDBLOCK (too many are waiting), FTK_NOMEM, FTK_IO
 * (with EACCES: this user may not). */
ftk_status ftk_socket_connect(const struct ftk_dir *dir, const char *name,
                              struct ftk_socket **socket_out);
/* The same for a name in the abstract namespace.  It has no file and no permissions, ends with its
 * listener, and is visible only in one network namespace. */
ftk_status ftk_socket_listen_abstract(const char *name, struct ftk_socket **socket_out);
ftk_status ftk_socket_connect_abstract(const char *name, struct ftk_socket **socket_out);
void ftk_socket_close(struct ftk_socket *socket); /* NULL is fine */

/* As many of `size` > 0 bytes as can go or have come, which may be none.
 * errors: FTK_NOTFOUND (the other end has closed), FTK_NOMEM, FTK_IO. */
ftk_status ftk_socket_send(struct ftk_socket *socket, const void *bytes, size_t size,
                           size_t *sent_out);
ftk_status ftk_socket_receive(struct ftk_socket *socket, void *bytes, size_t size,
                              size_t *received_out);

enum { FTK_SOCKET_READ = 1, FTK_SOCKET_WRITE = 2, FTK_SOCKET_CLOSED = 4 };
enum { FTK_SOCKET_WATCHES_MAX = 64 };

struct ftk_socket_watch {
    struct ftk_socket *socket; /* NULL: this entry is passed over */
    unsigned wanted;           /* FTK_SOCKET_READ, FTK_SOCKET_WRITE, or nothing */
    unsigned ready;            /* of those, and FTK_SOCKET_CLOSED, which is always told */
};
/* Until one is ready or the time is over; it may return earlier. */
void ftk_socket_wait(struct ftk_socket_watch *watches, size_t count, uint64_t wait_ns);

/*
 * Wake `job` once, as soon as the socket is ready for `wanted` or its other end has closed.  The
 * job must stay open until the socket's close.  Returns false after a shortage; the caller then
 * checks the socket at short intervals.
 */
bool ftk_socket_notify(struct ftk_socket *socket, unsigned wanted, struct ftk_job *job);

/* Make an empty file under a name that is free, which this process may write and those may read who
 * may read `model`.  errors: as of ftk_socket_listen. */
ftk_status ftk_file_make_like(const struct ftk_dir *dir, const char *name, struct ftk_file *model);

#endif
