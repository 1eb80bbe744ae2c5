/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_ranges.h -- ranges of indexes, cursors in both directions, pages of a list, counts.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_RANGES_H
#define KILN_RANGES_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- ranges of an index ---------------------------------------------------------------------- */

enum { /* kiln_index_range.flags */
    KILN_LOW_EXCLUSIVE = 1, /* entries equal to low are left out */
    KILN_HIGH_EXCLUSIVE = 2
};

/*
 * Which entries of an index are meant; all conditions that are given hold together.  Values are
 * items with type and value; type 0 is "no value", which is below all values.  In an index of
 * (city, born, name):
 *
 *      city = Oslo and 1990 <= born <= 1995        equal {Oslo}, low {1990}, high {1995}
 *      city begins with "Os"                       prefix "Os"
 *      (city, born) > (Oslo, 1990)                 low {Oslo, 1990}, KILN_LOW_EXCLUSIVE
 *
 * low, high and prefix concern the part behind the equal ones.  Low is the smaller value, also of a
 * descending part.  A bound of several values goes on with the next parts, as a row value does in
 * SQL; these must all be ascending or all descending.  Entries without a value in the part are left
 * out by a prefix, and by a high that has no low; a low of type 0 lets them in.
 *
 * Texts are compared in whole, also those too long for a key (see kiln_index_define).  Of these
 * the ones that begin alike come one after the other, in an order that is fixed but not theirs.
 */
typedef struct kiln_index_range {
    size_t size;
    const kiln_item *equal; /* equal_count values of the leading parts */
    const kiln_item *low;   /* low_count values; none: no lower bound */
    const kiln_item *high;  /* high_count values; none: no upper bound */
    uint32_t equal_count;
    uint32_t low_count;
    uint32_t high_count;
    uint32_t flags;
    kiln_slice prefix;      /* a text or bytes part begins with these bytes; data NULL: with any */
} kiln_index_range;
#define KILN_INDEX_RANGE_INIT {.size = sizeof(kiln_index_range)}
static inline void kiln_index_range_init(kiln_index_range *range) { KILN_SIZED(range); }

/*
 * Open a cursor on a range, or aim an open one at another range of its index, which is cheaper.
 * range NULL: all entries.  The values are copied, and may be borrowed from the cursor itself.  The
 * cursor has no place then.  Close it with kiln_index_cursor_close.
 * errors: KILN_INVALID (more values than parts, a value of another type than its part, a prefix of
 * a part that is no text or bytes, a bound over parts of both directions), KILN_NOTFOUND (no such
 * index), KILN_STATE (it is not ready), KILN_NOMEM.
 */
KILN_API kiln_status kiln_index_cursor_open_range(kiln_txn *txn, kiln_index index,
                                                  const kiln_index_range *range,
                                                  kiln_index_cursor **cursor_out);
KILN_API kiln_status kiln_index_cursor_aim(kiln_index_cursor *cursor,
                                           const kiln_index_range *range);

/*
 * The place of a cursor, of an index or of records, is the entry that it gave last, or a gap
 * between two entries.  Next gives the first entry behind the place and prev the last one before
 * it; without a place they give the first and the last of all.  A move that finds nothing is
 * KILN_NOTFOUND and leaves the cursor in the gap at that end, so that the opposite move gives the
 * entry at the end; first and last leave it without a place then.  A move that fails otherwise
 * leaves the place as it was.  A place outlives changes, rollbacks and kiln_txn_renew, also when
 * its entry goes.  The out-parameters are those of kiln_index_cursor_next.
 */
KILN_API kiln_status kiln_index_cursor_prev(kiln_index_cursor *cursor, uint64_t *id_out,
                                            kiln_container *container_out, kiln_item *values_out,
                                            uint32_t value_max);
KILN_API kiln_status kiln_index_cursor_first(kiln_index_cursor *cursor, uint64_t *id_out,
                                             kiln_container *container_out, kiln_item *values_out,
                                             uint32_t value_max);
KILN_API kiln_status kiln_index_cursor_last(kiln_index_cursor *cursor, uint64_t *id_out,
                                            kiln_container *container_out, kiln_item *values_out,
                                            uint32_t value_max);

enum { /* flags of a seek */
    KILN_SEEK_BEFORE = 0, /* next gives the first of what is sought, or what follows it */
    KILN_SEEK_BEHIND = 1  /* prev gives the last of what is sought, or what precedes it */
};
/* To the gap before or behind the entries that have these values in their leading parts, or where
 * they would be, in the order of the index.  It reads nothing, and the range stays in force.
 * errors: KILN_INVALID (as of a range), KILN_NOMEM. */
KILN_API kiln_status kiln_index_cursor_seek(kiln_index_cursor *cursor, const kiln_item *values,
                                            uint32_t value_count, uint32_t flags);

