/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_workers.c -- the threads that run clients' transactions. */
#include "utils/kilnd/kilnd_workers.h"

#include <sys/eventfd.h>

#include "replication/server/server_crash.h"
#include "utils/kilnd/kilnd_crash.h"
#include "utils/kilnd/kilnd_heap.h"
#include "utils/kilnd/kilnd_temp.h"

/* No job starts while so many replies wait for the loop, which bounds their memory. */
enum { FINISHED_MAX = 8 };

static size_t
excused(const struct kilnd_workers *workers)
{
    size_t stalled = workers->stalled;

    return stalled < KILND_STALLED_MAX ? stalled : KILND_STALLED_MAX;
}

static struct kilnd_share *
share_next(struct kilnd_workers *workers)
{
    if (workers->closing)
        return kilnd_shares_next(&workers->shares, SIZE_MAX);
    if (workers->finished_count >= FINISHED_MAX)
        return NULL;
    return kilnd_shares_next(&workers->shares, excused(workers));
}

static void
work(void *context)
{
    struct kilnd_workers *workers = context;
    void *stack = kilnd_crash_stack_begin();

    ftk_mutex_lock(&workers->mutex);
    while (workers->shares.waiting > 0 || !workers->closing) {
        struct kilnd_share *share = share_next(workers);
        struct node_job *job;

        if (share == NULL) {
            ftk_cond_wait(&workers->wake, &workers->mutex);
            continue;
        }
        job = kilnd_shares_begin(&workers->shares, share);
        if (share_next(workers) != NULL) /* the end of one job can admit two */
            ftk_cond_signal(&workers->wake);
        ftk_mutex_unlock(&workers->mutex);
        kilnd_heap_charge(share->owner.user);
        kilnd_temp_charge(share->owner);
        job->run(job);
        server_work_set(NULL);
        ftk_mutex_lock(&workers->mutex);
        kilnd_shares_end(&workers->shares, share);
        job->next = workers->finished;
        workers->finished = job;
        if (workers->finished_count++ == 0) { /* the loop may take this core, and needs the mutex */
            ftk_mutex_unlock(&workers->mutex);
            eventfd_write(workers->bell, 1);
            ftk_mutex_lock(&workers->mutex);
        }
    }
    ftk_mutex_unlock(&workers->mutex);
    kilnd_crash_stack_end(stack);
}

void
kilnd_workers_init(struct kilnd_workers *workers, int bell)
{
    *workers = (struct kilnd_workers){.bell = bell};
    ftk_mutex_init(&workers->mutex);
    ftk_cond_init(&workers->wake);
}

/* Start a thread for each of so many jobs, or for each place of so many shares. */
static ftk_status
threads_start(struct kilnd_workers *workers, size_t jobs, size_t shares)
{
    size_t places = KILND_PLACES + shares * KILND_SHARE_PLACES;
    ftk_status rc = FTK_OK;

    places = (places < KILND_PLACES_MAX ? places : KILND_PLACES_MAX) + excused(workers);
    while (rc == FTK_OK && workers->started < jobs && workers->started < places) {
        rc = ftk_thread_start(&workers->threads[workers->started], "kilnd-batch", work, workers);
        workers->started += rc == FTK_OK;
    }
    return workers->started > 0 ? FTK_OK : rc;
}

ftk_status
kilnd_workers_submit(struct kilnd_workers *workers, struct node_job *job, struct server_owner owner)
{
    ftk_status rc = threads_start(workers, 1, 0);
    size_t shares;

    if (rc != FTK_OK)
        return rc;
    workers->in_flight++;
    ftk_mutex_lock(&workers->mutex);
    kilnd_shares_add(&workers->shares, job, owner);
    shares = 1 + workers->shares.others;
    ftk_mutex_unlock(&workers->mutex);
    ftk_cond_signal(&workers->wake);
    return threads_start(workers, workers->in_flight, shares);
}

/* The bell has the loop start a thread, if none is free. */
void
kilnd_workers_stall(struct kilnd_workers *workers, bool begins)
{
    ftk_mutex_lock(&workers->mutex);
    workers->stalled = begins ? workers->stalled + 1 : workers->stalled - 1;
    if (begins && workers->shares.waiting > 0) {
        ftk_cond_signal(&workers->wake);
        eventfd_write(workers->bell, 1);
    }
    ftk_mutex_unlock(&workers->mutex);
}

void
kilnd_workers_finish(struct kilnd_workers *workers)
{
    struct node_job *job;
    size_t shares;

    if (workers->in_flight == 0)
        return;
    ftk_mutex_lock(&workers->mutex);
    job = workers->finished;
    if (workers->finished_count >= FINISHED_MAX)
        ftk_cond_broadcast(&workers->wake);
    workers->finished = NULL;
    workers->finished_count = 0;
    shares = 1 + workers->shares.others;
    ftk_mutex_unlock(&workers->mutex);
    for (struct node_job *next; job != NULL; job = next) {
        next = job->next;
        workers->in_flight--;
        job->done(job);
    }
    (void)threads_start(workers, workers->in_flight, shares); /* those that exist run the jobs */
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
    FTK_ASSERT(workers->shares.running == 0 && workers->shares.others == 0);
    ftk_cond_release(&workers->wake);
    ftk_mutex_release(&workers->mutex);
}
