/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_net.c -- listeners, and what all sockets of a loop have in common. */
#include <errno.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "replication/host/kilnd_address.h"
#include "replication/host/kilnd_net_internal.h"

/* So many sockets of a poller are served in a round.  The costliest event, a close, takes 10 us. */
#define ROUND_EVENTS_MAX 256
/* They share these in equal parts. */
#define ROUND_CLIENT_READ_BYTES (512u << 10)
#define ROUND_PEER_READ_BYTES (4u << 20)
#define ROUND_WRITE_BYTES (2u << 20)
#define CLIENT_READ_BYTES (64u << 10) /* of one read */
#define ROUND_ACCEPTS_MAX 32          /* of one listener */
#define ROUND_HANDSHAKE_STEPS 8       /* of one poller */
#define BACKLOG 65535                 /* the system lowers it to its own limit */
#define REST_MS 100                   /* of the listeners, when there are no descriptors */
#define COMPLAIN_MS 10000
/* A machine that has vanished is noticed after 60 + 3 * 20 seconds of silence. */
#define KEEPALIVE_IDLE_S 60
#define KEEPALIVE_INTERVAL_S 20
#define KEEPALIVE_PROBES 3

static void
option_set(int descriptor, int level, int name, int value)
{
    setsockopt(descriptor, level, name, &value, sizeof(value));
}

/* Accepted sockets inherit the options of their listener.  SO_REUSEADDR is for those that dial too:
 * the port that one happens to get must not keep another node of this machine from starting. */
