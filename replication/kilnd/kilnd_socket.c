/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/kilnd/kilnd_socket.c -- the bytes of a connection, and its end.
 *
 * libuv only says when a descriptor is ready.  Its streams would read one socket up to 32 times in
 * a row and want a request for each write; here a socket is read once in a round (rule 3), and its
 * queue is one buffer.
 */
#include <errno.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/kilnd/kilnd_net_internal.h"

#define LAST_READS_MAX 32 /* times NET_READ_BYTES: more than a system keeps for one socket */

uint64_t
net__now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

/* ---- the wire: every byte of a connection passes here, so this is where TLS belongs ---------- */

/* Bytes that were read into net->input, UV_EOF, UV_EAGAIN, or another error of libuv. */
static ssize_t
wire_read(struct kilnd_socket *socket, size_t size)
{
    ssize_t done = recv(socket->descriptor, socket->net->input, size, 0);

    return done > 0 ? done : done == 0 ? UV_EOF : uv_translate_sys_error(errno);
}

/* Bytes that were taken, perhaps none, or an error of libuv. */
static ssize_t
wire_write(struct kilnd_socket *socket, struct ftk_span bytes)
{
    ssize_t done = send(socket->descriptor, bytes.bytes, bytes.size, MSG_NOSIGNAL);

    return done >= 0 ? done : errno == EAGAIN ? 0 : uv_translate_sys_error(errno);
}

static void
wire_end(struct kilnd_socket *socket)
{
    shutdown(socket->descriptor, SHUT_WR);
}

/* ---- life ------------------------------------------------------------------------------------ */

static void
list_add(struct socket_list *list, struct kilnd_socket *socket)
{
    FTK_ASSERT(socket->list == NULL);
    socket->list = list;
    socket->previous = list->last;
    socket->next = NULL;
    *(list->last != NULL ? &list->last->next : &list->first) = socket;
    list->last = socket;
    list->count++;
}

static void
list_leave(struct kilnd_socket *socket)
{
    struct socket_list *list = socket->list;

    if (list == NULL)
        return;
    *(socket->previous != NULL ? &socket->previous->next : &list->first) = socket->next;
    *(socket->next != NULL ? &socket->next->previous : &list->last) = socket->previous;
    list->count--;
    socket->list = NULL;
}

struct kilnd_socket *
net__socket_new(struct kilnd_net *net, const struct kilnd_service *service)
{
    struct kilnd_socket *socket;

    if (FTK_NEW(&socket) != FTK_OK)
        return NULL;
    socket->net = net;
    socket->service = service;
    socket->descriptor = -1;
    net->held++;
    return socket;
}

void
net__socket_settle(struct kilnd_socket *socket)
{
    if (socket->state != SOCKET_GONE || socket->polled || socket->dial != NULL)
        return;
    FTK_ASSERT(socket->list == NULL && socket->descriptor < 0 && socket->net->held > 0);
    socket->net->held--;
    ftk_free(socket);
}

int
net__socket_attach(struct kilnd_socket *socket, int descriptor)
{
    int error;

    FTK_ASSERT(!socket->polled && socket->descriptor < 0);
    error = uv_poll_init_socket(socket->net->options.loop, &socket->poll, descriptor);
    if (error != 0) {
        close(descriptor);
        return error;
    }
    socket->poll.data = socket;
    socket->polled = true;
    socket->descriptor = descriptor;
    socket->events = 0;
    return 0;
}

static void
on_poll_closed(uv_handle_t *poll)
{
    struct kilnd_socket *socket = poll->data;

    socket->polled = false;
    if (socket->state == SOCKET_DIALING)
        net__dial_next(socket);
    else
        net__socket_settle(socket);
}

void
net__socket_detach(struct kilnd_socket *socket)
{
    if (socket->descriptor < 0)
        return;
    uv_close((uv_handle_t *)&socket->poll, on_poll_closed);
    close(socket->descriptor);
    socket->descriptor = -1;
}

static void
output_release(struct kilnd_socket *socket)
{
    ftk_buffer_release(&socket->output);
    socket->output_sent = 0;
}

static void
connection_end(struct kilnd_socket *socket, enum socket_state state)
{
    socket->state = state;
    list_leave(socket);
    net__dial_end(socket);
    net__socket_detach(socket);
    output_release(socket);
}

