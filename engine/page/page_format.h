/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/page_format.h -- every byte of data.kdb.  Little-endian, alignment 1.
 *
 * The file is an array of pages of P bytes (4096..65536, a power of two); page id p is at p * P.
 * The first 65,536 bytes hold the headers; page ids below 65536 / P are never allocated.
 *
 * Header blocks (4096 bytes each), two slots with a twin each:
 *   slot 0 at byte offsets 0 and 32768, slot 1 at 16384 and 49152.
 *
 * Space map: a group is G = 4 * P consecutive page ids; the map of group g is stored in two pages,
 * at page ids g * G + m and g * G + m + 1 (m = 65536 / P for group 0, else 0), written alternately.
 */
#ifndef ENGINE_PAGE_FORMAT_H
#define ENGINE_PAGE_FORMAT_H

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ftk/bytes.h"
#include "ftk/status.h"

enum {
    PAGE_BYTES_MIN = 4096,
    PAGE_BYTES_MAX = 65536,
    PAGE_BYTES_DEFAULT = 4096, /* the reason is in docs/internals/design.md */
    HEADER_REGION_BYTES = 65536,
    HEADER_BLOCK_BYTES = 4096,
    HEADER_SLOTS = 2,
    HEADER_COPIES = 2,
};

/*
 * page_ref: how one page names another, 8 bytes
 *   bits  0..39  page id; the reference is 0 where there is no page
 *   bits 40..63  the lowest 24 bits of `birth` in that page's header
 * A page is written once with a birth (engine/txn/README.md, rule 3): what its place held before,
 * or holds because a write was lost, has another birth than its parent says.
 */
enum { PAGE_REF_BYTES = 8, PAGE_REF_ID_BITS = 40 };
#define PAGE_ID_MAX ((UINT64_C(1) << PAGE_REF_ID_BITS) - 1)

/*
 * Header of every page but those of large values
 * OFFSET SIZE FIELD          MEANING
 *      0    8 checksum       XXH3-64 of bytes 8..P-1, seeded with page id ^ the database's salt
 *      8    8 birth          number of the transaction that made the page
 *     16    1 type           PAGE_LEAF, PAGE_INNER, PAGE_MAP; PAGE_SLAB: see slab_format.h
 *     17    1 flags          PAGE_KEYS_ONLY (leaf: no values)
 *     18    1 level          0: leaf
 *     19    1 head_bytes     2 or 4: bytes of each key kept in the slot
 *     20    2 count          entries
 *     22    2 capacity       slots in the two arrays, >= count
 *     24    2 heap_bytes     bytes at the end of the page in use, garbage included
 *     26    2 garbage_bytes  of these, no longer referred to
 *     28    2 prefix_bytes   key bytes shared by all entries
 *     30    2 heads_at       where the heads begin: 32 + prefix_bytes rounded up to a multiple of 4
 *     32      prefix         prefix_bytes, then zeros: in the line that a search reads anyway
 *      .      heads          capacity * head_bytes: first bytes of each key behind the prefix, as a
 *                            little-endian number whose value orders as the bytes do, zero-padded
 *      .      offsets        capacity * 2: byte offset of each entry's body
 *      .      (free)
 *      .      heap           bodies
 *
 * Body of an inner entry: page_ref of the child (8), key length (below), key bytes behind the
 * head.
 * Body of a leaf entry with PAGE_KEYS_ONLY: key length, key bytes behind the head.
 * Body of a leaf entry otherwise: one byte K | V << 3, then
 *   K 0..6: suffix length; 7: varint (length - 7) follows;
 *   V 0..29: value length; 30: varint (length - 30) follows; 31: the value is a large_ref;
 *   then the key bytes behind the head, then the value.
 * Key length: one byte 0..254, or 255 and a varint (length - 255).
 * "Suffix" is the key without the page's prefix; its first head_bytes are in the slot only.
 * Entry 0 of an inner page stands for everything below entry 1: its suffix is empty.
 */
