/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_alone.h -- a handle reads while no process has a ring.
 *
 * Such a handle is *alone*.  Every open that writes stores a new fencing token in the file "lock"
 * before it changes a page or commits.  So a view is valid while that file has the view's token.
 *
 * A handle that is alone at its open is *brief* at first.  It has no keeper, and so no thread.
 * Unfinished tasks, an archive callback, or data that could fill much memory prevent that.
 *
 * 1. Nothing would close the outdated view of a brief handle that is idle.  So that view has its
 *    marks only while it is in use, and keeps no page from a writer otherwise.
 * 2. A reader sets the marks, and then checks the token (engine/open/durable_pin.h).
 * 3. A handle stops being brief after BRIEF_READS transactions, or when it looks for a ring.  Its
 *    keeper then runs, and its current view keeps the marks.
 * 4. On a local file system such a handle maps the token, and a reader checks it without a lock.
 *    The keeper notices if another file has got the name.  On OverlayFS the handle first copies the
 *    file up, and does not map it if that fails (ftk/local_file.h).
 *
 * Lock order: guest->mutex > the mutex of the marks, which is a leaf.
 */
#ifndef ENGINE_GUEST_ALONE_H
#define ENGINE_GUEST_ALONE_H

#include "engine/share/guest.h"

/* Each costs seven system calls, so by then a thread is cheaper. */
enum { BRIEF_READS = 32 };

ftk_status guest_alone_open(struct guest *guest); /* errors: FTK_NOMEM */
void guest_alone_free(struct guest *guest);       /* after its views */

/* At the end of the open: become brief, or else start the keeper.  errors: FTK_NOMEM. */
ftk_status guest_alone_begin(struct guest *guest);
bool guest_is_brief(const struct guest *guest);
void guest_brief_restart(struct guest *guest); /* a brief handle counts its reads from 0 again */
/* Rule 3.  guest->mutex is held.  errors: FTK_NOMEM (it stays brief). */
ftk_status guest_brief_end(struct guest *guest);

/* Enter the current view if it is valid, without waiting.  Returns false otherwise. */
bool guest_alone_enter(struct guest *guest, kiln_db **db_out);
/* Enter a valid view, or attach to the ring of a process that has opened for writing since.
 * errors: FTK_WOULDBLOCK (try again), and those of an open. */
ftk_status guest_alone_rejoin(struct guest *guest, struct share_patience *patience,
                              kiln_db **db_out);

/* guest_keeper.c: the database has tasks, and this handle is to run them.  guest->mutex is held. */
bool guest_tasks_lack_owner(struct guest *guest);

#endif
