/* SPDX-License-Identifier: Apache-2.0 */
/* TLS key updates of a client's connection, against a server that echoes. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "ftk/thread.h"
#include "protocol/net/net_certificates.h"
#include "protocol/net/net_stream.h"
#include "tests/support/test.h"

enum { ROUNDS = 100, RECORDS_MAX = 10, LARGE_BYTES = 8 << 20, WAIT_MS = 60000 };

static struct server {
    struct ftk_thread thread;
    struct net_credentials credentials;
    char address[32];
    int listener;
    bool updates;               /* it updates its keys before each reply */
    unsigned requests, replies; /* key updates of the client: its own, and those that follow ours */
} server;

static void
update_count(int sent, int version, int type, const void *bytes, size_t size, SSL *ssl,
             void *context)
{
    const uint8_t *message = bytes;

    (void)version, (void)ssl, (void)context;
    if (!sent && type == SSL3_RT_HANDSHAKE && message[0] == SSL3_MT_KEY_UPDATE)
        ++*(message[size - 1] == SSL_KEY_UPDATE_REQUESTED ? &server.requests : &server.replies);
}

static void
serve(void *context)
{
    int fd = accept(server.listener, NULL, NULL);
    SSL *ssl = SSL_new(server.credentials.tls);
    char bytes[16384];
    size_t size;

    (void)context;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    SSL_set_fd(ssl, fd);
    SSL_set_msg_callback(ssl, update_count);
    net_tls_accept_from(ssl, NET_TLS_ANYONE);
    for (int n = 0; SSL_read_ex(ssl, bytes, sizeof(bytes), &size); n++) {
        if (server.updates)
            SSL_key_update(ssl, n % 2 ? SSL_KEY_UPDATE_REQUESTED : SSL_KEY_UPDATE_NOT_REQUESTED);
        if (bytes[0] != 0) /* zeros are only consumed */
            SSL_write_ex(ssl, bytes, size, &size);
    }
    SSL_free(ssl);
    close(fd);
}

static void
begin(bool server_updates)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof(address);
    struct net_identity ca, node;

    signal(SIGPIPE, SIG_IGN);
    net_tls_key_records_max = server_updates ? UINT32_MAX : RECORDS_MAX;
    server =
        (struct server){.listener = socket(AF_INET, SOCK_STREAM, 0), .updates = server_updates};
    REQUIRE_OK(net_identity_create(NULL, &(struct net_subject){"ca", NULL, 1}, &ca));
    REQUIRE_OK(net_identity_create(&ca, &(struct net_subject){"node", "127.0.0.1", 1}, &node));
    REQUIRE_OK(net_identity_write(&ca, test_path("ca")));
    REQUIRE_OK(net_identity_write(&node, test_path("node")));
    net_identity_release(&ca);
    net_identity_release(&node);
    REQUIRE_OK(net_tls_context(
        &(struct net_tls_files){test_path("ca.pem"), test_path("node.pem"), test_path("node.key")},
        &server.credentials.tls));
    REQUIRE(bind(server.listener, (struct sockaddr *)&address, size) == 0 &&
            listen(server.listener, 1) == 0 &&
            getsockname(server.listener, (struct sockaddr *)&address, &size) == 0);
    snprintf(server.address, sizeof(server.address), "127.0.0.1:%d", ntohs(address.sin_port));
    REQUIRE_OK(ftk_thread_start(&server.thread, "server", serve, NULL));
}

/* Each round has at least two records. */
static void
end(void)
{
    ftk_thread_join(&server.thread);
    close(server.listener);
    net_credentials_release(&server.credentials);
    if (server.updates)
        CHECK(server.requests == 0 && server.replies >= ROUNDS / 2 - 1);
    else
        CHECK(server.requests >= 2 * ROUNDS / RECORDS_MAX - 1);
}

static void
stream_send(struct net_stream *stream, struct ftk_span bytes)
{
    for (;;) {
        REQUIRE_OK(net_stream_write(stream, &bytes));
        if (bytes.size == 0)
            return;
        REQUIRE(poll(&(struct pollfd){stream->fd, stream->events, 0}, 1, WAIT_MS) == 1);
    }
}

/* The large write fills the socket, so updates fall due while a record is partly written. */
static void
stream_updates_keys(void)
{
    static uint8_t zeros[LARGE_BYTES];

    for (int server_updates = 0; server_updates < 2; server_updates++) {
        struct ftk_buffer input = {0};
        struct net_endpoints endpoints;
        struct net_stream stream;

        begin(server_updates);
        REQUIRE_OK(net_resolve(server.address, &endpoints));
        REQUIRE_OK(net_stream_open(&stream, endpoints.at, server.credentials.tls, server.address));
        if (!server_updates)
            stream_send(&stream, (struct ftk_span){zeros, sizeof(zeros)});
        for (size_t round = 1; round <= ROUNDS; round++) {
            stream_send(&stream, (struct ftk_span){&(uint8_t){(uint8_t)round}, 1});
            while (input.size < round) {
                REQUIRE(poll(&(struct pollfd){stream.fd, stream.events, 0}, 1, WAIT_MS) == 1);
                REQUIRE_OK(net_stream_read(&stream, &input));
            }
            CHECK(input.bytes != NULL && input.bytes[round - 1] == round);
        }
        net_stream_close(&stream);
        ftk_buffer_release(&input);
        end();
    }
}

TEST_MAIN("client_key_updates", TEST(stream_updates_keys))
