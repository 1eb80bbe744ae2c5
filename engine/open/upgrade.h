/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/upgrade.h -- opens a database of format 1 by converting it.
 *
 * The conversion is a creation (engine/open/open.h) that is filled with the old checkpoint and the
 * old log.  Indexes are rebuilt, because format 1 truncated long texts differently.  A read-only
 * open converts into memory.  An open for writing replaces the old files in these steps, each
 * durable before the next:
 *
 *   1. data.kdb.new is filled, and a close note says that it needs no log.
 *   2. data.kdb is renamed to data.kdb.replaced.  This is the commit point.
 *   3. data.kdb.new is renamed to data.kdb.
 *   4. The old log is removed.
 *   5. The open continues as with KILN_WITHOUT_LOG. The new log begins at a later position than the
 *      old one ended, so its segments do not take the names of archived ones.
 *   6. data.kdb.replaced is removed, before the program can commit anything.
 *
 * Before step 2 the old data file and log are unchanged, and the next open starts over.  After it,
 * data.kdb.replaced makes the next open for writing continue at step 3.
 *
 * Encrypting or decrypting a database in place takes the same steps (engine/rescue/recrypt.h).
 */
#ifndef ENGINE_UPGRADE_H
#define ENGINE_UPGRADE_H

#include "engine/txn/db_state.h"

#define DATA_FILE_REPLACED "data.kdb.replaced"

/*
 * Steps 1 to 4, for a locked database whose header is FTK_VERSION.  On success db->data and
 * db->bufs are closed, and data.kdb in db->dir has the current format.
 * *pending_out: step 6 is due.
 * errors: FTK_VERSION (it is not of format 1), FTK_UNSUPPORTED (data.kdb is a symbolic link), and
 * those of kiln_open.
 */
ftk_status upgrade_begin(kiln_db *db, bool *pending_out);
/* Steps 1 and 2, for a locked database whose db->data is open.  `target` comes from db_new and is
 * freed.  `fill` calls db_create_data on it.  errors: FTK_UNSUPPORTED, and those of `fill`. */
ftk_status upgrade_replace(kiln_db *db, kiln_db *target,
                           ftk_status (*fill)(void *context, kiln_db *target), void *context);
/* Steps 3 and 4, if an earlier open stopped after step 2.  A read-only open gets FTK_VERSION. */
ftk_status upgrade_resume(kiln_db *db, bool *pending_out);
/* FTK_NOTFOUND if there is no data.kdb and no conversion stopped between steps 2 and 3. */
ftk_status upgrade_data_exists(const kiln_db *db);
/* Step 6. */
ftk_status upgrade_end(kiln_db *db);
/* Before a removal: finish an interrupted conversion, or discard it if it is before step 2. */
ftk_status upgrade_settle(kiln_db *db);

/* engine/open/upgrade_fill.c: step 1, in `target`, which has its directory and its lock.  `old` is
 * the header of target->model, the old data file.  `log` may be NULL. */
ftk_status upgrade_fill(const kiln_db *db, kiln_db *target, const struct header *old,
                        struct rfl_log *log);

#endif
