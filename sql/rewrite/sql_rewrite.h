/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_rewrite.h -- corrects a statement, and has SQLite compile it. */
#ifndef SQL_REWRITE_H
#define SQL_REWRITE_H

#include "sql/resolve/sql_origin.h"

struct sql_prepared {
    sqlite3_stmt *statement;
    sqlite3_stmt *original; /* if it is not NULL, it has the names of the columns */
    struct sql_tree *flat;  /* the query without its views, if that has one table; else NULL */
    bool is_corrected;      /* SQLite has another text, which depends on the schema */
    bool is_flat;           /* views or subqueries have been replaced (sql_flatten.h) */
};

/* Compiles a text for the session's connection, with the corrections that it needs. */
kiln_status sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out);
/* The same with a text from sqlite3_mprintf, which is freed; NULL is KILN_NOMEM. */
kiln_status sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out);
/* The same for a tree, which does not change. */
kiln_status sql_prepare_tree(kiln_sql *sql, struct sql_tree *tree, sqlite3_stmt **statement_out);
/* The same for a caller that prepares again after a change of the schema. */
kiln_status sql_prepare_outermost(kiln_sql *sql, struct sql_tree *tree,
                                  struct sql_prepared *prepared_out);
void sql_prepared_free(struct sql_prepared *prepared); /* which becomes zero */

/* ---- corrections, which edit the tree of their tracer ---------------------------------------- */

/* All that SQLite needs before it can read a statement or a view. */
kiln_status sql_names_correct(struct sql_tracer *tracer);
kiln_status sql_tables_correct(struct sql_tracer *tracer);
/* These two only add speed.  The second needs loaded tables. */
kiln_status sql_stars_drop(struct sql_tracer *tracer);
kiln_status sql_plans_tune(struct sql_tracer *tracer);
/* Makes comparisons with kiln's own types convert.  With `keeps_where`, a client leaves the widened
 * columns of the WHERE to the partitions. */
kiln_status sql_comparisons_correct(struct sql_tracer *tracer, bool keeps_where);

/* ---- for callers that compile a text themselves ---------------------------------------------- */

/* *text_out is NULL if nothing changes. */
kiln_status sql_comparisons_correct_text(kiln_sql *sql, const char *text, bool keeps_where,
                                         char **text_out);
/* Makes a text name kiln's sqlite_master instead of the connection's. */
kiln_status sql_master_redirect_in_place(kiln_sql *sql, char *text);

#endif
