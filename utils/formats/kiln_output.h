/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_output.h -- records as JSON lines, CSV (RFC 4180) or an aligned table.
 *
 * A column is the id or a top-level field.  Columns are matched by name, because the records of a
 * search may come from containers with different fields of one name.
 *
 * CSV has a column for each occurrence of a field; a group is its JSON, an empty cell is no value
 * and "" an empty one.  Unless the columns are listed, the caller first passes every record to
 * utils_output_measure.  A table has one column for each field, and is written in pages.
 */
#ifndef UTILS_KILN_OUTPUT_H
#define UTILS_KILN_OUTPUT_H

#include "utils/base/kiln_command.h"
#include "utils/formats/kiln_grid.h"

/* With the last, this module only keeps the list of columns; kiln_columnar.h takes the rows. */
enum utils_form { UTILS_FORM_JSON, UTILS_FORM_CSV, UTILS_FORM_TABLE, UTILS_FORM_COLUMNAR };

/* Start with all zero but the settings; release it after use. */
struct utils_output {
    enum utils_form form;
    char separator;
    bool types;    /* the CSV header has NAME:TYPE */
    bool raw_text; /* a CSV text gets no apostrophe, even if a spreadsheet would run it */

    bool listed; /* utils_output_select has fixed the columns */
    struct ftk_buffer columns, fields, cells, text, items;
    kiln_record *part;
    struct utils_grid grid;
    uint64_t rows;
};

/* The settings from the command's options.  false: they conflict, which is reported. */
bool utils_output_options(const struct utils_call *call, struct utils_output *output_out);
void utils_output_release(struct utils_output *output);
/* Give another thread the same settings and columns.  `to` is all zero. */
ftk_status utils_output_copy(struct utils_output *to, const struct utils_output *from);

/*
 * Fix the columns to a list of NAME or NAME:TYPE, which is one line of CSV.  The names are those
 * that `container` sees; with container 0, those of any container.
 *
 * Returns FTK_NOTFOUND for an unknown field, and FTK_INVALID for a malformed list.
 */
ftk_status utils_output_select(struct utils_output *output, kiln_txn *txn, kiln_container container,
                               const char *list);

/* Before measuring: begin with the columns that a load or SQL has set, even without values. */
ftk_status utils_output_seed(struct utils_output *output, kiln_txn *txn, kiln_container container);
/* After it: make the columns of each repeated field adjacent. */
ftk_status utils_output_group(struct utils_output *output);

/* The columns, and the name of one as a JSON key. */
size_t utils_output_count(const struct utils_output *output);
const char *utils_output_key(const struct utils_output *output, size_t index);

static inline bool
utils_output_needs_measuring(const struct utils_output *output)
{
    return output->form == UTILS_FORM_CSV && !output->listed;
}

/* Add the columns that the record needs. */
ftk_status utils_output_measure(struct utils_output *output, kiln_txn *txn,
                                const kiln_record *record);

/* Each appends text to `out`: the header, a record, and what is still buffered. */
ftk_status utils_output_begin(struct utils_output *output, struct ftk_buffer *out);
ftk_status utils_output_record(struct utils_output *output, kiln_txn *txn,
                               const kiln_record *record, uint64_t id, struct ftk_buffer *out);
ftk_status utils_output_end(struct utils_output *output, struct ftk_buffer *out);

/*
 * For rows that are not records.  Forget the columns, name the new ones, and pass the rows between
 * utils_output_begin and utils_output_end.  A row has one item for each column.  Type 0 is null,
 * and the data of a KILN_GROUP is valid JSON.
 */
void utils_output_forget(struct utils_output *output);
ftk_status utils_output_name(struct utils_output *output, const char *name);
ftk_status utils_output_row(struct utils_output *output, const kiln_item *items,
                            struct ftk_buffer *out);

#endif
