/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/streams_format.h -- every byte that streams add to a roll-forward log.  Version 1.
 * Little-endian, alignment 1.
 *
 * A change is one record of the log (rfl_format.h): its `stream` is the stream's number, its `kind`
 * says what its body is.
 *
 * Kind 1, an entry.  Entries of the stream from this index on are cut, and this one is added.
 *
 *   OFFSET SIZE FIELD     MEANING
 *        0    8 index     1 .. 2^64 - 2
 *        8    8 term      the owner's
 *       16    1 type      the owner's
 *       17      bytes     0 .. 768 KiB
 *
 * Kind 2, a state: entries below `first` are released.  Kind 3, a reset: all entries go.
 *
 *   OFFSET SIZE FIELD     MEANING
 *        0    8 first     of the stream from here on; 1 .. last + 1, in a reset last + 1
 *        8    8 last      of the stream from here on; below 2^64 - 1
 *       16      state     0 .. 64 KiB
 *
 * The anchor is the file streams.anchor beside the segments; it is named streams.begun until the
 * log has been made.  It has two slots, at offsets 0 and 4096:
 *
 *   OFFSET SIZE FIELD     MEANING
 *        0    8 magic     "KILNSTR\n"
 *        8    4 version   1
 *       12    4 reserved  zero, checked
 *       16   16 identity  of the log: random
 *       32    8 sequence  one more with each slot that is written; 1 .. 2^63 - 1
 *       40    8 lsn_start where replay begins: the beginning of a segment, a multiple of 4096
 *       48    8 checksum  XXH3-64 of bytes [0, 48), seed 0
 */
#ifndef RFL_STREAMS_FORMAT_H
#define RFL_STREAMS_FORMAT_H

#include <assert.h>

#include "rfl/rfl.h"
#include "rfl/streams.h"

#define RFL_ANCHOR_NAME "streams.anchor"
#define RFL_ANCHOR_NAME_BEGUN "streams.begun"
#define RFL_ANCHOR_MAGIC_TEXT "KILNSTR\n"
#define RFL_ANCHOR_FORMAT_VERSION 1u

enum { RFL_KIND_ENTRY = 1, RFL_KIND_STATE = 2, RFL_KIND_RESET = 3 };

enum { RFL_ENTRY_INDEX = 0, RFL_ENTRY_TERM = 8, RFL_ENTRY_TYPE = 16, RFL_ENTRY_HEAD = 17 };
enum { RFL_STATE_FIRST = 0, RFL_STATE_LAST = 8, RFL_STATE_HEAD = 16 };
enum { RFL_CHANGE_HEAD_MAX = RFL_ENTRY_HEAD };
static_assert(RFL_ENTRY_TYPE + 1 == RFL_ENTRY_HEAD, "fields are packed");
static_assert(RFL_STATE_LAST + 8 == RFL_STATE_HEAD, "fields are packed");
static_assert(RFL_ENTRY_HEAD + RFL_ENTRY_MAX <= RFL_BODY_MAX, "an entry is one record");
static_assert(RFL_STATE_HEAD + RFL_STATE_MAX <= RFL_BODY_MAX, "a state is one record");

enum {
    RFL_ANCHOR_MAGIC = 0,
    RFL_ANCHOR_VERSION = 8,
    RFL_ANCHOR_RESERVED = 12,
    RFL_ANCHOR_IDENTITY = 16,
    RFL_ANCHOR_SEQUENCE = 32,
    RFL_ANCHOR_LSN_START = 40,
    RFL_ANCHOR_CHECKSUM = 48,
    RFL_ANCHOR_SLOT_USED = 56,
    RFL_ANCHOR_SLOT_BYTES = 4096,
    RFL_ANCHOR_BYTES = 8192,
};
static_assert(sizeof(RFL_ANCHOR_MAGIC_TEXT) - 1 == RFL_ANCHOR_VERSION, "magic is 8 bytes");
static_assert(RFL_ANCHOR_IDENTITY + 16 == RFL_ANCHOR_SEQUENCE, "identity is 16 bytes");
static_assert(RFL_ANCHOR_CHECKSUM + 8 == RFL_ANCHOR_SLOT_USED, "checksum is last");
static_assert(RFL_ANCHOR_BYTES == 2 * RFL_ANCHOR_SLOT_BYTES, "two slots");

/* ---- in memory ---- */

struct rfl__slot {
    uint8_t identity[16];
    uint64_t sequence;
    uint64_t lsn_start;
};

void rfl__slot_encode(const struct rfl__slot *slot, uint8_t bytes[RFL_ANCHOR_SLOT_USED]);
/* errors: FTK_CORRUPT, FTK_VERSION. */
ftk_status rfl__slot_decode(const uint8_t bytes[RFL_ANCHOR_SLOT_USED], const char *path,
                            struct rfl__slot *slot_out);

/* Is it within the limits of the format, whatever came before it?  last: of the stream after it. */
bool rfl__change_is_sane(const struct rfl_change *change, uint64_t last);
/* The record's kind, and its body as two parts: `head`, which is filled, and the change's bytes. */
uint8_t rfl__change_encode(const struct rfl_change *change, uint64_t last,
                           uint8_t head[RFL_CHANGE_HEAD_MAX], struct rfl_part parts_out[2]);
/* False: no writer makes such a record.  The change borrows from the record's body. */
bool rfl__change_decode(const struct rfl_record *record, struct rfl_change *change_out,
                        uint64_t *last_out);

#endif
