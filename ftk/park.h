/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/park.h -- open files and directories that give up their descriptors while they are unused.
 *
 * A file is *parked* while it is open but has no descriptor.  Its next use opens it again in its
 * directory.  Nothing else shows: it keeps its lock and its mark, and may be renamed within that
 * directory.  If it was removed or moved elsewhere, or the process may no longer open it, its uses
 * fail with FTK_IO.
 *
 * Files are parked only once the process has used three quarters of its limit on descriptors, and
 * FTK_PARK_KEPT of them keep theirs even then.  They must be on a common local file system,
 * and cannot be used for asynchronous I/O.  Otherwise these calls do nothing.
 */
#ifndef FTK_PARK_H
#define FTK_PARK_H

#include "ftk/disk.h"

enum { FTK_PARK_KEPT = 64 };

/* Let `file` be parked.  It has a name in `dir`, which must stay open as long.  Call it before the
 * file is locked or marked, and before another thread uses it. */
void ftk_file_allow_parking(struct ftk_file *file, const struct ftk_dir *dir);
/* The same for a native file that was opened by an absolute path, unless that ends in a link. */
void ftk_file_allow_parking_by_path(struct ftk_file *file, const struct ftk_dir *dir);
/* Let the files be parked that are opened in `dir` from now on.  So is `dir` itself, if it has a
 * name in `parent`.  That may be NULL, and must otherwise stay open as long. */
void ftk_dir_allow_parking(struct ftk_dir *dir, const struct ftk_dir *parent);

/*
 * Give a parked file its descriptor now, so that the next use is unlikely to fail for lack of it.
 * Nothing happens to another file, or to NULL.
 *
 * errors: FTK_NOMEM (no descriptor is free), FTK_IO.  The file stays parked.
 */
ftk_status ftk_file_unpark(struct ftk_file *file);

/* Tests only, while no file allows parking: replace FTK_PARK_KEPT, and ignore the limit. */
void ftk_park_kept_set(unsigned count);

#endif
