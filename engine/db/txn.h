/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/txn.h -- begin, commit, abort, savepoints. */
#ifndef ENGINE_TXN_H
#define ENGINE_TXN_H

#include "engine/db/coll.h"
#include "ftk/buffer.h"

/* ---- engine/db/txn.c, engine/db/commit.c ---- */

/*
 * May this thread begin, checkpoint or close?  Its archive function runs where the log changes
 * hands, in the close too, and cannot.  errors: FTK_STATE; those of db_check_process.
 */
ftk_status db_check_caller(const kiln_db *db);
/* Note that this thread runs the archive callback of `db`, or none.  Returns the previous note. */
const kiln_db *db_archiving_swap(const kiln_db *db);

ftk_status txn_begin(kiln_db *db, uint32_t kind, kiln_durability durability, uint32_t timeout_ms,
                     kiln_txn **txn_out);
/* A writer that never borrows the lock of a leader.  errors: FTK_NOT_LEADER too. */
ftk_status txn_begin_here(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                          kiln_txn **txn_out);
/* A reader that is never early: for the replay itself (engine/recovery/early.h). */
ftk_status txn_begin_published(kiln_db *db, kiln_txn **txn_out);
/* Count the layers of the published snapshot. */
ftk_status db_layers_count(kiln_db *db, uint64_t *count_out);
/* A reader that has read nothing sees the empty snapshot until it is renewed. */
void txn_unpin(kiln_txn *txn);
/* Another reader of a reader's snapshot.  It ends first: as long as the other one is there, what it
 * pins is pinned. */
ftk_status txn_begin_twin(const kiln_txn *reader, kiln_txn **txn_out);
/* txn_clone.c: a twin that may outlive the reader.  errors: as kiln_txn_clone. */
ftk_status txn_clone(kiln_txn *reader, kiln_txn **clone_out);
/* A writer for the thread of engine/maintain/worker.h.  errors: FTK_CANCELED too. */
ftk_status txn_begin_worker(kiln_db *db, kiln_durability durability, kiln_txn **txn_out);
/* A logged writer, for a caller that has the writer lock.  After an error the lock is free. */
ftk_status txn_begin_locked(kiln_db *db, kiln_durability durability, kiln_txn **txn_out);
/* A writer whose changes are not logged: a compaction, or replicated commits that are applied.
 * timeout_ms is as for db_writer_lock. */
ftk_status txn_begin_unlogged(kiln_db *db, uint32_t timeout_ms, kiln_txn **txn_out);
/* The same for a caller that has the writer lock.  After an error the lock is free. */
ftk_status txn_begin_unlogged_locked(kiln_db *db, kiln_txn **txn_out);
ftk_status txn_commit(kiln_txn *txn);
/* The two halves of a commit that is logged.  Waiting for one receipt covers all earlier ones. */
struct txn_receipt {
    struct db_snapshot snapshot;
    struct db_promise promise;
    uint64_t lsn_end;
    kiln_durability durability;
    bool indebted; /* it must wait for merges too */
};
ftk_status txn_commit_submit(kiln_txn *txn, struct txn_receipt *receipt_out);
ftk_status txn_receipt_wait(kiln_db *db, const struct txn_receipt *receipt);
/* A commit that has released the writer lock.  Its transaction counts as open until it finishes. */
struct pending_commit {
    kiln_db *db;
    enum {
        AWAITS_NOTHING,
        AWAITS_LOG,   /* its own record */
        AWAITS_BASE,  /* it has no changes: the commits that it has read */
        AWAITS_SINK,  /* a quorum, or the verdict of a guest's owner */
        AWAITS_OWNER, /* that verdict, for a deferred writer */
    } awaits;
    struct txn_receipt receipt; /* of AWAITS_LOG and AWAITS_BASE */
    struct db_commit *commit;   /* of AWAITS_SINK and AWAITS_OWNER */
    uint64_t lsn_before;        /* of AWAITS_LOG, as the next two */
    bool published, has_guests;
    bool timed;
    struct txn_timing timing;
    _Atomic uint64_t *ends;
};
/* txn_commit of a writer, in two steps.  Unless the first fails, the second must follow, on any
 * thread.  Both note their errors (db_answer). */
