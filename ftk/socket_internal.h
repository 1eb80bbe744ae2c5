/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/socket_internal.h -- what socket.c and socket_poll.c share. */
#ifndef FTK_SOCKET_INTERNAL_H
#define FTK_SOCKET_INTERNAL_H

#include "ftk/disk_internal.h"
#include "ftk/socket.h"

/* Of the file only the descriptor is used, and the place in the list that a fork goes through. */
struct ftk_socket {
    struct native_file file;

    /* Changed under the mutex of socket_poll.c. */
    struct ftk_job *job; /* to be woken; NULL: the socket is not in the list of watched ones */
    struct ftk_socket *next;
    uint32_t armed; /* the events that will wake the job; 0: none */
};

/* `make` returns a new descriptor, or -1.  errors: FTK_NOMEM, FTK_IO. */
ftk_status ftk__socket_new(int (*make)(void *context), void *context,
                           struct ftk_socket **socket_out);
void ftk__socket_unwatch(struct ftk_socket *socket);

#endif
