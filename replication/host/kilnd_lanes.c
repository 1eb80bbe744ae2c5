/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_lanes.c -- a queue with threads for each lane, and one queue back.
 *
 * The first job in the queue back that is not lazy rings the bell afterwards, and the loop takes
 * the whole queue after it has silenced the bell.  So each such job has a ring to come or pending.
 * Wake-ups are made without a mutex held: the thread that wakes may take this one's core at once.
 */
#include "replication/host/kilnd_lanes.h"

#include <sys/eventfd.h>

#include "ftk/mem.h"
#include "ftk/thread.h"

struct queue {
    struct ftk_mutex mutex;
    struct node_job *first, *last;
    bool urgent; /* of the queue back: it has a job that is not lazy */
};

struct lane {
    struct kilnd_lanes *lanes;
    struct queue queue; /* its mutex guards `closing` too */
    struct ftk_cond filled;
    bool closing;
};

struct kilnd_lanes {
    struct lane at[NODE_LANES];
    struct queue ended;
    int bell;
    uint32_t thread_count;
    struct ftk_thread threads[];
};

/* true: the job has made the queue urgent. */
static bool
queue_add(struct queue *queue, struct node_job *job)
{
    bool rings;

    job->next = NULL;
    ftk_mutex_lock(&queue->mutex);
    rings = !job->lazy && !queue->urgent;
    queue->urgent |= rings;
    *(queue->first == NULL ? &queue->first : &queue->last->next) = job;
    queue->last = job;
    ftk_mutex_unlock(&queue->mutex);
    return rings;
}

/* NULL: the lane closes. */
static struct node_job *
lane_take(struct lane *lane)
{
    struct node_job *job = NULL;

    ftk_mutex_lock(&lane->queue.mutex);
    while (lane->queue.first == NULL && !lane->closing)
        ftk_cond_wait(&lane->filled, &lane->queue.mutex);
    if (!lane->closing) {
        job = lane->queue.first;
        lane->queue.first = job->next;
    }
    ftk_mutex_unlock(&lane->queue.mutex);
    return job;
}

static void
lane_run(void *context)
{
    struct lane *lane = context;
    struct node_job *job;

    while ((job = lane_take(lane)) != NULL) {
        job->run(job);
        if (queue_add(&lane->lanes->ended, job))
            eventfd_write(lane->lanes->bell, 1);
    }
}

void
kilnd_lanes_submit(struct kilnd_lanes *lanes, enum node_lane lane, struct node_job *job)
{
    FTK_ASSERT(lane < NODE_LANES && job->run != NULL && job->done != NULL);
    queue_add(&lanes->at[lane].queue, job);
    ftk_cond_signal(&lanes->at[lane].filled);
}

void
kilnd_lanes_finish(struct kilnd_lanes *lanes)
{
    struct node_job *job, *next;

    ftk_mutex_lock(&lanes->ended.mutex);
    job = lanes->ended.first;
    lanes->ended.first = NULL;
    lanes->ended.urgent = false;
    ftk_mutex_unlock(&lanes->ended.mutex);
    for (; job != NULL; job = next) {
        next = job->next;
        job->done(job);
    }
}

ftk_status
kilnd_lanes_open(uint32_t read_threads, int bell, struct kilnd_lanes **lanes_out)
{
    static const char *const names[NODE_LANES] = {[NODE_LANE_LOG] = "kilnd-log",
                                                  [NODE_LANE_APPLY] = "kilnd-apply",
                                                  [NODE_LANE_CHECKPOINT] = "kilnd-checkpt",
                                                  [NODE_LANE_READ] = "kilnd-read"};
    uint32_t count = NODE_LANES - 1 + read_threads;
    struct kilnd_lanes *lanes = NULL;
    ftk_status rc;

    FTK_ASSERT(read_threads > 0);
    *lanes_out = NULL;
    FTK_TRY(ftk_zalloc(sizeof(*lanes) + count * sizeof(lanes->threads[0]), (void **)&lanes));
    lanes->bell = bell;
    ftk_mutex_init(&lanes->ended.mutex);
    for (struct lane *lane = lanes->at; lane < lanes->at + NODE_LANES; lane++) {
        lane->lanes = lanes;
        ftk_mutex_init(&lane->queue.mutex);
        ftk_cond_init(&lane->filled);
    }
    for (; lanes->thread_count < count; lanes->thread_count++) {
        uint32_t n = lanes->thread_count, lane = n < NODE_LANES ? n : NODE_LANE_READ;

        FTK_TRY(ftk_thread_start(&lanes->threads[n], names[lane], lane_run, &lanes->at[lane]));
    }
    *lanes_out = lanes;
    lanes = NULL;
out:
    kilnd_lanes_close(lanes);
    return rc;
}

void
kilnd_lanes_close(struct kilnd_lanes *lanes)
{
    if (lanes == NULL)
        return;
    for (struct lane *lane = lanes->at; lane < lanes->at + NODE_LANES; lane++) {
        ftk_mutex_lock(&lane->queue.mutex);
        lane->closing = true;
        ftk_mutex_unlock(&lane->queue.mutex);
        ftk_cond_broadcast(&lane->filled);
    }
    for (uint32_t n = 0; n < lanes->thread_count; n++)
        ftk_thread_join(&lanes->threads[n]);
    for (struct lane *lane = lanes->at; lane < lanes->at + NODE_LANES; lane++) {
        ftk_cond_release(&lane->filled);
        ftk_mutex_release(&lane->queue.mutex);
    }
    ftk_mutex_release(&lanes->ended.mutex);
    ftk_free(lanes);
}
