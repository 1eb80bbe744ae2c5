/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_copies.h -- lets a copied text keep its shape: a scalar, or an array.
 *
 * A text that spells an array is stored as one where each row has its own shape.  That is wrong for
 * a *copy*: a value that the statement passes on from a column (sql/resolve/sql_origin.h).  A copy
 * has a tag (sql/catalog/sql_tags.h), but SQLite drops that in the temporary table of most writes.  So
 * a write also notes a hash of each such text that it reads, with the shapes that it had.  Only a
 * text that it has read in both shapes is ambiguous.
 *
 * Likewise, a copy from a widened column stays a boolean, an instant or an object if its target can
 * hold that.  Its tag decides.
 */
#ifndef SQL_COPIES_H
#define SQL_COPIES_H

#include "sql/sql_common.h"

/* What a statement may store in one column. */
struct sql_copy {
    bool is_copy;
    bool is_widened; /* the source is a widened column ... */
    bool is_own;     /* ... and no other than this one, in the same row */
    bool is_typed;   /* the source has no tags, but may have booleans, instants or objects */
    bool is_mixed;   /* of temporary triggers: some keep the stored value, and some do not */
    uint8_t others;  /* the tags of the values that are not from a widened column */
};

struct sql_row;
struct sql_column;
struct sql_table;

/* errors: those of sql_origin_find. */
kiln_status sql_copy_find(const struct sql_row *row, const struct sql_column *column,
                          struct sql_copy *copy_out);
/* What one statement of a temporary trigger stores in a column.  errors: as above. */
kiln_status sql_copy_of_text(struct sql_table *table, int column, struct sql_span text,
                             struct sql_copy *copy_out);
/* sql_temp_triggers.c: sql_copy_find for the row of such a trigger. */
kiln_status sql_copy_of_triggers(const struct sql_row *row, int column, struct sql_copy *copy_out);
/* Sets *shapes_out to the kiln_shapes that a text for this column may have had.  That is
 * KILN_SHAPES_NONE unless it is a copy.  errors: those of sql_origin_find. */
kiln_status sql_copy_shapes(const struct sql_row *row, const struct sql_column *column,
                            sqlite3_value *value, unsigned *shapes_out);

#endif
