/* SPDX-License-Identifier: Apache-2.0 */
/*
 * net/net_client.h -- a client's connection to kilnd, with TLS and authentication.
 *
 * A connection is a blocking hiredis context.  hiredis 0.14 has no hook for its I/O, so the macros
 * at the end redirect the calls that touch the socket.  The others, such as redisAppendCommand,
 * work unchanged.  Include this header instead of hiredis's.  The program must ignore SIGPIPE.
 */
#ifndef NET_CLIENT_H
#define NET_CLIENT_H

#include <hiredis/hiredis.h>

#include "net/net_credentials.h"

/*
 * Connect and authenticate.  `credentials` may be NULL.  `wait_ms` limits the connection and each
 * reply.  Free the connection with redisFree.
 *
 * errors: FTK_IO (no reply; a retry may succeed), FTK_INVALID (a wrong address, certificate or
 * password), FTK_NOMEM.
 */
ftk_status net_connect(const struct net_credentials *credentials, const char *address,
                       uint64_t wait_ms, redisContext **connection_out);
/* The error of a connection on which a call has just failed: FTK_IO or FTK_INVALID. */
ftk_status net_failure(const redisContext *connection, const char *address);

int net_buffer_write(redisContext *connection, int *done_out);
int net_buffer_read(redisContext *connection);
int net_get_reply(redisContext *connection, void **reply_out);
void *net_vcommand(redisContext *connection, const char *format, va_list arguments);
void *net_command(redisContext *connection, const char *format, ...);
void *net_command_argv(redisContext *connection, int count, const char **arguments,
                       const size_t *sizes);
void net_free(redisContext *connection);

#define redisBufferWrite(...) net_buffer_write(__VA_ARGS__)
#define redisBufferRead(...) net_buffer_read(__VA_ARGS__)
#define redisGetReply(...) net_get_reply(__VA_ARGS__)
#define redisvCommand(...) net_vcommand(__VA_ARGS__)
#define redisCommand(...) net_command(__VA_ARGS__)
#define redisCommandArgv(...) net_command_argv(__VA_ARGS__)
#define redisFree(...) net_free(__VA_ARGS__)

#endif
