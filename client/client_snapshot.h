/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_snapshot.h -- the state of the partitions of a database at one instant.
 *
 * This is the client of KILN.SNAPSHOT; replication/server/server_snapshot.h explains the protocol.
 * Each partition is pinned on one node, its *source*.  The pins belong to a connection, so all
 * reads of a source use that connection.  The partitions that a snapshot has are its *scope*.
 *
 * A call that is not stale pays only for what it reads:
 *
 *   one request to one partition   no snapshot
 *   several requests to one        a pin of that partition, which delays no writer
 *   several partitions             a snapshot of all, which concurrent readers share.  If that
 *                                  fails, one of only the partitions that the call needs.
 *
 * A call that finds that it needs more than it has taken sets `outdated`, and so begins again.  It
 * releases its snapshot with its map.  The kiln command takes one in advance, for many calls.
 *
 * A snapshot belongs to one thread, but any thread may call client_snapshot_source.
 */
#ifndef CLIENT_SNAPSHOT_H
#define CLIENT_SNAPSHOT_H

#include "client/client_channel.h"

enum client_snapshot_use {
    CLIENT_SNAPSHOT_QUERY,
    /* These two also get a schema that fits the pins. */
    CLIENT_SNAPSHOT_EXPORT,
    CLIENT_SNAPSHOT_BACKUP, /* it pins checkpoints instead of read transactions */
};

/* Set the first members; the others start as zero. */
struct client_snapshot {
    kiln_client *client;
    enum client_snapshot_use use;
    /* Returns the id of the node that should be a source, or 0 for the leader.  May be NULL. */
    uint32_t (*preferred)(void *context, uint32_t partition);
    void *context;
    struct client_partitions needed; /* the least scope; empty: all partitions */
    bool prefers_all;                /* also if it needs only one */
    const atomic_bool *canceled;     /* as in struct client_call, for client_snapshot_take */

    const struct partition_map *map; /* from before the pins */
    struct ftk_buffer schema;        /* the encoded state, from after them; a query has none */

    struct client_call own; /* it keeps the map, unless the snapshot is a call's */
    struct client_partitions scope;
    struct snapshot_node *nodes;
    struct snapshot_part *parts;
    uint32_t node_count;
    uint32_t attempts, hold_ms, timeouts;
    bool may_retry;
    bool has_old_node; /* it knows no freeze */
    uint8_t guard[16]; /* the map's schema, as SQLGUARD takes it */
    uint64_t id;       /* of the freeze */
    uint32_t joiners;
    uint64_t renew_ns;
};

/*
 * Take a snapshot of a partitioned database, in place of any earlier one.  Release it in any case.
 *
 * errors: FTK_TIMEOUT, FTK_CANCELED, FTK_INUSE (a restore or a schema change), and those of
 * client_channel.h.
 */
ftk_status client_snapshot_take(struct client_snapshot *snapshot, uint64_t patience_ms);
/* Until the release, the client's calls with KILN_CLIENT_SNAPSHOT read these pins, and use this
 * map.  Only one thread may make such calls.  They fail with FTK_CONFLICT if a source is lost. */
void client_snapshot_share(struct client_snapshot *snapshot);
/* It keeps the thread's last error. */
void client_snapshot_release(struct client_snapshot *snapshot);

static inline bool
client_snapshot_is_pinned(const struct client_snapshot *snapshot)
{
    return snapshot->parts != NULL;
}

/* Has the snapshot all these partitions of its map? */
bool client_snapshot_covers(const struct client_snapshot *snapshot,
                            const struct client_partitions *partitions);

/* Keep the pins.  Call it every few seconds; more calls cost nothing.  Each read calls it. */
void client_snapshot_renew(struct client_snapshot *snapshot);

/* The address of a partition's source, and the PIN of its KILN.BACKUP. */
const char *client_snapshot_source(const struct client_snapshot *snapshot, uint32_t partition,
                                   uint64_t *pin_out);

/* ---- for the client's own files ---- */

struct client_exchange;
struct client_job;

/*
 * The call is about to read data in these partitions; NULL means all.  Take its snapshot if it
 * needs one now.
 *
 * errors: FTK_CONFLICT with call->outdated (it must begin again), those of client_snapshot_take.
 */
ftk_status client__snapshot_need(struct client_call *call,
                                 const struct client_partitions *partitions);
/* What the call has read is not one state.  Returns that FTK_CONFLICT. */
ftk_status client__snapshot_again(struct client_call *call);
/* Pins of several partitions are known to have the schema of the call's map. */
static inline bool
client__snapshot_is_guarded(const struct client_call *call)
{
    return call->snapshot != NULL && client_partitions_count(&call->snapshot->scope) > 1;
}

/* Does the job read the pins of this call? */
bool client__snapshot_serves(const struct client_call *call, const struct client_job *job);
/* Run such jobs of the exchange, until all are done. */
void client__snapshot_read(struct client_exchange *exchange);
/* Release the call's snapshot, unless it has none or a borrowed one. */
void client__snapshot_end(struct client_call *call);

#endif
