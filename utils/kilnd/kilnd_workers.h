/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_workers.h -- the threads that run clients' transactions.  They are not
 * the node's lanes, because a commit waits for jobs of those lanes.  The loop makes the calls,
 * except kilnd_workers_stall.  kilnd_shares.h decides which job runs next.
 */
#ifndef REPLICATION_KILND_WORKERS_H
#define REPLICATION_KILND_WORKERS_H

#include "ftk/thread.h"
#include "replication/host/host.h"
#include "utils/kilnd/kilnd_shares.h"

#define KILND_STALLED_MAX 224 /* jobs that run in place of others that have stalled */

struct kilnd_workers {
    int bell;
    struct ftk_thread threads[KILND_PLACES_MAX + KILND_STALLED_MAX]; /* started on demand */
    size_t started, in_flight;

    struct ftk_mutex mutex; /* guards the rest */
    struct ftk_cond wake;
    struct kilnd_shares shares;
    struct node_job *finished;
    size_t finished_count;
    atomic_size_t stalled; /* of those that run; it may be read without the mutex */
    bool closing;
};

void kilnd_workers_init(struct kilnd_workers *workers, int bell);
/* errors: there is no thread, and none can be started. */
ftk_status kilnd_workers_submit(struct kilnd_workers *workers, struct node_job *job,
                                struct server_owner owner);
/* A running job declares that it begins or ends a long wait.  Meanwhile another job may run. */
void kilnd_workers_stall(struct kilnd_workers *workers, bool begins);
/* Call `done` of the jobs that have run. */
void kilnd_workers_finish(struct kilnd_workers *workers);
/* After host_stop.  The remaining jobs run, to release what they hold; `done` is not called. */
void kilnd_workers_close(struct kilnd_workers *workers);

#endif
