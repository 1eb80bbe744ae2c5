/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/hosting.h -- the owner's side of sharing; db_host_ops is its interface. */
#ifndef ENGINE_HOSTING_H
#define ENGINE_HOSTING_H

#include "engine/db/txn.h"
#include "engine/share/ring.h"
#include "engine/share/spool.h"
#include "ftk/job.h"

/* The pace of the checkpoints for guests: host_checkpoints.c. */
struct host_checkpoints {
    _Atomic uint64_t last_ns;      /* when one of any kind last ended, or was asked to start */
    uint64_t looked_ns, wanted_ns; /* when kiln-host last looked for marks; last served an open */

    _Atomic bool busy;    /* a large commit has the next three */
    uint64_t id, cost_ns; /* of the last checkpoint that such a commit has waited for */
    uint64_t repaid_ns;   /* at this time those waits will be within their part of the time */
};

struct host {
    kiln_db *db;
    struct ring ring;
    uint64_t inherited; /* an earlier owner has published this sequence */
    uint64_t resume;    /* the log had this sequence at the open */
    uint64_t opens;     /* ring_shared.opens, when it became the owner */
    bool retires;       /* the close removes the ring */

    _Atomic uint64_t applied; /* db->newest.sequence */
    uint64_t woken;           /* guarded by publish_mutex */
    uint32_t log_holds;       /* checkpoints in a row that have kept the log; the checkpointer's */

    /* Guarded by the writer lock. */
    uint64_t generation;
    struct replay *replay;
    struct ftk_buffer ops;

    /* Held while guests' commits are applied, and until a local writer has the writer lock. */
    struct ftk_mutex mutex;
    struct txn_receipt receipt; /* of the last of those commits, */
    _Atomic uint32_t unsettled; /* so many of which wait for their durability */
    bool syncs;                 /* one of them is KILN_FULL */
    struct spool relayed;       /* what it has of a guest's spool that is in memory */

    struct ftk_job job;      /* kiln-host; it runs while other processes are attached */
    struct ftk_job sentinel; /* the pulse; wakes it for a guest whose request is lost */
    _Atomic bool ending;
    _Atomic bool dormant; /* the job only waits for a guest to wake the tenure */
    struct host_checkpoints checkpoints;
};

/* ---- hosting.c: the steps of a dormant owner ---- */

/* Stop serving the guests, and sync all commits.  db_host.resume undoes it. */
void host_quiesce(struct host *host);
/* The database is suspended: let the guests take over. */
void host_vacate(struct host *host);
bool host_is_last(const struct host *host); /* no other has opened the files for writing */
void host_reoccupy(struct host *host);      /* the database has resumed */

/* ---- host_apply.c ---- */

/* Apply and log all commits in the ring, or reject them.  The caller holds host->mutex.  `ending`
 * is as for ring_lock.  errors: FTK_FAILED, FTK_CANCELED. */
ftk_status host_drain(struct host *host, const _Atomic bool *ending);
/* Wait until those commits are as durable as they asked, and publish them. */
ftk_status host_settle(struct host *host);
/* Hand the published commits to the operating system, or sync them. */
ftk_status host_flush(struct host *host, enum rfl_durability durability);
/* Advance ring_shared.written and .durable to this snapshot, if the log has come so far. */
void host_levels_raise(struct host *host, const struct db_snapshot *published);
ftk_status host_begin_write(kiln_db *db, kiln_durability durability, uint32_t timeout_ms,
                            const _Atomic bool *ending, kiln_txn **txn_out);
ftk_status host_erase(kiln_db *db);
ftk_status host_announce(kiln_txn *txn);
void host_logged(kiln_txn *txn, ftk_status status, uint64_t lsn_end);

/* ---- spool_relay.c ---- */

bool host_piece_is_offered(const struct host *host);
void host_piece_receive(struct host *host); /* by kiln-host */
bool host_has_relayed(struct host *host);   /* no other owner could apply that commit */

/* ---- host_checkpoints.c ---- */

bool host_checkpoint_is_wanted(const struct host *host); /* by a guest */
void host_checkpoint_serve(struct host *host);    /* by kiln-host: start one, if that is due */
void host_checkpoint_announce(struct host *host); /* by the checkpointer: one is durable */
void host_committed(kiln_db *db, uint64_t log_bytes);

/* ---- host_thread.c ---- */

/* The jobs are opened stopped.  errors: FTK_NOMEM. */
ftk_status host_jobs_open(struct host *host);
void host_jobs_start(struct host *host);
void host_jobs_stop(struct host *host); /* the pulse continues */
void host_jobs_close(struct host *host);
/* The pulse lasts as long as guests may have to wait for this process: also during its open, and
 * while it leaves or closes. */
void host_pulse_start(struct host *host);
void host_pulse_stop(struct host *host);
/* A guest has attached, or is about to.  errors: FTK_NOMEM (no thread can serve it). */
ftk_status host_wake(struct host *host);

#endif