enum {
    PAGE_CHECKSUM = 0,
    PAGE_BIRTH = 8,
    PAGE_TYPE = 16,
    PAGE_FLAGS = 17,
    PAGE_LEVEL = 18,
    PAGE_HEAD_BYTES = 19,
    PAGE_COUNT = 20,
    PAGE_CAPACITY = 22,
    PAGE_HEAP_BYTES = 24,
    PAGE_GARBAGE_BYTES = 26,
    PAGE_PREFIX_BYTES = 28,
    PAGE_HEADS_AT = 30,
    PAGE_HEADER_BYTES = 32,
};
enum page_type { PAGE_LEAF = 1, PAGE_INNER = 2, PAGE_MAP = 3 };
enum { PAGE_KEYS_ONLY = 1, PAGE_FLAGS_KNOWN = PAGE_KEYS_ONLY };

enum {
    BODY_KEY_ESCAPE = 7,
    BODY_VALUE_ESCAPE = 30,
    BODY_VALUE_LARGE = 31,
    KEY_LENGTH_ESCAPE = 255,
};

/*
 * large_ref: where a large value lives, unless it shares its pages (slab_format.h)
 * OFFSET SIZE FIELD     MEANING
 *      0    6 page      first page of the run
 *      6    8 size      bytes of the value
 *     14    8 birth     number of the transaction that wrote the run
 * The run: the value's bytes from the first page's first byte on, then (8-aligned, still inside the
 * last pages of the run) one XXH3-64 for each page that holds value bytes: of these bytes, seeded
 * with page id ^ the database's salt ^ XXH3-64(birth (8), seed 0).
 * A value of more than LARGE_PIECE_BYTES is cut into pieces of so many bytes, each such a run, four
 * of which fit in a group of the space map;
 * `page` is then one more run, whose bytes are the first pages of the pieces (LARGE_ID_BYTES each).
 */
enum { LARGE_REF_PAGE = 0, LARGE_REF_SIZE = 6, LARGE_REF_BIRTH = 14, LARGE_REF_BYTES = 22 };
enum { LARGE_PIECE_BYTES = (16 << 20) - (64 << 10), LARGE_ID_BYTES = 6 };

/*
 * Space map page: the header above with type PAGE_MAP, then
 * OFFSET SIZE FIELD       MEANING
 *     32    8 checkpoint  number of the checkpoint that wrote this copy
 *     40    8 group
 *     48   16 reserved    0
 *     64  P/2 bits        bit i: page g * G + i is reachable from the checkpoint, or is a map or
 *                         header page
 */
enum { MAP_CHECKPOINT = 32, MAP_GROUP = 40, MAP_RESERVED = 48, MAP_BITS = 64 };

/*
 * Header block
 * OFFSET SIZE FIELD         MEANING
 *      0    8 magic         "kiln.kdb"
 *      8    4 version       FILE_VERSION
 *     12    4 page_bytes
 *     16   16 identity      random, made with the database; seeds all checksums.  Since
 *                           format 9 it ends with IDENTITY_TAG: the database may get slabs
 *     32    8 checkpoint    number of this checkpoint; slot = checkpoint mod 2
 *     40    8 txn           number of the snapshot's last transaction
 *     48    8 lsn           the log is replayed from here
 *     56    8 applied       external log index (0 when unused)
 *     64    8 catalog_root  page_ref, 0: empty
 *     72    8 catalog_keys
 *     80    4 catalog_height
 *     84    4 coll_next     next collection number
 *     88    8 pages_end     page ids below this may be in use
 *     96    8 map_hash      sum over groups of XXH3-64(group, checkpoint number of its copy)
 *    104    8 wall_ns       of this checkpoint: no commit in it is later
 *    112    4 flags         see below
 *    116    4 log_dir_bytes with HEADER_LOG_PLACE: bytes of log_dir; 0: the log is in "rfl"
 *    120 1024 log_dir       directory of the log, relative to the database's or absolute; then 0
 *   1144    8 history       of the open that wrote this checkpoint (engine/open/history.h)
 *   1152    8 generation    number of its ancestors
 *   1160    4 ancestor_count of these, the newest ones that are listed below
 *   1164    4 log_history   salt of the log record that ends at lsn; 0: none, or not known
 *   1168   16 origin        identity of the database that this one was restored from, or 0
 *   1184 2048 ancestors     oldest first: history (8), last transaction inherited (8); then 0
 *   3232   96 envelope      with HEADER_ENCRYPTED: the data key, see below; else 0
 *   3328    8 log_link      with HEADER_ENCRYPTED: the end of the last commit record; else 0
 *   3336   40 mac           with HEADER_ENCRYPTED: nonce and tag of bytes 0..3335; else 0
 *   3376  712 reserved      0; before version 5, everything from offset 1144 on
 *   4088    8 checksum      XXH3-64 of bytes 0..4087, seed 0
 */
