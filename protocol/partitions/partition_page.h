/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_page.h -- the bytes in which a partition returns a part of a
 * list, so that a client can merge the lists of all partitions.  Bytes: docs/internals/wire.md.
 *
 * A *page* has a continuation, a head, an index and rows.  The index has the sort key and the size
 * of each row.  Keys ascend bytewise, except in KEYREVRANGE.
 */
#ifndef REPLICATION_PARTITION_PAGE_H
#define REPLICATION_PARTITION_PAGE_H

#include "ftk/buffer.h"
#include "kiln.h"

enum {
    PARTITION_PAGE_ROWS_MAX = 100000,
    PARTITION_PAGE_BYTES_MAX = 2 << 20, /* that a client may ask for; the last row can exceed it */
    PARTITION_PAGE_AFTER = 'k',         /* a continuation that is followed by a sort key */
    PARTITION_PAGE_MARGIN_BYTES = 16 << 10, /* of the reply, that a shortened list leaves free */
};

/* The spans are borrowed. */
struct partition_page {
    struct ftk_span next; /* the continuation for PAGE; empty: the list has ended */
    struct ftk_span head; /* depends on the operation */
    struct ftk_reader index, rows;
};

/* errors: FTK_CORRUPT. */
ftk_status partition_page_decode(struct ftk_span bytes, struct partition_page *page_out);
/* Take the next row.  errors: FTK_NOTFOUND (the page has ended), FTK_CORRUPT. */
ftk_status partition_page_row(struct partition_page *page, struct ftk_span *key_out,
                              struct ftk_span *row_out);

/* A varint with the size, then the bytes. */
void partition_span_put(struct ftk_buffer *bytes, struct ftk_span span);
struct ftk_span partition_span_get(struct ftk_reader *reader);

/* A value other than a list.  A text or bytes value is borrowed from the reader. */
void partition_datum_put(struct ftk_buffer *bytes, const kiln_datum *datum);
kiln_datum partition_datum_get(struct ftk_reader *reader);
/* Append a value as JSON.  A list becomes an array. */
ftk_status partition_datum_json(struct ftk_buffer *text, const kiln_datum *datum);

/* The sort key of a record id. */
struct ftk_span partition_id_key(uint64_t id, uint8_t key_out[8]);
uint64_t partition_key_id(struct ftk_span key); /* 0 if it has another size */

/* A list of ids has the difference of each to the previous one, or to 0, as a zigzag varint. */
static inline void
partition_id_step_put(struct ftk_buffer *list, uint64_t previous, uint64_t id)
{
    const uint64_t step = id - previous;

    ftk_buffer_varint(list, step << 1 ^ (0 - (step >> 63)));
}

static inline uint64_t
partition_id_step_get(struct ftk_reader *list, uint64_t previous)
{
    const uint64_t bits = ftk_reader_varint(list);

    return previous + (bits >> 1 ^ (0 - (bits & 1)));
}

#endif
