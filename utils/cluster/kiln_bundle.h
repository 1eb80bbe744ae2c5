/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_bundle.h -- a *bundle* is the backup of a whole cluster.  It is a directory:
 *
 *     manifest          lists the parts; its bytes are in docs/internals/format.md
 *     redis.backup      the Redis data and the users
 *     databases/NAME    an ordinary backup, or the backup set of a partitioned database
 *
 * Each part can also be named alone, as the backup of its database.
 */
#ifndef UTILS_KILN_BUNDLE_H
#define UTILS_KILN_BUNDLE_H

#include <limits.h>

#include "ftk/buffer.h"
#include "protocol/partitions/partition.h"
#include "utils/base/kiln_command.h"

#define UTILS_BUNDLE_MANIFEST "manifest"
#define UTILS_BUNDLE_REDIS "redis.backup"
#define UTILS_BUNDLE_DATABASES "databases"

struct utils_bundle_part {
    char name[PARTITION_DATABASE_MAX + 1]; /* empty: the Redis data, which is the first part */
    bool incremental;
    uint64_t id; /* the checksum of the part's own manifest */
};

struct utils_bundle {
    const char *path; /* borrowed */
    uint64_t begun_ns;
    uint64_t id;         /* the checksum of the manifest */
    uint64_t since;      /* the id of its base; 0: it is a full backup */
    bool has_redis_data; /* keys, ordered collections or users */
    uint32_t count;
    struct utils_bundle_part *parts; /* owned */
};

/* ---- kiln_bundle.c ---- */

bool utils_is_bundle(const char *path);
/* errors: FTK_FOREIGN, FTK_VERSION, FTK_CORRUPT, and those of files.  Release it in any case. */
ftk_status utils_bundle_read(const char *path, struct utils_bundle *bundle_out);
ftk_status utils_bundle_write(struct utils_bundle *bundle); /* durably; it sets the id */
void utils_bundle_release(struct utils_bundle *bundle);

/* NULL if the bundle has no such part. */
const struct utils_bundle_part *utils_bundle_find(const struct utils_bundle *bundle,
                                                  const char *name);
ftk_status utils_bundle_path(const char *dir, const char *name, char path_out[PATH_MAX]);
/* Set `incremental` and `id` from the part's backup in `dir`. */
ftk_status utils_bundle_part_read(const char *dir, struct utils_bundle_part *part);
/* The address of a database of the cluster at `cluster_url`.  Release `url` in any case. */
ftk_status utils_bundle_url(const char *cluster_url, const char *name, struct ftk_buffer *url);
int utils_bundle_show(const struct utils_call *call, const struct utils_bundle *bundle,
                      bool verified);

/* ---- kiln_bundle_backup.c ---- */

/* kiln backup ADDRESS FILE.  It writes a bundle if the address names no database, and the cluster
 * has some. */
int utils_bundle_backup(const struct utils_call *call);

/* ---- kiln_bundle_restore.c ---- */

bool utils_bundle_takes(const struct utils_call *call); /* backup info, verify or restore of one */
int utils_bundle_command(const struct utils_call *call);

#endif