/*
 * Pages of a list: the cursor's place as bytes, with which any cursor of the same index goes on
 * from there, in another transaction or process too, at the cost of one search.  The bytes hold the
 * values of the entry, not encrypted, and not the range: whatever bytes resume is given, the cursor
 * stays within its own range.
 * errors: KILN_TRUNCATED (*size_out is what is needed); of resume KILN_INVALID (the bytes are no
 * position, or one of another index).
 */
#define KILN_INDEX_POSITION_MAX 1040 /* bytes */
KILN_API kiln_status kiln_index_cursor_position(kiln_index_cursor *cursor, void *buffer,
                                                size_t buffer_size, size_t *size_out);
KILN_API kiln_status kiln_index_cursor_resume(kiln_index_cursor *cursor, const void *position,
                                              size_t position_size);

/* Where a batch of entries goes.  The arrays are the caller's, and each may be NULL. */
typedef struct kiln_index_entries {
    size_t size;
    size_t capacity;             /* entries, at least 1 */
    uint64_t *ids;               /* [capacity] */
    kiln_container *containers;  /* [capacity] */
    kiln_record *const *records; /* [capacity], each of kiln_record_new: the entries' records */
    kiln_item *values;           /* [capacity][value_count]: the values of the leading parts */
    uint32_t value_count;        /* up to KILN_INDEX_PARTS_MAX */
    uint32_t reserved;           /* zero */
} kiln_index_entries;
#define KILN_INDEX_ENTRIES_INIT {.size = sizeof(kiln_index_entries)}
static inline void kiln_index_entries_init(kiln_index_entries *entries) { KILN_SIZED(entries); }
/*
 * As `capacity` calls of next, or of prev; *count_out is less only at the end of the range, and
 * KILN_NOTFOUND when it is 0.  Records are fetched as by kiln_record_get_many.  Texts among the
 * values are borrowed until the cursor's next call.  After an error the place is what it was before
 * the call, and what the arrays hold means nothing.
 */
KILN_API kiln_status kiln_index_cursor_next_many(kiln_index_cursor *cursor,
                                                 const kiln_index_entries *entries,
                                                 size_t *count_out);
KILN_API kiln_status kiln_index_cursor_prev_many(kiln_index_cursor *cursor,
                                                 const kiln_index_entries *entries,
                                                 size_t *count_out);

/* ---- counts ---------------------------------------------------------------------------------- */

/* The exact number of keys of a collection in [*low, *high); NULL, or NULL data: an open end.  It
 * adds up the counts of the leaves inside the range, or of those outside where they are fewer, and
 * looks at no key between the ends.  errors: KILN_INVALID (a bound above KILN_KEY_MAX bytes). */
KILN_API kiln_status kiln_range_count(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                      const kiln_slice *high, uint64_t *count_out);
/*
 * The entries in a range of an index (NULL: all): exactly, as kiln_range_count, or estimated by two
 * searches, as kiln_range_estimate.  Where the range has a text too long for a key, the count reads
 * the records whose texts begin alike, and the estimate takes them all for inside.
 * errors: as kiln_index_cursor_open_range.
 */
KILN_API kiln_status kiln_index_range_count(kiln_txn *txn, kiln_index index,
                                            const kiln_index_range *range, uint64_t *count_out);
KILN_API kiln_status kiln_index_range_estimate(kiln_txn *txn, kiln_index index,
                                               const kiln_index_range *range, uint64_t *count_out);

/* ---- records --------------------------------------------------------------------------------- */

/* Moves with the rules of a place above, and the out-parameters of kiln_record_cursor_next.  A
 * cursor opened with id_first 0 has no place, any other is in the gap before that id.  Seek goes to
 * the gap before or behind an id, whether a record has it or not. */
KILN_API kiln_status kiln_record_cursor_prev(kiln_record_cursor *cursor, uint64_t *id_out,
                                             kiln_record *record);
KILN_API kiln_status kiln_record_cursor_first(kiln_record_cursor *cursor, uint64_t *id_out,
                                              kiln_record *record);
KILN_API kiln_status kiln_record_cursor_last(kiln_record_cursor *cursor, uint64_t *id_out,
                                             kiln_record *record);
KILN_API kiln_status kiln_record_cursor_seek(kiln_record_cursor *cursor, uint64_t id,
                                             uint32_t flags);

/*
 * Read the record with ids[i] into records[i], for i below count; ids are in any order, and may
 * repeat.  Their searches overlap, in memory and on the device, so that this costs far less than
 * gets one by one.  found_out[count] tells which ids have a record, the others' are left empty;
 * where it is NULL an id without a record is KILN_NOTFOUND.  After an error all records are empty.
 */
KILN_API kiln_status kiln_record_get_many(kiln_txn *txn, kiln_container container,
                                          const uint64_t *ids, size_t count,
                                          kiln_record *const *records, bool *found_out);

#ifdef __cplusplus
}
#endif

#endif
