/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_claim.h -- the claims of global indexes, as partitions and clients
 * exchange them.  batch/README.md has the protocol.
 *
 * A unique index is *global* if it lacks its container's partition key, because equal values can
 * then lie in different partitions.  A record holds a *claim* on each of its values in such an
 * index.  The claim is a key of a hidden collection, and its *owner* is the partition of that key.
 */
#ifndef REPLICATION_PARTITION_CLAIM_H
#define REPLICATION_PARTITION_CLAIM_H

#include "protocol/partitions/partition_schema.h"

/* A change of one claim.  Numbers are big-endian, so changes sort by index, values and record. */
struct partition_claim {
    uint8_t index[4], digest[16]; /* the key */
    uint8_t id[8];                /* of the record; the key's value */
    uint8_t takes;                /* 1: the record takes the claim; 0: it releases it */
};

enum { PARTITION_CLAIM_KEY_BYTES = 20, PARTITION_CLAIM_BYTES = 29 };
enum { PARTITION_CLAIM_BATCH_BYTES_MAX = 16 << 20 }; /* of a batch that begins with CLAIM */
static_assert(sizeof(struct partition_claim) == PARTITION_CLAIM_BYTES, "it has no padding");

static inline struct ftk_span
partition_claim_key(const struct partition_claim *claim)
{
    return (struct ftk_span){(const uint8_t *)claim, PARTITION_CLAIM_KEY_BYTES};
}

static inline bool
partition_index_is_global(const struct partition_schema *schema,
                          const struct partition_index *index)
{
    return index != NULL && index->unique && !partition_index_is_local(schema, index);
}

/* Does the change from `current` to `pending` add this global index to a container that exists? */
static inline bool
partition_index_needs_backfill(const struct partition_schema *current,
                               const struct partition_schema *pending,
                               const struct partition_index *index)
{
    return partition_index_is_global(pending, index) &&
           partition_index_of(current, index->id) == NULL &&
           partition_container_of(current, index->container) != NULL;
}

#endif
