/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client.h -- the client library's internal interface: calls, requests and replies.
 *
 * A *call* is one call of the public API.  It sends *requests*, each of which is one KILN.TXN or
 * KILN.SQL for one partition.  Replies are always RESP3.
 */
#ifndef CLIENT_H
#define CLIENT_H

#include <stdatomic.h>

#include "kiln_client.h"
#include "protocol/partitions/partition_map.h"
#include "protocol/resp/resp_write.h"

/* A set of partitions. */
struct client_partitions {
    uint8_t bits[PARTITIONS_MAX / 8];
};

static inline void
client_partitions_add(struct client_partitions *set, uint32_t partition)
{
    set->bits[partition / 8] |= (uint8_t)(1U << partition % 8);
}

static inline bool
client_partitions_have(const struct client_partitions *set, uint32_t partition)
{
    return set == NULL || (set->bits[partition / 8] >> partition % 8 & 1) != 0;
}

static inline uint32_t
client_partitions_count(const struct client_partitions *set)
{
    uint32_t count = 0;

    for (size_t i = 0; i < sizeof(set->bits); i++)
        count += (uint32_t)__builtin_popcount(set->bits[i]);
    return count;
}

/* It belongs to one thread. */
struct client_call {
    kiln_client *client;
    const struct partition_map *map; /* constant during the call; it has the schema */
    uint64_t deadline_ms;            /* of ftk_clock_ns() / 1000000 */
    bool stale;                      /* any copy may serve reads */
    const char *node;                /* only this copy may; or NULL */
    bool outdated;                   /* a request failed because `map` is of no use any more */
    bool needs_workspace;            /* its SQL cannot be read in pages (client/sql/README.md) */
    bool is_typed;                   /* CLIENT_SQL_TYPED */
    struct arrow_out *arrow;         /* as in struct batch, for a database in this process */
    struct client_cursor *cursor;    /* its request may open this (client_cursor.h); or NULL */

    bool is_unserved;     /* it has timed out, because no node has served it */
    bool is_patient;      /* a schema change in progress restarts its timeout */
    uint32_t row_wait_ms; /* a transaction's wait for one row lock; 0: until the deadline */

    /* Unless the generation is 0, its words were built for this database.  The call then fails with
     * FTK_CONFLICT instead of taking the map of another that has the same name. */
    uint64_t planned_cluster;
    uint32_t planned_generation;

    /* See client_snapshot.h. */
    bool wants_snapshot;              /* all that it reads must be one state */
    bool asks_snapshot;               /* the program has said so, with KILN_CLIENT_SNAPSHOT */
    bool shares_snapshot;             /* `snapshot` is borrowed */
    bool has_read;                    /* it has read one partition once, without a snapshot */
    bool has_crashed;                 /* a read of its pins has crashed a node */
    bool reads_again;                 /* so even its first read needs one */
    struct client_partitions reach;   /* that it has read, also in its earlier rounds */
    struct client_snapshot *snapshot; /* its reads use these pins; or NULL */

    /* A request id that the gateway's client chose; otherwise the library chooses ids. */
    struct ftk_span id_client;
    uint64_t id_sequence;
    size_t reply_bytes_max; /* of a split batch that only reads; 0: no limit */

    /* For a caller with few threads: see client_stall.c. */
    void (*stalls)(struct client_call *call); /* called once, when the call begins a long wait */
    bool may_defer;                           /* it may end early, instead of waiting */
    bool deferred; /* it has: unless it succeeded or is in doubt, the caller runs it again later */
    bool stalled, has_sent;

    const atomic_bool *canceled; /* once another thread sets it, the call times out; may be NULL */
};

static inline bool
client_call_is_canceled(const struct client_call *call)
{
    return call->canceled != NULL && *call->canceled;
}

/* May the call continue to wait?  errors: FTK_TIMEOUT, FTK_CANCELED (by the thread's callback). */
ftk_status client_call_check(const struct client_call *call);

