/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote_backup.h -- backups out of a running cluster, and databases into it. */
#ifndef UTILS_KILN_REMOTE_BACKUP_H
#define UTILS_KILN_REMOTE_BACKUP_H

#include "utils/base/kiln_command.h"

int utils_remote_backup(const struct utils_call *call);  /* kiln backup ADDRESS FILE */
int utils_remote_restore(const struct utils_call *call); /* kiln restore ADDRESS FILE */
int utils_remote_copy(const struct utils_call *call);    /* kiln copy DIR ADDRESS */

struct partition_map;
struct utils_remote;
struct utils_stream;

/* Of a partitioned database.  The stream has only the call, the level and the rate. */
int utils_partitions_backup(struct utils_remote *remote, const struct partition_map *map,
                            const struct utils_stream *stream);
/* The same to this path.  It prints no result, and reports no error. */
ftk_status utils_partitions_save(struct utils_remote *remote, const struct partition_map *map,
                                 const struct utils_stream *stream, const char *path);
int utils_partitions_restore(const struct utils_call *call, struct utils_remote *remote);

ftk_status utils_name_sync(const char *path); /* sync the directory that holds it */

#endif
