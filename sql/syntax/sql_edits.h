/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_edits.h -- collects changes to the text of a tree in any order, and applies them.
 *
 * Replaced spans must not overlap other edits.  At one place, a later edit encloses an earlier one.
 * Each text is from sqlite3_mprintf, and is taken over.  If one is NULL, sql_edits_finish fails.
 */
#ifndef SQL_EDITS_H
#define SQL_EDITS_H

#include "sql/syntax/sql_tree.h"

/* Zero it to begin. */
struct sql_edits {
    struct sql_edit *items;
    uint32_t count, capacity;
    bool has_failed;
    bool names_columns; /* the caller itself keeps the name of a result that is only a column */
};

/* With an empty span, the text precedes what begins there. */
void sql_edit_replace(struct sql_edits *edits, struct sql_span span, char *text);
/* The text follows what ends at `end`. */
void sql_edit_append(struct sql_edits *edits, const char *end, char *text);
void sql_edit_enclose(struct sql_edits *edits, struct sql_span span, char *before, char *after);
/* A node's text for a later place in its statement, so each ? has its number.  NULL: no memory. */
char *sql_copy_numbered(const struct sql_node *node);
/*
 * Frees the edits.  If `rc` is KILN_OK, it applies them first.  *text_out is NULL if there are none.
 * SQLite names a result after its text, so an edited one gets its old text as an alias.
 */
kiln_status sql_edits_finish(kiln_sql *sql, struct sql_edits *edits, const struct sql_tree *tree,
                             kiln_status rc, char **text_out);
/* The same for the text of one node, which has all the edits.  *text_out is NULL only after an
 * error. */
kiln_status sql_edits_print(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *top,
                            kiln_status rc, char **text_out);

#endif
