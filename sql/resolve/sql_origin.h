/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_origin.h -- finds the column of a kiln table whose values an expression passes on.
 *
 * That column is the expression's *origin*.  It is followed through parentheses, COLLATE, a unary
 * plus, subqueries, WITH, views, result names, CASE, and the functions that return one of their
 * arguments, such as max, coalesce and lag.
 */
#ifndef BINDINGS_SQL_ORIGIN_H
#define BINDINGS_SQL_ORIGIN_H

#include "sql/resolve/sql_sources.h"
#include "sql/sql_read_internal.h"
#include "sql/syntax/sql_edits.h"

/* A set of types has the bit 1 << type for each kiln_type, and other bits for arrays. */
enum {
    SQL_TYPES_NULL = 1,
    SQL_TYPES_NUMBER = 1 << KILN_INT | 1 << KILN_DOUBLE,
    SQL_TYPES_STORED = (1 << KILN_ANY) - 2, /* each type that a value can have */
    SQL_TYPES_NUMERIC = 1 << KILN_ANY,      /* whatever NUMERIC affinity stores */
};

enum { SQL_PASSES_COLUMN = 1, SQL_PASSES_PARAMETER = 2 };

struct sql_origin {
    const char *name; /* of a result column; NULL: it has none */
    const struct sql_table *table;
    const struct sql_column *column; /* NULL: there is no origin */
    const struct sql_source *source; /* of a COLUMN: the one that has its name; NULL: none */
    uint8_t draws;                   /* from sql_tracer.draws_find, for a result */
    uint8_t passes;                  /* SQL_PASSES_*: the values that it may return unchanged */
    uint32_t types;                  /* the set that its values have; 0: unknown */
    struct {
        const struct sql_table *table;
        const struct sql_column *column; /* NULL: no value comes from a widened column */
        uint32_t types;                  /* the set that those values may have */
        uint32_t other_types;            /* the set of its values from anywhere else */
        bool has_several;                /* other widened columns have a part too */
    } widened;
    bool has_affinity; /* as a column or a CAST has, even if it converts nothing */
    bool direct;       /* it is the column itself, with its collation */
    bool inherits;     /* SQLite gives it the column's collation */
    bool collated;     /* it has a COLLATE */
    bool mixed;        /* it may also have values that the column has not stored */
    bool no_text;      /* it is a number, a blob or null */
    bool of_each;      /* it is a column of kiln_each */
    bool settled;      /* no conversion changes it */
};

/* The columns of a table or a query. */
struct sql_origins {
    struct sql_origin *items;
    uint32_t count;
};

/* The state for one tree.  Results stay valid until sql_tracer_edit or sql_tracer_end. */
struct sql_tracer {
    struct sql_sources sources;
    struct sql_trace *trace; /* shared with the tracers of views */
    bool is_corrected;       /* the text is that of a stored view, whose copy is corrected */
    /* Sets sql_origin.draws for the value of a result.  May be NULL. */
    kiln_status (*draws_find)(struct sql_tracer *tracer, const struct sql_node *value,
                              uint8_t *draws_out);
    /* Returns the types of a value whose form shows none to this module, or 0.  May be NULL. */
    uint32_t (*types_find)(const struct sql_node *value);
};

/* Call sql_tracer_end after an error too.  A session with a database must have a transaction. */
kiln_status sql_tracer_begin(kiln_sql *sql, const char *text, struct sql_tracer *tracer);
/* The same for a tree, which gets a reference. */
kiln_status sql_tracer_begin_with(kiln_sql *sql, struct sql_tree *tree, struct sql_tracer *tracer);
/* Ends a correction: sql_edits_apply, after which the tracer continues with the edited tree. */
kiln_status sql_tracer_edit(struct sql_tracer *tracer, struct sql_edits *edits, kiln_status rc);
void sql_tracer_end(struct sql_tracer *tracer);
/* The same, with the text of the tree from sqlite3_malloc if `rc` is KILN_OK.  *text_out is NULL if
 * there have been no edits. */
kiln_status sql_tracer_finish(struct sql_tracer *tracer, kiln_status rc, char **text_out);
/* Has it traced a query with several SELECTs, or several rows of VALUES? */
bool sql_tracer_has_compound(const struct sql_tracer *tracer);

/* errors of these: KILN_TOOBIG (queries or views are nested too deeply); those of loading a table. */
kiln_status sql_origin_find(struct sql_tracer *tracer, const struct sql_node *value,
                            struct sql_origin *origin_out);
kiln_status sql_origins_of_query(struct sql_tracer *tracer, const struct sql_node *query,
                                 struct sql_origins *origins_out);
kiln_status sql_origins_of_source(struct sql_tracer *tracer, const struct sql_source *source,
                                  struct sql_origins *origins_out);
/* `row` is the RESULTS of one SELECT, or a ROW of VALUES. */
kiln_status sql_origins_of_row(struct sql_tracer *tracer, const struct sql_node *row,
                               struct sql_origins *origins_out);
/* NULL: no column has this name. */
const struct sql_origin *sql_origins_named(struct sql_origins origins, const char *name);

/* For a stand-in of a column, such as the parameter for NEW.x.  If the column converts, this appends
 * a "(" with a comment that names it, and returns true.  The caller then appends the ")". */
bool sql_column_note(const struct sql_table *table, const struct sql_column *column,
                     sqlite3_str *text);
/* The same for a value of a widened column that has this type.  It always appends. */
void sql_type_note(const struct sql_table *table, const struct sql_column *column, kiln_type type,
                   sqlite3_str *text);
#define SQL_WIDENED_MARK "/*kiln$widened*/" /* in a text that sql_widened.h has corrected */
kiln_status sql_view_column_note(kiln_sql *sql, const char *view, struct sql_token column,
                                 sqlite3_str *text, bool *noted_out);
bool sql_has_origin_note(const char *text);

/* ---- sql_stored.c ---------------------------------------------------------------------------- */

enum {
    SQL_STORED_CHECKS = 1 << 9, /* a value that would change is an error */
    SQL_STORED_FINDS = 1 << 10  /* so is one that is stored as null, because nothing equals it */
};
/* The rest of a call after its value; free it with sqlite3_free.  NULL if memory is short. */
char *sql_stored_arguments(const struct sql_table *table, const struct sql_column *column,
                           uint32_t flags);
void sql_stored_function(sqlite3_context *context, int argc, sqlite3_value **argv);

#endif
