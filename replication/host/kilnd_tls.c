/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_tls.c -- TLS on a socket (rule 9).
 *
 * OpenSSL never touches the descriptor.  It reads the bytes of one recv from net->sealed.input, and
 * writes records to net->sealed.output, which one send takes.  The socket's queue holds ciphertext.
 */
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>

#include "ftk/mem.h"
#include "replication/host/kilnd_net_internal.h"

enum {
    HANDSHAKE_MS = 10000,
    HANDSHAKES_MAX = 1024,          /* in progress; beyond that the oldest fails */
    HANDSHAKE_BYTES_MAX = 48 << 10, /* received in one handshake */
    SEAL_BYTES = 256 << 10,         /* of plaintext for one send */
    COMPLAINT_MS = 10000,           /* before a log line may be repeated */
    EXPIRY_WARNING_DAYS = 30,
    EXPIRY_CHECK_MS = 86400000,
    RECORD_HANDSHAKE = 0x16, /* the first byte of a TLS connection */
    RECORD_ENCRYPTED = 0x17, /* that of every record after the handshake */
};

struct net_tls {
    SSL *ssl;
    bool established;
    bool ahead;             /* the first byte of the next record has been sent */
    uint64_t generation;    /* of the context that last accepted the other end's certificate */
    size_t handshake_bytes; /* received so far */
    struct ftk_buffer held; /* plaintext that waits for the end of the handshake */
};

/* ---- the context ---- */

static int
bio_read(BIO *bio, char *bytes, size_t size, size_t *done_out)
{
    struct ftk_span *input = &((struct net_sealed *)BIO_get_data(bio))->input;

    BIO_clear_retry_flags(bio);
    *done_out = size < input->size ? size : input->size;
    if (*done_out == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(bytes, input->bytes, *done_out);
    *input = (struct ftk_span){input->bytes + *done_out, input->size - *done_out};
    return 1;
}

static int
bio_write(BIO *bio, const char *bytes, size_t size, size_t *done_out)
{
    struct ftk_buffer *output = &((struct net_sealed *)BIO_get_data(bio))->output;

    ftk_buffer_add(output, bytes, size);
    *done_out = size;
    return !output->failed;
}

static long
bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

void
kilnd_net_tls_set(struct kilnd_net *net, SSL_CTX *context)
{
    SSL_CTX_free(atomic_exchange(&net->tls_next, context));
}

SSL_CTX *
kilnd_net_tls(struct kilnd_net *net)
{
    if (atomic_load_explicit(&net->tls_next, memory_order_relaxed) != NULL) {
        SSL_CTX_free(net->tls);
        net->tls = atomic_exchange(&net->tls_next, NULL);
        net->tls_generation++;
        net->tls_check_ms = 0;
    }
    return net->tls;
}

/* An invalid certificate does not prevent a start, because the clock may be what is wrong. */
void
net__tls_round(struct kilnd_net *net, uint64_t now_ms)
{
    SSL_CTX *context = kilnd_net_tls(net);
    struct net_tls_expiry expiry;

    if (context == NULL || now_ms < net->tls_check_ms)
        return;
    net->tls_check_ms = now_ms + EXPIRY_CHECK_MS;
    if (net_tls_check_node(context, &expiry) != FTK_OK)
        ftk_log(net->options.log, FTK_LOG_WARNING, "%s; other nodes will refuse it",
                ftk_error_last()->text);
    else if (expiry.days < EXPIRY_WARNING_DAYS)
        ftk_log(net->options.log, FTK_LOG_WARNING,
                "%sthis node's TLS certificate expires at %s, and new connections will then fail: "
                "replace %s and reload",
                expiry.is_ca ? "the CA of " : "", expiry.date, expiry.is_ca ? "the CA" : "it");
    net->tls_end_s = expiry.end_s;
}

int64_t
kilnd_net_tls_end(struct kilnd_net *net)
{
    net__tls_round(net, net__now_ms());
    return net->tls_end_s;
}

static BIO *
bio_new(struct kilnd_net *net)
{
    BIO *bio;

    if (net->bio_method == NULL &&
        (net->bio_method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "kiln")) != NULL) {
        BIO_meth_set_read_ex(net->bio_method, bio_read);
        BIO_meth_set_write_ex(net->bio_method, bio_write);
        BIO_meth_set_ctrl(net->bio_method, bio_control);
    }
    bio = net->bio_method != NULL ? BIO_new(net->bio_method) : NULL;
    if (bio != NULL)
        BIO_set_data(bio, &net->sealed);
    return bio;
}

