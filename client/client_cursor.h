/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_cursor.h -- the client of a cursor (batch/batch_cursor.h) on one database or
 * partition.
 *
 * The first request is an ordinary read, of a call that has `cursor` set.  If its reply has more
 * pages, the cursor takes that connection from the pool, because the node keeps the cursor with the
 * connection.  No later request is sent twice or elsewhere, so a failure is an error, and never
 * another state.  For a database in this process, the cursor itself is here.
 */
#ifndef CLIENT_CURSOR_H
#define CLIENT_CURSOR_H

#include "batch/batch_cursor.h"
#include "client/client_internal.h"

/* All zero is a closed cursor.  It must not move while it is open. */
struct client_cursor {
    struct client_hold hold; /* first */
    struct batch_cursor local;
    bool is_held; /* these two are in use */

    struct client_line line;
    char name[PARTITION_NAME_BYTES]; /* of its database or partition */
    uint64_t used_ms;                /* of the node's last reply */
};

/* Does the last element of a batch's reply announce a further page? */
bool client_cursor_has_more(const kiln_reply *reply);

/* Send the first request, as client_send does. */
ftk_status client_cursor_open(struct client_cursor *cursor, struct client_call *call,
                              struct client_request *request);
/*
 * The reply to NEXT, an array with one page.  After the last page or an error, close the cursor.
 *
 * errors: those of the read; FTK_TIMEOUT, FTK_CANCELED; FTK_CONFLICT (it was idle for too long, or
 * has lost its node); FTK_NOTFOUND (its directory has been dropped).
 */
ftk_status client_cursor_next(struct client_cursor *cursor, struct client_call *call,
                              kiln_reply **reply_out);
/* Restart its idle time.  A failure is reported by the next page. */
void client_cursor_keep(struct client_cursor *cursor, const struct client_call *call);
void client_cursor_close(struct client_cursor *cursor, kiln_client *client);

/* For client_exchange.c: a job of a call with `cursor` has this result.  Sets job->line if the
 * cursor needs the connection. */
void client__cursor_adopt(const struct client_call *call, struct client_job *job,
                          const kiln_reply *reply);

#endif
