/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_load.c -- see giga_load.h.
 *
 * The load is one kiln_ingest.  Its transactions commit in order, so the number of records says
 * where it continues after a kill.
 *
 * In a round, a worker begins a write transaction, and only then reads the round's position from
 * the collection "gigatest".  So workers may run concurrently, and commits may fail.
 */
#include "gigatest/giga_load.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "ftk/clock.h"
#include "ftk/status.h"
#include "ftk/thread.h"
#include "gigatest/giga_database.h"
#include "gigatest/giga_stop.h"

enum { GROUP = GIGA_PERMUTE_RUN_MAX }; /* objects that are generated together */

enum { BATCH_MAX = 16384 }; /* objects without texts; it bounds the memory of a batch */

enum outcome { MORE, COMPLETE, FAILED };

struct worker {
    struct giga_run *run;
    kiln_record *record;
    kiln_record *record_there; /* as the database has it */
    uint32_t round;
};

/* ---- records -------------------------------------------------------------------------------- */

static __attribute__((noinline)) kiln_status
texts_add(const struct giga_run *run, kiln_record *record, uint64_t id,
          const struct giga_state *state)
{
    struct giga_texts texts;
    kiln_status rc = KILN_OK;

    giga_texts_make(run->names, id, state, &texts);
    for (uint32_t i = 0; i < GIGA_TEXTS && rc == KILN_OK; i++)
        rc = kiln_record_text(record, run->texts[i], texts.bytes[i], texts.sizes[i]);
    return rc;
}

static inline kiln_status
record_fill(const struct giga_run *run, kiln_record *record, uint64_t id,
            const struct giga_state *state)
{
    const struct giga_name *first = &run->names->given[state->given];
    const struct giga_name *last = &run->names->family[state->family];
    kiln_status rc;

    kiln_record_clear(record);
    rc = kiln_record_text(record, run->first, first->text, first->size);
    if (rc == KILN_OK)
        rc = kiln_record_text(record, run->last, last->text, last->size);
    if (rc == KILN_OK)
        rc = kiln_record_int(record, run->age, (int64_t)state->age);
    if (rc == KILN_OK && run->model.plan.text)
        rc = texts_add(run, record, id, state);
    return rc;
}

/* ---- the load ------------------------------------------------------------------------------- */

struct loading {
    struct giga_run *run;
    uint64_t first;       /* position */
    uint64_t txn_batches; /* a large transaction has several, of equal sizes */
    _Atomic bool stopped; /* no further transaction commits */
};

/* The position at which a batch begins. */
static uint64_t
batch_position(const struct loading *loading, uint64_t number)
{
    const uint64_t txn = loading->run->options->txn, count = loading->run->model.plan.count;
    const uint64_t batches = loading->txn_batches;
    const uint64_t position =
        loading->first + number / batches * txn + number % batches * txn / batches;

    return position < count ? position : count;
}

static kiln_status
batch_fill(void *context, kiln_ingest_batch *batch)
{
    const struct loading *loading = context;
    const struct giga_run *run = loading->run;
    const bool gives_ids = run->model.plan.ids != GIGA_IDS_AUTO;
    const uint64_t end = batch_position(loading, batch->number + 1);
    uint64_t position = batch_position(loading, batch->number);
    kiln_status rc = loading->stopped ? KILN_CANCELED : KILN_OK;

    batch->is_last = end == run->model.plan.count;
    /* In groups, so that the cache misses of the names overlap. */
    while (position < end && rc == KILN_OK) {
        struct giga_state states[GROUP];
        uint64_t ids[GROUP];
        const uint32_t count = end - position < GROUP ? (uint32_t)(end - position) : GROUP;

        giga_model_load_run(&run->model, position, count, ids, states);
        position += count;
        for (uint32_t i = 0; i < count; i++) {
            __builtin_prefetch(&run->names->given[states[i].given]);
            __builtin_prefetch(&run->names->family[states[i].family]);
        }
        for (uint32_t i = 0; i < count && rc == KILN_OK; i++) {
            rc = record_fill(run, batch->record, ids[i], &states[i]);
            if (rc == KILN_OK)
                rc = kiln_ingest_add(batch, batch->record, gives_ids ? ids[i] : 0);
        }
    }
    return rc;
}

