/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_service_work.c -- the workloads and checks of the suite `service`. */
#include "peerbench_service.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MB 1e6
#define BURSTS 12
#define EVENTS_PER_STEP 1000
#define DROP_PERIODS 100 /* dropped together; one more stays */
#define DROP_VALUE_BYTES 400
#define QUIET_TRIES_MAX 300

static const double pauses_seconds[BURSTS] = {1, 1, 2, 2, 3, 3, 3, 3, 4, 6, 12, 60};

struct pb_store {
    struct pb_ctx *ctx;
    const struct pb_suite *suite;
    struct pb_cell *cell;
    struct peer_db *db;
    struct pb_set main, second;
    uint64_t active;      /* the records of `main` that updates choose from */
    double traffic_bytes; /* that all bursts put */
    struct pb_rng rng;
    struct pb_zipf zipf;
    atomic_bool stop; /* for the other writer of `drop` */
    int writer_rc;
};

/* ---- measuring ------------------------------------------------------------------------------- */

static void
sleep_seconds(double seconds)
{
    struct timespec time = {(time_t)seconds, (long)(fmod(seconds, 1) * 1e9)};

    (void)nanosleep(&time, NULL);
}

/* Notes what this process has used since it began. */
static void
costs_note(struct pb_store *store)
{
    double *figures = store->cell->figures;
    struct peer_stat stat;
    struct pb_io io;

    if (store->suite->statistics && store->ctx->ops->stat(store->db, &stat) == PEER_OK)
        printf("statistics of %s %s: %s\n", store->cell->label, store->ctx->ops->name, stat.note);
    pb_io_read(store->ctx->dir, &io);
    figures[PB_WRITTEN] = (double)io.gross_bytes / MB;
    figures[PB_READ] = (double)io.read_bytes / MB;
    figures[PB_CPU] = (double)clock() / CLOCKS_PER_SEC;
}

static void
files_note(struct pb_store *store)
{
    uint64_t data = pb_set_bytes(&store->main) + pb_set_bytes(&store->second);

    store->cell->figures[PB_FILES] = (double)pb_dir_bytes(store->ctx->dir) / (double)data;
}

static uint64_t
bytes_read(const struct pb_store *store)
{
    struct pb_io io;

    pb_io_read(store->ctx->dir, &io);
    return io.read_bytes;
}

/* Waits until the engine has read nothing for --seconds. */
static void
quiet_await(const struct pb_store *store)
{
    for (unsigned tries = 0; tries < QUIET_TRIES_MAX; tries++) {
        uint64_t before = bytes_read(store);

        sleep_seconds(store->suite->options.seconds);
        if (bytes_read(store) == before)
            return;
    }
}

/* ---- the three services ---------------------------------------------------------------------- */

static int
bursts_work(struct pb_store *store)
{
    double *figures = store->cell->figures, pauses[BURSTS];
    int rc = PEER_OK;

    for (unsigned i = 0; i < BURSTS; i++) { /* a shuffled copy */
        uint64_t other = pb_rng_below(&store->rng, i + 1);

        if (other < i)
            pauses[i] = pauses[other];
        pauses[other] = fmin(pauses_seconds[i], store->suite->idle_seconds);
    }
    for (unsigned burst = 0; burst < BURSTS; burst++) {
        double until = store->traffic_bytes * (burst + 1) / BURSTS;

        while (rc == PEER_OK && (double)store->main.put_bytes < until)
            rc = store->cell->service->step(store);
        if (rc != PEER_OK)
            return rc;
        sleep_seconds(pauses[burst]);
    }
    rc = store->ctx->ops->checkpoint(store->db); /* so that postponed writes count too */
    costs_note(store);
    files_note(store);
    figures[PB_WAIT] = (double)store->main.wait_max_ns / 1e6;
    figures[PB_UPKEEP] =
        figures[PB_WRITTEN] + figures[PB_READ] - (double)store->main.put_bytes / MB;
    return rc;
}

