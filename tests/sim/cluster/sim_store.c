/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/sim_store.c -- the store of a simulated host: one in memory on a disk that may
 * be full, or a kiln database.  A job may rest around the calls that other threads can notice, and
 * between the changes of a transaction.
 */
#include "engine/open/open.h"
#include "tests/sim/cluster/simulator.h"
#include "tests/sim/cluster/store_memory.h"

static void
may_rest(struct sim_store *store)
{
    sim_job_may_rest(store->host, UINT32_MAX);
}

/* A database finds that out by itself.  Some changes fit into what a full disk has given. */
static bool
has_no_room(struct sim_host *host)
{
    return host->db == NULL && host->full && (host->lost || !sim_chance(host->sim, 4));
}

static struct sim_store *
store_of(const struct store_txn *txn)
{
    return (struct sim_store *)((uintptr_t)txn->ops - offsetof(struct sim_store, ops));
}

static ftk_status
store_begin(struct store *base, bool write, struct store_txn **txn_out)
{
    struct sim_store *store = (struct sim_store *)base;
    ftk_status rc = FTK_OK;

    *txn_out = NULL;
    may_rest(store);
    if (write && has_no_room(store->host))
        return FTK_FAIL(FTK_NOSPACE, "the simulated disk is full");
    FTK_TRY(store->backend->ops->begin(store->backend, write, txn_out));
    (*txn_out)->ops = &store->ops;
    may_rest(store);
out:
    return rc;
}

/* It declines now and then, at once or at any later get, as if a page were not in memory. */
static ftk_status
store_begin_nowait(struct store *base, struct store_txn **txn_out)
{
    struct sim_store *store = (struct sim_store *)base;
    ftk_status rc = FTK_OK;

    *txn_out = NULL;
    if (sim_chance(store->host->sim, 4))
        return FTK_ANSWER(FTK_WOULDBLOCK, "the simulated store would wait");
    FTK_TRY(store->backend->ops->begin_nowait(store->backend, txn_out));
    (*txn_out)->ops = &store->ops;
    store->nowait = *txn_out;
out:
    return rc;
}

static ftk_status
store_get(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span *value_out)
{
    struct sim_store *store = store_of(txn);

    if (txn != store->nowait || !sim_chance(store->host->sim, 8))
        return store->backend->ops->get(txn, coll, key, value_out);
    store->host->sim->counters[SIM_DECLINED]++;
    *value_out = (struct ftk_span){NULL, 0};
    return FTK_ANSWER(FTK_WOULDBLOCK, "the simulated store would wait");
}

static void
store_abort(struct store_txn *txn)
{
    struct sim_store *store = store_of(txn);

    if (txn == store->nowait)
        store->nowait = NULL;
    store->backend->ops->abort(txn);
}

static ftk_status
store_put(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span value)
{
    may_rest(store_of(txn));
    return store_of(txn)->backend->ops->put(txn, coll, key, value);
}

static ftk_status
store_commit(struct store_txn *txn, uint64_t applied)
{
    struct sim_store *store = store_of(txn);
    ftk_status rc = FTK_OK;

    may_rest(store);
    rc = store->backend->ops->commit(txn, applied);
    may_rest(store);
    return rc;
}

static ftk_status
store_checkpoint(struct store *base)
{
    struct sim_store *store = (struct sim_store *)base;
    ftk_status rc = FTK_OK;

    if (has_no_room(store->host))
        return FTK_FAIL(FTK_NOSPACE, "the simulated disk is full");
    rc = store->backend->ops->checkpoint(store->backend);
    may_rest(store);
    return rc;
}

ftk_status
sim_store_open(struct sim_host *host)
{
    struct db_environment environment = {.disk = simdisk_disk(host->disk), .manual = true};
    kiln_options options = KILN_OPTIONS_INIT;
    struct sim_store *store = &host->store;
    ftk_status rc = FTK_OK;

    if (host->sim->plan.kiln) {
        options.flags = KILN_CREATE | KILN_EXTERNAL_LOG;
        options.page_bytes = 4096;
        options.io_depth = 8;
        options.secret = host->sim->secret;
        FTK_TRY(db_open("/db", &options, &environment, &host->db));
        FTK_TRY(store_kiln_open(host->db, &store->backend));
    } else {
        if (host->memory == NULL)
            FTK_TRY(store_memory_open(&host->memory));
        store->backend = host->memory;
    }
    store->host = host;
    store->ops = *store->backend->ops;
    store->ops.begin = store_begin;
    store->ops.begin_nowait = store_begin_nowait;
    store->ops.get = store_get;
    store->ops.abort = store_abort;
    store->ops.put = store_put;
    store->ops.commit = store_commit;
    store->ops.checkpoint = store_checkpoint;
    store->base.ops = &store->ops;
out:
    return rc;
}

void
sim_store_close(struct sim_host *host)
{
    struct store *backend = host->store.backend;

    if (backend != NULL && backend != host->memory)
        backend->ops->close(backend);
    if (host->db != NULL)
        (void)kiln_close(host->db);
    host->store.backend = NULL;
    host->db = NULL;
}

struct node_space
sim_store_space(void *context)
{
    struct sim_host *host = context;
    uint64_t room = 0, total = 0, dead = 0;
    struct ftk_dir *root = NULL;
    kiln_stat stat;

    if (ftk_dir_open(simdisk_disk(host->disk), "/", &root) != FTK_OK ||
        ftk_dir_space(root, &room, &total) != FTK_OK)
        room = UINT64_MAX;
    ftk_dir_close(root);
    kiln_stat_init(&stat);
    if (room == UINT64_MAX || host->db == NULL || kiln_stat_get(host->db, &stat) != KILN_OK)
        return (struct node_space){0, room};
    dead = (stat.file_pages_free + stat.pages_pending) * stat.page_bytes;
    return (struct node_space){stat.file_bytes - dead, room + dead};
}
