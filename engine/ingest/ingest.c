/* SPDX-License-Identifier: Apache-2.0 */
/* engine/ingest/ingest.c -- the calls of kiln_ingest.h.  README.md has the invariants. */
#include <inttypes.h>

#include "engine/db/extension_prepared.h"
#include "engine/ingest/commit_queue.h"
#include "engine/records/store/records_batch.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"
#include "ftk/pipeline.h"

static_assert(KILN_INGEST_THREADS_MAX == FTK_PIPELINE_THREADS_MAX, "a scratch for each thread");

enum {
    MEMORY_BYTES_MAX = 256 << 20,
    /* For each thread: enough to continue while another thread has lost its CPU for a moment. */
    AHEAD_BYTES = 4 << 20,
    AHEAD_BATCHES_MIN = 2,
    AHEAD_BATCHES_MAX = 128,
};

struct ingest_task {
    struct ftk_task task; /* its items are the records with generated ids */
    kiln_ingest_batch batch;
    struct records_batch *records;
    struct ftk_error error; /* of the fill */
};

struct ingest {
    kiln_ingest_options options;
    _Atomic uint64_t id_base; /* a guess: the id of a task's first item, less its number */
    struct records_scratch *scratch[KILN_INGEST_THREADS_MAX];

    /* Only the calling thread uses the rest. */
    kiln_db *db;
    kiln_container container;
    kiln_txn *txn;
    struct records_plan *plan;
    struct ftk_pipeline *pipeline;
    uint64_t memory_bytes_max, submitted, id_next;
    kiln_ingest_progress progress;
    uint64_t txn_row, txn_id; /* the transaction's first; id 0: they are not consecutive */
    struct commit_queue queue;
};

static ftk_status
rows_fail(ftk_status rc, uint64_t first, uint64_t last)
{
    struct ftk_error cause;

    ftk_error_copy(&cause, rc);
    if (first >= last)
        return FTK_FAIL_OS(rc, cause.os_errno, "row %" PRIu64 ": %.225s", first, cause.text);
    return FTK_FAIL_OS(rc, cause.os_errno, "rows %" PRIu64 " to %" PRIu64 ": %.200s", first, last,
                       cause.text);
}

/* ---- on any thread --------------------------------------------------------------------------- */

kiln_status
kiln_ingest_add(kiln_ingest_batch *batch, const kiln_record *record, uint64_t id)
{
    if (FTK_UNLIKELY(batch == NULL))
        return FTK_FAIL(FTK_INVALID, "batch is NULL");
    struct ingest_task *task = (void *)((char *)batch - offsetof(struct ingest_task, batch));

    if (FTK_UNLIKELY(task->error.status != FTK_OK)) {
        ftk_error_set(&task->error);
        return task->error.status;
    }
    const ftk_status rc = records_batch_add(task->records, record, id);

    if (FTK_UNLIKELY(rc != FTK_OK))
        ftk_error_copy(&task->error, rc);
    task->task.items += id == 0;
    return rc;
}

/* Before a callback.  The thread's last error must not pass for the callback's. */
static void
callback_begin(void)
{
    (void)FTK_ANSWER(FTK_CANCELED, "the callback has canceled the load");
}

/* A callback may pass on the error of one of kiln's calls, or return a status of its own. */
static ftk_status
callback_end(kiln_status status)
{
    if (status == KILN_OK || ftk_error_last()->status == (ftk_status)status)
        return status;
    return FTK_FAIL(status, "the callback has failed: %s", kiln_status_text(status));
}

static void
task_fill(void *context, struct ftk_task *head, uint32_t thread)
{
    const struct ingest *ingest = context;
    struct ingest_task *task = (struct ingest_task *)head;
    kiln_record *const record = task->batch.record;

    (void)thread;
    kiln_record_clear(record);
    callback_begin();
    const ftk_status rc = callback_end(ingest->options.fill(ingest->options.context, &task->batch));

    if (rc != FTK_OK && task->error.status == FTK_OK)
        ftk_error_copy(&task->error, rc);
    task->batch.record = record;
    head->bytes = records_batch_bytes(task->records);
}

static void
task_finish(void *context, struct ftk_task *head, uint32_t thread)
{
    struct ingest *ingest = context;

    records_batch_finish(((struct ingest_task *)head)->records, ingest->id_base + head->first_item,
                         &ingest->scratch[thread]);
}

/* ---- tasks ----------------------------------------------------------------------------------- */

static void
task_free(struct ingest_task *task)
{
    if (task == NULL)
        return;
    records_batch_free(task->records);
    kiln_record_free(task->batch.record);
    ftk_free(task);
}

static uint64_t
tasks_count(const struct ingest *ingest)
{
    return ingest->submitted - ingest->progress.batches;
}

