/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/load/loadbench_rows.h -- generated rows of ten mixed columns, and their checksum. */
#ifndef LOADBENCH_ROWS_H
#define LOADBENCH_ROWS_H

#include "kiln.h"

enum { LOADBENCH_COLUMNS = 10, LOADBENCH_LINE_MAX = 256 };

extern const char *const loadbench_names[LOADBENCH_COLUMNS];

/* A row depends only on its seed and its number. */
struct loadbench_row {
    kiln_item values[LOADBENCH_COLUMNS]; /* type 0: the cell is empty */
    char name[32], note[96];             /* `values` points into these */
};

void loadbench_row_make(uint64_t seed, uint64_t number, struct loadbench_row *row_out);
/* Write the row as a line of CSV, of at most LOADBENCH_LINE_MAX bytes.  Returns its end. */
char *loadbench_row_write(const struct loadbench_row *row, char *to);

/* The checksum of rows is the sum of their hashes modulo 2^64, so their order does not matter. */
uint64_t loadbench_row_hash(const struct loadbench_row *row);
/* The same hash of a stored record.  `fields` has the field of each column. */
uint64_t loadbench_record_hash(const kiln_record *record,
                               const kiln_field fields[LOADBENCH_COLUMNS]);

#endif
