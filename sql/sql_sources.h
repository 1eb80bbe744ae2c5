/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_sources.h -- the tables that a statement names, found by its keywords and parentheses. */
#ifndef BINDINGS_SQL_SOURCES_H
#define BINDINGS_SQL_SOURCES_H

#include "sql/sql_internal.h"

enum { SQL_NESTING_MAX = 64 }; /* deeper parentheses are skipped */

/* A table, view or subquery after FROM, JOIN, INTO, UPDATE or IN. */
struct sql_source {
    struct sql_token schema, name, alias; /* size 0: absent */
    struct sql_token rest;                /* the next token */
    struct sql_table *table;              /* NULL: it is not one of kiln's */
    struct sql_span scope;                /* its SELECT */
};

struct sql_sources {
    kiln_sql *sql;
    struct sql_source *items; /* in the order of the text; free them with sqlite3_free */
    uint32_t count, capacity;
};

kiln_status sql_sources_find(kiln_sql *sql, const char *text, struct sql_sources *sources);
/* The column of the innermost loaded table that has this name; NULL: none has.  The qualifier may
 * have size 0. */
const struct sql_column *sql_sources_resolve(const struct sql_sources *sources,
                                             struct sql_token qualifier, struct sql_token column,
                                             const struct sql_source **source_out);
/* How many tables are visible at a place in the text.  0 if any of them is not kiln's. */
uint32_t sql_sources_joined(const struct sql_sources *sources, const char *place);

#endif
