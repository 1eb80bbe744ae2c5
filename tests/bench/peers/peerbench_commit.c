/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_commit.c -- commits: durable ones, beside a reader, beside checkpoints. */
#include "peerbench.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#define BASE 2000000       /* records in the store before, at most */
#define SMALL_TXN 10       /* puts of a transaction of mixed and latency */
#define READS_PER_SNAPSHOT 100
#define WINDOW_SECONDS 3.0 /* of durable commits: the slowest one is told */
#define PACE_NS 200000u    /* from one transaction of paced to the next */
#define PACED_PAUSE_SECONDS 5 /* and from one of its checkpoints to the next */

static uint64_t
at_most(uint64_t count, uint64_t max)
{
    return count < max ? count : max;
}

/* Puts the base records in a store of its own making, closes it. */
static int
base_make(struct pb_ctx *ctx, uint64_t records)
{
    struct pb_open how = {.durability = PEER_OS, .checkpoint_auto = true};
    struct pb_load load = {.count = records, .per_txn = PB_PER_TXN, .order = PB_RANDOM};
    struct peer_session *session = NULL;
    struct peer_db *db;
    int rc, close_rc;

    rc = pb_store_open(ctx, ctx->dir, &how, &db);
    if (rc != PEER_OK)
        return rc;
    rc = ctx->ops->session_open(db, &session);
    if (rc == PEER_OK)
        rc = pb_store_load(ctx, session, &load);
    if (rc == PEER_OK)
        rc = ctx->ops->checkpoint(db);
    if (session != NULL)
        ctx->ops->session_close(session);
    close_rc = ctx->ops->close(db);
    ctx->records = load.done;
    return rc == PEER_OK ? close_rc : rc;
}

static int
hists_make(struct pb_worker *workers, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        workers[i].hist = calloc(1, sizeof *workers[i].hist);
        if (workers[i].hist == NULL)
            return peer_fail("peerbench", "calloc", "out of memory");
    }
    return PEER_OK;
}

static void
hists_free(struct pb_worker *workers, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        free(workers[i].hist);
}

/* ---- durable commits of one new record each -------------------------------------------------- */

static int
commit_loop(struct pb_worker *worker)
{
    struct pb_ctx *ctx = worker->ctx;
    uint64_t first = ctx->records + ((uint64_t)worker->index << 40);
    struct pb_batch batch;
    int rc = pb_batch_init(&batch, 1);

    while (rc == PEER_OK && !atomic_load(worker->stop)) {
        uint64_t start = pb_now_ns();

        if (start >= worker->until_ns)
            break;
        pb_batch_set(&batch, 0, first + worker->ops, 0, PB_RANDOM, ctx->options->seed);
        rc = pb_store_put_txn(ctx, worker->session, batch.records, 1);
        pb_hist_add(worker->hist, pb_now_ns() - start);
        worker->ops += rc == PEER_OK;
    }
    pb_batch_release(&batch);
    return rc;
}

/* Every acknowledged record of every worker must be there. */
static int
commits_check(struct pb_ctx *ctx, struct peer_db *db, const struct pb_worker *workers,
              unsigned threads)
{
    struct peer_session *session = NULL;
    int rc = ctx->ops->session_open(db, &session);

    if (rc != PEER_OK)
        return rc;
    rc = ctx->ops->txn_begin(session, false);
    for (unsigned t = 0; t < threads; t++) {
        for (uint64_t k = 0; k < workers[t].ops && rc == PEER_OK; k++)
            rc = pb_get_checked(ctx, session, ctx->records + ((uint64_t)t << 40) + k, PB_RANDOM);
    }
    if (rc == PEER_OK)
        rc = ctx->ops->txn_commit(session);
    ctx->ops->session_close(session);
    return rc;
}

/* One window after the other; the rate of the slowest. */
static int
commit_windows(struct pb_ctx *ctx, struct peer_db *db, struct pb_worker *workers, unsigned threads,
               double *slowest_out)
{
    unsigned count = (unsigned)(ctx->options->seconds / WINDOW_SECONDS);
    double seconds = ctx->options->seconds / (count > 0 ? count : ++count);
    uint64_t before = 0;
    int rc = PEER_OK;

    for (unsigned window = 0; window < count && rc == PEER_OK; window++) {
        uint64_t ops = 0;

        rc = pb_workers_run(ctx, db, workers, threads, seconds);
        for (unsigned i = 0; i < threads; i++)
            ops += workers[i].ops;
        if (window == 0 || (double)(ops - before) / seconds < *slowest_out)
            *slowest_out = (double)(ops - before) / seconds;
        before = ops;
    }
    return rc;
}

