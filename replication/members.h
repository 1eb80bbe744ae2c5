/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/members.h -- a group's configuration: who its members are, and what is to become of
 * them.  It is the content of a configuration entry.  Bytes: docs/internals/wire.md.
 */
#ifndef REPLICATION_MEMBERS_H
#define REPLICATION_MEMBERS_H

#include "ftk/buffer.h"

#define MEMBERS_MAX 16          /* voters of any group, and members of a partition's group */
#define MEMBERS_CLUSTER_MAX 256 /* members of a cluster, from cluster version 4 on */
#define MEMBERS_ADDRESS_MAX 128 /* bytes of "host:port", with the terminating zero */
#define MEMBERS_UUID_BYTES 16
/* Encoded size of the first group's configuration, and of any other group's (members_abridge). */
#define MEMBERS_CLUSTER_BYTES_MAX (60u << 10)
#define MEMBERS_BYTES_MAX                                                                          \
    (27 + MEMBERS_MAX * (22 + 2 * MEMBERS_ADDRESS_MAX) + 5 * MEMBERS_CLUSTER_MAX)

struct member {
    uint32_t id;                      /* given once in the life of a cluster */
    uint8_t uuid[MEMBERS_UUID_BYTES]; /* of its directory */
    bool voter;                       /* else a learner, which is promoted when it has caught up */
    bool leaving;                     /* it is removed as soon as it can be */
    bool read_replica;                /* in the first group: it is not to vote in any group */
    bool standby;                     /* in the first group: it votes only in partitions */
    bool caught_up;                   /* a read replica or standby that has caught up */
    uint32_t replaces;                /* this member is to leave when it has become a voter; or 0 */
    char peer_address[MEMBERS_ADDRESS_MAX];
    char client_address[MEMBERS_ADDRESS_MAX];
};

/*
 * This struct is large, and stored copies are allocated only up to at[count].  Never assign one:
 * use members_copy or members_clone.
 */
struct members {
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t id_next;  /* an id below it that no member has was removed */
    uint32_t revision; /* of a partition's group: which placement it implements; else 0 */
    uint32_t count;
    struct member at[MEMBERS_CLUSTER_MAX]; /* by ascending id */
};

void members_init(struct members *members); /* without any member */
void members_copy(struct members *to, const struct members *from);
/* A copy that has no space for more members; free it with ftk_free.  errors: FTK_NOMEM. */
ftk_status members_clone(const struct members *members, struct members **clone_out);

/* A *large* configuration has more members than a cluster below version 4 allows. */
static inline bool
members_are_large(const struct members *members)
{
    return members->count > MEMBERS_MAX;
}

/* A *brief* member has only an id and flags.  The first group has its uuid and addresses. */
static inline bool
member_is_brief(const struct member *member)
{
    return member->peer_address[0] == '\0';
}

/* For groups other than the first: make the non-voters of a large configuration brief, and
 * complete all other members from `cluster`. */
void members_abridge(struct members *members, const struct members *cluster);

const struct member *members_find(const struct members *members, uint32_t id); /* NULL: none */
uint32_t members_voters(const struct members *members);
bool members_is_voter(const struct members *members, uint32_t id);
/* The member has reached its role in this group: voter, or with `nonvoter` caught up. */
bool members_is_settled(const struct members *members, uint32_t id, bool nonvoter);
bool members_has_removed(const struct members *members, uint32_t id);
/* 1 to MEMBERS_ADDRESS_MAX - 1 visible characters, without commas, ending in ":port". */
bool members_address_is_sound(const char *address);

size_t members_encoded_size(const struct members *members); /* at most */
void members_encode(const struct members *members, struct ftk_buffer *buffer);
/* errors: FTK_CORRUPT (not a configuration, or one without a voter). */
ftk_status members_decode(struct ftk_span bytes, struct members *members_out);

/* An address in a frame or a configuration.  One that is not sound makes the reader fail. */
void members_address_encode(const char *address, struct ftk_buffer *buffer);
void members_address_decode(struct ftk_reader *reader, char address_out[MEMBERS_ADDRESS_MAX]);

#endif
