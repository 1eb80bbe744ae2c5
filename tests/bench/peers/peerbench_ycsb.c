/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_ycsb.c -- the suite `ycsb`: its stores and its report.
 *
 * A *place* is `cached`, or `beyond` for data of ten times the cache.  A *group* is a place and a
 * value size.  Each engine loads one store for each group, and runs all cells of the group on it.
 * A *cell* is a workload and a number of threads.
 */
#include "peerbench_suite.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BEYOND_FACTOR 10
#define RECORDS_MIN 100
#define LOAD_PASSES 4
#define WORKLOAD_C 3

struct figure {
    double rate; /* operations per second; 0: not measured */
    double p99_us;
};

/* What one engine measured in one round. */
struct sheet {
    struct figure cells[PB_YCSB_WORKLOADS][PB_LIST_MAX];
};

struct group {
    const char *place;
    bool beyond;
    uint64_t size;
    struct sheet *sheet; /* of the engine that is running */
    struct sheet sheets[PB_ROUNDS_MAX][PB_ENGINES_MAX];
};

/* ---- one engine's store, in a child process -------------------------------------------------- */

static void
figure_store(const struct pb_ycsb_store *store, struct group *group, unsigned workload,
             const struct pb_list *threads, unsigned index, const struct pb_ycsb_result *result)
{
    struct figure *figure = &group->sheet->cells[workload][index];

    figure->rate = (double)result->hist.count / result->seconds;
    figure->p99_us = (double)pb_hist_at(&result->hist, 0.99) / 1e3;
    printf("run %s %llu %s %llu %s: %.0f ops/s, p50 %.1f us, p99 %.1f us, max %.0f us\n",
           group->place, (unsigned long long)group->size, pb_ycsb_workloads[workload].name,
           (unsigned long long)threads->items[index], store->ctx->ops->name, figure->rate,
           (double)pb_hist_at(&result->hist, 0.5) / 1e3, figure->p99_us,
           (double)result->hist.max_ns / 1e3);
}

/* The thread counts take turns, forwards and backwards, so each sees all sizes of the store. */
static int
load_measured(struct pb_ycsb_store *store, const struct pb_list *threads, struct group *group)
{
    static struct pb_ycsb_result results[PB_LIST_MAX];
    unsigned slices = LOAD_PASSES * threads->count;
    int rc = PEER_OK;

    for (unsigned slice = 0; slice < slices && rc == PEER_OK; slice++) {
        unsigned step = slice % threads->count;
        unsigned index = slice / threads->count % 2 == 0 ? step : threads->count - 1 - step;

        rc = pb_ycsb_insert(store, store->loaded * (slice + 1) / slices,
                            (unsigned)threads->items[index], &results[index]);
    }
    for (unsigned index = 0; index < threads->count && rc == PEER_OK; index++)
        figure_store(store, group, PB_YCSB_LOAD, threads, index, &results[index]);
    return rc;
}

/* Loads the records in batches, or checks that all are there. */
static int
whole_store(struct pb_ycsb_store *store, bool load)
{
    struct pb_sized sized = {.ctx = store->ctx, .size = store->size};
    int rc = store->ctx->ops->session_open(store->db, &sized.session);

    if (rc != PEER_OK)
        return rc;
    rc = load ? pb_sized_load(&sized, store->loaded, NULL, 0)
              : pb_sized_verify(&sized, store->records);
    store->ctx->ops->session_close(sized.session);
    return rc;
}

static int
store_fill(struct pb_ycsb_store *store, const struct pb_suite *suite, struct group *group)
{
    const struct peer_ops *ops = store->ctx->ops;
    char marker[512];
    FILE *file;
    int rc;

    peer_path(marker, sizeof(marker), store->ctx->dir, "loaded");
    if (pb_list_has(suite->workloads, "load")) {
        rc = access(marker, F_OK) != 0
                 ? load_measured(store, &suite->threads, group)
                 : peer_fail(ops->name, "load", "the kept store is loaded: omit the load");
    } else {
        store->records = store->loaded;
        rc = access(marker, F_OK) != 0 ? whole_store(store, true) : PEER_OK;
    }
    if (rc == PEER_OK && !suite->unsettled)
        rc = ops->settle != NULL ? ops->settle(store->db) : ops->checkpoint(store->db);
    if (rc == PEER_OK && suite->keep && (file = fopen(marker, "w")) != NULL)
        (void)fclose(file);
    return rc;
}

