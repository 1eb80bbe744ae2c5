/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_flatten.h -- replaces the views and simple subqueries of a query with their tables.
 *
 * SQLite does that too, but only after kiln's corrections have read the text.  Those know only
 * tables, so a query would be planned well in one spelling and badly in another:
 *
 *     CREATE VIEW open AS SELECT id, due AS day FROM jobs WHERE done = 0
 *     SELECT min(day) FROM open
 *
 *     1. each view becomes a subquery:  SELECT min(day) FROM (SELECT id, due AS day ...) AS open
 *     2. each simple one is merged:     SELECT min(jobs.due) FROM jobs WHERE (jobs.done = 0)
 *
 * A *simple* subquery, or table of WITH, only joins, filters and computes.  Whatever might change
 * its meaning by the merge stays as it is.
 */
#ifndef SQL_FLATTEN_H
#define SQL_FLATTEN_H

#include "sql/syntax/sql_tree.h"

/*
 * A query with the same rows, from sqlite3_malloc.  NULL if nothing changes, and after any error.
 * SQLite must have compiled the text, which shows that it is valid and loads its tables.
 * The results may have other names, and each parameter becomes ? with its number.
 */
char *sql_flatten(kiln_sql *sql, const char *text);

#endif
