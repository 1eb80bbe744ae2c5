/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_ycsb_cell.c -- one YCSB workload on an open store, with any number of threads.
 *
 * Records are numbered in the order of their inserts, and a key is a hash of the number.  Threads
 * commit their inserts in any order, so reads only choose among the *acknowledged* records: those
 * below the lowest number whose insert is still in flight.
 */
#include "peerbench_suite.h"

#include <stdlib.h>
#include <string.h>

#define SCAN_LENGTH_MAX 100
#define WARM_UP 0.15 /* of the measured time; a mapping faults once for each page that it changes */
#define NO_RECORD UINT64_MAX

static const struct pb_ycsb_workload workloads[] = {
    {.name = "load"},
    {.name = "A", .read = 50, .update = 50},
    {.name = "B", .read = 95, .update = 5},
    {.name = "C", .read = 100},
    {.name = "F", .read = 50, .modify = 50},
    {.name = "D", .read = 95, .latest = true},
    {.name = "E", .scan = 95},
    {.name = "U", .read = 100, .uniform = true},
    {.name = "RMW", .update = 100, .uniform = true, .increments = true},
};

struct client {
    alignas(64) _Atomic uint64_t inserting; /* at most the number in flight, or NO_RECORD */
    alignas(64) struct cell *cell;
    struct pb_sized store;
    struct pb_rng rng;
    struct pb_zipf scrambled, latest;
    uint8_t *buffer;
    uint64_t version; /* of the last write; each run has a higher range than the one before */
    uint64_t updated; /* the record of the last update, or NO_RECORD */
    uint64_t operations;
    struct pb_hist hist;
};

struct cell {
    struct pb_ycsb_store *store;
    const struct pb_ycsb_workload *workload;
    unsigned threads;
    uint64_t from_ns, until_ns;        /* the measured time */
    alignas(64) _Atomic uint64_t next; /* the number of the next insert */
    alignas(64) _Atomic uint64_t acknowledged;
    struct client clients[PB_THREADS_MAX];
};

static struct cell the_cell; /* too large for a stack; a process runs one cell at a time */

static void
acknowledge(struct cell *cell)
{
    uint64_t bound = atomic_load(&cell->next);
    uint64_t known = atomic_load(&cell->acknowledged);

    for (unsigned i = 0; i < cell->threads; i++) {
        uint64_t inserting = atomic_load(&cell->clients[i].inserting);

        bound = inserting < bound ? inserting : bound;
    }
    while (known < bound && !atomic_compare_exchange_weak(&cell->acknowledged, &known, bound))
        continue;
}

static int
insert(struct client *client)
{
    struct cell *cell = client->cell;
    uint64_t number;
    int rc;

    if (cell->workload->latest)
        atomic_store(&client->inserting, atomic_load(&cell->next));
    number = atomic_fetch_add(&cell->next, 1);
    rc = pb_sized_put(&client->store, client->buffer, number, ++client->version);
    if (cell->workload->latest) {
        atomic_store(&client->inserting, NO_RECORD);
        acknowledge(cell);
    }
    return rc;
}

static int
read_one(struct client *client, uint64_t number, uint64_t *version_out)
{
    const struct peer_ops *ops = client->store.ctx->ops;
    int rc = ops->txn_begin(client->store.session, false);

    if (rc == PEER_OK)
        rc = pb_sized_get(&client->store, number, version_out);
    return rc == PEER_OK ? ops->txn_commit(client->store.session) : rc;
}

static int
operate(struct client *client)
{
    struct cell *cell = client->cell;
    const struct pb_ycsb_workload *mix = cell->workload;
    uint64_t choice = pb_rng_below(&client->rng, 100);
    uint64_t number, version;
    int rc = PEER_OK;

    if (choice >= mix->read + mix->update + mix->modify + mix->scan)
        return insert(client);
    if (mix->latest)
        number = pb_zipf_latest(&client->latest, &client->rng, atomic_load(&cell->acknowledged));
    else if (mix->uniform)
        number = pb_rng_below(&client->rng, cell->store->counts.loaded);
    else
        number = pb_zipf_scrambled(&client->scrambled, &client->rng, cell->store->counts.loaded);
    if (mix->increments)
        return pb_sized_increment(&client->store, client->buffer, number);
    if (choice < mix->read)
        return read_one(client, number, &version);
    if (choice < mix->read + mix->scan)
        return pb_sized_scan(&client->store, number,
                             1 + pb_rng_below(&client->rng, SCAN_LENGTH_MAX));
    if (choice < mix->read + mix->scan + mix->modify)
        rc = read_one(client, number, &version);
    client->updated = number;
    return rc == PEER_OK ? pb_sized_put(&client->store, client->buffer, number, ++client->version)
                         : rc;
}

