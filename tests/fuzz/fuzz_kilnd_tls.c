/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_kilnd_tls.c -- bytes from a stranger on a socket that requires a certificate.
 * The first byte sets the size of the pieces.  Nothing may reach the owner or leave in clear text.
 */
#include <openssl/ssl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "protocol/net/net_certificates.h"
#include "replication/host/kilnd_net_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char secret[] = "what the owner sends before the handshake has ended";

static void
on_receive(void *owner, struct ftk_span bytes)
{
    FTK_ASSERT(owner == NULL && bytes.size == 0);
}

static struct kilnd_net *
net_open(void)
{
    static uv_loop_t loop;
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    struct net_identity own;
    struct kilnd_net *net;

    FTK_ASSERT(uv_loop_init(&loop) == 0 && context != NULL);
    FTK_ASSERT(net_identity_create(NULL, &(struct net_subject){"own", NULL, 1}, &own) == FTK_OK);
    FTK_ASSERT(SSL_CTX_use_cert_and_key(context, own.certificate, own.key, NULL, 1) &&
               SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION));
    net_identity_release(&own);
    FTK_ASSERT(kilnd_net_open(&(struct kilnd_net_options){.loop = &loop}, &net) == FTK_OK);
    kilnd_net_tls_set(net, context);
    return net;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct kilnd_service service = {
        .receive = on_receive, .tls = true, .tls_accepts = NET_TLS_NODES};
    static struct kilnd_net *net;
    static char reply[1 << 16];
    struct kilnd_socket *socket;
    ssize_t reply_size;
    int pair[2];

    if (size == 0)
        return 0;
    net = net != NULL ? net : net_open();
    socket = net__socket_new(net, &service);
    FTK_ASSERT(socket != NULL && socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) == 0);
    socket->state = SOCKET_OPEN;
    socket->descriptor = pair[0];
    socket->unheard = true;
    net__tls_begin(socket, NULL);
    kilnd_socket_send(socket, (struct ftk_span){(const uint8_t *)secret, sizeof(secret)});
    net->read_bytes = NET_READ_BYTES;
    for (size_t at = 1, piece; at < size && socket->state == SOCKET_OPEN; at += piece) {
        piece = 1 + (size_t)data[0] * data[0];
        piece = piece < size - at ? piece : size - at;
        FTK_ASSERT(write(pair[1], data + at, piece) == (ssize_t)piece);
        net->handshake_steps = 1;
        net__socket_event(socket, EPOLLIN);
    }
    FTK_ASSERT(socket->state == SOCKET_FAILED || net__tls_held(socket) == sizeof(secret));
    reply_size = read(pair[1], reply, sizeof(reply));
    FTK_ASSERT(reply_size <= 0 || !memmem(reply, (size_t)reply_size, secret, sizeof(secret)));
    kilnd_socket_close(socket, false);
    kilnd_net_round(net, 0);
    close(pair[1]);
    FTK_ASSERT(net->held == 0 && net->sealed.output.size == 0);
    return 0;
}