static void
events_shape(struct pb_set *set, double period_bytes)
{
    set->keys = PB_KEYS_EVENTS;
    set->size_min = 100;
    set->size_max = 400;
    set->period = pb_set_records(set, period_bytes);
}

/* Two complete periods, and half of the current one. */
static void
events_plan(struct pb_store *store)
{
    struct pb_set *events = &store->main;

    events_shape(events, (double)store->cell->data_bytes * 0.4);
    events->end = events->period * 2 * store->cell->untouched + events->period / 2;
    store->traffic_bytes = (double)store->cell->data_bytes;
}

/* Appends events, reads one and a piece of a source's history, and drops a period that is due. */
static int
events_step(struct pb_store *store)
{
    struct pb_set *events = &store->main;
    int rc = pb_set_append(events, EVENTS_PER_STEP);
    uint64_t newest = events->end - 1;
    uint64_t periods = (events->end - events->first) / events->period;
    uint64_t kept = 2 * (uint64_t)store->cell->untouched;

    if (rc == PEER_OK)
        rc = pb_set_get(events, newest - pb_rng_below(&store->rng, events->period));
    if (rc == PEER_OK)
        rc = pb_set_scan(events, newest - pb_rng_below(&store->rng, events->period), 20);
    if (rc == PEER_OK && periods > kept)
        rc = pb_set_expire(events, periods - kept);
    return rc;
}

/* A fifth of the data is documents, and the rest an archive. */
static void
documents_plan(struct pb_store *store)
{
    struct pb_set *documents = &store->main, *archive = &store->second;
    double data = (double)store->cell->data_bytes;

    documents->keys = PB_KEYS_RANDOM;
    documents->size_min = 300;
    documents->size_max = 4000;
    documents->end = store->active = pb_set_records(documents, data * 0.2);
    archive->size_min = 100;
    archive->size_max = 1500;
    archive->end = pb_set_records(archive, data * 0.8 * store->cell->untouched);
    store->traffic_bytes = data * 0.4;
}

/* Reads a document and replaces it. */
static int
documents_step(struct pb_store *store)
{
    uint64_t number = pb_zipf_scrambled(&store->zipf, &store->rng, store->active);
    int rc = pb_set_get(&store->main, number);

    return rc == PEER_OK ? pb_set_update(&store->main, number) : rc;
}

/* Half of the blobs stay for good. */
static void
blobs_plan(struct pb_store *store)
{
    struct pb_set *blobs = &store->main;

    blobs->keys = PB_KEYS_RENAMED;
    blobs->size_min = 1024;
    blobs->size_max = PB_SIZED_MAX;
    store->active = pb_set_records(blobs, (double)store->cell->data_bytes / 2);
    blobs->end = store->active * (1 + store->cell->untouched);
    store->traffic_bytes = (double)store->cell->data_bytes;
}

/* Reads a blob, deletes another, and stores a new one. */
static int
blobs_step(struct pb_store *store)
{
    int rc = pb_set_get(&store->main, pb_zipf_scrambled(&store->zipf, &store->rng, store->active));

    if (rc == PEER_OK)
        rc = pb_set_update(&store->main, pb_rng_below(&store->rng, store->active));
    return rc;
}

/* ---- updates: the live pages of documents ---------------------------------------------------- */

static int
updates_work(struct pb_store *store)
{
    double *peak = &store->cell->figures[PB_LIVE];
    int rc = PEER_OK;

    /* Each document is replaced 20 times on average, and the pages are counted 100 times. */
    for (unsigned sample = 0; sample < 100 && rc == PEER_OK; sample++) {
        struct peer_stat stat = {0};
        double live;

        for (uint64_t i = 0; i <= store->active / 5 && rc == PEER_OK; i++)
            rc = pb_set_update(&store->main, pb_rng_below(&store->rng, store->active));
        if (rc == PEER_OK)
            rc = store->ctx->ops->stat(store->db, &stat);
        live = (double)stat.live_bytes - (double)store->cell->idle_live_bytes;
        *peak = fmax(*peak, live / (double)pb_set_bytes(&store->main));
    }
    costs_note(store);
    return rc;
}

