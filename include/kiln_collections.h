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
/* The same as KILN_ENTRIES_INIT, for C++ and bindings. */
KILN_API void kiln_entries_init(kiln_entries *entries);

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

/* ---- ranges ---------------------------------------------------------------------------------- */

/*
 * Remove every key of a range: all of them, or after an error none.  *deleted_out (may be NULL) is
 * their exact number; a range without keys is no error.  The log gets one operation.  Only the
 * pages at the two ends are changed; those between are given up whole, and are used again once no
 * reader and no checkpoint needs them.  Each of them is looked at once, for its count and its large
 * values, so what is not in the cache is read; the large values themselves are not.  It works on a
 * full disk, as kiln_delete does.  For a few keys kiln_delete is cheaper.
 * errors: KILN_INVALID (a bound is too long, or low is above high), KILN_NOTFOUND (no such
 * collection), KILN_READONLY, KILN_STATE, KILN_NOMEM, KILN_NOSPACE, KILN_IO, KILN_CORRUPT.
 */
KILN_API kiln_status kiln_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                       const kiln_slice *high, uint64_t *deleted_out);

#ifdef __cplusplus
}
#endif

#endif
