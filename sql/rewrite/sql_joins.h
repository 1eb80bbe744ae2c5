/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_joins.h -- two rules for joins that SQLite applies only to its own tables.
 *
 * - A LEFT JOIN is an inner one if the WHERE drops its unmatched rows.  It may then come first.
 * - `x IN (SELECT c FROM t)` can search an index of `c`, instead of copying all its values.
 */
#ifndef SQL_JOINS_H
#define SQL_JOINS_H

#include "sql/resolve/sql_origin.h"

/* It changes no result. */
kiln_status sql_joins_tune(struct sql_tracer *tracer);

#endif
