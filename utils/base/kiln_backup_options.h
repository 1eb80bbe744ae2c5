/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_backup_options.h -- the options that all backups and restores share. */
#ifndef UTILS_KILN_BACKUP_OPTIONS_H
#define UTILS_KILN_BACKUP_OPTIONS_H

#include "utils/base/kiln_command.h"

/* --compress, --level, --threads, --rate and --urgent.  false: reported. */
bool utils_backup_effort_take(const struct utils_call *call, kiln_backup_options *options);
/* --to-time and --to-txn.  Reports errors; returns UTILS_OK or UTILS_USAGE. */
int utils_restore_target_take(const struct utils_call *call, kiln_restore_options *options);

#endif