static int
cells_run(struct pb_ycsb_store *store, const struct pb_suite *suite, struct group *group)
{
    static struct pb_ycsb_result result;
    double seconds = suite->options.seconds;
    int rc = group->beyond ? pb_ycsb_run(store, &pb_ycsb_workloads[WORKLOAD_C], 8,
                                         seconds < 1 ? seconds : 1, &result)
                           : whole_store(store, false); /* both warm the cache */

    for (unsigned w = PB_YCSB_LOAD + 1; w < PB_YCSB_WORKLOADS; w++) {
        if (!pb_list_has(suite->workloads, pb_ycsb_workloads[w].name))
            continue;
        for (unsigned t = 0; t < suite->threads.count && rc == PEER_OK; t++) {
            memset(&result, 0, sizeof(result));
            rc = pb_ycsb_run(store, &pb_ycsb_workloads[w], (unsigned)suite->threads.items[t],
                             seconds, &result);
            if (rc == PEER_OK)
                figure_store(store, group, w, &suite->threads, t, &result);
        }
    }
    return rc;
}

static int
store_run(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    struct group *group = arg;
    struct peer_options options = pb_suite_store(suite);
    struct pb_ycsb_store store = {.ctx = ctx, .size = group->size};
    uint64_t data = group->beyond ? BEYOND_FACTOR * suite->small_cache_bytes : suite->data_bytes;
    struct peer_stat stat;
    int rc;

    store.loaded = data / (PB_KEY_BYTES + group->size);
    if (store.loaded < RECORDS_MIN)
        return peer_fail("peerbench", "ycsb", "fewer than 100 records: raise --data");
    options.single_operations = true;
    options.direct_io = group->beyond;
    if (group->beyond)
        options.cache_bytes = suite->small_cache_bytes;
    rc = ctx->ops->open(ctx->dir, &options, &store.db);
    if (rc != PEER_OK)
        return rc;
    rc = store_fill(&store, suite, group);
    if (rc == PEER_OK)
        rc = cells_run(&store, suite, group);
    if (rc == PEER_OK && suite->statistics && (rc = ctx->ops->stat(store.db, &stat)) == PEER_OK)
        printf("statistics of %s: %s; %.0f MiB of anonymous memory\n", ctx->ops->name, stat.note,
               (double)pb_rss_anon_bytes(getpid()) / PB_MIB);
    if (rc == PEER_OK && !suite->keep)
        rc = whole_store(&store, false);
    return pb_suite_close(ctx, store.db, rc);
}

/* ---- the report ------------------------------------------------------------------------------ */

struct summary {
    unsigned cells, lost;
    double log_sum, worst;
    char worst_name[64];
};

struct comparison {
    struct figure own, best;
    const char *peer;
};

/* kiln and the fastest peer, in the round with kiln's smallest lead.  peer is NULL without both. */
static struct comparison
cell_compare(const struct pb_suite *suite, const struct group *group, unsigned w, unsigned t)
{
    int kiln = pb_engine_find(&suite->plan, "kiln");
    struct comparison worst = {0};

    for (unsigned round = 0; kiln >= 0 && round < suite->options.rounds; round++) {
        struct comparison now = {.own = group->sheets[round][kiln].cells[w][t]};

        for (unsigned e = 0; e < suite->plan.engine_count; e++) {
            struct figure figure = group->sheets[round][e].cells[w][t];

            if (e != (unsigned)kiln && figure.rate > now.best.rate) {
                now.best = figure;
                now.peer = suite->plan.engines[e]->name;
            }
        }
        if (now.peer != NULL && now.own.rate > 0 &&
            (worst.peer == NULL || now.own.rate / now.best.rate < worst.own.rate / worst.best.rate))
            worst = now;
    }
    return worst;
}

