/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/net/net_stream.c -- see net_stream.h. */
#include "protocol/net/net_stream.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { READ_BYTES = 32 << 10, KEEPALIVE_S = 5, UNREACHABLE_MS = 15000 };

ftk_status
net_resolve(const char *address, struct net_endpoints *endpoints)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    static const int families[] = {AF_INET, AF_INET6};
    char host[NET_ADDRESS_MAX], service[16];
    struct addrinfo *list = NULL;
    int port, result;
    ftk_status rc = net_address_split(address, host, &port);

    endpoints->count = 0;
    if (rc != FTK_OK)
        return rc;
    snprintf(service, sizeof(service), "%d", port);
    if ((result = getaddrinfo(host, service, &hints, &list)) != 0)
        return FTK_FAIL(FTK_IO, "%s", gai_strerror(result));
    for (size_t i = 0; i < 2; i++)
        for (const struct addrinfo *at = list; at != NULL; at = at->ai_next)
            if (at->ai_family == families[i] && endpoints->count < NET_ENDPOINTS_MAX)
                memcpy(&endpoints->at[endpoints->count++], at->ai_addr, at->ai_addrlen);
    freeaddrinfo(list);
    return endpoints->count > 0 ? FTK_OK : FTK_FAIL(FTK_IO, "the host has no IP address");
}

/* ---- TLS output: OpenSSL's own socket BIO uses write(2), which raises SIGPIPE ---- */

static BIO_METHOD *sender;

static int
sender_write(BIO *bio, const char *bytes, int size)
{
    const struct net_stream *stream = BIO_get_data(bio);
    ssize_t sent = send(stream->fd, bytes, (size_t)size, MSG_NOSIGNAL);

    BIO_clear_retry_flags(bio);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR))
        BIO_set_retry_write(bio);
    return (int)sent;
}

static long
sender_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

static void
sender_define(void)
{
    sender = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "kiln");
    if (sender != NULL) {
        BIO_meth_set_write(sender, sender_write);
        BIO_meth_set_ctrl(sender, sender_control);
    }
}