#define HEADER_MAGIC "kiln.kdb"
#define IDENTITY_TAG "\x9f\x51\xab\x09"
enum { IDENTITY_TAG_AT = 12, IDENTITY_TAG_BYTES = 4 };
enum {
    /* A header has the lowest of these versions that its flags allow. */
    FILE_VERSION = 10,      /* with HEADER_DETACHED */
    FILE_VERSION_SLABS = 9, /* with HEADER_SLABS */
    FILE_VERSION_CODED = 8, /* with HEADER_ENCRYPTED or HEADER_COMPRESSED */
    FILE_VERSION_PLAIN = 7,
    FILE_VERSION_OLDEST = 3, /* that is read: later versions only add to it */
    HEADER_MAGIC_AT = 0,
    HEADER_VERSION = 8,
    HEADER_PAGE_BYTES = 12,
    HEADER_IDENTITY = 16,
    HEADER_CHECKPOINT = 32,
    HEADER_TXN = 40,
    HEADER_LSN = 48,
    HEADER_APPLIED = 56,
    HEADER_CATALOG_ROOT = 64,
    HEADER_CATALOG_KEYS = 72,
    HEADER_CATALOG_HEIGHT = 80,
    HEADER_COLL_NEXT = 84,
    HEADER_PAGES_END = 88,
    HEADER_MAP_HASH = 96,
    HEADER_WALL_NS = 104,
    HEADER_FLAGS = 112,
    HEADER_LOG_DIR_BYTES = 116,
    HEADER_LOG_DIR = 120,
    HEADER_HISTORY = 1144,
    HEADER_GENERATION = 1152,
    HEADER_ANCESTOR_COUNT = 1160,
    HEADER_LOG_HISTORY = 1164,
    HEADER_ORIGIN = 1168,
    HEADER_ANCESTORS = 1184,
    HEADER_ENVELOPE = 3232,
    HEADER_LOG_LINK = 3328,
    HEADER_MAC = 3336,
    HEADER_RESERVED = 3376,
    HEADER_CHECKSUM = 4088,
};
enum {
    HEADER_EXTERNAL_LOG = 1,
    HEADER_ARCHIVING = 2, /* an archive function was given: log segments leave through one alone */
    HEADER_LOG_PLACE = 4, /* log_dir says where the log is */
    HEADER_ENCRYPTED = 8,
    HEADER_COMPRESSED = 16, /* a collection has been compressed; it is never cleared */
    HEADER_SLABS = 32,      /* a slab or a change feed has been stored; it is never cleared */
    HEADER_DETACHED = 64,   /* a tree has been detached; it is never cleared */
    HEADER_FLAGS_KNOWN = HEADER_EXTERNAL_LOG | HEADER_ARCHIVING | HEADER_LOG_PLACE |
                         HEADER_ENCRYPTED | HEADER_COMPRESSED | HEADER_SLABS | HEADER_DETACHED,
    HEADER_LOG_DIR_MAX = 1024,
    HEADER_ANCESTORS_MAX = 128,
};
enum { ANCESTOR_HISTORY = 0, ANCESTOR_TXN = 8, ANCESTOR_BYTES = 16 };

