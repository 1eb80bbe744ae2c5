/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/passing.h -- a command's short read-only open makes other opens wait, not fail. */
#ifndef ENGINE_PASSING_H
#define ENGINE_PASSING_H

#include "ftk/disk.h"

/* Call it before such an open of the database in `path`, and close the file after that database.
 * It returns NULL after an error, and other opens then get FTK_INUSE as usual. */
struct ftk_file *passing_announce(const char *path);

#endif
