/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/first_write.h -- an open leaves the preparations for writing to its first write.
 *
 * Before a database writes, it syncs its directories (names.h), strikes out the close note, and
 * gives the log a new fencing token.  An open that finds everything as a close has left it *defers*
 * these steps.
 *
 * 1. Until then the close note stays true: the log does not grow, and no header is written.  So a
 *    crash needs no recovery, and a close has nothing to sync.
 * 2. The log grows only under the writer lock, and only a checkpoint writes a header.  So the steps
 *    precede the first holder of that lock, and the first forced checkpoint.  No other checkpoint
 *    is due before them.
 * 3. If a step fails, so does the call that needed it.  No commit depends on the steps yet, so that
 *    is not final.  The next call repeats them all, as the next open would after a failed one.
 */
#ifndef ENGINE_FIRST_WRITE_H
#define ENGINE_FIRST_WRITE_H

#include "engine/open/open.h"

/* May the open defer the steps?  The header is adopted, and `whole` if all its copies agree. */
bool first_write_may_wait(kiln_db *db, const struct header *header, bool whole);
/* Take the steps now.  The log is open.  errors: those of a write or sync. */
ftk_status first_write_prepare(kiln_db *db);
/* Leave them to db_write_prepare.  No other thread uses the database yet. */
void first_write_defer(kiln_db *db);

#endif
