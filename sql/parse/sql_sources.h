/* SPDX-License-Identifier: Apache-2.0 */
/* sql/parse/sql_sources.h -- the tables that a statement names, found without parsing it. */
#ifndef BINDINGS_SQL_SOURCES_H
#define BINDINGS_SQL_SOURCES_H

#include "sql/sql_internal.h"

enum { SQL_NESTING_MAX = 1000 }; /* of parentheses; SQLite has the same limit for expressions */
#define sql_nesting_fail(sql)                                                                      \
    sql_fail((sql), KILN_TOOBIG, "the statement is nested more than %d levels deep",               \
             SQL_NESTING_MAX)

/* A table, view or subquery after FROM, JOIN, INTO, UPDATE or IN. */
struct sql_source {
    struct sql_token schema, name, alias; /* size 0: absent.  The name of a subquery is its "(" */
    struct sql_token rest;                /* the next token */
    struct sql_token join_alias;          /* of a join in parentheses around it; size 0: absent */
    struct sql_table *table;              /* NULL: it is not one of kiln's */
    struct sql_token query;   /* the "(" of a subquery, or of a table of WITH; else text is NULL */
    struct sql_token columns; /* the "(" of the names that WITH gives; else text is NULL */
    struct sql_span scope;    /* its SELECT, or its statement in a trigger */
    bool follows_in;          /* as in `x IN name`, where no expression sees its columns */
    bool follows_into;
};

struct sql_sources {
    kiln_sql *sql;
    struct sql_source *items; /* in the order of the text; free them with sqlite3_free */
    uint32_t count, capacity;
};

/* errors: KILN_TOOBIG (SQL_NESTING_MAX), KILN_NOMEM.  Free the items in any case. */
kiln_status sql_sources_find(kiln_sql *sql, const char *text, struct sql_sources *sources);

static inline bool
sql_source_is_visible(const struct sql_source *source, const char *place)
{
    return source->scope.text <= place && place < source->scope.end && !source->follows_in;
}

/* Is it a table of kiln that no temporary or attached one hides? */
bool sql_source_is_own(kiln_sql *sql, const struct sql_source *source);
/* Does the qualifier of a column name the source?  One of size 0 names any. */
bool sql_source_is_named(const struct sql_source *source, struct sql_token qualifier);
/* The column of the innermost loaded table that has this name; NULL: none has.  The qualifier may
 * have size 0. */
const struct sql_column *sql_sources_resolve(const struct sql_sources *sources,
                                             struct sql_token qualifier, struct sql_token column,
                                             const struct sql_source **source_out);
/* How many tables are visible at a place in the text.  0 if any of them is not kiln's. */
uint32_t sql_sources_joined(const struct sql_sources *sources, const char *place);

#endif
