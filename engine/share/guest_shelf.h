/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_shelf.h -- a brief handle closes its files, and keeps its view.
 *
 * include/internal/kiln_shelf.h defines the terms, and guest_alone.h a brief handle.
 *
 * 1. A shelved handle holds nothing but memory.  So it needs no rule in any other process.
 * 2. Unshelving takes the locks and marks of an open, in the same order, and reads the same notes.
 *    It skips only the space map and the log.
 * 3. The view is valid if the header is the one that it was built from, and no writer has opened
 *    the database since.  Each transaction checks the latter again, as in any brief view.
 * 4. An open also reports a missing or damaged file, and callers know a database by its directory.
 *    So the handle has a *stamp* of that directory, and of the inodes, sizes and times of its
 *    files, taken before a check of the log.  Another stamp refuses it.  The stamp omits the
 *    contents of the log's segments: they hold no commit, and the first write opens them.
 */
#ifndef ENGINE_GUEST_SHELF_H
#define ENGINE_GUEST_SHELF_H

#include "engine/open/open.h"
#include "engine/share/guest.h"

/* As kiln_shelve and kiln_unshelve.  Both may change the thread's last error. */
bool guest_shelve(struct guest *guest);
bool guest_unshelve(struct guest *guest);

/* guest.c: open data.kdb and "lock" for the handle, and close them. */
ftk_status guest_files_open(kiln_db *handle, struct header *header_out);
void guest_files_close(kiln_db *handle);

#endif
