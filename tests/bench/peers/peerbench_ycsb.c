/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_ycsb.c -- the suite `ycsb`: its cells, who runs them, and its report.
 *
 * A *part* is a durability and a size of the cache.  A *cell* is a workload, a value size and a
 * number of threads.  An *entrant* is an engine in one mode.  In a *turn*, one entrant runs
 * consecutive cells that share a store.  The *heat* is a short round of the peers, after which
 * only the fastest stays in each cell.
 */
#include "peerbench_suite.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define BEYOND_FACTOR 10
#define RECORDS_MIN 100
#define HEAT PB_ROUNDS_MAX /* the index of the heat among the rounds */

/* The first cell of `nosync` gives the published bytes written, so no insert may precede it. */
static const struct part {
    const char *name;
    const char *cells;
    enum peer_durability durability;
    bool beyond;
    bool plain;      /* the only peer is LMDB, without syncs and without its writable mapping */
    bool steady;     /* a turn settles its store once, and warms it for longer */
    bool optimistic; /* its cells are RMW, in concurrent transactions */
} parts[] = {
    {"sync", "A:100:1,A:100:8,B:1K:2,E:1K:1,load:1K:8", .durability = PEER_FULL},
    {"nosync", "A:100:1,A:100:2,C:100:8,A:1K:8,B:1K:2,E:1K:1,load:100:1,A:4K:2",
     .durability = PEER_OS},
    {"beyond", "E:1K:1", PEER_OS, .beyond = true},
    {"plain", "A:8K:1", PEER_OS, .plain = true},
    {"skewed",
     "C:100:8,C:100:1,B:100:8,B:100:1,A:100:8,A:100:1,C:1K:8,C:1K:1,B:1K:8,B:1K:1,A:1K:8,A:1K:1",
     PEER_OS, .beyond = true, .steady = true},
    {"modify", "RMW:100:16,RMW:1K:16", PEER_OS, .beyond = true, .optimistic = true},
};

struct figure {
    double rate; /* operations per second */
    double p99_us;
    double written; /* bytes for each operation */
};

struct entrant {
    const char *name;
    const struct peer_ops *ops;
    bool mapping; /* LMDB's writable mapping, which a power cut can corrupt */
    bool locking; /* kiln's ordinary writers, in a part that is optimistic */
    bool must_qualify;
    bool eliminated[PB_LIST_MAX];
    struct figure figures[PB_LIST_MAX][HEAT + 1];
};

/* One run of a part, in memory that the children share. */
struct contest {
    const struct pb_suite *suite;
    const struct part *part;
    struct pb_ycsb_cells cells;
    unsigned entrant_count;
    struct entrant entrants[PB_ENGINES_MAX + 1];
};

struct turn {
    const struct contest *contest;
    struct entrant *entrant;
    unsigned round;
    unsigned first, end; /* its cells */
};

static bool
is_load(const struct pb_ycsb_cell *cell)
{
    return cell->workload == pb_ycsb_workload_find("load");
}

/* The share of RocksDB's memory that was best in trials (README.md). */
static unsigned
row_cache_percent(const struct contest *contest, unsigned c)
{
    if (contest->suite->row_cache_percent >= 0)
        return (unsigned)contest->suite->row_cache_percent;
    if (!contest->part->steady)
        return 0;
    return contest->cells.items[c].workload->update >= 50 ? 25 : 50;
}

static void
label_print(const char *kind, const struct contest *contest, unsigned c,
            const struct entrant *entrant)
{
    const struct pb_ycsb_cell *cell = &contest->cells.items[c];

    printf("%s %s %s:%zu:%u %s: ", kind, contest->part->name, cell->workload->name, cell->size,
           cell->threads, entrant->name);
}

/* ---- one turn, in a child process ------------------------------------------------------------ */

/* Loads the records in batches, or checks that all are there, with all increments. */
static int
whole_store(struct pb_ycsb_store *store, bool load)
{
    const uint64_t *sum = store->counts.increments > 0 ? &store->counts.increments : NULL;
    struct pb_sized sized = {.ctx = store->ctx, .size = store->size, .large_batches = true};
    int rc = store->ctx->ops->session_open(store->db, &sized.session);

    if (rc != PEER_OK)
        return rc;
    rc = load ? pb_sized_load(&sized, store->counts.loaded, NULL, 0)
              : pb_sized_verify(&sized, store->counts.records, sum);
    store->ctx->ops->session_close(sized.session);
    return rc;
}

