/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_session.h -- KILN.SESSION: SQL whose transactions span requests.
 *
 * This is the node's half of kiln_client_session_sql.  A *session* runs one statement for each
 * request, and has a connection (batch_sql_connection.h) only during a request or a transaction.
 * The client keeps what outlasts a transaction, and sends it with each request.
 *
 * Inside a transaction, a request may have a batch of operations instead of a statement.  If that
 * batch fails, the client must roll back, because a part of it may have run.
 *
 * A commit that changes something stores its reply under its request's id, as a batch does.  It
 * fails if that id is used, because the client may have concluded from a fence that it never ran.
 */
#ifndef BATCH_SQL_SESSION_H
#define BATCH_SQL_SESSION_H

#include <stdatomic.h>

#include "batch/batch.h"
#include "batch/batch_sql_concurrent.h"
#include "batch/batch_sql_connection.h"
#include "batch/batch_sql_script.h"

enum {
    BATCH_SQL_REQUEST_WORDS = 7,     /* after the command's name */
    BATCH_SQL_PART_BYTES = 256 << 10 /* of rows; a larger result is emitted in parts */
};

/* All spans are borrowed. */
struct batch_sql_request {
    struct ftk_span database;
    bool writes;
    bool needs_barrier; /* it may read without the writer lock, so the leader must be confirmed */
    bool resp3;         /* of the reply */
    uint32_t settings, wait_ms;
    int64_t last_id;
    struct ftk_span text, values; /* the latter as partition_datum_put writes them */
    struct ftk_span client;       /* with `sequence`, the request id; empty: there is none */
    uint64_t sequence;
    struct batch_sql_script script; /* `text` is without its preamble */
};

/* Parse DATABASE MODE SETTINGS LAST_ID WAIT_MS TEXT VALUES.  errors: FTK_INVALID. */
ftk_status batch_sql_request_read(const struct ftk_span words[BATCH_SQL_REQUEST_WORDS],
                                  struct batch_sql_request *request_out);

/* Does it have a batch instead of a statement? */
bool batch_sql_request_has_batch(const struct batch_sql_request *request);

/* Set the first members; the others start as zero. */
struct batch_sql_session {
    struct batch_sql_client client;
    uint32_t time_ms_max; /* of a statement; 0: no limit */
    /* Another thread may set `canceled`.  `adding` is set while a statement that may add data runs,
     * and `full` refuses such a statement.  To stop one, set `full`, and then `canceled` if
     * `adding` is set. */
    const atomic_bool *canceled, *full;
    atomic_bool *adding;
    /* Deliver the next part of the rows of a large result.  It may wait for the client. */
    void (*emit)(void *context, struct ftk_span rows);
    /* Called when `locks` changes.  May be NULL. */
    void (*locks_note)(void *context, bool locks);
    void *context;
    batch_sql_router *router; /* NULL: no transaction is concurrent */

    struct batch_sql_connection *connection; /* between requests: NULL, or it has a transaction */
    bool writes;                             /* that transaction may write */
    bool locks; /* it has the writer lock or waits for it, and has not begun to commit */
    struct batch_session batches; /* its `sql` is set once the transaction has run a batch */

    /* The last reply is `head`, the emitted parts and `rows`.  If it has failed, it is `head`. */
    struct ftk_buffer head, rows;
    bool has_emitted, has_failed, was_interrupted;
};

/*
 * Run a request.  The statement's own error is part of the reply.
 *
 * errors, without a reply: FTK_STATE (a request that only reads, in a write transaction),
 * FTK_IN_DOUBT (the statement has run, but there is no memory for its reply).
 */
ftk_status batch_sql_session_run(struct batch_sql_session *session,
                                 const struct batch_sql_request *request);
/* Roll back its transaction, and free its memory.  It can be used again. */
void batch_sql_session_end(struct batch_sql_session *session);

#endif
