/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/ingest/commit_queue.h -- lets one writer continue while its commits are being synced.
 *
 * A durable commit is logged at once, and is then *pending*.  A thread waits for the newest pending
 * commit, which syncs and publishes all of them, as group commit does for several writers.
 *
 * Invariants
 * 1. A commit is reported once, in order, and only after it has its durability.
 * 2. The pending commits are limited in number and in bytes: their log, and the pages that they
 *    have replaced, which cannot be reused yet.  At a limit the writer syncs them itself, so the
 *    queue works without its thread.
 * 3. The mutex is a leaf.
 */
#ifndef ENGINE_COMMIT_QUEUE_H
#define ENGINE_COMMIT_QUEUE_H

#include "engine/db/txn.h"
#include "kiln_ingest.h"

enum { COMMITS_PENDING_MAX = 1024 };

struct commit_queue {
    kiln_db *db;
    const kiln_ingest_options *options;
    uint64_t reported, reported_records, sync_ns, dead_bytes;
    struct queued_commit {
        kiln_ingest_progress progress;
        uint64_t since_ns;
        uint64_t bytes;             /* of log and replaced pages, up to its end */
    } commits[COMMITS_PENDING_MAX]; /* by their numbers */
    struct ftk_thread thread;
    bool thread_tried;

    struct ftk_mutex mutex; /* guards the changes of the rest */
    struct ftk_cond changed;
    struct txn_receipt receipt; /* of the newest pending commit */
    uint64_t logged;
    _Atomic uint64_t durable;
    bool sleeps, ends;
};

/* The queue is all zero before. */
void commit_queue_init(struct commit_queue *queue, kiln_db *db, const kiln_ingest_options *options);
/* Commit the transaction.  The error may be that of an earlier one's sync. */
ftk_status commit_queue_add(struct commit_queue *queue, kiln_txn *txn,
                            const kiln_ingest_progress *progress);
/* Report the commits that have become durable. */
void commit_queue_report(struct commit_queue *queue);
/* Without a transaction: sync and report the pending commits, and release the queue. */
ftk_status commit_queue_end(struct commit_queue *queue);

#endif