static kiln_status
load_committing(void *context, kiln_txn *txn, const kiln_ingest_progress *progress)
{
    struct loading *loading = context;
    struct giga_run *run = loading->run;
    const uint64_t expected = loading->first + progress->records;

    (void)txn;
    if (run->model.plan.ids == GIGA_IDS_AUTO && progress->last_id != expected)
        giga_fail(run, KILN_OK, "the database assigned id %" PRIu64 ", expected %" PRIu64,
                  progress->last_id, expected);
    if (loading->stopped || giga_failed(run))
        return KILN_CANCELED;
    if (giga_stop_wanted())
        loading->stopped = true;
    return KILN_OK;
}

static void
commit_note(struct giga_run *run, uint64_t done, uint64_t commit_ns)
{
    giga_histogram_add(&run->gauges.commits, commit_ns);
    atomic_fetch_add_explicit(&run->gauges.done, done, memory_order_relaxed);
    atomic_fetch_add_explicit(&run->gauges.work, done, memory_order_relaxed);
}

static void
load_committed(void *context, const kiln_ingest_progress *progress)
{
    struct giga_run *run = ((const struct loading *)context)->run;

    commit_note(run, progress->records - run->results.ingest.records, progress->commit_ns);
    run->results.ingest = *progress;
}

static uint64_t
device_waits_ns(kiln_db *db)
{
    static const kiln_stall causes[] = {KILN_STALL_READ,     KILN_STALL_MEMORY,
                                        KILN_STALL_SPILL,    KILN_STALL_GROWTH,
                                        KILN_STALL_LOG_ROOM, KILN_STALL_THROTTLE};
    kiln_stat stat = {.size = sizeof(stat)};
    uint64_t ns = 0;

    (void)kiln_stat_get(db, &stat);
    for (size_t i = 0; i < sizeof(causes) / sizeof(*causes); i++)
        ns += stat.stalls[causes[i]].wait_ns;
    return ns;
}

static bool
objects_load(struct giga_run *run)
{
    const uint64_t batch_max = run->model.plan.text ? BATCH_MAX / 4 : BATCH_MAX;
    struct loading loading = {run, run->model.loaded, (run->options->txn - 1) / batch_max + 1,
                              giga_stop_wanted()};
    const clock_t cpu_before = clock();
    kiln_ingest_options options = KILN_INGEST_OPTIONS_INIT;

    options.fill = batch_fill;
    options.committing = load_committing;
    options.committed = load_committed;
    options.context = &loading;
    options.txn_batches = loading.txn_batches;
    options.threads = run->options->load_threads;
    const kiln_status rc = kiln_ingest(run->db, run->container, &options);

    if (rc != KILN_OK && rc != KILN_CANCELED)
        giga_fail(run, rc, "a transaction did not commit");
    run->results.load_cpu_seconds = (double)(clock() - cpu_before) / CLOCKS_PER_SEC;
    run->results.load_device_ns = device_waits_ns(run->db);
    return !giga_failed(run);
}

/* ---- one transaction of a round ------------------------------------------------------------- */

/* Objects that a round has nothing to do with, passed by in one transaction: a wish to stop is
 * looked at between transactions, and there may be a billion such objects in a row. */
#define PASSED_MAX (1u << 20)

static bool
name_equals(const kiln_item *item, const struct giga_name *name)
{
    return item->data.size == name->size && memcmp(item->data.data, name->text, name->size) == 0;
}

static bool
texts_agree(const struct worker *worker, uint64_t id, const struct giga_state *state)
{
    struct giga_texts texts;
    kiln_item item;

    giga_texts_make(worker->run->names, id, state, &texts);
    for (uint32_t i = 0; i < GIGA_TEXTS; i++)
        if (kiln_record_find(worker->record_there, worker->run->texts[i], 0, &item) != KILN_OK ||
            !giga_text_equals(&texts, i, &item))
            return false;
    return true;
}

static bool
record_agrees(struct worker *worker, kiln_txn *txn, uint64_t id, const struct giga_state *state)
{
    struct giga_run *run = worker->run;
    const struct giga_name *first = &run->names->given[state->given];
    const struct giga_name *last = &run->names->family[state->family];
    kiln_item item[3];
    kiln_status rc = kiln_record_get(txn, run->container, id, worker->record_there);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot read record %" PRIu64, id);
    if (kiln_record_find(worker->record_there, run->first, 0, &item[0]) != KILN_OK ||
        kiln_record_find(worker->record_there, run->last, 0, &item[1]) != KILN_OK ||
        kiln_record_find(worker->record_there, run->age, 0, &item[2]) != KILN_OK ||
        !name_equals(&item[0], first) || !name_equals(&item[1], last) ||
        item[2].integer != (int64_t)state->age ||
        (run->model.plan.text && !texts_agree(worker, id, state)))
        return giga_fail(run, KILN_OK, "record %" PRIu64 " differs from what was written", id);
    return true;
}

