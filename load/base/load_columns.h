/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_columns.h -- what files say about their columns, merged by name. */
#ifndef LOAD_COLUMNS_H
#define LOAD_COLUMNS_H

#include "ftk/buffer.h"
#include "ftk/text.h"
#include "internal/kiln_columns.h"

#define INPUT_HOLDS(type) (1u << (type))
#define INPUT_HOLDS_ALL UINT32_MAX /* of a column without values; it is text if no file has any */

enum {                           /* input_column.flags; the first four are stored */
       INPUT_COLUMN_TOP = 1,     /* it is to be listed at the top level, in the order of the file */
       INPUT_COLUMN_TABULAR = 2, /* every row has it, and its name matches in any case */
       INPUT_COLUMN_CELLS = 4,   /* some values are texts that were read as another type */
       INPUT_COLUMN_KEY = 8,     /* some JSON record has it at the top level */
       INPUT_COLUMN_STORED = 15,
       INPUT_COLUMN_HEADER = 16,   /* the file itself declares its type */
       INPUT_COLUMN_LATE = 32,     /* a value that the survey has not seen does not fit its field */
       INPUT_COLUMN_WIDENS = 64,   /* the reader widens the field to any when a value needs that */
       INPUT_COLUMN_OPTIONAL = 128 /* a table from CREATE TABLE need not have it */
};

/* The field that load_fit has chosen. */
struct input_binding {
    kiln_field field; /* 0: the column has no values, or is left out */
    kiln_type type;
    kiln_type base;   /* kiln_column_info.base */
    bool is_fixed;    /* a value is converted to `type` or refused */
    bool is_declared; /* by the user, in this load */
    bool is_widened;  /* to any, from an inferred type */
    bool is_unused;   /* only other containers had the field before */
    bool is_new, is_converted, is_local;
};

/* What is known about a column, or about a nested key. */
struct input_column {
    const char *name; /* of the field in the dictionary */
    /* INPUT_HOLDS of each type into which the reader can convert all values without changing one.
     * KILN_ANY is implied.  For 32-bit integers, these are KILN_INT and KILN_DOUBLE. */
    uint32_t holds;
    bool declared; /* the user has chosen the type, which is the only one in `holds` */
    uint8_t flags;
    uint8_t origin; /* KILN_ORIGIN_* of the values in their narrowest type */

    /* Only for text, where a value such as 01/02/2024 has several readings; otherwise zero. */
    uint32_t excluded; /* the readings that some value lacks */
    uint32_t doubtful; /* those of `holds` that depend on the readings of the other files */

    /* These are only for load_fit, and are neither merged nor stored. */
    uint32_t adopts;     /* further types that the reader would try in the container's own field */
    uint32_t borrows;    /* those that it would also take from a field of other containers */
    kiln_type preferred; /* of a new field; 0: the narrowest that holds the values */
    bool has_date_format;
    bool has_literals;    /* as in JSON, its integers stay such in a column of doubles */
    struct ftk_text word; /* for a message: a value that makes it text, or an empty one */
};

/* Otherwise it describes only nested values. */
static inline bool
input_column_is_top(const struct input_column *column)
{
    return (column->flags & (INPUT_COLUMN_TOP | INPUT_COLUMN_TABULAR | INPUT_COLUMN_KEY)) != 0;
}

struct input_columns;

ftk_status input_columns_new(struct input_columns **columns_out);
void input_columns_free(struct input_columns *columns); /* NULL is fine */

/* The next columns are those of another file. */
void input_columns_file_begin(struct input_columns *columns);
/* The column is copied.  A nested key gives way to a column of its name.
 * Returns FTK_INVALID if two files declare different types for it. */
ftk_status input_columns_add(struct input_columns *columns, const struct input_column *column);
/* The column of this name or, with `any_case`, of the same letters.  It is borrowed until the next
 * addition, and has no name.  NULL: there is none, or `columns` is NULL. */
const struct input_column *input_columns_find(const struct input_columns *columns, const char *name,
                                              bool any_case);
/* The key of JSON that a tabular column of this name is merged with, or else `name`. */
const char *input_columns_key(const struct input_columns *columns, const char *name);
/* Whether rows have this name at their top level, in any case. */
bool input_columns_have(const struct input_columns *columns, const char *name);
/* The narrowest type that holds the column, or else KILN_ANY. */
kiln_type input_column_type(const struct input_column *column);
/* Add the values of another file.  Neither the order nor a repetition changes the result. */
void input_column_merge(struct input_column *merged, struct input_column column);

/* Append the columns to a buffer, in a form that is stored. */
void input_columns_write(const struct input_columns *columns, struct ftk_buffer *out);
/* Add the columns of such bytes, which are those of one more file. */
ftk_status input_columns_read(struct input_columns *columns, struct ftk_span written);
/* Returns FTK_INVALID if the list of --type, which may be NULL, names a column that is missing. */
ftk_status input_columns_check(struct input_columns *columns, const char *declarations);
/* Returns FTK_INVALID if only another file shows a file's decimal mark, or its order of day and
 * month. */
ftk_status input_columns_doubts_check(const struct input_columns *columns);

#endif