int
net__descriptor(int family)
{
    int descriptor = socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (descriptor < 0)
        return -1;
    option_set(descriptor, SOL_SOCKET, SO_REUSEADDR, 1);
    option_set(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1);
    option_set(descriptor, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    option_set(descriptor, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    option_set(descriptor, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_PROBES);
    option_set(descriptor, IPPROTO_TCP, TCP_NODELAY, 1);
    if (family == AF_INET6)
        option_set(descriptor, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    return descriptor;
}

/* ---- listeners ------------------------------------------------------------------------------- */

static void on_connection(uv_poll_t *poll, int status, int events);

static void
listeners_watch(struct kilnd_net *net)
{
    for (struct net_listener *at = net->listeners; at < net->listeners + net->listener_count;
         at++) {
        if (net->resume_ms != 0 || (net->muted && at->service->clients))
            uv_poll_stop(&at->poll);
        else
            uv_poll_start(&at->poll, UV_READABLE, on_connection);
    }
}

/* The connection stays in the system's queue, and would wake the loop without end. */
static void
listeners_rest(struct kilnd_net *net, int os_errno)
{
    uint64_t now_ms = net__now_ms();

    if (now_ms >= net->complain_ms) {
        ftk_log(net->options.log, FTK_LOG_WARNING, "cannot accept new connections for now: %s",
                strerror(os_errno));
        net->complain_ms = now_ms + COMPLAIN_MS;
    }
    net->resume_ms = now_ms + REST_MS;
    listeners_watch(net);
}

static void
adopt(struct net_listener *listener, int descriptor, const struct sockaddr_storage *name)
{
    const struct kilnd_service *service = listener->service;
    struct kilnd_socket *socket = net__socket_new(listener->net, service);
    char address[MEMBERS_ADDRESS_MAX];

    if (socket == NULL) {
        close(descriptor);
        return;
    }
    socket->state = SOCKET_OPEN;
    kilnd_sockaddr_text(name, address);
    socket->descriptor = descriptor;
    socket->unheard = true;
    if (service->tls)
        net__tls_begin(socket, NULL);
    if (socket->state == SOCKET_OPEN)
        socket->owner = service->accept(service->context, socket, address);
    if (socket->owner != NULL)
        net__socket_watch(socket);
    else
        kilnd_socket_close(socket, false);
}

static void
on_connection(uv_poll_t *poll, int status, int events)
{
    struct net_listener *listener = poll->data;

    (void)events;
    if (status < 0) {
        listeners_rest(listener->net, -status);
        return;
    }
    for (int i = 0; i < ROUND_ACCEPTS_MAX; i++) {
        struct sockaddr_storage name = {0};
        int descriptor = accept4(listener->descriptor, (struct sockaddr *)&name,
                                 &(socklen_t){sizeof(name)}, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (descriptor < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
                listeners_rest(listener->net, errno);
            return;
        }
        adopt(listener, descriptor, &name);
    }
}

/* 0, or an errno. */
static int
listener_open(struct kilnd_net *net, const struct addrinfo *address,
              const struct kilnd_service *service)
{
    struct net_listener *listener = net->listeners + net->listener_count;
    int descriptor, error;

    if (net->listener_count == NET_LISTENERS_MAX)
        return E2BIG;
    descriptor = net__descriptor(address->ai_family);
    if (descriptor < 0)
        return errno;
    if (bind(descriptor, address->ai_addr, address->ai_addrlen) != 0 ||
        listen(descriptor, BACKLOG) != 0)
        error = errno;
    else
        error = -uv_poll_init_socket(net->options.loop, &listener->poll, descriptor);
    if (error != 0) {
        close(descriptor);
        return error;
    }
    listener->poll.data = listener;
    listener->net = net;
    listener->service = service;
    listener->descriptor = descriptor;
    net->listener_count++;
    net->held++;
    return 0;
}

/* A hosts file may give the same address twice. */
static bool
is_repeated(const struct addrinfo *first, const struct addrinfo *address)
{
    for (; first != address; first = first->ai_next) {
        if (first->ai_addrlen == address->ai_addrlen &&
            memcmp(first->ai_addr, address->ai_addr, address->ai_addrlen) == 0)
            return true;
    }
    return false;
}

ftk_status
kilnd_net_listen(struct kilnd_net *net, const char *text, const struct kilnd_service *service,
                 bool *exposed_out)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    uint32_t count_before = net->listener_count;
    struct addrinfo *addresses;
    struct kilnd_address address;
    bool absent = false; /* of the addresses of a name, this machine need not have all */
    int error;

    *exposed_out = false;
    if (!kilnd_address_parse(text, &address))
        return FTK_FAIL(FTK_INVALID, "cannot listen on %s: it is not an address", text);
    error = getaddrinfo(address.host, address.port, &hints, &addresses);
    if (error != 0)
        return FTK_FAIL(FTK_INVALID, "cannot listen on %s: %s", text, gai_strerror(error));
    for (struct addrinfo *at = addresses; at != NULL && (error == 0 || absent); at = at->ai_next) {
        struct sockaddr_storage name = {0};

        if (is_repeated(addresses, at))
            continue;
        error = listener_open(net, at, service);
        absent = error == EADDRNOTAVAIL || error == EAFNOSUPPORT;
        memcpy(&name, at->ai_addr, at->ai_addrlen);
        *exposed_out |= error == 0 && !kilnd_sockaddr_is_loopback(&name);
    }
    freeaddrinfo(addresses);
    if (error != 0 && (!absent || net->listener_count == count_before))
        return FTK_FAIL_OS(error == EADDRINUSE ? FTK_INUSE : FTK_IO, error,
                           "cannot listen on %s: %s", text, strerror(error));
    listeners_watch(net);
    return FTK_OK;
}

void
kilnd_net_mute_clients(struct kilnd_net *net)
{
    net->muted = true;
    listeners_watch(net);
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static size_t
share_of(size_t bytes, int count, size_t share_max)
{
    return bytes / (size_t)count < share_max ? bytes / (size_t)count : share_max;
}

/* epoll puts a socket that it has told of behind all others that are ready (epoll_wait(2)). */
static void
on_sockets(uv_poll_t *poll, int status, int poll_events)
{
    struct net_poller *poller = poll->data;
    struct kilnd_net *net = poller->net;
    struct epoll_event events[ROUND_EVENTS_MAX];
    int count = epoll_wait(poller->descriptor, events, ROUND_EVENTS_MAX, 0);

    FTK_ASSERT(status == 0 && poll_events == UV_READABLE);
    if (count <= 0)
        return;
    net->read_bytes = poller == &net->pollers[true]
                          ? share_of(ROUND_CLIENT_READ_BYTES, count, CLIENT_READ_BYTES)
                          : share_of(ROUND_PEER_READ_BYTES, count, NET_READ_BYTES);
    net->write_bytes = share_of(ROUND_WRITE_BYTES, count, NET_WRITE_BYTES);
    net->handshake_steps = ROUND_HANDSHAKE_STEPS;
    for (int i = 0; i < count; i++)
        net__socket_event(events[i].data.ptr, events[i].events);
}

void
kilnd_net_round(struct kilnd_net *net, uint64_t now_ms)
{
    if (net->resume_ms != 0 && now_ms >= net->resume_ms) {
        net->resume_ms = 0;
        listeners_watch(net);
    }
    net__sockets_round(net, now_ms);
}

uint64_t
kilnd_net_deadline_ms(const struct kilnd_net *net)
{
    uint64_t deadline_ms = net->resume_ms != 0 ? net->resume_ms : UINT64_MAX;

    if (net->failed.first != NULL || net->returned.first != NULL)
        return 0;
    if (net->shaking.first != NULL && net->shaking.first->until_ms < deadline_ms)
        deadline_ms = net->shaking.first->until_ms;
    if (net->lingering.first != NULL && net->lingering.first->until_ms < deadline_ms)
        return net->lingering.first->until_ms;
    return deadline_ms;
}

/* ---- life ------------------------------------------------------------------------------------ */

static ftk_status
poller_open(struct kilnd_net *net)
{
    struct net_poller *poller = &net->pollers[net->poller_count];
    int descriptor = epoll_create1(EPOLL_CLOEXEC);
    int error =
        descriptor < 0 ? errno : -uv_poll_init(net->options.loop, &poller->poll, descriptor);

    if (error != 0) {
        if (descriptor >= 0)
            close(descriptor);
        return FTK_FAIL_OS(FTK_NOMEM, error, "cannot watch sockets: %s", strerror(error));
    }
    poller->poll.data = poller;
    poller->net = net;
    poller->descriptor = descriptor;
    net->poller_count++;
    uv_poll_start(&poller->poll, UV_READABLE, on_sockets);
    return FTK_OK;
}

ftk_status
kilnd_net_open(const struct kilnd_net_options *options, struct kilnd_net **net_out)
{
    struct kilnd_net *net = NULL;
    ftk_status rc;

    *net_out = NULL;
    FTK_TRY(FTK_NEW(&net));
    net->options = *options;
    net->nowhere = (struct kilnd_socket){.net = net, .state = SOCKET_FAILED, .descriptor = -1};
    FTK_TRY(poller_open(net));
    FTK_TRY(poller_open(net));
    FTK_TRY(net__names_open(net));
    *net_out = net;
    net = NULL;
out:
    kilnd_net_close(net, 0);
    return rc;
}

static void
on_listener_closed(uv_handle_t *poll)
{
    struct net_listener *listener = poll->data;

    listener->net->held--;
}

bool
kilnd_net_close(struct kilnd_net *net, uint32_t wait_ms)
{
    uint64_t deadline_ms = net__now_ms() + wait_ms;

    if (net == NULL)
        return true;
    for (; net->listener_count > 0; net->listener_count--) {
        struct net_listener *listener = &net->listeners[net->listener_count - 1];

        uv_close((uv_handle_t *)&listener->poll, on_listener_closed);
        close(listener->descriptor);
    }
    for (bool late = false; net->held > 0 && !late;) {
        late = net__now_ms() >= deadline_ms;
        uv_run(net->options.loop, UV_RUN_NOWAIT);
        net__sockets_sweep(net, late);
        if (net->held > 0) /* no event says that bytes were acknowledged */
            ftk_clock_sleep_ns(1000000);
    }
    if (net->held > 0)
        return false;
    net__tls_close(net);
    net__names_close(net);
    for (struct net_poller *at = net->pollers; at < net->pollers + net->poller_count; at++) {
        uv_close((uv_handle_t *)&at->poll, NULL);
        close(at->descriptor);
    }
    uv_run(net->options.loop, UV_RUN_NOWAIT); /* libuv lets go of the polls */
    ftk_free(net);
    return true;
}
