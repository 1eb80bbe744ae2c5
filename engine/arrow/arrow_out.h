/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out.h -- build an Arrow stream from records, SQL rows or JSON.
 *
 * A stream announces its schema first, but a column's type is known only after its last value.  So
 * the caller first adds all rows to a *result*, and finishes it.  From then on the result does not
 * change, and needs no database.  Any number of streams can read it, on any threads.
 *
 *      arrow_out_new(&options, &result);
 *      arrow_out_columns(result, ...);         for SQL rows, or to select fields
 *      arrow_out_recall(result, txn, source);  optional
 *      arrow_out_rows(result, ...);            or _record, _container, _json; repeatedly
 *      arrow_out_finish(result);
 *      arrow_out_stream(result, &stream);
 *      arrow_out_release(result);              the stream and its arrays keep what they need
 *
 * docs/reference/arrow.md has the types.  The calls that add rows, and arrow_out_finish, return:
 *
 *   FTK_CONSTRAINT  a value is not valid for its column, which the message names
 *   FTK_NOMEM, and the errors of writing the temporary file
 *
 * After an error the result can only be released.
 */
#ifndef ENGINE_ARROW_OUT_H
#define ENGINE_ARROW_OUT_H

#include "ftk/buffer.h"
#include "ftk/status.h"
#include "internal/kiln_arrow.h"
#include "internal/kiln_shapes.h"
#include "kiln.h"
#include "kiln_query.h"

struct arrow_out;

#define ARROW_OUT_ID "$id" /* the column of record ids */
/* The collection that maps the name of a container to its remembered types. */
#define ARROW_TYPES_COLLECTION "kiln.arrow"

struct arrow_out_options {
    size_t memory_bytes; /* batches beyond it go to a temporary file; 0: none does */
    uint32_t batch_rows; /* at most so many in a batch; 0: 65,536.  A batch also ends at 16 MiB */
    bool has_ids;        /* records begin with the column ARROW_OUT_ID */
};

ftk_status arrow_out_new(const struct arrow_out_options *options, struct arrow_out **result_out);
void arrow_out_release(struct arrow_out *result); /* NULL is fine */

/*
 * Fix the columns, before any row.  `declared` has the types of kiln_sql_column_type, and is NULL
 * for records.  A record's other fields are then left out, and ARROW_OUT_ID names its id.
 * Everything is copied.
 */
ftk_status arrow_out_columns(struct arrow_out *result, const char *const *names,
                             const char *const *declared, size_t count);

/*
 * Prefer the types of a text from arrow_types_write.  Call it after arrow_out_columns and
 * before any row, once for each container that the rows come from.  A column gets its remembered
 * type only if all its values convert exactly.  Lines that cannot be read are ignored.
 */
ftk_status arrow_out_remember(struct arrow_out *result, kiln_slice types);

/* Likewise with the stored types of a container.  For a result of SQL, `source` is the statement
 * instead, and the types are those of each container that it names.  Its expressions take none.
 * With `txn` NULL the call only notes those, and arrow_out_remember may follow. */
ftk_status arrow_out_recall(struct arrow_out *result, kiln_txn *txn, const char *source);
/* For records, after arrow_out_recall: CREATE TABLE gives a column this type, which may be NULL. */
ftk_status arrow_out_declare(struct arrow_out *result, const char *name, const char *declared);
/* Does a statement name this container? */
bool arrow_out_names(const char *statement, kiln_slice container);

/* Add to the shapes that a run of SQL has read, before the rows that they cover.  arrow_out_columns
 * adds those in its types. */
void arrow_out_shapes(struct arrow_out *result, kiln_shapes shapes);

/* Add rows for the fixed columns, as kiln_rows.values has them.  A value is null, a scalar of any
 * kiln_type, or a list of scalars. */
ftk_status arrow_out_rows(struct arrow_out *result, const kiln_datum *values, size_t row_count);

/* Add a record.  The transaction supplies the names of its fields. */
ftk_status arrow_out_record(struct arrow_out *result, kiln_txn *txn, const kiln_record *record,
                            uint64_t id);

