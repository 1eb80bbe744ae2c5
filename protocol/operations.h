/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/operations.h -- the operations of a batch, for clients and nodes.
 * docs/reference/commands.md describes them. */
#ifndef PROTOCOL_OPERATIONS_H
#define PROTOCOL_OPERATIONS_H

#include "ftk/buffer.h"

/* What decides an operation's partition. */
enum batch_scope {
    BATCH_BY_KEY,     /* the second argument is a key */
    BATCH_BY_ID,      /* or an id */
    BATCH_BY_JSON,    /* or a new record */
    BATCH_BY_RECORDS, /* or binary records, each with its own partition */
    BATCH_BY_PLACE,   /* or the number of a partition; for the client's SQL */
    BATCH_BY_OTHERS,  /* it goes with the other operations of its transaction */
    BATCH_BY_RANGE,   /* it concerns all partitions, unless its arguments select one */
    BATCH_BY_SCHEMA,  /* it changes the schema of all partitions */
    BATCH_BY_CLIENT,  /* the client library sends it to a partition; a program cannot add it */
};

enum { /* batch_operation.flags */
       BATCH_WRITES = 1,
       BATCH_FREES = 2,     /* it writes, but adds no data */
       BATCH_CONTAINER = 4, /* the first argument names a container */
       BATCH_ID = 8,        /* the second is the id of a record */
       BATCH_LAST = 16,     /* a step of two-phase commit, which ends its batch */
       BATCH_SESSION = 32,  /* it runs only in a session's transaction */
       BATCH_CURSOR = 64,   /* it opens or uses a cursor (batch/batch_cursor.h) */
       BATCH_LISTS = 128,   /* a cursor can list its rows */
       BATCH_COPIES = 256,  /* as the one named after COPY; a last word replaces a table's rules */
       BATCH_REMOVES = BATCH_WRITES | BATCH_FREES,
       BATCH_RECORD = BATCH_CONTAINER | BATCH_ID,
};

/* The text of KILN.SQL may begin with this comment, which has its time limit in milliseconds. */
#define BATCH_SQL_WITHIN "/*within "
/* If that comment ends with this, a long read opens a cursor, and the limit is for each page. */
#define BATCH_SQL_PAGED " paged*/"

enum { CURSOR_IDLE_MS = 10 * 60 * 1000 }; /* after which an unused cursor loses its snapshot */
#define CURSOR_IDLE_TEXT                                                                           \
    "the cursor was released, because it was not used for 10 minutes; start the read again"

/* A KILN.SESSION with this text has the words of a batch as its values. */
#define BATCH_SQL_OPERATIONS "/*operations*/"

enum { BATCH_ARITY_MAX = 6 };

/* A page of ITEMS or KEYPAGE ends with the entry that reaches this size. */
enum { BATCH_PACKED_BYTES = 512 << 10 };

