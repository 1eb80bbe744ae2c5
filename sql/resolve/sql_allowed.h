/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_allowed.h -- what a statement may ask of a session's own SQLite connection.
 *
 * The main database of that connection is empty, so anything that describes or changes its file
 * would give a wrong result.  A pragma reaches SQLite only if it is on the list of sql_allowed.c.
 */
#ifndef BINDINGS_SQL_ALLOWED_H
#define BINDINGS_SQL_ALLOWED_H

#include "sql/resolve/sql_sources.h"

/* For a pragma on the main database.  errors: KILN_INVALID (kiln neither answers nor allows it). */
kiln_status sql_allowed_pragma(kiln_sql *sql, const char *name);
/* The same for a table that is not kiln's, such as pragma_page_count or dbstat. */
kiln_status sql_allowed_source(kiln_sql *sql, const struct sql_source *source);
/* The same for CREATE VIRTUAL TABLE, from its USING on. */
kiln_status sql_allowed_module(kiln_sql *sql, struct sql_token using);

#endif
