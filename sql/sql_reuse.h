/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_reuse.h -- lets a server pass one session, with its statements, from client to client. */
#ifndef KILN_SQL_REUSE_H
#define KILN_SQL_REUSE_H

#include "kiln_sql.h"

/* Is all that the session knows of its tables in the schema?  A container of an earlier release may
 * have no list of columns yet, so a new session might find others. */
bool sql_is_reusable(const kiln_sql *sql);

/* It has no transaction: not its own, not the program's, and not the reader of a statement. */
bool sql_is_idle(const kiln_sql *sql);

/* Give an idle session other options, and set its counters to 0.  KILN_SQL_UNTRUSTED and
 * memory_bytes_max must stay as they are. */
void sql_reuse(kiln_sql *sql, const kiln_sql_options *options);

/* Call it just before the first step of a statement that was compiled earlier.  The statement then
 * sees a change of the schema even if it reads no table, as with LIMIT 0. */
kiln_status sql_reuse_refresh(kiln_sql *sql);

/*
 * Call `commit` in place of kiln_txn_commit for each transaction that has changed something.  The
 * callback owns the transaction.  For a statement that only changes rows, it may return KILN_OK and
 * commit after the last step.  If that fails, the session must be closed.  NULL removes it.
 */
void sql_commit_divert(kiln_sql *sql, kiln_status (*commit)(void *context, kiln_txn *txn),
                       void *context);

/*
 * Borrow the kiln transaction of an open BEGIN or SAVEPOINT, between two statements.  With `writes`
 * it takes the writer lock, and SQL's savepoints cover the caller's changes.  The borrow ends with
 * sql_txn_return.  A statement that fails meanwhile may end the transaction, as RAISE(ROLLBACK) and an
 * interrupt do, so the caller must not use it after such an error.
 * errors: KILN_STATE (no transaction is open), and those of a statement.
 */
kiln_status sql_txn_borrow(kiln_sql *sql, bool writes, kiln_txn **txn_out);
/* `status` is the outcome of the caller's work.  Unless that is a change that the commit will
 * confirm, this waits until the commits that it has read are durable.  It returns `status` or its own
 * error. */
kiln_status sql_txn_return(kiln_sql *sql, bool has_written, kiln_status status);

#endif