/* Saves or restores the counts of a kept store.  Returns false if that fails, as in a new store. */
static bool
counts_transfer(struct pb_ycsb_store *store, bool save)
{
    char path[512];
    FILE *file;
    size_t done;

    peer_path(path, sizeof(path), store->ctx->dir, "counts");
    file = fopen(path, save ? "w" : "r");
    if (file == NULL)
        return false;
    done = save ? fwrite(&store->counts, sizeof(store->counts), 1, file)
                : fread(&store->counts, sizeof(store->counts), 1, file);
    return fclose(file) == 0 && done == 1;
}

static int
store_settle(struct pb_ycsb_store *store)
{
    const struct peer_ops *ops = store->ctx->ops;

    return ops->settle != NULL ? ops->settle(store->db) : ops->checkpoint(store->db);
}

/* Completes the background work of the load or the previous cell, and warms the cache. */
static int
store_prepare(struct pb_ycsb_store *store, const struct turn *turn, unsigned c)
{
    static struct pb_ycsb_result ignored;
    const struct contest *contest = turn->contest;
    const struct pb_ycsb_workload *own = contest->cells.items[c].workload;
    const double seconds = contest->suite->options.seconds;
    int rc;

    if (contest->part->steady && c > turn->first)
        return pb_ycsb_run(store, own, 8, seconds / 4, &ignored);
    rc = store_settle(store);
    if (rc != PEER_OK)
        return rc;
    if (contest->part->steady) /* a cache of single entries fills slowly */
        return pb_ycsb_run(store, own, 8, 2 * seconds, &ignored);
    if (!contest->part->beyond)
        return whole_store(store, false);
    return pb_ycsb_run(store, pb_ycsb_workload_find("C"), 8, seconds / 10, &ignored);
}

static int
cell_measure(struct pb_ycsb_store *store, const struct turn *turn, unsigned c)
{
    static struct pb_ycsb_result result;
    const struct pb_suite *suite = turn->contest->suite;
    const struct pb_ycsb_cell *cell = &turn->contest->cells.items[c];
    struct figure *figure = &turn->entrant->figures[c][turn->round];
    struct pb_io before, after;
    clock_t cpu_before = clock();
    int rc;

    pb_io_read(store->ctx->dir, &before);
    rc = pb_ycsb_run(store, cell->workload, cell->threads,
                     turn->round == HEAT ? suite->heat_seconds : suite->options.seconds, &result);
    if (rc == PEER_OK) /* so that postponed writes count too */
        rc = store->ctx->ops->checkpoint(store->db);
    if (rc != PEER_OK)
        return rc;
    pb_io_read(store->ctx->dir, &after);
    figure->rate = (double)result.hist.count / result.seconds;
    figure->p99_us = (double)pb_hist_at(&result.hist, 0.99) / 1e3;
    figure->written = (double)(after.gross_bytes - before.gross_bytes) / (double)result.operations;
    label_print(turn->round == HEAT ? "heat" : "run", turn->contest, c, turn->entrant);
    printf("%.0f ops/s, p99 %.1f us, max %.0f us, %.1f bytes/op, %.1f read, %.3f us of CPU\n",
           figure->rate, figure->p99_us, (double)result.hist.max_ns / 1e3, figure->written,
           (double)(after.read_bytes - before.read_bytes) / (double)result.operations,
           (double)(clock() - cpu_before) / CLOCKS_PER_SEC * 1e6 / (double)result.operations);
    return PEER_OK;
}

static int
store_open(struct pb_ycsb_store *store, const struct turn *turn)
{
    const struct pb_suite *suite = turn->contest->suite;
    const struct part *part = turn->contest->part;
    struct peer_options options = pb_suite_store(suite);
    uint64_t data = part->beyond ? BEYOND_FACTOR * suite->small_cache_bytes : suite->data_bytes;
    int rc;

    options.durability = part->durability;
    options.survives_power_cut = !turn->entrant->mapping && !part->plain;
    options.plain_writes = part->plain;
    options.single_operations = true;
    options.direct_io = part->beyond;
    options.optimistic = part->optimistic && !turn->entrant->locking;
    options.row_cache_percent = row_cache_percent(turn->contest, turn->first);
    if (part->beyond)
        options.cache_bytes = suite->small_cache_bytes;
    rc = store->ctx->ops->open(store->ctx->dir, &options, &store->db);
    if (rc != PEER_OK || is_load(&turn->contest->cells.items[turn->first]) ||
        counts_transfer(store, false))
        return rc;
    store->counts.records = store->counts.loaded = data / (PB_KEY_BYTES + store->size);
    if (store->counts.loaded < RECORDS_MIN)
        return peer_fail("peerbench", "ycsb", "fewer than 100 records: raise --data");
    return whole_store(store, true);
}