void
net__tls_close(struct kilnd_net *net)
{
    SSL_CTX_free(kilnd_net_tls(net));
    BIO_meth_free(net->bio_method);
    ftk_buffer_release(&net->sealed.output);
}

/* ---- refusals ---- */

/* A repeated reason is logged once in COMPLAINT_MS, and a flood of different ones is dropped. */
static bool
may_complain(struct kilnd_net *net, const char *reason)
{
    struct net_complaint *free_slot = NULL;
    uint64_t now_ms = net__now_ms();

    for (struct net_complaint *at = net->complaints; at < net->complaints + NET_COMPLAINTS; at++) {
        if (now_ms >= at->until_ms)
            free_slot = at;
        else if (strcmp(at->reason, reason) == 0)
            return false;
    }
    if (free_slot == NULL)
        return false;
    free_slot->until_ms = now_ms + COMPLAINT_MS;
    snprintf(free_slot->reason, sizeof(free_slot->reason), "%s", reason);
    return true;
}

/* The bytes of `records` that are still to be sent. */
static struct ftk_span
unsent(struct kilnd_socket *socket, struct ftk_span records)
{
    if (socket->tls == NULL || !socket->tls->ahead || records.size == 0)
        return records;
    FTK_ASSERT(records.bytes[0] == RECORD_ENCRYPTED);
    socket->tls->ahead = false;
    return (struct ftk_span){records.bytes + 1, records.size - 1};
}

/* `farewell` is the last that the other end gets; it says why. */
static void
refuse(struct kilnd_socket *socket, struct ftk_span farewell, const char *reason)
{
    struct sockaddr_storage name = {0};
    char address[MEMBERS_ADDRESS_MAX] = "an unknown address";

    if (may_complain(socket->net, reason)) {
        if (getpeername(socket->descriptor, (struct sockaddr *)&name, &(socklen_t){sizeof(name)}) ==
            0)
            kilnd_sockaddr_text(&name, address);
        ftk_log(socket->net->options.log, FTK_LOG_WARNING, "%s connection with %s failed: %s",
                socket->service->clients ? "a client" : "a peer", address, reason);
    }
    if (socket->descriptor >= 0 && socket->queued == 0 && farewell.size > 0)
        send(socket->descriptor, farewell.bytes, farewell.size, MSG_NOSIGNAL);
    ftk_buffer_clear(&socket->net->sealed.output);
    if (ftk_strdup(reason, &socket->reason) != FTK_OK)
        socket->reason = NULL;
    net__socket_fail(socket, UV_EPROTO);
}

static void
refuse_as_openssl(struct kilnd_socket *socket)
{
    char reason[NET_TLS_REASON_MAX];

    net_tls_explain(socket->tls->ssl, reason);
    refuse(socket, unsent(socket, ftk_buffer_span(&socket->net->sealed.output)), reason);
}

bool
net__tls_first_bytes_fit(struct kilnd_socket *socket, struct ftk_span bytes)
{
    static const char plain[] = "-ERR this port does not use TLS\r\n";
    bool is_tls = bytes.size >= 3 && bytes.bytes[0] == RECORD_HANDSHAKE && bytes.bytes[1] == 3 &&
                  bytes.bytes[2] >= 1 && bytes.bytes[2] <= 3;

    if (socket->tls == NULL && is_tls)
        refuse(socket, (struct ftk_span){(const uint8_t *)plain, sizeof(plain) - 1},
               "the other end uses TLS, and this port does not");
    else if (socket->tls != NULL && !is_tls &&
             (bytes.size >= 3 || bytes.bytes[0] != RECORD_HANDSHAKE))
        refuse(socket, socket->service->tls_required, "TLS: the other end does not use TLS");
    return socket->descriptor >= 0;
}

