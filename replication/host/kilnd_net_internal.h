/* SPDX-License-Identifier: Apache-2.0 */
/* replication/host/kilnd_net_internal.h -- what the files behind kilnd_net.h share. */
#ifndef REPLICATION_KILND_NET_INTERNAL_H
#define REPLICATION_KILND_NET_INTERNAL_H

#include <openssl/bio.h>
#include <stdatomic.h>

#include "replication/host/kilnd_address.h"
#include "replication/host/kilnd_loan.h"
#include "replication/host/kilnd_net.h"

#define NET_READ_BYTES (256u << 10)  /* of one read */
#define NET_WRITE_BYTES (512u << 10) /* of a socket's queue that are sent in a round */
#define NET_RECORD_BYTES (17u << 10) /* more than a TLS record */
#define NET_COMPLAINTS 8
#define NET_LISTENERS_MAX 16
#define NET_ADDRESSES_MAX 16 /* of one name */

/*
 * DIALING --> OPEN --> LINGERING --> GONE      A socket that is GONE is freed in the next round.
 *    |         |                      ^        The owner's close leads to GONE from each of
 *    +---------+-----> FAILED --------+        the first three too.
 */
enum socket_state { SOCKET_DIALING, SOCKET_OPEN, SOCKET_FAILED, SOCKET_LINGERING, SOCKET_GONE };

struct socket_list {
    struct kilnd_socket *first, *last;
    uint32_t count;
};

/* A part of a socket's queue.  Its bytes never move, however long the queue is. */
struct net_block {
    struct net_block *next;
    size_t sent, size, capacity;
    uint8_t bytes[];
};

struct kilnd_socket {
    struct kilnd_net *net;
    const struct kilnd_service *service;
    void *owner;
    enum socket_state state;
    int descriptor;      /* -1: none */
    uint32_t events;     /* that its poller waits for */
    bool paused;         /* by the owner, or because clients are muted */
    bool input_ended;    /* the other end has sent all */
    int error;           /* FAILED: why, as libuv numbers it */
    char *reason;        /* FAILED: a better explanation, or NULL */
    bool unheard;        /* it was accepted, and has received nothing yet */
    bool output_ended;   /* TLS has sent its close_notify */
    uint64_t until_ms;   /* LINGERING, or in a handshake */
    struct net_tls *tls; /* NULL: it does not use TLS, or has failed */
    struct net_block *output, *output_last;
    size_t queued;            /* bytes in them that the system has not taken */
    struct net_dial *dial;    /* DIALING */
    struct kilnd_loan *loan;  /* NULL: only the loop uses it */
    struct ftk_buffer unread; /* input that a loan has left; the socket is in net->returned */
    struct socket_list *list; /* that it is in, or NULL */
    struct kilnd_socket *previous, *next;
};

struct net_address {
    union {
        struct sockaddr any;
        struct sockaddr_in6 largest;
    } as;
    socklen_t size;
};

struct net_addresses {
    struct net_address at[NET_ADDRESSES_MAX];
    uint32_t count;
};

/* A dial's request for addresses. */
struct net_waiter {
    struct kilnd_socket *socket;
    struct net_addresses addresses;
    struct net_name *name; /* whose lookup it waits for, or NULL */
    struct net_waiter *next;
};

struct net_listener {
    uv_poll_t poll;
    struct kilnd_net *net;
    const struct kilnd_service *service;
    int descriptor;
};

/* The sockets of clients, or those of peers, in an epoll instance of their own (rule 3). */
struct net_poller {
    uv_poll_t poll;
    struct kilnd_net *net;
    int descriptor;
};

struct net_complaint {
    uint64_t until_ms;
    char reason[NET_TLS_REASON_MAX];
};

struct kilnd_net {
    struct kilnd_net_options options;
    struct net_poller pollers[2]; /* by kilnd_service.clients */
    uint32_t poller_count;
    size_t read_bytes, write_bytes; /* of each socket that the present poller has found ready */
    bool muted;
    struct socket_list failed;    /* whose owners are still to be told */
    struct socket_list lingering; /* by until_ms */
    struct socket_list returned;  /* they have `unread` */
    struct socket_list gone;      /* they are to be freed */
    uint64_t held;                /* sockets, listeners and lookups that have not ended yet */
    uint64_t dials;
    struct net_name *names;
    uv_async_t looked_up;        /* a lookup has ended */
    struct kilnd_socket nowhere; /* FAILED for ever: what a dial gives without memory */
    struct net_listener listeners[NET_LISTENERS_MAX];
    uint32_t listener_count;
    uint64_t resume_ms;   /* the listeners rest until then; 0: they do not */
    uint64_t complain_ms; /* no log line about that before */
    uint8_t input[NET_READ_BYTES];

