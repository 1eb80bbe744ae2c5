/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/park_internal.h -- how the operations of park_ops.c use park.c. */
#ifndef FTK_PARK_INTERNAL_H
#define FTK_PARK_INTERNAL_H

#include "ftk/disk_internal.h"
#include "ftk/park.h"

/* All accept NULL, which stands for a file that is never parked. */

/* Make the descriptor valid until ftk__park_leave.  errors: FTK_NOMEM, FTK_IO. */
ftk_status ftk__park_enter(struct ftk__park *park);
void ftk__park_leave(struct ftk__park *park);
/* Count a use.  False: the file is parked. */
bool ftk__park_touch(struct ftk__park *park);
/* Between enter and leave: the descriptor has got a lock, or its mark has changed. */
void ftk__park_locked(struct ftk__park *park);
void ftk__park_marked(struct ftk__park *park, uint64_t number, bool set);
/* Between these two the file is neither parked nor opened again, and the caller unlocks its
 * descriptor if it has one.  The second releases the lock of an earlier descriptor. */
void ftk__park_unlock_begin(struct ftk__park *park);
void ftk__park_unlock_end(struct ftk__park *park);
/* Before the close.  It releases the lock and the mark of a file that has been parked. */
void ftk__park_end(struct ftk__park *park);

#endif
