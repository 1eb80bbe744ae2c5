/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_sources.h -- resolves the tables of a syntax tree, and names of their columns.
 *
 * A *scope* is a SELECT, UPDATE or DELETE.  A name is sought among the sources of the innermost
 * scope that it sees, then among the aliases of that scope's results, and then further out.
 */
#ifndef BINDINGS_SQL_SOURCES_H
#define BINDINGS_SQL_SOURCES_H

#include "sql/catalog/sql_catalog.h"
#include "sql/syntax/sql_tree.h"

/* A table, view or subquery after FROM, JOIN, INTO, UPDATE or IN; or a join in parentheses. */
struct sql_source {
    const struct sql_node *node;
    struct sql_token schema, name;  /* size 0: absent */
    struct sql_table *table;        /* NULL: it is not one of kiln's */
    const struct sql_node *query;   /* a subquery, or that of a table of WITH; else NULL */
    const struct sql_node *columns; /* the NAMES that WITH gives; else NULL */
    const struct sql_node *scope;   /* NULL: no name sees it, as after INTO or IN */
};

struct sql_sources {
    kiln_sql *sql;
    struct sql_tree *tree;
    struct sql_source *items; /* by sql_node.number, which is the order of the text */
    uint32_t count;
};

/* errors: those of sql_tree_take.  Call sql_sources_free in any case. */
kiln_status sql_sources_find(kiln_sql *sql, const char *text, struct sql_sources *sources);
/* The same for a tree, whose reference it takes over.  errors: KILN_NOMEM. */
kiln_status sql_sources_of(kiln_sql *sql, struct sql_tree *tree, struct sql_sources *sources);
void sql_sources_free(struct sql_sources *sources); /* which may be zeroed */

/* The innermost table of WITH that a SOURCE names; NULL: none.  Each table of a WITH is visible in
 * all the others, also in earlier ones. */
const struct sql_node *sql_source_common(const struct sql_node *source);
/* The innermost scope that a node sees; NULL: there is none.  Of a scope, it is the next outer. */
const struct sql_node *sql_scope_of(const struct sql_node *node);
/* The RESULT of a scope that an unqualified COLUMN means if no source has it; NULL: none. */
const struct sql_node *sql_scope_alias(const struct sql_node *scope, const struct sql_node *column);
/* Is it a table of kiln that no temporary or attached one hides? */
bool sql_source_is_own(kiln_sql *sql, const struct sql_source *source);
/* SQLite finds a table of kiln in any schema that lacks its name.
 * errors: KILN_INVALID (the source is such a table, with another schema than "main"). */
kiln_status sql_source_schema_check(kiln_sql *sql, const struct sql_source *source);
/* Does the qualifier of a column name the source?  One of size 0 names any. */
bool sql_source_is_named(const struct sql_source *source, struct sql_token qualifier);
/* Does the column of a source have numeric affinity, and no collation? */
bool sql_source_is_numeric(const struct sql_source *source, const struct sql_column *column);
/* Does an equality between these columns convert neither, so that an index of either serves it? */
bool sql_sources_compare_alike(const struct sql_source *a, const struct sql_column *of_a,
                               const struct sql_source *b, const struct sql_column *of_b);
/* The column of a loaded table of kiln that a value is.  NULL if it may be anything else. */
const struct sql_column *sql_sources_resolve(const struct sql_sources *sources,
                                             const struct sql_node *value,
                                             const struct sql_source **source_out);

#endif
