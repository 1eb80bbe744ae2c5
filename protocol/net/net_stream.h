/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/net/net_stream.h -- a client's non-blocking TCP connection, with or without TLS.  It
 * never raises SIGPIPE.  The kernel breaks it once the other host has been unreachable for 15
 * seconds.
 */
#ifndef NET_STREAM_H
#define NET_STREAM_H

#include <netinet/in.h>

#include "ftk/buffer.h"
#include "protocol/net/net_credentials.h"

enum { NET_ENDPOINTS_MAX = 4 };

/* The IP addresses of a host, with those of IPv4 first. */
struct net_endpoints {
    uint32_t count;
    union net_endpoint {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } at[NET_ENDPOINTS_MAX];
};

struct net_stream {
    int fd;
    SSL *ssl;
    short events; /* for poll: what the last call that made no progress waits for */
};

/* Resolve "host:port".  It blocks on a host name.  errors: FTK_INVALID, FTK_IO. */
ftk_status net_resolve(const char *address, struct net_endpoints *endpoints_out);

/* Begin to connect.  With `tls`, the certificate must name the host of `address`.  Close the stream
 * even after an error.  errors: FTK_IO, FTK_NOMEM. */
ftk_status net_stream_open(struct net_stream *stream, const union net_endpoint *endpoint,
                           SSL_CTX *tls, const char *address);
void net_stream_close(struct net_stream *stream);
/* Close with a reset, from which a node knows that it can cancel the request. */
void net_stream_abort(struct net_stream *stream);

/*
 * Write as much as possible, and remove it from *bytes; or append what has arrived, if anything.
 * errors: FTK_IO, FTK_INVALID (TLS has failed, so a retry would fail too), FTK_NOMEM.
 */
ftk_status net_stream_write(struct net_stream *stream, struct ftk_span *bytes);
ftk_status net_stream_read(struct net_stream *stream, struct ftk_buffer *input);

/* Has the TCP connection been established? */
bool net_stream_is_connected(const struct net_stream *stream);
/* Has the other end neither closed an idle stream nor sent anything? */
bool net_stream_is_quiet(const struct net_stream *stream);

#endif
