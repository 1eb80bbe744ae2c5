/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition.h -- the partition of a key or record, and the names of
 * partitions.  Nodes and clients share these functions.  Stored data depends on their results, so
 * they never change.
 */
#ifndef REPLICATION_PARTITION_H
#define REPLICATION_PARTITION_H

#include "ftk/buffer.h"

#define PARTITIONS_MAX 1024 /* of one database */
#define PARTITION_SLOTS_MAX 4096
#define PARTITION_COPIES_MAX 7
#define PARTITION_DATABASE_MAX 63 /* bytes of a database's name */
#define PARTITION_NAME_BYTES (PARTITION_DATABASE_MAX + sizeof(".1023@4294967295"))
#define PARTITION_NONE UINT32_MAX

/* If the key has a non-empty {tag}, as in Redis Cluster, only the tag is hashed. */
uint32_t partition_of_key(struct ftk_span key, uint32_t count);
/* An integer partition key is hashed as its decimal text. */
uint32_t partition_of_integer(int64_t key, uint32_t count);

static inline uint32_t
partition_of_id(uint64_t id, uint32_t count)
{
    return (uint32_t)(id % count);
}

/* The number of *slots* of a database, which is a multiple of its `count` partitions.  A new record
 * with a partition key gets an id in the slot of that key.  So both select the same partition in
 * any database whose number of partitions divides the number of slots. */
static inline uint32_t
partition_slots(uint32_t count)
{
    while (count <= PARTITION_SLOTS_MAX / 2)
        count *= 2;
    return count;
}

/*
 * The *share* of a partition: the ids and key hashes that leave this remainder.  Partition n of
 * `count` starts with {count, n}.  A split doubles the modulus, which always divides the number of
 * slots, so no slot is ever divided.
 */
struct partition_share {
    uint32_t modulus, remainder;
};

static inline bool
partition_share_has_id(struct partition_share share, uint64_t id)
{
    return partition_of_id(id, share.modulus) == share.remainder;
}

static inline bool
partition_share_has_key(struct partition_share share, struct ftk_span key)
{
    return partition_of_key(key, share.modulus) == share.remainder;
}

/* Is `part` the share itself, or the result of splitting it any number of times? */
static inline bool
partition_share_covers(struct partition_share share, struct partition_share part)
{
    return part.modulus >= share.modulus && part.remainder % share.modulus == share.remainder;
}

static inline bool
partition_share_may_split(struct partition_share share)
{
    return share.modulus < partition_slots(share.modulus);
}

/* `half` is 0 or 1. */
static inline struct partition_share
partition_share_half(struct partition_share share, uint32_t half)
{
    return (struct partition_share){2 * share.modulus, share.remainder + half * share.modulus};
}

void partition_share_write(struct partition_share share, struct ftk_buffer *bytes);
/* An invalid share fails the reader. */
struct partition_share partition_share_read(struct ftk_reader *reader);
/* Write the partition of each slot to `owners_out`.  Returns the number of slots, or 0 unless the
 * shares give each slot exactly one owner. */
uint32_t partition_owners(const struct partition_share *shares, uint32_t count,
                          uint16_t owners_out[PARTITION_SLOTS_MAX]);

/* The partition's lowest record id that is at least `from`; 0 if there is none. */
uint64_t partition_id_next(uint64_t from, uint32_t partition, uint32_t count);

/* What a partition answers to PREPARE, and DECIDE passes to the home (batch/README.md). */
struct partition_vote {
    uint32_t partition;
    uint64_t serial; /* of the prepared part */
    uint64_t oldest; /* the lowest serial that was still prepared for this home */
};

void partition_vote_write(struct partition_vote vote, struct ftk_buffer *bytes);
struct partition_vote partition_vote_read(struct ftk_reader *reader);

/*
 * "shop" names a database, "shop.3" one of its partitions, and "shop.3@300" that partition only
 * while the database has generation 300.  A database that is dropped and created again gets a new
 * generation, so a client with an old map cannot reach the wrong partition.  For the same reason,
 * each partition that results from a split has a generation of its own.
 */
struct partition_name {
    char database[PARTITION_DATABASE_MAX + 1];
    uint32_t partition;  /* PARTITION_NONE: the whole database */
    uint32_t generation; /* 0: any */
};

/* errors: FTK_INVALID. */
ftk_status partition_name_parse(struct ftk_span text, struct partition_name *name_out);
void partition_name_format(const struct partition_name *name, char text_out[PARTITION_NAME_BYTES]);

#endif
