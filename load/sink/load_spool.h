/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/load_spool.h -- a transaction of any size for a database without partitions.
 *
 * A *spool* collects operations: in memory, and beyond one batch in an encrypted temporary file.
 * Its commit runs them in a session's transaction, as a sequence of batches.  So slow input never
 * holds the writer lock, and a transaction that is lost with its leader can be sent again.
 *
 * 1. A commit has all its effects or none.  It is sent again only if it had none.
 * 2. The spool is empty after a commit, whatever the outcome.
 */
#ifndef LOAD_SPOOL_H
#define LOAD_SPOOL_H

#include <stdio.h>

#include "ftk/buffer.h"
#include "ftk/temp_file.h"
#include "kiln_client.h"
#include "load/sink/load_refusals.h"

/* An operation with this much data still travels in one request. */
enum { LOAD_SPOOL_BATCH_BYTES = 3 << 19 };

/* Zero it, and set the first members. */
struct load_spool {
    kiln_client *client;
    kiln_client_session *outer; /* if set, a commit is a savepoint in its open transaction */
    const char *settings;       /* pragmas for the spool's own session, or NULL */
    uint32_t timeout_ms;        /* of each request; 0: as long as the leader answers */
    bool is_read_only;          /* every commit only reads, so it needs no right to write */
    bool only_reads;            /* the next one does, and takes no writer lock */
    /* Called as the file is sent.  May be NULL. */
    void (*advanced)(void *context, uint64_t done_bytes, uint64_t total_bytes);
    void *context;
    const struct load_refusals *refusals; /* they get the records that ROWS returns; may be NULL */
    const char *container; /* if not NULL, a duplicate at the commit is traced to its ROWS entry */

    kiln_client_session *own;
    struct ftk_buffer words; /* of the last batch: each has a size (4), and its bytes */
    struct ftk_temp *file;   /* the earlier batches: each has a size (4), and its words */
    FILE *upload;            /* see load_spool_upload */
    off_t upload_start;
    uint64_t upload_bytes;
    struct ftk_error error; /* of an addition */
};

/* The causes of refused records are larger than the records, and must fit one reply. */
static inline size_t
load_spool_batch_bytes(const struct load_spool *spool)
{
    return spool->refusals != NULL ? LOAD_SPOOL_BATCH_BYTES / 8 : LOAD_SPOOL_BATCH_BYTES;
}

void load_spool_release(struct load_spool *spool);

/* Add an operation.  If its last word is too large for a batch, it must be the entries of
 * batch/batch_load.h.  An error is also kept for the commit.  errors: FTK_NOMEM, those of a file. */
ftk_status load_spool_add(struct load_spool *spool, const struct ftk_span *words, size_t count);
#define LOAD_SPOOL_ADD(spool, ...)                                                                 \
    load_spool_add(spool, (const struct ftk_span[]){__VA_ARGS__},                                  \
                   sizeof((const struct ftk_span[]){__VA_ARGS__}) / sizeof(struct ftk_span))

/* Make the rest of a stream the transaction's upload, before any operation is added.  A seekable
 * stream is not copied, but borrowed until the commit. */
ftk_status load_spool_upload(struct load_spool *spool, FILE *in);

/*
 * Run the operations as one transaction.  *reply_out has the replies of the last batch, and the
 * caller frees it.  reply_out may be NULL.
 *
 * Returns the error of an operation, those of kiln_client_session_sql, and:
 *   FTK_IN_DOUBT  it may have committed; after any other error it has not
 *   FTK_TIMEOUT   a request has exceeded timeout_ms
 *   FTK_CANCELED  load_interrupted
 */
ftk_status load_spool_commit(struct load_spool *spool, kiln_reply **reply_out);
void load_spool_discard(struct load_spool *spool);

/* Open a session, and give it these pragmas.  `settings` may be NULL.  Close
 * *session_out also after an error. */
ftk_status load_session_open(kiln_client *client, const kiln_client_call *call,
                             const char *settings, kiln_client_session **session_out);

#endif
