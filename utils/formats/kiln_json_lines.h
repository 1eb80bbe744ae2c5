/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_json_lines.h -- the records of a file of JSON lines. */
#ifndef UTILS_KILN_JSON_LINES_H
#define UTILS_KILN_JSON_LINES_H

#include <stdio.h>

#include "utils/formats/kiln_record_json.h"

/* All zero but `in`; release it after use. */
struct utils_json_lines {
    FILE *in;
    uint64_t line_count; /* that were read */
    char *line;          /* getline's */
    size_t line_capacity;
};

void utils_json_lines_release(struct utils_json_lines *lines);
/* The next line that is not blank, into reader->record; reader->line is its number, from 1.
 * *end_out: there is none.  errors: FTK_IO, and those of utils_record_from_json. */
ftk_status utils_json_lines_read(struct utils_json_lines *lines, struct utils_reader *reader,
                                 bool *end_out);

#endif
