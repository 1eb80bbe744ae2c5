/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_collections.h -- many entries in one call, whole ranges, and changes of a value.
 * A part of kiln.h, which is the header to include and has the conventions.
 *
 * A range is [low, high) in the order of the keys.  A bound has up to KILN_KEY_MAX bytes and need
 * not be a key that is there; NULL, or NULL data, is an open end.
 */
#ifndef KILN_COLLECTIONS_H
#define KILN_COLLECTIONS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- many entries in one call ---------------------------------------------------------------- */

enum { /* kiln_entries.flags */
    KILN_ENTRIES_KEYS = 1, /* values are left out: each is empty */
    KILN_ENTRIES_HERE = 2  /* the first is the cursor's present item, as after a seek */
};

/*
 * Keys and values, copied one behind the other into memory of the caller.  The key of entry i is
 * the bytes from offsets[2 * i] up to offsets[2 * i + 1], its value those from there up to
 * offsets[2 * i + 2].  What lies behind them in both arrays is undefined.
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
 * As kiln_cursor_next (or kiln_cursor_prev) and kiln_cursor_item, again and again, until the
 * entries or their bytes are full or the cursor's bounds are reached; values may have any size.
 * KILN_OK: there is at least one entry, and the cursor is at the last of them.  Fewer than were
 * wanted do not mean the end: that is KILN_NOTFOUND, with no entry and the cursor unpositioned.  An
 * error that is met behind the first entry is left to the next call.
 * errors: KILN_TRUNCATED (not even the first entry fits), KILN_STATE (KILN_ENTRIES_HERE without an
 * item), KILN_INVALID, and those of a step.  The cursor is where it was.
 */
KILN_API kiln_status kiln_cursor_next_many(kiln_cursor *cursor, kiln_entries *entries_inout);
KILN_API kiln_status kiln_cursor_prev_many(kiln_cursor *cursor, kiln_entries *entries_inout);

/* Values, copied into memory of the caller in an order that kiln chooses.  That of key i is the
 * bytes from offsets[2 * i] up to offsets[2 * i + 1]; of an absent key both are KILN_ABSENT. */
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

/* kiln_get_many for languages in which a callback is dear.  The keys must not lie in the buffer.
 * errors: KILN_TRUNCATED, KILN_INVALID, and those of kiln_get_many; what the arrays hold means
 * nothing then. */
KILN_API kiln_status kiln_get_many_into(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                        size_t count, kiln_values *values_inout);

/* ---- ranges ---------------------------------------------------------------------------------- */

/*
 * Remove every key of a range: all of them, or after an error none.  *deleted_out (may be NULL) is
 * their exact number; a range without keys is no error.  The log gets one operation.  Only the
 * pages at the two ends are changed; those between are given up whole, and are used again once no
 * reader and no checkpoint needs them.  Each of them is looked at once, so what is not in the cache
 * is read, but for the bytes of large values.  Of a leaf the header is enough, unless the
 * collection has ever had a large value.  It works on a full disk, as kiln_delete does, which is
 * cheaper for a few keys.
 * errors: KILN_INVALID (a bound is too long, or low is above high), KILN_NOTFOUND (no such
 * collection), KILN_READONLY, KILN_STATE, KILN_NOMEM, KILN_NOSPACE, KILN_IO, KILN_CORRUPT.
 */
KILN_API kiln_status kiln_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                       const kiln_slice *high, uint64_t *deleted_out);

/*
 * Keys that part a range into points->capacity + 1 pieces with about as many keys each, for workers
 * that share it: [low, point 0), [point 0, point 1) ... [last point, high).  They are keys of the
 * collection, in ascending order, with empty values; there are fewer, or none, only where the range
 * has too few keys.  It reads up to 16 pages of a level for each piece, and takes the pages below
 * for equally full: over items of very different sizes the pieces are alike in bytes, not in keys.
 * capacity is at most KILN_POINTS_MAX, which is 65,535; no flag has an effect.
 * errors: KILN_TRUNCATED (bytes_needed is that of all points), KILN_INVALID (also for bounds as
 * above), and those of a read.
 */
