/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_socket.c -- the bytes of a connection, and its end.
 *
 * libuv's streams would read one socket up to 32 times in a row and want a request for each write;
 * here a socket is read once in a round (rule 3), and small writes share a block of its queue.
 */
#include <errno.h>
#include <linux/sockios.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/host/kilnd_net_internal.h"

#define LAST_READS_MAX 32       /* times NET_READ_BYTES: more than a system keeps for one socket */
#define BLOCK_BYTES (64u << 10) /* of a block for several writes, at most */
#define SEND_COST_BYTES (8u << 10) /* a call of the system takes as long as copying so many */

uint64_t
net__now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

/* ---- the wire ---- */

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
    if (socket->tls != NULL)
        net__tls_shut_down(socket);
    shutdown(socket->descriptor, SHUT_WR);
}

/* ---- life ------------------------------------------------------------------------------------ */

void
net__list_add(struct socket_list *list, struct kilnd_socket *socket)
{
    FTK_ASSERT(socket->list == NULL);
    socket->list = list;
    socket->previous = list->last;
    socket->next = NULL;
    *(list->last != NULL ? &list->last->next : &list->first) = socket;
    list->last = socket;
    list->count++;
}

void
net__list_leave(struct kilnd_socket *socket)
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

static void
gone_free(struct kilnd_net *net)
{
    for (struct kilnd_socket *socket = net->gone.first, *next; socket != NULL; socket = next) {
        next = socket->next;
        FTK_ASSERT(net->held > 0);
        net->held--;
        ftk_free(socket->reason);
        ftk_free(socket);
    }
    net->gone = (struct socket_list){0};
}

/* 0, or an error of libuv. */
static int
events_set(struct kilnd_socket *socket, uint32_t events)
{
    int operation = socket->events == 0 ? EPOLL_CTL_ADD
                    : events == 0       ? EPOLL_CTL_DEL
                                        : EPOLL_CTL_MOD;

    if (events != socket->events &&
        epoll_ctl(socket->net->pollers[socket->service->clients].descriptor, operation,
                  socket->descriptor, &(struct epoll_event){events, {.ptr = socket}}) != 0)
        return uv_translate_sys_error(errno);
    socket->events = events;
    return 0;
}

void
net__socket_detach(struct kilnd_socket *socket)
{
    int error;

    if (socket->descriptor < 0)
        return;
    error = events_set(socket, 0);
    FTK_ASSERT(error == 0);
    close(socket->descriptor);
    socket->descriptor = -1;
}

static void
block_drop(struct kilnd_socket *socket)
{
    struct net_block *block = socket->output;

    socket->queued -= block->size - block->sent;
    socket->output = block->next;
    ftk_free(block);
}

static void
connection_end(struct kilnd_socket *socket, enum socket_state state)
{
    FTK_ASSERT(socket->loan == NULL);
    socket->state = state;
    ftk_buffer_release(&socket->unread);
    net__list_leave(socket);
    net__dial_end(socket);
    net__tls_end(socket);
    net__socket_detach(socket);
    while (socket->output != NULL)
        block_drop(socket);
}

static void
socket_drop(struct kilnd_socket *socket)
{
    connection_end(socket, SOCKET_GONE);
    net__list_add(&socket->net->gone, socket);
}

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
    net__list_add(&socket->net->failed, socket);
}

/* ---- output ---------------------------------------------------------------------------------- */

size_t
kilnd_socket_queued(const struct kilnd_socket *socket)
{
    return socket->queued + net__tls_held(socket);
}

/* A new block has room for an eighth of what is queued already.  false: no memory. */
static bool
output_add(struct kilnd_socket *socket, const uint8_t *bytes, size_t size)
{
    struct net_block *last = socket->output != NULL ? socket->output_last : NULL, *block = last;

    if (block == NULL || size > block->capacity - block->size) {
        size_t capacity = socket->queued / 8 < BLOCK_BYTES ? socket->queued / 8 : BLOCK_BYTES;

        capacity = capacity > size ? capacity : size;
        if (ftk_alloc(sizeof(*block) + capacity, (void **)&block) != FTK_OK)
            return false;
        *block = (struct net_block){.capacity = capacity};
        *(last != NULL ? &last->next : &socket->output) = block;
        socket->output_last = block;
    }
    memcpy(block->bytes + block->size, bytes, size);
    block->size += size;
    socket->queued += size;
    return true;
}

void
net__socket_put(struct kilnd_socket *socket, struct ftk_span bytes)
{
    ssize_t done = 0;

    if (bytes.size == 0)
        return;
    if (socket->state != SOCKET_DIALING && socket->queued == 0)
        done = wire_write(socket, bytes);
    if (done < 0) {
        net__socket_fail(socket, (int)done);
    } else if ((size_t)done < bytes.size) {
        if (!output_add(socket, bytes.bytes + done, bytes.size - (size_t)done))
            net__socket_fail(socket, UV_ENOMEM);
        net__socket_watch(socket);
    }
}