/* Likewise, with the values of its JSON: a date that was given as a string is that text.  Without a
 * transaction, `names` has the name of the field of each item, marks included. */
ftk_status arrow_out_document(struct arrow_out *result, kiln_txn *txn, const kiln_slice *names,
                              const kiln_record *record, uint64_t id);

/* The number of fixed columns, or 0. */
size_t arrow_out_width(const struct arrow_out *result);

/* Add up to count_max records of a container, from the id *id_inout on.  That becomes the id to
 * continue with, or 0 after the last record. */
ftk_status arrow_out_container(struct arrow_out *result, kiln_txn *txn, kiln_container container,
                               uint64_t count_max, uint64_t *id_inout);

/* Add a record in the form of kiln_json(3), or an array with a value for each fixed column.
 * Returns FTK_INVALID for other text. */
ftk_status arrow_out_json(struct arrow_out *result, kiln_slice text);

ftk_status arrow_out_finish(struct arrow_out *result);

/* Begin a stream at the first row of a finished result.  The caller must release the stream. */
ftk_status arrow_out_stream(struct arrow_out *result, struct ArrowArrayStream *stream_out);

/*
 * Describe the types of a schema that is being loaded, for ARROW_TYPES_COLLECTION.  `earlier` is
 * the container's stored text, whose other columns are kept; it may be empty.  *text_out ends with
 * a zero, and is owned: free it with ftk_free.  Each of `names` that is not empty replaces the name
 * of its column.  errors: FTK_NOMEM.
 */
ftk_status arrow_types_write(const struct ArrowSchema *schema, char (*names)[KILN_NAME_MAX + 1],
                             kiln_slice earlier, char **text_out);

enum arrow_change {
    ARROW_CHANGE_SET,     /* the column gets the format, or no type if that is NULL */
    ARROW_CHANGE_WIDEN,   /* only a type that it has is widened */
    ARROW_CHANGE_DEFAULT, /* it gets the format only if it has no type */
};
/* Append `earlier` to `lines`, with another type for a column whose name has no tab or line end. */
void arrow_types_change(kiln_slice earlier, const char *column, const char *format,
                        enum arrow_change change, struct ftk_buffer *lines);

/* Some of these functions, for a binding: libkiln exports only kiln_arrow_out_calls.  The message
 * of a failure is in kiln_error_last. */
/* clang-format off */
#define ARROW_OUT_FUNCTIONS(X) \
    X(new) X(release) X(columns) X(remember) X(recall) X(rows) X(container) X(json) \
    X(finish) X(stream) X(names) X(shapes)
#define ARROW_OUT_MEMBER(name) typeof(arrow_out_##name) *name;
struct arrow_out_calls {
    ARROW_OUT_FUNCTIONS(ARROW_OUT_MEMBER)
};
/* clang-format on */

/* Before kiln_arrow_bind: the container is a copy of one with records, whose types still count. */
void arrow_reader_append(kiln_arrow_reader *reader);
/* Before kiln_arrow_bind: widen as a load does, which gives stored doubles their integers back.
 * The caller then sets an element of the borrowed array for each field.  If that is true, an
 * integer in an inferred column of doubles gets its literal, as one of JSON does. */
kiln_status arrow_reader_keep_integers(kiln_arrow_reader *reader, bool **keeps_out);

static inline bool
arrow__is_exact_double(int64_t integer)
{
    return (double)integer < 0x1p63 && (int64_t)(double)integer == integer;
}

enum arrow_filling {
    ARROW_FILLING_UNKNOWN,
    ARROW_FILLING_VALUES,
    ARROW_FILLING_NULLS,
    ARROW_FILLING_INEXACT /* it has an integer that a double would round */
};
/* Before kiln_arrow_bind: read two batches, and store what they show of each column in its byte.
 * kiln_arrow_next returns any error of the stream in its turn. */
void arrow_reader_peek(kiln_arrow_reader *reader, uint8_t *fillings_out);

#endif
