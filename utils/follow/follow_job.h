/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/follow/follow_job.h -- the work that takes long: uploading a base, checking that the
 * store still has the objects, and pruning.  It runs on its own thread, so that the loop continues
 * to send log.
 *
 * A base's name contains the piece in which its log begins.  So the job publishes the base's
 * position and waits.  The loop makes sure that a chain reaches the base, and answers with the
 * newest piece.
 */
#ifndef UTILS_FOLLOW_JOB_H
#define UTILS_FOLLOW_JOB_H

#include "ftk/thread.h"
#include "utils/follow/follow_descent.h"

struct follow_base {
    /* Constant. */
    struct follow_source *source;
    uint64_t keep_ns; /* 0: nothing is pruned */

    /* The job's while its thread runs, and otherwise the loop's. */
    struct ftk_thread thread;
    struct follow_prefix prefix; /* with a store of its own, which `canceled` interrupts */
    bool takes_base;
    struct follow_end expected;         /* what the loop knew at the job's start */
    uint64_t audited;                   /* the audit continues after this piece */
    bool differs;                       /* the audit did not find what was expected */
    char unfinished[FOLLOW_NAME_BYTES]; /* uploads whose names begin so may be left; or empty */
    struct follow_catalog catalog;
    struct follow_entry entry; /* the loop may read it while `waits` is set */
    bool is_as_restored;       /* likewise; see follow_base_mark_as_restored */
    struct objects_writer *writer;
    bool stored;            /* the base is complete, even if pruning then failed */
    struct ftk_error error; /* FTK_OK if the job succeeded */

    _Atomic bool canceled;
    struct ftk_mutex mutex; /* guards the following */
    struct ftk_cond changed;
    bool waits, ended;
    uint64_t answer;
};

ftk_status follow_job_open(struct follow_base *job, const char *target);
void follow_job_close(struct follow_base *job); /* cancels a running job */

/* Take a base if `takes_base`, or else audit the store against `expected`.  Then prune. */
ftk_status follow_job_start(struct follow_base *job, const struct follow_prefix *prefix,
                            const struct follow_end *expected, bool takes_base);
bool follow_job_waits(struct follow_base *job);
void follow_job_answer(struct follow_base *job, uint64_t newest_piece);
/* Returns true once for each job, when it has ended. */
bool follow_job_reap(struct follow_base *job);
/* Sleep until the monotonic clock has this time, the job needs the loop, or a signal arrives. */
void follow_job_sleep(struct follow_base *job, uint64_t deadline_ns);

#endif
