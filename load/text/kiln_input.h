/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/kiln_input.h -- read records from CSV or JSON, in a stream and in bounded memory.
 *
 *     load_input_open    detects the format and surveys the values; it needs no database
 *     load_input_bind    gives each field its type and its number in the dictionary
 *     load_input_next    converts the records, in the order of the input
 *
 * The survey reads all of a file or a pipe, so a type holds for the last row too.  A pipe with
 * options.batch is a *stream*: the survey reads its start, and a later value may widen a type.
 * docs/reference/transfer.md has the rules.
 */
#ifndef LOAD_KILN_INPUT_H
#define LOAD_KILN_INPUT_H

#include <jansson.h>
#include <stdio.h>

#include "ftk/status.h"
#include "ftk/text.h"
#include "kiln.h"
#include "load/base/load_fit.h"

enum { LOAD_INPUT_RECORD_BYTES_DEFAULT = 64 << 20 };

/* How a quotation mark is written inside a quoted cell. */
enum load_input_escape {
    LOAD_INPUT_ESCAPE_DETECT,
    LOAD_INPUT_ESCAPE_DOUBLE,
    LOAD_INPUT_ESCAPE_BACKSLASH,
    LOAD_INPUT_ESCAPE_NONE,
    LOAD_INPUT_ESCAPE_POSTGRES, /* no quotes: the text format of COPY */
    LOAD_INPUT_ESCAPE_MYSQL,    /* that of INTO OUTFILE */
};

/* How JSON holds a table.  The names are those of pandas. */
enum load_input_orient {
    LOAD_INPUT_ORIENT_DETECT,
    LOAD_INPUT_ORIENT_RECORDS, /* [{"a": 1}, ...], or objects that are one record each */
    LOAD_INPUT_ORIENT_INDEX,   /* {"x": {"a": 1}, ...} */
    LOAD_INPUT_ORIENT_COLUMNS, /* {"a": {"x": 1, ...}}, or {"a": [1, ...]} */
    LOAD_INPUT_ORIENT_SPLIT,   /* {"columns": ["a"], "index": ["x", ...], "data": [[1], ...]} */
    LOAD_INPUT_ORIENT_VALUES,  /* [[1], ...] */
};

/* What becomes of a last row of CSV that may have totals. */
enum load_input_totals {
    LOAD_INPUT_TOTALS_REFUSE,
    LOAD_INPUT_TOTALS_SKIP,
    LOAD_INPUT_TOTALS_LOAD,
};

