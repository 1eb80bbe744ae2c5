/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/snapshot/kiln_snapshot.h -- the state of all partitions of a database at one instant.
 *
 * Each partition is pinned on one node, its *source*.  A snapshot belongs to one thread, but any
 * thread may call utils_snapshot_source.  The errors are those of client/client_channel.h.
 */
#ifndef UTILS_KILN_SNAPSHOT_H
#define UTILS_KILN_SNAPSHOT_H

#include "client/client_channel.h"
#include "protocol/partitions/partition_map.h"

enum {
    UTILS_PATIENCE_MS = 30000, /* without --timeout */
    UTILS_SNAPSHOTS_MAX = 4,   /* of a command that begins again when it loses a source */
};

/* Set the first members; the others start as zero. */
struct utils_snapshot {
    kiln_client *client;
    const char *database;
    uint64_t patience_ms;
    bool for_backup; /* it pins checkpoints instead of read transactions */
    /* Returns the id of the node that should be a source, or 0 for the leader.  May be NULL. */
    uint32_t (*preferred)(void *context, uint32_t partition);
    void *context;

    struct partition_map map;    /* from before the pins */
    struct ftk_buffer schema;    /* the encoded state, from after them */
    char older[NET_ADDRESS_MAX]; /* not empty: this node has no snapshots, so nothing is pinned */

    struct snapshot_node *nodes;
    struct snapshot_part *parts;
    uint32_t node_count;
    uint32_t hold_ms, timeouts; /* of the attempts */
    bool may_retry;
    uint64_t renew_ns;
};

/* Take the snapshot, in place of any earlier one.  It also succeeds if it sets `older`, and then
 * prints a warning.  Release it in any case. */
ftk_status utils_snapshot_take(struct utils_snapshot *snapshot);
void utils_snapshot_release(struct utils_snapshot *snapshot);

static inline bool
utils_snapshot_is_pinned(const struct utils_snapshot *snapshot)
{
    return snapshot->parts != NULL && snapshot->older[0] == 0;
}

/* Read `schema` again, for data that was not pinned.  errors: FTK_CONFLICT (it may not fit). */
ftk_status utils_snapshot_schema_read(struct utils_snapshot *snapshot);
/* Keep the pins.  Call it every few seconds; more calls cost nothing. */
void utils_snapshot_renew(struct utils_snapshot *snapshot);

/* The address of a partition's source, and the PIN of its KILN.BACKUP. */
const char *utils_snapshot_source(const struct utils_snapshot *snapshot, uint32_t partition,
                                  uint64_t *pin_out);
/* Run a reading batch on a pinned partition.  `words` holds its `count` words as RESP strings.
 * The caller frees the reply.  errors: also FTK_CONFLICT (the source is lost). */
ftk_status utils_snapshot_read(struct utils_snapshot *snapshot, uint32_t partition,
                               struct ftk_span words, size_t count, kiln_reply **reply_out);

#endif