static void
socket_drop(struct kilnd_socket *socket)
{
    connection_end(socket, SOCKET_GONE);
    net__socket_settle(socket);
}

/* A socket that had a descriptor is not freed before the end of the round. */
void
net__socket_fail(struct kilnd_socket *socket, int error)
{
    FTK_ASSERT(socket->state != SOCKET_FAILED && socket->state != SOCKET_GONE && error < 0);
    if (socket->state == SOCKET_LINGERING) {
        socket_drop(socket);
        return;
    }
    connection_end(socket, SOCKET_FAILED);
    socket->error = error;
    list_add(&socket->net->failed, socket);
}

/* ---- output ---------------------------------------------------------------------------------- */

size_t
kilnd_socket_queued(const struct kilnd_socket *socket)
{
    return socket->output.size - socket->output_sent;
}

void
kilnd_socket_send(struct kilnd_socket *socket, struct ftk_span bytes)
{
    ssize_t done = 0;

    FTK_ASSERT(socket->state < SOCKET_LINGERING);
    if (socket->state == SOCKET_FAILED || bytes.size == 0)
        return;
    if (socket->state == SOCKET_OPEN && kilnd_socket_queued(socket) == 0)
        done = wire_write(socket, bytes);
    if (done < 0) {
        net__socket_fail(socket, (int)done);
    } else if ((size_t)done < bytes.size) {
        ftk_buffer_add(&socket->output, bytes.bytes + done, bytes.size - (size_t)done);
        if (socket->output.failed)
            net__socket_fail(socket, UV_ENOMEM);
        net__socket_watch(socket);
    }
}

/* A lingering socket has sent all. */
static void
output_end(struct kilnd_socket *socket)
{
    if (socket->input_ended)
        socket_drop(socket);
    else
        wire_end(socket);
}

static void
output_continue(struct kilnd_socket *socket)
{
    ssize_t done = wire_write(socket, (struct ftk_span){socket->output.bytes + socket->output_sent,
                                                        kilnd_socket_queued(socket)});

    if (done < 0) {
        net__socket_fail(socket, (int)done);
        return;
    }
    socket->output_sent += (size_t)done;
    if (kilnd_socket_queued(socket) == 0) {
        output_release(socket);
        if (socket->state == SOCKET_LINGERING)
            output_end(socket);
        else if (socket->service->drained != NULL)
            socket->service->drained(socket->owner);
    } else if (socket->output_sent >= kilnd_socket_queued(socket)) {
        /* No more bytes are moved than have been sent. */
        ftk_buffer_consume(&socket->output, socket->output_sent);
        socket->output_sent = 0;
    }
}

/* ---- input ----------------------------------------------------------------------------------- */

static bool
input_is_wanted(const struct kilnd_socket *socket)
{
    return !socket->input_ended &&
           (socket->state == SOCKET_LINGERING || (socket->state == SOCKET_OPEN && !socket->paused));
}

static void
input_end(struct kilnd_socket *socket)
{
    socket->input_ended = true;
    if (socket->state == SOCKET_LINGERING) {
        if (kilnd_socket_queued(socket) == 0)
            socket_drop(socket);
    } else if (socket->service->clients) {
        socket->service->ended(socket->owner, false, "closed by the other end");
    } else {
        net__socket_fail(socket, UV_EOF);
    }
}

/* One read.  true: it has brought bytes. */
static bool
input_continue(struct kilnd_socket *socket)
{
    struct kilnd_net *net = socket->net;
    bool client = socket->service->clients && socket->state == SOCKET_OPEN;
    ssize_t done;

    if (client && net->muted) {
        socket->paused = true;
        return false;
    }
    net->client_reads += client;
    done = wire_read(socket, client ? net->client_read_bytes : NET_READ_BYTES);
    if (done == UV_EOF)
        input_end(socket);
    else if (done < 0 && done != UV_EAGAIN)
        net__socket_fail(socket, (int)done);
    else if (done > 0 && socket->state == SOCKET_OPEN)
        socket->service->receive(socket->owner, (struct ftk_span){net->input, (size_t)done});
    return done > 0;
}

static void
input_exhaust(struct kilnd_socket *socket)
{
    for (int i = 0; i < LAST_READS_MAX && input_is_wanted(socket) && input_continue(socket); i++)
        continue;
}