/* Name, arity, scope and flags.  The most frequent come first. */
#define BATCH_OPERATIONS(X)                                                                        \
    X(GET, 2, ID, BATCH_RECORD)                                                                    \
    X(KEYGET, 2, KEY, 0)                                                                           \
    X(KEYPUT, 3, KEY, BATCH_WRITES)                                                                \
    X(ADD, 2, JSON, BATCH_WRITES | BATCH_CONTAINER)                                                \
    X(PUT, 3, ID, BATCH_WRITES | BATCH_RECORD)                                                     \
    X(LOAD, 2, RECORDS, BATCH_WRITES | BATCH_CONTAINER)                                            \
    X(PATCH, 3, ID, BATCH_WRITES | BATCH_RECORD)                                                   \
    X(UNSET, 3, ID, BATCH_REMOVES | BATCH_RECORD)                                                  \
    X(INCREMENT, 5, ID, BATCH_WRITES | BATCH_RECORD)                                               \
    X(DELETE, 2, ID, BATCH_REMOVES | BATCH_RECORD)                                                 \
    X(EXPECT, 3, ID, BATCH_RECORD)                                                                 \
    X(KEYDELETE, 2, KEY, BATCH_REMOVES)                                                            \
    X(KEYEXPECT, 3, KEY, 0)                                                                        \
    X(KEYEQUALS, 3, KEY, 0)                                                                        \
    X(KEYWITNESS, 4, KEY, BATCH_WRITES)                                                            \
    X(KEYRESERVE, 4, KEY, BATCH_WRITES)                                                            \
    X(COPYADD, 3, JSON, BATCH_WRITES | BATCH_CONTAINER | BATCH_COPIES)                             \
    X(COPYPUT, 4, ID, BATCH_WRITES | BATCH_RECORD | BATCH_COPIES)                                  \
    X(COPYLOAD, 3, RECORDS, BATCH_WRITES | BATCH_CONTAINER | BATCH_COPIES)                         \
    X(ACROSS, 0, OTHERS, 0)                                                                        \
    X(PREPARE, 1, CLIENT, BATCH_REMOVES | BATCH_LAST)                                              \
    X(DECIDE, 2, CLIENT, BATCH_REMOVES | BATCH_LAST)                                               \
    X(FINISH, 3, CLIENT, BATCH_REMOVES | BATCH_LAST)                                               \
    X(RESOLVE, 2, CLIENT, BATCH_REMOVES | BATCH_LAST)                                              \
    X(RENEW, 1, CLIENT, BATCH_REMOVES | BATCH_LAST)                                                \
    X(HOLDER, 2, KEY, 0)                                                                           \
    X(SQLREAD, 4, PLACE, BATCH_CONTAINER)                                                          \
    X(SQLGUARD, 2, PLACE, 0)                                                                       \
    X(LOCK, 2, CLIENT, 0)                                                                          \
    X(UNLOCK, 2, PLACE, 0)                                                                         \
    X(RESERVE, 4, CLIENT, BATCH_RECORD)                                                            \
    X(STAGE, 3, CLIENT, BATCH_WRITES)                                                              \
    X(STAGED, 3, PLACE, BATCH_WRITES)                                                              \
    X(UNSTAGE, 1, CLIENT, BATCH_REMOVES)                                                           \
    X(CLAIMS, 0, CLIENT, 0)                                                                        \
    X(CLAIM, 1, CLIENT, BATCH_REMOVES)                                                             \
    X(BACKFILL, 3, CLIENT, BATCH_REMOVES)                                                          \
    X(TOKEN, 0, OTHERS, 0)                                                                         \
    X(AFTER, 1, OTHERS, 0)                                                                         \
    X(ROUTED, 4, OTHERS, 0)                                                                        \
    X(COUNT, 1, RANGE, BATCH_CONTAINER)                                                            \
    X(SCAN, 3, RANGE, BATCH_RECORD | BATCH_LISTS)                                                  \
    X(SEARCH, 6, RANGE, BATCH_LISTS)                                                               \
    X(ENTRIES, 6, RANGE, BATCH_LISTS)                                                              \
    X(QUERY, 4, RANGE, BATCH_CONTAINER | BATCH_LISTS)                                              \
    X(FIND, 4, RANGE, 0)                                                                           \
    X(REVFIND, 4, RANGE, 0)                                                                        \
    X(FINDCOUNT, 2, RANGE, 0)                                                                      \
    X(KEYRANGE, 4, RANGE, BATCH_LISTS)                                                             \
    X(KEYREVRANGE, 4, RANGE, BATCH_LISTS)                                                          \
    X(KEYCOUNT, 3, RANGE, 0)                                                                       \
    X(KEYESTIMATE, 3, RANGE, 0)                                                                    \
    X(KEYDELETERANGE, 3, RANGE, BATCH_REMOVES)                                                     \
    X(DROPCOLLECTION, 1, RANGE, BATCH_REMOVES)                                                     \
    X(SCHEMA, 0, RANGE, 0)                                                                         \
    X(CONTAINER, 1, SCHEMA, BATCH_WRITES)                                                          \
    X(VERSIONS, 1, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                         \
    X(COMPRESS, 2, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                         \
    X(KEYCOMPRESS, 2, SCHEMA, BATCH_WRITES)                                                        \
    X(FEED, 2, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                             \
    X(KEYFEED, 2, SCHEMA, BATCH_WRITES)                                                            \
    X(FEEDKEEP, 2, SCHEMA, BATCH_REMOVES)                                                          \
    X(EXPIRE, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                           \
    X(ACCEPTCLOCK, 0, RANGE, BATCH_REMOVES)                                                        \
    X(EXPIRYCOUNT, 3, RANGE, BATCH_CONTAINER)                                                      \
    X(PARTITIONKEY, 2, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                     \
    X(FIELD, 2, SCHEMA, BATCH_WRITES)                                                              \
    X(LOCALFIELD, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                       \
    X(INDEX, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                            \
    X(UNIQUE, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                           \
    X(BUILDINDEX, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                       \
    X(BUILDUNIQUE, 3, SCHEMA, BATCH_WRITES | BATCH_CONTAINER)                                      \
    X(DROPCONTAINER, 1, SCHEMA, BATCH_REMOVES | BATCH_CONTAINER)                                   \
    X(DROPINDEX, 1, SCHEMA, BATCH_REMOVES)                                                         \
    X(CHANGES, 3, CLIENT, 0)                                                                       \
    X(PAGE, 3, CLIENT, 0)                                                                          \
    X(CURSOR, 0, CLIENT, BATCH_CURSOR)                                                             \
    X(NEXT, 0, CLIENT, BATCH_CURSOR)                                                               \
    X(KEEP, 0, CLIENT, BATCH_CURSOR)                                                               \
    X(CLOSE, 0, CLIENT, BATCH_CURSOR)                                                              \
    X(SQLSCHEMA, 4, CLIENT, BATCH_WRITES)                                                          \
    X(SQLTABLE, 3, CLIENT, 0)                                                                      \
    X(SQLPAGE, 6, CLIENT, 0)                                                                       \
    X(STAT, 3, CLIENT, BATCH_SESSION)                                                              \
    X(DICTIONARY, 1, CLIENT, BATCH_SESSION)                                                        \
    X(DEFAULTS, 2, CLIENT, BATCH_SESSION | BATCH_WRITES | BATCH_CONTAINER)                         \
    X(DEFINEINDEX, 2, CLIENT, BATCH_SESSION | BATCH_WRITES)                                        \
    X(ALTER, 3, CLIENT, BATCH_SESSION | BATCH_REMOVES)                                             \
    X(CLEARCOLLECTION, 1, CLIENT, BATCH_SESSION | BATCH_REMOVES)                                   \
    X(RENAMECOLLECTION, 2, CLIENT, BATCH_SESSION | BATCH_REMOVES)                                  \
    X(ITEMS, 3, CLIENT, BATCH_SESSION | BATCH_RECORD)                                              \
    X(KEYPAGE, 6, CLIENT, BATCH_SESSION)                                                           \
    X(KEYPIECE, 3, CLIENT, BATCH_SESSION)                                                          \
    X(ROWS, 4, CLIENT, BATCH_SESSION | BATCH_WRITES | BATCH_CONTAINER)                             \
    X(PAIRS, 3, CLIENT, BATCH_SESSION | BATCH_WRITES)                                              \
    X(IMPORT, 0, CLIENT, BATCH_SESSION | BATCH_WRITES)                                             \
    X(UPLOAD, 2, CLIENT, BATCH_SESSION | BATCH_WRITES)                                             \
    X(KEYUPLOADED, 2, CLIENT, BATCH_SESSION | BATCH_WRITES)

#define BATCH_OPERATION_ID(name, arity, scope, flags) BATCH_OP_##name,
enum batch_operation_id { BATCH_OPERATIONS(BATCH_OPERATION_ID) BATCH_OPS };
#undef BATCH_OPERATION_ID

struct batch_operation {
    const char *name;
    size_t name_size;
    size_t arity; /* without the name */
    enum batch_operation_id id;
    enum batch_scope scope;
    unsigned flags;
    bool writes; /* it has BATCH_WRITES */
};

static inline bool
batch_operation_adds(const struct batch_operation *operation)
{
    return (operation->flags & BATCH_REMOVES) == BATCH_WRITES;
}

const struct batch_operation *batch_operation_find(struct ftk_span name); /* NULL: unknown */

/* The operation that begins at words[0], of `count` words.  Only a `node` knows BATCH_BY_CLIENT.
 * errors: FTK_INVALID (unknown, or too few arguments); the message begins with the code ERR. */
ftk_status batch_operation_take(const struct ftk_span *words, size_t count, bool node,
                                const struct batch_operation **operation_out);

#endif
