/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/host.h -- a running node: its directory, sockets, threads and event loop.
 * Both kilnd and libkiln-cluster are built on it.  Rules: README.md.
 *
 * The order of calls is host_open, host_listen, host_start, host_run, host_stop, host_close.  After
 * an error of the first three, the last two still follow.  Nothing here touches signals, resource
 * limits or the allocator's settings.
 */
#ifndef REPLICATION_HOST_H
#define REPLICATION_HOST_H

#include "ftk/mem.h"
#include "replication/database/databases.h"
#include "replication/host/kilnd_address.h"
#include "replication/host/kilnd_lanes.h"
#include "replication/host/kilnd_net.h"

/* The program that owns the host.  All functions are called by the loop. */
struct host_owner {
    void *context;
    /* Once in each round: make the node's turn (node_turn) and the owner's own.  Returns the time
     * of the next, as node_turn does. */
    uint64_t (*turn)(void *context);
    const char *(*stop_reason)(void *context); /* not NULL: a graceful stop begins */
    /* databases_options.lead; may be NULL. */
    void (*lead)(void *context, const char *name, const struct node_leadership *leadership);
    bool (*busy)(void *context); /* a graceful stop must wait for its clients; may be NULL */
};

/* Texts are borrowed until host_start returns. */
struct host_options {
    struct host_owner owner;
    const struct ftk_log *log;
    int bell; /* an eventfd, which stays the owner's; writing to it starts a round */
    const char *dir, *peer_listen;
    struct net_tls_files tls; /* all NULL: peers do not use TLS */
    uint32_t read_threads, lingering_max;
    /* Of these the host fills in host, streams, machine, databases, secret, log and seed. */
    struct node_options node;
    /* Of the replicated databases.  cache_bytes is for all together.  The secret is for all files
     * of the node, and is borrowed until host_open returns. */
    kiln_options database;
};

/* Each follows the one before. */
enum host_phase {
    HOST_SERVING,
    HOST_RETIRING, /* the node hands over what it leads */
    HOST_DRAINING, /* clients are not read any more; what they have asked is answered */
    HOST_STOPPED,
};

struct host_counts {
    uint64_t turns, turn_ns, turn_ns_max; /* by the clock, so with time spent off the core */
    uint64_t round_cpu_ns_max;            /* the thread's own time for events and turn */
};

struct host {
    struct host_options options;
    char *dir;
    char *tls_ca, *tls_certificate, *tls_key; /* absolute paths; NULL without TLS */
    struct kilnd_address tls_named;           /* its own, if its first certificate named it */
    struct ftk_buffer tls_required;           /* the frame that refuses a peer without TLS */
    kiln_secret *secret;                      /* held; NULL: the node is not encrypted */
    struct ftk_cipher *log_key;

    uv_loop_t loop;
    bool looping; /* the loop and its three handles are open */
    bool cramped; /* as it last told the node */
    uv_prepare_t before_sleep;
    uv_timer_t alarm;
    uv_poll_t bell_poll;
    enum host_phase phase;
    uint64_t phase_end_ms;
    uint64_t cpu_ns, cpu_read_ns; /* the CPU time of the loop's thread, and when it was read */
    struct host_counts counts;
    struct ftk_waste waste; /* of the loop's thread */

    struct kilnd_service peers;
    struct kilnd_net *net;
    struct kilnd_lanes *lanes;
    kiln_db *db; /* of the Redis machine */
    struct store *store;
    struct machine *machine;
    struct rfl_streams *streams;
    struct databases *databases;
    struct ftk_aio *aio; /* the I/O queue that they share */
    struct node *node;
};

/* `host` is all zero.  Afterwards the owner may listen for clients on host->net. */
ftk_status host_open(struct host *host, const struct host_options *options);
/* Listen for peers.  *exposed_out: on an address other than loopback, which the owner must refuse
 * without TLS unless its user has asked for that.  errors: those of kilnd_net_listen. */
ftk_status host_listen(struct host *host, bool *exposed_out);
/* Start the threads, open the directory and the node.  errors: FTK_INUSE, those of node_open. */
ftk_status host_start(struct host *host);
/* The loop, until a graceful stop ends or the node fails (node_failure).  Any one thread. */
void host_run(struct host *host);
/* Wait for the running jobs and close the node.  `reason` is the message for refused writers.  The
 * owner closes its sessions next.  A second call does nothing. */
void host_stop(struct host *host, const char *reason);
/* *stuck_out: the lookup of a name has not returned, so `host` must not be freed.
 * errors: a file could not be closed cleanly; nothing that was acknowledged is lost by that. */
ftk_status host_close(struct host *host, bool *stuck_out);

/* Read the TLS files again, and log the result.  Any thread may call it, until host_close.
 * errors, after which the old certificates stay in use: FTK_STATE (no TLS), FTK_INVALID. */
ftk_status host_tls_reload(struct host *host);

/* Parts of node_host that serve a server_host too.  The context is not used. */
uint64_t host_now_ms(void *context);
void host_send(void *context, void *socket, struct ftk_span bytes);
size_t host_queued(void *context, void *socket);

#endif
