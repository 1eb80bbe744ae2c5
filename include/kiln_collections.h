/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_collections.h -- batch reads, range operations and value updates in kiln collections.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 *
 * A range is the half-open interval [low, high) in key order.  A bound has up to KILN_KEY_MAX bytes
 * and need not be an existing key.  A bound that is NULL, or whose data is NULL, is open.
 */
#ifndef KILN_COLLECTIONS_H
#define KILN_COLLECTIONS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- batch reads ----------------------------------------------------------------------------- */

enum { /* kiln_entries.flags */
    KILN_ENTRIES_KEYS = 1, /* return only keys; every value is empty */
    KILN_ENTRIES_HERE = 2  /* start with the cursor's current item, as after a seek */
};

/*
 * Keys and values, packed into memory that the caller owns.  The key of entry i runs from offsets[2
 * * i] to offsets[2 * i + 1].  Its value runs from there to offsets[2 * i + 2].  The rest of both
 * arrays is undefined.
 */
typedef struct kiln_entries {
    size_t size;
    uint32_t flags;
    void *bytes;           /* the caller's: bytes_capacity bytes */
    size_t bytes_capacity;
    size_t *offsets;       /* the caller's: 2 * capacity + 1 numbers */
    size_t capacity;       /* the most entries that are wanted, at least 1 */
    size_t count;          /* out: entries */
    size_t bytes_needed;   /* out, with KILN_TRUNCATED: a bytes_capacity that is enough */
} kiln_entries;
#define KILN_ENTRIES_INIT {.size = sizeof(kiln_entries)}
static inline void kiln_entries_init(kiln_entries *entries) { KILN_SIZED(entries); }

/*
 * Move a cursor forward or backward repeatedly and copy each item, until the arrays are full or the
 * cursor reaches its bound.  Values of any size are allowed.
 *
 * On success there is at least one entry, and the cursor is on the last one.  A short batch does
 * not mean the end of the range.  If an error occurs after the first entry, the call succeeds and
 * the next call reports it.  After any error except KILN_NOTFOUND, the cursor has not moved.
 *
 * Returns:
 *   KILN_NOTFOUND   There are no more items.  The cursor is now unpositioned.
 *   KILN_TRUNCATED  The first entry does not fit.  bytes_needed is a sufficient capacity.
 *   KILN_STATE      KILN_ENTRIES_HERE is set and the cursor is not on an item.
 *   KILN_INVALID    The structure is not set up correctly.
 */
KILN_API kiln_status kiln_cursor_next_many(kiln_cursor *cursor, kiln_entries *entries_inout);
KILN_API kiln_status kiln_cursor_prev_many(kiln_cursor *cursor, kiln_entries *entries_inout);

/* Values, packed in an unspecified order into memory that the caller owns.  That of key i runs from
 * offsets[2 * i] to offsets[2 * i + 1].  Both offsets are KILN_ABSENT for a missing key. */
typedef struct kiln_values {
    size_t size;
    void *bytes;           /* the caller's: bytes_capacity bytes */
    size_t bytes_capacity;
    size_t *offsets;       /* the caller's: two numbers for each key */
    size_t bytes_needed;   /* out, also with KILN_TRUNCATED: of all values together */
} kiln_values;
#define KILN_ABSENT ((size_t)-1)
#define KILN_VALUES_INIT {.size = sizeof(kiln_values)}
static inline void kiln_values_init(kiln_values *values) { KILN_SIZED(values); }

/*
 * Look up many keys and copy their values into the caller's buffer.  This is kiln_get_many for
 * languages in which callbacks are expensive.  After an error, the contents of both arrays are
 * undefined.  The keys must not be stored in the output buffer.
 *
 * Returns:
 *   KILN_TRUNCATED  The buffer is smaller than bytes_needed.
 *   KILN_INVALID    The structure is not set up correctly.
 *
 * Other errors are those of kiln_get_many.
 */
KILN_API kiln_status kiln_get_many_into(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                        size_t count, kiln_values *values_inout);

/* ---- ranges ---------------------------------------------------------------------------------- */

/*
 * Delete all keys in a range, atomically.  An empty range is not an error.  Like kiln_delete, which
 * is cheaper for a few keys, the call works on a full disk.
 *
 * The log records a single operation.  Only the pages at the two ends are read and modified.  The
 * others are unlinked, and from about 1 MiB on freed in the background, unless the disk is full.
 * So the time does not grow with the range, except in a source of the change feed.
 *
 *  - `deleted_out`: receives the exact number of keys deleted.  That reads every leaf of the range
 *    while other writers wait, so pass NULL for a large one.  The collection's count stays exact.
 *
 * Returns:
 *   KILN_INVALID   A bound is too long, or low is greater than high.
 *   KILN_NOTFOUND  The collection does not exist.
 */
KILN_API kiln_status kiln_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                       const kiln_slice *high, uint64_t *deleted_out);

