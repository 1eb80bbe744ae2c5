/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_snapshot.h -- the state of all partitions of a database at one instant.
 *
 * This is the client of KILN.SNAPSHOT; replication/server/server_snapshot.h explains the protocol.
 * Each partition is pinned on one node, its *source*.  The pins belong to the connection that made
 * them, so all reads of a source use that connection.
 *
 * A call with KILN_CLIENT_SNAPSHOT takes its own snapshot when it first needs several requests, and
 * releases it with its map.  The kiln command takes one in advance, and *shares* it among calls.
 *
 * A snapshot belongs to one thread, but any thread may call client_snapshot_source.
 */
#ifndef CLIENT_SNAPSHOT_H
#define CLIENT_SNAPSHOT_H

#include "client/client_channel.h"

enum client_snapshot_use {
    CLIENT_SNAPSHOT_QUERY,
    /* These two also get a schema that fits the pins, and accept a node without snapshots. */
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

    const struct partition_map *map; /* from before the pins */
    struct ftk_buffer schema;        /* the encoded state, from after them; a query has none */

    struct client_call own; /* it keeps the map, unless the snapshot is a call's */
    struct snapshot_node *nodes;
    struct snapshot_part *parts;
    uint32_t node_count;
    uint32_t hold_ms, timeouts; /* of the attempts */
    bool may_retry;
    uint8_t guard[16]; /* the map's schema, as SQLGUARD takes it */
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
void client_snapshot_release(struct client_snapshot *snapshot);

static inline bool
client_snapshot_is_pinned(const struct client_snapshot *snapshot)
{
    return snapshot->parts != NULL;
}

/* Keep the pins.  Call it every few seconds; more calls cost nothing.  Each read calls it. */
void client_snapshot_renew(struct client_snapshot *snapshot);

/* The address of a partition's source, and the PIN of its KILN.BACKUP. */
const char *client_snapshot_source(const struct client_snapshot *snapshot, uint32_t partition,
                                   uint64_t *pin_out);

/* ---- for the client's own files ---- */

struct client_exchange;

/* The call is about to read with several requests.  Take its snapshot, if it wants one and has
 * none.  errors: as client_snapshot_take. */
ftk_status client__snapshot_need(struct client_call *call);
/* Run the exchange's reading jobs on the pins of its call, until all are done. */
void client__snapshot_read(struct client_exchange *exchange);
/* Release the call's snapshot, unless it has none or a shared one. */
void client__snapshot_end(struct client_call *call);

#endif
