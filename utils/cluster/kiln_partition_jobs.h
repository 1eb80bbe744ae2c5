/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_partition_jobs.h -- runs one job for each partition of a database, on several
 * threads.  An attempt routes the command that begins its stream, so it waits for a node by itself.
 * A job starts again in two cases:
 *   - its stream has broken, at most UTILS_STREAMS_MAX times;
 *   - no node has begun its stream, but other streams have moved, which may keep the nodes busy.
 */
#ifndef UTILS_KILN_PARTITION_JOBS_H
#define UTILS_KILN_PARTITION_JOBS_H

#include <stdatomic.h>

#include "utils/cluster/kiln_backup_stream.h"

enum { UTILS_STREAMS_MAX = 5 }; /* of one partition */

struct utils_job;

/* Set the first two groups of members; the others start as zero. */
struct utils_jobs {
    const struct utils_call *call;
    struct utils_remote *remote;     /* its channel belongs to the calling thread */
    const struct partition_map *map; /* from before the jobs */

    void *context;
    ftk_status (*attempt)(struct utils_job *job);
    void (*release)(struct utils_job *job);      /* after its last attempt; may be NULL */
    ftk_status (*tick)(struct utils_jobs *jobs); /* on the calling thread; may be NULL */

    _Atomic uint32_t next, done, running;
    _Atomic uint64_t replies; /* in streams; it shows that some job makes progress */
    atomic_bool failed;
    struct ftk_error error; /* the first */
};

struct utils_job {
    struct utils_jobs *jobs;
    uint32_t partition;
    char name[PARTITION_NAME_BYTES];
    void *kept; /* by the attempts, from one to the next */

    struct client_channel channel;
    struct utils_stream stream; /* of the current attempt */
    uint64_t begun_ns;          /* likewise */
    bool is_streaming;          /* a node has accepted that stream */
    uint32_t broken;            /* streams before it */
};

/* How long to wait for a leader or a node. */
uint64_t utils_jobs_patience_ms(const struct utils_call *call);
/* Returns when all jobs have succeeded, or one has failed for good and the others have stopped. */
ftk_status utils_jobs_run(struct utils_jobs *jobs, uint32_t threads_max);
/* Close its connection, and prepare a new stream.  An attempt begins in this state. */
void utils_job_reset(struct utils_job *job);
/* The node has accepted the job's stream, so replies may take as long as --timeout allows. */
void utils_job_stream(struct utils_job *job);
/* The `moved` of a job's stream.  errors: FTK_CANCELED (another job has failed). */
ftk_status utils_job_moved(struct utils_stream *stream, struct ftk_span chunk);

#endif
