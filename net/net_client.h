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

#include "net/net_tls.h"

#define NET_ADDRESS_MAX 128   /* bytes of "host:port", with the terminating zero */
#define NET_PASSWORD_MAX 4096 /* with the terminating zero */

/*
 * A member that is NULL is taken from the environment: KILN_TLS_CA, KILN_TLS_CERT, KILN_TLS_KEY,
 * KILN_USER, and KILN_PASSWORD_FILE or else KILN_PASSWORD.  TLS is used if there is a CA.
 */
struct net_client_options {
    struct net_tls_files tls;
    const char *user, *password_file;
};

/* What a client presents to every node.  All zero: no TLS or password.  Threads may share it. */
struct net_credentials {
    SSL_CTX *tls;
    const char *user; /* borrowed from the options or the environment; NULL: the default user */
    bool has_password;
    char password[NET_PASSWORD_MAX];
};

/* errors: FTK_INVALID, and those of reading the password file. */
ftk_status net_credentials_load(const struct net_client_options *options,
                                struct net_credentials *credentials_out);
void net_credentials_release(struct net_credentials *credentials);

/* "host:port" or "[host]:port".  errors: FTK_INVALID. */
ftk_status net_address_split(const char *address, char host_out[NET_ADDRESS_MAX], int *port_out);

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
