/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/split.h -- the data of a split: what its source and its successors store and do.
 * README.md has the protocol.  These calls run on any thread, and wait for their commits.
 */
#ifndef REPLICATION_SPLIT_H
#define REPLICATION_SPLIT_H

#include "kiln.h"
#include "protocol/partitions/partition.h"

/* ---- split_source.c ---- */

/* What a catalog asks of a partition. */
struct split_order {
    uint64_t epoch; /* of the catalog */
    uint32_t id;    /* of the split whose source it is; 0: none */
    bool seals;
};

/* errors: FTK_INUSE (it waits for its prepared parts), FTK_STATE (it has followed a newer catalog),
 * and a transaction's.  After any, call again with the newest catalog's order. */
ftk_status split_source_obey(kiln_db *db, struct split_order order);

/* ---- split_fill.c ---- */

struct split_fill {
    kiln_db *from; /* a copy of the source, which may lag */
    kiln_db *to;   /* the successor's leader */
    uint32_t id;   /* of the split */
    struct partition_share share;
    bool keeps_number; /* the successor takes the number of the source */

    /* The result of a step. */
    enum split_progress {
        SPLIT_WAITS,      /* for `from` */
        SPLIT_COPIES,     /* it has more to do, and may pause first */
        SPLIT_CATCHES_UP, /* it has notes left, and must not pause */
        SPLIT_FOLLOWS,    /* it has all that `from` had */
        SPLIT_COMPLETE,   /* and the source is sealed */
    } progress;
    bool source_changed; /* since the previous step */
};

/* Do a bounded part of the work that is left.  errors: FTK_CONSTRAINT and FTK_EXISTS (the data
 * cannot be split), and those of a transaction. */
ftk_status split_fill_step(struct split_fill *fill);

#endif
