/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/partition_copy.h -- copies records and keys into a partition, in ordinary transactions of
 * bounded size.  They come from a restored backup, or from the source of a split.  The partition
 * must have their containers and fields.  A copy that was interrupted may start again.
 */
#ifndef REPLICATION_PARTITION_COPY_H
#define REPLICATION_PARTITION_COPY_H

#include "kiln.h"
#include "protocol/partitions/partition_schema.h"

/* Where a copy continues.  It stays valid while the origin changes.  All zero is the start. */
struct partition_position {
    kiln_container container;
    uint64_t id;
    kiln_coll coll;
    size_t key_size;
    uint8_t key[KILN_KEY_MAX];
};

/* ---- a restore ---- */

/* Set the first three fields, and zero the rest. */
struct partition_copy {
    kiln_db *from, *to;
    struct partition_share share;

    bool ended;
    struct partition_position at;
};

/* Copy the next few MiB.  `state` is the encoded schema state.  An error ends the copy.
 * errors: FTK_FOREIGN (the backup is not of this partition or schema), and a transaction's. */
ftk_status partition_copy_step(struct partition_copy *copy, struct ftk_span state);

/* ---- within the caller's transactions ---- */

struct partition_copier {
    kiln_txn *from, *to;
    struct partition_schema schema;
    struct partition_share share;
    bool filters;        /* data of another share is skipped, and is no error */
    kiln_record *record; /* that is being copied */
    kiln_record *scratch;
    size_t bytes, bytes_max; /* that it has read; that end a call */
};

/* Call it before copying records.  An index that was defined on an empty container is ready, and
 * would refuse the records that have made its build fail in the origin.  So it fails here too. */
ftk_status partition_copy_failures(struct partition_copier *copier);
/* These two return FTK_NOTFOUND once they have copied the rest.  If the copier filters, the
 * contents lack the request ids. */
ftk_status partition_copy_contents(struct partition_copier *copier, struct partition_position *at);
ftk_status partition_copy_requests(struct partition_copier *copier, struct partition_position *at);
/* Add copier->record, unless the partition has a record with this id.
 * errors: FTK_CONSTRAINT (its partition key belongs to another share). */
ftk_status partition_copy_record(struct partition_copier *copier,
                                 const struct partition_container *container, uint64_t id);
size_t partition_record_bytes(const kiln_record *record); /* an estimate */
/* Keep the ids and versions of the container's deleted records from being used again. */
ftk_status partition_copy_counters(struct partition_copier *copier, kiln_container container);

#endif