ftk_status txn_commit_start(kiln_txn *txn, struct pending_commit *pending_out);
ftk_status txn_commit_finish(struct pending_commit *pending);
/* txn_commit of a writer, which may leave the sync to txn_receipt_publish, on any thread.  The
 * commit is complete if receipt_out->lsn_end is 0. */
ftk_status txn_commit_unsynced(kiln_txn *txn, struct txn_receipt *receipt_out);
ftk_status txn_receipt_publish(kiln_db *db, const struct txn_receipt *receipt);
/* Under the writer lock: write the log, wait for all promises, and publish the newest snapshot. */
ftk_status txn_newest_publish(kiln_db *db);
/* Under the writer lock: give the newest snapshot a later sequence. */
void txn_sequence_pass(kiln_db *db, uint64_t sequence);
void txn_abort(kiln_txn *txn);
ftk_status txn_rollback(kiln_txn *txn); /* kiln_txn_rollback; the error is noted (db_answer) */
void txn_drop(kiln_txn *txn); /* the first half of an abort, for a commit that has other steps */
void txn_abort_keeping_lock(kiln_txn *txn); /* of a writer that is not logged */
/* recovery: a write transaction that is not logged; commit gives it id and LSN.  It takes no turn,
 * for nobody else writes before the replay is done. */
ftk_status txn_begin_replay(kiln_db *db, kiln_txn **txn_out);
ftk_status txn_commit_replay(kiln_txn *txn, uint64_t id, uint64_t lsn);
/* Free the idle objects in the first so many places. */
void txn_objects_free(kiln_db *db, size_t place_count);
/* The transactions and calls that keep the database open.  0: at some instant there was none. */
uint64_t txn_open_count(kiln_db *db);
/* The log up to lsn has nothing that the newest snapshot lacks: the next checkpoint lets go of it.
 * The caller has the writer's turn. */
void txn_log_pass(kiln_db *db, uint64_t lsn);
ftk_status txn_renew(kiln_txn *txn);

/* ---- engine/db/txn_deferred.c ---- */

/* The caller has the lock of all processes, which the transaction takes over on success.  The
 * published snapshot of `view` has the same collections as the newest commit of any process. */
ftk_status txn_begin_deferred(kiln_db *view, kiln_durability durability, kiln_txn **txn_out);
/* Log replacing puts without applying them.  false: nothing was done; take the usual way. */
bool txn_deferred_put(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                      const kiln_slice *values, size_t count);
/* The first step of catching up: the catalog's reader would keep the view's leaves from changing in
 * place. */
void txn_deferred_unpin(kiln_txn *txn);
/* txn_move.c: the second step, if the view has been replaced.  It also serves a renewed reader. */
ftk_status txn_move(kiln_txn *txn, kiln_db *db);
/* The last step, under the view's writer lock: take the newest snapshot, and let `apply` replay
 * the puts.  After an error the transaction is still deferred, and has them. */
ftk_status txn_deferred_resume(kiln_txn *txn, ftk_status (*apply)(kiln_txn *, struct ftk_span));

/* ---- engine/db/savepoint.c ---- */

ftk_status txn_savepoint(kiln_txn *txn);
ftk_status txn_savepoint_release(kiln_txn *txn);
ftk_status txn_savepoint_rollback(kiln_txn *txn);
/*
 * Make a change of several steps: all of it, or, when one fails, nothing, and the transaction goes
 * on.  The trees that it changes are found inside of it (txn_tree).
 * errors: those of the change; FTK_NOMEM, FTK_NOSPACE, FTK_IO before it.
 */
ftk_status txn_statement(kiln_txn *txn, ftk_status (*change)(kiln_txn *txn, void *context),
                         void *context);

#endif
