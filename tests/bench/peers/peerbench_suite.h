/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_suite.h -- the suites `ycsb`, `sizes`, `footprint`, `service` and `calls`.
 *
 * A suite is a subcommand of peerbench with its own report.  Unlike the plain workloads, a suite
 * varies the size of the values.  The method is in README.md.
 */
#ifndef PEERS_PEERBENCH_SUITE_H
#define PEERS_PEERBENCH_SUITE_H

#include "peerbench.h"

#define PB_LIST_MAX 40
#define PB_THREADS_MAX 16
#define PB_SIZED_MIN 16 /* a value starts with its record's number and its version */
#define PB_SIZED_MAX (1 << 20)
#define PB_MIB 1048576.0

/* ---- peerbench_suite.c: options and child processes ------------------------------------------ */

struct pb_list {
    unsigned count;
    uint64_t items[PB_LIST_MAX];
};

struct pb_ycsb_cell {
    const struct pb_ycsb_workload *workload;
    size_t size; /* of the values */
    unsigned threads;
};

struct pb_ycsb_cells {
    unsigned count;
    struct pb_ycsb_cell items[PB_LIST_MAX];
};

struct pb_suite {
    struct pb_options options; /* seed, rounds, seconds, cache_bytes, touch_bytes and dir */
    struct pb_plan plan;       /* only the engines are used */
    struct pb_list sizes;
    struct pb_ycsb_cells cells; /* none: those of each part */
    const char *parts;          /* names, separated by commas */
    uint64_t data_bytes;        /* of keys and values, in the cache */
    uint64_t small_cache_bytes; /* of the stores that exceed their cache */
    uint64_t databases;
    int row_cache_percent; /* of RocksDB; -1: that of each part */
    double idle_seconds, heat_seconds;
    bool keep, statistics, record_ranks;
};

/* Runs the suite that argv[0] names, and returns the exit status. */
int pb_suite_main(int argc, char **argv);

/* Whether a list that is separated by commas has this name. */
bool pb_list_has(const char *list, const char *name);

/* Zeroed memory that children share with their parent, until the process ends. */
void *pb_shared(size_t size);

typedef int pb_suite_job(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg);

/*
 * Runs a job in a child process, with the directory `store` in ctx->dir.  The directory is removed
 * afterwards, except with --keep.  Prints the reason and returns false if the job fails.
 */
bool pb_suite_run(const struct pb_suite *suite, const struct peer_ops *ops, const char *store,
                  pb_suite_job *job, void *arg);

/* The halves of pb_suite_run, for concurrent jobs.  The first returns the child's id, or -1. */
int pb_suite_start(const struct pb_suite *suite, const struct peer_ops *ops, const char *store,
                   pb_suite_job *job, void *arg);
bool pb_suite_wait(const struct pb_suite *suite, const struct peer_ops *ops, const char *store,
                   int pid);

/* Settings for commits without a sync, with automatic checkpoints and the suite's cache. */
struct peer_options pb_suite_store(const struct pb_suite *suite);

/* Closes the store.  Returns `rc`, or the result of the close if `rc` is PEER_OK. */
int pb_suite_close(struct pb_ctx *ctx, struct peer_db *db, int rc);

/* peerbench_suite_selftest.c: returns the number of failed checks. */
int pb_suite_selftest(void);

bool pb_ycsb(const struct pb_suite *suite);
bool pb_sizes(const struct pb_suite *suite);
bool pb_footprint(const struct pb_suite *suite);
bool pb_service(const struct pb_suite *suite);
bool pb_calls(const struct pb_suite *suite);

/* ---- peerbench_sized.c: records with values of any size -------------------------------------- */

void pb_sized_init(void); /* call once, before the others */
void pb_sized_make(uint8_t *value, size_t size, uint64_t number, uint64_t version);
/* False if pb_sized_make cannot have produced this value with this size. */
bool pb_sized_check(struct peer_slice value, size_t size, uint64_t *number_out,
                    uint64_t *version_out);

