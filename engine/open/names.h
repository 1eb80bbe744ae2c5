/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/names.h -- the names of a database's files are durable before it writes.
 *
 * The directory may have been copied or renamed since its last use, without a sync.  So an open
 * syncs the directory, the log's directory and their parents.  A close leaves a *stamp* in the file
 * "lock", with which the next open can tell that these syncs are not needed.
 *
 * 1. The stamp is a hash of the inodes and times of data.kdb, the log's directory and the parent,
 *    and of the inode of "lock".  A copy, a rename and any change of their names give another hash.
 * 2. It describes the two directories as the open has found them, before the syncs.  So it never
 *    covers a change of them which the owner has left unsynced.
 * 3. It counts only together with the close note, and for a log in the usual place.
 */
#ifndef ENGINE_OPEN_NAMES_H
#define ENGINE_OPEN_NAMES_H

#include "engine/open/open.h"

/* Set db->names.  The header is adopted, and the open has not synced the log's directory yet. */
void db_names_find(kiln_db *db, const struct header *header);
/* Sync the directory and its parent, unless the stamp matches.  errors: those of a sync. */
ftk_status db_names_sync(kiln_db *db);
/* Write the stamp, before the close note.  A failure only costs the next open its syncs. */
void db_names_stamp(kiln_db *db);

#endif
