/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_edits.h -- changes a tree, and prints it.
 *
 * A correction reads a tree and records *edits*, which are then applied in their order.  An edit
 * gives its new nodes as a *template*: SQL in which a *hole* stands for an existing node.
 *
 *     sql_edit_replace(edits, value, sqlite3_mprintf("lower(@0) = @%u", sql_hole(edits, other)));
 *
 * @0 is the node that the edit replaces.  Any other hole becomes a copy of its node, with the edits
 * that were recorded earlier.  A hole is a value, a subquery, a table after FROM, or one SELECT.
 *
 * These rules hold for all edits, so no correction needs to think of them:
 * 1. An operator that becomes an operand gets parentheses.
 * 2. Each parameter keeps its number, wherever it moves.
 * 3. SQLite names a result after its text, so an edited result gets its old text as an alias.
 * 4. A tree that has another reference does not change.  The edits go to a copy.
 *
 * Each text is from sqlite3_mprintf, and is taken over.  If one is NULL, applying the edits fails.
 */
#ifndef SQL_EDITS_H
#define SQL_EDITS_H

#include "sql/syntax/sql_tree.h"

/* Zero it to begin. */
struct sql_edits {
    struct sql_edit *items;
    struct sql_hole *holes;
    uint32_t count, capacity, hole_count, hole_capacity;
    bool has_failed;
    bool names_columns; /* the caller itself keeps the name of a result that is only a column */
};

/* The number of a hole for this node. */
uint32_t sql_hole(struct sql_edits *edits, const struct sql_node *node);
/* The same for a node of another tree, which gets a reference. */
uint32_t sql_hole_from(struct sql_edits *edits, struct sql_tree *tree, const struct sql_node *node);
/* Writes a template for the tables of a FROM, with their joins.  It must have no USING. */
void sql_from_write(struct sql_edits *edits, const struct sql_node *from, sqlite3_str *template);

/* A RESULT, KEY, SOURCE or SELECT may become a list of them.  A later edit of the same node encloses
 * this one.  Its descendants can have later edits only if the template has @0. */
void sql_edit_replace(struct sql_edits *edits, const struct sql_node *node, char *template);
/* Adds a node of this kind after its sibling: a WHERE, ON, SET, NAMES or NAME. */
void sql_edit_insert(struct sql_edits *edits, const struct sql_node *after, enum sql_kind kind,
                     char *template);
void sql_edit_remove(struct sql_edits *edits, const struct sql_node *node);
/* Adds a first conjunct to an ON, or to the WHERE of a SELECT that has a FROM. */
void sql_edit_require(struct sql_edits *edits, const struct sql_node *owner, char *template);
/* Names a RESULT or a subquery's SOURCE that has no alias. */
void sql_edit_alias(struct sql_edits *edits, const struct sql_node *node, char *name);
/* Gives a SOURCE another table, as [schema.]name. */
void sql_edit_rename(struct sql_edits *edits, const struct sql_node *source, char *name);
/* Joins a SOURCE by JOIN, CROSS JOIN or LEFT JOIN. */
void sql_edit_join(struct sql_edits *edits, const struct sql_node *source, const char *words);
/* Makes a DELETE an UPDATE, or the reverse.  The caller adds or removes the SET. */
void sql_edit_verb(struct sql_edits *edits, const struct sql_node *write, enum sql_kind kind);

void sql_edits_free(struct sql_edits *edits); /* which are then empty */
/*
 * Frees the edits.  If `rc` is KILN_OK, it applies them first, which may replace *tree_inout.
 * After an error, the tree may only be released.
 *  errors: KILN_TOOBIG (the tree has grown too much), KILN_NOMEM, KILN_INTERNAL.
 */
kiln_status sql_edits_apply(kiln_sql *sql, struct sql_edits *edits, struct sql_tree **tree_inout,
                            kiln_status rc);
/* The same on a copy of one node, which has all the edits.  It returns that copy as a part for
 * another statement, so each parameter is written with its number.  *text_out is NULL after errors. */
kiln_status sql_edits_print(kiln_sql *sql, struct sql_edits *edits, const struct sql_node *top,
                            kiln_status rc, char **text_out);
/* Makes tree->text that of the edited tree.  It does nothing if that is so already. */
kiln_status sql_tree_print(kiln_sql *sql, struct sql_tree **tree_inout);
/* The invariant of a printed tree: parsing its text gives the same nodes, and so SQLite reads what
 * the corrections have meant.  That costs a parse, so only builds with ASan assert it. */
bool sql_tree_is_its_text(const struct sql_tree *tree);

#endif
