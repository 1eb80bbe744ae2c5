/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_reader_internal.h -- what the files of the reader share.
 *
 * The schema is parsed into a tree of *nodes*.  A *cell* is one position in the array of a node.
 * The *layout* is the tree with the table of fields.  Converting only reads the layout, so several
 * threads can convert at once.
 */
#ifndef ENGINE_ARROW_READER_INTERNAL_H
#define ENGINE_ARROW_READER_INTERNAL_H

#include <string.h>

#include "engine/records/codec/record.h"
#include "ftk/text.h"
#include "internal/kiln_arrow.h"

enum {
    ARROW_NESTING_MAX = 64,
    ARROW_SCALE_MAX = 76,   /* of a decimal, in either direction: its largest precision */
    ARROW_TEXT_BYTES = 160, /* of a scalar as text: a sign, 77 digits, 76 zeros and a terminator */
};

enum arrow_kind {
    ARROW_IN_NULL,
    ARROW_IN_BOOL,
    ARROW_IN_BOOL8,
    ARROW_IN_SIGNED,
    ARROW_IN_UNSIGNED,
    ARROW_IN_FLOAT,
    ARROW_IN_DECIMAL,
    ARROW_IN_DATE,
    ARROW_IN_TIMESTAMP,
    ARROW_IN_TIME,
    ARROW_IN_DURATION,
    ARROW_IN_STRING, /* also binary, as are the next two */
    ARROW_IN_VIEW,
    ARROW_IN_FIXED,
    ARROW_IN_STRUCT, /* this and the following kinds are not scalars */
    ARROW_IN_LIST,   /* also a map */
    ARROW_IN_LIST_VIEW,
    ARROW_IN_FIXED_LIST,
    ARROW_IN_DICTIONARY, /* its one child describes the values */
    ARROW_IN_RUNS,       /* its children are the ends of the runs, and their values */
};

struct arrow_node {
    enum arrow_kind kind;
    kiln_type type; /* of its values, or of its elements; 0: it has only nulls */
    int32_t width;  /* bytes of a value, offset or index; elements of a fixed list */
    int32_t scale;  /* of a decimal */
    int64_t unit_ns;
    bool is_unsigned;
    bool is_json;            /* it is stored as JSON text, or is a part of such a value */
    kiln_arrow_field *field; /* NULL for the root and for "$id" */
    const char *column, *name;
    size_t child_count;
    struct arrow_node *children;
    char type_name[40];
    struct ArrowSchema swapped; /* see json_types_swap */
};

struct arrow_layout {
    bool has_records;          /* see arrow_reader_append */
    bool *keeps_integers;      /* see arrow_reader_keep_integers; may be NULL */
    struct ArrowSchema schema; /* owned; the names point into it */
    struct arrow_node root;
    kiln_arrow_field *fields;
    size_t field_count, column_count;
    kiln_arrow_field as_text, as_is; /* of the scalars in JSON text */
};

struct arrow_cell {
    const struct arrow_node *node;
    const struct ArrowArray *array;
    int64_t at; /* the array's offset is included */
};

static inline int64_t
arrow__integer(const void *buffer, int64_t at, int32_t width, bool is_unsigned)
{
    const uint8_t *bytes = (const uint8_t *)buffer + at * width;
    union {
        int64_t i64;
        int32_t i32;
        int16_t i16;
    } word;

    switch (width) {
    case 8: memcpy(&word.i64, bytes, 8); return word.i64;
    case 4:
        memcpy(&word.i32, bytes, 4);
        return is_unsigned ? (uint32_t)word.i32 : (int64_t)word.i32;
    case 2:
        memcpy(&word.i16, bytes, 2);
        return is_unsigned ? (uint16_t)word.i16 : (int64_t)word.i16;
    default: return is_unsigned ? *bytes : (int64_t)(int8_t)*bytes;
    }
}

static inline bool
arrow__bit(const void *bitmap, int64_t at)
{
    return (((const uint8_t *)bitmap)[at >> 3] >> (at & 7) & 1) != 0;
}

/* False: the offsets are out of order.  The interface gives no size for the data, so the last
 * offset stands for it. */
FTK_INLINE bool
arrow__string_range(const struct ArrowArray *array, int64_t at, int32_t width, int64_t *start_out,
                    int64_t *end_out)
{
    *start_out = arrow__integer(array->buffers[1], at, width, false);
    *end_out = arrow__integer(array->buffers[1], at + 1, width, false);
    return *start_out >= 0 && *end_out >= *start_out &&
           *end_out <=
               arrow__integer(array->buffers[1], array->offset + array->length, width, false);
}

/* ---- arrow_reader_schema.c ------------------------------------------------------------------- */

/* Parse layout->schema.  The errors are those of kiln_arrow_open.  Release the layout after any. */
ftk_status arrow__layout_build(struct arrow_layout *layout);
/* See arrow_reader_json. */
ftk_status arrow__layout_json(struct arrow_layout *layout, struct ftk_text name);
void arrow__layout_release(struct arrow_layout *layout);
/* Fail with a message that begins with the node's column and type. */
ftk_status arrow__refuse(const struct arrow_node *node, ftk_status status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Put the row, counted from 1, before the message of the thread's last error. */
ftk_status arrow__at_row(ftk_status status, uint64_t rows_before);

/* ---- arrow_reader_scalar.c ------------------------------------------------------------------- */

/*
 * Read a scalar that is not null, with the type of its field if that is possible without loss.  The
 * caller compares the types.  A text is borrowed from the array or from `text`.
 * errors: FTK_INVALID (the array is malformed), FTK_CONSTRAINT (kiln cannot store the value).
 */
ftk_status arrow__scalar(const struct arrow_cell *cell, char text[ARROW_TEXT_BYTES],
                         kiln_datum *value_out);

/* ---- arrow_reader_record.c ------------------------------------------------------------------- */

/* Check all that does not depend on the values of an array.  errors: FTK_INVALID. */
ftk_status arrow__array_check(const struct arrow_node *node, const struct ArrowArray *array);

struct arrow_target {
    kiln_record *record;
    uint64_t id;
    const struct arrow_layout *layout;
    kiln_arrow_field *narrow; /* after an error: a field that would hold the value if widened */
};
/* Convert one row of a checked batch. */
ftk_status arrow__row(const struct arrow_layout *layout, const struct ArrowArray *batch,
                      int64_t row, struct arrow_target *target);

/* ---- arrow_reader_bind.c --------------------------------------------------------------------- */

ftk_status arrow__bind(struct arrow_layout *layout, kiln_txn *txn, kiln_container container,
                       bool defines);
/* Widen the field, or mark it as declared if the dictionary refuses that.
 * errors: FTK_CONSTRAINT (a load would leave integers among the stored values as doubles). */
ftk_status arrow__widen(struct arrow_layout *layout, kiln_txn *txn, kiln_container container,
                        const kiln_arrow_field *field);

/* ---- arrow_reader_values.c ------------------------------------------------------------------- */

struct arrow_values {
    struct ftk_buffer values, items, json;
    struct kiln_record part;
};
/* Fill values->values with a kiln_item for each column of each row. */
ftk_status arrow__values_fill(struct arrow_values *values, const struct arrow_layout *layout,
                              kiln_txn *txn, const kiln_arrow_rows *rows);
void arrow__values_release(struct arrow_values *values);

#endif
