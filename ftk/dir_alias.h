/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/dir_alias.h -- a second open of a directory that takes no descriptor. */
#ifndef FTK_DIR_ALIAS_H
#define FTK_DIR_ALIAS_H

#include "ftk/disk.h"

/* Open `dir` of the native disk again, with the same path in messages.  A lease that the alias
 * takes is its own (ftk/lease.h).  `dir` must stay open as long, and must not allow parking.
 * errors: FTK_NOMEM. */
ftk_status ftk_dir_alias_open(const struct ftk_dir *dir, struct ftk_dir **alias_out);

#endif
