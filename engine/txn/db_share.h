/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/db_share.h -- calls from the engine up to engine/share.
 *
 * An owner that shares its database has a *host* (db->host).  A handle with KILN_SHARED (db->guest)
 * has no storage: its transactions belong to other databases, whose `handle` points to it.  Those
 * are its views and, while its process writes, an owner.
 */
#ifndef ENGINE_DB_SHARE_H
#define ENGINE_DB_SHARE_H

#include "engine/txn/db_state.h"

#define RING_FILE "data.kdb.ring"
#define SPOOL_FILE "data.kdb.spool"
#define HANDOVER_FILE "data.kdb.handover" /* a socket: ftk/shared_memory.h */

/* Guests set this mark on data.kdb.  Earlier releases take it for a reader of a later checkpoint,
 * and so refuse to open for writing.  On the file "lock" it says that the holder will share. */
#define SHARE_MARK ((uint64_t)INT64_MAX)

/* Further marks on the file "lock".  As root marks they would name pages beyond any file. */
#define ARRIVAL_MARK (SHARE_MARK - 1)        /* a process waits for the holder of the lock */
#define ARCHIVER_MARK (SHARE_MARK - 3)       /* a handle with KILN_SHARED has an archive callback */
#define ARCHIVE_WANTED_MARK (SHARE_MARK - 4) /* a handle without one waits in kiln_archive_now */
/* This plus its process id: the handle was the first to open for writing, or has been the owner.
 * It keeps out opens without KILN_SHARED, as the lock would. */
#define CLAIM_MARK_MIN (SHARE_MARK - (UINT64_C(1) << 23))
#define CLAIM_MARK_MAX (CLAIM_MARK_MIN + (UINT64_C(1) << 22) - 1)
/* Processes with a large cache count each other: engine/share/memory_part.h. */
#define MEMORY_MARK_MIN (CLAIM_MARK_MAX + 1)
#define MEMORY_MARKS (UINT64_C(1) << 16)
/* A reader asks the owner to settle a collection: engine/tree/layers/layers_usage.h. */
#define SETTLE_MARKS (UINT64_C(1) << 20)
#define SETTLE_MARK_MIN (SHARE_MARK - 2 * SETTLE_MARKS)

struct db_host_ops {
    /* In a tenure's open, under its lock.  If the last owner is dormant at db->checkpoint, its
     * header and log are on the device: returns the end of the log.  Otherwise returns 0. */
    uint64_t (*vacated)(kiln_db *db);
    /* The steps of an open.  `find` looks for the guests of an earlier owner, `match` compares
     * their commits with the log before it is replayed, and `begin` starts to serve them. */
    ftk_status (*find)(kiln_db *db);
    ftk_status (*match)(kiln_db *db);
    ftk_status (*begin)(kiln_db *db);
    /* Start to share an open database, unless it is shared.  The caller holds no lock. */
    ftk_status (*invite)(kiln_db *db);

    /* `ending` is NULL for a thread of the program; else see db_writer_lock_background. */
    ftk_status (*begin_write)(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                              const _Atomic bool *ending, kiln_txn **txn_out);
    /* Before and after the commit record is appended to the log. */
    ftk_status (*announce)(kiln_txn *txn);
    void (*logged)(kiln_txn *txn, ftk_status status, uint64_t lsn_end);
    /* A commit of the program has succeeded, and is about to return.  The caller holds no lock. */
    void (*committed)(kiln_db *db, uint64_t log_bytes);
    /* While readers wait for the snapshot, and afterwards.  The second runs under publish_mutex. */
    void (*publishing)(kiln_db *db, const struct db_snapshot *snapshot);
    void (*published)(kiln_db *db, const struct db_snapshot *snapshot);
    void (*failed)(kiln_db *db);
    /* A checkpoint is durable.  Returns false if the log before it must stay for now. */
    bool (*checkpointed)(kiln_db *db);
    /* In a write transaction without a window: overwrite the operations of all earlier commits. */
    ftk_status (*erase)(kiln_db *db);
    /* Without a host, while other processes are kept out: remove the ring and the spool that killed
     * processes have left.  They contain commits. */
    ftk_status (*discard)(const kiln_db *db);

