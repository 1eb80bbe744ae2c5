/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_remote.h -- a connection to a cluster that repeats a command until it is served. */
#ifndef GIGATEST_GIGA_REMOTE_H
#define GIGATEST_GIGA_REMOTE_H

#include <stdbool.h>
#include <stddef.h>

#include "net/net_client.h"

#define GIGA_ADDRESS_BYTES 128
#define GIGA_MEMBERS_MAX 16
#define GIGA_PATIENCE_MS 60000

extern struct net_credentials giga_credentials; /* of all connections; set before the first */

struct giga_members {
    size_t count;
    char at[GIGA_MEMBERS_MAX][GIGA_ADDRESS_BYTES];
};

/* Begin with zeros and `members`.  Release it with giga_remote_close. */
struct giga_remote {
    const struct giga_members *members;
    bool local;                       /* read the first member's own replica; never redirect */
    char address[GIGA_ADDRESS_BYTES]; /* of the connection */
    size_t next;                      /* the member to try when no leader is named */
    bool repeated;                    /* the last command may have taken effect more than once */
    redisContext *connection;
    redisReply *reply;
    char error[400];
};

/* Parse "host:port,host:port".  Returns false if the list is invalid. */
bool giga_members_parse(const char *list, struct giga_members *members_out);
/*
 * Send a command in hiredis's format, which must be safe to repeat.  The reply is borrowed until
 * the next call.  Returns NULL, with remote->error set, after an error reply, or when no node has
 * served the command for GIGA_PATIENCE_MS.
 */
const redisReply *giga_remote_ask(struct giga_remote *remote, const char *format, ...);
bool giga_remote_error_is(const struct giga_remote *remote, const char *code);
void giga_remote_close(struct giga_remote *remote);

#endif
