/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/unlock.h -- gives up the lock of a file that stays open. */
#ifndef FTK_UNLOCK_H
#define FTK_UNLOCK_H

#include "ftk/disk.h"

/* Undo ftk_file_lock, for a file of the native disk.  Its marks stay.  It may be NULL or unlocked.
 * A file system without flock is not supported, because its locks and marks exclude each other. */
void ftk_file_unlock(struct ftk_file *file);

#endif
