/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/frame_format.h -- every byte between two nodes.  Also in docs/internals/wire.md.
 *
 * A frame, little-endian:
 *
 *   OFFSET SIZE FIELD     MEANING
 *   0      4    size      of all of the frame, FRAME_HEADER_BYTES..FRAME_BYTES_MAX
 *   4      1    version   the one agreed on; 0 in HELLO and REFUSE, whose beginnings are frozen
 *   5      1    kind      enum frame_kind
 *   6      1    group     1.., or 0 for the kinds that are about the link.  FRAME_GROUP_WIDE:
 *                         a database, whose id (4 bytes) precedes the numbers
 *   7      1    flags     those of the kind; others are refused
 *   8      8    checksum  XXH3 of all that follows, with bytes 0 to 7 as the seed
 *   16          the kind's numbers, 8 bytes each, in the order of FRAME_KINDS; then its bytes
 */
#ifndef REPLICATION_FRAME_FORMAT_H
#define REPLICATION_FRAME_FORMAT_H

#include "replication/members.h"

/* Version 8 is that of release 0.4.0.  Version 9 adds the reason FRAME_REPLACED, and shows that a
 * node applies Redis entries of version 2, and reads snapshots of data format 10. */
#define FRAME_VERSION_MIN 8
#define FRAME_VERSION_MAX 9
#define FRAME_VERSION_KEEPS 9
#define FRAME_VERSION_DETACHES 9
#define FRAME_VERSION_REPLACES 9
#define FRAME_GROUP_WIDE 255u
#define FRAME_HEADER_BYTES 16u
#define FRAME_BYTES_MAX ((1u << 20) + 4096) /* a chunk of a snapshot and its numbers */
#define FRAME_GREETING_MAX 2048u            /* of a frame from somebody who is not known yet */

/* Flags. */
enum {
    FRAME_CURRENT = 1,  /* APPEND: the leader has committed in its term, and has not just paused */
    FRAME_QUIET = 2,    /* APPEND: from now on, pulses stand for the group's heartbeats */
    FRAME_WAKE = 1,     /* PULSE: the sender's quiet groups differ from the receiver's */
    FRAME_FULL = 1,     /* APPENDED: it has too much to apply and wants no entries */
    FRAME_STALLED = 2,  /* APPENDED: it cannot write, or is about to stop, and should not lead */
    FRAME_CRAMPED = 4,  /* APPENDED: its disk is nearly full */
    FRAME_BEHIND = 8,   /* APPENDED: it has much to apply */
    FRAME_PRE_VOTE = 1, /* VOTE, VOTED */
    FRAME_DISRUPT = 2,  /* VOTE: the leader has asked for this election */
    FRAME_GRANTED = 2,  /* VOTED */
    FRAME_LAST = 1,     /* CHUNK, PIECE */
    FRAME_EMBEDDED = 1, /* REPORT: the sender serves no clients */
    FRAME_NO_SPACE = 2, /* REPORT: its disk is full, or too full for a copy that it awaits */
    FRAME_SEEDED = 1,   /* ASK_CREATE: the sender has the first contents */
    FRAME_GROWS = 1,    /* LOAN: the transaction has added data */
    FRAME_HAS_TASK = 2, /* LOAN: the transaction has created a background task */
    FRAME_PASS_ON = 1,  /* NOTE: send it to the copies of its partition */
};

/* Name, number, flags, has bytes, and its numbers as fields of struct frame. */
#define FRAME_KINDS(X, F)                                                                          \
    X(HELLO, 1, 0, true, F(version_min), F(version_max))                                           \
    X(REFUSE, 2, 0, true, F(reason))                                                               \
    X(PING, 3, 0, false, F(position))                                                              \
    X(APPEND, 4, 3, true, F(term), F(index), F(index_term), F(commit), F(keep), F(entries_term))   \
    X(APPENDED, 5, 15, false, F(term), F(index), F(rejected), F(position), F(wall_ms))             \
    X(VOTE, 6, 3, false, F(term), F(index), F(index_term))                                         \
    X(VOTED, 7, 3, false, F(term))                                                                 \
    X(TIMEOUT_NOW, 8, 0, false, F(term), F(index), F(index_term))                                  \
    X(ROUND, 9, 0, false, F(term), F(number))                                                      \
    X(CONFIRM, 10, 0, false, F(term), F(number))                                                   \
    X(OFFER, 11, 0, false, F(term), F(index), F(index_term), F(data_bytes))                        \
    X(FETCH, 12, 0, true, F(snapshot), F(number))                                                  \
    X(CHUNK, 13, 1, true, F(snapshot), F(number), F(index))                                        \
    X(GONE, 14, 0, false, F(snapshot))                                                             \
    X(ASK_LEAD, 15, 0, false, F(term))                                                             \
    X(ASK_CREATE, 16, 1, true, F(index), F(number))                                                \
    X(ASK_DROP, 17, 0, false, F(number))                                                           \
    X(REPORT, 18, 3, true, F(term), F(number))                                                     \
    X(ASK_OVERVIEW, 19, 0, false, F(number))                                                       \
    X(OVERVIEW, 20, 0, true, F(number))                                                            \
    X(PULSE, 21, 1, false, F(position), F(number))                                                 \
    X(ASK_SCHEMA, 22, 0, true, F(index), F(number))                                                \
    X(LOAN, 23, 3, true, F(reason), F(term), F(number), F(commit), F(index))                       \
    X(ASK_INDEX, 24, 0, false, F(number))                                                          \
    X(INDEX, 25, 0, false, F(number), F(index))                                                    \
    X(NOTE, 26, 1, false, F(reason), F(number), F(term), F(index))                                 \
    X(SPLIT, 27, 0, true, F(reason), F(number), F(commit))                                         \
    X(PIECE, 28, 1, true, F(data_bytes), F(wall_ms), F(number), F(index))                          \
    X(RECEIPT, 29, 0, false, F(data_bytes), F(wall_ms))

