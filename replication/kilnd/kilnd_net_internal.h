/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_net_internal.h -- what the files behind kilnd_net.h share. */
#ifndef REPLICATION_KILND_NET_INTERNAL_H
#define REPLICATION_KILND_NET_INTERNAL_H

#include "replication/kilnd/kilnd_net.h"

#define NET_READ_BYTES (256u << 10) /* of one read */
#define NET_LISTENERS_MAX 16

/*
 * DIALING --> OPEN --> LINGERING --> GONE      A socket is freed when it is GONE and libuv has let
 *    |         |                      ^        go of its poll and its lookup.  The owner's close
 *    +---------+-----> FAILED --------+        leads to GONE from each of the first three too.
 */
enum socket_state { SOCKET_DIALING, SOCKET_OPEN, SOCKET_FAILED, SOCKET_LINGERING, SOCKET_GONE };

struct socket_list {
    struct kilnd_socket *first, *last;
    uint32_t count;
};

struct kilnd_socket {
    uv_poll_t poll;
    struct kilnd_net *net;
    const struct kilnd_service *service;
    void *owner;
    enum socket_state state;
    int descriptor;    /* -1: none */
    int events;        /* that the poll waits for */
    bool polled;       /* libuv has the poll, if only to close it */
    bool paused;       /* by the owner, or because clients are muted */
    bool input_ended;  /* the other end has sent all */
    int error;         /* FAILED: why, as libuv numbers it */
    uint64_t round;    /* in which it was last read */
    uint64_t until_ms; /* LINGERING */
    struct ftk_buffer output;
    size_t output_sent;       /* bytes at its beginning that the system has taken */
    struct net_dial *dial;    /* DIALING, or its lookup is still under way */
    struct socket_list *list; /* that it is in, or NULL */
    struct kilnd_socket *previous, *next;
};

struct net_listener {
    uv_poll_t poll;
    struct kilnd_net *net;
    const struct kilnd_service *service;
    int descriptor;
    uint64_t round; /* in which it last accepted */
};

struct kilnd_net {
    struct kilnd_net_options options;
    uint64_t round;
    uint32_t client_reads;    /* in this round */
    size_t client_read_bytes; /* of each of them, at most */
    bool muted;
    struct socket_list failed;    /* whose owners are still to be told */
    struct socket_list lingering; /* by until_ms */
    uint64_t held;                /* sockets and listeners that are not freed or closed yet */
    uint64_t dials;
    struct kilnd_socket nowhere; /* FAILED for ever: what a dial gives without memory */
    struct net_listener listeners[NET_LISTENERS_MAX];
    uint32_t listener_count;
    uint64_t resume_ms;   /* the listeners rest until then; 0: they do not */
    uint64_t complain_ms; /* no log line about that before */
    uint8_t input[NET_READ_BYTES];
};

/* kilnd_socket.c */
uint64_t net__now_ms(void);
/* DIALING, without a descriptor.  NULL: no memory. */
struct kilnd_socket *net__socket_new(struct kilnd_net *net, const struct kilnd_service *service);
/* The descriptor is moved whatever the result: 0 or an error of libuv. */
int net__socket_attach(struct kilnd_socket *socket, int descriptor);
/* Close the descriptor.  A socket that is DIALING then tries its next address. */
void net__socket_detach(struct kilnd_socket *socket);
void net__socket_watch(struct kilnd_socket *socket); /* make the poll fit the state */
void net__socket_fail(struct kilnd_socket *socket, int error);
void net__socket_settle(struct kilnd_socket *socket); /* free it if it is time for that */
void net__sockets_round(struct kilnd_net *net, uint64_t now_ms);
/* Let go of the lingering sockets whose bytes have all arrived, or of all. */
void net__sockets_sweep(struct kilnd_net *net, bool all);

/* kilnd_dial.c */
void net__dial_next(struct kilnd_socket *socket);
bool net__dial_connected(struct kilnd_socket *socket); /* its descriptor has an event */
void net__dial_end(struct kilnd_socket *socket);       /* `dial` stays while its lookup runs */

/* kilnd_net.c.  A descriptor with the options that all connections have, or -1 and errno. */
int net__descriptor(int family);

#endif