/* ---- load and layers: a load into an empty store --------------------------------------------- */

static void
load_plan(struct pb_store *store)
{
    store->main.keys = store->cell->keys;
    store->main.size_min = store->main.size_max = store->cell->size;
}

static int
load_work(struct pb_store *store)
{
    struct pb_set *set = &store->main;
    int rc = pb_set_load(set, pb_set_records(set, (double)store->cell->data_bytes));

    if (rc == PEER_OK)
        rc = store->ctx->ops->checkpoint(store->db);
    costs_note(store);
    files_note(store);
    return rc;
}

struct reads {
    double gets, scans; /* per second */
    double get_bytes;   /* read from the device for each get */
};

static int
reads_measure(struct pb_store *store, struct reads *reads)
{
    struct pb_set *set = &store->main;
    double seconds = store->suite->options.seconds;
    uint64_t before = bytes_read(store), start = pb_now_ns(), count = 0;
    int rc = PEER_OK;

    for (; rc == PEER_OK && pb_seconds_since(start) < seconds; count++)
        rc = pb_set_get(set, pb_rng_below(&store->rng, set->end));
    reads->gets = (double)count / pb_seconds_since(start);
    reads->get_bytes = (double)(bytes_read(store) - before) / (double)count;
    start = pb_now_ns();
    for (count = 0; rc == PEER_OK && pb_seconds_since(start) < seconds; count++)
        rc = pb_set_scan(set, pb_rng_below(&store->rng, set->end), 100);
    reads->scans = (double)count / pb_seconds_since(start);
    return rc;
}

static int
layers_work(struct pb_store *store)
{
    double *figures = store->cell->figures;
    struct reads layered, settled;
    struct peer_stat stat = {0};
    int rc = load_work(store);

    quiet_await(store); /* for the merges that the load has made due */
    if (rc == PEER_OK)
        rc = reads_measure(store, &layered);
    if (rc == PEER_OK)
        rc = store->ctx->ops->stat(store->db, &stat);
    if (rc == PEER_OK)
        rc = store->ctx->ops->settle(store->db);
    if (rc == PEER_OK)
        rc = reads_measure(store, &settled);
    if (rc != PEER_OK)
        return rc;
    figures[PB_LAYERS] = (double)stat.layers;
    figures[PB_GETS] = layered.gets / settled.gets;
    figures[PB_SCANS] = layered.scans / settled.scans;
    figures[PB_GET_READS] = layered.get_bytes / settled.get_bytes;
    return PEER_OK;
}

/* ---- drop: another writer's wait while cold data is dropped ---------------------------------- */

static void
drop_plan(struct pb_store *store)
{
    /* The work follows the number of leaves, so the keys may arrive in order, which loads fast. */
    store->main.keys = PB_KEYS_PERIODS;
    store->main.size_min = store->main.size_max = DROP_VALUE_BYTES;
    store->main.period =
        pb_set_records(&store->main, (double)store->cell->data_bytes / DROP_PERIODS);
    store->main.end = store->main.period * (DROP_PERIODS + 1);
    store->second.size_min = store->second.size_max = PB_VALUE_BYTES;
}

static void *
writer_main(void *arg)
{
    struct pb_store *store = arg;

    do {
        store->writer_rc = pb_set_append(&store->second, 1);
        sleep_seconds(0.001);
    } while (store->writer_rc == PEER_OK && !atomic_load(&store->stop));
    return NULL;
}

static int
drop_work(struct pb_store *store)
{
    pthread_t thread;
    int rc;

    if (pthread_create(&thread, NULL, writer_main, store) != 0)
        return peer_fail("peerbench", "pthread_create", "failed");
    rc = pb_set_expire(&store->main, DROP_PERIODS);
    quiet_await(store);
    if (rc == PEER_OK) /* which releases the dropped pages */
        rc = store->ctx->ops->checkpoint(store->db);
    quiet_await(store);
    atomic_store(&store->stop, true);
    (void)pthread_join(thread, NULL);
    costs_note(store);
    store->cell->figures[PB_WAIT] = (double)store->second.wait_max_ns / 1e6;
    return rc == PEER_OK ? store->writer_rc : rc;
}

