/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/redis_client.h -- hiredis, as a Redis client that shares no code with kiln.
 * The program must ignore SIGPIPE.
 */
#ifndef TESTS_CLUSTER_SUPPORT_REDIS_CLIENT_H
#define TESTS_CLUSTER_SUPPORT_REDIS_CLIENT_H

#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <string.h>

#include "protocol/net/net_credentials.h"

/* `wait_ms` limits the connection and each reply.  Free the connection with redisFree. */
static inline ftk_status
redis_connect(uint64_t wait_ms, const char *address, redisContext **connection_out)
{
    struct timeval wait = {(time_t)(wait_ms / 1000), (long)(wait_ms % 1000) * 1000};
    char host[NET_ADDRESS_MAX];
    redisContext *connection;
    int port;
    ftk_status rc = net_address_split(address, host, &port);

    *connection_out = NULL;
    if (rc != FTK_OK)
        return rc;
    if ((connection = redisConnectWithTimeout(host, port, wait)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a connection");
    if (connection->err != 0 || redisSetTimeout(connection, wait) != REDIS_OK) {
        rc = FTK_FAIL(FTK_IO, "%s: %s", address, connection->errstr);
        redisFree(connection);
        return rc;
    }
    fcntl(connection->fd, F_SETFD, FD_CLOEXEC);
    *connection_out = connection;
    return FTK_OK;
}

/* One command, on a connection of its own.  An error reply is a reply. */
static inline ftk_status
redis_ask(uint64_t wait_ms, const char *address, redisReply **reply_out, const char *format, ...)
{
    redisContext *connection;
    va_list arguments;
    ftk_status rc = redis_connect(wait_ms, address, &connection);

    *reply_out = NULL;
    if (connection == NULL)
        return rc;
    va_start(arguments, format);
    *reply_out = redisvCommand(connection, format, arguments);
    va_end(arguments);
    if (*reply_out == NULL)
        rc = FTK_FAIL(FTK_IO, "%s: %s", address, connection->errstr);
    redisFree(connection);
    return rc;
}

static inline bool
redis_reply_is(const redisReply *reply, const char *code)
{
    return reply->type == REDIS_REPLY_ERROR && strncmp(reply->str, code, strlen(code)) == 0;
}

/* The command has had no effect, and may be sent again. */
static inline bool
redis_reply_defers(const redisReply *reply)
{
    return redis_reply_is(reply, "MOVED") || redis_reply_is(reply, "CLUSTERDOWN") ||
           redis_reply_is(reply, "TRYAGAIN");
}

/* The address that a MOVED names; NULL for any other reply. */
static inline const char *
redis_reply_moved(const redisReply *reply)
{
    return redis_reply_is(reply, "MOVED ") ? strrchr(reply->str, ' ') + 1 : NULL;
}

#endif