/* ---- events ---------------------------------------------------------------------------------- */

/* What a peer has sent before its reset may be the reason for it, and can still be read. */
static void
on_broken(struct kilnd_socket *socket)
{
    int error = 0;

    getsockopt(socket->descriptor, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof(error)});
    if (!socket->service->clients)
        input_exhaust(socket);
    if (socket->descriptor >= 0)
        net__socket_fail(socket, error != 0 ? uv_translate_sys_error(error) : UV_ECONNRESET);
}

static void
on_event(uv_poll_t *poll, int status, int events)
{
    struct kilnd_socket *socket = poll->data;

    if (socket->state == SOCKET_DIALING && !net__dial_connected(socket))
        return;
    if (status < 0) {
        on_broken(socket);
        return;
    }
    if ((events & UV_READABLE) && input_is_wanted(socket) && socket->round != socket->net->round) {
        socket->round = socket->net->round;
        input_continue(socket);
    }
    if ((events & UV_WRITABLE) && kilnd_socket_queued(socket) > 0)
        output_continue(socket);
    net__socket_watch(socket);
}

void
net__socket_watch(struct kilnd_socket *socket)
{
    bool writes = socket->state == SOCKET_DIALING || kilnd_socket_queued(socket) > 0;
    int events = (input_is_wanted(socket) ? UV_READABLE : 0) | (writes ? UV_WRITABLE : 0), error;

    if (socket->descriptor < 0 || events == socket->events)
        return;
    socket->events = events;
    error =
        events != 0 ? uv_poll_start(&socket->poll, events, on_event) : uv_poll_stop(&socket->poll);
    FTK_ASSERT(error == 0);
}

void
kilnd_socket_pause(struct kilnd_socket *socket, bool paused)
{
    FTK_ASSERT(socket->state < SOCKET_LINGERING);
    socket->paused = paused;
    net__socket_watch(socket);
}

/* ---- closing --------------------------------------------------------------------------------- */

/* With unread input the close would be a reset, which throws away what the system has still to
 * send. */
static void
linger_end(struct kilnd_socket *socket)
{
    FTK_ASSERT(socket != NULL && socket->state == SOCKET_LINGERING);
    input_exhaust(socket);
    if (socket->state == SOCKET_LINGERING)
        socket_drop(socket);
}

void
kilnd_socket_close(struct kilnd_socket *socket, bool flush)
{
    struct kilnd_net *net = socket->net;

    FTK_ASSERT(socket->state < SOCKET_LINGERING);
    if (socket == &net->nowhere)
        return;
    if (!flush || socket->state != SOCKET_OPEN) {
        socket_drop(socket);
        return;
    }
    socket->state = SOCKET_LINGERING;
    socket->owner = NULL;
    socket->until_ms = net__now_ms() + net->options.linger_ms;
    list_add(&net->lingering, socket);
    if (kilnd_socket_queued(socket) == 0)
        output_end(socket);
    net__socket_watch(socket);
    if (net->lingering.count > net->options.lingering_max) {
        /* The oldest that has sent all, if there is one. */
        for (socket = net->lingering.first; socket != NULL && kilnd_socket_queued(socket) > 0;)
            socket = socket->next;
        linger_end(socket != NULL ? socket : net->lingering.first);
    }
}

void
net__sockets_round(struct kilnd_net *net, uint64_t now_ms)
{
    struct kilnd_socket *socket;

    while ((socket = net->failed.first) != NULL) {
        list_leave(socket);
        socket->service->ended(socket->owner, true,
                               socket->error == UV_EOF ? "closed by the other end"
                                                       : uv_strerror(socket->error));
    }
    while ((socket = net->lingering.first) != NULL && socket->until_ms <= now_ms)
        linger_end(socket);
}

/* The other end has acknowledged all bytes; the end of the stream counts as one. */
static bool
has_delivered(const struct kilnd_socket *socket)
{
    int left = 0;

    return kilnd_socket_queued(socket) == 0 &&
           (ioctl(socket->descriptor, SIOCOUTQ, &left) != 0 || left <= 1);
}

void
net__sockets_sweep(struct kilnd_net *net, bool all)
{
    for (struct kilnd_socket *socket = net->lingering.first, *next; socket != NULL; socket = next) {
        next = socket->next;
        if (all || has_delivered(socket))
            linger_end(socket);
    }
}
