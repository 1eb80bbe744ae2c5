/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_pooled.h -- internal flags of kiln_sql_options, for the Python and Node bindings. */
#ifndef KILN_SQL_POOLED_H
#define KILN_SQL_POOLED_H

/* Another session has the handle's changes(), total_changes() and last_insert_rowid().  A view that
 * calls one fails here with "unsafe use of", and the binding repeats the query in that session. */
enum { SQL_POOLED = 1 << 24 };

/* During kiln_sql_use only this session changes the transaction.  So what it knows of the tables, such
 * as their last keys, stays valid between statements. */
enum { SQL_SOLE_WRITER = 1 << 25 };

#endif
