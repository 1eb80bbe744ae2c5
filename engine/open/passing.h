/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/passing.h -- a command's short read-only open makes other opens wait, not fail. */
#ifndef ENGINE_PASSING_H
#define ENGINE_PASSING_H

#include "ftk/disk.h"

/* Call it before such an open of the database in `path`, and passing_end after its close.
 * It returns NULL after an error, and other opens then get FTK_INUSE as usual. */
struct ftk_file *passing_announce(const char *path);
void passing_end(struct ftk_file *notice);

/* This thread is between those calls, so its open must not wait for a mark that is its own. */
bool passing_is_own(void);

#endif