static bool
step_take(struct worker *worker, kiln_txn *txn, const struct giga_round *round, uint64_t id,
          enum giga_step *step_out)
{
    struct giga_run *run = worker->run;
    struct giga_state state;
    kiln_status rc = KILN_OK;

    giga_model_state(&run->model, id, worker->round, &state);
    *step_out = giga_round_step(round, id, &state);
    switch (*step_out) {
    case GIGA_STEP_NONE: return true;
    case GIGA_STEP_READ: return record_agrees(worker, txn, id, &state);
    case GIGA_STEP_ADD:
        rc = record_fill(run, worker->record, id, &state);
        if (rc == KILN_OK)
            rc = kiln_record_add(txn, run->container, worker->record, &id);
        return rc == KILN_OK || giga_fail(run, rc, "cannot add record %" PRIu64, id);
    case GIGA_STEP_DELETE: rc = kiln_record_delete(txn, run->container, id); break;
    case GIGA_STEP_UPDATE:
        rc = record_fill(run, worker->record, id, &state);
        if (rc == KILN_OK)
            rc = kiln_record_update(txn, run->container, id, worker->record);
        break;
    }
    return rc == KILN_OK || giga_fail(run, rc, "cannot %s record %" PRIu64,
                                      *step_out == GIGA_STEP_DELETE ? "delete" : "update", id);
}

static enum outcome
round_transaction(struct worker *worker, kiln_txn *txn, uint64_t *done_out)
{
    struct giga_run *run = worker->run;
    struct giga_round round = run->model.rounds[worker->round];
    uint32_t steps = 0;
    uint32_t passed = 0;

    if (!giga_round_read(run, txn, worker->round, &round))
        return FAILED;
    if (round.done >= round.target || round.walked >= run->model.plan.count)
        return COMPLETE;
    while (steps < run->options->txn && passed < PASSED_MAX && round.done < round.target &&
           round.walked < run->model.plan.count) {
        uint64_t id = giga_permute_forward(&round.permute, round.walked) + 1;
        enum giga_step step;

        if (!step_take(worker, txn, &round, id, &step))
            return FAILED;
        round.walked++;
        round.done += step != GIGA_STEP_NONE;
        steps += step != GIGA_STEP_NONE;
        passed += step == GIGA_STEP_NONE;
    }
    *done_out = steps;
    return giga_round_write(run, txn, worker->round, &round) ? MORE : FAILED;
}

/* ---- workers -------------------------------------------------------------------------------- */

static bool
commit(struct giga_run *run, kiln_txn *txn, uint64_t done)
{
    uint64_t start_ns = ftk_clock_ns();
    kiln_status rc = kiln_txn_commit(txn);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "a transaction did not commit");
    commit_note(run, done, ftk_clock_ns() - start_ns);
    return true;
}

static void
worker_run(void *context)
{
    struct worker *worker = context;
    struct giga_run *run = worker->run;
    enum outcome outcome = MORE;

    while (outcome == MORE && !giga_stop_wanted() && !giga_failed(run)) {
        uint64_t done = 0;
        kiln_txn *txn;
        kiln_status rc = kiln_txn_begin(run->db, KILN_WRITE, &txn);

        if (rc != KILN_OK) {
            giga_fail(run, rc, "cannot begin a transaction");
            break;
        }
        outcome = round_transaction(worker, txn, &done);
        if (outcome != MORE)
            kiln_txn_abort(txn);
        else if (!commit(run, txn, done))
            break;
    }
}

#define WORKERS_MAX 64

static void
workers_start_and_wait(struct worker *workers, uint32_t count)
{
    struct ftk_thread threads[WORKERS_MAX];
    uint32_t started = 0;

    while (started + 1 < count && ftk_thread_start(&threads[started], "giga-worker", worker_run,
                                                   &workers[started + 1]) == FTK_OK)
        started++;
    worker_run(&workers[0]); /* on this thread; a thread that cannot be had is done without */
    for (uint32_t i = 0; i < started; i++)
        ftk_thread_join(&threads[i]);
}