static void
group_report(const struct pb_suite *suite, const struct group *group, struct summary *summary)
{
    for (unsigned w = 0; w < PB_YCSB_WORKLOADS; w++) {
        for (unsigned t = 0; t < suite->threads.count; t++) {
            struct comparison cell = cell_compare(suite, group, w, t);
            char name[sizeof(summary->worst_name)];
            double lead;

            if (cell.peer == NULL)
                continue;
            lead = cell.own.rate / cell.best.rate;
            snprintf(name, sizeof(name), "%-6s %5llu %-4s %2llu", group->place,
                     (unsigned long long)group->size, pb_ycsb_workloads[w].name,
                     (unsigned long long)suite->threads.items[t]);
            if (summary->cells == 0)
                printf("\nplace  bytes, threads    kiln/s   p99 us  best peer         /s   p99 us  "
                       " lead\n");
            printf("%s %10.0f %8.1f  %-10s %9.0f %8.1f %6.2f\n", name, cell.own.rate,
                   cell.own.p99_us, cell.peer, cell.best.rate, cell.best.p99_us, lead);
            if (summary->cells++ == 0 || lead < summary->worst) {
                summary->worst = lead;
                memcpy(summary->worst_name, name, sizeof(name));
            }
            summary->lost += lead < 1;
            summary->log_sum += log(lead);
        }
    }
}

/* Workload A with each number of threads against the first number, in each engine's worst round. */
static void
scaling_report(const struct pb_suite *suite, const struct group *group)
{
    const unsigned a = PB_YCSB_LOAD + 1;

    for (unsigned e = 0; e < suite->plan.engine_count && suite->threads.count > 1; e++) {
        if (group->sheets[0][e].cells[a][0].rate == 0)
            continue;
        printf("scaling of A, %s %llu %s:", group->place, (unsigned long long)group->size,
               suite->plan.engines[e]->name);
        for (unsigned t = 1; t < suite->threads.count; t++) {
            double worst = INFINITY;

            for (unsigned round = 0; round < suite->options.rounds; round++) {
                const struct figure *cells = group->sheets[round][e].cells[a];

                worst = fmin(worst, cells[t].rate / cells[0].rate);
            }
            printf(" %llu threads %.2f", (unsigned long long)suite->threads.items[t], worst);
        }
        printf("\n");
    }
}

static bool
group_run(const struct pb_suite *suite, struct group *group)
{
    bool good = true;

    for (unsigned round = 0; round < suite->options.rounds; round++) {
        for (unsigned turn = 0; turn < suite->plan.engine_count; turn++) {
            unsigned e = (turn + round) % suite->plan.engine_count;
            const struct peer_ops *ops = suite->plan.engines[e];
            char store[64];

            if (group->beyond && (ops->flags & PEER_CAN_DIRECT) == 0)
                continue;
            snprintf(store, sizeof(store), "%s-%llu", group->place,
                     (unsigned long long)group->size);
            group->sheet = &group->sheets[round][e];
            good &= pb_suite_run(suite, ops, store, store_run, group);
        }
    }
    return good;
}

bool
pb_ycsb(const struct pb_suite *suite)
{
    static const char *const places[] = {"cached", "beyond"};
    struct group *groups = pb_shared(sizeof(*groups) * 2 * suite->sizes.count);
    struct summary summary = {0};
    unsigned count = 0;
    bool good = true;

    for (unsigned p = 0; p < 2; p++) {
        for (unsigned s = 0; s < suite->sizes.count && pb_list_has(suite->places, places[p]); s++) {
            struct group *group = &groups[count++];

            group->place = places[p];
            group->beyond = p == 1;
            group->size = suite->sizes.items[s];
            good &= group_run(suite, group);
        }
    }
    for (unsigned g = 0; g < count; g++)
        group_report(suite, &groups[g], &summary);
    for (unsigned g = 0; g < count; g++)
        scaling_report(suite, &groups[g]);
    if (summary.cells > 0)
        printf("%u cells, %u lost, geometric mean %.2f, worst %.2f: %s\n", summary.cells,
               summary.lost, exp(summary.log_sum / summary.cells), summary.worst,
               summary.worst_name);
    return good;
}
