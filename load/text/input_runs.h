/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_runs.h -- a shortcut through CSV that parses many rows column by column.
 *
 * A *plain* row follows RFC 4180, has a cell for each column, and is not one that the reader may
 * skip or mention in a note.  A *run* is a series of plain rows.  Within a column all cells need
 * the same work, so its loop tests the field once, and its branches are predictable.
 *
 * The result is that of input__csv_record.  That function takes every other row, and so it is the
 * only one that reports malformed input.
 */
#ifndef LOAD_INPUT_RUNS_H
#define LOAD_INPUT_RUNS_H

#include "load/text/input_internal.h"

enum { INPUT_RUN_ROWS_MAX = 32, INPUT_RUN_CELLS_MAX = 2048 };

struct input_run {
    struct input_chunk *chunk;
    const char *limit;  /* no run passes it */
    size_t width;       /* columns; 0 if the input has no runs */
    uint8_t kinds[256]; /* of each byte, at the edge of a cell */
    bool numeric_nulls; /* a word of --null may be a numeral */
    bool seeks_names;   /* a run ends before a row in which a name of the header recurs */
    const char *text;   /* of the first row */
    size_t row_count;
    /* Cell i of the run lies between the separators or line ends at stops[i] and stops[i + 1]. */
    int32_t stops[INPUT_RUN_CELLS_MAX + 1];
};

/* Prepare for runs in a chunk whose fields keep their types meanwhile. */
void input__run_init(struct input_run *run, struct input_chunk *chunk);
/* Find up to `rows_max` plain rows at chunk->at, and return their count. */
size_t input__run_split(struct input_run *run, size_t rows_max);

/* The start of a row, or the end of the run. */
static inline const char *
input__run_row(const struct input_run *run, size_t row)
{
    return run->text + (run->stops[row * run->width] + 1);
}

ftk_status input__run_survey(struct input_run *run);
/* Fill the empty records of `rows`.  The run is cut before the first row that has an error. */
void input__run_convert(struct input_run *run, const struct input_row *rows);

#endif