static bool
work(struct giga_run *run, uint32_t round)
{
    struct worker workers[WORKERS_MAX] = {{.run = run}};
    uint32_t count = run->options->threads < WORKERS_MAX ? run->options->threads : WORKERS_MAX;
    kiln_status rc = KILN_OK;

    FTK_ASSERT(count > 0); /* the options have seen to it */
    for (uint32_t i = 0; i < count; i++) {
        workers[i] = (struct worker){.run = run, .round = round};
        if (rc == KILN_OK)
            rc = kiln_record_new(&workers[i].record);
        if (rc == KILN_OK)
            rc = kiln_record_new(&workers[i].record_there);
    }
    if (rc == KILN_OK)
        workers_start_and_wait(workers, count);
    else
        giga_fail(run, rc, "cannot create a record");
    for (uint32_t i = 0; i < count; i++) {
        kiln_record_free(workers[i].record);
        kiln_record_free(workers[i].record_there);
    }
    return !giga_failed(run);
}

bool
giga_load(struct giga_run *run)
{
    uint64_t start_ns = ftk_clock_ns();
    uint64_t before = run->model.loaded;
    bool good;

    run->results.load_ran = true;
    if (before > run->model.plan.count)
        return giga_fail(run, KILN_OK,
                         "found %" PRIu64 " records, expected %" PRIu64 " after the load", before,
                         run->model.plan.count);
    giga_gauges_stage(&run->gauges, GIGA_STAGE_LOAD, run->model.plan.count, before);
    good = before == run->model.plan.count || objects_load(run);
    run->results.load_seconds = (double)(ftk_clock_ns() - start_ns) / 1e9;
    run->model.loaded = atomic_load(&run->gauges.done);
    run->results.objects_added = run->model.loaded - before;
    return good;
}

/* ---- rounds --------------------------------------------------------------------------------- */

static bool
round_store(struct giga_run *run, uint32_t number)
{
    kiln_txn *txn;
    kiln_status rc = kiln_txn_begin(run->db, KILN_WRITE, &txn);

    if (rc != KILN_OK)
        return giga_fail(run, rc, "cannot begin a transaction");
    if (!giga_round_write(run, txn, number, &run->model.rounds[number])) {
        kiln_txn_abort(txn);
        return false;
    }
    rc = kiln_txn_commit(txn);
    return rc == KILN_OK || giga_fail(run, rc, "a transaction did not commit");
}

static bool
round_run(struct giga_run *run, uint32_t number)
{
    static const enum giga_stage stages[] = {GIGA_STAGE_UPDATE, GIGA_STAGE_DELETE,
                                             GIGA_STAGE_MIXED};
    struct giga_round *round = &run->model.rounds[number];
    struct giga_phase_result *result = &run->results.phases[run->results.phase_count];
    uint64_t start_ns = ftk_clock_ns();
    kiln_txn *txn;
    bool good;

    giga_gauges_stage(&run->gauges, stages[round->kind], round->target, round->done);
    good = work(run, number);
    if (result->seconds == 0)
        result->kind = round->kind;
    result->seconds += (double)(ftk_clock_ns() - start_ns) / 1e9;
    result->done += atomic_load(&run->gauges.done) - round->done;
    if (!good || kiln_txn_begin(run->db, KILN_READ, &txn) != KILN_OK)
        return good;
    good = giga_round_read(run, txn, number, round);
    kiln_txn_abort(txn);
    return good;
}

/* A phase takes as many rounds as it needs: one round comes by each object once. */
static bool
phase_run(struct giga_run *run, struct giga_phase *phase)
{
    bool good = true;

    while (good && phase->count > 0 && !giga_stop_wanted()) {
        uint64_t count = run->model.plan.count;
        uint64_t target = phase->count < count ? phase->count : count;
        uint32_t number = run->model.round_count;
        bool added = giga_model_round_add(&run->model, phase->kind, target);

        FTK_ASSERT(added); /* they were counted before anything was done */
        if (!round_store(run, number))
            return false;
        phase->count -= target;
        good = round_run(run, number);
        if (good && run->model.rounds[number].done == 0 && !giga_stop_wanted())
            phase->count = 0; /* there is nothing left to update or delete */
    }
    return good;
}

static bool
round_unfinished(const struct giga_model *model)
{
    const struct giga_round *last = &model->rounds[model->round_count - 1]; /* if any */

    return model->round_count > 0 && last->done < last->target && last->walked < model->plan.count;
}

bool
giga_phases(struct giga_run *run)
{
    bool good = true;

    if (round_unfinished(&run->model)) {
        good = round_run(run, run->model.round_count - 1);
        run->results.phase_count++;
    }
    for (uint32_t i = 0; good && i < run->options->phase_count && !giga_stop_wanted(); i++) {
        good = phase_run(run, &run->phases[i]);
        run->results.phase_count++;
    }
    return good;
}
