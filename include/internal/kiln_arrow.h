/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_arrow.h -- Arrow's C stream interface, for the bindings and the kiln command.
 * kiln.h has the conventions, and does not include this header.  docs/reference/arrow.md has the
 * table of types.
 */
#ifndef KILN_ARROW_H
#define KILN_ARROW_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* Arrow's specification fixes these structs, and the guards that let several headers have them. */
#ifndef ARROW_C_DATA_INTERFACE
#define ARROW_C_DATA_INTERFACE

#define ARROW_FLAG_DICTIONARY_ORDERED 1
#define ARROW_FLAG_NULLABLE 2
#define ARROW_FLAG_MAP_KEYS_SORTED 4

struct ArrowSchema {
    const char *format;
    const char *name;
    const char *metadata;
    int64_t flags;
    int64_t n_children;
    struct ArrowSchema **children;
    struct ArrowSchema *dictionary;
    void (*release)(struct ArrowSchema *schema);
    void *private_data;
};

struct ArrowArray {
    int64_t length;
    int64_t null_count;
    int64_t offset;
    int64_t n_buffers;
    int64_t n_children;
    const void **buffers;
    struct ArrowArray **children;
    struct ArrowArray *dictionary;
    void (*release)(struct ArrowArray *array);
    void *private_data;
};
#endif

#ifndef ARROW_C_STREAM_INTERFACE
#define ARROW_C_STREAM_INTERFACE

struct ArrowArrayStream {
    int (*get_schema)(struct ArrowArrayStream *stream, struct ArrowSchema *schema_out);
    int (*get_next)(struct ArrowArrayStream *stream, struct ArrowArray *array_out);
    const char *(*get_last_error)(struct ArrowArrayStream *stream);
    void (*release)(struct ArrowArrayStream *stream);
    void *private_data;
};
#endif

/* ---- reading a stream ------------------------------------------------------------------------ */

/* A reader converts the rows of a stream to records.  One thread at a time may use it. */
typedef struct kiln_arrow_reader kiln_arrow_reader;

enum { /* kiln_arrow_input.flags */
    KILN_ARROW_PREFETCH = 1, /* the reader's threads may call the stream, one at a time, and read
                                one batch ahead.  Otherwise only the caller's thread calls it */
    KILN_ARROW_EXISTING = 2  /* define no field: a missing one is KILN_NOTFOUND */
};

typedef struct kiln_arrow_input {
    struct ArrowArrayStream *stream; /* NULL: the input is the next two, a single batch */
    struct ArrowSchema *schema;
    struct ArrowArray *array;
    uint64_t first_row; /* the number of rows before the input, for a caller that resumes */
    uint32_t threads;   /* including the caller's; 0: the default */
    uint32_t flags;
} kiln_arrow_input;

/* One name in the schema: of a column, or of a member of a struct at any depth. */
typedef struct kiln_arrow_field {
    const char *name;
    const char *arrow_type; /* for messages, such as "timestamp[ns]" */
    kiln_type natural;      /* the type of its values; 0: it has only nulls */
    bool is_column, is_repeated;
    bool may_round;         /* set by the caller: doubles and datetimes take the nearest value */
    /* Set by kiln_arrow_bind, unless the caller has set `field` and `type` before. */
    bool is_declared;       /* values are converted to `type` or refused; it is never widened */
    kiln_field field;
    kiln_type type;
} kiln_arrow_field;

/* Consecutive rows.  All is borrowed until the next call on the reader. */
typedef struct kiln_arrow_rows {
    uint64_t first; /* rows before these, including kiln_arrow_input.first_row */
    size_t count;   /* 0: the stream has ended */
    const kiln_record *const *records;
    uint64_t *ids;  /* from the column "$id", or 0; the caller may overwrite them */
} kiln_arrow_rows;

/*
 * Read the schema, and no batch.  The stream, or the schema and the array, are moved, also after an
 * error.
 *
 * Returns, with the column and its type in the message:
 *   KILN_UNSUPPORTED  kiln cannot store the type
 *   KILN_INVALID      the schema is malformed, or a name is repeated, reserved or no field's name
 *   KILN_TOOBIG       types are nested too deeply
 *   KILN_IO           the stream has reported an error
 */
KILN_API kiln_status kiln_arrow_open(const kiln_arrow_input *input, kiln_arrow_reader **reader_out);
KILN_API void kiln_arrow_close(kiln_arrow_reader *reader); /* NULL is fine */

/* The columns except "$id", and then the distinct names of members.  A column and a member may have
 * the same name.  The reader owns the array. */
KILN_API kiln_arrow_field *kiln_arrow_fields(kiln_arrow_reader *reader, size_t *count_out);

/* Find or define the container's fields, and remember the Arrow types of its columns. */
KILN_API kiln_status kiln_arrow_bind(kiln_arrow_reader *reader, kiln_txn *txn,
                                     kiln_container container);

/*
 * Convert the next rows.  Store them before the next call, which may widen a field in `txn`.  An
 * error is returned after the rows that precede it, and then the reader can only be closed.
 *
 * Returns, with the row and the column in the message:
 *   KILN_CONSTRAINT  a field cannot hold a value unchanged
 *   KILN_INVALID     an array is malformed, or a text is not UTF-8
 *   KILN_IO          the stream has reported an error
 */
KILN_API kiln_status kiln_arrow_next(kiln_arrow_reader *reader, kiln_txn *txn,
                                     kiln_arrow_rows *rows_out);

/*
 * The rows of the last kiln_arrow_next as parameters of SQL: one item for each column of each row.
 * A null has type 0, and a list or struct is its JSON.  Every column must have a field.  The items
 * are borrowed until the next call on the reader.
 *
 * Returns KILN_CONSTRAINT for a NaN, which SQL takes for NULL, and KILN_INVALID for a column "$id".
 */
KILN_API kiln_status kiln_arrow_values(kiln_arrow_reader *reader, kiln_txn *txn,
                                       const kiln_arrow_rows *rows, const kiln_item **values_out);

/* ---- writing a stream ------------------------------------------------------------------------ */

/* The address of a struct arrow_out_calls (engine/arrow/arrow_out.h) of this build. */
KILN_API const void *kiln_arrow_out_calls(void);

#ifdef __cplusplus
}
#endif

#endif