/* ---- output ---- */

/* Returns false if the socket has failed. */
static bool
sealed_send(struct kilnd_socket *socket)
{
    struct ftk_buffer *output = &socket->net->sealed.output;

    net__socket_put(socket, unsent(socket, ftk_buffer_span(output)));
    ftk_buffer_clear(output);
    return socket->tls != NULL;
}

void
net__tls_send(struct kilnd_socket *socket, struct ftk_span bytes)
{
    if (!socket->tls->established) {
        ftk_buffer_add(&socket->tls->held, bytes.bytes, bytes.size);
        if (socket->tls->held.failed)
            net__socket_fail(socket, UV_ENOMEM);
        return;
    }
    for (size_t done = 0, size; done < bytes.size; done += size) {
        size = bytes.size - done < SEAL_BYTES ? bytes.size - done : SEAL_BYTES;
        if (!net_tls_write(socket->tls->ssl, bytes.bytes + done, size, &size)) {
            refuse_as_openssl(socket);
            return;
        }
        if (!sealed_send(socket))
            return;
    }
}

/* Queued output reveals a closed socket by itself. */
void
net__tls_send_ahead(struct kilnd_socket *socket)
{
    static const uint8_t first = RECORD_ENCRYPTED;
    struct net_tls *tls = socket->tls;

    if (tls->established && !tls->ahead && socket->queued == 0)
        tls->ahead = send(socket->descriptor, &first, 1, MSG_NOSIGNAL) == 1;
}

size_t
net__tls_held(const struct kilnd_socket *socket)
{
    return socket->tls != NULL ? socket->tls->held.size : 0;
}

void
net__tls_shut_down(struct kilnd_socket *socket)
{
    struct ftk_buffer *output = &socket->net->sealed.output;
    struct ftk_span alert;

    if (!socket->tls->established)
        return;
    SSL_shutdown(socket->tls->ssl);
    ERR_clear_error();
    alert = unsent(socket, ftk_buffer_span(output));
    if (alert.size > 0)
        send(socket->descriptor, alert.bytes, alert.size, MSG_NOSIGNAL);
    ftk_buffer_clear(output);
    socket->output_ended = true;
}

/* ---- the handshake ---- */

bool
net__tls_is_shaking(const struct kilnd_socket *socket)
{
    return socket->tls != NULL && !socket->tls->established;
}

static void
established(struct kilnd_socket *socket)
{
    struct ftk_buffer held = socket->tls->held;

    socket->tls->established = true;
    socket->tls->held = (struct ftk_buffer){0};
    if (socket->list == &socket->net->shaking)
        net__list_leave(socket);
    if (held.size > 0) {
        net__tls_send(socket, ftk_buffer_span(&held));
        if (socket->tls != NULL && socket->queued == 0)
            net__socket_drained(socket);
    }
    ftk_buffer_release(&held);
}

static void
handshake_step(struct kilnd_socket *socket)
{
    struct net_tls *tls = socket->tls;
    int result;

    tls->handshake_bytes += socket->net->sealed.input.size;
    result = SSL_do_handshake(tls->ssl);
    if (result != 1 && SSL_get_error(tls->ssl, result) != SSL_ERROR_WANT_READ)
        refuse_as_openssl(socket);
    else if (result != 1 && tls->handshake_bytes > HANDSHAKE_BYTES_MAX)
        refuse(socket, (struct ftk_span){0}, "TLS: the handshake is too large");
    else if (sealed_send(socket) && result == 1)
        established(socket);
}

void
net__tls_expire(struct kilnd_socket *socket)
{
    refuse(socket, (struct ftk_span){0}, "TLS: the handshake was not completed in time");
}

