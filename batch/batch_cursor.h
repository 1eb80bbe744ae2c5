/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_cursor.h -- a read whose rows take several requests, and come from one snapshot.
 *
 * A *cursor* begins as an ordinary reading batch, in one of two forms:
 *
 *     CURSOR QUERY orders {...} 1000 ""           one operation that lists rows
 *     SQL whose time limit has BATCH_SQL_PAGED    the rows of its last statement
 *
 * Its reply is the first *page*, a map with `more` and `rows`.  If more rows follow, the cursor is
 * *open*: it keeps the batch's read transaction.  NEXT then returns a page, KEEP does nothing, and
 * CLOSE ends the cursor.  Each of these is a batch of its own.
 *
 * 1. A cursor is open only between a page with `more` and the next page, an error or its close.
 * 2. A scan or search continues after its last key.  A query or statement is *suspended* between
 *    pages, so it never groups twice, and sorts all rows at most once.  A query without groups
 *    begins that run at its second page, because it finds the first one faster with a limit.
 * 3. A cursor is for one thread at a time.  Its owner limits its idle time.
 */
#ifndef BATCH_CURSOR_H
#define BATCH_CURSOR_H

#include "batch/batch.h"

enum { BATCH_CURSOR_PAGE_BYTES = 1 << 20 }; /* a page ends with the row that reaches this size */

/* A suspended query or statement.  All zero: there is none.  Release it before its transaction
 * ends, and while no other thread uses that transaction. */
struct batch_suspended {
    void *run;
    void (*release)(void *run);
};

void batch_suspended_release(struct batch_suspended *suspended);

/* Does this checked batch ask for a later page of a QUERY, with PAGE? */
bool batch_continues_query(const struct batch *batch);

/* All zero is a new cursor. */
struct batch_cursor {
    uint64_t sort_bytes; /* the memory of a QUERY, beyond which it spills; 0: the default */

    kiln_db *db;   /* set once it is open; borrowed until the close */
    kiln_txn *txn; /* NULL: it is not open */
    bool is_sql;
    uint64_t time_ms; /* the limit of each page of SQL */
    bool has_ended;   /* by the running batch, which still uses the transaction */
    struct batch_suspended suspended;
    struct ftk_span words[1 + BATCH_ARITY_MAX]; /* of its operation, in `bytes` */
    struct ftk_buffer bytes;
    struct ftk_buffer continuation; /* as PAGE takes it */
};

enum batch_cursor_use { BATCH_CURSOR_UNUSED, BATCH_CURSOR_OPENS, BATCH_CURSOR_CONTINUES };

enum batch_cursor_use batch_cursor_use(const struct batch *batch);
/* As batch_run, for a reading batch with batch->cursor.  An open cursor ignores `db`. */
void batch_cursor_run(const struct batch *batch, kiln_db *db, struct resp_out out);
/* It may be called again. */
void batch_cursor_close(struct batch_cursor *cursor);

#endif
