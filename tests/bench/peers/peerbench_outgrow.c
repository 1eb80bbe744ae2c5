/* SPDX-License-Identifier: Apache-2.0 */
/*
 * peerbench_outgrow.c -- random writes that outgrow the cache, and reads during and after them.
 *
 * The engines use direct I/O, so the cache is all the memory that they have.  Every write rate
 * includes the time to settle.
 */
#include "peerbench.h"

#include <stdlib.h>
#include <unistd.h>

enum {
    SCAN_RECORDS = 100,
    GETS_PER_TXN = 100,
    WRITE_SECONDS = 6,      /* updates and deletes each last up to so many times --seconds */
    TXNS_PER_SIZE = 100,    /* between measurements of the files */
    GETS_FROM_PERCENT = 50, /* of the load */
    SCANS_FROM_PERCENT = 75,
};

struct store {
    struct pb_ctx *ctx;
    struct pb_open how;
    struct peer_db *db;
    struct peer_session *session;
    struct pb_rng rng;
    uint64_t first, count; /* the numbers of the live records */
    bool blind;            /* deletes need not find out whether the key exists */
    atomic_ullong loaded;
    atomic_bool load_ended;
    struct pb_hist commits;
    struct pb_batch batch;
};

static int
store_open(struct store *store)
{
    int rc = pb_store_open(store->ctx, store->ctx->dir, &store->how, &store->db);

    return rc == PEER_OK ? store->ctx->ops->session_open(store->db, &store->session) : rc;
}

static int
store_close(struct store *store)
{
    struct peer_db *db = store->db;

    if (store->session != NULL)
        store->ctx->ops->session_close(store->session);
    store->session = NULL;
    store->db = NULL;
    return db != NULL ? store->ctx->ops->close(db) : PEER_OK;
}

static int
store_settle(struct store *store)
{
    const struct peer_ops *ops = store->ctx->ops;

    return ops->settle != NULL ? ops->settle(store->db) : ops->checkpoint(store->db);
}