/*
 * Envelope: the data key, encrypted with the user's secret
 * OFFSET SIZE FIELD    MEANING
 *      0    1 use      FTK_CIPHER_FOR_KEY
 *      1    1 cost     0: the secret is a key; else it is a passphrase, and scrypt's N is 2^cost
 *      2    6 reserved 0
 *      8   16 salt     of scrypt; random
 *     24   72 key      the data key as a message (ftk/cipher.h), with bytes 0..23 as its context
 */
enum {
    ENVELOPE_USE = 0,
    ENVELOPE_COST = 1,
    ENVELOPE_RESERVED = 2,
    ENVELOPE_SALT = 8,
    ENVELOPE_KEY = 24,
    ENVELOPE_BYTES = 96,
    ENVELOPE_COST_DEFAULT = 17,
    ENVELOPE_COST_MAX = 20,
};

/*
 * In an encrypted file, the last 40 bytes of each page are its nonce and tag (ftk/disk_cipher.h).
 * Pages of large values then have a header too: checksum, birth and type as in a tree page, then
 * zeros up to VALUE_PAGE_HEADER_BYTES.
 */
enum { VALUE_PAGE_HEADER_BYTES = 24 };

/*
 * The file data.kdb.history: ancestors that no longer fit the header.  Ancestor number g (0: the
 * oldest) is entry g mod HISTORY_ENTRIES_MAX.  An entry is the ancestor as in the header, then the
 * XXH3-64 of these 16 bytes, seeded with the history of its child.
 */
enum { HISTORY_ENTRY_BYTES = 24, HISTORY_ENTRIES_MAX = 65536 };

/*
 * Close note: the first bytes of the file "lock"
 * OFFSET SIZE FIELD       MEANING
 *      0    8 magic       "kilnnote"
 *      8   16 identity    of the database
 *     24    8 first       with the header of this checkpoint,
 *     32    8 last        up to this one, data.kdb has everything: nothing is in the log alone
 *     40   16 reserved    0
 *     56    8 checksum    XXH3-64 of bytes 0..55, seed 0
 * Zero, something else, or nothing: the database is open for writing, or was not closed cleanly.
 */
#define CLOSE_NOTE_MAGIC "kilnnote"
enum {
    CLOSE_NOTE_MAGIC_AT = 0,
    CLOSE_NOTE_IDENTITY = 8,
    CLOSE_NOTE_FIRST = 24,
    CLOSE_NOTE_LAST = 32,
    CLOSE_NOTE_RESERVED = 40,
    CLOSE_NOTE_CHECKSUM = 56,
    CLOSE_NOTE_BYTES = 64,
};

/*
 * Behind it in the file "lock": fencing tokens of the log (open/log_fence.c)
 * OFFSET SIZE FIELD     MEANING
 *      0    8 before    the log had this one, or 0,
 *      8    8 next      and then got this one, or was about to
 *     16    8 checksum  XXH3-64 of bytes 0..15, seed 0
 */
enum {
    FENCE_NOTE_AT = CLOSE_NOTE_BYTES,
    FENCE_NOTE_BEFORE = 0,
    FENCE_NOTE_NEXT = 8,
    FENCE_NOTE_CHECKSUM = 16,
    FENCE_NOTE_BYTES = 24,
};

/* A hint of 8 bytes in the file "lock" (open/names.h). */
enum { NAMES_STAMP_AT = 528 };

/*
 * The catalog is a tree like any other:
 *   key 'c' + collection number (4, big-endian) -> catalog entry
 *   key 'd' + number (8, big-endian) -> row of a detached tree
 *   key 'l' + collection number (4, big-endian) + position (1) -> layer row
 *   key 'n' + name -> collection number (4)
 *   key 's' -> the slab table (slab_format.h)
 * Catalog entry
 * OFFSET SIZE FIELD   MEANING
 *      0    8 root    page_ref, 0: empty
 *      8    1 height  levels, at most TREE_HEIGHT_MAX; 0: empty
 *      9    1 flags   CATALOG_KEYS_ONLY, CATALOG_U64_KEYS, CATALOG_ALL_SMALL, CATALOG_COMPRESSED,
 *                     CATALOG_FEED, CATALOG_FEED_OLD, CATALOG_UNCOUNTED
 *     10    8 keys    number of keys; with CATALOG_UNCOUNTED see engine/tree/tree_count.h
 *     18      name    the rest
 */
