/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_stat.h -- the statistics of a database, or of one of its trees.  The kiln command
 * gathers them here for a directory, and asks a node for them with the operation STAT.
 */
#ifndef BATCH_STAT_H
#define BATCH_STAT_H

#include "ftk/buffer.h"
#include "ftk/status.h"
#include "kiln.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"

enum batch_stat_subject {
    BATCH_STAT_DATABASE,
    BATCH_STAT_COLLECTION,
    BATCH_STAT_CONTAINER,
    BATCH_STAT_INDEX,
    BATCH_STAT_SUBJECTS
};

/* Each includes the previous one. */
enum batch_stat_detail {
    BATCH_STAT_COUNTERS,    /* it reads a few rows */
    BATCH_STAT_PAGES,       /* it traverses the subject's trees */
    BATCH_STAT_COMPRESSION, /* it reads a tree's values, or a sample of the database's */
    BATCH_STAT_DETAILS
};

/* As arguments of STAT. */
extern const char *const batch_stat_subjects[BATCH_STAT_SUBJECTS];
extern const char *const batch_stat_details[BATCH_STAT_DETAILS];

/* What does not apply to the subject is zero. */
struct batch_stat {
    kiln_stat database;
    kiln_report report;
    kiln_expiry_info expiry;
    kiln_feed_info feed;
    uint64_t tasks;
    kiln_coll_stat tree; /* a container's has the parts of its large records, and counts records */
    uint64_t id_last, version_gone;
    kiln_compression_info compression;
};

/* Of a collection, container or index.  errors: FTK_NOTFOUND, and those of reading. */
ftk_status batch_stat_of_tree(kiln_txn *txn, enum batch_stat_subject subject, const char *name,
                              enum batch_stat_detail detail, struct batch_stat *stat_out);

/* Set the member that an entry of STAT's reply names.  An unknown name is ignored. */
void batch_stat_set(struct batch_stat *stat, const char *name, int64_t number, const char *text);

struct batch_step;
ftk_status batch__stat_run(struct batch_step *step);

#endif
