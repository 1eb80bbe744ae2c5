/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_records.h -- records, schema and indexes of a kiln database.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 *
 * A *container* holds records, each with a 64-bit id that is at least 1.  A record is an ordered
 * tree of typed fields.  A field may occur several times, and groups of fields nest.  An *item* is
 * one occurrence of a field, with its type, value and depth.
 */
#ifndef KILN_RECORDS_H
#define KILN_RECORDS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- types ----------------------------------------------------------------------------------- */

typedef uint32_t kiln_field;     /* number of a field in the dictionary, 1..  */
typedef uint32_t kiln_container; /* number of a container */
typedef uint32_t kiln_index;     /* number of an index */

typedef enum kiln_type {
    KILN_TEXT = 1, /* UTF-8, checked */
    KILN_INT = 2,  /* signed 64 bits */
    KILN_DOUBLE = 3,
    KILN_BOOL = 4,
    KILN_BYTES = 5,
    KILN_DATETIME = 6, /* signed microseconds since 1970-01-01 UTC */
    KILN_GROUP = 7,
    KILN_ANY = 8 /* of a field, never of a value: each occurrence has its own type */
} kiln_type;

/*
 * Indexes and queries order the values of a KILN_ANY field like this: numbers, texts, bytes,
 * booleans, date-times, groups.  Integers and doubles compare by their exact values, so 1 equals
 * 1.0, also in a unique index.  All groups sort alike, and none conflicts in a unique index.  A
 * path may lead through such a field, and a transform applies only to its texts.  An index cursor
 * returns a whole double as an integer; records and queries return the stored type.
 */

#define KILN_NAME_MAX 255          /* bytes of a field, container or index name */
#define KILN_RECORD_DEPTH_MAX 32   /* nesting of groups */
#define KILN_INDEX_PARTS_MAX 16

/* ---- records in memory ----------------------------------------------------------------------- */

typedef struct kiln_record kiln_record;

/* Allocate an empty record, free one, or remove its fields for reuse.  The caller owns the record,
 * which is not tied to a database.  Freeing NULL does nothing. */
KILN_API kiln_status kiln_record_new(kiln_record **record_out);
KILN_API void kiln_record_free(kiln_record *record);
KILN_API void kiln_record_clear(kiln_record *record);

/*
 * Append a field to the innermost open group, or to the record itself if no group is open.  The
 * value is copied.
 *
 * Returns:
 *   KILN_INVALID  field is 0, or the text is not UTF-8.
 *   KILN_TOOBIG   The record would exceed 1 GiB or 2^24 items.
 */
KILN_API kiln_status kiln_record_text(kiln_record *record, kiln_field field, const char *text,
                                      size_t text_size);
KILN_API kiln_status kiln_record_int(kiln_record *record, kiln_field field, int64_t value);
KILN_API kiln_status kiln_record_double(kiln_record *record, kiln_field field, double value);
KILN_API kiln_status kiln_record_bool(kiln_record *record, kiln_field field, bool value);
KILN_API kiln_status kiln_record_bytes(kiln_record *record, kiln_field field, const void *data,
                                       size_t data_size);
KILN_API kiln_status kiln_record_datetime(kiln_record *record, kiln_field field,
                                          int64_t microseconds);

/*
 * Open a group, or close the innermost open one.
 *
 * Returns:
 *   KILN_TOOBIG  Groups are nested too deeply.
 *   KILN_STATE   There is no open group to close.
 */
KILN_API kiln_status kiln_record_group_begin(kiln_record *record, kiln_field field);
KILN_API kiln_status kiln_record_group_end(kiln_record *record);

typedef struct kiln_item {
    kiln_field field;
    kiln_type type;
    uint32_t depth;  /* 0: top level */
    int64_t integer; /* KILN_INT, KILN_DATETIME, KILN_BOOL (0 or 1) */
    double real;     /* KILN_DOUBLE */
    kiln_slice data; /* KILN_TEXT, KILN_BYTES: borrowed from the record */
    uint64_t reserved[2]; /* ignored, and not always written */
} kiln_item;
typedef struct kiln_walk {
    const kiln_record *record;
    size_t position; /* private */
    uint32_t depth;  /* private */
    size_t ends[KILN_RECORD_DEPTH_MAX]; /* private */
    uint64_t reserved[4];               /* private */
} kiln_walk;

