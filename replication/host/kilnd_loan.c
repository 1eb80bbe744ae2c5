/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_loan.c -- see kilnd_loan.h. */
#include "replication/host/kilnd_loan.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/epoll.h>

#include "replication/host/kilnd_net_internal.h"

enum { READ_BYTES = 32 << 10 };

/* ---- the loop ---- */

void
kilnd_loan_init(struct kilnd_loan *loan)
{
    *loan = (struct kilnd_loan){0};
    ftk_mutex_init(&loan->mutex);
}

void
kilnd_loan_release(struct kilnd_loan *loan)
{
    FTK_ASSERT(loan->socket == NULL && loan->unread.bytes == NULL);
    ftk_mutex_release(&loan->mutex);
}

void
kilnd_loan_begin(struct kilnd_loan *loan, struct kilnd_socket *socket)
{
    FTK_ASSERT(loan->socket == NULL && socket->loan == NULL && socket->service->clients);
    if (socket->state != SOCKET_OPEN || socket->events != EPOLLIN || socket->list != NULL ||
        socket->net->muted)
        return;
    FTK_ASSERT(kilnd_socket_queued(socket) == 0 && socket->unread.size == 0);
    ftk_mutex_lock(&loan->mutex);
    loan->socket = socket;
    loan->descriptor = socket->descriptor;
    loan->poller = socket->net->pollers[true].descriptor;
    loan->ssl = net__tls_lend(socket, &loan->sealed);
    loan->listens = false;
    loan->error = 0;
    ftk_mutex_unlock(&loan->mutex);
    socket->loan = loan;
}

void
net__loan_end(struct kilnd_socket *socket)
{
    struct kilnd_loan *loan = socket->loan;

    if (loan == NULL)
        return;
    FTK_ASSERT(loan->socket == socket && socket->state == SOCKET_OPEN && socket->list == NULL);
    ftk_mutex_lock(&loan->mutex);
    loan->socket = NULL;
    ftk_mutex_unlock(&loan->mutex);
    socket->loan = NULL;
    socket->events = loan->listens ? 0 : EPOLLIN;
    (void)net__tls_lend(socket, &socket->net->sealed);
    if (loan->error == 0 && loan->unread.size > 0) {
        socket->unread = loan->unread;
        loan->unread = (struct ftk_buffer){0};
        net__list_add(&socket->net->returned, socket);
    }
    if (loan->error != 0)
        net__socket_fail(socket, loan->error);
    else
        net__socket_put(socket, ftk_buffer_span(&loan->sealed.output));
    net__socket_watch(socket);
    ftk_buffer_release(&loan->sealed.output);
    ftk_buffer_release(&loan->unread);
}

void
kilnd_loan_end(struct kilnd_loan *loan)
{
    if (loan->socket != NULL)
        net__loan_end(loan->socket);
}

void
net__unread_deliver(struct kilnd_socket *socket)
{
    if (socket->list != &socket->net->returned)
        return;
    FTK_ASSERT(socket->state == SOCKET_OPEN && socket->unread.size > 0);
    net__list_leave(socket);
    socket->service->receive(socket->owner, ftk_buffer_span(&socket->unread));
    ftk_buffer_release(&socket->unread);
}

/* ---- the borrower; the static functions need the mutex, and a loan that lasts ---- */

static bool
needs_loop(const struct kilnd_loan *loan)
{
    return loan->error != 0 || loan->unread.size > 0 || loan->sealed.output.size > 0;
}

/* If the poller cannot take the descriptor back, net__loan_end tries again. */
static void
listening_set(struct kilnd_loan *loan, bool listens)
{
    struct epoll_event event = {EPOLLIN, {.ptr = loan->socket}};
    int operation = listens ? EPOLL_CTL_DEL : EPOLL_CTL_ADD;

    if (listens != loan->listens &&
        epoll_ctl(loan->poller, operation, loan->descriptor, &event) == 0)
        loan->listens = listens;
}

/* Returns how many the kernel has taken. */
static size_t
wire_send(struct kilnd_loan *loan, struct ftk_span bytes)
{
    ssize_t done = send(loan->descriptor, bytes.bytes, bytes.size, MSG_NOSIGNAL);

    if (done < 0 && errno != EAGAIN)
        loan->error = uv_translate_sys_error(errno);
    return done > 0 ? (size_t)done : 0;
}

