/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_pooled.h -- internal flags of kiln_sql_options, for the Python and Node bindings. */
#ifndef KILN_SQL_POOLED_H
#define KILN_SQL_POOLED_H

/* Another session has the handle's changes(), total_changes() and last_insert_rowid().  A query on
 * a view that calls one does not compile here.  Its kiln_sql_error_code is SQLITE_AUTH, and the
 * binding repeats it in that session. */
enum { SQL_POOLED = 1 << 24 };
extern const char *const sql_counters[]; /* those functions; the list ends with NULL */

/* During kiln_sql_use only this session changes the transaction.  So what it knows of the tables, such
 * as their last keys, stays valid between statements. */
enum { SQL_SOLE_WRITER = 1 << 25 };

#endif
