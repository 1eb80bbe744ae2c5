/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_ingest.c -- the pipeline alone, and kiln_ingest with its commit queue.
 *
 * The pipeline returns each task once, in order, and within its memory.  A load runs against a
 * second writer, a reader and a power cut: whatever was reported or seen must survive.
 */
#include <string.h>

#include "engine/open/open.h"
#include "ftk/clock.h"
#include "ftk/pipeline.h"
#include "kiln_ingest.h"
#include "tests/schedules/schedule_world.h"

enum { TASKS = 10, THREADS = 4, BATCHES = 6, ROWS = 3, STAND_STEPS = 12, PAUSE_NS = 6000000 };

static struct scene {
    struct ftk_task tasks[TASKS];
    struct ftk_random random[TASKS];
    uint32_t stages[TASKS];
    bool busy[THREADS];

    struct simdisk *disk, *cut;
    kiln_db *db;
    uint64_t reported, promised;
} scene;

static kiln_container container;
static kiln_field field;

/* ---- the pipeline ---------------------------------------------------------------------------- */

static void
stage(void *context, struct ftk_task *task, uint32_t thread)
{
    const size_t n = (size_t)(task - scene.tasks);

    (void)context;
    MUST(!scene.busy[thread], "two threads have the number %u", thread);
    scene.busy[thread] = true;
    schedule_stand(&scene.random[n], STAND_STEPS);
    if (scene.stages[n]++ == 0)
        task->items = task->bytes = 2;
    else
        MUST(task->first_item == 2 * n, "task %zu has a wrong first item", n);
    scene.busy[thread] = false;
}

static void
pipeline_run(struct ftk_random *random)
{
    struct ftk_pipeline_options options = {"stage", stage, .threads = 2};
    const uint32_t stages = 1 + (uint32_t)ftk_random_below(random, 2);
    const size_t wanted = 1 + ftk_random_below(random, TASKS);
    struct ftk_pipeline *pipeline;
    size_t submitted = 0, taken = 0;

    options.finish = stages == 2 ? stage : NULL;
    options.threads += (uint32_t)ftk_random_below(random, THREADS - 1);
    options.bytes_max = ftk_random_below(random, TASKS);
    memset(scene.stages, 0, sizeof(scene.stages));
    MUST_OK(ftk_pipeline_new(&options, &pipeline));
    while (taken < wanted) {
        if (submitted == taken || (submitted < TASKS && ftk_random_below(random, 3) > 0)) {
            ftk_pipeline_submit(pipeline, &scene.tasks[submitted++]);
            continue;
        }
        MUST(ftk_pipeline_take(pipeline) == &scene.tasks[taken], "a task is out of order");
        MUST(scene.stages[taken] == stages, "task %zu is not done", taken);
        taken++;
    }
    for (const struct ftk_task *left = ftk_pipeline_end(pipeline); left != NULL; left = left->next)
        taken++;
    MUST(taken == submitted, "a task is lost");
}

/* ---- a load ---------------------------------------------------------------------------------- */

static kiln_db *
open_db(struct simdisk *disk)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk)};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = NULL;

    options.flags = KILN_CREATE | KILN_NO_WARM;
    options.cache_bytes = 64u << 20;
    options.rfl_segment_bytes = 2u << 20;
    options.io_depth = 4;
    options.checkpoint_ms = UINT32_MAX;
    MUST_OK(db_open("/db", &options, &environment, &db));
    return db;
}

static void
prepare(struct simdisk *disk)
{
    kiln_db *db = open_db(disk);
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    MUST_OK(kiln_container_define(txn, "rows", &container));
    MUST_OK(kiln_field_define(txn, "n", KILN_INT, &field));
    MUST_OK(kiln_txn_commit(txn));
    MUST_OK(kiln_close(db));
}

static uint64_t
rows_count(kiln_db *db)
{
    uint64_t count;
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(db, KILN_READ, &txn));
    MUST_OK(kiln_container_count(txn, container, &count));
    kiln_txn_abort(txn);
    MUST(count % ROWS == 0, "a part of a transaction is visible");
    return count;
}

/* The last batch waits until the others are visible, which takes the thread that syncs. */
static kiln_status
fill(void *context, kiln_ingest_batch *batch)
{
    const kiln_ingest_options *options = context;

    if (batch->number >= BATCHES)
        return KILN_IO;
    batch->is_last = batch->number == BATCHES - 1;
    if (ftk_random_below(&scene.random[batch->number], 3) == 0)
        ftk_clock_sleep_ns(PAUSE_NS);
    while (batch->is_last && options->threads == 1 && rows_count(scene.db) < batch->number * ROWS)
        ftk_thread_yield();
    MUST_OK(kiln_record_int(batch->record, field, (int64_t)batch->number));
    for (unsigned i = 0; i < ROWS; i++)
        MUST_OK(kiln_ingest_add(batch, batch->record, 0));
    return KILN_OK;
}

static void
committed(void *context, const kiln_ingest_progress *progress)
{
    (void)context;
    scene.reported += ROWS;
    MUST(progress->records == scene.reported, "a report is out of order");
    MUST(rows_count(scene.db) >= scene.reported, "a reported commit is not visible");
}

static void
neighbour_run(void *context)
{
    struct ftk_random *random = context;
    kiln_field other;
    kiln_txn *txn;

    ftk_clock_sleep_ns(ftk_random_below(random, 2) * PAUSE_NS);
    schedule_stand(random, 2000);
    scene.promised = rows_count(scene.db);
    scene.cut = simdisk_clone(scene.disk, 1);
    MUST_OK(kiln_txn_begin(scene.db, KILN_WRITE, &txn));
    MUST_OK(kiln_field_define(txn, "other", KILN_INT, &other));
    MUST_OK(kiln_txn_commit(txn));
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    kiln_ingest_options options = {sizeof(options), fill, NULL, committed, .context = &options};
    struct ftk_thread neighbour;

    scene = (struct scene){.disk = disk, .db = open_db(disk)};
    for (size_t i = 0; i < TASKS; i++)
        ftk_random_seed(&scene.random[i], ftk_random_next(random));
    options.threads = 1 + (uint32_t)ftk_random_below(random, 3);
    ftk_schedule_explore(true);
    for (unsigned i = 0; i < 4; i++)
        pipeline_run(random);
    MUST_OK(ftk_thread_start(&neighbour, "neighbour", neighbour_run, random));
    MUST_OK(kiln_ingest(scene.db, container, &options));
    ftk_thread_join(&neighbour);
    ftk_schedule_explore(false);
    MUST(scene.reported == (uint64_t)BATCHES * ROWS, "a commit is not reported");
    db_abandon(scene.db);
    simdisk_crash_as(scene.cut, SIMDISK_NONE, 1);
    scene.db = open_db(scene.cut);
    MUST(rows_count(scene.db) >= scene.promised, "a reader has seen a commit before its sync");
    db_abandon(scene.db);
    simdisk_free(scene.cut);
}

SCHEDULE_WORLD(.name = "ingest", .prepare = prepare, .scenario = scenario, .patient = true)
