/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_pooled.h -- an internal flag of kiln_sql_options, for the Python and Node bindings. */
#ifndef KILN_SQL_POOLED_H
#define KILN_SQL_POOLED_H

/* Another session has the handle's changes(), total_changes() and last_insert_rowid().  A view that
 * calls one fails here with "unsafe use of", and the binding repeats the query in that session. */
enum { SQL_POOLED = 1 << 24 };

#endif
