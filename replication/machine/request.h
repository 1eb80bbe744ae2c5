/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/request.h -- what a client asks of a shard, as bytes for the log: the table
 * of commands, and how requests and entries are put together.  Bytes: docs/internals/wire.md.
 *
 * An entry is a header and a row of requests.  A request is one command, or those of a transaction
 * with the keys that it has watched.  What is too large for an entry goes through the log in
 * pieces: they gather in a *stage* of the shard, which the request that follows them names and uses
 * up.  Stages that nobody uses end with the leader's term, or with request_drop.
 *
 * All functions add to a buffer, whose `failed` says when memory was short.
 */
#ifndef REPLICATION_REQUEST_H
#define REPLICATION_REQUEST_H

#include "ftk/buffer.h"

#define REQUEST_SLOTS 16384u
#define REQUEST_PIECE_BYTES (64u << 10) /* of each piece of a stage but its last */
#define REQUEST_BYTES_MAX (256u << 10)  /* of a request in an entry; a larger one is staged whole */
#define REQUEST_STAGED_MAX (64u << 20)  /* of a request that is staged whole, or is only read */
#define REQUEST_VALUE_MAX (512u << 20)
#define REQUEST_KEY_MAX (64u << 10)
#define REQUEST_WORK_MAX (UINT64_C(1) << 30) /* about a second of a processor */

/* ---- commands ---- */

enum { /* request_command.flags; without WRITES it only reads */
       REQUEST_WRITES = 1,
       REQUEST_FAST = 2,
       REQUEST_GROWS = 4, /* "denyoom" of COMMAND INFO */
       REQUEST_WHOLE_SHARD =
           8,               /* it names no key and is about all of them: SCAN, DBSIZE, FLUSHDB */
       REQUEST_COSTLY = 16, /* a short call of it can be much work, or have a large reply */
};

/* The name of one of kiln's ordered collections counts as a key: it decides the slot. */
struct request_command {
    const char *name; /* in small letters */
    int arity;        /* with the name; -n: at least n */
    unsigned flags;
    int key_first, key_last, key_step; /* as COMMAND tells them; 0, 0, 0: no keys */
    const char *group, *summary;       /* for COMMAND DOCS */
};

struct request_argument {
    struct ftk_span bytes; /* of a staged one: bytes.bytes is NULL, bytes.size is right */
    uint64_t stage;        /* 0: the bytes are here */
};

/* By a name in any letters; NULL: the state machine has no such command.  Subcommands (OBJECT) are
 * told apart when they run. */
const struct request_command *request_command_find(struct ftk_span name);
const struct request_command *request_command_at(size_t n); /* NULL behind the last */
/* May argument n of a call with `count` arguments come as a stage?  Only values may. */
bool request_may_stage(const struct request_command *command, size_t n, size_t count);
uint32_t request_slot(struct ftk_span key); /* CRC16 of the key or its {tag}, as Redis Cluster */
/* Glob patterns of KEYS and CONFIG GET, in time bounded by the product of the sizes. */
bool request_glob(struct ftk_span pattern, struct ftk_span text, bool any_case);

/* ---- requests ---- */

enum { /* request_head.flags */
       REQUEST_RESP3 = 1,
       REQUEST_TRANSACTION =
           2, /* the reply is an array of the commands' replies, as that of EXEC */
};

struct request_head {
    unsigned flags;
    /* A request id; an empty client: none.  The shard keeps the replies of a client's last requests
     * by their sequence numbers, and answers one that comes again without doing it again. */
    struct ftk_span client; /* at most REQUEST_CLIENT_MAX bytes */
    uint64_t sequence;
};
#define REQUEST_CLIENT_MAX 64u

/* A request is its head, then its watched keys, then its commands.  One without a command that is
 * no transaction does nothing and has an empty reply. */
void request_begin(struct ftk_buffer *request, const struct request_head *head);
/* The transaction is void if the key has changed in an entry behind `index`. */
void request_watch(struct ftk_buffer *request, struct ftk_span key, uint64_t index);
/* Also "cluster countkeysinslot N" and "cluster getkeysinslot N COUNT", which the table lacks. */
void request_add(struct ftk_buffer *request, const struct request_argument *arguments,
                 size_t count);
/* The same in parts.  The caller adds the bytes of each argument that is not staged. */
void request_command_begin(struct ftk_buffer *request, size_t count);
void request_argument_begin(struct ftk_buffer *request, const struct request_argument *argument);
/* In place of a command: one whose reply is known, such as that of PING in a transaction. */
void request_add_reply(struct ftk_buffer *request, struct ftk_span reply);

/* Add the RESP commands that make this request, and return their number.  The last one has its
 * reply.  0: there are none, because it uses a stage or has a known reply that no command gives. */
size_t request_to_commands(struct ftk_span request, struct ftk_buffer *commands);

/* Each of these is a whole request.  Stages have random numbers, not 0.  Pieces come in order and
 * have empty replies; a request whose stage is not whole is answered with -TRYAGAIN. */
void request_piece(struct ftk_buffer *request, uint64_t stage, uint64_t offset,
                   struct ftk_span bytes);
void request_drop(struct ftk_buffer *request, uint64_t stage);
void request_staged(struct ftk_buffer *request, uint64_t stage,
                    uint64_t size); /* it is a request */

/* The most work that the request can be at apply, whatever the state; REQUEST_WORK_MAX + 1 for all
 * that is more.  The requests of an entry should together stay within REQUEST_WORK_MAX, unless it
 * has only one: behind so much work the others are answered with -TRYAGAIN. */
uint64_t request_work_bound(struct ftk_span request);
/* A *blind write* has the reply REQUEST_BLIND_REPLY whatever the state, in an entry that is within
 * REQUEST_WORK_MAX: MSET, SETEX, PSETEX, and SET with no option but EX or PX, without an id. */
bool request_is_blind(struct ftk_span request);
#define REQUEST_BLIND_REPLY "+OK\r\n"

/* ---- entries ---- */

/* An entry without requests is a tick: it brings the shard's clock forward. */
void request_entry_begin(struct ftk_buffer *entry);
void request_entry_add(struct ftk_buffer *entry, struct ftk_span request);
/* What must not differ between replicas: the leader's time (ms since 1970) and a random seed. */
void request_entry_seal(struct ftk_buffer *entry, uint64_t time_ms, uint64_t seed);
/* Make a sealed entry forget no client's request ids, if the shard has retired any.  That needs a
 * version of entries which release 0.4.0 refuses; `all_support`: every member knows it. */
void request_entry_keep_clients(struct ftk_buffer *entry, uint64_t clients_retired,
                                bool all_support);

#endif