static int
commit_full(struct pb_ctx *ctx, unsigned threads)
{
    struct pb_open how = {
        .durability = PEER_FULL, .checkpoint_auto = true, .sessions_max = threads + 1};
    struct pb_worker workers[8] = {0};
    struct peer_db *db = NULL;
    uint64_t ops = 0;
    double slowest = 0;
    int close_rc;
    int rc = base_make(ctx, at_most(ctx->options->records, BASE));

    if (rc == PEER_OK)
        rc = hists_make(workers, threads);
    if (rc == PEER_OK)
        rc = pb_store_open(ctx, ctx->dir, &how, &db);
    for (unsigned i = 0; i < threads; i++)
        workers[i].run = commit_loop;
    if (rc == PEER_OK)
        rc = pb_warm(ctx, db);
    if (rc == PEER_OK)
        rc = commit_windows(ctx, db, workers, threads, &slowest);
    if (rc == PEER_OK)
        rc = commits_check(ctx, db, workers, threads);
    close_rc = db != NULL ? ctx->ops->close(db) : PEER_OK;
    rc = rc == PEER_OK ? close_rc : rc;
    if (rc == PEER_OK) {
        for (unsigned i = 0; i < threads; i++)
            ops += workers[i].ops;
        for (unsigned i = 1; i < threads; i++)
            pb_hist_merge(workers[0].hist, workers[i].hist);
        pb_metric(ctx, "rate", "/s", (double)ops / ctx->options->seconds, PB_HIGHER, true);
        pb_metric(ctx, "slowest_3s", "/s", slowest, PB_HIGHER, false);
        pb_hist_metrics(ctx, workers[0].hist, "", false);
    }
    hists_free(workers, threads);
    return rc;
}

int
pb_commit_full_1t(struct pb_ctx *ctx)
{
    return commit_full(ctx, 1);
}

int
pb_commit_full_8t(struct pb_ctx *ctx)
{
    return commit_full(ctx, 8);
}

/* ---- the same in turns with kiln: a device whose speed drifts is the same for both ----------- */

#ifdef HAVE_PEER_KILN
#define TURN_NS 10000000u

struct side {
    struct pb_ctx ctx;
    struct pb_worker worker;
    atomic_bool stop;
};

static int
side_open(struct side *side, const struct pb_ctx *ctx, const struct peer_ops *ops, const char *name)
{
    struct pb_open how = {.durability = PEER_FULL, .checkpoint_auto = true, .sessions_max = 2};
    struct pb_worker *worker = &side->worker;
    int rc;

    side->ctx = (struct pb_ctx){.options = ctx->options,
                                .ops = ops,
                                .result = ctx->result,
                                .deadline_ns = ctx->deadline_ns};
    *worker = (struct pb_worker){.ctx = &side->ctx, .stop = &side->stop};
    peer_path(side->ctx.dir, sizeof side->ctx.dir, ctx->dir, name);
    if (mkdir(side->ctx.dir, 0755) != 0)
        return peer_fail("peerbench", "mkdir", side->ctx.dir);
    rc = base_make(&side->ctx, at_most(ctx->options->records, BASE));
    if (rc == PEER_OK)
        rc = hists_make(worker, 1);
    if (rc == PEER_OK)
        rc = pb_store_open(&side->ctx, side->ctx.dir, &how, &worker->db);
    if (rc == PEER_OK)
        rc = pb_warm(&side->ctx, worker->db);
    return rc == PEER_OK ? ops->session_open(worker->db, &worker->session) : rc;
}

static int
side_close(struct side *side, int rc)
{
    struct pb_worker *worker = &side->worker;
    int close_rc;

    if (worker->session != NULL)
        side->ctx.ops->session_close(worker->session);
    if (rc == PEER_OK)
        rc = commits_check(&side->ctx, worker->db, worker, 1);
    close_rc = worker->db != NULL ? side->ctx.ops->close(worker->db) : PEER_OK;
    hists_free(worker, 1);
    return rc == PEER_OK ? close_rc : rc;
}

