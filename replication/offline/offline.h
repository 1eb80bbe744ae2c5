/* SPDX-License-Identifier: Apache-2.0 */
/* replication/offline/offline.h -- the directory of a stopped node.  Rules: README.md. */
#ifndef REPLICATION_OFFLINE_H
#define REPLICATION_OFFLINE_H

#include "kiln.h"
#include "replication/catalog.h"

#define OFFLINE_REDIS_DIR "db"
#define OFFLINE_DATABASES_DIR "databases"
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

/* What a recovery has done with one group, or with all partitions of a database. */
struct offline_result {
    enum { OFFLINE_REDIS, OFFLINE_DATABASE, OFFLINE_PARTITION, OFFLINE_PARTITIONED } kind;
    const char *name; /* of the database or partition */
    const char *lost; /* NULL, or why the new directory does not have it */
    bool dropped;     /* the log drops it, but that may not be committed, so it is kept */
    uint64_t count;   /* Redis keys, the sequence of the last transaction, or partitions */

    /* Of one group. */
    const char *dir;      /* of the survivor that it came from */
    const char *warning;  /* NULL, or why its log was not applied */
    uint64_t index, term; /* of the last entry that it contains */
    uint64_t replayed;    /* entries with changes that came from the log */
    uint32_t voters;      /* with the Redis data: of the old cluster */

    /* With OFFLINE_PARTITIONED, which follows the results of its partitions. */
    uint32_t missing;           /* partitions that start empty */
    uint32_t copies;            /* that each partition is to have */
    uint64_t prepared, decided; /* parts of transactions in flight; those that will commit */
    struct ftk_span schema;     /* the encoded state */
};

struct offline_recovery {
    const char *const *dirs; /* of the survivors */
    size_t count;
    const char *new_dir;
    bool without_log; /* use the checkpoints only */
    void (*report)(void *context, const struct offline_result *result);
    void *context;
    const kiln_secret *secret; /* of encrypted nodes; the new directory has it too */
};

/* Each group comes from the survivor that is furthest in it.
 * errors: FTK_INUSE, FTK_EXISTS (new_dir), FTK_INVALID (not members of one cluster), FTK_CORRUPT,
 * FTK_VERSION, FTK_NOSPACE, FTK_BAD_SECRET, FTK_TOOBIG (for one node).  After an error new_dir does
 * not exist. */
ftk_status offline_recover(const struct offline_recovery *recovery);

struct offline_extracted {
    uint64_t keys, items;
    uint64_t overflows; /* of both, those whose key or collection name does not fit the engine */
};

/* Copy the Redis data of `source` into the collections that kiln-cluster(1) describes. */
ftk_status offline_extract(kiln_db *source, kiln_txn *target, struct offline_extracted *counts_out);

#endif
