/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/footprint.h -- keeps the files of a busy database in proportion to its data.
 *
 * A checkpoint for the sake of space writes no more than the log that it releases.  It writes at
 * most the live pages, so it starts when the log is as long as they are, plus an allowance for its
 * syncs.  An option that says when checkpoints start turns this rule off.
 *
 * The struct also has the state of engine/maintain/idle.h, which commits wake.
 */
#ifndef ENGINE_FOOTPRINT_H
#define ENGINE_FOOTPRINT_H

#include "engine/txn/account.h"
#include "engine/txn/txn_state.h"
#include "ftk/job.h"

struct db_footprint {
    /* guarded by the space mutex */
    bool armed;       /* a look is due, so a commit need not request one */
    uint64_t commits; /* also those that only lengthen the log */

    _Atomic uint64_t loose; /* operations that may have left a leaf sparse, since the last fill */
    _Atomic uint64_t loose_inherited; /* those of earlier owners, which no close pays for */
    uint64_t loose_stored;            /* the sum, as the file "lock" has it; the checkpointer's */
    _Atomic uint64_t packed_id;       /* the snapshot after the last fill, or at the open */
    _Atomic uint64_t packed_end; /* the pages that it shares with the newest lie before this one */
    _Atomic uint64_t changed_pages; /* the live ones that it lacks; a large value counts as one */
    _Atomic uint64_t peak_pages;    /* the most live ones since the last idle pass */

    /* engine/maintain/idle.h */
    struct ftk_job job;
    struct ftk_mutex working; /* held during a look */
    _Atomic bool ending, yielding;
    /* guarded by `working` */
    struct account account;
    uint64_t earned_lsn;                /* the log up to here has been credited to it */
    uint64_t passed_pages, passed_keys; /* the live ones after the last pass */
    uint32_t attempts;                  /* left for a pass that the account has admitted */
    uint64_t commits_seen, visits_seen; /* at the last look */
    uint64_t commits_done;              /* at the last look that left nothing to do */
    uint64_t probed_id;                 /* db->changed_id at the last probe */
    uint64_t trimmed_pages;             /* the live ones at the open, or at the last trim */
};

#define FOOTPRINT_IDLE_NS UINT64_C(10000000000) /* without a commit: the database is idle */

/* errors: FTK_NOMEM. */
ftk_status footprint_open(kiln_db *db);
void footprint_close(kiln_db *db);
/* The number of live pages.  It takes the space mutex. */
uint64_t footprint_pages_live(kiln_db *db);
/* Under the space mutex, when db->newest has been set.  True: a checkpoint is due.
 * writer: NULL where the log alone grew. */
bool footprint_add(kiln_db *db, const struct txn_writer *writer);

#endif
