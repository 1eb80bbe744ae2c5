/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/db_sink.h -- calls from transactions and checkpoints up to engine/changes.
 *
 * A replicated database has a sink in place of a log: the sink receives the log records of write
 * transactions, and decides when their snapshots are published.
 */
#ifndef ENGINE_DB_SINK_H
#define ENGINE_DB_SINK_H

#include "engine/txn/db_state.h"

struct db_commit; /* a commit that is not published yet */

struct db_sink_ops {
    /* With `borrows`, in place of txn_begin_here: begin a writer on a leader or a follower. */
    ftk_status (*begin)(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                        kiln_txn **txn_out);
    /* Check that this replica accepts writers.  `txn` is NULL before the writer lock is taken, and
     * the new transaction afterwards.  errors: FTK_NOT_LEADER. */
    ftk_status (*admit)(kiln_db *db, kiln_txn *txn);
    /* Send the buffered operations as a fragment.  errors: FTK_NOT_LEADER, FTK_NOMEM. */
    ftk_status (*fragment)(kiln_txn *txn);
    /* A transaction that has sent fragments, or that is forwarded, is dropped. */
    void (*abort)(kiln_txn *txn);

    /* The three steps of a commit.  `prepare` is the last that can fail without effect; with
     * `logged` it builds the commit record and numbers the transaction.  `submit` follows under the
     * writer lock, once `db->newest` is the commit's snapshot.  `wait` runs without that lock and
     * frees the commit.  errors of wait: FTK_NOT_LEADER (not committed), FTK_IN_DOUBT. */
    ftk_status (*prepare)(kiln_txn *txn, bool logged, struct db_commit **commit_out);
    void (*submit)(kiln_db *db, struct db_commit *commit, const struct space_extents *born);
    ftk_status (*wait)(kiln_db *db, struct db_commit *commit);
    /* Between `submit` and `wait`: the commit's kiln_token, if it has one.  May be NULL. */
    void (*token)(const struct db_commit *commit, uint64_t *term_out, uint64_t *sequence_out);
    /* Wait until the writer's base (engine/db/confirm.h) is published.  With `drops`, drop the
     * transaction before the wait. */
    ftk_status (*confirm)(kiln_txn *txn, bool drops);

    /* Check that a checkpoint may begin; with `pinned`, wait until its snapshot is published.
     * errors: FTK_IN_DOUBT, after which a later checkpoint may succeed. */
    ftk_status (*checkpoint)(kiln_db *db, bool pinned);
    /* From any thread: the database now refuses writes. */
    void (*failed)(kiln_db *db);
    /* kiln_close: the program releases its handle. */
    void (*release)(kiln_db *db);
};

struct db_sink {
    const struct db_sink_ops *ops;
    _Atomic bool cramped;  /* this replica or a quorum is short of disk space, so builds wait */
    _Atomic bool upgraded; /* every member reads data format 10, so trees may be detached */
    bool borrows;          /* it accepts writers as a follower too */
    /* Wait until this replica has every commit that has returned on any member.  A `term` other
     * than 0 must still be the current one.  It is NULL unless a program has the database.  Neither
     * the node's threads nor the database's worker may call it, because the node waits for them.
     * errors: FTK_NOT_LEADER, FTK_NOTFOUND (dropped), FTK_FAILED. */
    kiln_status (*_Atomic catch_up)(kiln_db *db, uint64_t term);

    /* Guarded by the writer lock. */
    bool forwards;   /* the open transaction commits on the leader, so its pages here are dropped */
    bool has_task;   /* that transaction has created a task, which the leader must start */
    bool job_lost;   /* commits of the worker's job may have been undone */
    bool confined;   /* of an overlay: a writer fails with FTK_NOMEM where it would spill pages, */
    bool overflowed; /* and sets this */
};

/* kilnd asks a quorum before it begins a reader.  For a program, the engine does that. */
static inline bool
db_is_programs_replica(const kiln_db *db)
{
    return FTK_UNLIKELY(db->sink != NULL) && db->sink->catch_up != NULL;
}

/* A program's reader, a backup and a copy call this first. */
static inline ftk_status
db_catch_up(kiln_db *db)
{
    if (!db_is_programs_replica(db))
        return FTK_OK;
    const ftk_status rc = db_check_process(db); /* the child of a fork has no node */

    return rc != FTK_OK ? rc : (ftk_status)db->sink->catch_up(db, 0);
}

#define DB_REPLICA_FILE "position" /* CHANGES_REPLICA_FILE */

/* Of a database with an external log: it is a replica, running or stopped.  A backup or a copy
 * leaves the cluster, so it needs a log of its own. */
static inline bool
db_is_replica(const kiln_db *db)
{
    struct ftk_identity identity;

    return db->sink != NULL ||
           (db->dir != NULL && ftk_dir_identify(db->dir, DB_REPLICA_FILE, &identity) == FTK_OK);
}

#endif