/* Each side has about so many seconds; the second one's rate, as a multiple of the first one's. */
static int
turns_window(struct side *sides, double seconds, double *ratio_out)
{
    double spent[2] = {0}, commits[2] = {0};
    int rc = PEER_OK;

    for (unsigned i = 0; rc == PEER_OK && (i == 1 || spent[0] + spent[1] < 2 * seconds); i ^= 1) {
        struct pb_worker *worker = &sides[i].worker;
        uint64_t start = pb_now_ns(), before = worker->ops;

        worker->until_ns = start + TURN_NS;
        rc = commit_loop(worker);
        spent[i] += pb_seconds_since(start);
        commits[i] += (double)(worker->ops - before);
    }
    *ratio_out = commits[1] / spent[1] / (commits[0] / spent[0]);
    return rc;
}

int
pb_turns_full_1t(struct pb_ctx *ctx)
{
    unsigned count = (unsigned)(ctx->options->seconds / WINDOW_SECONDS);
    double seconds = ctx->options->seconds / (count > 0 ? count : ++count), worst = 0, ratio;
    struct side sides[2] = {0};
    int rc = side_open(&sides[0], ctx, ctx->ops, "peer");

    if (rc == PEER_OK)
        rc = side_open(&sides[1], ctx, &peer_kiln, "kiln");
    for (unsigned window = 0; window < count && rc == PEER_OK; window++) {
        rc = turns_window(sides, seconds, &ratio);
        worst = window == 0 || ratio < worst ? ratio : worst;
    }
    if (rc == PEER_OK) {
        pb_metric(ctx, "kiln_worst_3s", "x", worst, PB_NEITHER, false);
        pb_hist_metrics(ctx, sides[0].worker.hist, "", false);
        pb_hist_metrics(ctx, sides[1].worker.hist, "kiln_", false);
    }
    return side_close(&sides[0], side_close(&sides[1], rc));
}
#endif

/* ---- small transactions of updates ----------------------------------------------------------- */

static void
sleep_until(uint64_t ns)
{
    struct timespec until = {(time_t)(ns / 1000000000u), (long)(ns % 1000000000u)};

    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
}

/* worker->arg: nanoseconds from one transaction to the next; 0: flat out. */
static int
update_loop(struct pb_worker *worker)
{
    struct pb_ctx *ctx = worker->ctx;
    uint64_t first_ns = pb_now_ns();
    struct pb_batch batch;
    int rc = pb_batch_init(&batch, SMALL_TXN);

    while (rc == PEER_OK && !atomic_load(worker->stop)) {
        uint64_t start;

        for (uint32_t j = 0; j < SMALL_TXN; j++)
            pb_batch_set(&batch, j, pb_rng_below(&worker->rng, ctx->records), worker->ops + 1,
                         PB_RANDOM, ctx->options->seed);
        if (worker->arg != 0)
            sleep_until(first_ns + worker->ops * worker->arg);
        start = pb_now_ns();
        if (start >= worker->until_ns)
            break;
        rc = pb_store_put_txn(ctx, worker->session, batch.records, SMALL_TXN);
        pb_hist_add(worker->hist, pb_now_ns() - start);
        worker->ops++;
    }
    pb_batch_release(&batch);
    return rc;
}

static int
reader_loop(struct pb_worker *worker)
{
    struct pb_ctx *ctx = worker->ctx;
    int rc = PEER_OK;

    while (rc == PEER_OK && pb_now_ns() < worker->until_ns && !atomic_load(worker->stop)) {
        rc = ctx->ops->txn_begin(worker->session, false);
        for (unsigned k = 0; k < READS_PER_SNAPSHOT && rc == PEER_OK; k++)
            rc = pb_get_checked(ctx, worker->session, pb_rng_below(&worker->rng, ctx->records),
                                PB_RANDOM);
        if (rc == PEER_OK)
            rc = ctx->ops->txn_commit(worker->session);
        worker->ops += READS_PER_SNAPSHOT;
    }
    return rc;
}