/* Submit the next batch, in this task or a new one.  Earlier ones probably have `items` each. */
static ftk_status
task_submit(struct ingest *ingest, struct ingest_task *task, uint64_t items)
{
    ftk_status rc;

    if (task == NULL) {
        FTK_TRY(FTK_NEW(&task));
        FTK_TRY(kiln_record_new(&task->batch.record));
    }
    FTK_TRY(records_batch_reset(&task->records, ingest->plan,
                                ingest->id_next + tasks_count(ingest) * items,
                                ingest->options.txn_batches == 1));
    FTK_ASSERT(!task->batch.is_last && task->error.status == FTK_OK);
    task->batch.number = ingest->submitted++;
    ftk_pipeline_submit(ingest->pipeline, &task->task);
    task = NULL;
out:
    task_free(task);
    return rc;
}

/* The tasks to keep submitted, if each takes so much memory. */
static uint64_t
tasks_wanted(const struct ingest *ingest, uint64_t bytes)
{
    const uint64_t threads = ftk_pipeline_threads(ingest->pipeline);
    const uint64_t fit = ingest->memory_bytes_max / bytes;
    uint64_t each = AHEAD_BATCHES_MIN + AHEAD_BYTES / bytes;

    each = each < AHEAD_BATCHES_MAX ? each : AHEAD_BATCHES_MAX;
    return threads == 1 || fit == 0 ? 1 : threads * each < fit ? threads * each : fit;
}

/* Reuse or free a stored task.  The pipeline grows by one task at a time, because the first records
 * of a load often change the dictionary. */
static ftk_status
task_recycle(struct ingest *ingest, struct ingest_task *task)
{
    const uint64_t wanted = tasks_wanted(ingest, task->task.bytes), items = task->task.items;
    ftk_status rc = FTK_OK;

    if (tasks_count(ingest) >= wanted)
        task_free(task);
    else
        rc = task_submit(ingest, task, items);
    if (rc == FTK_OK && tasks_count(ingest) < wanted)
        rc = task_submit(ingest, NULL, items);
    return tasks_count(ingest) > 0 ? FTK_OK : rows_fail(rc, ingest->progress.records + 1, 0);
}

/* ---- transactions ---------------------------------------------------------------------------- */

static ftk_status
transaction_begin(struct ingest *ingest)
{
    const ftk_status rc =
        txn_begin(ingest->db, KILN_WRITE, ingest->options.durability, UINT32_MAX, &ingest->txn);

    if (rc == FTK_OK)
        ingest->txn->writer.confirms = true; /* as in a program's */
    ingest->txn_row = ingest->progress.records + 1;
    return rc;
}

static void
transaction_abort(struct ingest *ingest)
{
    if (ingest->txn != NULL)
        txn_abort(ingest->txn);
    ingest->txn = NULL;
}

static ftk_status
transaction_commit(struct ingest *ingest)
{
    const kiln_ingest_options *options = &ingest->options;
    uint64_t first = ingest->txn_row, last = ingest->progress.records, duplicate;
    ftk_status rc;

    if (options->committing != NULL) {
        callback_begin();
        FTK_TRY(
            callback_end(options->committing(options->context, ingest->txn, &ingest->progress)));
    }
    rc = records_batches_check(ingest->txn, ingest->container, &duplicate);
    if (rc == FTK_EXISTS && ingest->txn_id != 0 && duplicate - ingest->txn_id < last + 1 - first)
        first = last = first + duplicate - ingest->txn_id;
    FTK_TRY(rc);
    rc = commit_queue_add(&ingest->queue, ingest->txn, &ingest->progress);
    ingest->txn = NULL;
out:
    return rc == FTK_OK ? rc : rows_fail(rc, first, last);
}

/* Note the ids of a linked batch, so that a duplicate's id can be turned into its row. */
static void
ids_note(struct ingest *ingest, const struct ingest_task *task, const struct records_linked *linked)
{
    if (linked->count == 0)
        return;
    if (ingest->progress.records + 1 == ingest->txn_row)
        ingest->txn_id = linked->first_id;
    if (task->task.items != linked->count)
        ingest->txn_id = 0;
    ingest->progress.last_id = linked->last_id;
}

static ftk_status
task_link(struct ingest *ingest, struct ingest_task *task)
{
    kiln_ingest_progress *progress = &ingest->progress;
    struct records_linked linked;
    ftk_status rc;

    if (ingest->txn == NULL)
        FTK_TRY(transaction_begin(ingest));
    rc = records_batch_link(ingest->txn, task->records, &ingest->scratch[0], &linked);
    ids_note(ingest, task, &linked);
    progress->records += linked.count;
    progress->prepared += linked.prepared;
    FTK_TRY(rc);
    if (task->error.status != FTK_OK) { /* the records before it had none */
        ftk_error_set(&task->error);
        FTK_TRY(task->error.status);
    }
    progress->batches++;
    FTK_TRY(records_plan_renew(ingest->txn, ingest->container, &ingest->plan, &ingest->id_next));
    const uint64_t id_base = ingest->id_next - task->task.first_item - task->task.items;

    if (ingest->id_base != id_base)
        ingest->id_base = id_base;
out:
    return rc == FTK_OK ? rc : rows_fail(rc, progress->records + 1, 0);
}

