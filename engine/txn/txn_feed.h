/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/txn_feed.h -- a writer's buffer for the change feed (engine/feed/feed_append.c). */
#ifndef ENGINE_TXN_FEED_H
#define ENGINE_TXN_FEED_H

#include <stddef.h>
#include <stdint.h>

/* The part that a rollback restores.  All zero: the transaction has recorded nothing. */
struct feed_mark {
    size_t written, size; /* the buffer's bytes in [written, size) are in no row yet */
    uint64_t source;      /* that the last of those changes names; 0: the next names its own */
    uint64_t count;       /* of the changes that are in no row yet */
    bool open;            /* the commit has a last row to write */
    bool continued;       /* its newest row ends inside a block */
    bool adds;            /* it has recorded more than deletes */
    bool trims;           /* the commit trims the feed */
    uint8_t shift;        /* for the rows' headers */
    uint32_t coll;        /* of the feed; 0: the fields below are not known yet */
    uint64_t start, end;  /* offsets of the feed before this transaction, and now */
    uint64_t changes;     /* up to `end` */
    uint64_t nonce, time_ns;
};

struct txn_feed {
    struct feed_mark now;
    uint8_t *bytes;
    size_t capacity;
    size_t staged; /* bytes after now.size: a change whose operation is in flight */
    uint64_t staged_source;
    uint64_t seed, draws; /* for nonces; they outlive the transaction */
};

#endif
