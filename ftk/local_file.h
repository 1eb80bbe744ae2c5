/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/local_file.h -- whether a mapping of a file shows every write at once. */
#ifndef FTK_LOCAL_FILE_H
#define FTK_LOCAL_FILE_H

#include "ftk/disk.h"

/* `file` is on a local file system, and ftk_lease_check has found no writer of another lock domain
 * in `dir` (ftk/lease.h).  It is false until the first ftk_file_refresh of `file`. */
bool ftk_file_is_local(const struct ftk_dir *dir, const struct ftk_file *file);

#endif
