/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_cluster_internal.h -- the state of a run with --cluster. */
#ifndef GIGATEST_GIGA_CLUSTER_INTERNAL_H
#define GIGATEST_GIGA_CLUSTER_INTERNAL_H

#include "ftk/json.h"
#include "ftk/thread.h"
#include "gigatest/giga_names.h"
#include "gigatest/giga_report.h"
#include "kiln_client.h"

enum {
    GIGA_WORKERS_MAX = 64,
    GIGA_PARTITIONS_MAX = 1024,
    GIGA_ADDRESS_BYTES = 128,
    GIGA_PATIENCE_MS = 60000,
};

struct giga_worker {
    struct giga_cluster *cluster;
    struct ftk_thread thread;
    uint64_t chunk; /* in flight; guarded by the cluster's mutex */
    /* With --durability lazy. */
    kiln_client_loader *loader;
    uint64_t unconfirmed; /* records since its last flush */
};

struct giga_partition {
    char leader[GIGA_ADDRESS_BYTES]; /* at its last commit */
    uint64_t commit_ns;
};

struct giga_cluster {
    const struct giga_options *options;
    const char *name;
    kiln_client *client;
    bool partitioned;
    uint32_t partitions; /* 1 if it is not partitioned */
    struct giga_names *names;
    struct giga_model model;
    uint64_t txn; /* records in a chunk */
    kiln_field first, last, age;
    struct giga_worker workers[GIGA_WORKERS_MAX];
    double seconds;
    size_t members, verified;

    struct ftk_mutex mutex; /* guards the rest */
    struct ftk_cond progress;
    uint64_t chunk_next, before, added;
    uint64_t start_ns, line_ns;
    struct giga_partition at[GIGA_PARTITIONS_MAX];
    json_t *failovers;
    struct giga_series series;
    struct giga_histogram commits;
    struct giga_histogram_copy sampled; /* `commits` at the last sample */
    bool failed;
};

/* Print the failure, and return false.  A NULL `why` is the client's last error. */
bool giga_cluster__fail(const char *what, const char *why);

/* Run operations as one transaction.  `sizes` and `reply_out` may be NULL. */
kiln_status giga_cluster__run(const struct giga_cluster *cluster, const kiln_client_call *call,
                              size_t count, const char *const *words, const size_t *sizes,
                              kiln_reply **reply_out);
/* The records of one partition, as the leader or, if it is not NULL, `node` has them. */
kiln_status giga_cluster__count(const struct giga_cluster *cluster, uint32_t partition,
                                const char *node, uint64_t *count_out);
/* The records that a complete load puts into a partition. */
uint64_t giga_cluster__share(const struct giga_cluster *cluster, uint32_t partition);

/* Set cluster->members.  With `checks`, also verify every copy and set cluster->verified. */
bool giga_cluster__survey(struct giga_cluster *cluster, bool checks);

#endif