#define FRAME_KIND_ENUM(name, number, ...) FRAME_##name = number,
enum frame_kind { FRAME_KINDS(FRAME_KIND_ENUM, unused) FRAME_KIND_END };
#undef FRAME_KIND_ENUM

/* Kinds from APPEND on name a group; those from FETCH to GONE travel on a bulk link.  PIECE and
 * RECEIPT travel on any link, with the data sent on it so far and the sender's monotonic time. */
struct frame {
    enum frame_kind kind;
    uint32_t version, group, flags;
    uint64_t version_min, version_max, reason;
    uint64_t position; /* of the sender's log: it has made so much durable (struct frame_start) */
    uint64_t term, index, index_term, commit, entries_term, rejected; /* struct consensus_message */
    uint64_t wall_ms;    /* the sender's clock, since 1970 */
    uint64_t keep;       /* every member has the entries up to here */
    uint64_t number;     /* of a round of reads, or of a chunk; ASK_CREATE: nonce; ASK_DROP: id */
    uint64_t snapshot;   /* chosen by who fetches it */
    uint64_t data_bytes; /* that the group's state takes on the sender's disk; 0: not known */
    /* HELLO: struct frame_hello.  REFUSE: words.  FETCH: none, or the bookmark of an import that is
     * to go on.  CHUNK: the chunk.  APPEND: entries, each as its type (1 byte, enum
 * machine_entry_type), its size (4) and its bytes.  ASK_CREATE: the name; its `index` is the next
 * id of the sender's catalog, so that a late frame has no effect. */
    struct ftk_span bytes;
};

enum frame_reason {
    FRAME_LATER = 0,    /* not sent: the greeting cannot be checked yet */
    FRAME_REFUSED = 1,  /* for a reason that only the words tell */
    FRAME_REMOVED = 2,  /* the receiver is no member any more */
    FRAME_OLD_COPY = 3, /* the receiver has lost what it once had durable */
    /* In place of a greeting, because the addressee is not known (node_identify). */
    FRAME_IDENTIFY = 4, /* which node is this?  Its bytes are the sender's sample, if any */
    FRAME_IDENTITY = 5, /* the answer: the uuid, the two addresses, and likewise the sample */
    FRAME_UNFIT = 6,    /* the answer if the samples or versions do not match, with a message */
    FRAME_REPLACED = 7, /* the receiver's cluster has a successor, whose id is the bytes */
};

#define FRAME_STARTS_MAX 32
#define FRAME_SAMPLE_BYTES 96

/* One run of a node: a random number, and how far its log was durable in the end, or is by now. */
struct frame_start {
    uint64_t nonce, position;
};

/*
 * bulk (1), groups (1), cluster (16), id (4), uuid (16), to_id (4), to_uuid (16), the two addresses
 * (size 1, bytes), starts (8), start_count (1), and nonce (8) and position (8) of each.  An
 * encrypted node adds its sample (node_secret.c).
 */
struct frame_hello {
    bool bulk;
    uint32_t groups;
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t id, to_id;
    uint8_t uuid[MEMBERS_UUID_BYTES], to_uuid[MEMBERS_UUID_BYTES];
    char peer_address[MEMBERS_ADDRESS_MAX], client_address[MEMBERS_ADDRESS_MAX];
    uint64_t starts; /* how often the sender has started; the last of these follow, in order */
    uint32_t start_count;
    struct frame_start history[FRAME_STARTS_MAX];
    struct ftk_span sample; /* borrowed; empty: the sender is not encrypted */
};

/* A frame is added in two steps, with more of its bytes between; begin returns its place. */
size_t frame_begin(const struct frame *frame, struct ftk_buffer *buffer);
void frame_end(struct ftk_buffer *buffer, size_t place);
/* `bytes` is one whole frame, from which frame_out borrows.  Of HELLO and REFUSE, and of the
 * versions of this build.  errors: FTK_CORRUPT. */
ftk_status frame_decode(struct ftk_span bytes, struct frame *frame_out);

void frame_hello_encode(const struct frame_hello *hello, struct ftk_buffer *buffer);
ftk_status frame_hello_decode(struct ftk_span bytes, struct frame_hello *hello_out); /* CORRUPT */

#endif
