/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/compress_format.h -- the bytes of compressed collections.  Little-endian.
 *
 * Trees and the log treat all of this as ordinary keys and values.
 *
 * A collection with CATALOG_COMPRESSED has a *state row*.  The state names a range of keys, the
 * *bare range*, whose values are stored as in any other collection.  It is empty except during a
 * conversion.  Every other value is *tagged*: it begins with a varint, size << 3 | method.
 *
 *   METHOD_PLAIN     the size is 0, and the value follows as it is
 *   METHOD_ZSTD      compressed without a dictionary
 *   2 to 7           compressed with the dictionary of that number
 *
 * A compressed value is cut into pieces of PIECE_BYTES.  With one piece, its block
 * (ftk/zstd_block.h) follows the tag.  With more, a table follows, and then the pieces.  The table
 * has the end of each piece (4 bytes), counted from the end of the table.  A piece that has its
 * plain size is stored as it is.
 *
 * A *long* value has LONG_VALUE_BYTES or more.  It is stored as it is, without a tag, so that a
 * conversion need not rewrite it.  Two kinds of values would be misread, and are stored after
 * LONG_ESCAPE instead: a long one that begins with the escape, and one that a tag would make long.
 */
#ifndef ENGINE_COMPRESS_FORMAT_H
#define ENGINE_COMPRESS_FORMAT_H

#include <assert.h>
#include <stdint.h>

enum {
    METHOD_PLAIN = 0,
    METHOD_ZSTD = 1,
    METHOD_DICTIONARY = 2, /* the first */
    METHOD_BITS = 3,
    METHODS = 1 << METHOD_BITS,
    TAG_BYTES_MAX = 5, /* 32 bits of size and 3 of method, 7 in a byte */
    PIECE_BYTES = 64 << 10,
    PIECE_END_BYTES = 4,
    DICTIONARY_BYTES_MAX = 256 << 10,
    LONG_VALUE_BYTES = 16 << 20,
    LONG_ESCAPE_BYTES = 16,
};
#define LONG_ESCAPE "\x00\xc4\x1b\x8e\x5a\xf3\x27\xd9\x60\xb5\x0e\x93\x7c\xe1\x48\xaf"
static_assert(sizeof(LONG_ESCAPE) == LONG_ESCAPE_BYTES + 1, "the size of the escape");

/*
 * Two collections, the *stores*, have the same rows.  They exist while they have a row.
 *   key: collection number (4, big-endian), ROW_STATE  -> its state row
 *   key: collection number (4, big-endian), 2 to 7     -> that dictionary, in zstd's format
 */
#define COMPRESS_STORE_NAME "\x01zstd" /* and then '0' or '1' */
enum { COMPRESS_STORES = 2, ROW_KEY_BYTES = 5, ROW_STATE = 0 };

/*
 * State row
 * OFFSET SIZE FIELD         MEANING
 *      0    1 on            1: compression is on; 0: it is being turned off
 *      1    1 method        for new values: METHOD_ZSTD, or a dictionary
 *      2    6 sequence      grows with each write, so that a rescue finds the newest copy
 *      8    3 generation    grows with each change of the mode and each training, and wraps
 *     11    5 drift         when to train again (engine/compress/compress_drift.c), a byte each:
 *                           share, mean, ticks, loss, flags.  All values are valid; zero: unknown.
 *                           The flags are haste (2 bits), idle (3) and mature (1), lowest first.
 *     16    8 train_keys    a training is due at so many keys; 0: requested; all ones: at none
 *     24   72 dictionaries  for 2 to 7: size (4), XXH3-64 of the bytes (8); zeros: there is none
 *     96      bounds        the bare range [low, high), then the range [next, end) that the task
 *                           has to recompress.  Each is a size (2) and a key, or BOUND_OPEN alone.
 *                           An empty range has two empty keys.
 */
enum {
    STATE_ON = 0,
    STATE_METHOD = 1,
    STATE_SEQUENCE = 2,
    STATE_GENERATION = 8,
    STATE_DRIFT = 11,
    STATE_TRAIN_KEYS = 16,
    STATE_DICTIONARIES = 24,
    STATE_DICTIONARY_BYTES = 12,
    STATE_BOUNDS = 96,
    BOUND_OPEN = 0xffff, /* above every key */
};
static_assert(STATE_BOUNDS ==
                  STATE_DICTIONARIES + (METHODS - METHOD_DICTIONARY) * STATE_DICTIONARY_BYTES,
              "state row");

#endif