enum { TREE_HEIGHT_MAX = 24, SLAB_TABLE_KEY = 's' };
#define FEED_COLLECTION "\001feed" /* engine/feed/feed_format.h */
enum {
    CATALOG_ROOT = 0,
    CATALOG_HEIGHT = 8,
    CATALOG_FLAGS = 9,
    CATALOG_KEYS = 10,
    CATALOG_NAME = 18,
};
enum {
    CATALOG_KEYS_ONLY = 1,
    CATALOG_U64_KEYS = 2,
    CATALOG_ALL_SMALL = 4,   /* no value is large; without it some may be */
    CATALOG_COMPRESSED = 16, /* it has a state row (compress_format.h); never in a layer row */
    CATALOG_FEED = 32,       /* it is a source of the change feed; never in a layer row */
    CATALOG_FEED_OLD = 64,   /* with that: the feed gets old values too */
    CATALOG_FLAGS_KNOWN = 7 | CATALOG_COMPRESSED | CATALOG_FEED | CATALOG_FEED_OLD,
    CATALOG_LAYERED = 8,     /* only in an entry: its tree is empty, and layer rows have the keys */
    CATALOG_UNCOUNTED = 128, /* in an entry or a layer row, from data format 10 on; never logged */
};

/*
 * Row of a detached tree (engine/tree/detached.h), from data format 10 on
 * OFFSET SIZE FIELD   MEANING
 *      0   18 tree    as the first CATALOG_NAME bytes of a catalog entry.  It is not empty, and its
 *                     flags are CATALOG_KEYS_ONLY, _U64_KEYS and _ALL_SMALL at most.  `keys` is 0,
 *                     except in an owner's first row: an estimate of the keys in all its rows
 *     18    8 birth   number of the transaction that detached it
 *     26    4 owner   the collection whose `keys` may still include this tree's; 0: none
 */
enum { DETACHED_KEY = 'd', DETACHED_KEY_BYTES = 9 };
enum { DETACHED_BIRTH = 18, DETACHED_OWNER = 26, DETACHED_ROW_BYTES = 30 };

/*
 * Layer row (engine/tree/layers/layers.h).  Position 0 is the oldest layer, and the last is the
 * front.  OFFSET SIZE FIELD      MEANING      0   18 puts       a tree, as the first CATALOG_NAME
 * bytes of a catalog entry     18   18 deletes    the same; it has CATALOG_KEYS_ONLY     36   18
 * filter     the same     54    8 stamp      identifies the layer while the database is open     62
 * 8 bytes      its approximate size     70    8 keys       front: visible keys of the collection,
 * an estimate without LAYER_EXACT     78    8 unchecked  front: so many of its keys were counted as
 * new without a lookup     86    1 inputs     so many following layers are being merged into this
 * one     87    1 flags      LAYER_*     88    1 count      layers of the collection, 2 to
 * LAYERS_MAX
 *
 * With LAYER_UNSORTED (from data format 7 on) the first two trees are empty, and the third has
 * CATALOG_KEYS_ONLY.  Each of its keys is a chunk: a number above those of earlier chunks (4,
 * big-endian), then index keys, each after its size (1).  `bytes` is then two numbers of 4 bytes:
 * the size of all chunks without their numbers, and the count of their index keys.
 */
