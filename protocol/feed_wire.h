/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/feed_wire.h -- the operation CHANGES, which reads one page of the change feed.  Bytes:
 * docs/internals/wire.md.
 *
 *     CHANGES sources position request
 */
#ifndef PROTOCOL_FEED_WIRE_H
#define PROTOCOL_FEED_WIRE_H

#include "protocol/partitions/partition.h"

enum {
    FEED_WIRE_CONTAINER = 'c', /* each source is one of these, its name and a zero */
    FEED_WIRE_COLLECTION = 'k',
    FEED_WIRE_PAGE_BYTES_MAX = 1 << 20, /* a page ends with the change that reaches this size */
    FEED_WIRE_PIECE_BYTES = 4 << 20,    /* a larger page takes several requests */
    FEED_WIRE_WAIT_MS_MAX = 5000,
};

/* A flag of a request, next to those of kiln_feed_options: the copy may lag. */
enum { FEED_WIRE_STALE = 1 << 16 };

struct feed_wire_request {
    uint32_t flags;
    uint32_t bytes; /* 0: only check the sources, and return the position */
    uint32_t wait_ms;
    struct partition_share share; /* all zero: all records and keys */
    uint64_t offset;              /* of the piece in the page */
    uint64_t pin;                 /* FEED_WIRE_PIN of the previous piece; 0 for the first */
};

void feed_wire_request_add(struct ftk_buffer *bytes, const struct feed_wire_request *request);
/* errors: FTK_INVALID. */
ftk_status feed_wire_request_read(struct ftk_span bytes, struct feed_wire_request *request_out);

/* The elements of the reply.  The first four are integers. */
enum {
    FEED_WIRE_STATE,
    FEED_WIRE_SIZE,     /* of the whole page */
    FEED_WIRE_CHECKSUM, /* likewise; 0 if the piece is the whole page */
    FEED_WIRE_PIN,      /* lets the node build the same page again, despite later commits */
    FEED_WIRE_POSITION, /* after the page's last complete commit */
    FEED_WIRE_RESUME,   /* the position of the next request, which may lie inside a commit */
    FEED_WIRE_PIECE,
    FEED_WIRE_ELEMENTS
};

enum feed_wire_state {
    FEED_WIRE_CURRENT, /* the page reaches the copy's newest commit */
    FEED_WIRE_MORE,
    FEED_WIRE_LAGS, /* the copy lacks the position or a source; the page is empty */
};

/* A page is a sequence of these.  The spans are borrowed, and a zero follows each. */
struct feed_wire_change {
    uint8_t type, flags; /* as in kiln_change */
    uint32_t source;     /* its place in the request, from 1; 0: none */
    uint64_t id, time_ns;
    struct ftk_span key, value, old_value; /* `bytes` is NULL if there is none */
    struct ftk_span position;              /* with KILN_CHANGE_LAST */
};

void feed_wire_change_add(struct ftk_buffer *page, const struct feed_wire_change *change);
/* Returns false at the end of the page, and also sets page->failed if it is malformed. */
bool feed_wire_change_next(struct ftk_reader *page, struct feed_wire_change *change_out);

#endif