void
kilnd_socket_send(struct kilnd_socket *socket, struct ftk_span bytes)
{
    FTK_ASSERT(socket->state < SOCKET_LINGERING);
    net__loan_end(socket);
    if (socket->tls != NULL)
        net__tls_send(socket, bytes);
    else if (socket->state != SOCKET_FAILED)
        net__socket_put(socket, bytes);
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

void
net__socket_drained(struct kilnd_socket *socket)
{
    if (socket->state == SOCKET_LINGERING)
        output_end(socket);
    else if (socket->service->drained != NULL)
        socket->service->drained(socket->owner);
}

static void
output_continue(struct kilnd_socket *socket)
{
    size_t room = socket->net->write_bytes;

    while (socket->output != NULL) {
        struct net_block *block = socket->output;
        size_t size = block->size - block->sent < room ? block->size - block->sent : room;
        ssize_t done = wire_write(socket, (struct ftk_span){block->bytes + block->sent, size});

        if (done < 0) {
            net__socket_fail(socket, (int)done);
            return;
        }
        block->sent += (size_t)done;
        socket->queued -= (size_t)done;
        room -= (size_t)done;
        if (block->sent < block->size)
            return;
        block_drop(socket);
        if (room <= SEND_COST_BYTES && socket->output != NULL)
            return;
        room -= SEND_COST_BYTES;
    }
    if (net__tls_held(socket) == 0)
        net__socket_drained(socket);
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
    if (net__tls_is_shaking(socket)) {
        net__socket_fail(socket, UV_EOF);
    } else if (socket->state == SOCKET_LINGERING) {
        if (kilnd_socket_queued(socket) == 0)
            socket_drop(socket);
    } else if (socket->service->clients) {
        socket->service->ended(socket->owner, false, "closed by the peer");
    } else {
        net__socket_fail(socket, UV_EOF);
    }
}

static void
input_deliver(struct kilnd_socket *socket, struct ftk_span bytes)
{
    bool ended = false;

    if (socket->unheard && !net__tls_first_bytes_fit(socket, bytes))
        return;
    socket->unheard = false;
    if (socket->tls != NULL)
        bytes = net__tls_receive(socket, bytes, &ended);
    if (bytes.size > 0 && socket->state == SOCKET_OPEN)
        socket->service->receive(socket->owner, bytes);
    if (ended && socket->descriptor >= 0)
        input_end(socket);
}

/* One read.  true: it has brought bytes. */
static bool
input_continue(struct kilnd_socket *socket, size_t size)
{
    struct kilnd_net *net = socket->net;
    bool client = socket->service->clients && socket->state == SOCKET_OPEN;
    ssize_t done;

    if (client && net->muted) {
        socket->paused = true;
        return false;
    }
    done = wire_read(socket, size);
    if (done == UV_EOF)
        input_end(socket);
    else if (done < 0 && done != UV_EAGAIN)
        net__socket_fail(socket, (int)done);
    else if (done > 0)
        input_deliver(socket, (struct ftk_span){net->input, (size_t)done});
    return done > 0;
}

static void
input_exhaust(struct kilnd_socket *socket)
{
    for (int i = 0;
         i < LAST_READS_MAX && input_is_wanted(socket) && input_continue(socket, NET_READ_BYTES);
         i++)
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

/* A step of a handshake costs up to a millisecond.  A socket that must wait stays ready. */
static bool
may_read(struct kilnd_socket *socket)
{
    if (!net__tls_is_shaking(socket))
        return true;
    if (socket->net->handshake_steps == 0)
        return false;
    socket->net->handshake_steps--;
    return true;
}

void
net__socket_event(struct kilnd_socket *socket, uint32_t events)
{
    net__loan_end(socket);
    net__unread_deliver(socket);
    if (socket->state == SOCKET_DIALING && !net__dial_connected(socket))
        return;
    if (events & EPOLLERR) {
        on_broken(socket);
        return;
    }
    if ((events & (EPOLLIN | EPOLLHUP)) && input_is_wanted(socket) && may_read(socket))
        input_continue(socket, socket->net->read_bytes);
    if ((events & (EPOLLOUT | EPOLLHUP)) && socket->queued > 0)
        output_continue(socket);
    net__socket_watch(socket);
}

void
net__socket_watch(struct kilnd_socket *socket)
{
    bool writes = socket->state == SOCKET_DIALING || socket->queued > 0;
    int error;

    if (socket->descriptor < 0)
        return;
    error = events_set(socket, (input_is_wanted(socket) ? EPOLLIN : 0) | (writes ? EPOLLOUT : 0));
    if (error != 0)
        net__socket_fail(socket, error);
}

void
kilnd_socket_pause(struct kilnd_socket *socket, bool paused)
{
    FTK_ASSERT(socket->state < SOCKET_LINGERING);
    net__loan_end(socket);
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
    net__loan_end(socket);
    ftk_buffer_release(&socket->unread);
    if (!flush && socket->service->resets && socket->descriptor >= 0)
        setsockopt(socket->descriptor, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0},
                   sizeof(struct linger));
    if (!flush || socket->state != SOCKET_OPEN ||
        (net__tls_is_shaking(socket) && net__tls_held(socket) == 0)) {
        socket_drop(socket);
        return;
    }
    net__list_leave(socket);
    socket->state = SOCKET_LINGERING;
    socket->owner = NULL;
    socket->until_ms = net__now_ms() + net->options.linger_ms;
    net__list_add(&net->lingering, socket);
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

    net__tls_round(net, now_ms);
    while ((socket = net->shaking.first) != NULL && socket->until_ms <= now_ms)
        net__tls_expire(socket);
    while ((socket = net->returned.first) != NULL)
        net__unread_deliver(socket);
    while ((socket = net->failed.first) != NULL) {
        net__list_leave(socket);
        socket->service->ended(socket->owner, true,
                               socket->reason != NULL    ? socket->reason
                               : socket->error == UV_EOF ? "closed by the peer"
                                                         : uv_strerror(socket->error));
    }
    while ((socket = net->lingering.first) != NULL && socket->until_ms <= now_ms)
        linger_end(socket);
    gone_free(net);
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
    gone_free(net);
}