enum layer_tree { LAYER_PUTS, LAYER_DELETES, LAYER_FILTER, LAYER_TREES };
enum {
    LAYER_CHUNKS = LAYER_FILTER,
    LAYER_UNSORTED_KEYS = 66,
    LAYER_UNSORTED_BYTES_MAX = 8 << 20,
    CHUNK_NUMBER_BYTES = 4,
    CHUNK_KEY_MAX = 255,
};
enum {
    LAYERS_MAX = 128,
    LAYER_KEY_BYTES = 6,
    LAYER_STAMP = 54,
    LAYER_BYTES = 62,
    LAYER_KEYS = 70,
    LAYER_UNCHECKED = 78,
    LAYER_INPUTS = 86,
    LAYER_FLAGS = 87,
    LAYER_COUNT = 88,
    LAYER_ROW_BYTES = 89,
};
enum {
    LAYER_FILTERED = 1, /* its filter covers all its keys */
    LAYER_ABSORBS = 2,  /* an output at position 0 that has older entries of its inputs' keys */
    LAYER_SETTLES = 4,  /* it is to be merged into position 0 */
    LAYER_EXACT = 8,
    LAYER_UNSORTED = 16, /* of an index: its keys are in chunks */
    LAYER_FLAGS_KNOWN = 31,
};
enum { FILTER_LINE_BYTES = 64, FILTER_PROBES = 6 };

/* How many trees a row of the catalog names, by the first byte of its key.  Each takes CATALOG_NAME
 * bytes from the beginning of the value, and more bytes follow. */
static inline uint32_t
catalog_row_trees(uint8_t kind)
{
    if (kind == 'l')
        return LAYER_TREES;
    return kind == 'c' || kind == DETACHED_KEY || kind == SLAB_TABLE_KEY;
}

/*
 * Log record kinds and the operations in their bodies.
 * A body: varint transaction number, then operations.  All fragments of a transaction are adjacent
 * in its stream; LOG_COMMIT carries the last of them.
 */
enum log_kind { LOG_FRAGMENT = 1, LOG_COMMIT = 2 };
/*
 * Operation: one byte, then
 *   OP_PUT          varint collection, varint key size, varint value size, key, value
 *   OP_DELETE       varint collection, varint key size, key
 *   OP_COLL_CREATE  varint collection, 1 byte flags, varint name size, name
 *   OP_COLL_DROP, OP_COLL_CLEAR   varint collection
 *   OP_SAVEPOINT, OP_RELEASE, OP_ROLLBACK   nothing
 *   OP_LARGE        varint collection, varint key size, varint value size, key; a value follows
 *   OP_CHUNK        varint size, bytes: the next piece of it
 *   OP_DELETE_RANGE varint collection, varint low size, varint high size, low, high: the keys in
 *                   [low, high), of which there is at least one; an empty high is an open end
 *   OP_SPLICE       varint collection, varint key size, varint size, varint offset, key, bytes:
 *                   they go over the key's value from there on, and may make it longer
 *   OP_COLL_RENAME  varint collection, varint name size, name
 *   OP_DELETE_BLIND as OP_DELETE, but the key may be absent
 *   OP_COLL_COMPRESS varint collection, 1 byte: CATALOG_COMPRESSED to set that flag, 0 to clear it
 *   OP_COLL_FEED    varint collection, 1 byte: its new CATALOG_FEED and CATALOG_FEED_OLD
 * The last operations of a commit, while the database archives its log; they change nothing:
 *   OP_NUMBER       varint number of its snapshot, where that is above the one in front of the body
 *   OP_TIME         varint nanoseconds since 1970-01-01 UTC; 0 says nothing.  The last one is the
 *                   commit's time.  If the wall clock has stepped by LOG_CLOCK_STEP_NS or more
 *                   since this open's last commit, one before it has the time without that step.
 */
enum { LOG_CLOCK_STEP_NS = 1000000000 };
enum log_op {
    OP_PUT = 1,
    OP_DELETE = 2,
    OP_COLL_CREATE = 3,
    OP_COLL_DROP = 4,
    OP_COLL_CLEAR = 5,
    OP_SAVEPOINT = 6,
    OP_RELEASE = 7,
    OP_ROLLBACK = 8,
    OP_LARGE = 9,
    OP_CHUNK = 10,
    OP_DELETE_RANGE = 11,
    OP_SPLICE = 12,
    OP_COLL_RENAME = 13,
    OP_DELETE_BLIND = 14,
    OP_COLL_COMPRESS = 15,
    OP_COLL_FEED = 16,
    OP_TIME = 20,
    OP_NUMBER = 21,
};

