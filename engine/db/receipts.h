/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/receipts.h -- commits that finish in the background (kiln_txn_commit_async).
 *
 * The caller starts a commit (txn_commit_start), and appends its receipt to the handle's queue.
 * One job finishes the commits of the queue, with the code that a blocking commit runs.  So logs,
 * guests and replicas need no case here.  The first commit of a *round* syncs for all of them.
 *
 *     started --(job: txn_commit_finish)--> decided --(program)--> collected
 *
 * Invariants
 * 1. Receipts are numbered from 1, and are decided in that order, by one thread at a time.
 * 2. While one is undecided, a thread is deciding or is about to.  If no thread can be started,
 *    that is the caller of the commit.
 * 3. The undecided commits are limited in bytes, because the pages that they have replaced cannot
 *    be reused yet.
 * 4. A receipt is *watched* once a wait has found it undecided.  Only the decision of a watched one
 *    wakes the descriptors.  Both steps hold the mutex, so no wake-up is lost.
 * 5. The queue lives until the database is closed and its last receipt is freed.  A receipt lives
 *    until it is decided and the program has freed it.
 * 6. The mutex is a leaf.
 */
#ifndef ENGINE_RECEIPTS_H
#define ENGINE_RECEIPTS_H

#include "engine/db/txn.h"

/* These four are the calls of kiln.h.  The first and the last note their errors (db_answer).
 * `txn` has passed db_check_process and txn_check_idle; it may be NULL if nothing is to be done. */
ftk_status receipts_commit(kiln_db *handle, kiln_txn *txn, kiln_receipt **receipt_out);
ftk_status receipt_wait(kiln_receipt *receipt, uint32_t timeout_ms);
void receipt_free(kiln_receipt *receipt);
ftk_status receipts_descriptor(kiln_db *handle, int *descriptor_out);

/* Wait until the commits that were started before the call are decided. */
void receipts_drain(kiln_db *handle);
/* The same, and then end the job and the descriptors. */
void receipts_close(kiln_db *handle);

#endif