const struct pb_service pb_events = {"events", 100 << 20, events_plan, bursts_work, events_step};
const struct pb_service pb_documents = {"documents", 100 << 20, documents_plan, bursts_work,
                                        documents_step};
const struct pb_service pb_blobs = {"blobs", 100 << 20, blobs_plan, bursts_work, blobs_step};
const struct pb_service pb_updates = {"updates", 100 << 20, documents_plan, updates_work, NULL};
const struct pb_service pb_layers = {"layers", 160 << 20, load_plan, layers_work, NULL};
const struct pb_service pb_load = {"load", 1 << 30, load_plan, load_work, NULL};
const struct pb_service pb_drop = {"drop", 10ull << 30, drop_plan, drop_work, NULL};

/* ---- the two processes of a cell ------------------------------------------------------------- */

static int
store_open(struct pb_store *store)
{
    const struct peer_ops *ops = store->ctx->ops;
    struct peer_options options = pb_suite_store(store->suite);
    int rc;

    store->main = (struct pb_set){.ctx = store->ctx, .collection = 0};
    store->second = (struct pb_set){.ctx = store->ctx, .collection = 1};
    store->cell->service->plan(store);
    options.cache_bytes = store->cell->cache_bytes;
    options.service = true;
    options.single_operations = true;
    options.direct_io = true;
    options.blobs = store->cell->service == &pb_blobs;
    rc = ops->open(store->ctx->dir, &options, &store->db);
    if (rc == PEER_OK)
        rc = ops->session_open(store->db, &store->main.session);
    if (rc == PEER_OK)
        rc = ops->session_open(store->db, &store->second.session);
    return rc;
}

static int
store_close(struct pb_store *store, int rc)
{
    if (rc != PEER_OK)
        return rc;
    store->ctx->ops->session_close(store->main.session);
    store->ctx->ops->session_close(store->second.session);
    return store->ctx->ops->close(store->db);
}

/* Puts the records that the plan gave the set, and completes the background work. */
static int
set_fill(struct pb_store *store, struct pb_set *set)
{
    uint64_t count = set->end;
    int rc;

    set->end = 0;
    rc = pb_set_load(set, count);
    return rc == PEER_OK ? store->ctx->ops->settle(store->db) : rc;
}

int
pb_cell_load(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    struct pb_store store = {.ctx = ctx, .suite = suite, .cell = arg};
    struct peer_stat stat = {0};
    int rc = store_open(&store);

    if (rc == PEER_OK)
        rc = set_fill(&store, &store.second);
    if (rc == PEER_OK)
        rc = ctx->ops->stat(store.db, &stat);
    store.cell->idle_live_bytes = stat.live_bytes;
    if (rc == PEER_OK)
        rc = set_fill(&store, &store.main);
    return store_close(&store, rc);
}

int
pb_cell_work(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    struct pb_cell *cell = arg;
    struct pb_store store = {.ctx = ctx, .suite = suite, .cell = cell};
    int rc;

    /* Both engines get the same work and pauses, and other services and sizes get other pauses. */
    store.rng.state = pb_mix(suite->options.seed) + pb_mix(cell->data_bytes + cell->round) +
                      strlen(cell->service->name);
    pb_zipf_init(&store.zipf, PB_ZIPF_SCRAMBLED_ITEMS);
    sleep_seconds(cell->delay_seconds);
    rc = store_open(&store);
    if (rc == PEER_OK && store.active > 0) {
        store.main.versions = calloc(store.main.end, sizeof(*store.main.versions));
        if (store.main.versions == NULL)
            return peer_fail("peerbench", "calloc", "out of memory");
    }
    if (rc == PEER_OK)
        rc = cell->service->work(&store);
    if (rc == PEER_OK)
        rc = pb_set_verify(&store.main);
    if (rc == PEER_OK)
        rc = pb_set_verify(&store.second);
    free(store.main.versions);
    return store_close(&store, rc);
}
