/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/pipeline.h -- runs tasks on several threads, and returns them in order.
 *
 * One thread, the *caller*, submits tasks and takes them back.  It runs tasks itself while the
 * oldest is not done, so a pipeline also works if no thread can be started.
 *
 * A task has up to two stages.  `fill` finds out how many items it has.  `finish` then knows the
 * number of its first item, for example to give ids to the rows of a file:
 *
 *     oldest -> done, finishing, filled, filling, filled, new, new <- newest
 *                                ^ to_finish              ^ to_fill
 *
 * Invariants
 * 1. A task belongs to one thread at a time, and the mutex passes it on.  That mutex is a leaf.
 * 2. Each stage begins in the order of submission.  So a `fill` may wait for an earlier one.
 * 3. No `fill` begins while filled tasks hold more than bytes_max.
 */
#ifndef FTK_PIPELINE_H
#define FTK_PIPELINE_H

#include "ftk/thread.h"

enum { FTK_PIPELINE_THREADS_MAX = 64 };

/* The first member of the caller's task. */
struct ftk_task {
    uint64_t items, bytes; /* `fill` may set them: its count, and its memory */
    uint64_t first_item;   /* from `finish` on: the items of all earlier tasks */
    struct ftk_task *next;
    uint8_t stages_done;
};

/* `thread` is below the number of threads, and 0 for the caller's. */
typedef void ftk_stage(void *context, struct ftk_task *task, uint32_t thread);

struct ftk_pipeline_options {
    const char *name;         /* of the threads */
    ftk_stage *fill, *finish; /* `finish` may be NULL */
    void *context;
    uint32_t threads;   /* with the caller's; 0: one for each CPU that it may use */
    uint64_t bytes_max; /* may be 0 if no task sets `bytes` */
};

struct ftk_pipeline;

/* Threads start when there is work for them.  errors: FTK_NOMEM. */
ftk_status ftk_pipeline_new(const struct ftk_pipeline_options *options,
                            struct ftk_pipeline **pipeline_out);
uint32_t ftk_pipeline_threads(const struct ftk_pipeline *pipeline);
void ftk_pipeline_submit(struct ftk_pipeline *pipeline, struct ftk_task *task);
/* The oldest task, once it is done.  NULL: there is none. */
struct ftk_task *ftk_pipeline_take(struct ftk_pipeline *pipeline);
/* Wait for the running stages, and free the pipeline, which may be NULL.  Returns the list of tasks
 * that were not taken, in whatever stage. */
struct ftk_task *ftk_pipeline_end(struct ftk_pipeline *pipeline);

#endif
