/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/suspend.h -- an owner gives up the files without closing the database.
 *
 * A *suspended* database has no lock and writes nothing, so another process can open the files for
 * writing.  It keeps its cache and its readers.  If no other process has opened them, it can resume
 * without any I/O.  Otherwise it can only be freed.
 *
 * 1. Every page that a reader can reach is dirty, or was written by a complete checkpoint.  Dirty
 *    pages stay in memory, and the next owner replays their commits from the log.  So both are few.
 * 2. The last checkpoint is marked, as a secondary's is (durable_pin.h, marked_pages.h), and so is
 *    each older snapshot that has a reader.  If those are too many, root_mark_unknown makes the
 *    next owner keep all free pages.
 * 3. A database that has failed can be suspended too, but cannot meet rule 1.  The next owner may
 *    then overwrite a page beyond the checkpoint's end, and a reader of it gets FTK_CORRUPT.
 * 4. A copy onto the files is no open, but outdates the cache too.  So the database resumes only if
 *    data.kdb and the open segment have the stamps (ftk/origin.h) that it has left.
 */
#ifndef ENGINE_SUSPEND_H
#define ENGINE_SUSPEND_H

#include "engine/txn/db_share.h"

/* On the file "lock": its holder works for a handle with KILN_SHARED.  Unless that handle claims
 * the database, it only reads the log or does a duty, and an open without the flag awaits it. */
#define PASSING_MARK (SHARE_MARK - 2)
/* Likewise: a secondary follows the checkpoints, so a suspension is to write one. */
#define SECONDARY_MARK (SHARE_MARK - 5)

enum { SUSPENSION_MARKS_MAX = 16 };

/* The first is the checkpoint. */
struct suspension {
    struct suspension_mark {
        uint64_t snapshot, root_mark;
    } marks[SUSPENSION_MARKS_MAX];
    size_t count;
    uint64_t data_stamp; /* rule 4 */
};

/* Stop and restart the tasks, merges and idle compactions. */
void db_upkeep_stop(kiln_db *db);
void db_upkeep_resume(kiln_db *db);
/* A task, a merge or an idle compaction is making progress. */
bool db_has_task(kiln_db *db, uint64_t errors_before);
bool db_has_upkeep(kiln_db *db);
uint64_t db_task_errors(kiln_db *db);

/* Rule 1 would need a checkpoint now. */
bool db_suspension_needs_checkpoint(kiln_db *db);
/* The upkeep and the host are stopped, and no write is in progress or can begin.
 * errors: FTK_NOMEM, FTK_WOULDBLOCK, those of a mark.  It is then not suspended. */
ftk_status db_suspend(kiln_db *db, struct suspension *suspension_out);
/* Clear the marks of older readers once they have ended. */
void db_suspension_review(kiln_db *db, struct suspension *suspension);

/*
 * Take the locks again.  `is_unchanged` is called with the first of them, and tells whether no
 * other process has opened the files for writing.
 * errors: FTK_INUSE and FTK_NOMEM (try again), FTK_CONFLICT (it can never resume).
 */
ftk_status db_resume(kiln_db *db, struct suspension *suspension, bool (*is_unchanged)(kiln_db *db));

#endif
