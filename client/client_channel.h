/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_channel.h -- any command of kilnd, to a given node or to a leader.
 *
 * A *channel* sends commands on one connection of the client's pool, and blocks for their replies.
 * It belongs to one thread.  Several channels may share a client, which must have a kiln:// URL.
 *
 * The `ask` calls return the connection to the pool.  The other calls reserve it until the channel
 * is closed or aimed again, because a shell, a backup or a restore has state in its connection.
 *
 * errors, of all calls: FTK_IO (no reply), FTK_INVALID (a wrong address, certificate or password),
 * FTK_NOMEM, and the status of an error reply.  `outcome` says whether a retry may succeed.
 */
#ifndef CLIENT_CHANNEL_H
#define CLIENT_CHANNEL_H

#include "client/client.h"
#include "protocol/net/net_credentials.h"
#include "protocol/partitions/partition_route.h"

struct client_words {
    const char *const *texts; /* they end with NULL */
    struct ftk_span tail;     /* a last, binary word, unless its bytes are NULL */
};

#define CLIENT_TEXTS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define CLIENT_WORDS(...) ((struct client_words){.texts = CLIENT_TEXTS(__VA_ARGS__)})

enum { CLIENT_SILENCE_MS = 250 }; /* until another node is tried; more than most round trips */

/* Set the first members; the others start as zero. */
struct client_channel {
    kiln_client *client;
    uint64_t wait_ms;  /* for a connection, and for the reply to a probe */
    uint64_t reply_ms; /* for any other reply; 0: wait_ms */
    /* The next connection fails if its node is silent for so long before its first reply.  No
     * command has been sent by then.  It holds for one connection.  0: wait_ms alone applies. */
    uint64_t silence_ms;
    uint64_t deadline_ms; /* of ftk_clock_ns() / 1000000: no wait or retry outlasts it; 0: none */
    bool stale;           /* any member may serve reads */
    bool newcomer;        /* the node may be no member yet, so it is dialed directly */
    /* Called before each retry, with `outcome` and the last error set.  false stops.  May be NULL. */
    bool (*continues)(void *context);
    void *context;
    const struct client_call *call; /* no wait outlasts it (client_call_check); may be NULL */

    char address[NET_ADDRESS_MAX]; /* of the node */
    kiln_reply *reply;             /* the last one, until the next call; or NULL */
    enum route_reply outcome;      /* of the last command */
    size_t in_flight;              /* commands whose replies are still to be received */
    bool reached;                  /* some node has accepted a connection */
    bool passed_over;              /* a node has not answered the greetings in time */

    struct client_connection *connection; /* NULL: there is none */
    uint32_t node;                        /* at `address` */
    struct ftk_buffer output;
};

/* ---- one command ---- */

/* The reply must have this type.  KILN_REPLY_NULL accepts any but an error. */
ftk_status client_node_ask(struct client_channel *channel, const char *address,
                           struct client_words words, kiln_reply_type type);

/* Where a command may go.  The channel's last node is tried first. */
struct client_target {
    enum {
        CLIENT_TO_LEADER,  /* the cluster's, once it has answered a probe */
        CLIENT_TO_MEMBERS, /* each in turn, or the one that a refusal names */
        CLIENT_TO_COPIES,  /* likewise, among the copies of `partition` */
        CLIENT_TO_AIMED,   /* only the channel's node */
    } kind;
    uint64_t patience_ms; /* no attempt begins later */
    uint32_t partition;
    bool only_once; /* to the leader: it is not sent again once it may have run */
    bool reserves;  /* the channel keeps the connection that has replied */
};

/*
 * Send a command until a node serves it, with the retries of every call (client_exchange.c).
 *
 * It gives up at once if no member has ever been reachable, or if one rejects the credentials.  A
 * node that does not greet is passed over after CLIENT_SILENCE_MS.  A failure closes the connection.
 *
 * errors: also FTK_IN_DOUBT, with the outcome ROUTE_ERROR (an `only_once` command may have run).
 */
ftk_status client_channel_route(struct client_channel *channel, struct client_target target,
                                struct client_words words, kiln_reply_type type);
/* Route it to the cluster's leader. */
ftk_status client_leader_ask(struct client_channel *channel, struct client_words words,
                             kiln_reply_type type, bool repeatable, uint64_t patience_ms);

/* ---- a reserved connection ---- */

/* Close the connection.  The next command opens one to this node. */
ftk_status client_channel_aim(struct client_channel *channel, const char *address);
/* Set reply_ms while the channel has a connection. */
void client_channel_wait(struct client_channel *channel, uint64_t wait_ms);
/* Queue a command.  It is sent by the next flush or receive. */
void client_channel_add(struct client_channel *channel, struct client_words words);
ftk_status client_channel_flush(struct client_channel *channel);
ftk_status client_channel_receive(struct client_channel *channel, kiln_reply_type type);
/* Add, and receive. */
ftk_status client_channel_call(struct client_channel *channel, struct client_words words,
                               kiln_reply_type type);
/* Free the connection and the reply.  The channel can be used again. */
void client_channel_close(struct client_channel *channel);

/* The last command has failed, but another node or a later attempt may succeed. */
static inline bool
client_channel_may_retry(const struct client_channel *channel)
{
    return channel->outcome != ROUTE_RESULT && channel->outcome != ROUTE_ERROR;
}

/* The last command may have run, although it has failed. */
bool client_channel_is_in_doubt(const struct client_channel *channel);

/* ---- the members that a client knows: the URL's addresses first ---- */

/* Returns false if there are only `index` members. */
bool client_member(kiln_client *client, size_t index, char address_out[NET_ADDRESS_MAX]);
/* Learn an address that a member announces.  Returns its index, or SIZE_MAX if it is invalid. */
size_t client_member_add(kiln_client *client, const char *address);

/*
 * A *tour* yields each member for the caller to ask, and sets the channel's silence_ms.  Members
 * that have just failed come last.  While there are such members, the tour makes a few more rounds,
 * and the last one waits for wait_ms.  It ends once silent members have taken the client's timeout.
 * Set the first members; the others start as zero.
 */
struct client_tour {
    struct client_channel *channel;
    size_t count; /* only so many members, from the first; 0: all */
    size_t index; /* of the current member; set it to choose the next one */

    char address[NET_ADDRESS_MAX]; /* of the current member */
    unsigned round;
    uint32_t node;                /* of the current member */
    uint64_t asked_ms, silent_ms; /* when it was yielded; how long silent members have taken */
    uint8_t visits[4 * PARTITION_MAP_NODES_MAX];
};

bool client_tour_next(struct client_tour *tour); /* false: the tour has ended */

#endif
