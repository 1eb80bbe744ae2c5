/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_reserve.h -- queues of the SQL transactions that are changing the same record.
 *
 * The first transaction of a queue *holds* the record's reservation, and the others poll until it
 * is theirs.  A reservation is advice: no batch obeys it, and every commit checks its reads.  So
 * the queues are only in the memory of a leader, and losing them costs at most a conflict.
 */
#ifndef BATCH_RESERVE_H
#define BATCH_RESERVE_H

#include "batch/batch.h"
#include "ftk/thread.h"

enum {
    BATCH_RESERVE_HOLD_MS = 1000, /* until the next transaction stops waiting for the holder */
    BATCH_RESERVE_POLL_MS = 250,  /* until one that does not poll loses its place */
};

/* The queues of all partitions of a node.  Any thread may use them. */
struct batch_reservations {
    struct ftk_mutex mutex;
    struct ftk_buffer places; /* in the order of their arrival */
};

void batch_reservations_init(struct batch_reservations *reservations);
void batch_reservations_release(struct batch_reservations *reservations);

ftk_status batch__reserve_run(struct batch_step *step);

#endif
