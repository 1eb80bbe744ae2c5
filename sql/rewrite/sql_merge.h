/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_merge.h -- merges a simple subquery into the SELECT that reads it (sql_flatten.h). */
#ifndef SQL_MERGE_H
#define SQL_MERGE_H

#include "sql/syntax/sql_tree.h"

/* Merges the first one that allows it.  Parameters must have explicit numbers, and `round` must
 * differ between the calls for one statement.  *text_out is NULL if there is none. */
kiln_status sql_subquery_merge(kiln_sql *sql, const char *text, uint32_t round, char **text_out);

#endif
