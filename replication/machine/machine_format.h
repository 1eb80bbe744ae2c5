/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_format.h -- the bytes of entries, requests and snapshot chunks
 * (docs/internals/wire.md) and of a shard's tables (docs/internals/format.md), and the limits that
 * decide replies.
 *
 * All of it is frozen: replicas that differ in one of these numbers come to differ in their state.
 * Numbers are little-endian, but big-endian in the keys of tables, which sort by them.  A *string*
 * is a varint and as many bytes.
 */
#ifndef REPLICATION_MACHINE_FORMAT_H
#define REPLICATION_MACHINE_FORMAT_H

#include <assert.h>

#include "replication/machine/machine.h"
#include "replication/machine/request.h"
#include "replication/store/store.h"

#define MACHINE_VERSION 1
/* An entry of this version has the same bytes, and forgets no retired client (machine_once.c). */
#define ENTRY_VERSION_KEEPS 2

/*
 * An entry.
 *
 * OFFSET SIZE FIELD
 *      0    1 version
 *      1    8 time in ms, at most ENTRY_TIME_MAX
 *      9    8 seed
 *     17      requests, each a string
 */
enum { ENTRY_TIME_AT = 1, ENTRY_SEED_AT = 9, ENTRY_HEADER_BYTES = 17 };
static_assert(ENTRY_SEED_AT == ENTRY_TIME_AT + 8 && ENTRY_HEADER_BYTES == ENTRY_SEED_AT + 8, "");
#define ENTRY_TIME_MAX (UINT64_C(1) << 62)

/* The first byte of a request, and what follows it. */
enum request_kind {
    KIND_COMMANDS = 1, /* u8 flags, string client, with a client: varint sequence; then parts */
    KIND_PIECE = 2,    /* u64 stage, u64 offset, the bytes */
    KIND_DROP = 3,     /* u64 stage */
    KIND_STAGED = 4,   /* u64 stage, u64 size */
};

/* The first byte of a part.  An argument is the varint 2 * size and its bytes, or the varint
 * 2 * size + 1 and a u64 stage. */
enum part_kind {
    PART_WATCH = 1,   /* varint index, string key */
    PART_COMMAND = 2, /* varint count, arguments */
    PART_REPLY = 3,   /* string */
};

/*
 * A shard's tables are the collections "shard.N.G.T" of the store: its number, its generation (0 or
 * 1), and 'a' + the number below.  A *space* is the Redis keys between two flushes, or one ordered
 * collection.  A *row* is the chunks of a large value.
 */
enum table {
    TABLE_KEYS,        /* stored key -> record */
    TABLE_DUE,         /* be64 time, stored key -> nothing */
    TABLE_GRAVES,      /* be16 bucket of keys -> u64 index of the last deletion */
    TABLE_COLLECTIONS, /* name -> u64 space, u64 items */
    TABLE_ITEMS,       /* be64 space, key -> record */
    TABLE_ROWS,        /* be64 space, be64 row -> nothing */
    TABLE_CHUNKS,      /* be64 row, be32 number -> bytes; what is missing reads as zeros */
    TABLE_TRASH,       /* u8 trash_kind, be64 row or space -> nothing */
    TABLE_STAGES,      /* be64 stage -> u64 row, u64 size */
    TABLE_CLIENTS,     /* client -> u64 each: age, bytes, highest sequence, lowest allowed */
    TABLE_AGES,        /* u8 retired, be64 age, client -> nothing */
    TABLE_REPLIES,     /* u8 size, client, be16 sequence % window -> u64 sequence, reply */
    TABLE_NOTE,        /* nothing -> the note; CATALOG_KEY -> the catalog of databases */
    TABLES
};
#define CATALOG_KEY ((struct ftk_span){(const uint8_t *)"c", 1})

enum trash_kind { TRASH_ROW = 0, TRASH_SPACE = 1 };
enum { CHUNK_KEY_BYTES = 12, TRASH_KEY_BYTES = 9, CLIENT_BYTES = 32, AGE_PREFIX_BYTES = 9 };

/*
 * The collection of all shards' heads.
 *     be32 shard      -> u8 generation, head
 *     be32 shard, 'i' -> the bookmark of an import: u64 chunks taken, u64 the last one's checksum,
 *                        u8 ended, head, and of the last item u8 table and the key
 */
#define HEADS_NAME "shards"

/* Each field is a u64 below 2^63, in this order. */
struct head {
    uint64_t index, term, clock_ms;
    uint64_t due_ms; /* no key is due before it */
    uint64_t keys, keys_expiring;
    uint64_t flushed;  /* index of the last FLUSHDB */
    uint64_t space;    /* of the Redis keys */
    uint64_t ids;      /* the last number given to a row or a space */
    uint64_t revision; /* the last version given to an item */
    uint64_t trash;    /* 0: TABLE_TRASH is empty */
    uint64_t stages, stage_bytes;
    uint64_t replies; /* ever kept: the clock of clients' ages */
    uint64_t reply_bytes, clients_retired;
};
#define HEAD_BYTES 128
static_assert(sizeof(struct head) == HEAD_BYTES, "sixteen fields and no padding");

/*
 * A stored key is be16 slot, 6 bytes of the key's hash, and the key.  Of a key longer than
 * KEY_SHORT_MAX it has so many bytes and the SHA-256 of all; the *tail* lies in the record.
 */
