/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/kiln_shipment.h -- what a loader in the client exchanges with the leader of a
 * replicated database, through the commands of docs/reference/wire.md.
 *
 * The leader first sends a *description* of the container.  Each batch of the load then goes to it
 * as a *shipment*, which it stores in one transaction.  Both are sequences of *packets*: a kind (1
 * byte), a size (4) and that many bytes.  The last one is END, or in a reply ERROR.
 *
 * - A description has CONTAINER only if the container exists.  DETAILS has one byte for each of
 *   the field's type in other containers, its type, flags and origin in this one, and its affinity.
 * - SETTINGS is the first packet of its shipment.
 * - A CHANGE has a key, the expected value and the new one.  Each is a varint of its size plus one,
 *   or 0 if it is absent, and its bytes.
 * - A record's id is 0 if it has none, and its fields have the numbers of FIELD packets.  A RECORD
 *   has items as SQLREAD returns them.  BODIES has stored bodies, without marks or boxes.
 * - With `lenient` in GIVEN, a NOT NULL column without a value gets its DEFAULT.
 * - After a LINE, later records count on from its number.
 */
#ifndef UTILS_KILN_SHIPMENT_H
#define UTILS_KILN_SHIPMENT_H

#include <stdio.h>

#include "ftk/buffer.h"

enum utils_packet {
    UTILS_PACKET_CONTAINER = 'C', /* of a description: records (8), compressed (1) */
    UTILS_PACKET_FIELD = 'F',     /* number (4), type (1), flags (1), name */
    UTILS_PACKET_CHANGE = 'K',    /* of progress rows: any number of struct utils_change */
    UTILS_PACKET_PLACE = 'P',     /* rows (8) before the next record in its file, the file's name */
    UTILS_PACKET_RECORD = 'R',    /* id (varint), replaces (1), items */
    UTILS_PACKET_TYPES = 'A',     /* the container's value in the collection kiln.arrow */
    UTILS_PACKET_END = 'E',
    UTILS_PACKET_ERROR = 'X', /* of a reply: status (4), message */

    /* A client sends the last five only to a leader whose description has the first. */
    UTILS_PACKET_VERSION = 'V',  /* the container is a table (1) */
    UTILS_PACKET_DETAILS = 'D',  /* of the last field: base, type, flags, origin, affinity */
    UTILS_PACKET_BODIES = 'B',   /* records: id (varint), replaces (1), size (varint), plain body */
    UTILS_PACKET_COLUMNS = 'L',  /* named columns of batch/schema_lists.h */
    UTILS_PACKET_GIVEN = 'G',    /* lenient (1), and the fields (4 each) that the next rows have */
    UTILS_PACKET_LINE = 'N',     /* the number (8) of the next record in messages, and its unit */
    UTILS_PACKET_SETTINGS = 'S', /* pragmas for a table */
};

enum { /* flags of a field */
       UTILS_FIELD_LOCAL = 1,
       UTILS_FIELD_INFERRED = 2,
       UTILS_FIELD_USED = 4, /* in a description: by the container's records */
       UTILS_FIELD_USED_ELSEWHERE =
           8,                    /* likewise, by another container, which it may be local to */
       UTILS_FIELD_CHANGED = 16, /* in a shipment: the load has defined or widened it */
       UTILS_FIELD_LISTED = 32,  /* in a shipment: only named columns change its type */
};

/* The byte `replaces` of a record: what it may replace. */
enum {
    UTILS_REPLACES_NOTHING,
    UTILS_REPLACES_BY_ID,  /* the record with its id, if it has one */
    UTILS_REPLACES_BY_KEY, /* also the row with its INTEGER PRIMARY KEY */
};

/* It precedes the key of a mark in that of its witnesses (batch/batch_witness.h). */
enum { UTILS_WITNESS_PREFIX = 0xff };
enum { UTILS_FIELDS_MAX = 1 << 20 }; /* above every field's number */

/* Write `bytes` as a packet, and clear it.  errors: FTK_NOMEM, FTK_TOOBIG, FTK_IO. */
ftk_status utils_packet_write(FILE *out, enum utils_packet kind, struct ftk_buffer *bytes);
/* errors: FTK_INVALID (it is truncated or too large), FTK_NOMEM. */
ftk_status utils_packet_read(FILE *in, enum utils_packet *kind_out, struct ftk_buffer *bytes_out);
ftk_status utils_packet_malformed(void);

/* Note the type that a packet gives a field, for records_loader_body.  A failure shows in `types`. */
void utils_packet_type_note(struct ftk_buffer *types, uint32_t field, uint8_t type);

/* The change of a progress row.  A value with NULL bytes means that the row is absent. */
struct utils_change {
    struct ftk_span key, old, value;
};

void utils_change_write(struct ftk_buffer *bytes, struct utils_change change);
struct utils_change utils_change_read(struct ftk_reader *reader);

#endif