int
pb_mixed(struct pb_ctx *ctx)
{
    struct pb_open how = {.durability = PEER_OS, .checkpoint_auto = true, .sessions_max = 2};
    struct pb_worker workers[2] = {{.run = update_loop}, {.run = reader_loop}};
    double seconds = ctx->options->seconds;
    struct peer_db *db = NULL;
    int close_rc;
    int rc = base_make(ctx, at_most(ctx->options->records, BASE));

    if (rc == PEER_OK)
        rc = hists_make(workers, 1);
    if (rc == PEER_OK)
        rc = pb_store_open(ctx, ctx->dir, &how, &db);
    if (rc == PEER_OK)
        rc = pb_warm(ctx, db);
    if (rc == PEER_OK)
        rc = pb_workers_run(ctx, db, workers, 2, seconds);
    if (rc == PEER_OK)
        rc = ctx->ops->checkpoint(db); /* so that all bytes are counted */
    close_rc = db != NULL ? ctx->ops->close(db) : PEER_OK;
    rc = rc == PEER_OK ? close_rc : rc;
    if (rc == PEER_OK) {
        pb_metric(ctx, "puts", "/s", (double)workers[0].ops * SMALL_TXN / seconds, PB_HIGHER, true);
        pb_metric(ctx, "gets", "/s", (double)workers[1].ops / seconds, PB_HIGHER, true);
        pb_hist_metrics(ctx, workers[0].hist, "txn_", false);
    }
    hists_free(workers, 1);
    return rc;
}

/* ---- latency of commits, with and without checkpoints ---------------------------------------- */

static int
checkpoint_loop(struct pb_worker *worker)
{
    int rc = PEER_OK;

    while (rc == PEER_OK && pb_now_ns() < worker->until_ns && !atomic_load(worker->stop)) {
        uint64_t start = pb_now_ns();

        rc = worker->ctx->ops->checkpoint(worker->db);
        worker->arg += pb_now_ns() - start;
        worker->ops++;
        if (pb_seconds_since(start) < 0.01) { /* nothing to write yet */
            struct timespec pause = {0, 10 * 1000 * 1000};

            nanosleep(&pause, NULL);
        }
    }
    return rc;
}

/* The first one in the middle of the first pause. */
static int
checkpoint_now_and_then(struct pb_worker *worker)
{
    const uint64_t pause_ns = PACED_PAUSE_SECONDS * UINT64_C(1000000000);
    int rc = PEER_OK;

    for (uint64_t at = pb_now_ns() + pause_ns / 2; rc == PEER_OK && at < worker->until_ns;
         at += pause_ns) {
        sleep_until(at);
        rc = worker->ctx->ops->checkpoint(worker->db);
        worker->arg += pb_now_ns() - at;
        worker->ops++;
    }
    return rc;
}

static int
latency_phase(struct pb_ctx *ctx, bool checkpoints, uint64_t pace_ns, const char *prefix)
{
    struct pb_open how = {.durability = PEER_OS,
                          .checkpoint_auto = checkpoints,
                          .sessions_max = 2,
                          .dirty_bytes = (uint64_t)1 << 30};
    struct pb_worker workers[2] = {
        {.run = update_loop, .arg = pace_ns},
        {.run = pace_ns != 0 ? checkpoint_now_and_then : checkpoint_loop}};
    double seconds = ctx->options->seconds;
    struct peer_db *db = NULL;
    char name[28];
    int close_rc;
    int rc = hists_make(workers, 1);

    if (rc == PEER_OK)
        rc = pb_store_open(ctx, ctx->dir, &how, &db);
    if (rc == PEER_OK)
        rc = pb_warm(ctx, db);
    if (rc == PEER_OK)
        rc = pb_workers_run(ctx, db, workers, checkpoints ? 2 : 1, seconds);
    if (rc == PEER_OK)
        rc = ctx->ops->checkpoint(db); /* so that all bytes are counted */
    close_rc = db != NULL ? ctx->ops->close(db) : PEER_OK;
    rc = rc == PEER_OK ? close_rc : rc;
    if (rc == PEER_OK) {
        pb_hist_metrics(ctx, workers[0].hist, prefix, true);
        snprintf(name, sizeof name, "%stxns", prefix);
        pb_metric(ctx, name, "/s", (double)workers[0].ops / seconds, PB_HIGHER, false);
    }
    if (rc == PEER_OK && checkpoints && workers[1].ops > 0)
        pb_metric(ctx, "ckpt_seconds", "s", (double)workers[1].arg / 1e9 / (double)workers[1].ops,
                  PB_NEITHER, false);
    hists_free(workers, 1);
    return rc;
}

int
pb_latency(struct pb_ctx *ctx)
{
    int rc = base_make(ctx, at_most(ctx->options->records, BASE));

    if (rc == PEER_OK)
        rc = latency_phase(ctx, false, 0, "");
    return rc == PEER_OK ? latency_phase(ctx, true, 0, "ckpt_") : rc;
}

int
pb_paced(struct pb_ctx *ctx)
{
    int rc = base_make(ctx, at_most(ctx->options->records, BASE));

    return rc == PEER_OK ? latency_phase(ctx, true, PACE_NS, "") : rc;
}