static void
output_send(struct kilnd_loan *loan, struct ftk_span bytes)
{
    struct ftk_buffer *output = &loan->sealed.output;
    size_t done = 0;

    if (loan->ssl == NULL) {
        done = output->size == 0 ? wire_send(loan, bytes) : 0;
        ftk_buffer_add(output, bytes.bytes + done, bytes.size - done);
    } else {
        ERR_clear_error();
        if (net_tls_write(loan->ssl, bytes.bytes, bytes.size, &done) && done == bytes.size)
            ftk_buffer_consume(output, wire_send(loan, ftk_buffer_span(output)));
        else
            loan->error = UV_EPROTO;
    }
    if (output->failed)
        loan->error = UV_ENOMEM;
}

bool
kilnd_loan_send(struct kilnd_loan *loan, struct ftk_span bytes, bool listens)
{
    bool lasts;

    ftk_mutex_lock(&loan->mutex);
    if ((lasts = loan->socket != NULL)) {
        listening_set(loan, listens); /* first, because the client may answer at once */
        output_send(loan, bytes);
    }
    ftk_mutex_unlock(&loan->mutex);
    return lasts;
}

/* Decrypt every complete record, because one that stayed in OpenSSL would cause no event.  A client
 * that closes TLS in the middle of its work has gone. */
static void
records_open(struct kilnd_loan *loan, struct ftk_span records)
{
    uint8_t *space;
    size_t size;

    loan->sealed.input = records;
    ERR_clear_error();
    while (loan->error == 0 && (loan->sealed.input.size > 0 || SSL_pending(loan->ssl) > 0)) {
        if ((space = ftk_buffer_reserve(&loan->unread, NET_RECORD_BYTES)) == NULL)
            loan->error = UV_ENOMEM;
        else if (SSL_read_ex(loan->ssl, space, NET_RECORD_BYTES, &size))
            loan->unread.size += size;
        else if (SSL_get_error(loan->ssl, 0) != SSL_ERROR_WANT_READ)
            loan->error = UV_EPROTO;
    }
    loan->sealed.input = (struct ftk_span){0};
}

/* The loop finds the end of the input by itself. */
static bool
input_offer(struct kilnd_loan *loan, bool (*accept)(void *context, struct ftk_span bytes),
            void *context)
{
    uint8_t bytes[READ_BYTES];
    ssize_t done = recv(loan->descriptor, bytes, sizeof(bytes), 0);
    struct ftk_span input = {bytes, done > 0 ? (size_t)done : 0};

    if (done < 0 && errno != EAGAIN)
        loan->error = uv_translate_sys_error(errno);
    if (loan->ssl != NULL) {
        records_open(loan, input);
        input = ftk_buffer_span(&loan->unread);
    }
    if (loan->error == 0 && input.size > 0 && accept(context, input)) {
        ftk_buffer_clear(&loan->unread);
        return true;
    }
    if (loan->ssl == NULL)
        ftk_buffer_add(&loan->unread, input.bytes, input.size);
    if (loan->unread.failed)
        loan->error = UV_ENOMEM;
    return false;
}

bool
kilnd_loan_receive(struct kilnd_loan *loan, uint32_t wait_ms, struct ftk_spin_poll *spin,
                   bool (*accept)(void *context, struct ftk_span bytes), void *context)
{
    struct pollfd event = {.events = POLLIN};
    bool accepted = false;

    ftk_mutex_lock(&loan->mutex);
    if (loan->socket != NULL && loan->listens && !needs_loop(loan)) {
        event.fd = loan->descriptor;
        ftk_mutex_unlock(&loan->mutex);
        (void)ftk_spin_poll(spin, &event, (int)wait_ms); /* harmless if it is closed meanwhile */
        ftk_mutex_lock(&loan->mutex);
    }
    if (loan->socket != NULL && event.revents != 0)
        accepted = input_offer(loan, accept, context);
    if (loan->socket != NULL && !accepted)
        listening_set(loan, false);
    ftk_mutex_unlock(&loan->mutex);
    return accepted;
}

bool
kilnd_loan_is_calm(struct kilnd_loan *loan)
{
    bool is_calm;

    ftk_mutex_lock(&loan->mutex);
    is_calm = loan->socket != NULL && !loan->listens && !needs_loop(loan);
    ftk_mutex_unlock(&loan->mutex);
    return is_calm;
}
