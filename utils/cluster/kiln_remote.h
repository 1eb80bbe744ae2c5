/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_remote.h -- a command's client of a cluster, and what the nodes report about
 * themselves.  The errors are those of client/client_channel.h.
 */
#ifndef UTILS_KILN_REMOTE_H
#define UTILS_KILN_REMOTE_H

#include "client/client_channel.h"

#define UTILS_ADDRESS_MAX NET_ADDRESS_MAX
#define UTILS_UUID_MAX 33 /* 32 hexadecimal digits and the zero */
#define UTILS_NAME_MAX 80 /* of a database or a partition */
#define UTILS_MEMBERS_MAX 256
#define UTILS_MEMBERS_FEW 16 /* up to so many are all asked for the leader; of more, the voters */

struct utils_remote {
    struct client_channel channel; /* of the calling thread */
    struct partition_name name;    /* its database is empty if the address names none */
    size_t seed_count;             /* addresses that the user gave: the client's first members */
    size_t current;                /* the member that utils_leader_view asks first */
    char cluster[UTILS_UUID_MAX];  /* of the first member that has answered; others are ignored */
};

/* Open a client with the command's credentials.  These two report errors, and return an exit
 * status.  Close the remote after an error too. */
struct utils_call;
int utils_remote_open(const struct utils_call *call, const char *addresses, uint64_t wait_ms,
                      struct utils_remote *remote_out); /* HOST:PORT[,HOST:PORT...] */
int utils_remote_open_url(const struct utils_call *call, const char *url, uint64_t wait_ms,
                          struct utils_remote *remote_out);
/* For one node, without any password or certificate. */
ftk_status utils_remote_open_plain(const char *address, uint64_t wait_ms,
                                   struct utils_remote *remote_out);
/* From now on, the waits of all of its channels together obey --timeout. */
void utils_remote_bound(const struct utils_call *call, struct utils_remote *remote);
void utils_remote_close(struct utils_remote *remote);

/* A further channel, for another thread or another node.  Close it with client_channel_close. */
static inline struct client_channel
utils_channel(const struct utils_remote *remote)
{
    return (struct client_channel){.client = remote->channel.client,
                                   .wait_ms = remote->channel.wait_ms,
                                   .deadline_ms = remote->channel.deadline_ms};
}

/* A number as a word of a command.  It lasts until the end of the block. */
#define UTILS_WORD(number) utils_word((char[24]){0}, number)
const char *utils_word(char text[24], uint64_t number);

/* The reply is an error with this code, such as "NOAUTH".  `reply` may be NULL. */
bool utils_reply_is(const kiln_reply *reply, const char *code);
const char *utils_reply_message(const kiln_reply *error); /* what follows the code */
/* The bytes of a reply that the caller owns, and so may modify. */
char *utils_reply_text(kiln_reply *reply);

/* ---- what a node tells ---- */

/* A name, and where its value goes: a number, or a text of at most text_bytes. */
struct utils_field {
    const char *name;
    size_t offset, text_bytes;
};

/* clang-format off */
#define UTILS_FIELD_NUMBER(type, name) {#name, offsetof(struct type, name), 0}
#define UTILS_FIELD_TEXT(type, name) \
    {#name, offsetof(struct type, name), sizeof(((struct type *)0)->name)}
/* clang-format on */

/* Parse words "name<sign>value", which modifies the text.  Unknown names are skipped. */
void utils_fields_take(char *text, char sign, const struct utils_field *fields, void *target);

struct utils_member {
    uint64_t id, voter, leaving, replaces, connected, match;
    uint64_t read_replica, standby, pending, outrun, copies, embedded;
    char lagging[UTILS_NAME_MAX];
    char uuid[UTILS_UUID_MAX], peer[UTILS_ADDRESS_MAX], client[UTILS_ADDRESS_MAX];
};

/* KILN.NODE and KILN.CLUSTER STATUS, by the names that they have there. */
struct utils_view {
    char address[UTILS_ADDRESS_MAX]; /* at which it was asked */
    char uuid[UTILS_UUID_MAX], cluster[UTILS_UUID_MAX], version[32], role[16];
    char peer_address[UTILS_ADDRESS_MAX], client_address[UTILS_ADDRESS_MAX];
    uint64_t id; /* 0: it waits to be joined */
    uint64_t leader, term, first, last, durable, commit, applied, keys, stale_ms;
    uint64_t fetching, lacks_bytes, stalled, changing, behind, encrypted;
    char behind_list[2048], unled[UTILS_NAME_MAX], yielding[UTILS_NAME_MAX];
    size_t count;
    struct utils_member members[UTILS_MEMBERS_MAX]; /* only `count` are set */
};

/* Any thread may call it.  A `newcomer` is a node that may still wait to join. */
ftk_status utils_view_ask(const struct utils_remote *remote, const char *address, bool newcomer,
                          struct utils_view *view_out);
bool utils_view_leads(const struct utils_view *view);
bool utils_view_follows_embedded(const struct utils_view *view); /* that has no client port */
const struct utils_member *utils_view_member(const struct utils_view *view, uint64_t id); /* NULL */

/* Replace *map_inout with that node's map of the database.  It uses the remote's channel. */
ftk_status utils_map_ask(struct utils_remote *remote, const char *address,
                         struct partition_map *map_inout);

/* KILN.DIGEST of the node's own copy. */
struct utils_digest {
    uint64_t applied, keys;
    char hash[17];
};
ftk_status utils_digest_ask(const struct utils_remote *remote, const char *address,
                            struct utils_digest *digest_out);

/*
 * Get the leader's view, and aim the remote's channel at it.  It makes one tour of the members, and
 * the client learns the members on the way.
 *
 * errors: FTK_NOTFOUND (members answer, but none leads; *view_out is that of the one that
 * knows most), and the usual ones when no member answers.
 */
ftk_status utils_leader_view(struct utils_remote *remote, struct utils_view *view_out);
/* After a wait for a leader has failed: replace the last error, if the members know the reason. */
void utils_leaderless_explain(struct utils_remote *remote);

#endif
