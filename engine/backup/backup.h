/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/backup.h -- variants of the calls of kiln_backup.h, for the engine and tests. */
#ifndef ENGINE_BACKUP_H
#define ENGINE_BACKUP_H

#include "engine/open/open.h"

/* environment may be NULL.  If it has a filling, the `replay` of that replaces the log's.
 * path NULL: kiln_backup_verify. */
ftk_status backup_restore(const char *path, const kiln_restore_options *options,
                          const struct db_environment *environment,
                          kiln_restore_report *report_out);
/* The kiln_txn_applied of a backup, from its first bytes.  errors: as kiln_backup_info_decode. */
ftk_status backup_applied(struct ftk_span head, uint64_t *applied_out);
struct durable_pin;
/* As kiln_backup, of a checkpoint that the caller has pinned.  `db` is not a guest. */
ftk_status backup_pinned(kiln_db *db, const kiln_backup_options *options,
                         const struct durable_pin *pin);
ftk_status backup_archive(struct ftk_disk *disk, const char *dir, const char *path);
ftk_status backup_prune(struct ftk_disk *disk, const char *dir, const kiln_prune_options *given,
                        kiln_prune_report *report_inout);

#endif
