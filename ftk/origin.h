/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/origin.h -- whether an open file is still the one that the next open would find.
 *
 * A descriptor keeps a removed file writable, and nobody can read those writes later.  The *origin*
 * of a directory is its absolute path, without links, at the time of its open.  A file is *lost* if
 * it no longer has its name in its directory, or if another file has that name at the origin.  So a
 * directory that was only moved keeps its files.
 *
 * These calls leave the thread's last error alone.  They know only the native disk.
 */
#ifndef FTK_ORIGIN_H
#define FTK_ORIGIN_H

#include "ftk/disk.h"

/* The origin of `dir`, which the caller frees; NULL if the system does not tell it.
 * errors: FTK_NOMEM. */
ftk_status ftk_origin_find(struct ftk_dir *dir, char **origin_out);
/* `origin` may be NULL.  A name that cannot be checked counts as not lost. */
bool ftk_file_is_lost(const struct ftk_dir *dir, const char *origin, const char *name,
                      const struct ftk_identity *identity);
/* A number that changes when the name leads to another file, or when the file or its inode is
 * changed.  A copy that keeps the times changes it too.  0: the name cannot be checked. */
uint64_t ftk_name_stamp(const struct ftk_dir *dir, const char *name);

#endif
