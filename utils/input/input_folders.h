/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_folders.h -- the columns that a path holds in folders such as year=2025.
 *
 * Spark, DuckDB, Polars and pyarrow write a partitioned table in this way, and leave these columns
 * out of its files.  The functions add them to a file's schema and batches, as constants.
 */
#ifndef UTILS_INPUT_FOLDERS_H
#define UTILS_INPUT_FOLDERS_H

#include "ftk/buffer.h"
#include "kiln_arrow.h"

struct input_folder {
    const char *name;
    struct ftk_span text; /* bytes NULL: the value is null */
    kiln_type natural;    /* KILN_INT or KILN_DATETIME if the text is exactly one; else KILN_TEXT */
    int64_t number;       /* that integer, or days since 1970 */
    bool as_text;         /* the caller may set it: the column is text, whatever `natural` is */
};

struct input_folders {
    char *path; /* a copy, which the folders point into */
    struct input_folder *of;
    size_t count;
};

/* Find the folders that `schema` has no column for.  `path` may be NULL.  Release *folders_out also
 * after an error.  Returns FTK_INVALID if two folders give different values to one name. */
ftk_status input_folders_find(const char *path, const struct ArrowSchema *schema,
                              struct input_folders *folders_out);
void input_folders_release(struct input_folders *folders);
/* For a column that is declared as int: accept leading zeros. */
void input_folder_read_as_int(struct input_folder *folder);

/* Append the columns.  The schema borrows their names.  After an error the struct is unchanged. */
ftk_status input_folders_schema(const struct input_folders *folders, struct ArrowSchema *schema);
ftk_status input_folders_batch(const struct input_folders *folders, struct ArrowArray *batch);

#endif
