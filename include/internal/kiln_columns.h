/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_columns.h -- the columns of a container, for SQL, the loader and exports.
 * kiln.h has the conventions.  kiln_frontend.h includes this header.
 *
 * A *column* is a path of fields that the container has had in a record, or that was added with
 * kiln_columns_set.  The dictionary lists the columns, and every writer keeps that list complete.
 *
 * Containers share fields, but each gives a field its own type.  A field that one container has
 * widened has the type KILN_ANY in kiln_field_describe, and keeps its former type in the others.
 * kiln_container_field_find returns the container's type.
 *
 * If a field is a top-level column, that type is the column's.  Its *members*, the values that it
 * has inside groups, do not change it.  Once one has another type, they have the type KILN_ANY.
 */
#ifndef KILN_COLUMNS_H
#define KILN_COLUMNS_H

#include "kiln.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Further paths are not listed.  SQL has 2,000 columns, and must notice that there are more. */
#define KILN_COLUMNS_TOP_MAX 2001
#define KILN_COLUMNS_NESTED_MAX 2000

enum {                           /* kiln_column_info.flags; the first four are stored */
       KILN_COLUMN_DECLARED = 1, /* the type was chosen, so a value is converted or refused */
       KILN_COLUMN_REPEATED = 2, /* some record may have several values, or an array */
       KILN_COLUMN_TOP = 4,      /* it is at the top level */
       KILN_COLUMN_TABULAR = 8,  /* a load has matched its name in any case; the flag stays set */
       KILN_COLUMN_REMOVE = 16,  /* for kiln_columns_set; no record may have it at the top level */
       KILN_COLUMN_LAST = 32,    /* likewise; a new column follows all others */
       KILN_COLUMN_USED = 64,    /* the container has the field at some depth */
       KILN_COLUMN_ANY_MEMBERS = 128 /* from kiln_column_describe: its members have the type any */
};

/* For kiln_container_field_define, with KILN_FIELD_WIDEN: the value is nested.  If the field is a
 * top-level column, or the type is KILN_ANY, only the field is widened. */
enum { KILN_FIELD_MEMBER = 256 };

/* How a loader found the values written.  It decides whether they can become texts again. */
enum {                       /* kiln_column_info.origin; they are stored */
       KILN_ORIGIN_TYPED,    /* with their types, as in Parquet or from a program */
       KILN_ORIGIN_NONE,     /* there was no value, so the type is only a placeholder */
       KILN_ORIGIN_VARIOUS,  /* as texts that the values do not determine, such as 1.50 */
       KILN_ORIGIN_STANDARD, /* as the texts of SQL */
       KILN_ORIGIN_DATE,     /* as 2025-01-31 */
       KILN_ORIGIN_ISO,      /* as 2025-01-31T13:05:00 */
       KILN_ORIGIN_ISO_UTC,  /* as 2025-01-31T13:05:00Z */
       KILN_ORIGIN_LITERAL,  /* in JSON, whose dates and integers have kept their literals */
       KILN_ORIGIN_EMPTY,    /* only as quoted empty cells, so the type is only a placeholder */
       KILN_ORIGIN_LONG,     /* as plain integers, of which a double would round one */
       KILN_ORIGIN_DATELIKE, /* as 01/02/2025 or 20250131, which other files may show to be dates */
       KILN_ORIGIN_GROUPED,  /* as 1,234, which other files may show to be numbers */
       KILN_ORIGIN_COUNT
};

typedef struct kiln_column_info {
    kiln_field field;
    uint32_t parent; /* the number of its group in the listing, from 1; 0: it has none */
    kiln_type type;
    uint8_t flags, origin;
    uint8_t base; /* the type in a container that has not changed it */
    /* 1 << type for each type that no value has; doubles count as integers.  It is 0 if the type
     * any was declared.  Without a record of the types, as in kiln_column_describe, the column is
     * taken to have them all. */
    uint8_t lacks;
    uint64_t first_id; /* of the record that added it; 0: it was set.  It orders merged lists. */
} kiln_column_info;

typedef struct kiln_column_visitor {
    kiln_status (*each)(void *context, const kiln_column_info *column);

    /* Called now and then during a scan.  With NULL, no record is read. */
    kiln_status (*poll)(void *context, uint64_t done, uint64_t total);
    void *context;
    bool is_stored; /* set by the call: the list is complete without a scan */
} kiln_column_visitor;

/*
 * List a container's columns.  A group precedes its members, and siblings are in their order.
 *
 * A column lacks KILN_COLUMN_USED if it is *vacant*: VACUUM, a copy or a rescue has found it in no
 * record, and none has had it since.
 *
 * A container of an earlier release has no complete list until a task has read it, so its records
 * are scanned, except for damaged ones.  An error of a callback ends the call, and is returned.
 */
KILN_API kiln_status kiln_columns_each(kiln_txn *txn, kiln_container container,
                                       kiln_column_visitor *visitor);

/* What a field is in a container, even if it is no column.  With container 0, its own type. */
KILN_API kiln_status kiln_column_describe(kiln_txn *txn, kiln_container container, kiln_field field,
                                          kiln_column_info *column_out);

/* The type for comparing the field's nested values.  It is the same in all partitions. */
KILN_API kiln_status kiln_member_type(kiln_txn *txn, kiln_container container, kiln_field field,
                                      kiln_type *type_out);

/*
 * Set the type, the origin and KILN_COLUMN_DECLARED of some fields, for this container alone.  One
 * with KILN_COLUMN_TOP becomes a column, after the previous such one of the array.  A type of 0
 * keeps all three.  The call has all its effects or none.  With container 0 it only widens the
 * fields, and every container keeps its type.
 *
 * Another type converts the stored values of all these fields in one scan: integers to doubles, and
 * scalars to texts, written as the former origin says.  For KILN_ANY, the date-times that were
 * strings of JSON become those again.  A field is only widened to KILN_ANY if it is neither
 * listed nor declared, and the list has too many types, as from a map's keys.
 *
 * Returns KILN_CONSTRAINT if a stored value cannot be converted exactly.  A conversion to text
 * counts as exact if the column is to be declared, unless a record would then no longer expire.
 */
KILN_API kiln_status kiln_columns_set(kiln_txn *txn, kiln_container container,
                                      const kiln_column_info *columns, size_t count);

#ifdef __cplusplus
}
#endif

#endif
