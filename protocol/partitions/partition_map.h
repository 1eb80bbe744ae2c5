/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_map.h -- what a client needs to route requests to one database:
 * the reply of KILN.DB MAP.  Bytes: docs/internals/wire.md.
 */
#ifndef REPLICATION_PARTITION_MAP_H
#define REPLICATION_PARTITION_MAP_H

#include "protocol/partitions/partition.h"

#define PARTITION_MAP_ADDRESS_BYTES 128 /* of "host:port", with the terminating zero */
#define PARTITION_MAP_NODES_MAX 1024
#define PARTITION_MAP_COPIES_MAX 16

struct partition_map_node {
    uint32_t id;
    char address[PARTITION_MAP_ADDRESS_BYTES]; /* for clients */
};

/* Indexes into the map's nodes.  The first is the leader, if the sender knows it, or else the
 * node that should lead.  A copy that a move is still creating comes last. */
struct partition_map_copies {
    uint16_t count; /* at least 1 */
    uint16_t at[PARTITION_MAP_COPIES_MAX];
};

/* What the map of a database adds once it has been split. */
struct partition_map_slots {
    uint32_t count;
    uint16_t owners[PARTITION_SLOTS_MAX];
    struct partition_share shares[PARTITIONS_MAX];
    uint32_t generations[PARTITIONS_MAX]; /* for struct partition_name */
};

/* A database without partitions has a map too, with `partitioned` false and one partition. */
struct partition_map {
    uint64_t cluster;    /* the start of its uuid; epochs and generations count within it */
    uint64_t epoch;      /* of the catalog; a higher one is newer */
    uint32_t generation; /* see struct partition_name */
    bool partitioned;
    uint32_t node_count, partition_count;
    struct partition_map_node *nodes;
    struct partition_map_copies *partitions;
    struct ftk_buffer schema;          /* as in the catalog */
    struct partition_map_slots *slots; /* NULL: partition n has the share {partition_count, n} */
};

/* The partition of an id or a hash is the *owner* of its remainder by this number. */
static inline uint32_t
partition_map_modulus(const struct partition_map *map)
{
    return map->slots != NULL ? map->slots->count : map->partition_count;
}

static inline uint32_t
partition_map_owner(const struct partition_map *map, uint32_t remainder)
{
    return map->slots != NULL ? map->slots->owners[remainder] : remainder;
}

static inline uint32_t
partition_map_of_id(const struct partition_map *map, uint64_t id)
{
    return partition_map_owner(map, partition_of_id(id, partition_map_modulus(map)));
}

static inline uint32_t
partition_map_of_key(const struct partition_map *map, struct ftk_span key)
{
    return partition_map_owner(map, partition_of_key(key, partition_map_modulus(map)));
}

static inline uint32_t
partition_map_of_integer(const struct partition_map *map, int64_t key)
{
    return partition_map_owner(map, partition_of_integer(key, partition_map_modulus(map)));
}

static inline struct partition_share
partition_map_share(const struct partition_map *map, uint32_t n)
{
    return map->slots != NULL ? map->slots->shares[n]
                              : (struct partition_share){map->partition_count, n};
}

/* The generation with which a request names partition n. */
static inline uint32_t
partition_map_generation(const struct partition_map *map, uint32_t n)
{
    return map->slots != NULL ? map->slots->generations[n] : map->generation;
}

/* Allocate an empty map's arrays, zeroed.  errors: FTK_NOMEM. */
ftk_status partition_map_init(struct partition_map *map, uint32_t nodes, uint32_t partitions);
void partition_map_release(struct partition_map *map); /* an all-zero map is fine */

void partition_map_encode(const struct partition_map *map, struct ftk_buffer *bytes);
/* errors: FTK_VERSION, FTK_CORRUPT, FTK_NOMEM; the map is all zero then. */
ftk_status partition_map_decode(struct ftk_span bytes, struct partition_map *map_out);

#endif