/* All zero detects the format, and reads on the caller's thread.  The reader borrows the strings. */
struct load_input_options {
    bool csv;         /* among several files, only for those that do not start like JSON */
    bool forces_csv;  /* for those too */
    bool several;     /* the load has other files, which may have the columns that `types` names */
    bool has_folders; /* so may its path */
    const char *name; /* of the file, or NULL; the text reader does not use it */
    const char *folders;             /* the path, for input_folders_source */
    const char *origin;              /* the path, with that of a member; "-" for standard input */
    bool names_source;               /* input_folders_source adds the origin and the line */
    struct kiln_arrow_reader *frame; /* for input_frame_source */
    /* If not NULL, read this member of the input.  Otherwise a second member is an error. */
    struct input_members *members;
    uint64_t member_index;
    struct ftk_content *content; /* if not NULL, a text reader fills it in at the input's end */
    struct input_parts *parts;   /* if not NULL, CSV is checked against the other files of a load */
    const char *encoding;
    const char *types;       /* NAME:TYPE,... */
    const char *nulls;       /* words that mean no value, separated by commas */
    const char *date_format; /* dmy, mdy, excel, unix, unix-ms, unix-us, or a strptime pattern */
    const char *member;      /* the JSON keys, joined by dots, that lead to the records */
    const char *comment;     /* CSV lines that start with this are skipped; "": none are */
    const char *fields;      /* the columns, in the form of a header line */
    const char *chosen;      /* such a list, of the only columns or keys that are loaded */
    char separator, decimal; /* 0: detect; the separator may be LOAD_INPUT_SPACES */
    char quote;              /* 0: a double quote; LOAD_INPUT_NO_QUOTE: none */
    enum load_input_escape escape;
    enum load_input_orient orient;
    enum load_input_totals totals;
    bool no_header, keep_spaces, trim, short_rows, long_rows;
    bool row_names;   /* the header has no cell for the first column */
    bool raw_text;    /* no cell has a guard against formulas, even in a dump */
    bool has_guards;  /* the cells have such guards, as those of a dump do */
    bool fields_name; /* `fields` names the columns, whatever the first row has */
    bool skip_given;  /* skip `skip` lines instead of detecting title rows */
    uint64_t skip;
    uint64_t first_line;       /* if not 0, the number of the line after the header */
    bool refuses;              /* a bad row need not end the read: see load_input_next */
    uint64_t record_bytes_max; /* 0: the default */
    uint64_t batch;            /* if not 0, so many records of a pipe never wait for later ones */
    size_t threads;
    size_t chunk_bytes; /* 0: the default; tests use small chunks */
    /* Called between chunks.  bytes_total is 0 for a pipe.  An error ends the read. */
    ftk_status (*progress)(void *context, uint64_t bytes_done, uint64_t bytes_total);
    void *context;
};
#define LOAD_INPUT_NO_QUOTE '\n'
#define LOAD_INPUT_SPACES '\n' /* aligned columns, or cells between runs of blanks */

struct load_input; /* the calls of input_source_ops take it as `reader` */

/*
 * Start reading at the descriptor's position.  The caller keeps the descriptor, and closes
 * *input_out also after an error.  A syntax error that the survey meets is returned here.
 * load_input_next returns a later one of a stream, after the records that precede it.
 *
 * Returns, as do the next two functions, with the line and column in the message:
 *   FTK_INVALID  the input is malformed or ambiguous, or a value does not fit its field
 *   FTK_TOOBIG   the input exceeds a limit
 *   FTK_IO, FTK_NOMEM, FTK_CANCELED
 */
ftk_status load_input_open(int fd, const struct load_input_options *options,
                           struct load_input **input_out);
void load_input_close(void *reader); /* NULL is fine */

/* Also returns the errors of load_fit.  The reader borrows the target. */
ftk_status load_input_bind(void *reader, kiln_txn *txn, struct load_target *target);

/*
 * The next record, borrowed until the next call, or NULL at the end.  *id_out is 0 if the record
 * has no "$id".  Fields that the survey has not seen are defined in `txn`.  After an error the
 * reader can only be closed, unless it has set target->has_bad_row.  The error is then that of one
 * row, which the survey has ignored, and which counts as the last record.
 */
ftk_status load_input_next(void *reader, kiln_txn *txn, const kiln_record **record_out,
                           uint64_t *id_out);
/* Wait until a stream has a record, an error or its end.  The last record becomes invalid. */
ftk_status load_input_await(void *reader);
/* The line on which the last record began.  In JSON whose orient is not "records", its number. */
uint64_t load_input_line(struct load_input *input);
/* A row as the input has it, without its line end.  It is borrowed until the next row. */
struct load_input_row {
    const char *origin;
    bool is_csv;
    struct ftk_text header; /* of CSV, with any line that gives its dialect, if options.refuses */
    struct ftk_text text;
};
void load_input_row_get(void *reader, struct load_input_row *row_out);
/* What load_input_line counts: "line" or "record". */
const char *load_input_line_unit(const struct load_input *input);

/* After load_input_bind: write the format, the encoding, the separator and each field's type. */
void load_input_report(const void *reader, FILE *out);
/* The same as an object, which the caller owns; NULL if memory is short. */
json_t *load_input_report_json(const void *reader);
/* Write one line, starting with "note: ", for each decision that the user may want to change. */
void load_input_notes(const void *reader, FILE *out);

#endif
