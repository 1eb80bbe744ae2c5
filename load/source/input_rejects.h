/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_rejects.h -- the format of a file of refused rows, and reading it as input.
 *
 * The file is CSV, and each of its rows is an *entry*:
 *
 *     rejected_file,row,line,cause,text
 *     "orders.csv",0,0,"the header of the next rows","'id,name"
 *     "orders.csv",7,8,"the row has 3 cells, and there are 2 columns","'7,desk,oak"
 *
 * The text is the input's own, after an apostrophe that keeps a spreadsheet from changing it.
 * Entries of CSV follow one with the row 0, which has their header.  Those of JSON have none.
 * A *part* is a run of entries with the same file and header.  It is read as a file of its own.
 */
#ifndef LOAD_INPUT_REJECTS_H
#define LOAD_INPUT_REJECTS_H

#include "load/text/kiln_input.h"

#define INPUT_REJECTS_HEAD "rejected_file,row,line,cause,text\n"

struct input_reject {
    struct ftk_text file, cause, text;
    uint64_t row; /* of the loaded file, from 1 */
    uint64_t line;
};

void input_reject_write(struct ftk_buffer *out, const struct input_reject *entry);

/* A reader.  Zero it before input_rejects_open. */
struct input_rejects {
    struct ftk_buffer bytes; /* the whole file */
    size_t at;
    uint64_t line; /* of `at` */
    char separator;
    struct ftk_buffer cells[5];

    uint64_t part_count; /* before `at` */
    struct ftk_buffer part, part_file;
    int part_fd; /* it is open if has_part_fd */
    bool has_part_fd, is_csv, has_header, is_script;
    uint64_t part_line; /* of its first row */
};

bool input_rejects_recognizes(struct ftk_span head);
/* Read the rest of the descriptor.  Release the reader also after an error. */
ftk_status input_rejects_open(struct input_rejects *rejects, int fd);
void input_rejects_release(struct input_rejects *rejects);

/*
 * The next entry, borrowed until the next call.  Its file ends in a zero byte.
 *
 * Returns:
 *   FTK_NOTFOUND   there is no further one
 *   FTK_TRUNCATED  the file ends inside the entry; with `needs_line_end`, also just after it
 *   FTK_INVALID    the entry is malformed
 */
ftk_status input_rejects_next(struct input_rejects *rejects, bool needs_line_end,
                              struct input_reject *entry_out);

/* Put a part's text into rejects->part_fd.  Returns FTK_NOTFOUND after the last one. */
ftk_status input_rejects_seek(struct input_rejects *rejects, uint64_t index);
/* Adapt the options of the first load to that part.  They then borrow from the reader. */
void input_rejects_options(const struct input_rejects *rejects, struct load_input_options *options);

#endif