/*
 * Iterate over all items of a record, depth first.  The record must not be changed or freed during
 * the iteration.  Texts and bytes are borrowed from it.
 *
 * Returns:
 *   KILN_NOTFOUND  There are no more items.
 */
KILN_API void kiln_walk_begin(kiln_walk *walk, const kiln_record *record);
KILN_API kiln_status kiln_walk_next(kiln_walk *walk, kiln_item *item_out);

/*
 * Return one occurrence of a top-level field.  Its text or bytes are borrowed from the record.
 *
 *  - `nth`: the occurrence, counted from 0.
 *
 * Returns:
 *   KILN_NOTFOUND  The record has no such occurrence.
 */
KILN_API kiln_status kiln_record_find(const kiln_record *record, kiln_field field, uint32_t nth,
                                      kiln_item *item_out);

/* ---- the dictionary -------------------------------------------------------------------------- */

/*
 * The dictionary is the database's schema.  It maps the names of fields, containers and indexes to
 * the numbers that all other functions take.  A name is 1 to 255 bytes of UTF-8 without control
 * characters.  Repeating a definition succeeds and returns the same number, so a program can define
 * its schema at every start.
 *
 * Numbers are not reused.  A number taken by an aborted or rolled-back definition stays reserved
 * until the database is closed.  A database skips at most 65,536 such field numbers in its
 * lifetime, and reuses further ones.
 *
 * A call on a dropped container or index returns KILN_NOTFOUND, just as for a missing record.  To
 * distinguish the two, call kiln_container_name or kiln_index_name; see kiln_dictionary(3).
 */

/*
 * Define a field that all containers share.  For a field that is local to one container, see
 * kiln_schema(3).
 *
 * Returns:
 *   KILN_EXISTS   The field exists with another type.
 *   KILN_INVALID  The name or the type is invalid.
 */
KILN_API kiln_status kiln_field_define(kiln_txn *txn, const char *name, kiln_type type,
                                       kiln_field *field_out);

/*
 * Look up a shared field by name, or copy a field's NUL-terminated name into buffer.
 *
 * Returns:
 *   KILN_NOTFOUND   The field does not exist.
 *   KILN_TRUNCATED  The buffer is too small.
 */
KILN_API kiln_status kiln_field_find(kiln_txn *txn, const char *name, kiln_field *field_out,
                                     kiln_type *type_out);
KILN_API kiln_status kiln_field_name(kiln_txn *txn, kiln_field field, char *buffer,
                                     size_t buffer_size);

/*
 * Define a container, look one up by name, or drop one.  A drop deletes its records, indexes and
 * SQL definitions, and removes its entries from indexes that cover all containers.
 *
 * Returns:
 *   KILN_NOTFOUND  The container does not exist.      KILN_EXISTS  A SQL view has the name.
 *   KILN_INVALID   The name is invalid.               KILN_STATE   A foreign key refers to it.
 */
KILN_API kiln_status kiln_container_define(kiln_txn *txn, const char *name,
                                           kiln_container *container_out);
KILN_API kiln_status kiln_container_find(kiln_txn *txn, const char *name,
                                         kiln_container *container_out);
KILN_API kiln_status kiln_container_drop(kiln_txn *txn, kiln_container container);

enum { /* flags of an index part; a text part may also have one transform (kiln_transforms.h) */
    KILN_DESCENDING = 1,
    KILN_REQUIRED = 2 /* a record without this field is KILN_CONSTRAINT */
};
enum { /* flags of an index */
    KILN_UNIQUE = 1, /* KILN_EXISTS when two records have the same values in all parts; as in SQL,
                        an entry with a missing value conflicts with none */
    KILN_BACKGROUND = 2 /* build it in the background, after the commit (kiln_schema.h) */
};
typedef struct kiln_index_part {
    kiln_field field;        /* a top-level field, or a path below */
    const kiln_field *path;  /* groups from the top level down to the field's parent; may be NULL */
    uint32_t path_count;
    uint32_t flags;
    uint64_t reserved[3];    /* set to zero */
} kiln_index_part;
typedef struct kiln_index_options {
    size_t size;
    const char *name;
    kiln_container container; /* 0: all containers */
    const kiln_index_part *parts;
    uint32_t part_count;
    uint32_t flags;
} kiln_index_options;
#define KILN_INDEX_OPTIONS_INIT {.size = sizeof(kiln_index_options)}
static inline void kiln_index_options_init(kiln_index_options *options) { KILN_SIZED(options); }