    SSL_CTX *tls;
    SSL_CTX *_Atomic tls_next; /* from kilnd_net_tls_set, until the loop takes it */
    uint64_t tls_generation;   /* counts the contexts */
    int64_t tls_end_s;         /* see kilnd_net_tls_end */
    uint64_t tls_check_ms;     /* when the dates of its certificates are next checked */
    BIO_METHOD *bio_method;
    struct socket_list shaking; /* in a handshake; by until_ms */
    uint32_t handshake_steps;   /* that the present poller may still make */
    struct net_complaint complaints[NET_COMPLAINTS];
    struct net_sealed sealed; /* its input is a part of `input` */
    uint8_t plain[NET_READ_BYTES + NET_RECORD_BYTES]; /* `input`, decrypted */
};

/* kilnd_socket.c */
uint64_t net__now_ms(void);
void net__list_add(struct socket_list *list, struct kilnd_socket *socket);
void net__list_leave(struct kilnd_socket *socket);
void net__socket_put(struct kilnd_socket *socket, struct ftk_span bytes); /* send or queue as is */
void net__socket_drained(struct kilnd_socket *socket);                    /* it has sent all */
/* DIALING, without a descriptor.  NULL: no memory. */
struct kilnd_socket *net__socket_new(struct kilnd_net *net, const struct kilnd_service *service);
void net__socket_detach(struct kilnd_socket *socket); /* close the descriptor */
void net__socket_watch(
    struct kilnd_socket *socket); /* make its poller fit its state; it may fail */
void net__socket_event(struct kilnd_socket *socket, uint32_t events); /* those of epoll */
void net__socket_fail(struct kilnd_socket *socket, int error);
void net__sockets_round(struct kilnd_net *net, uint64_t now_ms);
/* Free the lingering sockets whose bytes have all arrived, or all. */
void net__sockets_sweep(struct kilnd_net *net, bool all);

/* kilnd_tls.c.  Any of those that take a socket may make it fail, which frees socket->tls. */
void net__tls_begin(struct kilnd_socket *socket, const char *host); /* NULL: the accepting end */
bool net__tls_is_shaking(const struct kilnd_socket *socket);
void net__tls_expire(struct kilnd_socket *socket); /* its handshake takes too long */
/* Refuse an accepted socket whose other end uses TLS while it does not, or the reverse. */
bool net__tls_first_bytes_fit(struct kilnd_socket *socket, struct ftk_span bytes);
/* Returns the plaintext, borrowed until the next call.  *ended_out: a close_notify follows it. */
struct ftk_span net__tls_receive(struct kilnd_socket *socket, struct ftk_span sealed,
                                 bool *ended_out);
void net__tls_send(struct kilnd_socket *socket, struct ftk_span bytes);
void net__tls_send_ahead(struct kilnd_socket *socket);   /* see kilnd_probe.h */
size_t net__tls_held(const struct kilnd_socket *socket); /* bytes that wait for the handshake */
/* From now on its records pass through `sealed`.  NULL: it does not use TLS. */
SSL *net__tls_lend(const struct kilnd_socket *socket, struct net_sealed *sealed);
void net__tls_shut_down(struct kilnd_socket *socket);
void net__tls_end(struct kilnd_socket *socket);
void net__tls_round(struct kilnd_net *net, uint64_t now_ms); /* warns of an expiring certificate */
void net__tls_close(struct kilnd_net *net);

/* kilnd_loan.c.  Before the loop uses a socket, it ends the loan.  The socket may fail by that. */
void net__loan_end(struct kilnd_socket *socket);
void net__unread_deliver(struct kilnd_socket *socket);

/* kilnd_dial.c */
bool net__dial_connected(struct kilnd_socket *socket); /* its descriptor has an event */
void net__dial_end(struct kilnd_socket *socket);
/* The lookup that it waited for has ended.  error: 0, or one of libuv. */
void net__dial_resolved(struct kilnd_socket *socket, int error);

/* kilnd_names.c */
ftk_status net__names_open(struct kilnd_net *net);
void net__names_close(struct kilnd_net *net); /* no lookup is in flight */
/* Returns 0 or an error of libuv.  With 0 the waiter has addresses, or else net__dial_resolved is
 * called later. */
int net__name_resolve(struct kilnd_net *net, const struct kilnd_address *address,
                      struct net_waiter *waiter);
void net__name_cancel(struct net_waiter *waiter); /* the lookup continues */

/* kilnd_net.c.  A descriptor with the options that all connections have, or -1 and errno. */
int net__descriptor(int family);

#endif
