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

#include "batch/batch.h"

/* Among a session's settings: the address has transactions=concurrent.  A node of an earlier
 * release ignores it. */
#define BATCH_SQL_CONCURRENT (UINT32_C(1) << 30)
/* Likewise, but only with a request id: BEGIN CONCURRENT precedes the statement. */
#define BATCH_SQL_BEGINS (UINT32_C(1) << 29)
/* Likewise: the concurrent transaction that the request begins is BEGIN IMMEDIATE. */
#define BATCH_SQL_IMMEDIATE (UINT32_C(1) << 28)
#define BATCH_SQL_OF_REQUEST                                                                       \
    (BATCH_SQL_BEGINS | BATCH_SQL_IMMEDIATE) /* no connection keeps these */

/* The result of one statement. */
struct workspace_result {
    struct ftk_buffer columns, types, rows; /* the elements of three arrays */
    uint64_t width, row_count, changes;
    uint64_t rows_sum; /* of their checksums, so it does not depend on their order */
    size_t bytes_max;
    bool packs; /* BATCH_SQL_PACKED */
    bool is_resp2;
    int code;                             /* SQLite's, if the statement itself has failed */
    char message[4 * FTK_ERROR_TEXT_MAX]; /* likewise */
};

void batch_sql_result_clear(struct workspace_result *result);
/* Write the entry `name` of a map: an array of `count` elements. */
void batch_sql_list_write(struct resp_out out, const char *name, uint64_t count,
                          const struct ftk_buffer *elements);

enum batch_sql_route {
    BATCH_SQL_ORDINARY, /* the session runs the statement */
    BATCH_SQL_LOCKED,   /* likewise, and the transaction has just locked */
    BATCH_SQL_ANSWERED, /* it has run or failed; without result->code, the thread has the error */
};

struct batch_sql_session;
struct batch_sql_request;

/* A session that has its connection calls this before it prepares a statement.  `result` starts as
 * zero, and the caller clears it.  batch_sql_disconnect ends the transaction. */
typedef enum batch_sql_route batch_sql_router(struct batch_sql_session *session,
                                              const struct batch_sql_request *request,
                                              struct workspace_result *result,
                                              ftk_status *status_out);

/*
 * What a node's connections to one database share.  It lasts as long as any of them.
 *
 * A program sees a generated key before the commit, when no snapshot shows it yet.  So all writers
 * note their last key of each table here, and go above it while any workspace is in use.  That only
 * avoids conflicts: a commit checks its keys.
 */
struct batch_sql_shared {
    struct row_locks *row_locks;
    atomic_uint workspaces; /* in use, or locked and not yet committed */

    /* The rest is private. */
    struct batch_sql_shared *next;
    const kiln_db *db;
    uint32_t references;
    struct ftk_buffer keys;
};

ftk_status batch_sql_shared_hold(const kiln_db *db, struct batch_sql_shared **shared_out);
void batch_sql_shared_release(struct batch_sql_shared *shared); /* NULL is fine */
/* A sql_key_chooser for a kiln_db. */
int64_t batch_sql_key_choose(void *db, kiln_container container, int64_t proposed);

/* Give a new database the schema that `from` sees.  Commit `to` before any other use. */
ftk_status batch_sql_schema_copy(kiln_txn *from, kiln_txn *to);
/* SQLREAD without a batch, on step->txn and step->container.  records_out may be NULL; otherwise
 * release it, also after an error.  errors: FTK_TOOBIG (the records exceed bytes_max). */
ftk_status batch_sql_select(struct batch_step *step, struct ftk_span filter, size_t bytes_max,
                            struct ftk_buffer *records_out, uint64_t *digest_out);

#endif