static int
turn_job(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    const struct turn *turn = arg;
    struct pb_ycsb_store store = {.ctx = ctx, .size = turn->contest->cells.items[turn->first].size};
    struct peer_stat stat;
    int rc = store_open(&store, turn);

    store.record_ranks = suite->record_ranks;
    for (unsigned c = turn->first; c < turn->end && rc == PEER_OK; c++) {
        if (!turn->entrant->eliminated[c] && (rc = store_prepare(&store, turn, c)) == PEER_OK)
            rc = cell_measure(&store, turn, c);
    }
    if (rc == PEER_OK && suite->statistics && (rc = ctx->ops->stat(store.db, &stat)) == PEER_OK)
        printf("statistics of %s: %s; %.0f MiB of anonymous memory\n", ctx->ops->name, stat.note,
               (double)pb_rss_anon_bytes(getpid()) / PB_MIB);
    if (rc == PEER_OK && suite->keep && !counts_transfer(&store, true))
        rc = peer_fail("peerbench", "ycsb", "cannot save the counts of a kept store");
    if (rc == PEER_OK && !suite->keep && turn->round != HEAT)
        rc = whole_store(&store, false);
    return pb_suite_close(ctx, store.db, rc);
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static bool
is_last_of_its_size(const struct turn *turn)
{
    const struct pb_ycsb_cells *cells = &turn->contest->cells;

    for (unsigned c = turn->end; c < cells->count; c++) {
        if (cells->items[c].size == cells->items[turn->first].size)
            return false;
    }
    return turn->round + 1 == turn->contest->suite->options.rounds;
}

static bool
turn_run(struct turn *turn)
{
    const struct contest *contest = turn->contest;
    const struct pb_ycsb_cell *cell = &contest->cells.items[turn->first];
    struct pb_suite suite = *contest->suite;
    const bool is_variant = turn->entrant->mapping || turn->entrant->locking;
    bool has_cell = false;
    char store[64];

    for (unsigned c = turn->first; c < turn->end; c++)
        has_cell |= !turn->entrant->eliminated[c];
    if (!has_cell || (turn->round == HEAT && !turn->entrant->must_qualify))
        return true;
    /* A load beyond the cache takes longer than its cells, so all turns share it. */
    suite.keep |= contest->part->beyond && !is_last_of_its_size(turn);
    suite.keep &= !is_load(cell);
    snprintf(store, sizeof(store), "%s-%zu%s",
             is_variant ? turn->entrant->name : contest->part->name, cell->size,
             is_load(cell) ? "-load" : "");
    return pb_suite_run(&suite, turn->entrant->ops, store, turn_job, turn);
}

static bool
share_a_turn(const struct contest *contest, unsigned a, unsigned b)
{
    const struct pb_ycsb_cell *cells = contest->cells.items;

    if (is_load(&cells[a]) || is_load(&cells[b]))
        return false;
    return cells[a].size == cells[b].size &&
           row_cache_percent(contest, a) == row_cache_percent(contest, b);
}

static bool
round_run(struct contest *contest, unsigned round)
{
    struct turn turn = {.contest = contest, .round = round};

    for (; turn.first < contest->cells.count; turn.first = turn.end) {
        turn.end = turn.first + 1;
        while (turn.end < contest->cells.count && share_a_turn(contest, turn.first, turn.end))
            turn.end++;
        for (unsigned e = 0; e < contest->entrant_count; e++) {
            turn.entrant = &contest->entrants[round % 2 == 0 ? e : contest->entrant_count - 1 - e];
            if (!turn_run(&turn))
                return false;
        }
    }
    return true;
}

static bool
heat_run(struct contest *contest)
{
    struct entrant *entrants = contest->entrants;
    unsigned peers = 0;

    for (unsigned e = 0; e < contest->entrant_count; e++)
        peers += entrants[e].must_qualify;
    if (peers < 2 || contest->suite->heat_seconds == 0)
        return true;
    if (!round_run(contest, HEAT))
        return false;
    for (unsigned c = 0; c < contest->cells.count; c++) {
        unsigned best = 0;

        for (unsigned e = 0; e < contest->entrant_count; e++) {
            entrants[e].eliminated[c] = entrants[e].must_qualify;
            if (entrants[e].figures[c][HEAT].rate > entrants[best].figures[c][HEAT].rate)
                best = e;
        }
        entrants[best].eliminated[c] = false;
    }
    return true;
}

static void
entrants_choose(struct contest *contest)
{
    bool has_mapping = contest->part->durability == PEER_OS && !contest->part->plain;

    for (unsigned e = 0; e < contest->suite->plan.engine_count; e++) {
        const struct peer_ops *ops = contest->suite->plan.engines[e];

        if (contest->part->beyond && (ops->flags & PEER_CAN_DIRECT) == 0)
            continue;
        if (contest->part->plain && !pb_list_has("kiln,lmdb", ops->name))
            continue;
        contest->entrants[contest->entrant_count++] = (struct entrant){
            .name = ops->name, .ops = ops, .must_qualify = strcmp(ops->name, "kiln") != 0};
        if (contest->part->optimistic && strcmp(ops->name, "kiln") == 0)
            contest->entrants[contest->entrant_count++] =
                (struct entrant){.name = "locking", .ops = ops, .locking = true};
        if (has_mapping && strcmp(ops->name, "lmdb") == 0)
            contest->entrants[contest->entrant_count++] =
                (struct entrant){.name = "mapping", .ops = ops, .mapping = true};
    }
}

static int
rate_order(const void *a, const void *b)
{
    const struct figure *left = a, *right = b;

    return (left->rate > right->rate) - (left->rate < right->rate);
}

/* Prints each entrant's median round, which is the slower one if two are in the middle. */
static void
cell_report(struct contest *contest, unsigned c)
{
    unsigned last = contest->suite->options.rounds - 1;

    for (unsigned e = 0; e < contest->entrant_count; e++) {
        struct figure *rounds = contest->entrants[e].figures[c];
        const struct figure *median = &rounds[last / 2];

        if (contest->entrants[e].eliminated[c])
            continue;
        qsort(rounds, last + 1, sizeof(*rounds), rate_order);
        label_print("median", contest, c, &contest->entrants[e]);
        printf("%.0f ops/s, from %.0f to %.0f, p99 %.1f us, %.1f bytes/op\n", median->rate,
               rounds[0].rate, rounds[last].rate, median->p99_us, median->written);
    }
}

/* Prints kiln's leads over its only peer.  cell_report has sorted the rounds. */
static void
leads_report(const struct contest *contest)
{
    const struct entrant *own = NULL, *peer = NULL;
    const unsigned median = (contest->suite->options.rounds - 1) / 2;
    double logarithms = 0, worst = INFINITY;
    unsigned worst_cell = 0;

    for (unsigned e = 0; e < contest->entrant_count; e++) {
        if (strcmp(contest->entrants[e].name, "kiln") == 0)
            own = &contest->entrants[e];
        if (strcmp(contest->entrants[e].name, "rocksdb") == 0)
            peer = &contest->entrants[e];
    }
    if (own == NULL || peer == NULL)
        return;
    for (unsigned c = 0; c < contest->cells.count; c++) {
        const double lead = own->figures[c][median].rate / peer->figures[c][median].rate;

        label_print("lead", contest, c, own);
        printf("%.2f\n", lead);
        logarithms += log(lead);
        if (lead < worst) {
            worst = lead;
            worst_cell = c;
        }
    }
    printf("geometric mean %s: %.2f\n", contest->part->name,
           exp(logarithms / contest->cells.count));
    label_print("worst", contest, worst_cell, own);
    printf("%.2f\n", worst);
}

/* The sum of the versions holds only while every update is an increment. */
static bool
cells_fit(const struct contest *contest)
{
    for (unsigned c = 0; c < contest->cells.count; c++) {
        if (contest->cells.items[c].workload->increments != contest->part->optimistic) {
            fprintf(stderr, "peerbench: the workload RMW and the part modify need each other\n");
            return false;
        }
    }
    return true;
}

static bool
part_run(const struct pb_suite *suite, const struct part *part)
{
    struct contest *contest = pb_shared(sizeof(*contest));
    uint64_t start = pb_now_ns();
    bool good;

    contest->suite = suite;
    contest->part = part;
    contest->cells = suite->cells;
    entrants_choose(contest);
    good = (suite->cells.count > 0 || pb_ycsb_cells_parse(part->cells, &contest->cells)) &&
           cells_fit(contest) && heat_run(contest);
    if (part->beyond)
        printf("cache %s: %.0f MiB\n", part->name, (double)suite->small_cache_bytes / PB_MIB);
    for (unsigned round = 0; good && round < suite->options.rounds; round++)
        good = round_run(contest, round);
    for (unsigned c = 0; good && c < contest->cells.count; c++)
        cell_report(contest, c);
    if (good && part->beyond)
        leads_report(contest);
    printf("part %s took %.0f s\n", part->name, pb_seconds_since(start));
    return good;
}

bool
pb_ycsb(const struct pb_suite *suite)
{
    bool good = true;

    for (size_t p = 0; p < sizeof(parts) / sizeof(parts[0]); p++) {
        if (pb_list_has(suite->parts, parts[p].name))
            good &= part_run(suite, &parts[p]);
    }
    return good;
}
