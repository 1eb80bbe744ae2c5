/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_records.h -- records, their dictionary and indexes.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_RECORDS_H
#define KILN_RECORDS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- records: containers, dictionary, indexes ------------------------------------------------ */

/*
 * A container is a collection of records with 64-bit ids.  A record is an ordered tree of typed
 * fields; a field may occur several times, and groups nest.  Names and types of fields live in the
 * database's dictionary.  kiln_field_define creates a field that all containers share; a container
 * can have a local field of the same name and another type (kiln_container_field_define).
 */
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

/* A record in memory; reusable. */
typedef struct kiln_record kiln_record;
KILN_API kiln_status kiln_record_new(kiln_record **record_out);
KILN_API void kiln_record_free(kiln_record *record); /* NULL is fine */
KILN_API void kiln_record_clear(kiln_record *record);

/* Append a field to the innermost open group (the record itself at first). */
KILN_API kiln_status kiln_record_text(kiln_record *record, kiln_field field, const char *text,
                                      size_t text_size);
KILN_API kiln_status kiln_record_int(kiln_record *record, kiln_field field, int64_t value);
KILN_API kiln_status kiln_record_double(kiln_record *record, kiln_field field, double value);
KILN_API kiln_status kiln_record_bool(kiln_record *record, kiln_field field, bool value);
KILN_API kiln_status kiln_record_bytes(kiln_record *record, kiln_field field, const void *data,
                                       size_t data_size);
KILN_API kiln_status kiln_record_datetime(kiln_record *record, kiln_field field,
                                          int64_t microseconds);
KILN_API kiln_status kiln_record_group_begin(kiln_record *record, kiln_field field);
KILN_API kiln_status kiln_record_group_end(kiln_record *record);

/* Walk over a record's fields.  `record` must outlive the walk unchanged. */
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
KILN_API void kiln_walk_begin(kiln_walk *walk, const kiln_record *record);
KILN_API kiln_status kiln_walk_next(kiln_walk *walk, kiln_item *item_out); /* KILN_NOTFOUND: end */
/* The first (nth = 0) or a later occurrence of a top-level field. */
KILN_API kiln_status kiln_record_find(const kiln_record *record, kiln_field field, uint32_t nth,
                                      kiln_item *item_out);

/* Dictionary.  Defining again with the same meaning is KILN_OK and gives the same number; with
 * another it is KILN_EXISTS.  Numbers of fields, containers and indexes, and ids of records that
 * kiln chooses, are given once: no other one gets them, also when they were taken by a transaction
 * that was aborted or rolled back (which is forgotten when the database is closed).  Of fields, a
 * database leaves out 65,536 such numbers in its life, and gives further ones again: a program that
 * aborts definitions by the ten thousand keeps no numbers from them.
 * Calls with the number of a container or index that is gone are KILN_NOTFOUND, as for an absent
 * record or at a cursor's end; kiln_container_name and kiln_index_name are so only for one that is
 * gone.  When to ask is as with collections (kiln_coll). */
KILN_API kiln_status kiln_field_define(kiln_txn *txn, const char *name, kiln_type type,
                                       kiln_field *field_out);
KILN_API kiln_status kiln_field_find(kiln_txn *txn, const char *name, kiln_field *field_out,
                                     kiln_type *type_out);
KILN_API kiln_status kiln_field_name(kiln_txn *txn, kiln_field field, char *buffer,
                                     size_t buffer_size);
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
    KILN_BACKGROUND = 2 /* of the definition alone: it is built behind the commit (kiln_schema.h) */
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
/* Define an index and, when the container has records, build it inside this transaction.  A record
 * gets an entry for each combination of its values, also of two that are in different groups of one
 * name (the article of one order line with the price of another); a record with no value for any
 * part gets none (a missing value of some parts counts as below all values).  Texts sort by their
 * bytes; of a text too long for a key (1,005 bytes in an index of one text, 497 each of two, 243 of
 * four) the beginning alone decides the order, while KILN_UNIQUE and searches compare all of it.
 * When the records that are there do not allow the index (KILN_EXISTS, KILN_CONSTRAINT), it is not
 * defined and the transaction goes on. */
KILN_API kiln_status kiln_index_define(kiln_txn *txn, const kiln_index_options *options,
                                       kiln_index *index_out);
KILN_API kiln_status kiln_index_find(kiln_txn *txn, const char *name, kiln_index *index_out);
KILN_API kiln_status kiln_index_drop(kiln_txn *txn, kiln_index index);