/*
 * Define an index.  If the container has records, the index is built inside this transaction.  If
 * those records violate it, the index is not defined and the transaction stays usable.  An index
 * has 1 to KILN_INDEX_PARTS_MAX parts.  Text parts may have the transforms of kiln_transforms.h:
 * folding, collation, words and trigrams.
 *
 * A record gets one entry for each combination of its values in the index's parts, even values from
 * different occurrences of a group.  A missing value sorts first.  A record with no value in any
 * part gets no entry.
 *
 * Text sorts bytewise.  Only the start of a long text determines its order: 1,005 bytes in an index
 * of one text, 497 bytes each in an index of two, and 243 in an index of four.  Searches and
 * uniqueness still compare the entire text.
 *
 * Returns:
 *   KILN_EXISTS      The name has a different definition, or existing records violate KILN_UNIQUE.
 *   KILN_CONSTRAINT  An existing record lacks a required field.
 *   KILN_TOOBIG      A record would get more than 100,000 entries.
 */
KILN_API kiln_status kiln_index_define(kiln_txn *txn, const kiln_index_options *options,
                                       kiln_index *index_out);

/*
 * Look up an index by name, or drop one.  KILN_STATE: expiry or a SQL definition needs the index.
 *
 * Returns:
 *   KILN_NOTFOUND  The index does not exist.
 */
KILN_API kiln_status kiln_index_find(kiln_txn *txn, const char *name, kiln_index *index_out);
KILN_API kiln_status kiln_index_drop(kiln_txn *txn, kiln_index index);

/* ---- stored records -------------------------------------------------------------------------- */

/*
 * Indexes are maintained in the same transaction as their records.  kiln buffers index changes and
 * applies them in sorted batches, at the latest when the index is read or the transaction commits.
 *
 * A write to a table of SQL also obeys its defaults, constraints and triggers.  It returns
 * KILN_CONSTRAINT if it breaks one, or if it needs libkiln-sql and the program lacks that.
 *
 * Uniqueness is a deferred constraint, checked at commit.  Until then records may have duplicate
 * values, for example while two of them swap values.  Reads of the index see those duplicates.  A
 * commit that would leave one returns KILN_EXISTS, and commits nothing.
 */

/*
 * Add a record to a container.  Fields that it lacks get the container's defaults; see
 * kiln_edit(3).
 *
 * An automatic id is one more than the highest id that the container has ever used, whether
 * automatic or not.  It is not reused after a delete or a rollback.  An id that was never committed
 * stays reserved only until the database is closed.
 *
 *  - `id_inout`: the id to use, or 0 to receive an automatic one.
 *
 * Returns:
 *   KILN_EXISTS      The id is taken.
 *   KILN_CONSTRAINT  A field is undefined, a value has the wrong type, or a required field is
 *                    missing.
 *   KILN_STATE       A group of the record is still open.
 *   KILN_TOOBIG      The record would get more than 100,000 entries in an index.
 *   KILN_NOSPACE     Id 2^64-1 has been used, so the container has permanently run out of automatic
 *                    ids.
 */
KILN_API kiln_status kiln_record_add(kiln_txn *txn, kiln_container container,
                                     const kiln_record *record, uint64_t *id_inout);

/*
 * Replace a stored record.
 *
 * Returns:
 *   KILN_NOTFOUND  The record does not exist.
 *
 * KILN_CONSTRAINT, KILN_STATE and KILN_TOOBIG are as for kiln_record_add.
 */
KILN_API kiln_status kiln_record_update(kiln_txn *txn, kiln_container container, uint64_t id,
                                        const kiln_record *record);

/*
 * Delete a stored record, or copy it into the caller's record.
 *
 * Returns:
 *   KILN_NOTFOUND  The record does not exist.
 */
