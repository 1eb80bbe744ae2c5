/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_presence.h -- what the SQL sessions of a process share: names and heartbeats.
 *
 * A database stores the last reply to a limited number of client names.  A web application
 * may open a client for each request, so a session takes the lowest free name of its process.
 *
 * A node takes the writer lock from a client that has fallen silent.  So while the program pauses
 * in a transaction, one thread sends *heartbeats*.  It ends with the process's last session.
 */
#ifndef CLIENT_PRESENCE_H
#define CLIENT_PRESENCE_H

#include "client/client_internal.h"

struct client_presence {
    char name[2 * CLIENT_ID_BYTES + 24]; /* no other open session has it */

    struct client_presence *next; /* by ascending slot */
    uint32_t slot;
    kiln_client *client;
    struct ftk_mutex mutex;               /* guards the rest, and the use of that connection */
    struct client_connection *connection; /* that gets heartbeats; or NULL */
    bool is_idle;                         /* since the thread's last visit */
};

void client_presence_open(struct client_presence *presence, kiln_client *client);
void client_presence_close(struct client_presence *presence);
/* The sequence of a new request id.  It exceeds all earlier ones of the process. */
uint64_t client_presence_sequence(const struct client_presence *presence);
/* Send heartbeats on a connection that has no request in flight.  The caller must not use it until
 * client_presence_resume.  errors: FTK_NOMEM. */
ftk_status client_presence_pause(struct client_presence *presence,
                                 struct client_connection *connection);
void client_presence_resume(struct client_presence *presence);

#endif
