/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_concurrent.h -- a session's side of concurrent transactions.
 *
 * A *concurrent* transaction writes to a workspace (client/sql/README.md), while its connection
 * has a transaction that only reads.  Before its COMMIT, or a statement that no workspace can run,
 * it *locks*: the connection takes the writer lock, and gets the changes.  From then on it is an
 * ordinary transaction, so the session commits it, with its request id, like any other.
 */
#ifndef BATCH_SQL_CONCURRENT_H
#define BATCH_SQL_CONCURRENT_H

#include "batch/batch_reserve.h"

/* Among a session's settings: the address has transactions=concurrent.  A node of an earlier
 * release ignores it. */
#define BATCH_SQL_CONCURRENT (UINT32_C(1) << 30)

/* The result of one statement. */
struct workspace_result {
    struct ftk_buffer columns, types, rows; /* the elements of three arrays */
    uint64_t width, row_count, changes;
    size_t bytes_max;
    bool packs; /* BATCH_SQL_PACKED */
    bool is_resp2;
    int code;                             /* SQLite's, if the statement itself has failed */
    char message[4 * FTK_ERROR_TEXT_MAX]; /* likewise */
};

enum batch_sql_route {
    BATCH_SQL_ORDINARY, /* the session runs the statement */
    BATCH_SQL_LOCKED,   /* likewise, and the transaction has just locked */
    BATCH_SQL_ANSWERED, /* it has run or failed; without result->code, the thread has the error */
};

struct batch_sql_session;
struct batch_sql_request;

/* A session that has its connection calls this before it prepares a statement.  `result` starts as
 * zero, and the caller releases its buffers.  batch_sql_disconnect ends the transaction. */
typedef enum batch_sql_route batch_sql_router(struct batch_sql_session *session,
                                              const struct batch_sql_request *request,
                                              struct workspace_result *result,
                                              ftk_status *status_out);

#endif