/*
 * Records.  Indexes are kept up to date inside the transaction: index changes are gathered and
 * applied in sorted batches, at the latest at commit or at the next read of the index.
 *
 * Unique indexes are judged by the commit, on what the transaction ends with: on the way records
 * may pass through each other's values, and reads of the index see them.  A commit that would leave
 * two records with the same values is KILN_EXISTS and commits nothing.  kiln_records_flush applies
 * and judges now: after its KILN_EXISTS the transaction goes on, with all changes, and may mend
 * them; each later judgement looks at what is in doubt anew, so who tests record after record
 * rolls back those that are refused, to a savepoint.
 * What could not be applied (memory, room, I/O) stays gathered: the read or flush that met the
 * error may be made again, and the commit applies it at the latest.
 *
 * add: *id_inout 0: the container's next id is chosen and returned; else KILN_EXISTS if it is
 *   taken.  Ids start at 1; one that was chosen by kiln is not chosen again, also when its record
 *   is deleted or rolled back (see Dictionary).  kiln chooses the one above the highest that a
 *   record ever had, whoever chose that: behind 2^64-1 it is KILN_NOSPACE, for good.
 *   Fields that the record lacks get the container's defaults (kiln_edit.h).
 * errors of add and update: KILN_CONSTRAINT (a field that the dictionary does not know, another
 *   type than its own, a required field missing), KILN_STATE (a group of the record is open).
 */
KILN_API kiln_status kiln_record_add(kiln_txn *txn, kiln_container container,
                                     const kiln_record *record, uint64_t *id_inout);
KILN_API kiln_status kiln_record_update(kiln_txn *txn, kiln_container container, uint64_t id,
                                        const kiln_record *record);
KILN_API kiln_status kiln_record_delete(kiln_txn *txn, kiln_container container, uint64_t id);
KILN_API kiln_status kiln_record_get(kiln_txn *txn, kiln_container container, uint64_t id,
                                     kiln_record *record);
/* The records with these ids are going to be read, updated or deleted one by one: what of them is
 * not in the cache is read now, and together, which takes a small part of the time.  In any order;
 * ids without a record are fine.  A sixteenth of the cache is filled at most, and another with
 * records above a quarter of a page: name some hundred to some thousand at a time.  (A cursor of an
 * index does it by itself, while the records of more than a third of its entries are read.) */
KILN_API kiln_status kiln_record_prefetch(kiln_txn *txn, kiln_container container,
                                          const uint64_t *ids, size_t count);
KILN_API kiln_status kiln_records_flush(kiln_txn *txn);
/* Number of records in a container (exact), of entries in an index (exact). */
KILN_API kiln_status kiln_container_count(kiln_txn *txn, kiln_container container,
                                          uint64_t *count_out);
KILN_API kiln_status kiln_index_count(kiln_txn *txn, kiln_index index, uint64_t *count_out);

/* Records of a container in order of id. */
typedef struct kiln_record_cursor kiln_record_cursor;
KILN_API kiln_status kiln_record_cursor_open(kiln_txn *txn, kiln_container container,
                                             uint64_t id_first, kiln_record_cursor **cursor_out);
/* KILN_NOTFOUND at the end.  For cursors of records and indexes the end is not final: a later call
 * gives what has come behind the last one given (unlike kiln_cursor_next, which begins again).
 * Their other moves, and ranges, are in kiln_ranges.h. */
KILN_API kiln_status kiln_record_cursor_next(kiln_record_cursor *cursor, uint64_t *id_out,
                                             kiln_record *record);
KILN_API void kiln_record_cursor_close(kiln_record_cursor *cursor);

/*
 * Entries of an index in its order.  `values` (items with type and value, one for each leading part
 * given) restrict it to entries equal in these parts (type 0: those without a value); value_count
 * 0: all entries.  It also meets what the transaction has changed since: who raises each value that
 * he finds finds it again further on.
 */
typedef struct kiln_index_cursor kiln_index_cursor;
KILN_API kiln_status kiln_index_cursor_open(kiln_txn *txn, kiln_index index,
                                            const kiln_item *values, uint32_t value_count,
                                            kiln_index_cursor **cursor_out);
/* The next entry, KILN_NOTFOUND at the end (not final, as above): record id, its container, and
 * the parts' values (value_max at most; data borrowed until the next call; type 0: the part had no
 * value).  One that could not be given (memory, I/O, damage) comes with the next call; so it is
 * with records. */
KILN_API kiln_status kiln_index_cursor_next(kiln_index_cursor *cursor, uint64_t *id_out,
                                            kiln_container *container_out, kiln_item *values_out,
                                            uint32_t value_max);
KILN_API void kiln_index_cursor_close(kiln_index_cursor *cursor);

#ifdef __cplusplus
}
#endif

#include "kiln_transforms.h" /* transforms of index parts: folding, collation, words and trigrams */

#endif
