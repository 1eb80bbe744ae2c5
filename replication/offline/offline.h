/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline.h -- the directory of a stopped node.  Rules: README.md. */
#ifndef REPLICATION_OFFLINE_H
#define REPLICATION_OFFLINE_H

#include "kiln.h"
#include "replication/catalog.h"

#define OFFLINE_REDIS_DIR "db"
#define OFFLINE_DATABASES_DIR "databases"
#define OFFLINE_PARTITIONS_DIR "partitions"   /* only in a recovered directory */
#define OFFLINE_LOG_FILE "log/streams.anchor" /* only a node's log has this file */

/*
 * Check that the checkpoint of one database has every commit that its cluster has acknowledged.
 * `name` is that of its directory in OFFLINE_DATABASES_DIR, or NULL for the Redis data.  `secret`
 * may be NULL.
 *
 * errors: FTK_STATE (the log continues past it, or the cluster has other members), FTK_INUSE (the
 * node is running), FTK_NOTFOUND (it has no log), FTK_CORRUPT, FTK_BAD_SECRET.
 */
ftk_status offline_complete_check(const char *dir, const char *name, const kiln_secret *secret);

/* What a recovery has done with one group. */
struct offline_result {
    const char *name;     /* of the database; NULL: the Redis data */
    const char *lost;     /* NULL, or why the new directory does not have it */
    const char *warning;  /* NULL, or why its log was not applied */
    bool dropped;         /* the log drops it, but that may not be committed, so it is kept */
    uint64_t index, term; /* of the last entry that it contains */
    uint64_t replayed;    /* entries with changes that came from the log */
    uint64_t count;       /* Redis keys, or the sequence of the database's last transaction */
    bool is_copy;    /* of a partition: it is in OFFLINE_PARTITIONS_DIR, and not in the cluster */
    uint32_t voters; /* with the Redis data: of the old cluster */
};

struct offline_recovery {
    const char *dir, *new_dir;
    bool without_log; /* use the checkpoints only */
    void (*report)(void *context, const struct offline_result *result);
    void *context;
    const kiln_secret *secret; /* of an encrypted node; the new directory has it too */
};

/* errors: FTK_INUSE, FTK_EXISTS (new_dir), FTK_INVALID (not a member's directory), FTK_CORRUPT,
 * FTK_VERSION, FTK_NOSPACE, FTK_BAD_SECRET.  After an error new_dir does not exist. */
ftk_status offline_recover(const struct offline_recovery *recovery);

struct offline_extracted {
    uint64_t keys, items;
    uint64_t overflows; /* of both, those whose key or collection name does not fit the engine */
};

/* Copy the Redis data of `source` into the collections that kiln-cluster(1) describes. */
ftk_status offline_extract(kiln_db *source, kiln_txn *target, struct offline_extracted *counts_out);

#endif
