/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/suspend.h -- an owner gives up the files without closing the database.
 *
 * A *suspended* database has no lock and writes nothing, so another process can open the files for
 * writing.  It keeps its cache and its readers.  If no other process has opened them, it can resume
 * without any I/O.  Otherwise it can only be freed.
 *
 * 1. The last checkpoint has the newest snapshot, and no page is dirty.  So every page that a
 *    reader can reach is in data.kdb.
 * 2. That checkpoint is marked, as a secondary's is (durable_pin.h).  A reader of an older snapshot
 *    marks the snapshot before it with root_mark_unknown, which makes the next owner keep all free
 *    pages, even if a secondary has given that snapshot its true root mark.
 * 3. A database that has failed can be suspended too, but cannot meet rule 1.  The next owner may
 *    then overwrite a page beyond the checkpoint's end, and a reader of it gets FTK_CORRUPT.
 */
#ifndef ENGINE_SUSPEND_H
#define ENGINE_SUSPEND_H

#include "engine/txn/db_share.h"

/* On the file "lock": its holder works for a handle with KILN_SHARED.  Unless that handle claims
 * the database, it only reads the log or does a duty, and an open without the flag awaits it. */
#define PASSING_MARK (SHARE_MARK - 2)

/* The marks on data.kdb; 0: none. */
struct suspension {
    uint64_t checkpoint, reader;
};

/* Stop and restart the tasks, merges and idle compactions. */
void db_upkeep_stop(kiln_db *db);
void db_upkeep_resume(kiln_db *db);
/* A task, a merge or an idle compaction is making progress. */
bool db_has_task(kiln_db *db, uint64_t errors_before);
bool db_has_upkeep(kiln_db *db);
uint64_t db_task_errors(kiln_db *db);

/* The upkeep and the host are stopped, and no write is in progress or can begin.
 * errors: FTK_NOMEM, FTK_WOULDBLOCK, those of a mark.  It is then not suspended. */
ftk_status db_suspend(kiln_db *db, struct suspension *suspension_out);
/* Clear the mark for older readers once they have ended. */
void db_suspension_review(kiln_db *db, struct suspension *suspension);

/*
 * Take the locks again.  `is_unchanged` is called with the first of them, and tells whether no
 * other process has opened the files for writing.
 * errors: FTK_INUSE and FTK_NOMEM (try again), FTK_CONFLICT (it can never resume).
 */
ftk_status db_resume(kiln_db *db, struct suspension *suspension, bool (*is_unchanged)(kiln_db *db));

#endif
