/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_row_locks.h -- LOCK and UNLOCK: the row locks of a partition (row_locks.h).
 * docs/internals/wire.md has their bytes.
 */
#ifndef BATCH_BATCH_ROW_LOCKS_H
#define BATCH_BATCH_ROW_LOCKS_H

#include "batch/batch.h"

enum batch_lock_kind {
    BATCH_LOCK_ROW,
    BATCH_LOCK_VALUE,
    BATCH_LOCK_FOUND,   /* the row that the batch's last read has found, if it has found one */
    BATCH_LOCK_MISSING, /* the value, if that read has found no row */
    BATCH_LOCK_KINDS,
};

enum { BATCH_LOCK_REQUEST_BYTES = 16, BATCH_LOCK_REQUESTS_MAX = 1024 };

void batch_lock_request_write(enum batch_lock_kind kind, const struct row_request *request,
                              struct ftk_buffer *bytes);

/* LOCK handles its requests in order, and stops at the first that is not granted. */
struct batch_lock_reply {
    uint64_t token;           /* 0: the owner has no locks there */
    struct row_answer answer; /* to the last request that it has handled */
    struct row_key key;       /* of that request; the container is 0 if there was none */
    struct ftk_span digests;  /* for each granted request: the row's digest, or 0 (8 bytes) */
};

bool batch_lock_reply_read(struct ftk_span bytes, struct batch_lock_reply *reply_out);
/* The digest of a record in step->txn; 0 if there is none.  The step is scratch. */
ftk_status batch_row_digest(struct batch_step *step, struct row_key key, uint64_t *digest_out);

ftk_status batch__lock_run(struct batch_step *step);
ftk_status batch__unlock_run(struct batch_step *step);
ftk_status batch__reserve_run(struct batch_step *step);
/* The batch is about to change the record step->id.
 * errors: FTK_CONFLICT (a commit of SQL) or FTK_NOT_LEADER (any other batch): it is locked. */
ftk_status batch__row_admit(struct batch_step *step);
/* The step's write transaction has ended.  A commit releases the locks that its batches name. */
void batch__row_writer_end(struct batch_step *step, bool has_committed);

#endif