enum client_command {
    CLIENT_TXN,     /* KILN.TXN partition arguments... */
    CLIENT_SQL,     /* KILN.SQL partition arguments... */
    CLIENT_ALTER,   /* KILN.DB ALTER database arguments..., to the cluster's leader */
    CLIENT_CLUSTER, /* the arguments are a whole command for the cluster's leader */
};

struct client_request {
    enum client_command command;
    uint32_t partition;
    bool writes;
    const struct ftk_span *arguments; /* borrowed until client_send returns */
    size_t count;

    /* The outcome: the reply of the whole command, or an error.  Free it with
     * kiln_client_reply_free.  It is NULL only if client_send returns FTK_NOMEM. */
    kiln_reply *reply;

    uint32_t generation;  /* of the partition; 0: as in the call's map */
    uint32_t patience_ms; /* for which the node may wait before it replies */
    bool retired;         /* the error means that the partition was split, and it had no effect */
};

/*
 * Send the requests in parallel, with retries and failover, and wait for all outcomes.  Several may
 * name the same partition.  It may be called any number of times in a call.
 *
 * Returns FTK_IN_DOUBT if a request is in doubt, and otherwise the error of the first that failed.
 */
ftk_status client_send(struct client_call *call, struct client_request *requests, size_t count);

/* ---- for the gateway ---- */

/* As kiln_client_open, but with these credentials.  They are copied, and `tls` gets a reference.
 * It is for kiln's own programs: from now on, ftk_error_last also has the errors of public calls. */
struct net_credentials;
ftk_status client_open(const char *url, const kiln_client_options *options,
                       const struct net_credentials *credentials, kiln_client **client_out);

/* Connect to `local` in place of the URL's first address, which the certificate must still name.
 * It lets a node reach itself where it listens.  Call it before any other call. */
void client_seed_redirect(kiln_client *client, const char *local);

/* Make all calls, now and later, time out within 50 ms.  Any thread may call it. */
void client_interrupt(kiln_client *client);

enum client_mode {
    CLIENT_RUN_TRANSACT, /* as kiln_client_transact */
    CLIENT_RUN_SPLIT,    /* as kiln_client_split */
    CLIENT_RUN_GATEWAY,  /* the first if it writes, and otherwise the second */
    CLIENT_RUN_SQL,      /* the words are the arguments of KILN.SQL */
};

/* Run a batch in a call that has no map yet.  `pinned` is the partition of all operations, or
 * PARTITION_NONE. */
ftk_status client_run(struct client_call *call, enum client_mode mode, uint32_t pinned,
                      const struct ftk_span *words, size_t count, kiln_reply **reply_out);

/* A *round* of a call plans and runs it with one map.  After round number `round`, from 0, has failed
 * because of its map, wait until a newer map is likely.  Returns false if the call should give up. */
bool client_round_wait(const struct client_call *call, uint32_t round);

/* ---- replies ---- */

/* Build the tree of one complete reply.  errors: FTK_CORRUPT, FTK_NOMEM. */
ftk_status client_reply_parse(struct ftk_span bytes, kiln_reply **reply_out);
/* Write any node of a tree, in the protocol of `out`. */
void client_reply_write(const kiln_reply *reply, struct resp_out out);
/* The value of a map's entry; NULL if it has none. */
const kiln_reply *client_reply_find(const kiln_reply *map, const char *name);
/* FTK_OK, or the status of an error reply, whose message becomes the thread's last error. */
ftk_status client_reply_status(const kiln_reply *reply);
/* Write the thread's last error as an error reply. */
void client_error_write(ftk_status status, struct resp_out out);

static inline struct ftk_span
client__text(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

static inline struct ftk_span
client_reply_span(const kiln_reply *reply)
{
    return (struct ftk_span){(const uint8_t *)reply->data, reply->size};
}

/* Every public call that may set the thread's last error begins with the first, and returns through
 * the second.  Such calls may nest, and then only the outermost restores that error. */
void client__enter(void);
kiln_status client__leave(ftk_status status);

#endif
