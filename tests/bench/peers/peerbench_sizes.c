/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_sizes.c -- the suite `sizes`: speed and space for each size of the values. */
#include "peerbench_suite.h"

#include <math.h>

#define RECORDS_MAX 600000 /* bounds the time of the smallest sizes */
#define GETS_PER_TXN 16

struct figures {
    double load, gets;        /* per second */
    double closed, compacted; /* bytes on disk for each byte of keys and values */
};

struct job {
    uint64_t size, records;
    struct figures *figures;
};

static int
gets_measure(const struct pb_sized *store, const struct job *job, double seconds)
{
    const struct peer_ops *ops = store->ctx->ops;
    struct pb_rng rng = {store->ctx->options->seed};
    uint64_t start = pb_now_ns(), count = 0, version;
    int rc = PEER_OK;

    for (; rc == PEER_OK && pb_seconds_since(start) < seconds; count += GETS_PER_TXN) {
        rc = ops->txn_begin(store->session, false);
        for (unsigned i = 0; i < GETS_PER_TXN && rc == PEER_OK; i++)
            rc = pb_sized_get(store, pb_rng_below(&rng, job->records), &version);
        if (rc == PEER_OK)
            rc = ops->txn_commit(store->session);
    }
    job->figures->gets = (double)count / pb_seconds_since(start);
    return rc;
}

/* The first visit loads the store.  The second compacts it, and then reads it. */
static int
store_visit(struct pb_ctx *ctx, const struct pb_suite *suite, const struct job *job, bool first)
{
    struct peer_options options = pb_suite_store(suite);
    struct pb_sized store = {.ctx = ctx, .size = job->size};
    struct peer_db *db;
    uint64_t start;
    int rc = ctx->ops->open(ctx->dir, &options, &db);

    if (rc != PEER_OK)
        return rc;
    if (!first && ctx->ops->compact != NULL)
        rc = ctx->ops->compact(db);
    if (rc == PEER_OK)
        rc = ctx->ops->session_open(db, &store.session);
    if (rc != PEER_OK)
        return pb_suite_close(ctx, db, rc);
    start = pb_now_ns();
    rc = first ? pb_sized_load(&store, job->records, NULL, 0)
               : pb_sized_verify(&store, job->records, NULL);
    if (first)
        job->figures->load = (double)job->records / pb_seconds_since(start);
    else if (rc == PEER_OK)
        rc = gets_measure(&store, job, suite->options.seconds);
    ctx->ops->session_close(store.session);
    rc = pb_suite_close(ctx, db, rc);
    *(first ? &job->figures->closed : &job->figures->compacted) =
        (double)pb_dir_bytes(ctx->dir) / (double)(job->records * (PB_KEY_BYTES + job->size));
    return rc;
}

static int
store_run(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    const struct job *job = arg;
    int rc = store_visit(ctx, suite, job, true);

    if (rc == PEER_OK)
        rc = store_visit(ctx, suite, job, false);
    if (rc == PEER_OK)
        printf("run %llu %s: load %.0f/s, gets %.0f/s, closed %.2f, compacted %.2f\n",
               (unsigned long long)job->size, ctx->ops->name, job->figures->load,
               job->figures->gets, job->figures->closed, job->figures->compacted);
    return rc;
}

/* The best of each figure among the peers of one round. */
static struct figures
best_of(const struct figures *all, unsigned count, int kiln)
{
    struct figures best = {0, 0, INFINITY, INFINITY};

    for (unsigned e = 0; e < count; e++) {
        if ((int)e != kiln)
            best = (struct figures){fmax(best.load, all[e].load), fmax(best.gets, all[e].gets),
                                    fmin(best.closed, all[e].closed),
                                    fmin(best.compacted, all[e].compacted)};
    }
    return best;
}

/* Runs one size, and prints kiln's worst lead and its largest files over the rounds. */
static bool
size_run(const struct pb_suite *suite, uint64_t size, struct figures *all)
{
    uint64_t records = (suite->data_bytes + PB_KEY_BYTES + size - 1) / (PB_KEY_BYTES + size);
    struct job job = {.size = size, .records = records < RECORDS_MAX ? records : RECORDS_MAX};
    struct figures worst = {INFINITY, INFINITY, 0, 0}, best = {0};
    unsigned count = suite->plan.engine_count;
    int kiln = pb_engine_find(&suite->plan, "kiln");

    for (unsigned round = 0; round < suite->options.rounds; round++) {
        for (unsigned turn = 0; turn < count; turn++) {
            unsigned e = (turn + round) % count;

            job.figures = &all[e];
            if (!pb_suite_run(suite, suite->plan.engines[e], "sizes", store_run, &job))
                return false;
        }
        best = best_of(all, count, kiln);
        if (kiln >= 0)
            worst = (struct figures){fmin(worst.load, all[kiln].load / best.load),
                                     fmin(worst.gets, all[kiln].gets / best.gets),
                                     fmax(worst.closed, all[kiln].closed),
                                     fmax(worst.compacted, all[kiln].compacted)};
    }
    if (kiln >= 0 && count > 1)
        printf("size %llu: lead of the load %.2f, of gets %.2f; closed %.2f, best peer %.2f; "
               "compacted %.2f, best peer %.2f\n",
               (unsigned long long)size, worst.load, worst.gets, worst.closed, best.closed,
               worst.compacted, best.compacted);
    return true;
}

bool
pb_sizes(const struct pb_suite *suite)
{
    struct figures *all = pb_shared(sizeof(*all) * PB_ENGINES_MAX);
    bool good = true;

    for (unsigned s = 0; s < suite->sizes.count; s++)
        good &= size_run(suite, suite->sizes.items[s], all);
    return good;
}
