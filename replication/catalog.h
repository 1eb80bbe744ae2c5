/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/catalog.h -- the cluster version, the users, the layout of partitions and the list of
 * unpartitioned databases.  The whole catalog is one entry of the first group
 * (docs/internals/wire.md).
 *
 * A cluster has no catalog, and is at version 1, until it gets a database or a read replica.
 * Its first user raises it to version 3, and its first zone or partitioned database to version 4.
 * The first request for a split raises it to version 6.
 */
#ifndef REPLICATION_CATALOG_H
#define REPLICATION_CATALOG_H

#include "protocol/partitions/layout.h"
#include "replication/members.h"
#include "replication/users.h"

#define CATALOG_VERSION_DATABASES 2
#define CATALOG_VERSION_USERS 3
#define CATALOG_VERSION_PARTITIONS 4
#define CATALOG_VERSION_SPLITS 6       /* there is no cluster version 5 */
#define CATALOG_VERSION 6              /* the highest cluster version that this build supports */
#define CATALOG_BYTES_MAX (256u << 10) /* one entry of the log, and one value of the store */
#define CATALOG_NAME_MAX 63
#define CATALOG_ID_FIRST 256u    /* the groups of databases are numbered from here */
#define CATALOG_STREAM_FIRST 65u /* and use the streams of the log from here */
#define CATALOG_STREAM_END 1024u

/* An unpartitioned database, or one node's copy of a partition. */
struct catalog_database {
    uint32_t id;      /* of its group; never given again */
    uint32_t stream;  /* that a node prefers in its log; 0: any */
    uint64_t nonce;   /* random, part of its directory's name; 0: older than the cluster */
    uint32_t founder; /* the node that created it */
    bool seeded;      /* only the founder has its first contents; otherwise it starts empty */
    char name[PARTITION_NAME_BYTES];
    uint32_t partitions;     /* of a copy: how many its database has; otherwise 0 */
    uint32_t since;          /* of a copy: see struct layout_partition */
    struct ftk_span members; /* its first configuration, encoded; borrowed */
};

/* A name has 1 to CATALOG_NAME_MAX letters, digits, '_' and '-'.  errors: FTK_INVALID. */
ftk_status catalog_name_check(const char *name);
/* All other calls take a catalog that has passed this.  errors: FTK_VERSION, FTK_CORRUPT. */
ftk_status catalog_check(struct ftk_span catalog);
uint32_t catalog_version(struct ftk_span catalog);
uint32_t catalog_id_next(struct ftk_span catalog);
struct ftk_span catalog_users(struct ftk_span catalog); /* the table of users.h; borrowed */
uint64_t catalog_epoch(struct ftk_span catalog);        /* rises with each change of databases */
/* owner: release the layout, which is empty before version 4.  errors: FTK_NOMEM. */
ftk_status catalog_layout(struct ftk_span catalog, struct layout *layout_out);
/* Describe a node's copy of entry n, except its members.  false: the node has none. */
bool catalog_copy(const struct layout_database *database, uint32_t n, uint32_t node,
                  struct catalog_database *copy_out);
/* Each stream of a node's log has a state record, which begins with the name of its owner. */
void catalog_owner_write(const struct catalog_database *database, struct ftk_buffer *record);
bool catalog_owner_read(const struct catalog_database *database, struct ftk_reader *record);

/* Iterate over the unpartitioned databases, in the order of their ids. */
struct ftk_reader catalog_begin(struct ftk_span catalog);
bool catalog_next(struct ftk_reader *reader, struct catalog_database *database_out);
bool catalog_find(struct ftk_span catalog, const char *name, struct catalog_database *database_out);

/* Write the next catalog to `next`.  The id and stream of the new database are chosen here.
 * errors: FTK_TOOBIG, FTK_NOMEM. */
ftk_status catalog_add(struct ftk_span catalog, const struct catalog_database *database,
                       struct ftk_buffer *next);
/* The first catalog of a cluster: it has no database, and keeps only the users of `catalog`. */
ftk_status catalog_empty(struct ftk_span catalog, struct ftk_buffer *next);
ftk_status catalog_set_users(struct ftk_span catalog, struct ftk_span users,
                             struct ftk_buffer *next);
ftk_status catalog_remove(struct ftk_span catalog, uint32_t id, struct ftk_buffer *next);
/* The id of a new partitioned database is catalog_id_next.  errors: FTK_TOOBIG, FTK_NOMEM. */
ftk_status catalog_set_layout(struct ftk_span catalog, const struct layout *layout,
                              struct ftk_buffer *next);

#endif
