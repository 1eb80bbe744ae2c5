/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/new_place.h -- will a place do for a restore, a copy or a rescue? */
#ifndef ENGINE_NEW_PLACE_H
#define ENGINE_NEW_PLACE_H

#include "ftk/disk.h"

/*
 * Nothing is made or changed.  log_path: as rfl_dir of kiln_options.  *room_out: the bytes that are
 * free there, with those of what an interrupted creation has left; UINT64_MAX: nobody can tell.
 * errors: FTK_EXISTS (a database is there), FTK_FOREIGN (a log is), FTK_NOTFOUND (a directory is
 * missing that the creation would not make), FTK_IO and FTK_READONLY (it may not be written).
 */
ftk_status new_place_check(struct ftk_disk *disk, const char *path, const char *log_path,
                           uint64_t *room_out);

#endif