/* ---- the load -------------------------------------------------------------------------------- */

static ftk_status
ingest_start(struct ingest *ingest)
{
    struct ftk_pipeline_options options = {"kiln-prepare", task_fill, task_finish, ingest,
                                           .threads = ingest->options.threads};
    ftk_status rc;

    FTK_TRY(transaction_begin(ingest));
    FTK_TRY(records_plan_renew(ingest->txn, ingest->container, &ingest->plan, &ingest->id_next));
    if (options.threads == 0)
        options.threads = prepared_threads(ingest->txn);
    transaction_abort(ingest);
    ingest->id_base = ingest->id_next;
    ingest->memory_bytes_max = options.bytes_max = ftk_machine_buffer_bytes(MEMORY_BYTES_MAX, 0);
    ftk_thread_expect_callbacks();
    FTK_TRY(ftk_pipeline_new(&options, &ingest->pipeline));
    rc = task_submit(ingest, NULL, 0);
out:
    return rc;
}

static ftk_status
batches_store(struct ingest *ingest)
{
    kiln_ingest_progress *progress = &ingest->progress;
    const uint64_t start_ns = ftk_clock_ns();
    ftk_status rc = FTK_OK;

    for (bool ends = false; rc == FTK_OK && !ends;) {
        const uint64_t since_ns = ftk_clock_ns();
        struct ingest_task *task = (struct ingest_task *)ftk_pipeline_take(ingest->pipeline);

        FTK_ASSERT(task != NULL);
        progress->sync_ns = ingest->queue.sync_ns;
        progress->write_ns = since_ns - start_ns - progress->prepare_ns - progress->sync_ns;
        progress->prepare_ns += ftk_clock_ns() - since_ns;
        commit_queue_report(&ingest->queue);
        ends = task->batch.is_last;
        rc = task_link(ingest, task);
        if (rc == FTK_OK && (ends || progress->batches % ingest->options.txn_batches == 0))
            rc = transaction_commit(ingest);
        if (rc == FTK_OK && !ends)
            rc = task_recycle(ingest, task);
        else
            task_free(task);
    }
    return rc;
}

/* A failed sync concerns earlier rows than any other error does. */
static ftk_status
ingest_end(struct ingest *ingest, ftk_status rc)
{
    struct ftk_error error = *ftk_error_last();

    transaction_abort(ingest);
    const ftk_status synced = commit_queue_end(&ingest->queue);

    if (synced != FTK_OK) {
        rc = rows_fail(synced, ingest->queue.reported_records + 1, ingest->progress.records);
        ftk_error_copy(&error, rc);
    }
    for (struct ftk_task *left = ftk_pipeline_end(ingest->pipeline), *next; left != NULL;
         left = next) {
        next = left->next;
        task_free((struct ingest_task *)left);
    }
    for (uint32_t i = 0; i < KILN_INGEST_THREADS_MAX; i++)
        records_scratch_free(ingest->scratch[i]);
    records_plan_release(ingest->plan);
    ftk_error_set(&error);
    return rc;
}

static ftk_status
options_read(const kiln_ingest_options *given, kiln_ingest_options *options)
{
    ftk_status rc;

    if (given == NULL)
        return FTK_FAIL(FTK_INVALID, "options is NULL");
    FTK_TRY(struct_options_read(given, "kiln_ingest_options", options, sizeof(*options)));
    if (options->fill == NULL)
        rc = FTK_FAIL(FTK_INVALID, "kiln_ingest_options.fill is NULL");
    else if (options->threads > KILN_INGEST_THREADS_MAX)
        rc = FTK_FAIL(FTK_INVALID, "kiln_ingest_options.threads is %u; the limit is %u",
                      options->threads, KILN_INGEST_THREADS_MAX);
    else if ((unsigned)options->durability > KILN_LAZY)
        rc = FTK_FAIL(FTK_INVALID, "there is no durability %d", (int)options->durability);
    options->txn_batches += options->txn_batches == 0;
out:
    return rc;
}

kiln_status
kiln_ingest(kiln_db *db, kiln_container container, const kiln_ingest_options *options)
{
    struct ingest *ingest = NULL;
    ftk_status rc;

    if (db == NULL)
        return FTK_FAIL(FTK_INVALID, "database is NULL");
    atomic_fetch_add(&db->open_txns, 1); /* so that no close succeeds between its transactions */
    FTK_TRY(FTK_NEW(&ingest));
    FTK_TRY(options_read(options, &ingest->options));
    ingest->db = db;
    ingest->container = container;
    commit_queue_init(&ingest->queue, db, &ingest->options);
    rc = ingest_start(ingest);
    rc = ingest_end(ingest, rc == FTK_OK ? batches_store(ingest) : rc);
out:
    ftk_free(ingest);
    rc = db_answer(db, rc);
    atomic_fetch_sub(&db->open_txns, 1);
    return rc;
}
