/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_dial.c -- from an address to a connection.
 *
 * A name is looked up by a thread of libuv, anew for each dial.  Its addresses are tried in turn,
 * beginning with any: so one that swallows packets cannot spoil every dial.
 */
#include <errno.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "replication/host/kilnd_address.h"
#include "replication/host/kilnd_net_internal.h"

struct net_dial {
    uv_getaddrinfo_t lookup;
    bool looking;
    struct addrinfo *addresses;
    uint32_t count, first, tried;
    int error; /* of the last that was tried */
};

void
net__dial_end(struct kilnd_socket *socket)
{
    struct net_dial *dial = socket->dial;

    if (dial == NULL)
        return;
    if (dial->looking) {
        uv_cancel((uv_req_t *)&dial->lookup);
        return;
    }
    uv_freeaddrinfo(dial->addresses);
    ftk_free(dial);
    socket->dial = NULL;
}

/* 0, or an error of libuv. */
static int
connect_begin(struct kilnd_socket *socket, const struct addrinfo *address)
{
    int descriptor = net__descriptor(address->ai_family), error;

    if (descriptor < 0)
        return uv_translate_sys_error(errno);
    if (connect(descriptor, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS) {
        socket->descriptor = descriptor;
        return 0;
    }
    error = uv_translate_sys_error(errno);
    close(descriptor);
    return error;
}

static void
dial_next(struct kilnd_socket *socket)
{
    struct net_dial *dial = socket->dial;

    FTK_ASSERT(socket->state == SOCKET_DIALING && dial->count > 0);
    while (dial->tried < dial->count) {
        const struct addrinfo *address = dial->addresses;
        uint32_t n = (dial->first + dial->tried++) % dial->count;

        for (; n > 0 && address != NULL; n--)
            address = address->ai_next;
        FTK_ASSERT(address != NULL);
        dial->error = connect_begin(socket, address);
        if (dial->error == 0) {
            net__socket_watch(socket);
            return;
        }
    }
    net__socket_fail(socket, dial->error);
}

bool
net__dial_connected(struct kilnd_socket *socket)
{
    int error = 0;

    getsockopt(socket->descriptor, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof(error)});
    if (error != 0) {
        socket->dial->error = uv_translate_sys_error(error);
        net__socket_detach(socket);
        dial_next(socket);
        return false;
    }
    net__dial_end(socket);
    socket->state = SOCKET_OPEN;
    return true;
}

static void
dial_begin(struct kilnd_socket *socket)
{
    struct net_dial *dial = socket->dial;

    for (const struct addrinfo *at = dial->addresses; at != NULL; at = at->ai_next)
        dial->count++;
    dial->first = (uint16_t)ftk_random_at(0, socket->net->dials++);
    dial_next(socket);
}

static void
on_looked_up(uv_getaddrinfo_t *lookup, int status, struct addrinfo *addresses)
{
    struct kilnd_socket *socket = lookup->data;

    socket->dial->looking = false;
    socket->dial->addresses = addresses;
    if (socket->state == SOCKET_GONE) {
        net__dial_end(socket);
        net__socket_settle(socket);
    } else if (socket->state == SOCKET_FAILED) {
        net__dial_end(socket);
    } else if (status != 0) {
        net__socket_fail(socket, status);
    } else {
        dial_begin(socket);
    }
}

/* 0, or an error of libuv. */
static int
lookup_begin(struct kilnd_socket *socket, const char *text)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_NUMERICSERV | AI_NUMERICHOST};
    struct kilnd_address address;
    struct net_dial *dial;
    int error;

    if (!kilnd_address_parse(text, &address))
        return UV_EINVAL;
    if (FTK_NEW(&dial) != FTK_OK)
        return UV_ENOMEM;
    socket->dial = dial;
    if (getaddrinfo(address.host, address.port, &hints, &dial->addresses) == 0) {
        dial_begin(socket);
        return 0;
    }
    hints.ai_flags = AI_NUMERICSERV;
    dial->lookup.data = socket;
    error = uv_getaddrinfo(socket->net->options.loop, &dial->lookup, on_looked_up, address.host,
                           address.port, &hints);
    dial->looking = error == 0;
    return error;
}

struct kilnd_socket *
kilnd_net_dial(struct kilnd_net *net, const char *address, const struct kilnd_service *service,
               void *owner)
{
    struct kilnd_socket *socket = net__socket_new(net, service);
    int error;

    if (socket == NULL)
        return &net->nowhere;
    socket->owner = owner;
    error = lookup_begin(socket, address);
    if (error != 0)
        net__socket_fail(socket, error);
    return socket;
}
