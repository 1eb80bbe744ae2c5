/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_flatten.h -- replaces the views and simple subqueries of a query with their tables.
 *
 * SQLite does that too, but only after kiln's corrections have read the tree.  Those know only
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

#include "sql/resolve/sql_origin.h"

/* Begins a tracer with the tree of sql_view_text.  Call sql_tracer_end in any case. */
kiln_status sql_view_begin(kiln_sql *sql, const struct sql_object *view, struct sql_tracer *tracer);
/* SQLite must have compiled the statement, which shows that it is valid and loads its tables.
 * The rows stay the same, but the results may get other names. */
kiln_status sql_flatten(struct sql_tracer *tracer);

#endif
