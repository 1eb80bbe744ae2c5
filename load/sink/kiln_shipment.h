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
#ifndef LOAD_KILN_SHIPMENT_H
#define LOAD_KILN_SHIPMENT_H

#include <stdio.h>

#include "ftk/buffer.h"

enum load_packet {
    LOAD_PACKET_CONTAINER = 'C', /* of a description: records (8), compressed (1) */
    LOAD_PACKET_FIELD = 'F',     /* number (4), type (1), flags (1), name */
    LOAD_PACKET_CHANGE = 'K',    /* of progress rows: any number of struct load_change */
    LOAD_PACKET_PLACE = 'P',     /* rows (8) before the next record in its file, the file's name */
    LOAD_PACKET_RECORD = 'R',    /* id (varint), replaces (1), items */
    LOAD_PACKET_TYPES = 'A',     /* the container's value in the collection kiln.arrow */
    LOAD_PACKET_END = 'E',
    LOAD_PACKET_ERROR = 'X', /* of a reply: status (4), message */

    /* A client sends the last five only to a leader whose description has the first. */
    LOAD_PACKET_VERSION = 'V',  /* the container is a table (1) */
    LOAD_PACKET_DETAILS = 'D',  /* of the last field: base, type, flags, origin, affinity */
    LOAD_PACKET_BODIES = 'B',   /* records: id (varint), replaces (1), size (varint), plain body */
    LOAD_PACKET_COLUMNS = 'L',  /* named columns of batch/schema_lists.h */
    LOAD_PACKET_GIVEN = 'G',    /* lenient (1), and the fields (4 each) that the next rows have */
    LOAD_PACKET_LINE = 'N',     /* the number (8) of the next record in messages, and its unit */
    LOAD_PACKET_SETTINGS = 'S', /* pragmas for a table */
};

enum { /* flags of a field */
       LOAD_FIELD_LOCAL = 1,
       LOAD_FIELD_INFERRED = 2,
       LOAD_FIELD_USED = 4,           /* in a description: by the container's records */
       LOAD_FIELD_USED_ELSEWHERE = 8, /* likewise, by another container, which it may be local to */
       LOAD_FIELD_CHANGED = 16,       /* in a shipment: the load has defined or widened it */
       LOAD_FIELD_LISTED = 32,        /* in a shipment: only named columns change its type */
};

/* The byte `replaces` of a record: what it may replace. */
enum {
    LOAD_REPLACES_NOTHING,
    LOAD_REPLACES_BY_ID,  /* the record with its id, if it has one */
    LOAD_REPLACES_BY_KEY, /* also the row with its INTEGER PRIMARY KEY */
};

/* It precedes the key of a mark in that of its witnesses (batch/batch_witness.h). */
enum { LOAD_WITNESS_PREFIX = 0xff };
enum { LOAD_FIELDS_MAX = 1 << 20 }; /* above every field's number */

/* Write `bytes` as a packet, and clear it.  errors: FTK_NOMEM, FTK_TOOBIG, FTK_IO. */
ftk_status load_packet_write(FILE *out, enum load_packet kind, struct ftk_buffer *bytes);
/* errors: FTK_INVALID (it is truncated or too large), FTK_NOMEM. */
ftk_status load_packet_read(FILE *in, enum load_packet *kind_out, struct ftk_buffer *bytes_out);
ftk_status load_packet_malformed(void);

/* Note the type that a packet gives a field, for records_loader_body.  A failure shows in `types`. */
void load_packet_type_note(struct ftk_buffer *types, uint32_t field, uint8_t type);

/* The change of a progress row.  A value with NULL bytes means that the row is absent. */
struct load_change {
    struct ftk_span key, old, value;
};

void load_change_write(struct ftk_buffer *bytes, struct load_change change);
struct load_change load_change_read(struct ftk_reader *reader);

#endif
