/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote_backup.h -- backups out of a running cluster, and databases into it. */
#ifndef UTILS_KILN_REMOTE_BACKUP_H
#define UTILS_KILN_REMOTE_BACKUP_H

#include "utils/base/kiln_command.h"

int utils_remote_backup(const struct utils_call *call);  /* kiln backup ADDRESS FILE */
int utils_remote_restore(const struct utils_call *call); /* kiln restore ADDRESS FILE */
int utils_remote_copy(const struct utils_call *call);    /* kiln copy DIR ADDRESS */

struct utils_route;

/* Back up a partitioned database.  Returns false if the address names none. */
bool utils_partitions_backup(const struct utils_call *call, const struct utils_route *route,
                             uint64_t level, uint64_t rate, int *result_out);
int utils_partitions_restore(const struct utils_call *call, const struct utils_route *route);

ftk_status utils_name_sync(const char *path); /* sync the directory that holds it */

#endif