KILN_API kiln_status kiln_record_delete(kiln_txn *txn, kiln_container container, uint64_t id);
KILN_API kiln_status kiln_record_get(kiln_txn *txn, kiln_container container, uint64_t id,
                                     kiln_record *record);

/*
 * Load records into the cache before reading, updating or deleting them one by one.  The missing
 * pages are read together, which is much faster than reading them on demand.
 *
 * One call fills at most a sixteenth of the cache, plus another sixteenth for records larger than a
 * quarter of a page.  Pass a few hundred to a few thousand ids at a time.  An index cursor
 * prefetches automatically while the program reads the records of more than a third of its entries.
 *
 *  - `ids`: the ids, in any order.  Those without a record are ignored.
 */
KILN_API kiln_status kiln_record_prefetch(kiln_txn *txn, kiln_container container,
                                          const uint64_t *ids, size_t count);

/*
 * Apply the buffered index changes and check unique indexes and deferred foreign keys now.
 *
 * After a violation the transaction keeps all its changes and can fix the duplicates.  Every later
 * check examines the unresolved duplicates again.  To test records one at a time, roll each
 * rejected record back to a savepoint.
 *
 * Changes that could not be applied, for lack of memory or space or because of an I/O error, stay
 * buffered.  The flush or index read that failed can be retried, and the commit applies them in any
 * case.
 *
 * Returns:
 *   KILN_EXISTS  A unique index has a duplicate.   KILN_CONSTRAINT  A foreign key has no parent.
 */
KILN_API kiln_status kiln_records_flush(kiln_txn *txn);

/* Return the exact number of records in a container, or of entries in an index. */
KILN_API kiln_status kiln_container_count(kiln_txn *txn, kiln_container container,
                                          uint64_t *count_out);
KILN_API kiln_status kiln_index_count(kiln_txn *txn, kiln_index index, uint64_t *count_out);

/* ---- cursors --------------------------------------------------------------------------------- */

/*
 * For record and index cursors, reaching the end is not final.  A later call returns anything that
 * has since been added after the last result.  If a call fails with another error, the next call
 * tries the same entry again.  Like other cursors, these are freed when their transaction ends.
 * kiln_ranges(3) describes ranges, seeks and backward moves.
 */
typedef struct kiln_record_cursor kiln_record_cursor;

/*
 * Iterate over a container's records in order of id.  Each step copies a record into the caller's
 * record.
 *
 *  - `id_first`: the lowest id to return.
 *
 * Returns:
 *   KILN_NOTFOUND  There are no more records.
 */
KILN_API kiln_status kiln_record_cursor_open(kiln_txn *txn, kiln_container container,
                                             uint64_t id_first, kiln_record_cursor **cursor_out);
KILN_API kiln_status kiln_record_cursor_next(kiln_record_cursor *cursor, uint64_t *id_out,
                                             kiln_record *record);
KILN_API void kiln_record_cursor_close(kiln_record_cursor *cursor);

typedef struct kiln_index_cursor kiln_index_cursor;

/*
 * Iterate over the entries of an index in index order.  The cursor sees the transaction's own
 * changes.  A loop that increases each indexed value it finds will therefore find the same records
 * again.
 *
 *  - `values`: one item for each of the first value_count parts.  Only entries equal to them are
 *    returned.  An item of type 0 matches a missing value.  A count of 0 selects all entries.
 *  - `id_out`, `container_out`: receive the record's id and container.  Either may be NULL.
 *  - `values_out`: receives up to value_max values of the entry, borrowed until the cursor's next
 *    call.  A missing value has type 0.  May be NULL.
 *
 * Returns:
 *   KILN_NOTFOUND  There are no more entries.
 */
KILN_API kiln_status kiln_index_cursor_open(kiln_txn *txn, kiln_index index,
                                            const kiln_item *values, uint32_t value_count,
                                            kiln_index_cursor **cursor_out);
KILN_API kiln_status kiln_index_cursor_next(kiln_index_cursor *cursor, uint64_t *id_out,
                                            kiln_container *container_out, kiln_item *values_out,
                                            uint32_t value_max);
KILN_API void kiln_index_cursor_close(kiln_index_cursor *cursor);

#ifdef __cplusplus
}
#endif

#include "kiln_transforms.h" /* transforms of index parts: folding, collation, words and trigrams */

#endif
