/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A TCP relay on loopback that delays each direction by half a round trip.  Unlike netem, it needs
 * no privilege and no option of the kernel.  It limits no bandwidth, and loses nothing.
 *
 * It reads one command at a time, prints a number for each, and ends with its input:
 *
 *     p PORT            prints a new port that leads to PORT
 *     d MICROSECONDS    sets the round trip
 *
 * The kernel completes a handshake at once, so a connection's first bytes wait a round trip more.
 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "ftk/clock.h"

enum { ENDS_MAX = 4096, EVENTS_MAX = 64, CHUNK_BYTES_MAX = 1 << 18 };
enum { RETRY_NS = 200000, WAIT_NS_MAX = 500000000 };

/* Bytes in flight.  An empty chunk is the end of the stream. */
struct chunk {
    struct chunk *next;
    uint64_t due_ns;
    size_t size, sent;
    char bytes[];
};

/* A listener, or one of the two sockets of a connection. */
struct end {
    uint16_t target_port; /* only a listener has one */
    int other;
    bool is_shut;
    uint64_t connected_ns;
    struct chunk *first, *last; /* to be sent on this socket */
};

static struct end ends[ENDS_MAX]; /* by descriptor */
static int end_count, poller;
static uint64_t round_trip_ns;

static void
require(bool holds, const char *what)
{
    if (!holds) {
        perror(what);
        exit(1);
    }
}

static struct sockaddr_in
loopback(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static int
end_add(int fd)
{
    struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};

    require(fd >= 0 && fd < ENDS_MAX, "delay_relay: a new socket");
    require(epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event) == 0, "delay_relay: epoll_ctl");
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    ends[fd] = (struct end){0};
    if (fd >= end_count)
        end_count = fd + 1;
    return fd;
}

static uint16_t
listener_add(uint16_t target_port)
{
    struct sockaddr_in name = loopback(0);
    int fd = end_add(socket(AF_INET, SOCK_STREAM, 0));

    require(bind(fd, (struct sockaddr *)&name, sizeof(name)) == 0 && listen(fd, SOMAXCONN) == 0 &&
                getsockname(fd, (struct sockaddr *)&name, &(socklen_t){sizeof(name)}) == 0,
            "delay_relay: listen");
    ends[fd].target_port = target_port;
    return ntohs(name.sin_port);
}

static void
command_run(void)
{
    char line[32];

    if (fgets(line, sizeof(line), stdin) == NULL)
        exit(0);
    unsigned long number = strtoul(line + 1, NULL, 10);
    if (line[0] == 'p')
        number = listener_add((uint16_t)number);
    else
        round_trip_ns = number * 1000;
    require(printf("%lu\n", number) > 0 && fflush(stdout) == 0, "delay_relay: output");
}

static void
connection_add(int listener)
{
    struct sockaddr_in name = loopback(ends[listener].target_port);
    int client = end_add(accept4(listener, NULL, NULL, SOCK_NONBLOCK));
    int server = end_add(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));

    /* NOLINTNEXTLINE(bugprone-unused-return-value): a read reports a failure */
    (void)connect(server, (struct sockaddr *)&name, sizeof(name));
    ends[client].other = server;
    ends[server].other = client;
    ends[server].connected_ns = ftk_clock_ns() + round_trip_ns;
    ends[client].connected_ns = ends[server].connected_ns + round_trip_ns / 2;
}

static void
receive(int fd)
{
    static char bytes[CHUNK_BYTES_MAX];
    struct end *to = &ends[ends[fd].other];
    uint64_t now_ns = ftk_clock_ns();
    ssize_t got = recv(fd, bytes, sizeof(bytes), 0);

    if (got < 0 && errno == EAGAIN)
        return;
    size_t size = got > 0 ? (size_t)got : 0;
    struct chunk *chunk = malloc(sizeof(*chunk) + size);
    require(chunk != NULL, "delay_relay: malloc");
    *chunk = (struct chunk){.size = size};
    chunk->due_ns = (now_ns > to->connected_ns ? now_ns : to->connected_ns) + round_trip_ns / 2;
    memcpy(chunk->bytes, bytes, size);
    *(to->first != NULL ? &to->last->next : &to->first) = chunk;
    to->last = chunk;
    if (size == 0)
        (void)epoll_ctl(poller, EPOLL_CTL_DEL, fd, NULL);
}

/* Returns false if the socket is full. */
static bool
chunk_send(int fd, struct chunk *chunk)
{
    int other = ends[fd].other;

    if (chunk->size == 0) {
        (void)shutdown(fd, SHUT_WR);
        ends[fd].is_shut = true;
        if (ends[other].is_shut) {
            close(other);
            close(fd);
        }
        return true;
    }
    ssize_t sent = send(fd, chunk->bytes + chunk->sent, chunk->size - chunk->sent, MSG_NOSIGNAL);
    if (sent < 0 && errno != EAGAIN) {
        (void)shutdown(other, SHUT_RD); /* the receiver is gone, so end the sender's stream */
        return true;
    }
    chunk->sent += sent > 0 ? (size_t)sent : 0;
    return chunk->sent == chunk->size;
}

/* Send the chunks that are due.  Returns the nanoseconds until the next one. */
static uint64_t
deliver(void)
{
    uint64_t now_ns = ftk_clock_ns(), next_ns = now_ns + WAIT_NS_MAX;

    for (int fd = 0; fd < end_count; fd++) {
        struct chunk *chunk;
        while ((chunk = ends[fd].first) != NULL && chunk->due_ns <= now_ns) {
            if (!chunk_send(fd, chunk)) {
                chunk->due_ns = now_ns + RETRY_NS;
                break;
            }
            ends[fd].first = chunk->next;
            free(chunk);
        }
        if (chunk != NULL && chunk->due_ns < next_ns)
            next_ns = chunk->due_ns;
    }
    now_ns = ftk_clock_ns();
    return next_ns > now_ns ? next_ns - now_ns : 0;
}

int
main(void)
{
    /* A network does not wait for a processor.  Only root gets the priority. */
    (void)setpriority(PRIO_PROCESS, 0, -20);
    (void)prctl(PR_SET_TIMERSLACK, 1UL);
    poller = epoll_create1(0);
    end_add(STDIN_FILENO);
    for (;;) {
        struct epoll_event events[EVENTS_MAX];
        struct timespec wait = {.tv_nsec = (long)deliver()};
        int count = epoll_pwait2(poller, events, EVENTS_MAX, &wait, NULL);

        require(count >= 0 || errno == EINTR, "delay_relay: epoll_pwait2");
        for (int i = 0; i < count; i++) {
            int fd = events[i].data.fd;
            if (fd == STDIN_FILENO)
                command_run();
            else if (ends[fd].target_port != 0)
                connection_add(fd);
            else
                receive(fd);
        }
    }
}
