/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_alone.h -- a handle reads while no process has a ring. */
#ifndef ENGINE_GUEST_ALONE_H
#define ENGINE_GUEST_ALONE_H

#include "engine/share/guest.h"

/* Enter the current view without a lock or a system call.  Returns false if that is not possible. */
bool guest_alone_enter(struct guest *guest, kiln_db **db_out);
/* Enter a valid view, or attach to the ring of a process that has opened for writing since.
 * errors: FTK_WOULDBLOCK (try again), and those of an open. */
ftk_status guest_alone_rejoin(struct guest *guest, struct share_patience *patience,
                              kiln_db **db_out);

#endif
