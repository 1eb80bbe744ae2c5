/* SPDX-License-Identifier: Apache-2.0 */
/* replication/kilnd/kilnd_workers.c -- the threads that run clients' transactions. */
#include "replication/kilnd/kilnd_workers.h"

#include <sys/eventfd.h>

/* No job starts while so many replies wait for the loop, which bounds their memory. */
enum { FINISHED_MAX = 8 };

static size_t
running_max(const struct kilnd_workers *workers)
{
    size_t stalled = workers->stalled;

    return KILND_WORKERS_MAX + (stalled < KILND_STALLED_MAX ? stalled : KILND_STALLED_MAX);
}

static void
work(void *context)
{
    struct kilnd_workers *workers = context;

    ftk_mutex_lock(&workers->mutex);
    while (workers->first != NULL || !workers->closing) {
        struct node_job *job = workers->first;
        bool full =
            workers->finished_count >= FINISHED_MAX || workers->running >= running_max(workers);

        if (job == NULL || (full && !workers->closing)) {
            ftk_cond_wait(&workers->wake, &workers->mutex);
            continue;
        }
        workers->first = job->next;
        workers->running++;
        ftk_mutex_unlock(&workers->mutex);
        job->run(job);
        ftk_mutex_lock(&workers->mutex);
        workers->running--;
        job->next = workers->finished;
        workers->finished = job;
        if (workers->finished_count++ == 0)
            eventfd_write(workers->bell, 1);
    }
    ftk_mutex_unlock(&workers->mutex);
}

void
kilnd_workers_init(struct kilnd_workers *workers, int bell)
{
    *workers = (struct kilnd_workers){.bell = bell};
    ftk_mutex_init(&workers->mutex);
    ftk_cond_init(&workers->wake);
}

/* Start threads until there is one for each of so many jobs, within the limit. */
static ftk_status
threads_start(struct kilnd_workers *workers, size_t jobs)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && workers->started < jobs && workers->started < running_max(workers)) {
        rc = ftk_thread_start(&workers->threads[workers->started], "kilnd-batch", work, workers);
        workers->started += rc == FTK_OK;
    }
    return workers->started > 0 ? FTK_OK : rc;
}

ftk_status
kilnd_workers_submit(struct kilnd_workers *workers, struct node_job *job)
{
    ftk_status rc = threads_start(workers, workers->in_flight + 1);

    if (rc != FTK_OK)
        return rc;
    workers->in_flight++;
    job->next = NULL;
    ftk_mutex_lock(&workers->mutex);
    if (workers->first == NULL)
        workers->first = job;
    else
        workers->last->next = job;
    workers->last = job;
    ftk_cond_signal(&workers->wake);
    ftk_mutex_unlock(&workers->mutex);
    return FTK_OK;
}

/* The bell has the loop start a thread, if none is free. */
void
kilnd_workers_stall(struct kilnd_workers *workers, bool begins)
{
    ftk_mutex_lock(&workers->mutex);
    workers->stalled = begins ? workers->stalled + 1 : workers->stalled - 1;
    if (begins && workers->first != NULL) {
        ftk_cond_signal(&workers->wake);
        eventfd_write(workers->bell, 1);
    }
    ftk_mutex_unlock(&workers->mutex);
}

void
kilnd_workers_finish(struct kilnd_workers *workers)
{
    struct node_job *job;

    if (workers->in_flight == 0)
        return;
    ftk_mutex_lock(&workers->mutex);
    job = workers->finished;
    if (workers->finished_count >= FINISHED_MAX)
        ftk_cond_broadcast(&workers->wake);
    workers->finished = NULL;
    workers->finished_count = 0;
    ftk_mutex_unlock(&workers->mutex);
    for (struct node_job *next; job != NULL; job = next) {
        next = job->next;
        workers->in_flight--;
        job->done(job);
    }
    (void)threads_start(workers, workers->in_flight); /* those that exist will run the jobs */
}

void
kilnd_workers_close(struct kilnd_workers *workers)
{
    ftk_mutex_lock(&workers->mutex);
    workers->closing = true;
    ftk_cond_broadcast(&workers->wake);
    ftk_mutex_unlock(&workers->mutex);
    for (size_t i = 0; i < workers->started; i++)
        ftk_thread_join(&workers->threads[i]);
    ftk_cond_release(&workers->wake);
    ftk_mutex_release(&workers->mutex);
}
