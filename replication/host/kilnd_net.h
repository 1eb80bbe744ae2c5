/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_net.h -- TCP connections on a libuv loop, for clients and peers alike.
 *
 * All calls are the loop's.  No call but kilnd_net_round calls an owner: what goes wrong in a call
 * is told in the next round (rule 2).  A socket is its owner's until kilnd_socket_close, whatever
 * becomes of its connection.
 */
#ifndef REPLICATION_KILND_NET_H
#define REPLICATION_KILND_NET_H

#include <uv.h>

#include "ftk/buffer.h"
#include "ftk/log.h"
#include "protocol/net/net_tls.h"

struct kilnd_net;    /* opaque: kilnd_net_open to kilnd_net_close */
struct kilnd_socket; /* opaque */

/* One kind of connection.  Its functions do not call the net. */
struct kilnd_service {
    void *context;
    /* The socket's owner; NULL closes it.  `address` is that of the other end, and borrowed. */
    void *(*accept)(void *context, struct kilnd_socket *socket, const char *address);
    void (*receive)(void *owner, struct ftk_span bytes); /* borrowed */
    void (*drained)(void *owner);                        /* all that was queued is taken; or NULL */
    /* Nothing more is received; if `failed`, nor sent.  It may be called again, with `failed`. */
    void (*ended)(void *owner, bool failed, const char *reason);
    /* Clients share a bound on what is read in a round, and may end their input and still be
     * answered.  Of a peer, the end of input is a failure. */
    bool clients;
    /* With `tls`, nothing passes in either direction until the handshake has succeeded. */
    bool tls;
    enum net_tls_accepts tls_accepts;
    struct ftk_span tls_required; /* the reply to a connection that does not use TLS */
    bool resets;                  /* a close without `flush` is a reset, not a FIN */
    /* A dial to `announced` goes to `listening`, because a node behind a port mapping may not
     * reach the address that it announces.  Both may be NULL. */
    const char *announced, *listening;
};

struct kilnd_net_options {
    uv_loop_t *loop;
    const struct ftk_log *log; /* may be NULL */
    uint32_t lingering_max;    /* sockets that are closed and still have a descriptor (rule 4) */
    uint32_t linger_ms;        /* for so long */
};

/* errors: FTK_NOMEM (of descriptors too). */
ftk_status kilnd_net_open(const struct kilnd_net_options *options, struct kilnd_net **net_out);
/*
 * All sockets have been closed.  Runs the loop until what they had to send has arrived, for at most
 * wait_ms.  false: the lookup of a name is stuck, and the net is left to it with its memory; the
 * loop cannot be closed, so the process should end.
 */
bool kilnd_net_close(struct kilnd_net *net, uint32_t wait_ms); /* NULL is fine */

/*
 * Listen on all addresses that `address` stands for; it waits for the lookup of a name.  The
 * service outlives the net.  *exposed_out: one of them is not loopback.
 * errors: FTK_INUSE, FTK_INVALID (no such name), FTK_IO, FTK_NOMEM.
 */
ftk_status kilnd_net_listen(struct kilnd_net *net, const char *address,
                            const struct kilnd_service *service, bool *exposed_out);
/* Use this context, which is moved, for services with `tls`.  Unlike the other calls, any thread
 * may make it.  An open connection fails if the new CA does not accept its other end. */
void kilnd_net_tls_set(struct kilnd_net *net, SSL_CTX *context);
SSL_CTX *kilnd_net_tls(struct kilnd_net *net); /* the current one; borrowed until the next call */
/* When its certificate or an issuer expires, in seconds since 1970; 0: there is none. */
int64_t kilnd_net_tls_end(struct kilnd_net *net);
/* From now on nothing is accepted or received from clients. */
void kilnd_net_mute_clients(struct kilnd_net *net);

/* Once in each round of the loop, before the owners act: tells them of failures, and does what is
 * due. */
void kilnd_net_round(struct kilnd_net *net, uint64_t now_ms);
/* After they have acted: when the next round is needed.  0: at once; UINT64_MAX: never. */
uint64_t kilnd_net_deadline_ms(const struct kilnd_net *net);

/* Never NULL: without memory it gives a socket that takes all bytes and never connects. */
struct kilnd_socket *kilnd_net_dial(struct kilnd_net *net, const char *address,
                                    const struct kilnd_service *service, void *owner);

void kilnd_socket_send(struct kilnd_socket *socket, struct ftk_span bytes); /* copied */
size_t kilnd_socket_queued(const struct kilnd_socket *socket);
void kilnd_socket_pause(struct kilnd_socket *socket, bool paused);
/* The owner hears no more of it.  With `flush` it lingers (rule 4). */
void kilnd_socket_close(struct kilnd_socket *socket, bool flush);

#endif
