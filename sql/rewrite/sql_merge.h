/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_merge.h -- merges a simple subquery into the SELECT that reads it (sql_flatten.h). */
#ifndef SQL_MERGE_H
#define SQL_MERGE_H

#include "sql/resolve/sql_origin.h"

/* Gives `edits`, which must be empty, those for the first subquery that allows it.  `round` must
 * differ between the calls for one statement. */
kiln_status sql_subquery_merge(struct sql_tracer *tracer, uint32_t round, struct sql_edits *edits);

#endif
