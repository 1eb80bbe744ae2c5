/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/partition_copy.h -- copies the records and keys of a restored backup into a
 * partition, in ordinary transactions of bounded size.  The partition must have the backup's
 * containers and fields, and no index yet.  A copy that was interrupted may start again.
 */
#ifndef REPLICATION_PARTITION_COPY_H
#define REPLICATION_PARTITION_COPY_H

#include "kiln.h"
#include "protocol/partitions/partition_schema.h"

/* Set the first three fields, and zero the rest. */
struct partition_copy {
    kiln_db *from, *to;
    struct partition_share share;

    bool ended;
    uint32_t container; /* a position in the schema's containers */
    uint64_t id;        /* the last that was copied of it */
    kiln_coll coll;     /* the last collection that was copied completely */
    size_t key_size;
    uint8_t key[KILN_KEY_MAX]; /* where the next collection continues */
};

/* Copy the next few MiB.  `state` is the encoded schema state.  An error ends the copy.
 * errors: FTK_FOREIGN (the backup is not of this partition or schema), and a transaction's. */
ftk_status partition_copy_step(struct partition_copy *copy, struct ftk_span state);

#endif
