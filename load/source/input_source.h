/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_source.h -- sources of typed rows for the loader.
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
#ifndef LOAD_INPUT_SOURCE_H
#define LOAD_INPUT_SOURCE_H

#include "ftk/buffer.h"
#include "load/text/kiln_input.h"

/* A point between two rows of a file.  It is stored with the rows, for resuming. */
struct input_position {
    uint64_t rows; /* before it */
    uint64_t hint; /* the source's own, such as a line number */
};

enum { INPUT_MAGIC_BYTES = 512 }; /* tar is known by the checksum of its first block */

/* The functions return the errors of kiln_input.h.  An optional one may be NULL. */
struct input_source_ops {
    /* Whether a file is of this source.  `head` is its first INPUT_MAGIC_BYTES, or fewer if it is
     * shorter or a pipe.  `name` may be NULL.  The source of text has no such call. */
    bool (*recognizes)(const char *name, struct ftk_span head);

    /*
     * Start at the descriptor's position, and learn the columns and their types.  It needs no
     * database.  The caller keeps the descriptor, and closes *reader_out also after an error.
     * The reader copies `options`, and calls options->progress now and then.
     *
     * `memo` is empty, or what `describe` wrote for the same file and options.
     */
    ftk_status (*open)(int fd, const struct load_input_options *options, struct ftk_span memo,
                       void **reader_out);
    void (*close)(void *reader); /* NULL is fine */

    /* Add the columns.  If `open` is slow, append to `memo` what makes the next one fast. */
    ftk_status (*describe)(void *reader, struct input_columns *columns, struct ftk_buffer *memo);

    /* Give the columns to load_fit.  The reader borrows the target until `close`. */
    ftk_status (*bind)(void *reader, kiln_txn *txn, struct load_target *target);

    /* As load_input_next.  `txn` changes between calls when the loader commits. */
    ftk_status (*next)(void *reader, kiln_txn *txn, const kiln_record **record_out,
                       uint64_t *id_out);

    /* Optional.  As load_input_await.  The loader calls it between two transactions. */
    ftk_status (*await)(void *reader);

    /* The number of the last row for a message, from 1, and its unit, such as "line" or "row".  It
     * is also the hint of the position after that row. */
    uint64_t (*place)(void *reader, const char **unit_out);

    /* Optional.  As load_input_row_get.  It leaves *row_out as it is if the row has no text. */
    void (*row)(void *reader, struct load_input_row *row_out);

    /* Optional.  Before the first `next`, pass over as many of the rows before `position` as is
     * cheap, such as whole row groups.  The loader reads and drops the rest. */
    ftk_status (*skip)(void *reader, struct input_position position, uint64_t *rows_out);

    /* After `bind`: as load_input_report, load_input_report_json and load_input_notes. */
    void (*report)(const void *reader, FILE *out);
    json_t *(*report_json)(const void *reader);
    void (*notes)(const void *reader, FILE *out);

    /* Of a source inside input_folders_source: the list of --fields if it selects, or NULL. */
    const char *(*chosen)(const void *reader);
};

/* CSV and JSON.  It takes every file that no other source recognizes. */
extern const struct input_source_ops input_text_source;
/* The same, compressed, in an archive, or in a file of refused rows. */
extern const struct input_source_ops input_packed_source;
/* Parquet and Arrow files. */
extern const struct input_source_ops input_arrow_source;
/* An Arrow stream in memory: options.frame. */
extern const struct input_source_ops input_frame_source;
/* A file or member of any of them, with the columns of options.folders and names_source. */
extern const struct input_source_ops input_folders_source;

/* Has the path a folder such as year=2025? */
bool input_path_has_columns(const char *path);

/* The source of the file at the descriptor's position.  It consumes nothing, also of a pipe.
 * input_source.c has the list of sources. */
const struct input_source_ops *input_source_find(int fd, const char *name);
/* The source of the member options->member_index, of which nothing has been read. */
const struct input_source_ops *input_source_of_member(const struct load_input_options *options);
/* Copy the first bytes at the descriptor's position into `head`, without consuming them. */
struct ftk_span input_source_peek(int fd, uint8_t *head, size_t capacity);

#endif
