/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup.h -- the calls of kiln_backup.h that have no database, on any disk. */
#ifndef ENGINE_BACKUP_H
#define ENGINE_BACKUP_H

#include "engine/open/open.h"

/* environment may be NULL.  path NULL: kiln_backup_verify. */
ftk_status backup_restore(const char *path, const kiln_restore_options *options,
                          const struct db_environment *environment,
                          kiln_restore_report *report_out);
ftk_status backup_archive(struct ftk_disk *disk, const char *dir, const char *path);
ftk_status backup_prune(struct ftk_disk *disk, const char *dir, const kiln_prune_options *given,
                        kiln_prune_report *report_inout);

#endif
