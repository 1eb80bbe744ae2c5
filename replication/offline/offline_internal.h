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
    uint64_t last_term;           /* of that entry */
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
/* The node's database or copy with this group; false: it has none. */
bool offline__entry_find(const struct offline_node *node, uint32_t group,
                         struct catalog_database *entry_out);
uint32_t offline__node_id(const struct offline_node *node); /* 0: the log is not used */
/* The configuration of the cluster, as of the Redis data's last entry. */
ftk_status offline__members_read(const struct offline_redis *redis, struct members *members_out);
/* DIR/databases/NAME */
ftk_status offline__database_path(const char *dir, const char *name, char **path_out);

/* ---- a recovery ---- */

struct offline_run {
    const struct offline_recovery *recovery;
    struct offline_node *nodes; /* one for each of recovery->dirs */
    struct offline_node *base;  /* the survivor whose Redis data and catalog are used */
    struct changes_place place;
    const char *draft; /* the new directory, until it is complete */
    char *databases;   /* its OFFLINE_DATABASES_DIR */
    struct offline_redis redis;
    struct ftk_buffer catalog; /* after the log */
    struct layout layout;      /* of the new cluster */
    uint32_t id_next;          /* for its groups */
    uint32_t replicas;         /* unpartitioned databases in the new directory */
};

struct offline_outcome {
    struct offline_result result;
    struct ftk_error damage; /* result.lost or result.warning may point to its text */
};

/* offline_replay.c */
void offline__tree_remove(const char *path);
ftk_status offline__rename(const char *from, const char *to);
/* With `file`, that empty file is created in the directory first. */
ftk_status offline__dir_sync(const char *path, const char *file);
/* Choose run->base, and copy its Redis data to run->redis. */
ftk_status offline__redis_recover(struct offline_run *run, struct offline_result *result_out);
/* Copy the best replica of a group to `path`, without a position file.  A group that is missing or
 * damaged on every survivor is no error, but a result that is `lost`. */
ftk_status offline__replica_recover(const struct offline_run *run, uint32_t group, const char *path,
                                    struct offline_outcome *outcome_out);

/* offline_partitions.c: add a database to run->layout, and report it.  `earlier` is the same
 * database in an older catalog, or NULL.  It may end a split in either. */
ftk_status offline__partitions_recover(struct offline_run *run, struct layout_database *newest,
                                       struct layout_database *earlier, bool is_dropped);

#endif
