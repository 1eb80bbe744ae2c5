/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_remote_backup.h -- backups out of a running cluster, and databases into it. */
#ifndef UTILS_KILN_REMOTE_BACKUP_H
#define UTILS_KILN_REMOTE_BACKUP_H

#include "ftk/buffer.h"
#include "utils/base/kiln_command.h"

int utils_remote_backup(const struct utils_call *call);  /* kiln backup ADDRESS FILE */
int utils_remote_restore(const struct utils_call *call); /* kiln restore ADDRESS FILE ... */
int utils_remote_copy(const struct utils_call *call);    /* kiln copy DIR ADDRESS */

/* As utils_remote_backup, for one part of a larger backup.  It prints no result, and takes a full
 * backup if --since does not fit. */
int utils_remote_part_backup(const struct utils_call *call);

struct partition_map;
struct utils_remote;
struct utils_stream;

/* What a cluster has.  It starts as zero; release `names`. */
struct utils_inventory {
    struct ftk_buffer names; /* of its databases, each with a zero byte at its end */
    bool has_redis_data;     /* keys, ordered collections or users */
};
/* Ask a member that has every acknowledged change, or with --stale any member. */
ftk_status utils_inventory_take(const struct utils_call *call, struct utils_remote *remote,
                                struct utils_inventory *inventory);

/* Back up a partitioned database.  The stream has only the call, the level and the rate.  It prints
 * no result, and reports no error. */
ftk_status utils_partitions_save(struct utils_remote *remote, const struct partition_map *map,
                                 const struct utils_stream *stream, const char *path);
int utils_partitions_restore(const struct utils_call *call, struct utils_remote *remote);

#endif