static int
txn_end(const struct peer_ops *ops, struct peer_session *session, int rc)
{
    if (rc == PEER_OK)
        return ops->txn_commit(session);
    ops->txn_abort(session);
    return rc;
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct reader {
    struct store *store;
    struct peer_session *session;
    struct pb_rng rng;
    uint64_t done[2], ns[2]; /* of gets, and of scans */
    int rc;
};

static int
scan_checked(struct pb_ctx *ctx, struct peer_session *session, uint64_t number)
{
    struct pb_visitor visitor = {.order = PB_RANDOM, .seed = ctx->options->seed, .ordered = true};
    uint8_t key[PB_KEY_BYTES];
    int rc;

    pb_key_make(key, number, PB_RANDOM, visitor.seed);
    rc = ctx->ops->scan(session, (struct peer_slice){key, sizeof key}, SCAN_RECORDS, pb_visit,
                        &visitor);
    if (rc == PEER_OK && (visitor.bad > 0 || visitor.count == 0))
        return pb_wrong(ctx, "a scan returned wrong records, or none");
    return rc;
}

/* One read transaction over the records that are loaded. */
static int
reader_step(struct reader *reader, bool scans)
{
    struct store *store = reader->store;
    struct pb_ctx *ctx = store->ctx;
    const uint64_t loaded = atomic_load(&store->loaded), start = pb_now_ns();
    const unsigned count = scans ? 1 : GETS_PER_TXN;
    int rc = ctx->ops->txn_begin(reader->session, false);

    if (rc != PEER_OK)
        return rc;
    for (unsigned i = 0; i < count && rc == PEER_OK; i++) {
        const uint64_t number = store->first + pb_rng_below(&reader->rng, loaded);

        rc = scans ? scan_checked(ctx, reader->session, number)
                   : pb_get_checked(ctx, reader->session, number, PB_RANDOM);
    }
    rc = txn_end(ctx->ops, reader->session, rc);
    reader->done[scans] += count;
    reader->ns[scans] += pb_now_ns() - start;
    return rc;
}

static void
reader_report(const struct reader *reader)
{
    static const char *const names[] = {"gets", "scans"};

    for (unsigned i = 0; i < 2; i++)
        if (reader->ns[i] > 0)
            pb_metric(reader->store->ctx, names[i], "/s",
                      (double)reader->done[i] * 1e9 / (double)reader->ns[i], PB_HIGHER, true);
}

/* Gets, then scans.  The first of the three passes warms the cache and is not counted. */
static int
settled_reads(struct store *store)
{
    const double seconds = store->ctx->options->seconds;
    struct reader reader = {.store = store, .session = store->session, .rng = store->rng};
    int rc = PEER_OK;

    for (unsigned pass = 0; pass < 3; pass++) {
        const uint64_t start = pb_now_ns();

        while (rc == PEER_OK && pb_seconds_since(start) < seconds)
            rc = reader_step(&reader, pass == 2);
        if (pass == 0)
            reader.done[0] = reader.ns[0] = 0;
    }
    reader_report(&reader);
    return rc;
}

static void *
reader_main(void *context)
{
    struct reader *reader = context;
    struct store *store = reader->store;

    while (reader->rc == PEER_OK && !atomic_load(&store->load_ended)) {
        uint64_t percent = atomic_load(&store->loaded) * 100 / store->ctx->options->big_records;

        if (percent < GETS_FROM_PERCENT)
            usleep(1000);
        else
            reader->rc = reader_step(reader, percent >= SCANS_FROM_PERCENT);
    }
    return NULL;
}

/* ---- writes ---------------------------------------------------------------------------------- */

static int
store_load(struct store *store)
{
    struct pb_load load = {.count = store->ctx->options->big_records,
                           .per_txn = PB_PER_TXN,
                           .order = PB_RANDOM,
                           .hist = &store->commits,
                           .progress = &store->loaded};
    int rc = pb_store_load(store->ctx, store->session, &load);

    store->count = load.done;
    atomic_store(&store->load_ended, true);
    return rc;
}

static int
load_settled(struct store *store)
{
    struct pb_ctx *ctx = store->ctx;
    const uint64_t start = pb_now_ns();
    struct pb_io before, after;
    double put_seconds, data_bytes;
    int rc;

    pb_io_read(ctx->dir, &before);
    rc = store_load(store);
    put_seconds = pb_seconds_since(start);
    if (rc == PEER_OK)
        rc = store_settle(store);
    if (rc == PEER_OK) /* timed, because a close may compact the files */
        rc = store_close(store);
    if (rc != PEER_OK)
        return rc;
    pb_metric(ctx, "rate", "/s", (double)store->count / pb_seconds_since(start), PB_HIGHER, true);
    pb_metric(ctx, "settle_seconds", "s", pb_seconds_since(start) - put_seconds, PB_LOWER, false);
    pb_hist_metrics(ctx, &store->commits, "txn_", false);
    pb_io_read(ctx->dir, &after);
    data_bytes = (double)store->count * PB_RECORD_BYTES;
    pb_metric(ctx, "load_write_amp", "x",
              (double)(after.process_bytes - before.process_bytes) / data_bytes, PB_LOWER, true);
    pb_metric(ctx, "load_files", "x", (double)pb_dir_bytes(ctx->dir) / data_bytes, PB_LOWER, true);
    return rc;
}

static int
updates_commit(struct store *store)
{
    struct pb_ctx *ctx = store->ctx;

    for (uint32_t i = 0; i < PB_PER_TXN; i++)
        pb_batch_set(&store->batch, i, store->first + pb_rng_below(&store->rng, store->count), 1,
                     PB_RANDOM, ctx->options->seed);
    return pb_store_put_txn(ctx, store->session, store->batch.records, PB_PER_TXN);
}

/* Delete the oldest records, whose keys are scattered, and put as many new ones. */
static int
deletes_commit(struct store *store)
{
    enum { HALF = PB_PER_TXN / 2 };
    struct pb_ctx *ctx = store->ctx;
    const struct peer_ops *ops = ctx->ops;
    struct peer_slice keys[HALF];
    int rc;

    for (uint32_t i = 0; i < PB_PER_TXN; i++)
        pb_batch_set(&store->batch, i, store->first + (i < HALF ? i : store->count + i - HALF), 1,
                     PB_RANDOM, ctx->options->seed);
    for (uint32_t i = 0; i < HALF; i++)
        keys[i] = store->batch.records[i].key;
    rc = ops->txn_begin(store->session, true);
    if (rc != PEER_OK)
        return rc;
    if (store->blind && ops->del_blind != NULL)
        rc = ops->del_blind(store->session, keys, HALF);
    else if (ops->del_many != NULL)
        rc = ops->del_many(store->session, keys, HALF);
    for (uint32_t i = 0; i < HALF && rc == PEER_OK && ops->del_many == NULL; i++)
        rc = ops->del(store->session, keys[i]);
    if (rc == PEER_OK)
        rc = ops->put_many(store->session, store->batch.records + HALF, HALF);
    store->first += HALF;
    atomic_fetch_add(&ctx->put_bytes, (uint64_t)HALF * PB_RECORD_BYTES);
    return txn_end(ops, store->session, rc);
}

/* As many changes as there are records, or as the time allows.  *peak_inout: bytes of the files. */
static int
changes_run(struct store *store, const char *name, int (*commit)(struct store *store),
            uint64_t *peak_inout)
{
    struct pb_ctx *ctx = store->ctx;
    const uint64_t start = pb_now_ns();
    uint64_t txns = 0;
    int rc = PEER_OK;

    while (rc == PEER_OK && txns * PB_PER_TXN < store->count &&
           pb_seconds_since(start) < WRITE_SECONDS * ctx->options->seconds) {
        uint64_t bytes = txns++ % TXNS_PER_SIZE == 0 ? pb_dir_bytes(ctx->dir) : 0;

        *peak_inout = bytes > *peak_inout ? bytes : *peak_inout;
        rc = commit(store);
    }
    if (rc == PEER_OK)
        rc = store_settle(store);
    pb_metric(ctx, name, "/s", (double)txns * PB_PER_TXN / pb_seconds_since(start), PB_HIGHER,
              true);
    return rc;
}

/* ---- workloads ------------------------------------------------------------------------------- */

static int
records_check(struct store *store)
{
    struct pb_visitor visitor = {.order = PB_RANDOM};
    uint64_t sum = 0;
    int rc = pb_scan_all(store->ctx, store->session, &visitor);

    for (uint64_t i = 0; i < store->count; i++)
        sum += store->first + i;
    if (rc == PEER_OK && (visitor.count != store->count || visitor.sum != sum))
        return pb_wrong(store->ctx, "the store does not hold the records that were written");
    return rc;
}

static int
load_read_change(struct store *store)
{
    uint64_t peak = 0;
    int rc = load_settled(store);

    if (rc == PEER_OK)
        rc = store_open(store);
    if (rc == PEER_OK)
        rc = settled_reads(store);
    if (rc == PEER_OK)
        rc = changes_run(store, "updates", updates_commit, &peak);
    if (rc == PEER_OK)
        rc = changes_run(store, "deletes", deletes_commit, &peak);
    store->blind = true;
    if (rc == PEER_OK)
        rc = changes_run(store, "blind_deletes", deletes_commit, &peak);
    if (rc != PEER_OK)
        return rc;
    pb_metric(store->ctx, "peak_files", "x", (double)peak / (double)store->count / PB_RECORD_BYTES,
              PB_LOWER, true);
    return records_check(store);
}

static int
load_with_reader(struct store *store)
{
    const struct peer_ops *ops = store->ctx->ops;
    struct reader reader = {.store = store, .rng = store->rng};
    const uint64_t start = pb_now_ns();
    pthread_t thread;
    int rc = ops->session_open(store->db, &reader.session);

    if (rc != PEER_OK)
        return rc;
    if (pthread_create(&thread, NULL, reader_main, &reader) == 0) {
        rc = store_load(store);
        pthread_join(thread, NULL);
        reader_report(&reader);
        pb_metric(store->ctx, "puts", "/s", (double)store->count / pb_seconds_since(start),
                  PB_HIGHER, false);
    } else {
        rc = peer_fail("peerbench", "pthread_create", "failed");
    }
    ops->session_close(reader.session);
    return rc == PEER_OK ? reader.rc : rc;
}

static int
store_run(struct pb_ctx *ctx, bool bulk, int (*run)(struct store *store))
{
    const struct pb_open how = {.durability = PEER_OS,
                                .checkpoint_auto = true,
                                .sessions_max = 2,
                                .cache_bytes = ctx->options->big_cache_bytes,
                                .direct_io = true,
                                .bulk = bulk};
    struct store store = {.ctx = ctx, .how = how, .rng = {ctx->options->seed}};
    int rc = pb_batch_init(&store.batch, PB_PER_TXN), close_rc;

    if (rc == PEER_OK)
        rc = store_open(&store);
    if (rc == PEER_OK)
        rc = run(&store);
    pb_batch_release(&store.batch);
    close_rc = store_close(&store);
    return rc == PEER_OK ? close_rc : rc;
}

int
pb_outgrow_writes(struct pb_ctx *ctx)
{
    return store_run(ctx, false, load_read_change);
}

int
pb_outgrow_load(struct pb_ctx *ctx)
{
    return store_run(ctx, false, load_settled);
}

int
pb_outgrow_bulk(struct pb_ctx *ctx)
{
    return store_run(ctx, true, load_settled);
}

int
pb_outgrow_reads(struct pb_ctx *ctx)
{
    return store_run(ctx, false, load_with_reader);
}