    /* Around a request of another process, which may write: have the ownership, and keep it.
     * errors: FTK_WOULDBLOCK (it is changing), FTK_NOTFOUND (another process has it now). */
    ftk_status (*request_begin)(kiln_db *db);
    void (*request_end)(kiln_db *db);

    /* The steps of a close; each does nothing without a host.  Between `pause` and `resume` it has
     * no transaction open.  `leave` follows `pause`, and returns true if guests remain.  If
     * none do, no process can attach until `admit`, which another `leave` must follow. */
    void (*pause)(kiln_db *db);
    void (*resume)(kiln_db *db);
    bool (*leave)(kiln_db *db);
    void (*admit)(kiln_db *db);
    bool (*has_guests)(kiln_db *db); /* after `leave`; it needs a host */
    void (*end)(kiln_db *db);
};
extern const struct db_host_ops db_host;

struct db_commit; /* engine/txn/db_sink.h */

struct db_guest_ops {
    /* Get the database that has every commit which has returned in any process.  It stays open
     * until `leave`, or while it has a transaction.  errors: FTK_WOULDBLOCK (only with `nowait`),
     * and those of an open. */
    ftk_status (*enter)(kiln_db *handle, bool nowait, kiln_db **db_out);
    void (*leave)(kiln_db *db);
    ftk_status (*begin_write)(kiln_db *handle, kiln_durability durability, uint32_t timeout_ms,
                              kiln_txn **txn_out);
    /* For a deferred writer.  `commit` drops it, and dropping it calls `unlock`.  After a commit
     * that succeeds, db_sink_ops.wait must follow. */
    ftk_status (*catch_up)(kiln_txn *txn);
    ftk_status (*commit)(kiln_txn *txn, struct db_commit **commit_out);
    void (*unlock)(kiln_db *view);
};
extern const struct db_guest_ops db_guest;

/* Work that only the owner can do. */
enum db_job_kind {
    DB_JOB_CHECKPOINT,
    DB_JOB_COMPACT,
    DB_JOB_SETTLE,
    DB_JOB_ARCHIVE,
    DB_JOB_TASKS, /* let the tasks advance briefly.  FTK_TIMEOUT: there may be more to do */
    DB_JOB_SECRET,
    DB_JOB_ERASE,
    DB_JOB_VACUUM,
};
struct db_job {
    enum db_job_kind kind;
    uint32_t work;         /* of DB_JOB_TASKS: one kiln_tasks_step of this size; 0: a short wait */
    const uint8_t *change; /* of DB_JOB_SECRET: engine/open/keys.h */
    uint64_t deadline_ns;  /* for the owner's reply; 0: none */
    int (*progress)(void *context, uint64_t done, uint64_t total); /* may be NULL */
    void *context;
};

/* Each of these checks the caller, keeps the handle from being closed, and records its error. */
struct db_guest_call_ops {
    /* Call `run` on the database of db_guest_ops.enter. */
    ftk_status (*run)(kiln_db *handle, ftk_status (*run)(kiln_db *db, void *context),
                      void *context);
    /* Have the owner do a job, and take over if there is none.  errors: also FTK_READONLY. */
    ftk_status (*job)(kiln_db *handle, const struct db_job *job);
    /* Have every commit that has returned in data.kdb.  errors: also FTK_STATE (a read-only guest
     * cannot get the checkpoint that it needs). */
    ftk_status (*checkpoint_ensure)(kiln_db *handle);
    /* The owner's figures, with the cache and heap of this process.  report_out may be NULL. */
    ftk_status (*report)(kiln_db *handle, kiln_report *report_out, kiln_stat *stat_out);
};
extern const struct db_guest_call_ops db_guest_call;

/* The calling thread works for another process, so kiln_db_error is not to show its errors. */
void db_answers_mute(void);

static inline bool
db_has_host(const kiln_db *db)
{
    return FTK_UNLIKELY(db->host != NULL);
}

#endif