/*
 * Find keys that split a range into pieces of about equal size, for example to scan it in parallel.
 * The pieces are [low, point 0), [point 0, point 1), and so on up to [last point, high).
 *
 * The call reads up to 16 pages of a tree level per piece, and assumes that the pages below are
 * equally full.  If item sizes vary widely, the pieces are similar in bytes rather than in number
 * of keys.
 *
 *  - `points_inout`: its capacity is the number of split points wanted, at most KILN_POINTS_MAX
 *    (65,535).  Its flags are ignored.  It receives existing keys in ascending order, with empty
 *    values.  There are fewer points, or none, only if the range has too few keys.
 *
 * Returns:
 *   KILN_TRUNCATED  The buffer is too small.  bytes_needed is the size of all points.
 *   KILN_INVALID    The structure is not set up correctly, a bound is too long, or low is greater
 *                   than high.
 */
KILN_API kiln_status kiln_range_split(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                      const kiln_slice *high, kiln_entries *points_inout);
#define KILN_POINTS_MAX 65535

/* ---- updating a value ------------------------------------------------------------------------ */

/*
 * Append bytes to a value, or overwrite part of it.  Appending to a missing key creates it.
 * Overwriting past the end extends the value.
 *
 * A large value is never held in memory in full, and only the new bytes are logged if they are at
 * most 256 KiB.  All of its pages are still rewritten, because older snapshots keep the old ones.
 * Repeated appends therefore take quadratic time.  Store a value that keeps growing as chunks of a
 * few kilobytes, under keys that end in the chunk number.
 *
 *  - `bytes`: the new bytes.  If this is NULL or empty, the value is unchanged.
 *  - `offset`: where to start overwriting; at most the size of the value.
 *  - `size_out`: receives the new size.  May be NULL.
 *
 * Returns:
 *   KILN_NOTFOUND  The key to overwrite does not exist.
 *   KILN_INVALID   offset is past the end of the value.
 *   KILN_TOOBIG    The result would exceed KILN_VALUE_MAX.
 *
 * Other errors are those of kiln_put.
 */
KILN_API kiln_status kiln_value_append(kiln_txn *txn, kiln_coll coll, const void *key,
                                       size_t key_size, const kiln_slice *bytes,
                                       uint64_t *size_out);
KILN_API kiln_status kiln_value_overwrite(kiln_txn *txn, kiln_coll coll, const void *key,
                                          size_t key_size, uint64_t offset,
                                          const kiln_slice *bytes);

/*
 * Set a key to `desired` if its value equals `expected`.  This allows optimistic concurrency: read
 * in one transaction, and write in a later one unless the value has changed.
 *
 *  - `expected`, `desired`: NULL, or a slice whose data is NULL, means that the key is absent.  An
 *    empty value needs a pointer that is not NULL.
 *
 * Returns:
 *   KILN_CONFLICT  The key has a different value, which is left unchanged.
 *
 * Other errors are those of kiln_put.
 */
KILN_API kiln_status kiln_compare_swap(kiln_txn *txn, kiln_coll coll, const void *key,
                                       size_t key_size, const kiln_slice *expected,
                                       const kiln_slice *desired);

/*
 * Read, modify and write a value with a single tree search.  The result is logged, so recovery does
 * not need the callback.
 *
 * `merge` is called once, with a copy of the value in value_inout, which it may modify in place.
 * For a missing key, `data` is NULL.
 *
 * The callback leaves the new value in the same slice and returns 0.  That memory must stay
 * readable until kiln_merge returns.  NULL data with size 0 deletes the key.  The callback may read
 * the transaction but not write to it.
 *
 * Returns:
 *   KILN_CANCELED  The callback returned nonzero.
 *   KILN_TOOBIG    The old value exceeds KILN_LENT_VALUE_MAX bytes.
 *
 * Other errors are those of kiln_put.
 */
KILN_API kiln_status kiln_merge(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                                int (*merge)(void *context, kiln_slice *value_inout),
                                void *context);

/*
 * Add delta to a counter, which is stored as a signed little-endian integer of 8 bytes.  A missing
 * key counts as 0.  sum_out receives the new value, and may be NULL.
 *
 * Returns:
 *   KILN_CONSTRAINT  The stored value is not 8 bytes long.
 *   KILN_TOOBIG      The sum overflows.
 *
 * Other errors are those of kiln_put.
 */
KILN_API kiln_status kiln_counter_add(kiln_txn *txn, kiln_coll coll, const void *key,
                                      size_t key_size, int64_t delta, int64_t *sum_out);

/* ---- names ----------------------------------------------------------------------------------- */

/*
 * Rename a collection.  Its number, keys and cursors are unaffected, and the old name becomes
 * available.  Renaming it to its current name succeeds.
 *
 * Returns:
 *   KILN_EXISTS   Another collection has that name.
 *   KILN_INVALID  The name is invalid.
 *
 * Other errors are those of kiln_put.
 */
KILN_API kiln_status kiln_coll_rename(kiln_txn *txn, kiln_coll coll, const char *name);

#ifdef __cplusplus
}
#endif

#endif
