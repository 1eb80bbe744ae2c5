/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote_backup.h -- backups out of a running cluster, and databases into it. */
#ifndef UTILS_KILN_REMOTE_BACKUP_H
#define UTILS_KILN_REMOTE_BACKUP_H

#include "utils/base/kiln_command.h"

int utils_remote_backup(const struct utils_call *call);  /* kiln backup ADDRESS FILE */
int utils_remote_restore(const struct utils_call *call); /* kiln restore ADDRESS FILE */
int utils_remote_copy(const struct utils_call *call);    /* kiln copy DIR ADDRESS */

#endif