void
net__tls_begin(struct kilnd_socket *socket, const char *host)
{
    struct kilnd_net *net = socket->net;
    SSL_CTX *context = kilnd_net_tls(net);
    BIO *bio = NULL;
    SSL *ssl;

    FTK_ASSERT(context != NULL);
    ERR_clear_error();
    if (FTK_NEW(&socket->tls) != FTK_OK || (ssl = socket->tls->ssl = SSL_new(context)) == NULL ||
        (host != NULL && !net_tls_connect_to(ssl, host)) || (bio = bio_new(net)) == NULL) {
        net__socket_fail(socket, UV_ENOMEM);
        return;
    }
    SSL_set_bio(ssl, bio, bio);
    if (host != NULL && socket->service->tls_accepts == NET_TLS_NODES)
        net_tls_require_node(ssl); /* its answer can stop this node for good */
    if (socket->service->clients)
        SSL_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS);
    socket->tls->generation = net->tls_generation;
    socket->until_ms = net__now_ms() + HANDSHAKE_MS;
    net__list_add(&net->shaking, socket);
    if (net->shaking.count > HANDSHAKES_MAX)
        net__tls_expire(net->shaking.first);
    if (host != NULL)
        handshake_step(socket);
    else
        net_tls_accept_from(ssl, socket->service->tls_accepts);
}

void
net__tls_end(struct kilnd_socket *socket)
{
    if (socket->tls == NULL)
        return;
    SSL_free(socket->tls->ssl);
    ftk_buffer_release(&socket->tls->held);
    ftk_free(socket->tls);
    socket->tls = NULL;
}

SSL *
net__tls_lend(const struct kilnd_socket *socket, struct net_sealed *sealed)
{
    if (socket->tls == NULL)
        return NULL;
    FTK_ASSERT(socket->tls->established && !socket->tls->ahead);
    BIO_set_data(SSL_get_rbio(socket->tls->ssl), sealed);
    return socket->tls->ssl;
}

/* ---- input ---- */

/* After a reload, a connection continues only if the new CA accepts the other end. */
static void
trust_renew(struct kilnd_socket *socket)
{
    SSL_CTX *context = kilnd_net_tls(socket->net);
    char reason[NET_TLS_REASON_MAX];

    if (socket->tls->generation == socket->net->tls_generation)
        return;
    socket->tls->generation = socket->net->tls_generation;
    if (!net_tls_still_trusts(context, socket->tls->ssl, reason))
        refuse(socket, (struct ftk_span){0}, reason);
}

/* Read until OpenSSL holds no complete record, because such a record would cause no event. */
static size_t
records_open(struct kilnd_socket *socket, bool *ended_out)
{
    struct kilnd_net *net = socket->net;
    size_t size = 0, done;
    int error;

    while (SSL_read_ex(socket->tls->ssl, net->plain + size, sizeof(net->plain) - size, &done)) {
        size += done;
        FTK_ASSERT(size < sizeof(net->plain));
        if (net->sealed.input.size == 0 && SSL_pending(socket->tls->ssl) == 0)
            return size;
    }
    error = SSL_get_error(socket->tls->ssl, 0);
    *ended_out = error == SSL_ERROR_ZERO_RETURN;
    if (error != SSL_ERROR_WANT_READ && !*ended_out)
        refuse_as_openssl(socket);
    return size;
}

struct ftk_span
net__tls_receive(struct kilnd_socket *socket, struct ftk_span sealed, bool *ended_out)
{
    struct kilnd_net *net = socket->net;
    size_t size = 0;

    *ended_out = false;
    if (socket->output_ended) /* it lingers, and only discards its input */
        return (struct ftk_span){0};
    net->sealed.input = sealed;
    ERR_clear_error();
    if (!socket->tls->established)
        handshake_step(socket);
    if (socket->tls != NULL && socket->tls->established)
        trust_renew(socket);
    if (socket->tls != NULL && socket->tls->established && !socket->output_ended)
        size = records_open(socket, ended_out);
    if (socket->tls != NULL && net->sealed.output.size > 0)
        sealed_send(socket);
    net->sealed.input = (struct ftk_span){0};
    return (struct ftk_span){net->plain, socket->tls != NULL ? size : 0};
}