/* Another thread may have updated the record again, but no earlier run can have. */
static int
last_update_check(struct client *client)
{
    uint64_t version = 0;
    int rc;

    if (client->updated == NO_RECORD)
        return PEER_OK;
    rc = read_one(client, client->updated, &version);
    if (rc == PEER_OK && (client->cell->threads == 1 ? version != client->version
                                                     : version >> 32 != client->version >> 32))
        return pb_wrong(client->store.ctx, "record %llu has lost an update",
                        (unsigned long long)client->updated);
    return rc;
}

static int
client_run(struct pb_worker *worker)
{
    struct cell *cell = &the_cell;
    struct client *client = &cell->clients[worker->index];
    uint64_t start = pb_now_ns();
    int rc = PEER_OK;

    client->store.session = worker->session;
    client->buffer = malloc(client->store.size);
    if (client->buffer == NULL)
        return peer_fail("peerbench", "malloc", "out of memory");
    /* A thread that is stalled for the whole cell still completes one operation. */
    while ((start < cell->until_ns || client->hist.count == 0) && !atomic_load(worker->stop) &&
           (rc = operate(client)) == PEER_OK) {
        uint64_t end = pb_now_ns();

        if (end >= cell->from_ns)
            pb_hist_add(&client->hist, end - start);
        client->operations++;
        start = end;
    }
    free(client->buffer);
    return rc == PEER_OK ? last_update_check(client) : rc;
}

int
pb_ycsb_run(struct pb_ycsb_store *store, const struct pb_ycsb_workload *workload, unsigned threads,
            double seconds, struct pb_ycsb_result *result)
{
    struct cell *cell = &the_cell;
    struct pb_worker workers[PB_THREADS_MAX];
    int rc;

    store->counts.runs++;
    for (unsigned i = 0; i < threads; i++) {
        struct client *client = &cell->clients[i];

        *client = (struct client){
            .inserting = NO_RECORD,
            .cell = cell,
            .store = {.ctx = store->ctx, .size = store->size},
            .rng = {pb_mix(store->ctx->options->seed + store->counts.runs * PB_THREADS_MAX + i)},
            .version = store->counts.runs << 32,
            .updated = NO_RECORD};
        pb_zipf_init(&client->scrambled,
                     store->record_ranks ? store->counts.loaded : PB_ZIPF_SCRAMBLED_ITEMS);
        workers[i] = (struct pb_worker){.run = client_run};
    }
    cell->store = store;
    cell->workload = workload;
    cell->threads = threads;
    cell->next = cell->acknowledged = store->counts.records;
    cell->from_ns = pb_now_ns() + (uint64_t)(seconds * WARM_UP * 1e9);
    cell->until_ns = cell->from_ns + (uint64_t)(seconds * 1e9);
    rc = pb_workers_run(store->ctx, store->db, workers, threads, 0);
    *result = (struct pb_ycsb_result){.seconds = pb_seconds_since(cell->from_ns)};
    for (unsigned i = 0; i < threads; i++) {
        pb_hist_merge(&result->hist, &cell->clients[i].hist);
        result->operations += cell->clients[i].operations;
    }
    store->counts.records = cell->next;
    if (workload->increments)
        store->counts.increments += result->operations;
    return rc;
}

const struct pb_ycsb_workload *
pb_ycsb_workload_find(const char *name)
{
    for (size_t w = 0; w < sizeof(workloads) / sizeof(workloads[0]); w++) {
        if (strcasecmp(workloads[w].name, name) == 0)
            return &workloads[w];
    }
    return NULL;
}

bool
pb_ycsb_cells_parse(const char *text, struct pb_ycsb_cells *cells)
{
    char copy[1024], *rest = copy;

    snprintf(copy, sizeof(copy), "%s", text);
    cells->count = 0;
    for (char *word; (word = strsep(&rest, ",")) != NULL;) {
        const struct pb_ycsb_workload *workload = pb_ycsb_workload_find(strsep(&word, ":"));
        const char *bytes = strsep(&word, ":");
        uint64_t size, threads;

        if (cells->count == PB_LIST_MAX || workload == NULL || word == NULL ||
            !pb_parse_bytes(bytes, &size) || !pb_parse_count(word, &threads))
            return false;
        if (size < PB_SIZED_MIN || size > PB_SIZED_MAX || threads < 1 || threads > PB_THREADS_MAX)
            return false;
        cells->items[cells->count++] = (struct pb_ycsb_cell){workload, size, (unsigned)threads};
    }
    return true;
}