static ftk_status
tls_begin(struct net_stream *stream, SSL_CTX *context, const char *address)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    char host[NET_ADDRESS_MAX];
    BIO *output = NULL;
    int port;

    if (!net_tls_is_running())
        return net_tls_stopped();
    pthread_once(&once, sender_define);
    stream->ssl = SSL_new(context);
    if (stream->ssl == NULL || sender == NULL || !SSL_set_rfd(stream->ssl, stream->fd) ||
        net_address_split(address, host, &port) != FTK_OK ||
        !net_tls_connect_to(stream->ssl, host) || (output = BIO_new(sender)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a TLS connection");
    BIO_set_data(output, stream);
    BIO_set_init(output, 1);
    SSL_set0_wbio(stream->ssl, output);
    SSL_set_mode(stream->ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                  SSL_MODE_RELEASE_BUFFERS);
    return FTK_OK;
}

/* ---- streams ---- */

static ftk_status
os_failure(int os_errno)
{
    if (os_errno == 0)
        return FTK_FAIL(FTK_IO, "the node closed the connection");
    return FTK_FAIL_OS(FTK_IO, os_errno, "%s", strerror(os_errno));
}

static void
option_set(int fd, int level, int name, int value)
{
    (void)setsockopt(fd, level, name, &value, sizeof(value));
}

ftk_status
net_stream_open(struct net_stream *stream, const union net_endpoint *endpoint, SSL_CTX *tls,
                const char *address)
{
    int family = endpoint->any.sa_family;
    socklen_t size = family == AF_INET ? sizeof(endpoint->v4) : sizeof(endpoint->v6);

    *stream =
        (struct net_stream){.fd = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
    if (stream->fd < 0)
        return FTK_FAIL_OS(FTK_IO, errno, "cannot create a socket");
    option_set(stream->fd, IPPROTO_TCP, TCP_NODELAY, 1);
    option_set(stream->fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    option_set(stream->fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_S);
    option_set(stream->fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_S);
    option_set(stream->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, UNREACHABLE_MS);
    if (connect(stream->fd, &endpoint->any, size) != 0 && errno != EINPROGRESS)
        return os_failure(errno);
    return tls != NULL ? tls_begin(stream, tls, address) : FTK_OK;
}

void
net_stream_close(struct net_stream *stream)
{
    if (stream->ssl != NULL && net_tls_is_running())
        SSL_free(stream->ssl);
    if (stream->fd >= 0)
        close(stream->fd);
    *stream = (struct net_stream){.fd = -1};
}

void
net_stream_abort(struct net_stream *stream)
{
    if (stream->fd >= 0)
        (void)setsockopt(stream->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0},
                         sizeof(struct linger));
    net_stream_close(stream);
}

/* After a call that moved no byte.  errno is that call's, or 0. */
static ftk_status
stalled(struct net_stream *stream, short events)
{
    int os_errno = errno, kind;
    char reason[NET_TLS_REASON_MAX];

    stream->events = events;
    if (stream->ssl == NULL)
        return os_errno == EAGAIN || os_errno == EINTR ? FTK_OK : os_failure(os_errno);
    kind = SSL_get_error(stream->ssl, 0);
    if (kind == SSL_ERROR_WANT_READ || kind == SSL_ERROR_WANT_WRITE) {
        stream->events = kind == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
        return FTK_OK;
    }
    if (kind == SSL_ERROR_SSL) {
        net_tls_explain(stream->ssl, reason);
        return FTK_FAIL(FTK_INVALID, "%.250s", reason);
    }
    ERR_clear_error();
    return os_failure(os_errno);
}

ftk_status
net_stream_write(struct net_stream *stream, struct ftk_span *bytes)
{
    if (stream->ssl != NULL && !net_tls_is_running())
        return net_tls_stopped();
    while (bytes->size > 0) {
        ssize_t sent;
        size_t size = 0;

        if (stream->ssl != NULL)
            ERR_clear_error();
        errno = 0;
        if (stream->ssl != NULL)
            sent = net_tls_write(stream->ssl, bytes->bytes, bytes->size, &size) ? (ssize_t)size : 0;
        else
            sent = send(stream->fd, bytes->bytes, bytes->size, MSG_NOSIGNAL);
        if (sent <= 0)
            return stalled(stream, POLLOUT);
        bytes->bytes += sent;
        bytes->size -= (size_t)sent;
    }
    stream->events = POLLIN;
    return FTK_OK;
}

/* READ_BYTES exceeds a TLS record, so OpenSSL keeps back no data that poll would miss. */
ftk_status
net_stream_read(struct net_stream *stream, struct ftk_buffer *input)
{
    uint8_t *space = ftk_buffer_reserve(input, READ_BYTES);
    size_t size = input->capacity - input->size;
    ssize_t got;

    if (space == NULL)
        return ftk_buffer_status(input);
    if (stream->ssl != NULL && !net_tls_is_running())
        return net_tls_stopped();
    if (stream->ssl != NULL)
        ERR_clear_error();
    errno = 0;
    if (stream->ssl != NULL)
        got = SSL_read_ex(stream->ssl, space, size, &size) ? (ssize_t)size : 0;
    else
        got = recv(stream->fd, space, size, 0);
    if (got <= 0)
        return stalled(stream, POLLIN);
    input->size += (size_t)got;
    stream->events = POLLIN;
    return FTK_OK;
}

bool
net_stream_is_connected(const struct net_stream *stream)
{
    union net_endpoint other;

    return getpeername(stream->fd, &other.any, &(socklen_t){sizeof(other)}) == 0;
}

bool
net_stream_is_quiet(const struct net_stream *stream)
{
    char byte;

    return recv(stream->fd, &byte, 1, MSG_PEEK) < 0 && errno == EAGAIN;
}
