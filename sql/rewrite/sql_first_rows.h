/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_first_rows.h -- corrections that let an ORDER BY with a LIMIT end early. */
#ifndef SQL_FIRST_ROWS_H
#define SQL_FIRST_ROWS_H

#include "sql/resolve/sql_origin.h"

/* Gives each query that needs it a bound. */
kiln_status sql_first_rows_bound(struct sql_tracer *tracer);
/* Adds the other edits for one SELECT.  They change no result. */
void sql_first_rows_tune(const struct sql_sources *sources, const struct sql_node *select,
                         struct sql_edits *edits);

#endif
