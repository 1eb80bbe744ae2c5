/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_service.h -- the suite `service`: what upkeep costs when work comes in bursts.
 *
 * A *cell* is one store of one engine in one round.  One process loads it, and another opens it,
 * works on it and verifies it.  A *set* is the model of one collection: it determines every key and
 * value that the collection must have.  The method is in README.md.
 */
#ifndef PEERS_PEERBENCH_SERVICE_H
#define PEERS_PEERBENCH_SERVICE_H

#include "peerbench_suite.h"

/* ---- peerbench_set.c ------------------------------------------------------------------------- */

enum pb_keys {
    PB_KEYS_ASCENDING,
    PB_KEYS_RANDOM,
    PB_KEYS_RENAMED, /* random, and each version of a record has another key */
    PB_KEYS_EVENTS,  /* a period, a random source, and the record's number */
    PB_KEYS_PERIODS  /* the same with one source, so they ascend */
};

struct pb_set {
    struct pb_ctx *ctx;
    struct peer_session *session;
    unsigned collection;
    enum pb_keys keys;
    size_t size_min, size_max; /* of the values; the logarithm of the size is uniform */
    uint64_t period;           /* records in a period, if keys have one */
    uint64_t first, end;       /* the numbers of the records that exist */
    uint32_t *versions;        /* by number; NULL: all are 0 */
    uint64_t put_bytes;        /* of keys and values */
    uint64_t wait_max_ns;      /* the longest write transaction */
};

/* The number of records that have about `bytes` of keys and values; at least 1. */
uint64_t pb_set_records(const struct pb_set *set, double bytes);
/* The bytes of the keys and values that exist. */
uint64_t pb_set_bytes(const struct pb_set *set);

/* Each of these is one transaction, unless it says otherwise.  A wrong result is PEER_ERROR. */
int pb_set_append(struct pb_set *set, uint64_t count);  /* in transactions of up to 100 */
int pb_set_load(struct pb_set *set, uint64_t count);    /* in transactions of up to 1,000 */
int pb_set_update(struct pb_set *set, uint64_t number); /* PB_KEYS_RENAMED: two transactions */
int pb_set_expire(struct pb_set *set, uint64_t periods);
int pb_set_get(struct pb_set *set, uint64_t number);
int pb_set_scan(struct pb_set *set, uint64_t number, uint64_t limit);
int pb_set_verify(struct pb_set *set);

/* ---- peerbench_service_work.c ---------------------------------------------------------------- */

enum pb_figure {
    PB_WRITTEN,
    PB_READ,
    PB_CPU,
    PB_WAIT,
    PB_FILES,
    PB_UPKEEP,
    PB_LIVE,
    PB_LAYERS,
    PB_GETS,
    PB_SCANS,
    PB_GET_READS,
    PB_FIGURES
};

/* In memory that the children share. */
struct pb_cell {
    const struct pb_service *service;
    const struct peer_ops *ops;
    char label[40];
    unsigned round;
    uint64_t data_bytes, cache_bytes;
    unsigned untouched;   /* a factor for the data that the work does not touch */
    size_t size;          /* `load`: of the values */
    enum pb_keys keys;    /* `load` */
    double delay_seconds; /* before the work, so that concurrent cells do not start together */
    int pid;
    uint64_t idle_live_bytes;   /* the pages of the second collection, after its load */
    double figures[PB_FIGURES]; /* NAN: not measured */
};

struct pb_store; /* an open store of a cell, with its sets */

struct pb_service {
    const char *name;
    uint64_t data_bytes; /* the default */
    void (*plan)(struct pb_store *store);
    int (*work)(struct pb_store *store);
    int (*step)(struct pb_store *store); /* of work in bursts */
};

extern const struct pb_service pb_events, pb_documents, pb_blobs;
extern const struct pb_service pb_updates, pb_layers, pb_load, pb_drop;

/* The two processes of a cell, which is their argument. */
pb_suite_job pb_cell_load, pb_cell_work;

#endif
