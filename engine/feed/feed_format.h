/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/feed/feed_format.h -- the bytes of the change feed.  Values are little-endian.
 *
 * The collection FEED_COLLECTION has keys of 8 bytes, big-endian.  Key 0 has the settings.  Every
 * other key is an *offset*: the sum of the sizes of all rows up to and including its own.
 *
 *     | settings | floor | row | row LAST | row LAST | row CONTINUED | row LAST |
 *                        '--- a commit ---'
 *
 * The first row is the *floor*.  It stands for all that was trimmed, and only its header counts.
 */
#ifndef ENGINE_FEED_FORMAT_H
#define ENGINE_FEED_FORMAT_H

#include <assert.h>

/*
 * Settings
 * OFFSET SIZE FIELD    MEANING
 *      0    4 version  FEED_VERSION
 *      4    4 identity random; a position with another one is of another feed
 *      8    8 seconds  the limit of age
 *     16    8 bytes    the limit of size
 *     24    4 sources  how many collections have CATALOG_FEED
 *     28    4 reserved 0
 */
enum {
    FEED_VERSION = 1,
    FEED_SETTINGS_VERSION = 0,
    FEED_SETTINGS_IDENTITY = 4,
    FEED_SETTINGS_SECONDS = 8,
    FEED_SETTINGS_KEEP_BYTES = 16,
    FEED_SETTINGS_SOURCES = 24,
    FEED_SETTINGS_RESERVED = 28,
    FEED_SETTINGS_BYTES = 32,
};

/*
 * Row
 * OFFSET SIZE FIELD    MEANING
 *      0    1 flags    FEED_ROW_*
 *      1    1 shift    a commit that passes a multiple of 2^shift bytes trims the feed
 *      2    6 nonce    random, and the same in all rows of a commit
 *      8    8 time     of the commit, in nanoseconds since 1970
 *     16    8 changes  how many the feed has had, up to the last row without FEED_ROW_CONTINUED
 *     24      payload  changes
 */
enum {
    FEED_ROW_FLAGS = 0,
    FEED_ROW_SHIFT = 1,
    FEED_ROW_TIME = 8,
    FEED_ROW_CHANGES = 16,
    FEED_ROW_HEADER_BYTES = 24,
    FEED_ROW_BYTES_MAX = 1 << 20,
    FEED_SHIFT_MAX = 20,
};
enum {
    FEED_ROW_LAST = 1,      /* it ends a commit */
    FEED_ROW_CONTINUED = 2, /* its payload and that of the next row are one *block* */
};
static_assert(FEED_ROW_HEADER_BYTES == FEED_ROW_CHANGES + 8, "row header");

/*
 * Change: a byte with its kind and flags, then
 *   source   with FEED_NAMED: the container's number as a varint, or the collection's name as a
 *            varint size and bytes.  Without it, the source is that of the previous change.  The
 *            first change of a block has it.
 *   key      unless the kind is FEED_SCHEMA or FEED_RESET: the id as a varint, or a varint size and
 *            the key
 *   old      with FEED_WITH_OLD: a value
 *   new      as `key`: a value.  If it is absent, the change is a delete.
 * A value is the varint 0 if it is absent.  Otherwise it is its size plus 1 as a varint, in a
 * container the record's version as a varint, and the bytes.
 */
enum {
    FEED_WRITE = 1,  /* a put, an update or a delete */
    FEED_INSERT = 2, /* of a record */
    FEED_SCHEMA = 3, /* a field has changed; container 0 stands for all */
    FEED_RESET = 4,  /* earlier changes under this name or number are incomplete, or another's */
    FEED_KIND_MASK = 7,
    FEED_NAMED = 8,
    FEED_CONTAINER = 16,
    FEED_WITH_OLD = 32,
};

#endif
