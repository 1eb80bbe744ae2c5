/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/members.h -- a group's configuration: who its members are, and what is to become of
 * them.  It is the content of a configuration entry.  Bytes: docs/wire.md.
 */
#ifndef REPLICATION_MEMBERS_H
#define REPLICATION_MEMBERS_H

#include "ftk/buffer.h"

#define MEMBERS_MAX 16
#define MEMBERS_ADDRESS_MAX 128 /* bytes of "host:port", with the terminating zero */
#define MEMBERS_UUID_BYTES 16

struct member {
    uint32_t id;                      /* given once in the life of a cluster */
    uint8_t uuid[MEMBERS_UUID_BYTES]; /* of its directory */
    bool voter;                       /* else a learner, which is promoted when it has caught up */
    bool leaving;                     /* it is removed as soon as it can be */
    bool read_replica;                /* in the first group: it is not to vote in any group */
    bool caught_up;                   /* a read replica that has caught up with this group */
    uint32_t replaces;                /* this member is to leave when it has become a voter; or 0 */
    char peer_address[MEMBERS_ADDRESS_MAX];
    char client_address[MEMBERS_ADDRESS_MAX];
};

struct members {
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t id_next; /* an id below it that no member has was removed */
    uint32_t count;
    struct member at[MEMBERS_MAX]; /* by ascending id */
};

const struct member *members_find(const struct members *members, uint32_t id); /* NULL: none */
uint32_t members_voters(const struct members *members);
bool members_is_voter(const struct members *members, uint32_t id);
/* The member has reached its role in this group: voter, or with `read_replica` that role. */
bool members_is_settled(const struct members *members, uint32_t id, bool read_replica);
bool members_has_removed(const struct members *members, uint32_t id);
/* 1 to MEMBERS_ADDRESS_MAX - 1 visible characters, without commas, ending in ":port". */
bool members_address_is_sound(const char *address);

void members_encode(const struct members *members, struct ftk_buffer *buffer);
/* errors: FTK_CORRUPT (not a configuration, or one without a voter). */
ftk_status members_decode(struct ftk_span bytes, struct members *members_out);

/* An address in a frame or a configuration.  One that is not sound makes the reader fail. */
void members_address_encode(const char *address, struct ftk_buffer *buffer);
void members_address_decode(struct ftk_reader *reader, char address_out[MEMBERS_ADDRESS_MAX]);

#endif
