/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_source.h -- sources of typed rows for `kiln record load`.
 *
 * A *source* is a family of file formats, such as text or Parquet.  A *reader* is a source's state
 * for one open file.  A load of one file calls
 *
 *     open, bind, [skip], next ..., close
 *
 * A load of several files first *surveys* each of them, to choose types that suit them all:
 *
 *     open, describe, close      for every file
 *     open, bind, [skip], next ..., close      for every file
 *
 * The loader has one reader open at a time, and calls it from one thread.  It adds the name of the
 * file to every error.  A reader adds the row and the column.
 */
#ifndef UTILS_INPUT_SOURCE_H
#define UTILS_INPUT_SOURCE_H

#include "ftk/buffer.h"
#include "utils/input/kiln_input.h"

/* ---- columns (input_columns.c) --------------------------------------------------------------- */

#define INPUT_HOLDS(type) (1u << (type))
#define INPUT_HOLDS_ALL UINT32_MAX /* of a column without values; it is text if no file has any */

/* What one file knows about a column, or about a nested key. */
struct input_column {
    const char *name; /* of the field in the dictionary */
    /* INPUT_HOLDS of each type into which the reader can convert all values without changing one.
     * KILN_ANY is implied.  For 32-bit integers, these are KILN_INT and KILN_DOUBLE. */
    uint32_t holds;
    bool declared; /* the user has chosen the type, which is the only one in `holds` */

    /* Only for text, where a value such as 01/02/2024 has several readings; otherwise zero. */
    uint32_t excluded; /* the readings that some value lacks */
    uint32_t doubtful; /* those of `holds` that depend on the readings of the other files */
};

/* The columns of any number of files, merged by name. */
struct input_columns;

ftk_status input_columns_new(struct input_columns **columns_out);
void input_columns_free(struct input_columns *columns); /* NULL is fine */

/* The column is copied.  Returns FTK_INVALID if two files declare different types for it. */
ftk_status input_columns_add(struct input_columns *columns, const struct input_column *column);
/* The narrowest type that holds the column in all files, or else KILN_ANY.  It is 0 if `columns` is
 * NULL or lacks the name.  merged_out may be NULL. */
kiln_type input_columns_type(const struct input_columns *columns, const char *name,
                             struct input_column *merged_out);
/* Append the columns to a buffer, in a form that is stored; and add the columns of such bytes. */
void input_columns_write(const struct input_columns *columns, struct ftk_buffer *out);
ftk_status input_columns_read(struct input_columns *columns, struct ftk_span written);
/* Returns FTK_INVALID if the list of --type, which may be NULL, names a column that is missing. */
ftk_status input_columns_check(struct input_columns *columns, const char *declarations);

/* ---- sources --------------------------------------------------------------------------------- */

/* A point between two rows of a file.  It is stored with the rows, for resuming. */
struct input_position {
    uint64_t rows; /* before it */
    uint64_t hint; /* the source's own, such as a line number */
};

enum { INPUT_MAGIC_BYTES = 512 }; /* tar is known by the checksum of its first block */

/* The functions return the errors of kiln_input.h.  An optional one may be NULL. */
struct input_source_ops {
    /* Whether a file is of this source.  `head` is its first INPUT_MAGIC_BYTES, or fewer if it is
     * shorter or a pipe.  `name` may be NULL. */
    bool (*recognizes)(const char *name, struct ftk_span head);

    /*
     * Start at the descriptor's position, and learn the columns and their types.  It needs no
     * database.  The caller keeps the descriptor, and closes *reader_out also after an error.
     * The reader copies `options`, and calls options->progress now and then.
     *
     * `memo` is empty, or what `describe` wrote for the same file and options.
     */
    ftk_status (*open)(int fd, const struct utils_input_options *options, struct ftk_span memo,
                       void **reader_out);
    void (*close)(void *reader); /* NULL is fine */

    /* Add the columns.  If `open` is slow, append to `memo` what makes the next one fast. */
    ftk_status (*describe)(void *reader, struct input_columns *columns, struct ftk_buffer *memo);

    /*
     * Find or define the fields.  A new field gets input_columns_type(columns, name) unless that is
     * 0.  An existing one keeps its type, or is widened to KILN_ANY if the type is inferred.
     * `columns` is NULL in a load of one file, and is otherwise borrowed until `close`.
     */
    ftk_status (*bind)(void *reader, kiln_txn *txn, kiln_container container,
                       const struct input_columns *columns);

    /* As utils_input_next.  `txn` changes between calls when the loader commits. */
    ftk_status (*next)(void *reader, kiln_txn *txn, const kiln_record **record_out,
                       uint64_t *id_out);

    /* The number of the last row for a message, from 1, and its unit, such as "line" or "row".  It
     * is also the hint of the position after that row. */
    uint64_t (*place)(void *reader, const char **unit_out);

    /* Optional.  Before the first `next`, pass over as many of the rows before `position` as is
     * cheap, such as whole row groups.  The loader reads and drops the rest. */
    ftk_status (*skip)(void *reader, struct input_position position, uint64_t *rows_out);

    /* After `bind`: as utils_input_report, utils_input_report_json and utils_input_notes. */
    void (*report)(const void *reader, FILE *out);
    json_t *(*report_json)(const void *reader);
    void (*notes)(const void *reader, FILE *out); /* optional */
};

/* CSV and JSON.  It takes every file that no other source recognizes. */
extern const struct input_source_ops input_text_source;
/* The same, compressed or in an archive. */
extern const struct input_source_ops input_packed_source;
/* Parquet and Arrow files. */
extern const struct input_source_ops input_arrow_source;

/* The source of the file at the descriptor's position.  It consumes nothing, also of a pipe.
 * input_source.c has the list of sources. */
const struct input_source_ops *input_source_find(int fd, const char *name);
/* Copy the first bytes at the descriptor's position into `head`, without consuming them. */
struct ftk_span input_source_peek(int fd, uint8_t *head, size_t capacity);

#endif
