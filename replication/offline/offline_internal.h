/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline_internal.h -- what the files of this folder share. */
#ifndef REPLICATION_OFFLINE_INTERNAL_H
#define REPLICATION_OFFLINE_INTERNAL_H

#include "replication/database/databases.h"
#include "replication/offline/offline.h"
#include "replication/store/store.h"
#include "rfl/streams.h"

/* A database of Redis data.  All zero: closed. */
struct offline_redis {
    kiln_db *db;
    struct store *store;
    struct machine *machine;
};

struct offline_node {
    const char *dir;
    kiln_secret *secret; /* held; NULL: it is not encrypted */
    struct ftk_cipher *log_key;
    struct offline_redis redis;
    struct ftk_buffer catalog;
    struct layout layout;
    struct rfl_streams *streams; /* NULL: the log is not used */
};

/* One group's checkpoint, and the log that continues it. */
struct offline_group {
    char *path; /* of its database; owned */
    uint32_t stream;
    uint64_t index;               /* of the checkpoint; 0: there is no state */
    struct changes_cursor cursor; /* at that entry; for Redis data, only the term */
    uint64_t last;                /* of the entries that continue it; `index` if there are none */
    uint64_t unapplied;           /* those among them that have changes */
    bool gap;                     /* the log begins too late to continue it */
};

ftk_status offline__redis_open(const char *path, uint32_t flags, const kiln_secret *secret,
                               struct offline_redis *redis_out);
ftk_status offline__redis_close(struct offline_redis *redis); /* it keeps an earlier message */

/* offline__node_close follows, also after an error. */
ftk_status offline__node_open(const char *dir, const kiln_secret *secret,
                              struct offline_node *node_out);
ftk_status offline__log_open(struct offline_node *node);
void offline__node_close(struct offline_node *node);
/* `entry` is NULL for the Redis data.  The caller frees group_out->path, also after an error. */
ftk_status offline__group_find(const struct offline_node *node,
                               const struct catalog_database *entry,
                               struct offline_group *group_out);
/* The node's copy of partition n; false: it has none. */
bool offline__copy_find(const struct offline_node *node, const struct layout_database *database,
                        uint32_t n, struct catalog_database *copy_out);
/* DIR/databases/NAME */
ftk_status offline__database_path(const char *dir, const char *name, char **path_out);

#endif
