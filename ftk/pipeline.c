/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/pipeline.c -- see ftk/pipeline.h. */
#include "ftk/pipeline.h"

#include "ftk/cpus.h"
#include "ftk/mem.h"
#include "ftk/spin.h"

enum { NEW, FILLED, DONE };

struct ftk_pipeline {
    struct ftk_pipeline_options options;
    struct ftk_mutex mutex;
    struct ftk_cond work, progress; /* for the workers; for the caller */
    struct ftk_task *oldest, *newest, *to_fill, *to_finish;
    uint64_t length, unfilled; /* all tasks; those from to_fill on */
    uint64_t items, bytes;
    uint32_t numbered, idle, wakes; /* workers.  One that was signaled is not idle */
    bool caller_waits, ends;

    uint32_t started, started_max; /* only the caller uses these */
    struct ftk_thread workers[FTK_PIPELINE_THREADS_MAX - 1];
};

static bool
can_finish(const struct ftk_pipeline *self)
{
    return self->to_finish != NULL && self->to_finish->stages_done == FILLED;
}

static bool
has_work(const struct ftk_pipeline *self)
{
    return can_finish(self) || (self->to_fill != NULL && self->bytes <= self->options.bytes_max);
}

/* Release the mutex, and wake a worker if there is work for it. */
static void
unlock_and_wake(struct ftk_pipeline *self)
{
    const bool wakes = self->idle > 0 && has_work(self);

    self->idle -= wakes;
    self->wakes += wakes;
    ftk_mutex_unlock(&self->mutex);
    if (wakes)
        ftk_cond_signal(&self->work);
}

/* Run one stage.  The mutex is held before and after it. */
static void
stage_run(struct ftk_pipeline *self, uint32_t thread)
{
    const bool finishes = can_finish(self);
    struct ftk_task *task = finishes ? self->to_finish : self->to_fill;

    FTK_ASSERT(has_work(self) && task->stages_done == (finishes ? FILLED : NEW));
    if (finishes) {
        self->to_finish = task->next;
        task->first_item = self->items;
        self->items += task->items;
    } else {
        self->to_fill = task->next;
        self->unfilled--;
    }
    unlock_and_wake(self);
    (finishes ? self->options.finish : self->options.fill)(self->options.context, task, thread);
    ftk_spin_lock(&self->mutex);
    self->bytes += finishes ? 0 : task->bytes;
    task->stages_done = finishes || self->options.finish == NULL ? DONE : FILLED;
    if (self->caller_waits)
        ftk_cond_signal(&self->progress);
}

static void
worker_run(void *context)
{
    struct ftk_pipeline *self = context;

    ftk_mutex_lock(&self->mutex);
    const uint32_t thread = ++self->numbered;

    FTK_ASSERT(thread < self->options.threads);
    while (!self->ends) {
        if (has_work(self)) {
            stage_run(self, thread);
            continue;
        }
        self->idle++;
        while (self->wakes == 0 && !self->ends)
            ftk_cond_wait(&self->work, &self->mutex);
        self->wakes -= !self->ends;
    }
    ftk_mutex_unlock(&self->mutex);
}

ftk_status
ftk_pipeline_new(const struct ftk_pipeline_options *options, struct ftk_pipeline **pipeline_out)
{
    const uint32_t threads = options->threads != 0 ? options->threads : ftk_cpus();
    const ftk_status rc = FTK_NEW(pipeline_out);
    struct ftk_pipeline *self = *pipeline_out;

    if (rc != FTK_OK)
        return rc;
    self->options = *options;
    self->options.threads = threads < FTK_PIPELINE_THREADS_MAX ? threads : FTK_PIPELINE_THREADS_MAX;
    self->started_max = self->options.threads - 1;
    ftk_mutex_init(&self->mutex);
    ftk_cond_init(&self->work);
    ftk_cond_init(&self->progress);
    return FTK_OK;
}

uint32_t
ftk_pipeline_threads(const struct ftk_pipeline *pipeline)
{
    return pipeline->options.threads;
}

static void
worker_start(struct ftk_pipeline *self)
{
    const struct ftk_error before = *ftk_error_last();

    if (ftk_thread_start(&self->workers[self->started], self->options.name, worker_run, self) ==
        FTK_OK)
        self->started++;
    else
        self->started_max = self->started;
    ftk_error_set(&before);
}

void
ftk_pipeline_submit(struct ftk_pipeline *self, struct ftk_task *task)
{
    *task = (struct ftk_task){0};
    ftk_spin_lock(&self->mutex);
    *(self->oldest != NULL ? &self->newest->next : &self->oldest) = task;
    self->newest = task;
    if (self->to_fill == NULL)
        self->to_fill = task;
    if (self->to_finish == NULL && self->options.finish != NULL)
        self->to_finish = task;
    self->length++;
    self->unfilled++;
    const bool starts = self->idle == 0 && self->length > self->started + 1;

    /* A wake-up costs as much as a short task, so workers that are ahead sleep through several. */
    if (3 * self->unfilled >= self->length)
        unlock_and_wake(self);
    else
        ftk_mutex_unlock(&self->mutex);
    if (starts && self->started < self->started_max)
        worker_start(self);
}

struct ftk_task *
ftk_pipeline_take(struct ftk_pipeline *self)
{
    struct ftk_task *task = self->oldest;

    if (task == NULL)
        return NULL;
    ftk_spin_lock(&self->mutex);
    while (task->stages_done != DONE) {
        if (has_work(self)) {
            stage_run(self, 0);
            continue;
        }
        FTK_ASSERT(self->idle + self->wakes < self->numbered); /* a worker has it */
        self->caller_waits = true;
        ftk_cond_wait(&self->progress, &self->mutex);
        self->caller_waits = false;
    }
    FTK_ASSERT(task != self->to_fill && task != self->to_finish && self->bytes >= task->bytes);
    self->oldest = task->next;
    self->length--;
    self->bytes -= task->bytes;
    ftk_mutex_unlock(&self->mutex);
    return task;
}

struct ftk_task *
ftk_pipeline_end(struct ftk_pipeline *self)
{
    if (self == NULL)
        return NULL;
    struct ftk_task *const left = self->oldest;

    ftk_mutex_lock(&self->mutex);
    self->ends = true;
    ftk_cond_broadcast(&self->work);
    ftk_mutex_unlock(&self->mutex);
    for (uint32_t i = 0; i < self->started; i++)
        ftk_thread_join(&self->workers[i]);
    ftk_cond_release(&self->work);
    ftk_cond_release(&self->progress);
    ftk_mutex_release(&self->mutex);
    ftk_free(self);
    return left;
}
