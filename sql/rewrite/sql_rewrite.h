/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_rewrite.h -- corrects a statement, and has SQLite compile it. */
#ifndef SQL_REWRITE_H
#define SQL_REWRITE_H

#include "sql/catalog/sql_catalog.h"

/* Compiles a text for the session's connection, with the corrections that it needs. */
kiln_status sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out);
/* The same with a text from sqlite3_mprintf, which is freed; NULL is KILN_NOMEM. */
kiln_status sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out);
/* As sql_prepare, for a caller that prepares again after a change of the schema. */
kiln_status sql_prepare_outermost(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out);
/* Corrections that only add speed.  The second needs loaded tables.  *text_out is NULL if nothing
 * changes. */
kiln_status sql_stars_drop(kiln_sql *sql, const char *text, char **text_out);
kiln_status sql_plans_tune(kiln_sql *sql, const char *text, char **text_out);
/* Makes comparisons with kiln's own types convert.  *text_out is NULL if nothing changes. */
kiln_status sql_comparisons_correct(kiln_sql *sql, const char *text, char **text_out);
/* For a client.  With `keeps_where`, the partitions correct the WHERE for widened columns. */
kiln_status sql_comparisons_correct_with(kiln_sql *sql, const char *text, bool keeps_where,
                                         char **text_out);
/* Makes a text name kiln's sqlite_master instead of the connection's.  *text_out has the same size,
 * and is NULL if nothing changes. */
kiln_status sql_master_redirect(kiln_sql *sql, const char *text, char **text_out);

#endif
