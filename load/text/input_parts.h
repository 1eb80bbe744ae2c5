/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_parts.h -- the CSV files of one export are read alike.
 *
 * A *part* is a CSV file, or such a member of an archive.  Parts can be related only if they lie in
 * one folder, where year=2024 and year=2025, or 01 and 02, count as one.  A *series* is a set of
 * parts whose names differ only by a counter, as part-0 and part-1, or xaa and xab.
 *
 * Each part is first read by itself.  Where its own text leaves a choice, it follows a *leader*:
 *
 *     the part                                          takes from the leader
 *     starts with the leader's header                   the separator
 *     starts with a row of data of the same width       the separator and the header
 *
 * If only the names of the files suggest that a first row is data, the part is refused.
 *
 * A leader may come after its followers.  If they are only surveyed, the table becomes `unsettled`,
 * and the caller repeats the survey.  If they have stored records, the leader is refused.
 */
#ifndef LOAD_INPUT_PARTS_H
#define LOAD_INPUT_PARTS_H

#include "ftk/buffer.h"
#include "ftk/text.h"

enum { INPUT_PART_BUCKETS = 256, INPUT_PART_NAME_BYTES = 128 };

/* How a part is read.  Parts that agree in all but their names share an entry of the table. */
struct input_part {
    uint64_t folder, inner; /* hashes of the whole folder, and of its end inside an archive */
    char name[INPUT_PART_NAME_BYTES];
    struct ftk_text header;         /* without its line end; an entry owns a copy, with padding */
    uint32_t width, numbers, words; /* cells of the header; numbers include dates and booleans */
    uint8_t separator, flags;
    bool stored, retired; /* retired: a leader has outdated it, and no survey has confirmed it */
    uint64_t logged;      /* the last value of input_parts.serial whose log has it */
};

/* All zero is an empty table. */
struct input_parts {
    struct ftk_buffer buckets[INPUT_PART_BUCKETS]; /* of struct input_part, by folder */
    struct ftk_buffer log; /* the parts of the open file, in the form that its mark stores */
    uint64_t serial;       /* of that file */
    bool unsettled;        /* the caller clears it */
    bool selects, names;   /* --fields has selected columns of a file; has named those of a file */
    bool selects_csv;
};

void input_parts_release(struct input_parts *parts);
/* Start the log of another file. */
void input_parts_begin(struct input_parts *parts);

/*
 * Add the log of the file at the real path.  Add all files that have `stored` records first.
 *
 * Returns:
 *   FTK_CONFLICT  the file shows that a stored part was misread
 *   FTK_VERSION   the log is malformed
 */
ftk_status input_parts_read(struct input_parts *parts, const char *real, struct ftk_span log,
                            bool stored);
/* After a settled survey.  Returns FTK_CONFLICT if a part may have no header, or if
 * --fields has two meanings. */
ftk_status input_parts_check(const struct input_parts *parts);

#endif
