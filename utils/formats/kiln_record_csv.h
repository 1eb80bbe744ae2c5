/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_record_csv.h -- records from CSV (RFC 4180); docs/transfer.md has the
 * mapping.
 *
 * A column is a field of the top level, or the id.  A field that a record has several times has as
 * many columns; a group is its JSON.  An empty cell is no value, "" an empty one.
 */
#ifndef UTILS_KILN_RECORD_CSV_H
#define UTILS_KILN_RECORD_CSV_H

#include <stdio.h>

#include "utils/formats/kiln_record_json.h"

/* All zero but the separator; release it after use. */
struct utils_csv {
    char separator;
    struct ftk_buffer columns; /* of struct column */
    struct ftk_buffer cells;   /* of struct cell: the row in hand */
    struct ftk_buffer text;    /* of these cells */
    uint64_t line, column;     /* of the character that was read last; line from 0 */
    uint64_t row_line;         /* where the row in hand begins, from 1 */
};
void utils_csv_release(struct utils_csv *csv);

/*
 * The columns: those that a header line in `in` names, NAME or NAME:TYPE; fields without a type are
 * learnt as texts.  Or those of a list in the same form, with commas whatever the separator.
 * errors: FTK_INVALID, FTK_NOTFOUND, FTK_IO, FTK_NOMEM; reader->line and column are set.
 */
ftk_status utils_csv_header_read(struct utils_csv *csv, struct utils_reader *reader, FILE *in);
ftk_status utils_csv_columns_read(struct utils_csv *csv, struct utils_reader *reader,
                                  const char *list);
/* The next row into reader->record and id.  *end_out: there is none.  errors: as above. */
ftk_status utils_csv_record_read(struct utils_csv *csv, struct utils_reader *reader, FILE *in,
                                 bool *end_out);

#endif