KILN_API kiln_status kiln_range_split(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                      const kiln_slice *high, kiln_entries *points_inout);
#define KILN_POINTS_MAX 65535

/* ---- a new value of the old one -------------------------------------------------------------- */

/*
 * Put bytes behind a value, which is made when the key is absent; *size_out (may be NULL) is its
 * new size.  Or put them over the value from `offset` on, which is at most its size; what reaches
 * beyond its end makes it longer.  No bytes (or NULL) leave a value as it is.
 * Either costs a put of the result, but for the log and for memory: of a large value (kiln_get) the
 * log gets only the new bytes, if these are 256 KiB at most, and it is never in memory as a whole.
 * Its pages are all written anew, since older snapshots keep the old ones.  So appending again and
 * again costs the square of the size: what grows for long is better kept as pieces of some
 * kilobytes, under keys that end with their number.
 * errors: KILN_NOTFOUND (overwrite: no such key), KILN_INVALID (offset), KILN_TOOBIG (the result
 * would exceed KILN_VALUE_MAX), and those of kiln_put.
 */
KILN_API kiln_status kiln_value_append(kiln_txn *txn, kiln_coll coll, const void *key,
                                       size_t key_size, const kiln_slice *bytes,
                                       uint64_t *size_out);
KILN_API kiln_status kiln_value_overwrite(kiln_txn *txn, kiln_coll coll, const void *key,
                                          size_t key_size, uint64_t offset,
                                          const kiln_slice *bytes);

/*
 * If the key has the value `expected`, it gets the value `desired`.  For both NULL, or NULL data,
 * stands for an absent key; an empty value has data.  So a change can be prepared from what a read
 * transaction has seen, and made later if nobody came between.
 * errors: KILN_CONFLICT (it has another value, which stays), and those of kiln_put.
 */
KILN_API kiln_status kiln_compare_swap(kiln_txn *txn, kiln_coll coll, const void *key,
                                       size_t key_size, const kiln_slice *expected,
                                       const kiln_slice *desired);

/*
 * Read, change and put a value with one search of the tree.  `merge` is called once, with a copy of
 * the value in *value_inout (NULL data: the key is absent), which it may change where it is.  It
 * leaves the new value there, which must be readable until kiln_merge returns (NULL data and size
 * 0: the key is to be absent), and returns 0.  It may read the transaction and no more (kiln.h,
 * functions of the program).  The log gets the result, so a recovery needs no function.
 * errors: KILN_CANCELED (it returned something else), KILN_TOOBIG (the old value has more than
 * KILN_LENT_VALUE_MAX bytes), and those of kiln_put.
 */
KILN_API kiln_status kiln_merge(kiln_txn *txn, kiln_coll coll, const void *key, size_t key_size,
                                int (*merge)(void *context, kiln_slice *value_inout),
                                void *context);

/*
 * Add to a counter: a value of 8 bytes, a signed number with its lowest byte first.  An absent key
 * counts as 0.  *sum_out (may be NULL) is the new number.
 * errors: KILN_CONSTRAINT (the value has another size), KILN_TOOBIG (the sum does not fit), and
 * those of kiln_put.
 */
KILN_API kiln_status kiln_counter_add(kiln_txn *txn, kiln_coll coll, const void *key,
                                      size_t key_size, int64_t delta, int64_t *sum_out);

/* ---- names ----------------------------------------------------------------------------------- */

/*
 * Give a collection another name; its number, keys and cursors stay, and the old name is free.  The
 * name that it has already is no error.
 * errors: KILN_EXISTS (another collection has the name), KILN_INVALID (it is no name for one), and
 * those of kiln_put.
 */
KILN_API kiln_status kiln_coll_rename(kiln_txn *txn, kiln_coll coll, const char *name);

#ifdef __cplusplus
}
#endif

#endif