/* One thread's access to a store of such records.  Every read is checked. */
struct pb_sized {
    struct pb_ctx *ctx;
    struct peer_session *session;
    size_t size;        /* of the values */
    bool large_batches; /* only bytes limit a loading transaction, not PB_PER_TXN */
};

/* Gets one record in the open transaction.  A missing or wrong record is PEER_ERROR. */
int pb_sized_get(const struct pb_sized *store, uint64_t number, uint64_t *version_out);
/* Scans up to `limit` records from record `number` on, in a transaction of its own. */
int pb_sized_scan(const struct pb_sized *store, uint64_t number, uint64_t limit);
/* Checks that a full scan returns each of the records 0 to count - 1, and that their versions add
 * up to `version_sum`, which may be NULL. */
int pb_sized_verify(const struct pb_sized *store, uint64_t count, const uint64_t *version_sum);
/* Puts one record in a transaction of its own.  `buffer` has room for a value. */
int pb_sized_put(const struct pb_sized *store, uint8_t *buffer, uint64_t number, uint64_t version);
/* Reads a record and puts its next version in one transaction, repeated after a conflict. */
int pb_sized_increment(const struct pb_sized *store, uint8_t *buffer, uint64_t number);
/*
 * Puts `count` records in batches.  Without `rng` these are the records 0 to count - 1.  With it
 * they are random ones below `bound`.
 */
int pb_sized_load(const struct pb_sized *store, uint64_t count, struct pb_rng *rng, uint64_t bound);

/* ---- peerbench_zipf.c: YCSB's request distributions ------------------------------------------ */

struct pb_zipf {
    uint64_t items;
    double zeta, eta;
};

void pb_zipf_init(struct pb_zipf *zipf, uint64_t items); /* at least 3 items */
/* A rank below zipf->items.  Rank r has a probability in proportion to 1 / (r + 1)^0.99. */
uint64_t pb_zipf_next(const struct pb_zipf *zipf, struct pb_rng *rng);

#define PB_ZIPF_SCRAMBLED_ITEMS 10000000000ull
/* A record below `count`, with the popular ones scattered. */
uint64_t pb_zipf_scrambled(const struct pb_zipf *zipf, struct pb_rng *rng, uint64_t count);
/* A record below `count`, with the newest the most popular.  `zipf` follows `count` as it grows. */
uint64_t pb_zipf_latest(struct pb_zipf *zipf, struct pb_rng *rng, uint64_t count);

/* ---- peerbench_ycsb_cell.c: one YCSB workload on an open store ------------------------------- */

struct pb_ycsb_workload {
    const char *name;
    unsigned read, update, modify, scan; /* in percent; the rest are inserts */
    bool latest;                         /* reads prefer new records */
    bool uniform;                        /* all records are equally popular */
    bool increments;                     /* an update is pb_sized_increment */
};

/* Returns NULL if there is none of this name. */
const struct pb_ycsb_workload *pb_ycsb_workload_find(const char *name);
/* Parses a list such as "A:100:1,load:1K:8".  Returns false if it is not valid. */
bool pb_ycsb_cells_parse(const char *text, struct pb_ycsb_cells *cells);

struct pb_ycsb_store {
    struct pb_ctx *ctx;
    struct peer_db *db;
    size_t size;       /* of the values */
    bool record_ranks; /* Zipfian ranks are among the records, not PB_ZIPF_SCRAMBLED_ITEMS */
    struct {
        uint64_t loaded;     /* records after the load */
        uint64_t records;    /* records now */
        uint64_t runs;       /* calls of pb_ycsb_run so far */
        uint64_t increments; /* that have committed */
    } counts;
};

struct pb_ycsb_result {
    double seconds;
    struct pb_hist hist; /* of the measured operations */
    uint64_t operations; /* including the warm-up */
};

/* Runs a workload for `seconds`, after a warm-up. */
int pb_ycsb_run(struct pb_ycsb_store *store, const struct pb_ycsb_workload *workload,
                unsigned threads, double seconds, struct pb_ycsb_result *result);

#endif