enum { KEY_PREFIX_BYTES = 8, KEY_SHORT_MAX = 512, KEY_DIGEST_BYTES = 32 };
#define KEY_STORED_MAX (KEY_PREFIX_BYTES + KEY_SHORT_MAX + KEY_DIGEST_BYTES)
#define KEY_MAX (64u << 10)
#define GRAVE_BUCKETS 16384u
#define ITEM_KEY_MAX 1000u
#define COLLECTION_NAME_MAX 255u
static_assert(8 + KEY_STORED_MAX <= STORE_KEY_MAX, "a key of the due list");
static_assert(8 + ITEM_KEY_MAX + 1 <= STORE_KEY_MAX, "the bound behind an item");

/* A record is u8 flags, varint version, what the flags announce, and without a row the value. */
enum {
    RECORD_DUE = 1,   /* varint time */
    RECORD_TAIL = 2,  /* string */
    RECORD_ROW = 4,   /* varint row, varint size */
    RECORD_RAW = 8,   /* OBJECT ENCODING says "raw" */
    RECORD_TEXT = 16, /* it does not say "int" */
};
#define VALUE_INLINE_MAX (16u << 10)
#define CHUNK_BYTES REQUEST_PIECE_BYTES
static_assert(KEY_MAX + VALUE_INLINE_MAX + 64 <= STORE_VALUE_MAX, "a record");

/*
 * A chunk of a snapshot.
 *
 * OFFSET SIZE FIELD
 *      0    1 version
 *      1    1 1 in the last chunk, else 0
 *      2    8 number, from 0
 *     10      in chunk 0 the head; then items, ascending: u8 table, string key, string value
 *     -8    8 checksum of all before it, seeded with that of the chunk before (0 at first)
 */
enum { SNAPSHOT_LAST_AT = 1, SNAPSHOT_HEADER_BYTES = 10, SNAPSHOT_CHECKSUM_BYTES = 8 };

/* ---- limits ---- */

#define ARGUMENTS_MAX (1u << 21)            /* of a command: 48 MiB while it runs */
#define STAGES_MAX 16384u                   /* of a shard: more than it has connections */
#define STAGE_BYTES_MAX (UINT64_C(2) << 30) /* of a shard: four values of the largest size */

/* Work is counted in units of about a nanosecond, up to REQUEST_WORK_MAX (rule 6).  A byte that is
 * read or replied is one. */
#define WORK_COMMAND 512u
#define WORK_ARGUMENT 32u         /* besides twice its bytes */
#define WORK_NAME 4u              /* a byte of a key that is looked up, for its slot and its hash */
#define WORK_NAME_LONG 12u        /* ... and its SHA-256 */
#define WORK_STORE UINT64_C(1024) /* a call of the store for one key */
#define WORK_SORTED 128u /* in its place, for a key among more than KEYS_FEW, which are sorted */
#define WORK_CHANGE 384u /* a record that is written or removed, with many others at once */
#define WORK_WRITTEN UINT64_C(4) /* a byte that goes to the store */
#define WORK_VISIT 256u          /* a key that a scan passes */
#define WORK_STEP 8u             /* a step of a pattern, or a cell of LCS */
#define WORK_REFERENCE 64u       /* a chunk that a reply refers to */
#define WORK_FLUSH (1u << 20)
#define KEYS_FEW 1024u

/* The most that a key can cost, besides 32 for each byte of the request.  In any command: a record
 * is read, and a dozen calls of the store are made. */
#define BOUND_KEY (32u << 10)
/* If the value is replied: 8,192 references.  If it is changed: two chunks, read and written. */
#define BOUND_VALUE (1u << 20)
#define BOUND_FLOAT (80u << 20) /* two numbers of 5,000 digits, each divided by 10^10000 */
#define BOUND_BYTE 32u

#define REPLY_HELD_MAX (64u << 20)   /* bytes of a reply that are held in memory */
#define REPLY_INLINE_MAX (80u << 10) /* beyond it a reply refers to values */
#define REPLY_REFERENCE_BYTES 24u    /* that a reference holds, besides a key */

#define FLOAT_TEXT_MAX 5119       /* bytes of a number for INCRBYFLOAT, as in Redis */
#define LCS_VALUE_MAX (1u << 20)  /* its rows have 8 bytes for each byte of a value */
#define LCS_CELLS_MAX (32u << 20) /* the product of the sizes: a quarter of the work of a request */
#define SCAN_COUNT_MAX 100000u    /* a page of SCAN ends at either of these, whatever its COUNT */
#define SCAN_PAGE_BYTES (1u << 20)

/* Keys that are due, and pieces of trash, that an entry removes.  One with requests removes two
 * more for each record and chunk that it has written, so that removal keeps up, but no more than
 * SWEEP_MAX, and no further keys when that has been SWEEP_WORK_MAX. */
#define SWEEP_ENTRY 32u
#define SWEEP_TICK 4096u
#define SWEEP_MAX 32768u
#define SWEEP_WORK_MAX (REQUEST_WORK_MAX / 8)

#define ONCE_WINDOW 1024u           /* sequences of a client */
#define ONCE_REPLY_MAX (20u << 10)  /* a window of these is 20 MiB, so one client always fits */
#define ONCE_BYTES_MAX (64u << 20)  /* of a shard's kept replies */
#define ONCE_OVERHEAD 128u          /* counted for each besides its bytes */
#define ONCE_RETIRED_MAX (1u << 18) /* retired clients that an entry of version 1 leaves */

#endif
