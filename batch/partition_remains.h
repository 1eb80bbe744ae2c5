/* SPDX-License-Identifier: Apache-2.0 */
/* batch/partition_remains.h -- what a recovered copy of a partition has from its old cluster. */
#ifndef BATCH_PARTITION_REMAINS_H
#define BATCH_PARTITION_REMAINS_H

#include "batch/batch_decided.h"

struct partition_remains {
    bool is_filled;            /* it is a complete successor of a split */
    bool was_sealed;           /* as the source of a split */
    struct ftk_buffer state;   /* the schema state that it has applied; empty: none */
    struct ftk_buffer parts;   /* its prepared parts, an array of struct batch_pending */
    struct ftk_buffer decided; /* the parts that it has committed as a home (batch_decided.h) */
};

/* Read the remains, and end the copy's role as the source of a split, because its orders came from
 * the old cluster's catalog.  Release the remains also after an error. */
ftk_status partition_remains_take(kiln_db *db, struct partition_remains *remains_out);
void partition_remains_release(struct partition_remains *remains);

#endif