static_assert(PAGE_HEADER_BYTES == PAGE_HEADS_AT + 2, "page header");
static_assert(MAP_BITS == MAP_RESERVED + 16, "map page header");
static_assert(PAGE_TYPE == PAGE_BIRTH + 8, "page header");
static_assert(PAGE_REF_BYTES * 8 - PAGE_REF_ID_BITS == 24, "page_ref");
static_assert(HEADER_CHECKSUM + 8 == HEADER_BLOCK_BYTES, "header block");
static_assert(HEADER_HISTORY == HEADER_LOG_DIR + HEADER_LOG_DIR_MAX, "header block");
static_assert(HEADER_ENVELOPE == HEADER_ANCESTORS + HEADER_ANCESTORS_MAX * ANCESTOR_BYTES,
              "header block");
static_assert(CLOSE_NOTE_CHECKSUM + 8 == CLOSE_NOTE_BYTES, "close note");
static_assert(LARGE_REF_BYTES == LARGE_REF_BIRTH + 8, "large_ref");
static_assert(CATALOG_NAME == CATALOG_KEYS + 8, "catalog entry");
static_assert((int)DETACHED_BIRTH == (int)CATALOG_NAME, "row of a detached tree");
static_assert(LAYER_STAMP == LAYER_TREES * CATALOG_NAME, "layer row");
static_assert(CATALOG_HEIGHT == CATALOG_ROOT + PAGE_REF_BYTES, "catalog entry");
static_assert(HEADER_CATALOG_KEYS == HEADER_CATALOG_ROOT + PAGE_REF_BYTES, "header block");
static_assert(HEADER_LOG_DIR_BYTES == HEADER_FLAGS + 4, "header block");

/* A reference in memory; a type of its own, so that no page id passes for one. */
struct page_ref {
    uint64_t bits;
};

static inline struct page_ref
page_ref_make(uint64_t page_id, uint64_t birth)
{
    FTK_DEBUG_ASSERT(page_id <= PAGE_ID_MAX);
    return (struct page_ref){page_id | birth << PAGE_REF_ID_BITS};
}
static inline uint64_t
page_ref_id(struct page_ref ref)
{
    return ref.bits & PAGE_ID_MAX;
}
static inline bool
page_ref_is_none(struct page_ref ref)
{
    return ref.bits == 0;
}
/* The page with this birth is the one that is meant. */
static inline bool
page_ref_means(struct page_ref ref, uint64_t birth)
{
    return ref.bits >> PAGE_REF_ID_BITS == (birth & (UINT64_MAX >> PAGE_REF_ID_BITS));
}
static inline struct page_ref
page_ref_get(const void *p)
{
    return (struct page_ref){ftk_get_le64(p)};
}
static inline void
page_ref_put(void *p, struct page_ref ref)
{
    ftk_put_le64(p, ref.bits);
}

static inline uint64_t
page_get_le48(const void *p)
{
    return ftk_get_le32(p) | (uint64_t)ftk_get_le16((const uint8_t *)p + 4) << 32;
}

static inline void
page_put_le48(void *p, uint64_t v)
{
    ftk_put_le32(p, (uint32_t)v);
    ftk_put_le16((uint8_t *)p + 4, (uint16_t)(v >> 32));
}

/*
 * The file data.kdb.warm: pages that were in the cache.  A hint: nothing depends on what it says.
 * OFFSET SIZE FIELD     MEANING
 *      0    8 magic     "kilnwarm"
 *      8    8 checksum  XXH3-64 of all that follows, seeded with the database's salt
 *     16      runs      up to the end: varint pages left out, varint pages of the run, at least 1
 */
#define WARM_MAGIC "kilnwarm"
enum { WARM_MAGIC_AT = 0, WARM_CHECKSUM = 8, WARM_RUNS = 16 };
static_assert(sizeof(WARM_MAGIC) - 1 == WARM_CHECKSUM - WARM_MAGIC_AT, "the magic fits");

#endif
