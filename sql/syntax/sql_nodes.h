/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_nodes.h -- the memory of a tree, and the steps that edits are made of.
 *
 * The tree keeps all of its text.  A *closed* node is its span.  Before anything in or below a node
 * changes, it is *opened*: each child gets the text before it as its *lead*, and the rest is the
 * node's *tail*.  So the ancestors of an open node are open.
 *
 *     coalesce(a, b + 1)      lead "coalesce("  a   lead ", "  b + 1   tail ")"
 */
#ifndef SQL_NODES_H
#define SQL_NODES_H

#include "sql/syntax/sql_tree.h"

/* The readers of a tree see its nodes as constant. */
static inline struct sql_node *
sql_node_writable(const struct sql_node *node)
{
    const union {
        const struct sql_node *read;
        struct sql_node *written;
    } pointer = {node};

    return pointer.written;
}

/* `expected` is a guess of how many more will follow.  NULL if memory is short. */
struct sql_node *sql_node_new(struct sql_tree *tree, size_t expected);
/* These free the text, or release the other tree, together with the tree; after KILN_NOMEM at once. */
kiln_status sql_tree_keep_text(struct sql_tree *tree, char *text);
kiln_status sql_tree_keep_tree(struct sql_tree *tree, struct sql_tree *other);

/* Copies a node with all below it, and sets their twins.  errors: KILN_NOMEM, KILN_TOOBIG. */
kiln_status sql_node_copy(struct sql_tree *tree, const struct sql_node *top,
                          struct sql_node **copy_out);
/* A new tree with a copy of `top`, which is a root or becomes its only child.  The caller must keep
 * the texts of `top` alive.  errors: KILN_NOMEM. */
kiln_status sql_tree_copy(const struct sql_node *top, struct sql_tree **tree_out);

/* Opens a node and its ancestors, and returns the highest of those. */
const struct sql_node *sql_node_open(struct sql_node *node);
/* The parent must be open for these three.  The first keeps the node's address and its lead. */
void sql_node_overwrite(struct sql_node *node, const struct sql_node *content);
void sql_node_link(struct sql_node *after, struct sql_node *first, struct sql_node *last);
void sql_node_unlink(struct sql_node *node);
/* Computes again what the parser has derived: kinds, heights, counts and the numbers of sources.
 *  errors: KILN_TOOBIG (it is too high). */
kiln_status sql_tree_recount(struct sql_tree *tree);

/* From sqlite3_malloc; NULL if memory is short. */
char *sql_node_print(const struct sql_node *top);

/* Parses a template (sql_edits.h) into the tree's memory, as the open parent of one or more nodes
 * of this kind.  A hole is a PARAMETER.  The tree must keep the text.  It is in sql_parser.c. */
kiln_status sql_template_parse(struct sql_tree *tree, char *text, enum sql_kind kind,
                               struct sql_node **list_out);

#endif
